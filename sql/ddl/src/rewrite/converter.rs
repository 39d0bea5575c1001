//! Makes new rows of old ones. A value is decoded only if a key, an index or an expression needs it.

use super::{Origin, Rewriting};
use crate::row_test::{contains_nulls, violated};
use catalog::rows::{Lineage, RowView};
use datum::Datum;
use executor::execution::ExecContext;
use executor::hits::Hit;
use executor::write::large_values::{is_large, store};
use expr::{EvalContext, Expr};
use plan::Check;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeSet;

pub(crate) struct Converter<'a> {
    rewriting: &'a Rewriting,
    /// For each new column.
    sources: Vec<Source<'a>>,
    checks: Vec<&'a Check>,
    /// The old row, with only the columns that conversions read.
    old: Row,
    old_ordinals: BTreeSet<usize>,
    /// The new row, without the columns that are copied as bytes.
    row: Row,
    is_copied: Vec<bool>,
}

#[derive(Clone, Copy)]
enum Source<'a> {
    /// An expression over the old row.
    Converted(&'a Expr),
    Default(&'a Expr),
    /// By its old ordinal.
    Decoded(usize),
    Copied(usize),
}

impl<'a> Converter<'a> {
    pub(super) fn new(rewriting: &'a Rewriting) -> Self {
        let Rewriting { from, to, parts, as_added, .. } = rewriting;
        // Those that held before. Those of domains have no name.
        let holds = |check: &&Check| {
            to.table.constraint_named(&check.name).is_none_or(|constraint| constraint.validated)
        };
        let checks: Vec<&Check> = parts.checks.iter().filter(holds).collect();
        let mut needed: BTreeSet<usize> = to.row_keys.keys().ordinals().collect();
        needed.extend(to.indexes.iter().flat_map(|index| index.columns()));
        needed.extend(checks.iter().flat_map(|check| check.expr.columns()));
        for (ordinal, expr) in &parts.generated {
            needed.extend(expr.columns().into_iter().chain([*ordinal]));
        }
        let mut old_ordinals = BTreeSet::new();
        let source = |ordinal: usize| match rewriting.origin(ordinal) {
            Some(Origin::Conversion(expr)) => {
                old_ordinals.extend(expr.columns());
                Source::Converted(expr)
            }
            Some(Origin::Column(old)) if needed.contains(&ordinal) => Source::Decoded(old),
            Some(Origin::Column(old)) => Source::Copied(old),
            None => Source::Default(&as_added.defaults[ordinal]),
        };
        Self {
            rewriting,
            sources: (0..to.width()).map(source).collect(),
            checks,
            old: vec![Datum::Null; from.width()],
            old_ordinals,
            row: vec![Datum::Null; to.width()],
            is_copied: vec![false; to.width()],
        }
    }

    /// Replaces the contents of `value` by the new row as it is stored, and writes its large values. If the row was copied
    /// before, the new columns keep the values that they have in `previous`, so that a volatile default is computed once.
    ///
    /// # Errors
    /// 23502, 23514, and those of the expressions.
    pub async fn convert(
        &mut self,
        hit: &Hit<'_>,
        previous: Option<&[Datum]>,
        (ctx, as_owner): (&ExecContext, &ExecContext),
        value: &mut Vec<u8>,
    ) -> SqlResult<()> {
        let stored = hit.row().ok_or_else(|| SqlError::internal("a rewrite has read no row"))?;
        self.fill_row((hit, stored), previous, &ctx.eval(), &as_owner.eval())?;
        let Self { rewriting: Rewriting { to, .. }, row, is_copied, .. } = &*self;
        let with_pointers = match is_large(row) {
            true => Some(Box::pin(store(ctx, to, row)).await?),
            false => None,
        };
        let (row, is_changed) = (with_pointers.as_ref().unwrap_or(row), |at: usize| !is_copied[at]);
        let lineage = Lineage { xmin: Some(ctx.xmin()), ..Lineage::default() };
        value.clear();
        if to.encoder.append_changed(stored, is_changed, row, lineage, value) {
            return Ok(());
        }
        let message = format!("a row of table {} is damaged", to.table.name);
        Err(SqlError::new(sqlstate::DATA_CORRUPTED, message))
    }

    /// The last converted row, with the columns that its key and its ordered indexes need.
    pub fn row(&self) -> &[Datum] {
        &self.row
    }

    /// Replaces the contents of `key` by that of the last converted row, which came from `hit`.
    pub fn write_key(
        &self,
        hit: &Hit<'_>,
        row_id: Option<i64>,
        key: &mut Vec<u8>,
    ) -> SqlResult<()> {
        let keys = &self.rewriting.to.row_keys;
        match (keys.is_hidden(), row_id) {
            (false, _) => keys.write_of_row(&self.row, key)?,
            (true, Some(id)) => keys.hidden(id).as_slice().clone_into(key),
            (true, None) => *key = self.rewriting.with_same_suffix(hit.stored_key()),
        }
        Ok(())
    }

    fn fill_row(
        &mut self,
        (hit, stored): (&Hit<'_>, &RowView<'_>),
        previous: Option<&[Datum]>,
        eval: &EvalContext<'_>,
        by_owner: &EvalContext<'_>,
    ) -> SqlResult<()> {
        let Rewriting { from, to, parts, .. } = self.rewriting;
        let Self { row, is_copied, .. } = self;
        for ordinal in &self.old_ordinals {
            self.old[*ordinal] = hit.column(stored, *ordinal)?;
        }
        for (ordinal, source) in self.sources.iter().enumerate() {
            is_copied[ordinal] =
                matches!(*source, Source::Copied(old) if from.stored(stored, old)?.is_some());
            row[ordinal] = match (*source, previous) {
                (Source::Default(_), Some(previous)) => previous[ordinal].clone(),
                (Source::Converted(expr) | Source::Default(expr), _) => {
                    expr.eval(&self.old, eval)?
                }
                (Source::Copied(_), _) if is_copied[ordinal] => Datum::Null,
                (Source::Decoded(old) | Source::Copied(old), _) => hit.column(stored, old)?,
            };
        }
        for (ordinal, expr) in &parts.generated {
            row[*ordinal] = expr.eval(row, by_owner)?;
        }
        let is_null = |ordinal: usize| !is_copied[ordinal] && row[ordinal].is_null();
        if let Some(at) = (0..row.len()).find(|at| to.table.columns[*at].not_null && is_null(*at)) {
            return Err(contains_nulls(to, at));
        }
        for check in &self.checks {
            if matches!(check.expr.eval(row, by_owner)?, Datum::Bool(false)) {
                return Err(violated(to, &check.name));
            }
        }
        Ok(())
    }
}
