//! CREATE, ALTER and DROP COLLATION, and the collations of columns and index keys.

use super::dependency::{Edge, Object};
use super::name::mentions_collation;
use super::type_users::{definition_owner, index_owner};
use super::{CatalogChange, DropBehavior, Validation};
use crate::collation::{
    CollationDescriptor, DEFAULT_COLLATION, KeyCollation, Locale, column_collation,
};
use crate::persistence::ObjectKey;
use crate::virtual_tables::class;
use crate::{Catalog, CatalogError, IndexDescriptor, Oid, Result, TableDescriptor};
use std::sync::Arc;

/// A statement about collations.
#[derive(Clone, Debug)]
pub enum CollationChange {
    Create {
        schema: Oid,
        name: String,
        locale: Locale,
        if_not_exists: bool,
    },
    Rename(Oid, String),
    SetSchema(Oid, Oid),
    Owner(Oid, Oid),
    RefreshVersion(Oid),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop {
        collations: Vec<Oid>,
        missing: Vec<String>,
        behavior: DropBehavior,
    },
}

impl CatalogChange {
    /// # Errors
    /// 42710 for a name that is taken, 2BP01 if other objects depend on what is dropped, 0A000 for a predefined one.
    pub fn change_collation(&mut self, change: &CollationChange) -> Result<()> {
        let edited = match change {
            CollationChange::Create { schema, name, locale, if_not_exists } => {
                if self.catalog.collation_in(*schema, name).is_some() {
                    let message = format!("collation \"{name}\" already exists");
                    if !if_not_exists {
                        return Err(CatalogError::new("42710", message));
                    }
                    self.notices_push("42710", format!("{message}, skipping"), None);
                    return Ok(());
                }
                let (oid, database, owner) = (self.allocate_oid(), self.database, self.role);
                let (schema, name, locale) = (*schema, name.clone(), locale.clone());
                CollationDescriptor { oid, database, schema, name, owner, locale }
            }
            CollationChange::Rename(oid, name) => {
                let old = self.edit_collation(*oid)?;
                self.expect_free_collation(old.schema, name)?;
                CollationDescriptor { name: name.clone(), ..old }
            }
            CollationChange::SetSchema(oid, schema) => {
                let old = self.edit_collation(*oid)?;
                if old.schema != *schema {
                    self.expect_free_collation(*schema, &old.name)?;
                }
                CollationDescriptor { schema: *schema, ..old }
            }
            CollationChange::Owner(oid, owner) => {
                CollationDescriptor { owner: *owner, ..self.edit_collation(*oid)? }
            }
            // A catalog with another version does not load.
            CollationChange::RefreshVersion(_) => {
                self.notice("version has not changed");
                return Ok(());
            }
            CollationChange::Drop { collations, missing, behavior } => {
                missing.iter().for_each(|message| self.notice(format!("{message}, skipping")));
                collations.iter().try_for_each(|oid| self.edit_collation(*oid).map(drop))?;
                let targets: Vec<_> = collations.iter().copied().map(Object::Collation).collect();
                return self.drop_objects(&targets, *behavior);
            }
        };
        self.expect_permanent_schema(edited.schema, &edited.name)?;
        self.put_collation(edited);
        Ok(())
    }

    /// For ALTER COLUMN TYPE, after the type is set. `None` is the type's own collation. The table is rewritten if
    /// entries of its indexes may change, and checks that read the column are tested again.
    pub fn set_collation(&mut self, table: Oid, column: &str, new: Option<Oid>) -> Result<()> {
        self.in_covered(table, |change, own| change.set_collation(own, column, new))?;
        let mut old = None;
        let id = self.edit_column(table, column, |column, _| {
            old = std::mem::replace(&mut column.collation, new);
            Ok(())
        })?;
        let mut edited = self.edit_table(table)?;
        let new = edited.column(id).and_then(|column| column_collation(&column.ty, new));
        let old = old.unwrap_or(DEFAULT_COLLATION);
        let has_changed = new.is_some_and(|new| new != old);
        let (mut indexes, mut needs_rewrite) = (edited.indexes.clone(), false);
        for (index, before) in indexes.iter_mut().zip(&edited.indexes) {
            let mut expressions = before.expressions.iter();
            for (at, key) in before.columns.iter().enumerate() {
                let expression = edited.ordinal(key.column).is_none().then(|| expressions.next());
                let own = before.key_collation(at);
                let follows = match expression.flatten() {
                    None => key.column == id,
                    Some(expression) => {
                        let had = own.and_then(|own| own.collation).unwrap_or(DEFAULT_COLLATION);
                        expression.columns.contains(&id) && had == old
                    }
                };
                if follows && !own.is_some_and(|own| own.is_declared) {
                    index.collations.retain(|own| own.at != at);
                    index.collations.push(KeyCollation::new(at, new, false));
                }
            }
            self.settle_collations(&edited, index);
            needs_rewrite |=
                (0..index.columns.len()).any(|at| index.collator(at) != before.collator(at));
            needs_rewrite |= has_changed && !index.is_plain();
        }
        edited.indexes = indexes;
        if needs_rewrite {
            self.rewrite(&mut edited)?;
        }
        let checks = edited
            .checks()
            .filter(|(own, check)| has_changed && own.validated && check.columns.contains(&id));
        let checks = checks.map(|(own, _)| Validation::Constraint { table, constraint: own.oid });
        self.update.validations.extend(checks);
        self.put_table(edited);
        self.check_table_equality(table)
    }

    /// Gives each key its column's collation, unless it has one, and the collator that goes with it.
    pub(super) fn settle_collations(&self, table: &TableDescriptor, index: &mut IndexDescriptor) {
        let settle = |(at, (_, ty))| {
            let own = index.key_collation(at);
            let of_column = || table.column(index.columns[at].column)?.collation;
            let collation =
                column_collation(ty, own.and_then(|own| own.collation).or_else(of_column))?;
            // These classes are for LIKE, which needs the order of bytes.
            let is_by_bytes = index
                .operator_classes
                .iter()
                .any(|(own, class)| *own == at && class.ends_with("_pattern_ops"));
            let collator =
                self.catalog.collator(table.database, collation).filter(|_| !is_by_bytes).cloned();
            let is_declared = own.is_some_and(|own| own.is_declared);
            let is_implied = collator.is_none()
                && !is_declared
                && column_collation(ty, of_column()) == Some(collation);
            (!is_implied).then(|| KeyCollation {
                collator,
                ..KeyCollation::new(at, Some(collation), is_declared)
            })
        };
        let settled = table.index_keys(index).into_iter().enumerate().filter_map(settle).collect();
        index.collations = settled;
    }

    fn expect_free_collation(&self, schema: Oid, name: &str) -> Result<()> {
        if self.catalog.collation_in(schema, name).is_none() {
            return Ok(());
        }
        let schema = self.catalog.schema_name(schema).unwrap_or_default();
        Err(CatalogError::new(
            "42710",
            format!("collation \"{name}\" already exists in schema \"{schema}\""),
        ))
    }

    fn edit_collation(&self, oid: Oid) -> Result<CollationDescriptor> {
        let found = self.catalog.collations.get(&oid).map(|own| CollationDescriptor::clone(own));
        found
            .ok_or_else(|| CatalogError::unsupported("changing or dropping a predefined collation"))
    }

    pub(super) fn put_collation(&mut self, collation: CollationDescriptor) {
        self.touched.insert(ObjectKey::Collation(collation.oid));
        self.catalog.collations.insert(collation.oid, Arc::new(collation));
    }

    pub(super) fn remove_collation(&mut self, oid: Oid) {
        self.catalog.collations.remove(&oid);
        self.touched.insert(ObjectKey::Collation(oid));
        self.drop_comments(class::COLLATION, oid, None);
    }

    pub(super) fn shown_collation(&self, oid: Oid) -> String {
        let names = crate::deparse::Names::new(self.database, &self.search_path);
        format!("collation {}", names.collation(&self.catalog, oid).unwrap_or_default())
    }
}

impl KeyCollation {
    /// Still without its collator.
    pub(super) fn new(at: usize, collation: Option<Oid>, is_declared: bool) -> Self {
        Self { at, collation, is_declared, collator: None }
    }
}

pub(super) fn collation_users(catalog: &Catalog, oid: Oid, add: &mut impl FnMut(Object, Edge)) {
    let Some(own) = catalog.collation(oid) else { return };
    let (mut add, it) = (|object| add(object, Edge::Normal), Some(oid));
    for table in catalog.tables_of(own.database) {
        for column in table.columns.iter().filter(|column| column.collation == it) {
            add(match table.materialized {
                Some(_) => Object::Relation(table.oid),
                None => Object::Column(table.oid, column.id),
            });
        }
        for index in &table.indexes {
            if index.collations.iter().any(|key| key.is_declared && key.collation == it) {
                add(index_owner(catalog, index.oid));
            }
        }
        if table.partition_key_parts().iter().any(|part| part.collation == it) {
            add(Object::Relation(table.oid));
        }
    }
    for ty in catalog.types_of(own.database) {
        if ty.domain().is_some_and(|domain| domain.collation == it) {
            add(Object::Type(ty.oid));
        }
        for (at, _) in ty.attributes().iter().enumerate().filter(|(_, own)| own.collation == it) {
            add(Object::Attribute(ty.oid, at));
        }
    }
    let schema = catalog.schema_name(own.schema).unwrap_or_default();
    for (owner, place, definition) in catalog.definitions_of(own.database) {
        if mentions_collation(definition.sql, schema, &own.name) {
            add(definition_owner(catalog, owner, place));
        }
    }
}
