//! The steps of an index that is built or dropped while its table is written.

use super::CatalogChange;
use crate::{CatalogError, IndexState, Oid, Result, TableDescriptor};
use core_domain::TableId;

impl CatalogChange {
    /// The caller is responsible for the entries: a new index is not filled by this change any more.
    ///
    /// # Errors
    /// 42P01 if there is no such index.
    pub fn set_index_state(&mut self, index: Oid, state: IndexState) -> Result<()> {
        let mut table = self.edit_table_of(index)?;
        for own in table.indexes.iter_mut().filter(|own| own.oid == index) {
            own.state = state;
            self.update.new_indexes.retain(|new| *new != (table.oid, own.id));
        }
        self.put_table(table);
        Ok(())
    }

    /// Removes an index that is not valid, and so has no dependents, together with its entries.
    ///
    /// # Errors
    /// 42P01 if there is no such index.
    pub fn remove_invalid_index(&mut self, index: Oid) -> Result<()> {
        let mut table = self.edit_table_of(index)?;
        self.remove_index(&mut table, index)?;
        self.put_table(table);
        Ok(())
    }

    /// For a restored table: a backup does not have the jobs that would finish its indexes.
    pub(super) fn leave_out_invalid_indexes(&mut self, storage: TableId) -> Result<()> {
        while let Some(index) =
            self.catalog.table_by_storage(storage).and_then(|table| table.invalid_index())
        {
            let (oid, name) = (index.oid, index.name.clone());
            self.notice(format!(
                "index \"{name}\" is left out, because it was being built or dropped at that time"
            ));
            self.remove_invalid_index(oid)?;
        }
        Ok(())
    }

    pub(super) fn edit_table_of(&self, index: Oid) -> Result<TableDescriptor> {
        let found = self.catalog.index(index);
        let (table, _) = found.ok_or_else(|| CatalogError::no_relation(&index.to_string()))?;
        self.edit_table(table.oid)
    }
}
