//! Types that the catalog defines: enums, composite types and domains.
//!
//! A type carries its whole definition, so values are read, printed and ordered without a catalog. The catalog
//! replaces every copy when a definition changes. Two versions of one type are equal: identity is the OID.
//!
//! Enums and composite types are a [`SqlType::Defined`]. A domain is no `SqlType`: its values are those of its base
//! type, and only [`ColumnType::domain`] names it.

pub use super::enum_label::EnumLabel;

use crate::{ColumnType, DefinedRange, RangeType, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// The OID of a defined type's array type is its own plus this.
pub const ARRAY_OID_OFFSET: u32 = 1 << 30;

#[derive(Debug, Clone)]
pub struct DefinedType {
    pub oid: u32,
    /// Without its schema, and unquoted.
    pub name: String,
    pub kind: DefinedKind,
}

#[derive(Debug, Clone)]
pub enum DefinedKind {
    /// In the order of their keys.
    Enum(Vec<EnumLabel>),
    Composite(Composite),
}

#[derive(Debug, Clone)]
pub struct Composite {
    pub names: Arc<[Arc<str>]>,
    pub fields: Vec<ColumnType>,
    /// Those of `fields`, to be shared with values.
    pub(crate) types: Arc<[SqlType]>,
    /// `None` for a definition that was written next to a value.
    pub(super) identity: Option<FieldIdentity>,
}

/// Tells which fields of two definitions of one type are the same, whatever their names and
/// positions. The catalog derives it, and it is never stored.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FieldIdentity {
    /// One for each field. A field keeps its id, and no later field gets that of a dropped one.
    pub ids: Vec<u32>,
    /// Ids are comparable only within one numbering.
    pub numbering: u32,
    /// Across numberings: if this is equal, no field was dropped between two definitions.
    pub layout: u32,
}

impl Composite {
    pub fn new(fields: impl IntoIterator<Item = (Arc<str>, ColumnType)>) -> Self {
        let (names, fields): (Vec<_>, Vec<ColumnType>) = fields.into_iter().unzip();
        let types = fields.iter().map(|field| field.ty.clone()).collect();
        Self { names: names.into(), fields, types, identity: None }
    }

    #[must_use]
    pub fn with_identity(self, identity: FieldIdentity) -> Self {
        debug_assert_eq!(identity.ids.len(), self.fields.len());
        Self { identity: Some(identity), ..self }
    }
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Domain {
    pub oid: u32,
    /// Without its schema, and unquoted.
    pub name: String,
    pub base: ColumnType,
    /// The OID of its collation, unless that is the base type's own.
    pub collation: Option<u32>,
}

macro_rules! identified_by_oid {
    ($($name:ident),+) => {$(
        impl PartialEq for $name {
            fn eq(&self, other: &Self) -> bool {
                self.oid == other.oid
            }
        }

        impl Eq for $name {}

        impl std::hash::Hash for $name {
            fn hash<H: std::hash::Hasher>(&self, state: &mut H) {
                state.write_u32(self.oid);
            }
        }

        impl Ord for $name {
            fn cmp(&self, other: &Self) -> std::cmp::Ordering {
                self.oid.cmp(&other.oid)
            }
        }

        impl PartialOrd for $name {
            fn partial_cmp(&self, other: &Self) -> Option<std::cmp::Ordering> {
                Some(self.cmp(other))
            }
        }
    )+};
}

pub(crate) use identified_by_oid;

identified_by_oid!(DefinedType, Domain);

impl DefinedType {
    /// Empty unless it is an enum.
    pub fn labels(&self) -> &[EnumLabel] {
        match &self.kind {
            DefinedKind::Enum(labels) => labels,
            DefinedKind::Composite(_) => &[],
        }
    }

    pub fn composite(&self) -> Option<&Composite> {
        match &self.kind {
            DefinedKind::Composite(composite) => Some(composite),
            DefinedKind::Enum(_) => None,
        }
    }
}

impl SqlType {
    pub fn defined(&self) -> Option<&Arc<DefinedType>> {
        match self {
            SqlType::Defined(defined) => Some(defined),
            _ => None,
        }
    }

    /// The definition of a range or multirange type of the catalog.
    pub fn defined_range(&self) -> Option<&Arc<DefinedRange>> {
        match self {
            SqlType::Range(RangeType::Defined(own))
            | SqlType::Multirange(RangeType::Defined(own)) => Some(own),
            _ => None,
        }
    }

    /// Whether the catalog defines it. An array type is not defined.
    pub fn is_defined(&self) -> bool {
        self.defined().is_some() || self.defined_range().is_some()
    }

    pub fn composite(&self) -> Option<&Composite> {
        self.defined()?.composite()
    }

    pub fn is_enum(&self) -> bool {
        self.defined().is_some_and(|defined| defined.composite().is_none())
    }

    /// Carried by `Datum::Record`.
    pub fn is_record(&self) -> bool {
        *self == SqlType::Record || self.composite().is_some()
    }
}

impl ColumnType {
    pub fn of_domain(domain: Arc<Domain>) -> Self {
        Self { ty: domain.base.ty.clone(), typmod: domain.base.typmod, domain: Some(domain) }
    }

    /// The array type over this one; an array's is itself.
    #[must_use]
    pub fn array(self) -> Self {
        Self { ty: SqlType::array_of(self.ty), ..self }
    }

    /// The domain that the value as a whole is of, as opposed to its elements.
    pub fn own_domain(&self) -> Option<&Arc<Domain>> {
        self.domain.as_ref().filter(|domain| domain.base.ty == self.ty)
    }

    /// The OID that the catalogs show. Clients are sent that of `ty`, which for a domain is its base type's.
    pub fn oid(&self) -> u32 {
        match &self.domain {
            Some(domain) if self.own_domain().is_some() => domain.oid,
            Some(domain) => domain.oid + ARRAY_OID_OFFSET,
            None => self.ty.oid(),
        }
    }

    /// The modifier that the catalogs show: a domain keeps its own.
    pub fn declared_typmod(&self) -> i32 {
        if self.domain.is_some() { -1 } else { self.typmod }
    }

    /// The OID of the defined type or domain that this is, or is an array of.
    pub fn defined_oid(&self) -> Option<u32> {
        match (&self.domain, &self.ty) {
            (Some(domain), _) => Some(domain.oid),
            (None, SqlType::Array(element)) => element.is_defined().then(|| element.oid()),
            (None, other) => other.is_defined().then(|| other.oid()),
        }
    }
}
