//! The six built-in range types, and those that the catalog defines.

use super::defined::ARRAY_OID_OFFSET;
use crate::SqlType;
use std::sync::Arc;

#[derive(Debug, Clone, PartialEq, Eq, Hash, PartialOrd, Ord)]
pub enum RangeType {
    Int4,
    Int8,
    Numeric,
    Timestamp,
    Timestamptz,
    Date,
    Defined(Arc<DefinedRange>),
}

/// A range type of the catalog, with its multirange type. Two versions of it are equal: identity is the OID.
#[derive(Debug, Clone)]
pub struct DefinedRange {
    pub oid: u32,
    /// Without its schema, and unquoted.
    pub name: String,
    pub multirange_oid: u32,
    pub multirange_name: String,
    /// A built-in type that is no range.
    pub element: SqlType,
}

super::defined::identified_by_oid!(DefinedRange);

impl RangeType {
    /// The type of the bounds.
    pub fn element(&self) -> SqlType {
        match self {
            Self::Int4 => SqlType::Int4,
            Self::Int8 => SqlType::Int8,
            Self::Numeric => SqlType::Numeric,
            Self::Timestamp => SqlType::Timestamp,
            Self::Timestamptz => SqlType::Timestamptz,
            Self::Date => SqlType::Date,
            Self::Defined(own) => own.element.clone(),
        }
    }

    pub(crate) fn name(&self) -> &str {
        match self {
            Self::Int4 => "int4range",
            Self::Int8 => "int8range",
            Self::Numeric => "numrange",
            Self::Timestamp => "tsrange",
            Self::Timestamptz => "tstzrange",
            Self::Date => "daterange",
            Self::Defined(own) => &own.name,
        }
    }

    pub(crate) fn multirange_name(&self) -> &str {
        match self {
            Self::Int4 => "int4multirange",
            Self::Int8 => "int8multirange",
            Self::Numeric => "nummultirange",
            Self::Timestamp => "tsmultirange",
            Self::Timestamptz => "tstzmultirange",
            Self::Date => "datemultirange",
            Self::Defined(own) => &own.multirange_name,
        }
    }

    /// The oids of the type and of its array type.
    pub(crate) fn oids(&self) -> (u32, u32) {
        match self {
            Self::Int4 => (3904, 3905),
            Self::Numeric => (3906, 3907),
            Self::Timestamp => (3908, 3909),
            Self::Timestamptz => (3910, 3911),
            Self::Date => (3912, 3913),
            Self::Int8 => (3926, 3927),
            Self::Defined(own) => (own.oid, own.oid + ARRAY_OID_OFFSET),
        }
    }

    /// The same of its multirange type.
    pub(crate) fn multirange_oids(&self) -> (u32, u32) {
        match self {
            Self::Int4 => (4451, 6150),
            Self::Numeric => (4532, 6151),
            Self::Timestamp => (4533, 6152),
            Self::Timestamptz => (4534, 6153),
            Self::Date => (4535, 6155),
            Self::Int8 => (4536, 6157),
            Self::Defined(own) => (own.multirange_oid, own.multirange_oid + ARRAY_OID_OFFSET),
        }
    }
}
