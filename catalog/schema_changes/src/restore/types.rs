//! The types and extensions that restored tables need.

use super::copy::Copier;
use super::counterparts::Kind;
use catalog::extension::{Extension, ExtensionDescriptor};
use catalog::sql_text::{mentions, qualified_calls};
use catalog::types::{TypeDescriptor, TypeKind, unlinked};
use catalog::{Oid, Result, TableDescriptor, index_method};
use datum::ColumnType;
use datum::defined::ARRAY_OID_OFFSET;
use sql_error::{SqlError, sqlstate};

impl Copier<'_> {
    /// For a whole database, whose schemas and relations have their new OIDs.
    pub(super) fn all_types(&mut self, database: Oid) {
        let source = self.source;
        source.types_of(database).for_each(|ty| _ = self.allocate(ty.oid));
        source.types_of(database).for_each(|ty| self.copy_type(ty, self.current(ty.schema)));
        for extension in source.extensions_of(database) {
            self.copy_extension(extension, self.current(extension.schema));
        }
    }

    /// For a single table: existing types of the same name are used, missing ones are copied.
    ///
    /// # Errors
    /// 42710 if an existing type would read the stored values differently.
    pub(super) fn types_for(&mut self, table: &TableDescriptor) -> Result<()> {
        let types: Vec<_> = table.types().collect();
        let texts: Vec<_> = table.definitions().into_iter().map(|(_, text)| text.sql).collect();
        for index in &table.indexes {
            for name in index_method::extensions_of_index(table, index) {
                if let Some(old) = self.source.extension_named(table.database, name) {
                    self.provide_extension(old)?;
                }
            }
        }
        self.provide(table.database, &types, &texts)
    }

    pub(super) fn provide_extension(&mut self, old: &ExtensionDescriptor) -> Result<()> {
        if self.change.catalog.extension_named(self.change.database, &old.name).is_none() {
            let schema = self.schema_like(old.schema)?;
            self.copy_extension(old, schema);
        }
        let required = Extension::named(&old.name).and_then(|own| own.requires);
        let required = required.and_then(|name| self.source.extension_named(old.database, name));
        required.map_or(Ok(()), |own| self.provide_extension(own))
    }

    pub(super) fn provide(
        &mut self,
        database: Oid,
        types: &[&ColumnType],
        texts: &[&str],
    ) -> Result<()> {
        let source = self.source;
        texts.iter().for_each(|sql| self.want_sequences_of(database, sql));
        let is_named = |schema: Oid, name: &str| {
            let schema = source.schema_name(schema).unwrap_or_default();
            texts.iter().any(|sql| mentions(sql, schema, name))
        };
        for old in source.extensions_of(database) {
            let mut members = Extension::named(&old.name).into_iter().flat_map(Extension::members);
            let is_used = |name: &str| {
                is_named(old.schema, name) || types.iter().any(|ty| ty.ty.sql_name() == name)
            };
            if members.any(is_used) {
                self.refuse_new_overloads(old, texts)?;
                self.provide_extension(old)?;
            }
        }
        let named = source.types_of(database).filter(|ty| is_named(ty.schema, &ty.name));
        let used = types.iter().filter_map(|ty| ty.defined_oid());
        used.chain(named.map(|ty| ty.oid)).try_for_each(|old| self.provide_type(old))
    }

    /// A call of an extension's function has no overload mark unless a routine had its name at the time of the backup.
    fn refuse_new_overloads(&self, old: &ExtensionDescriptor, texts: &[&str]) -> Result<()> {
        let (source, target) = (self.source, &self.change.catalog);
        for (schema, name) in texts.iter().flat_map(|sql| qualified_calls(sql)) {
            let is_unmarked = Extension::with_function(&name)
                .is_some_and(|own| own.name == old.name)
                && source.resolve_routines(old.database, &[], Some(&schema), &name).is_empty();
            if is_unmarked
                && !target
                    .resolve_routines(self.change.database, &[], Some(&schema), &name)
                    .is_empty()
            {
                let message = format!(
                    "function {schema}.{name} may take the place of that of extension \"{}\"",
                    old.name
                );
                return Err(SqlError::new(sqlstate::AMBIGUOUS_FUNCTION, message)
                    .with_hint("Rename the function until the restore is over."));
            }
        }
        Ok(())
    }

    pub(super) fn provide_type(&mut self, old: Oid) -> Result<()> {
        if self.copies.contains_key(&old) || self.substitutes.contains_key(&old) {
            return Ok(());
        }
        let Some(ty) = self.source.defined_type(old) else { return self.provide_row_type(old) };
        let schema = self.schema_like(ty.schema)?;
        let existing = self.change.catalog.type_in(schema, &ty.name);
        if let Some(own) = existing.and_then(|oid| self.change.catalog.defined_type(oid)) {
            self.check_owner([old, own.oid], [ty.owner, own.owner], &ty.name)?;
        }
        match existing {
            Some(existing) => _ = self.substitutes.insert(old, existing),
            None => _ = self.allocate(old),
        }
        let texts: Vec<_> = ty.definitions().into_iter().map(|(_, text)| text.sql).collect();
        let mut collations: Vec<_> = ty.attributes().iter().map(|own| own.collation).collect();
        collations.extend(ty.domain().map(|domain| domain.collation));
        self.provide_collations(ty.database, &collations, &texts)?;
        self.provide(ty.database, &ty.parts().collect::<Vec<_>>(), &texts)?;
        ty.counterpart().map_or(Ok(()), |other| self.provide_type(other))?;
        match existing.map(|oid| self.change.catalog.defined_type(oid)) {
            None => self.copy_type(ty, schema),
            Some(Some(existing)) if self.reads_values_of(existing, ty) => {}
            Some(_) => {
                let message =
                    format!("type \"{}\" exists, and differs from that in the backup", ty.name);
                return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message)
                    .with_hint("Use RESTORE DATABASE with AS."));
            }
        }
        Ok(())
    }

    /// That of a relation which is not restored: an existing one with the same columns is used.
    fn provide_row_type(&mut self, old: Oid) -> Result<()> {
        let counterparts = self.counterparts();
        let (name, was) = self.source.row_columns(old).unwrap_or_default();
        let fits = |new: &Oid| {
            self.change.catalog.row_columns(*new).is_some_and(|(_, is)| {
                let mut pairs = was.iter().zip(&is);
                was.len() == is.len()
                    && pairs.all(|(a, b)| a.0 == b.0 && counterparts.is_same_type(a.1, b.1))
            })
        };
        let Some(new) = counterparts.find(Kind::Relation, old).filter(fits) else {
            return Err(SqlError::unsupported(format_args!(
                "restoring a use of the row type of \"{name}\", which is missing or has changed,"
            )));
        };
        let both = self.source.relation_by_oid(old).zip(self.change.catalog.relation_by_oid(new));
        if let Some((was, is)) = both {
            self.check_owner([old, new], [was.owner(), is.owner()], is.name())?;
        }
        self.substitutes.insert(old, new);
        Ok(())
    }

    fn reads_values_of(&self, existing: &TypeDescriptor, old: &TypeDescriptor) -> bool {
        let is_same = |new: &ColumnType, old: &ColumnType| {
            let old = self.retyped(old);
            (new.oid(), new.declared_typmod()) == (old.oid(), old.declared_typmod())
        };
        match (&existing.kind, &old.kind) {
            // Restored defaults, checks and indexes name the labels as the backup has them.
            (TypeKind::Enum(new), TypeKind::Enum(old)) => old
                .iter()
                .all(|old| new.iter().any(|new| new.key == old.key && new.name == old.name)),
            (TypeKind::Composite(new), TypeKind::Composite(old)) => {
                let mut pairs = new.iter().zip(old);
                new.len() >= old.len()
                    && pairs.all(|(a, b)| a.name == b.name && is_same(&a.ty, &b.ty))
            }
            (TypeKind::Domain(new), TypeKind::Domain(old)) => {
                let held = |sql: &str| {
                    old.checks.iter().any(|own| own.validated && own.sql.as_str() == sql)
                };
                is_same(&new.base, &old.base)
                    && new.collation == old.collation.map(|oid| self.current(oid))
                    && (old.not_null || !new.not_null)
                    && new.checks.iter().all(|check| !check.validated || held(&check.sql))
            }
            (TypeKind::Range(new), TypeKind::Range(old)) => {
                is_same(&new.element, &old.element)
                    && new.multirange == self.current(old.multirange)
            }
            (TypeKind::Multirange(new), TypeKind::Multirange(old)) => is_same(new, old),
            _ => false,
        }
    }

    /// The type that stands for `old` here, still to be linked.
    pub(super) fn retyped(&self, old: &ColumnType) -> ColumnType {
        let Some(oid) = old.defined_oid() else { return old.clone() };
        unlinked(self.current(oid) + if old.oid() == oid { 0 } else { ARRAY_OID_OFFSET })
    }

    fn copy_type(&mut self, old: &TypeDescriptor, schema: Oid) {
        let (oid, database, owner) =
            (self.allocate(old.oid), self.database_of(schema), self.owner(old.owner));
        let mut ty = TypeDescriptor { oid, database, schema, owner, linked: None, ..old.clone() };
        ty.parts_mut().into_iter().for_each(|part| *part = self.retyped(part));
        match &mut ty.kind {
            TypeKind::Enum(labels) => labels.iter_mut().for_each(|l| l.oid = self.allocate(l.oid)),
            TypeKind::Domain(domain) => {
                self.recollate(&mut domain.collation);
                domain.checks.iter_mut().for_each(|c| c.oid = self.allocate(c.oid))
            }
            TypeKind::Range(range) => range.multirange = self.current(range.multirange),
            TypeKind::Multirange(_) => {}
            TypeKind::Composite(attributes) => {
                attributes.iter_mut().for_each(|own| self.recollate(&mut own.collation))
            }
        }
        self.change.put_type(ty);
    }

    fn copy_extension(&mut self, old: &ExtensionDescriptor, schema: Oid) {
        let (oid, database, owner) =
            (self.allocate(old.oid), self.database_of(schema), self.owner(old.owner));
        let name = old.name.clone();
        self.change.put_extension(ExtensionDescriptor { oid, database, schema, name, owner });
    }

    pub(super) fn database_of(&self, schema: Oid) -> Oid {
        self.change.catalog.schema(schema).map_or(self.change.database, |schema| schema.database)
    }
}
