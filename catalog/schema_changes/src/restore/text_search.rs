//! The text search configurations and dictionaries that restored definitions need.

use super::copy::Copier;
use catalog::sql_text::has_in_literal;
use catalog::text_search::{SearchDescriptor, SearchKind};
use catalog::{Oid, Result};
use sql_error::{SqlError, sqlstate};

impl Copier<'_> {
    /// For a whole database, whose schemas have their new OIDs.
    pub(super) fn all_search_objects(&mut self, database: Oid) {
        for old in self.source.search_objects_of(database) {
            self.allocate(old.oid);
        }
        for old in self.source.search_objects_of(database) {
            self.copy_search_object(old, self.current(old.schema));
        }
    }

    /// Those that the constants in `texts` may name.
    pub(super) fn search_objects_for(&mut self, database: Oid, texts: &[&str]) -> Result<()> {
        for old in self.source.search_objects_of(database) {
            let schema = self.source.schema_name(old.schema);
            let is_named = |sql: &&str| {
                (sql.contains("regconfig") || sql.contains("regdictionary"))
                    && has_in_literal(sql, schema, &old.name)
            };
            if texts.iter().any(is_named) {
                self.provide_search_object(old.oid)?;
            }
        }
        Ok(())
    }

    /// An existing object of the same name is used, a missing one is copied.
    ///
    /// # Errors
    /// 42710 if the existing one has another definition, under which restored index entries would be wrong.
    pub(super) fn provide_search_object(&mut self, oid: Oid) -> Result<()> {
        let is_provided = self.copies.contains_key(&oid) || self.substitutes.contains_key(&oid);
        let Some(old) =
            self.source.search_object(oid).filter(|own| own.database != 0 && !is_provided)
        else {
            return Ok(());
        };
        old.dictionaries().try_for_each(|dictionary| self.provide_search_object(dictionary))?;
        let (class, schema) = (old.kind.class(), self.schema_like(old.schema)?);
        match self.change.catalog.search_object_in(class, schema, &old.name) {
            None => {
                self.change.require_upgraded("text search configurations and dictionaries")?;
                self.copy_search_object(old, schema);
            }
            Some(existing) if existing.kind == self.relinked(&old.kind) => {
                self.check_owner([old.oid, existing.oid], [old.owner, existing.owner], &old.name)?;
                self.substitutes.insert(old.oid, existing.oid);
            }
            Some(_) => {
                let message = format!(
                    "{} \"{}\" exists, and differs from that in the backup",
                    class.word(),
                    old.name
                );
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message)
                    .with_hint("Use RESTORE DATABASE with AS."));
            }
        }
        Ok(())
    }

    fn relinked(&self, kind: &SearchKind) -> SearchKind {
        match kind {
            SearchKind::Configuration(all) => SearchKind::Configuration(
                all.iter().map(|(token, oid)| (*token, self.current(*oid))).collect(),
            ),
            SearchKind::Dictionary { .. } => kind.clone(),
        }
    }

    fn copy_search_object(&mut self, old: &SearchDescriptor, schema: Oid) {
        let (oid, database, owner) =
            (self.allocate(old.oid), self.database_of(schema), self.owner(old.owner));
        let (name, kind) = (old.name.clone(), self.relinked(&old.kind));
        self.change.put_search_object(SearchDescriptor {
            oid,
            database,
            schema,
            name,
            owner,
            kind,
        });
    }
}
