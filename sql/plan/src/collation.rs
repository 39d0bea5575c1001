//! Which collation an expression or a column has.
//! <https://www.postgresql.org/docs/15/collation.html#COLLATION-CONCEPTS>

use catalog::Oid;
use catalog::collation::{DEFAULT_COLLATION, column_collation};
use datum::{ColumnType, SqlType};
use std::sync::Arc;

/// Fields of an anonymous record, nested ones included, whose collations are told apart.
const RECORD_FIELDS_MAX: usize = 2000;

#[derive(Clone, Debug, Default, PartialEq)]
pub enum Collation {
    /// The database's; also of types that have none.
    #[default]
    Default,
    /// A column's or a domain's.
    Implicit(Oid),
    /// From a COLLATE clause.
    Explicit(Oid),
    /// Two implicit ones have met. That is an error only where a collation is needed.
    Conflict(Oid, Oid),
    /// Two explicit ones have met, which is always an error.
    Mismatch(Oid, Oid),
    /// Of the fields of an anonymous record.
    Record(Arc<[Collation]>),
    /// The fields have those that the composite type declares.
    Composite(SqlType),
}

impl Collation {
    /// Of a column that has declared this one.
    pub fn of_column(ty: &ColumnType, declared: Option<Oid>) -> Self {
        match (column_collation(ty, declared), innermost(&ty.ty)) {
            (Some(DEFAULT_COLLATION), _) => Self::Default,
            (Some(oid), _) => Self::Implicit(oid),
            (None, ty) if ty.composite().is_some() => Self::Composite(ty.clone()),
            (None, _) => Self::Default,
        }
    }

    pub fn record(fields: Vec<Self>) -> Self {
        if fields.iter().all(|field| *field == Self::Default) {
            return Self::Default;
        }
        let record = Self::Record(fields.into());
        // Such a record cannot be ordered.
        if record.size() > RECORD_FIELDS_MAX { Self::Conflict(0, 0) } else { record }
    }

    /// Of operands with these two collations: an explicit one wins over an implicit one, and that over the default.
    #[must_use]
    pub fn merge(self, other: Self) -> Self {
        match (self, other) {
            (Self::Explicit(a), Self::Explicit(b)) if a != b => Self::Mismatch(a, b),
            (Self::Implicit(a), Self::Implicit(b)) if a != b => Self::Conflict(a, b),
            (Self::Record(a), Self::Record(b)) => {
                Self::record(a.iter().zip(&*b).map(|(a, b)| a.clone().merge(b.clone())).collect())
            }
            (a, b) if b.strength() > a.strength() => b,
            (a, _) => a,
        }
    }

    /// What a result of type `ty` has from operands with this collation.
    #[must_use]
    pub fn of_result(self, ty: &ColumnType) -> Self {
        let is_of_fields = matches!(self, Self::Record(_) | Self::Composite(_));
        let is_kept = match innermost(&ty.ty) {
            SqlType::Record => is_of_fields || self == Self::Conflict(0, 0),
            other => other.is_collatable() && !is_of_fields && self != Self::Default,
        };
        if is_kept { self } else { Self::of_column(ty, None) }
    }

    /// As a query sees it that reads the column.
    #[must_use]
    pub fn implicit(&self) -> Self {
        match self {
            Self::Explicit(DEFAULT_COLLATION) => Self::Default,
            Self::Explicit(oid) => Self::Implicit(*oid),
            Self::Record(fields) => Self::record(fields.iter().map(Self::implicit).collect()),
            other => other.clone(),
        }
    }

    /// `None` for the default one, and where there is no single one.
    pub fn oid(&self) -> Option<Oid> {
        match self {
            Self::Implicit(oid) | Self::Explicit(oid) if *oid != DEFAULT_COLLATION => Some(*oid),
            _ => None,
        }
    }

    fn strength(&self) -> u8 {
        match self {
            Self::Default => 0,
            Self::Record(_) => 1,
            Self::Composite(_) => 2,
            Self::Implicit(_) => 3,
            Self::Conflict(..) => 4,
            Self::Explicit(_) => 5,
            Self::Mismatch(..) => 6,
        }
    }

    fn size(&self) -> usize {
        match self {
            Self::Record(fields) => 1 + fields.iter().map(Self::size).sum::<usize>(),
            _ => 1,
        }
    }
}

/// The type of an array's elements; any other type itself.
pub fn innermost(ty: &SqlType) -> &SqlType {
    match ty {
        SqlType::Array(element) => element,
        other => other,
    }
}
