//! What the write of one row consists of: its checks, its key, its lineage and its entries in ordered indexes.
//!
//! Nothing here waits, locks or writes. `writer.rs` applies the results to batches of rows and waits for their locks.
//! `single_row.rs` applies them to one row and gives up instead of waiting.

use super::violation;
use crate::table_code::{IndexCode, TableCode};
use catalog::keys::IndexEntry;
use catalog::rows::Lineage;
use core_domain::{Key, KvTransaction, Value};
use datum::Datum;
use expr::{EvalContext, Expr};
use plan::Check;
use sql_base::Row;
use sql_error::SqlResult;

/// What new rows must satisfy besides NOT NULL and keys.
#[derive(Clone, Copy)]
pub struct Rules<'a> {
    pub checks: &'a [Check],
    pub generated: &'a [(usize, Expr)],
}

impl Rules<'_> {
    pub(super) fn generate(&self, row: &mut [Datum], eval: &EvalContext<'_>) -> SqlResult<()> {
        for (ordinal, expr) in self.generated {
            row[*ordinal] = expr.eval(row, eval)?;
        }
        Ok(())
    }

    /// Computes the generated columns. Then checks NOT NULL in the columns `ordinals`, and CHECK.
    pub(super) fn complete(
        &self,
        row: &mut [Datum],
        mut ordinals: impl Iterator<Item = usize>,
        code: &TableCode,
        eval: &EvalContext<'_>,
    ) -> SqlResult<()> {
        self.generate(row, eval)?;
        if let Some(at) = ordinals.find(|at| code.table.columns[*at].not_null && row[*at].is_null())
        {
            return Err(violation::not_null(code, at, row, eval.types));
        }
        for check in self.checks {
            if matches!(check.expr.eval(row, eval)?, Datum::Bool(false)) {
                return Err(violation::check(code, &check.name, row, eval.types));
            }
        }
        Ok(())
    }
}

/// A new row with its key and index entries.
pub(super) struct Placed {
    pub row: Row,
    pub key: Key,
    /// By position in `TableCode::indexes`; `None` where a partial index leaves the row out.
    pub entries: Vec<Option<IndexEntry>>,
    /// The lineage of the row that this one replaces, if any.
    pub heritage: Option<Lineage>,
}

impl Placed {
    /// Completes and checks `row`. `row_id` is `Some` for a table without a primary key.
    pub fn new(
        mut row: Row,
        row_id: Option<i64>,
        rules: &Rules<'_>,
        code: &TableCode,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Self> {
        rules.complete(&mut row, 0..code.width(), code, eval)?;
        let key = match row_id {
            Some(id) => code.row_keys.hidden(id),
            None => code.row_keys.of_row(&row)?,
        };
        let mut entries = Vec::with_capacity(code.indexes.len());
        for index in &code.indexes {
            entries.push(index.entry_to_add(&row, &key, eval)?);
        }
        Ok(Self { row, key, entries, heritage: None })
    }

    /// The keys that must be locked and free before the row is written, the primary key first.
    pub fn unique_keys(&self, code: &TableCode) -> impl Iterator<Item = &Key> {
        let entries = self.entries.iter().flatten().filter(|entry| entry.exclusive);
        let row = (!code.row_keys.is_hidden()).then_some(&self.key);
        row.into_iter().chain(entries.map(|entry| &entry.key))
    }

    /// The row, and what is stored for it: its encoding `value` under its key, then its index entries.
    pub fn into_writes(
        self,
        value: Value,
        code: &TableCode,
    ) -> (Row, impl Iterator<Item = IndexEntry> + use<>) {
        let row = IndexEntry { key: self.key, value, exclusive: !code.row_keys.is_hidden() };
        (self.row, std::iter::once(row).chain(self.entries.into_iter().flatten()))
    }
}

/// A row's entry in one index, before and after an update.
pub(super) struct EntryChange {
    pub before: Option<IndexEntry>,
    pub after: Option<IndexEntry>,
}

impl EntryChange {
    pub fn new(
        index: &IndexCode,
        (old_key, old): (&Key, &[Datum]),
        (new_key, new): (&Key, &[Datum]),
        eval: &EvalContext<'_>,
    ) -> SqlResult<Self> {
        Ok(Self {
            before: index.entry_to_remove(old, old_key, eval)?,
            after: index.entry_to_add(new, new_key, eval)?,
        })
    }

    pub fn is_unchanged(&self) -> bool {
        self.before == self.after
    }

    /// Whether the change needs the lock of a unique value.
    pub fn is_unique(&self) -> bool {
        self.before.iter().chain(&self.after).any(|entry| entry.exclusive)
    }

    pub fn keeps_key(&self) -> bool {
        matches!((&self.before, &self.after), (Some(before), Some(after)) if before.key == after.key)
    }

    pub fn changes_only_included(&self, index: &IndexCode) -> bool {
        let values = self.before.iter().zip(&self.after).next();
        self.keeps_key()
            && values.is_some_and(|(old, new)| index.is_of_same_row(&old.value, &new.value))
    }

    /// The key to delete and the entry to put. An entry that keeps its key is only overwritten.
    pub fn into_writes(self) -> (Option<Key>, Option<IndexEntry>) {
        let keeps_key = self.keeps_key();
        (self.before.filter(|_| !keeps_key).map(|entry| entry.key), self.after)
    }
}

/// The lineage of a new row. It tells the row apart from an earlier one under the same key.
pub(super) fn inserted_lineage(txn: &dyn KvTransaction, key_was_used: bool) -> Lineage {
    if key_was_used { Lineage::born_in(txn.id()) } else { Lineage::default() }
}

/// The lineage of the next version of the row at `key`. An update under FOR UPDATE counts as a change of its key.
pub(super) fn updated_lineage(
    txn: &dyn KvTransaction,
    key: &Key,
    mut lineage: Lineage,
    changes_key: bool,
) -> Lineage {
    if changes_key || txn.holds_for_update(key) {
        lineage.rekeyed = txn.id();
    }
    lineage
}
