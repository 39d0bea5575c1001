//! Look-ups of types by OID and by name.

use super::references::{self, Reference};
use super::search_guard::SearchGuard;
use crate::builtin::types;
use crate::descriptor::extension::Extension;
use crate::descriptor::types::{DomainCheck, TypeDescriptor, contains_any_type, defined};
use crate::{Catalog, FIRST_NORMAL_OID, Oid, Relation, SystemSchema, TableDescriptor};
use datum::defined::{ARRAY_OID_OFFSET, Composite, DefinedKind, FieldIdentity};
use datum::{ColumnType, SqlType};
use std::sync::Arc;

/// Where a type that is not built in lives.
#[derive(Clone, Copy, Debug)]
pub struct TypePlace<'a> {
    pub schema: Oid,
    pub name: &'a str,
    pub owner: Oid,
}

/// Identifies the types that stored text was bound to. A table's descriptor does not change with a type that only its text names.
pub struct BoundTypes {
    /// Covers row types too.
    version: u64,
    /// Uncommitted changes have no version of their own.
    defined: imbl::OrdMap<Oid, Arc<TypeDescriptor>>,
}

impl BoundTypes {
    pub fn of(catalog: &Catalog) -> Self {
        Self { version: catalog.version, defined: catalog.types.clone() }
    }

    /// It errs on the side of no.
    pub fn are_those_of(&self, catalog: &Catalog) -> bool {
        self.version == catalog.version && self.defined.ptr_eq(&catalog.types)
    }
}

impl Catalog {
    /// The defined types that the columns of `table` are made of, at any depth.
    pub fn types_in_columns(&self, table: &TableDescriptor) -> Vec<&TypeDescriptor> {
        self.types_within(table.columns.iter().map(|column| &column.ty))
    }

    /// The defined types that values of `types` consist of, at any depth.
    pub fn types_within<'t>(
        &self,
        types: impl IntoIterator<Item = &'t ColumnType>,
    ) -> Vec<&TypeDescriptor> {
        let oids = std::cell::RefCell::new(std::collections::BTreeSet::new());
        for ty in types {
            contains_any_type(ty, &|oid| {
                oids.borrow_mut().insert(oid);
                false
            });
        }
        oids.into_inner().into_iter().filter_map(|oid| Some(&**self.defined_type(oid)?)).collect()
    }

    /// One that CREATE TYPE or CREATE DOMAIN has made, so no row type.
    pub fn defined_type(&self, oid: Oid) -> Option<&Arc<TypeDescriptor>> {
        self.types.get(&oid)
    }

    pub fn types(&self) -> impl Iterator<Item = &Arc<TypeDescriptor>> {
        self.types.values()
    }

    pub fn types_of(&self, database: Oid) -> impl Iterator<Item = &Arc<TypeDescriptor>> {
        self.types.values().filter(move |ty| ty.database == database)
    }

    pub fn domain_check(&self, oid: Oid) -> Option<(&Arc<TypeDescriptor>, &DomainCheck)> {
        references::holders_of(self, Reference::Part(oid))
            .types()
            .find_map(|ty| Some((ty, ty.domain()?.checks.iter().find(|check| check.oid == oid)?)))
    }

    /// Any type by the OID that `pg_type` gives it.
    pub fn column_type(&self, oid: Oid) -> Option<ColumnType> {
        if let Some(element) = oid.checked_sub(ARRAY_OID_OFFSET) {
            return self.column_type(element).filter(|ty| !ty.ty.is_array()).map(ColumnType::array);
        }
        if let Some(defined) = self.types.get(&oid) {
            return defined.linked.clone();
        }
        match self.row_columns(oid) {
            Some((name, columns)) => {
                let fields = columns.into_iter().map(|(name, ty)| (name, ty.clone()));
                Some(composite(self, oid, name, fields))
            }
            None => SqlType::from_oid(oid).map(ColumnType::plain),
        }
    }

    /// `ty` with the definition that it has now.
    pub fn current_type(&self, ty: &SqlType) -> SqlType {
        let is_defined = ty.oid() >= FIRST_NORMAL_OID;
        is_defined
            .then(|| self.column_type(ty.oid()))
            .flatten()
            .map_or_else(|| ty.clone(), |now| now.ty)
    }

    /// Whether the rows of a table or view have the same types here as in `other`.
    pub fn has_same_row_types(&self, other: &Self, relation: Oid) -> bool {
        let types = |catalog: &Self| {
            let (_, columns) = catalog.row_columns(relation)?;
            Some(columns.into_iter().map(|(_, column)| column.ty.oid()).collect::<Vec<_>>())
        };
        std::ptr::eq(self, other) || types(self) == types(other)
    }

    /// The name and the columns of a table or view.
    pub fn row_columns(&self, oid: Oid) -> Option<(&str, Vec<(&str, &ColumnType)>)> {
        if let Some(table) = self.table(oid) {
            return Some((&table.name, table.columns.iter().map(|c| (&*c.name, &c.ty)).collect()));
        }
        let view = self.view(oid)?;
        Some((&view.name, view.columns.iter().map(|c| (&*c.name, &c.ty)).collect()))
    }

    /// `None` for arrays, and for the built-in types that no extension provides.
    pub fn type_place(&self, database: Oid, oid: Oid) -> Option<TypePlace<'_>> {
        if let Some(ty) = self.types.get(&oid) {
            return Some(TypePlace { schema: ty.schema, name: &ty.name, owner: ty.owner });
        }
        if let Some(table) = self.table(oid) {
            return Some(TypePlace { schema: table.schema, name: &table.name, owner: table.owner });
        }
        if let Some(view) = self.view(oid) {
            return Some(TypePlace { schema: view.schema, name: &view.name, owner: view.owner });
        }
        let name = types::by_oid(oid)?.name;
        let installed = self.extension_named(database, Extension::with_type(name)?.name)?;
        Some(TypePlace { schema: installed.schema, name, owner: installed.owner })
    }

    /// The OID of the type with this name in a stored schema.
    pub fn type_in(&self, schema: Oid, name: &str) -> Option<Oid> {
        if let Some(oid) = self.type_names.get(schema, name) {
            return Some(oid);
        }
        if let Some(row @ (Relation::Table(_) | Relation::View(_))) = self.relation(schema, name) {
            return Some(row.oid());
        }
        let extension = Extension::with_type(name)?.name;
        let installed = self.extension_named(self.schema(schema)?.database, extension)?;
        SqlType::from_name(name).map(|ty| ty.oid()).filter(|_| installed.schema == schema)
    }

    /// What a type's name means by PostgreSQL's rules. `name` is as in `pg_type`, so `_a` is the array of `a`.
    pub fn resolve_type(
        &self,
        database: Oid,
        search_path: &[String],
        schema: Option<&str>,
        name: &str,
    ) -> Option<ColumnType> {
        match schema {
            Some(schema) => type_or_array_in(self, self.schema_oid(database, schema)?, name),
            None => types_in_path(self, database, search_path, name).next(),
        }
    }

    /// The user's type that [shadows](crate::shadowing) the late built-in one which `name` means.
    pub(crate) fn shadowing_type(
        &self,
        database: Oid,
        search_path: &[String],
        name: &str,
    ) -> Option<ColumnType> {
        let mut found = types_in_path(self, database, search_path, name);
        let first = found.next().filter(|own| own.defined_oid().is_none())?;
        // The type of an extension appears only when a user asks for it.
        if !first.ty.is_late() || first.ty.is_of_extension() {
            return None;
        }
        found.find(|own| own.defined_oid().is_some())
    }

    /// Whether the schema has a range or multirange type of this name, which can be called like a function.
    pub fn is_range_constructor(&self, schema: Oid, name: &str) -> bool {
        let ty = self.type_in(schema, name).and_then(|oid| self.defined_type(oid));
        ty.is_some_and(|own| own.counterpart().is_some())
    }

    pub fn put_type(&mut self, ty: TypeDescriptor) {
        self.remove_type(ty.oid);
        self.type_names.insert(ty.schema, &ty.name, ty.oid);
        self.references.update(ty.oid, None, Some(&ty));
        self.types.insert(ty.oid, Arc::new(ty));
    }

    pub fn remove_type(&mut self, oid: Oid) -> Option<Arc<TypeDescriptor>> {
        self.types.get(&oid)?;
        let ty = self.types.remove(&oid)?;
        self.type_names.remove(ty.schema, &ty.name, oid);
        self.references.update(oid, Some(&*ty), None);
        Some(ty)
    }
}

pub(super) fn composite<'a>(
    catalog: &Catalog,
    oid: Oid,
    name: &str,
    fields: impl Iterator<Item = (&'a str, ColumnType)>,
) -> ColumnType {
    let own = Composite::new(fields.map(|(name, ty)| (name.into(), ty)));
    let lasting = |ids: Vec<u32>| FieldIdentity { ids, numbering: 0, layout: 0 };
    let identity = match (catalog.defined_type(oid), catalog.table(oid)) {
        (Some(ty), _) => ty.field_identity(),
        (None, Some(table)) => lasting(table.columns.iter().map(|c| u32::from(c.id.0)).collect()),
        // A view cannot drop a column.
        (None, None) => lasting((0..own.fields.len() as u32).collect()),
    };
    defined(oid, name, DefinedKind::Composite(own.with_identity(identity)))
}

fn types_in_path(
    catalog: &Catalog,
    database: Oid,
    search_path: &[String],
    name: &str,
) -> impl Iterator<Item = ColumnType> {
    let guard = SearchGuard::in_path(search_path, database, catalog);
    let mut schemas = catalog.search_schemas(database, search_path);
    schemas.retain(|schema| guard.is_none_or(|own| own.admits_type(*schema, name)));
    schemas.into_iter().filter_map(move |schema| type_or_array_in(catalog, schema, name))
}

fn type_or_array_in(catalog: &Catalog, schema: Oid, name: &str) -> Option<ColumnType> {
    let plain = |name: &str| match SystemSchema::by_oid(schema) {
        Some(SystemSchema::PgCatalog) => built_in(name),
        Some(_) => None,
        None => catalog.column_type(catalog.type_in(schema, name)?),
    };
    plain(name).or_else(|| plain(name.strip_prefix('_')?).map(ColumnType::array))
}

fn built_in(name: &str) -> Option<ColumnType> {
    let ty = match name {
        // The keyword `char` has become bpchar in the parser.
        "char" => SqlType::Char,
        // As the functions about transactions take and give their ids here.
        "xid8" => SqlType::Int8,
        _ if Extension::with_type(name.trim_start_matches('_')).is_some() => return None,
        _ => SqlType::from_name(name)?,
    };
    Some(ColumnType::plain(ty))
}
