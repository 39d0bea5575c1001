//! Types that the catalog defines: enums, domains, composite, range and multirange types, and the row type of each table and view.
//!
//! A stored column names its type by OID. In memory it carries the whole definition, which `link.rs` puts there after
//! a load and after each change. A row type has the OID of its relation.

pub(crate) mod link;

use crate::BoundSql;
use crate::extension::Extension;
use crate::relation::ViewColumn;
use crate::table::column_type_serde;
use crate::virtual_tables::SystemSchema;
use crate::{Catalog, Oid, Relation};
use datum::defined::{ARRAY_OID_OFFSET, Composite, DefinedKind, FieldIdentity};
use datum::{ColumnType, DefinedType, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TypeDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub schema: Oid,
    pub name: String,
    pub owner: Oid,
    pub kind: TypeKind,
    /// Counts the changes after which a composite type cannot read its earlier values.
    #[serde(default)]
    pub(crate) layout: u32,
    #[serde(skip)]
    pub(crate) layout_changes: LayoutChanges,
    /// The type as columns and expressions carry it. `None` until it is linked.
    #[serde(skip)]
    pub(crate) linked: Option<ColumnType>,
}

/// The changes that have raised a type's `layout` since its descriptor was loaded or created, each
/// with the position of the attribute that it dropped, if any. Attributes have no stored ids, so
/// theirs are derived from this.
#[derive(Clone, Debug, Default)]
pub(crate) struct LayoutChanges(Vec<Option<usize>>);

/// A descriptor must equal the one that is loaded from its record.
impl PartialEq for LayoutChanges {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

impl Eq for LayoutChanges {}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TypeKind {
    /// In the order of their keys.
    Enum(Vec<Label>),
    Composite(Vec<ViewColumn>),
    Domain(DomainDescriptor),
    /// From format 8.
    Range(RangeDescriptor),
    /// With its range type.
    Multirange(#[serde(with = "column_type_serde")] ColumnType),
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeDescriptor {
    #[serde(with = "column_type_serde")]
    pub element: ColumnType,
    /// A predefined one that orders by bytes.
    #[serde(with = "crate::collation::reference")]
    pub collation: Option<Oid>,
    pub multirange: Oid,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Label {
    pub oid: Oid,
    pub name: String,
    /// What rows and indexes store: see `datum::defined`.
    pub key: Vec<u8>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainDescriptor {
    #[serde(with = "column_type_serde")]
    pub base: ColumnType,
    pub not_null: bool,
    /// SQL text.
    pub default: Option<BoundSql>,
    /// In the order of their names, in which they are tested.
    pub checks: Vec<DomainCheck>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "crate::collation::reference")]
    pub collation: Option<Oid>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DomainCheck {
    pub oid: Oid,
    pub name: String,
    /// SQL text over `VALUE`.
    pub sql: BoundSql,
    pub validated: bool,
}

impl TypeDescriptor {
    pub fn domain(&self) -> Option<&DomainDescriptor> {
        match &self.kind {
            TypeKind::Domain(domain) => Some(domain),
            _ => None,
        }
    }

    /// Empty unless it is a composite type.
    pub fn attributes(&self) -> &[ViewColumn] {
        match &self.kind {
            TypeKind::Composite(attributes) => attributes,
            _ => &[],
        }
    }

    /// Empty unless it is an enum.
    pub fn labels(&self) -> &[Label] {
        match &self.kind {
            TypeKind::Enum(labels) => labels,
            _ => &[],
        }
    }

    /// The multirange type of a range type, and the reverse.
    pub fn counterpart(&self) -> Option<Oid> {
        match &self.kind {
            TypeKind::Range(range) => Some(range.multirange),
            TypeKind::Multirange(range) => Some(range.oid()),
            _ => None,
        }
    }

    /// `dropped` is the position that an attribute had, if the change has dropped one.
    pub(crate) fn raise_layout(&mut self, dropped: Option<usize>) {
        self.layout += 1;
        self.layout_changes.0.push(dropped);
    }

    /// An attribute's id is its position, counting those that were dropped since the load.
    fn field_identity(&self) -> FieldIdentity {
        let changes = &self.layout_changes.0;
        let count = self.attributes().len() + changes.iter().flatten().count();
        let mut ids = Vec::from_iter(0..count as u32);
        for at in changes.iter().flatten() {
            ids.remove(*at);
        }
        FieldIdentity { ids, numbering: self.layout - changes.len() as u32, layout: self.layout }
    }

    /// The types that it is made of.
    pub(crate) fn parts(&self) -> impl Iterator<Item = &ColumnType> {
        let attributes = self.attributes().iter().map(|attribute| &attribute.ty);
        attributes.chain(match &self.kind {
            TypeKind::Domain(domain) => Some(&domain.base),
            TypeKind::Range(range) => Some(&range.element),
            TypeKind::Multirange(range) => Some(range),
            TypeKind::Enum(_) | TypeKind::Composite(_) => None,
        })
    }

    pub(crate) fn parts_mut(&mut self) -> Vec<&mut ColumnType> {
        match &mut self.kind {
            TypeKind::Enum(_) => Vec::new(),
            TypeKind::Composite(attributes) => attributes.iter_mut().map(|a| &mut a.ty).collect(),
            TypeKind::Domain(domain) => vec![&mut domain.base],
            TypeKind::Range(range) => vec![&mut range.element],
            TypeKind::Multirange(range) => vec![range],
        }
    }
}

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
    pub fn types_in_columns(&self, table: &crate::TableDescriptor) -> Vec<&TypeDescriptor> {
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

    pub fn types_of(&self, database: Oid) -> impl Iterator<Item = &Arc<TypeDescriptor>> {
        self.types.values().filter(move |ty| ty.database == database)
    }

    pub fn domain_check(&self, oid: Oid) -> Option<(&Arc<TypeDescriptor>, &DomainCheck)> {
        self.holders_of(crate::snapshot::references::Reference::Part(oid))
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
        let is_defined = ty.oid() >= crate::FIRST_NORMAL_OID;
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
    pub(crate) fn row_columns(&self, oid: Oid) -> Option<(&str, Vec<(&str, &ColumnType)>)> {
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
        let name = crate::virtual_tables::types::by_oid(oid)?.name;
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
            Some(schema) => self.type_or_array_in(self.schema_oid(database, schema)?, name),
            None => self.types_in_path(database, search_path, name).next(),
        }
    }

    /// The user's type that [shadows](crate::shadowing) the late built-in one which `name` means.
    pub(crate) fn shadowing_type(
        &self,
        database: Oid,
        search_path: &[String],
        name: &str,
    ) -> Option<ColumnType> {
        let mut found = self.types_in_path(database, search_path, name);
        let first = found.next().filter(|own| own.defined_oid().is_none())?;
        // The type of an extension appears only when a user asks for it.
        if !first.ty.is_late() || first.ty.is_of_extension() {
            return None;
        }
        found.find(|own| own.defined_oid().is_some())
    }

    fn types_in_path(
        &self,
        database: Oid,
        search_path: &[String],
        name: &str,
    ) -> impl Iterator<Item = ColumnType> {
        let guard = crate::search_guard::SearchGuard::in_path(search_path, database, self);
        let mut schemas = self.search_schemas(database, search_path);
        schemas.retain(|schema| guard.is_none_or(|own| own.admits_type(*schema, name)));
        schemas.into_iter().filter_map(move |schema| self.type_or_array_in(schema, name))
    }

    fn type_or_array_in(&self, schema: Oid, name: &str) -> Option<ColumnType> {
        let plain = |name: &str| match SystemSchema::by_oid(schema) {
            Some(SystemSchema::PgCatalog) => built_in(name),
            Some(_) => None,
            None => self.column_type(self.type_in(schema, name)?),
        };
        plain(name).or_else(|| plain(name.strip_prefix('_')?).map(ColumnType::array))
    }

    /// Whether the schema has a range or multirange type of this name, which can be called like a function.
    pub(crate) fn is_range_constructor(&self, schema: Oid, name: &str) -> bool {
        let ty = self.type_in(schema, name).and_then(|oid| self.defined_type(oid));
        ty.is_some_and(|own| own.counterpart().is_some())
    }

    pub(crate) fn put_type(&mut self, ty: TypeDescriptor) {
        self.remove_type(ty.oid);
        self.type_names.insert(ty.schema, &ty.name, ty.oid);
        self.references.update(ty.oid, None, Some(&ty));
        self.types.insert(ty.oid, Arc::new(ty));
    }

    pub(crate) fn remove_type(&mut self, oid: Oid) -> Option<Arc<TypeDescriptor>> {
        self.types.get(&oid)?;
        let ty = self.types.remove(&oid)?;
        self.type_names.remove(ty.schema, &ty.name, oid);
        self.references.update(oid, Some(&*ty), None);
        Some(ty)
    }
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

fn composite<'a>(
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

fn defined(oid: Oid, name: &str, kind: DefinedKind) -> ColumnType {
    ColumnType::plain(SqlType::Defined(Arc::new(DefinedType { oid, name: name.to_owned(), kind })))
}

/// Whether values of `ty` are, or have inside them, values of the defined type `oid`.
pub fn contains_type(ty: &ColumnType, oid: Oid) -> bool {
    contains_any_type(ty, &|own| own == oid)
}

pub(crate) fn contains_any_type(ty: &ColumnType, is_meant: &dyn Fn(Oid) -> bool) -> bool {
    if ty.defined_oid().is_some_and(is_meant) {
        return true;
    }
    if ty.domain.is_none() && ty.ty.defined_range().is_some_and(|range| is_meant(range.oid)) {
        return true;
    }
    match (&ty.domain, ty.element()) {
        (Some(domain), _) => contains_any_type(&domain.base, is_meant),
        (None, Some(element)) => contains_any_type(&element, is_meant),
        (None, None) => {
            let mut fields = ty.ty.composite().into_iter().flat_map(|composite| &composite.fields);
            fields.any(|field| contains_any_type(field, is_meant))
        }
    }
}
