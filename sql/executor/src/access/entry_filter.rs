//! The conditions that reject an index entry before its row is fetched.

use crate::hits::Hits;
use crate::table_code::TableCode;
use core_domain::{Key, PackedRows};
use datum::Datum;
use expr::{EvalContext, Expr};
use plan::access::entries::{EntryColumns, has_long_list};
use plan::conditions::fill_in_constants;
use sql_base::memory::null_row;
use sql_error::SqlResult;
use std::sync::Arc;

/// It only saves fetches: the reader still tests its whole filter on the rows.
pub struct EntryFilter {
    /// The position in `TableCode::indexes`.
    index: usize,
    condition: Expr,
    ordinals: Vec<usize>,
}

impl EntryFilter {
    /// The part of `filter` that the entries of `index` can be tested for, if there is one.
    pub(super) fn new(
        filter: &Expr,
        code: &TableCode,
        index: usize,
        eval: &EvalContext<'_>,
    ) -> Option<Arc<Self>> {
        let entries = EntryColumns::of_index(&code.table, &code.indexes[index].index)?;
        let conjuncts = match filter {
            Expr::And(all) => all.as_slice(),
            other => std::slice::from_ref(other),
        };
        // A volatile condition must still see the rows that later ones remove.
        let movable = conjuncts.iter().take_while(|conjunct| !conjunct.is_volatile());
        let tested = movable.filter(|conjunct| entries.can_test(conjunct)).filter_map(|conjunct| {
            let mut copy = conjunct.clone();
            (fill_in_constants(&mut copy, eval) && !has_long_list(&copy, &length)).then_some(copy)
        });
        let tested: Vec<Expr> = tested.collect();
        (!tested.is_empty()).then(|| {
            let condition = Expr::conjunction(tested);
            Arc::new(Self { index, ordinals: condition.columns(), condition })
        })
    }

    /// The row keys of the entries that may pass.
    pub(super) fn row_keys(
        &self,
        entries: PackedRows,
        code: &TableCode,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Vec<Key>> {
        let mut hits = Hits::new(entries, Some(self.index));
        let (mut keys, mut row) = (Vec::new(), null_row(code.width()));
        while let Some(hit) = hits.take(code)? {
            hit.decode(&self.ordinals, &mut row)?;
            if self.condition.holds(&row, eval)? {
                keys.push(hit.row_key()?);
            }
        }
        Ok(keys)
    }
}

fn length(array: &Expr) -> usize {
    match array.as_const() {
        Some(Datum::Array(array)) => array.len(),
        _ => 0,
    }
}
