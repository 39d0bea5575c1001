//! The collations that restored tables, views and types need.

use super::copy::Copier;
use catalog::collation::{CollationDescriptor, DEFAULT_COLLATION};
use catalog::sql_text::mentions_collation;
use catalog::{Oid, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};

impl Copier<'_> {
    /// For a whole database, whose schemas have their new OIDs.
    pub(super) fn all_collations(&mut self, database: Oid) {
        for old in self.source.collations_of(database) {
            self.copy_collation(old, self.current(old.schema));
        }
    }

    /// For a single table.
    ///
    /// # Errors
    /// 0A000 if its checks and indexes were computed under another default collation than this database has.
    pub(super) fn collations_for(&mut self, table: &TableDescriptor) -> Result<()> {
        let here = self.change.catalog.locale(self.change.database, DEFAULT_COLLATION);
        let has_text = table.columns.iter().any(|column| column.ty.ty.is_collatable());
        if has_text && here != self.source.locale(table.database, DEFAULT_COLLATION) {
            let what = "restoring a table into a database with another locale";
            return Err(SqlError::unsupported(what).with_hint("Use RESTORE DATABASE with AS."));
        }
        let keys =
            table.indexes.iter().flat_map(|index| &index.collations).map(|key| key.collation);
        let keys = keys.chain(table.partition_key_parts().iter().map(|part| part.collation));
        let used: Vec<_> =
            table.columns.iter().map(|column| column.collation).chain(keys).collect();
        let texts: Vec<_> = table.definitions().into_iter().map(|(_, text)| text.sql).collect();
        self.provide_collations(table.database, &used, &texts)
    }

    /// Existing collations of the same name are used, missing ones are copied. So are the text search objects in `texts`.
    ///
    /// # Errors
    /// 42710 if an existing one has another locale.
    pub(super) fn provide_collations(
        &mut self,
        database: Oid,
        used: &[Option<Oid>],
        texts: &[&str],
    ) -> Result<()> {
        self.search_objects_for(database, texts)?;
        let source = self.source;
        for old in source.collations_of(database) {
            let schema = source.schema_name(old.schema).unwrap_or_default();
            let is_named = |sql: &&str| mentions_collation(sql, schema, &old.name);
            if self.copies.contains_key(&old.oid)
                || !(used.contains(&Some(old.oid)) || texts.iter().any(is_named))
            {
                continue;
            }
            let schema = self.schema_like(old.schema)?;
            match self.change.catalog.collation_in(schema, &old.name) {
                None => self.copy_collation(old, schema),
                Some(existing) if existing.locale == old.locale => {
                    self.check_owner(
                        [old.oid, existing.oid],
                        [old.owner, existing.owner],
                        &old.name,
                    )?;
                    self.substitutes.insert(old.oid, existing.oid);
                }
                Some(_) => {
                    let message = format!(
                        "collation \"{}\" exists, and differs from that in the backup",
                        old.name
                    );
                    return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message)
                        .with_hint("Use RESTORE DATABASE with AS."));
                }
            }
        }
        Ok(())
    }

    /// Replaces a collation of the backup by the one that stands for it here.
    pub(super) fn recollate(&self, collation: &mut Option<Oid>) {
        *collation = collation.map(|old| self.current(old));
    }

    fn copy_collation(&mut self, old: &CollationDescriptor, schema: Oid) {
        let (oid, database, owner) =
            (self.allocate(old.oid), self.database_of(schema), self.owner(old.owner));
        self.change.put_collation(CollationDescriptor {
            oid,
            database,
            schema,
            owner,
            ..old.clone()
        });
    }
}
