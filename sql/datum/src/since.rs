//! When a built-in type, function or extension was added.
//!
//! Two rules depend on it. A definition may use a built-in only once every node knows it. And a user's object may already have
//! had the name of a [late](Since::is_late) built-in, so the name cannot simply take a new meaning (`catalog::shadowing`).

use crate::{RangeType, SqlType};

/// The number of the first format that has the built-in.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Since(pub u32);

impl Since {
    /// Format 7 or earlier. These built-ins have always come before users' objects.
    pub const ALWAYS: Self = Self(7);

    pub fn is_late(self) -> bool {
        self > Self::ALWAYS
    }
}

impl SqlType {
    /// Of an array, that of its element type.
    pub fn since(&self) -> Since {
        use SqlType as T;
        match self {
            T::Array(element) => element.since(),
            T::Cstring | T::Aclitem => Since(9),
            T::Range(RangeType::Defined(_)) | T::Multirange(_) | T::Figure(_) => Since(8),
            T::Macaddr8 | T::Xml | T::PgLsn | T::Regoper | T::Regoperator | T::Tid => Since(8),
            T::Ltree | T::Lquery | T::Ltxtquery | T::QueryInt => Since(8),
            T::Cube | T::Earth | T::Vector(_) => Since(8),
            T::Bool | T::Int2 | T::Int4 | T::Int8 | T::Float4 | T::Float8 => Since::ALWAYS,
            T::Numeric | T::Money | T::Bytea | T::Bit | T::Varbit | T::Uuid => Since::ALWAYS,
            T::Text | T::Varchar | T::Bpchar | T::Char | T::Name | T::Citext => Since::ALWAYS,
            T::Date | T::Time | T::Timetz | T::Timestamp | T::Timestamptz => Since::ALWAYS,
            T::Interval | T::Json | T::Jsonb | T::Jsonpath | T::Hstore => Since::ALWAYS,
            T::Inet | T::Cidr | T::Macaddr | T::Tsvector | T::Tsquery => Since::ALWAYS,
            T::Regconfig | T::Regdictionary | T::Regclass | T::Regtype => Since::ALWAYS,
            T::Regproc | T::Regprocedure | T::Regnamespace | T::Regrole => Since::ALWAYS,
            T::Oid | T::Xid | T::Int2Vector | T::OidVector | T::Refcursor => Since::ALWAYS,
            T::Void | T::Unknown | T::Record | T::Range(_) | T::Defined(_) => Since::ALWAYS,
        }
    }

    /// See [`Since::is_late`].
    pub fn is_late(&self) -> bool {
        self.since().is_late()
    }
}
