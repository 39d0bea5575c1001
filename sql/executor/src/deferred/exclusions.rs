//! The rows whose exclusion constraints have yet to be checked.

use crate::table_code::{IndexCode, TableCode};
use catalog::Oid;
use core_domain::Key;
use parking_lot::Mutex;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;
use std::slice::from_ref;

/// The keys of rows, by their table and constraint.
type Rows = BTreeMap<(Oid, Oid), Vec<Key>>;

/// Rows that have been written and not yet checked. A check reads them again, so they may have been changed since.
#[derive(Default)]
pub struct Unchecked(Mutex<Option<(Rows, Kept)>>);

impl Unchecked {
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_none()
    }

    /// Those of `constraints`, or of all. They stay, since ROLLBACK TO can bring a conflict back.
    pub fn of(&self, constraints: Option<&[Oid]>) -> Rows {
        let mut rows = self.0.lock().as_ref().map(|(rows, _)| rows.clone()).unwrap_or_default();
        rows.retain(|(_, constraint), _| constraints.is_none_or(|some| some.contains(constraint)));
        rows
    }

    pub(crate) fn note(&self, code: &TableCode, index: &IndexCode, key: &Key) -> SqlResult<()> {
        let constraint = code.table.constraint_of_index(index.index.oid);
        let constraint =
            constraint.ok_or_else(|| SqlError::internal("an exclusion index has no constraint"))?;
        self.add((code.table.oid, constraint.oid), from_ref(key))
    }

    pub(crate) fn add(&self, of: (Oid, Oid), keys: &[Key]) -> SqlResult<()> {
        let mut all = self.0.lock();
        let (rows, kept) = all.get_or_insert_default();
        kept.bytes(keys.iter().map(|key| size_of::<Key>() + key.len()).sum())?;
        rows.entry(of).or_default().extend_from_slice(keys);
        Ok(())
    }

    pub(crate) fn take(&self) -> Rows {
        self.0.lock().take().map(|(rows, _)| rows).unwrap_or_default()
    }
}
