//! What an index entry tells about its row.

use crate::conditions::is_leakproof;
use catalog::{IndexDescriptor, TableDescriptor};
use datum::memcmp;
use expr::Expr;

const LIST_ITEMS_MAX: usize = 32;

/// The columns that can be read from the entries of one index.
pub struct EntryColumns<'t> {
    table: &'t TableDescriptor,
    /// The ordinals of the index's keys and of the row key.
    keys: Vec<usize>,
    included: Vec<usize>,
}

impl<'t> EntryColumns<'t> {
    /// For entries that hold only the row key, as those of inverted indexes do.
    pub fn of_row_key(table: &'t TableDescriptor) -> Self {
        Self { table, keys: table.row_key_ordinals(), included: Vec::new() }
    }

    /// `None` for an index on expressions, whose entries are never decoded.
    pub fn of_index(table: &'t TableDescriptor, index: &IndexDescriptor) -> Option<Self> {
        index.expressions.is_empty().then(|| {
            let mut keys = table.index_ordinals(index);
            keys.extend(table.row_key_ordinals());
            Self { table, keys, included: table.included_ordinals(index) }
        })
    }

    /// Whether an entry has the column's exact value. Some types lose detail in keys: 1.0 and 1.00.
    pub fn has(&self, ordinal: usize) -> bool {
        // The hidden row id is in every entry.
        let Some(column) = self.table.columns.get(ordinal) else { return true };
        self.included.contains(&ordinal)
            || self.keys.contains(&ordinal)
                && memcmp::is_lossless(&column.ty)
                && !self.table.has_nondeterministic_key(column)
    }

    /// Whether `condition` can reject an entry before its row is fetched. That is also before row security is tested.
    pub fn can_test(&self, condition: &Expr) -> bool {
        let is_other = |part: &Expr| match part {
            Expr::Column { index, .. } => *index >= self.table.columns.len() || !self.has(*index),
            _ => false,
        };
        !condition.any(&mut |part| is_other(part))
            && !condition.calls_routine()
            && is_leakproof(condition, &|_| true)
    }
}

/// Whether `condition` searches so many items one by one that a test of each entry could cost more than the fetches.
/// `length`: that of an array.
pub fn has_long_list(condition: &Expr, length: &dyn Fn(&Expr) -> usize) -> bool {
    condition.any(&mut |part| match part {
        Expr::InList { list, set: None, .. } => list.len() > LIST_ITEMS_MAX,
        Expr::AnyAll { array, .. } => length(array) > LIST_ITEMS_MAX,
        _ => false,
    })
}
