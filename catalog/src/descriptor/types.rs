//! Types that the catalog defines: enums, domains, composite, range and multirange types, and the row type of each table and view.
//!
//! A stored column names its type by OID. In memory it carries the whole definition, which `snapshot/link.rs` puts there after
//! a load and after each change. A row type has the OID of its relation.

use super::table::column_type_serde;
use crate::naming::free_name;
use crate::{BoundSql, Oid, ViewColumn};
use datum::defined::{ARRAY_OID_OFFSET, DefinedKind, FieldIdentity};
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
    pub layout: u32,
    #[serde(skip)]
    pub layout_changes: LayoutChanges,
    /// The type as columns and expressions carry it. `None` until it is linked.
    #[serde(skip)]
    pub linked: Option<ColumnType>,
}

/// The changes that have raised a type's `layout` since its descriptor was loaded or created, each
/// with the position of the attribute that it dropped, if any. Attributes have no stored ids, so
/// theirs are derived from this.
#[derive(Clone, Debug, Default)]
pub struct LayoutChanges(Vec<Option<usize>>);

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
    #[serde(with = "crate::descriptor::collation::reference")]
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
    /// If CONSTRAINT gave one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub not_null_name: Option<String>,
    /// SQL text.
    pub default: Option<BoundSql>,
    /// In the order of their names, in which they are tested.
    pub checks: Vec<DomainCheck>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[serde(with = "crate::descriptor::collation::reference")]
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
    pub fn raise_layout(&mut self, dropped: Option<usize>) {
        self.layout += 1;
        self.layout_changes.0.push(dropped);
    }

    /// An attribute's id is its position, counting those that were dropped since the load.
    pub(crate) fn field_identity(&self) -> FieldIdentity {
        let changes = &self.layout_changes.0;
        let count = self.attributes().len() + changes.iter().flatten().count();
        let mut ids = Vec::from_iter(0..count as u32);
        for at in changes.iter().flatten() {
            ids.remove(*at);
        }
        FieldIdentity { ids, numbering: self.layout - changes.len() as u32, layout: self.layout }
    }

    /// The types that it is made of.
    pub fn parts(&self) -> impl Iterator<Item = &ColumnType> {
        let attributes = self.attributes().iter().map(|attribute| &attribute.ty);
        attributes.chain(match &self.kind {
            TypeKind::Domain(domain) => Some(&domain.base),
            TypeKind::Range(range) => Some(&range.element),
            TypeKind::Multirange(range) => Some(range),
            TypeKind::Enum(_) | TypeKind::Composite(_) => None,
        })
    }

    pub fn parts_mut(&mut self) -> Vec<&mut ColumnType> {
        match &mut self.kind {
            TypeKind::Enum(_) => Vec::new(),
            TypeKind::Composite(attributes) => attributes.iter_mut().map(|a| &mut a.ty).collect(),
            TypeKind::Domain(domain) => vec![&mut domain.base],
            TypeKind::Range(range) => vec![&mut range.element],
            TypeKind::Multirange(range) => vec![range],
        }
    }
}

pub(crate) fn defined(oid: Oid, name: &str, kind: DefinedKind) -> ColumnType {
    ColumnType::plain(SqlType::Defined(Arc::new(DefinedType { oid, name: name.to_owned(), kind })))
}

/// Whether values of `ty` are, or have inside them, values of the defined type `oid`.
pub fn contains_type(ty: &ColumnType, oid: Oid) -> bool {
    contains_any_type(ty, &|own| own == oid)
}

pub fn contains_any_type(ty: &ColumnType, is_meant: &dyn Fn(Oid) -> bool) -> bool {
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

/// Stands for the defined type, or its array, with this OID until it is linked.
pub fn unlinked(oid: Oid) -> ColumnType {
    let ty = defined(oid % ARRAY_OID_OFFSET, "", DefinedKind::Enum(Vec::new()));
    if oid >= ARRAY_OID_OFFSET { ty.array() } else { ty }
}

pub(crate) fn is_linked(ty: &ColumnType) -> bool {
    ty.domain.is_some() || !ty.ty.sql_name().is_empty()
}

impl DomainDescriptor {
    /// The name of the NOT NULL constraint of the domain called `domain`, if it has one.
    pub fn not_null_name(&self, domain: &str) -> Option<String> {
        let is_taken = |name: &str| self.checks.iter().any(|check| check.name == name);
        let chosen = || free_name(domain, "", "not_null", is_taken);
        self.not_null.then(|| self.not_null_name.clone().unwrap_or_else(chosen))
    }
}
