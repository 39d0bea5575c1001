//! The cast in an expression. The module [`cast`](crate::cast) finds and applies it.

use super::TypeConstraints;
use datum::{ColumnType, SqlType};
use serde::{Deserialize, Serialize};
use std::sync::Arc;

/// A cast between concrete types, as it sits in an expression.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub struct BoundCast {
    pub from: ColumnType,
    pub to: ColumnType,
    /// Written by the user: too long a text is cut instead of refused.
    pub explicit: bool,
    pub(crate) method: Method,
    /// Of the domains in `to`, for a cast that does nothing but check them.
    #[serde(with = "super::absent")]
    pub(crate) constraints: Option<Arc<TypeConstraints>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Method {
    /// The value stays as it is.
    Relabel,
    Convert,
    /// Between two definitions of one composite type, or of its array type.
    Redefine,
}

impl BoundCast {
    /// Whether it returns any value without a look at it.
    pub(crate) fn keeps_value(&self) -> bool {
        self.method == Method::Relabel && self.constraints.is_none()
    }

    /// Whether it converts an integer to a wider one, which cannot fail.
    pub(crate) fn widens_integer(&self) -> bool {
        use SqlType::{Int2, Int4, Int8};
        matches!((&self.from.ty, &self.to.ty), (Int2, Int4 | Int8) | (Int4, Int8))
            && self.constraints.is_none()
    }

    /// The type modifier alone.
    pub fn length(from: &ColumnType, to: &ColumnType, explicit: bool) -> Self {
        Self {
            from: from.clone(),
            to: to.clone(),
            explicit,
            method: Method::Convert,
            constraints: None,
        }
    }

    /// Takes a value of the base type of `to` and checks it against the domains in `to`.
    pub fn to_domain(
        to: &ColumnType,
        constraints: Option<TypeConstraints>,
        explicit: bool,
    ) -> Self {
        Self {
            from: ColumnType::new(to.ty.clone(), to.typmod),
            to: to.clone(),
            explicit,
            method: if constraints.is_some() { Method::Convert } else { Method::Relabel },
            constraints: constraints.map(Arc::new),
        }
    }

    /// To another definition of the same type, as [`redefine`](crate::cast::redefine) does it.
    pub fn redefinition(from: &ColumnType, to: SqlType) -> Self {
        Self {
            from: from.clone(),
            to: ColumnType { ty: to, ..from.clone() },
            explicit: false,
            method: Method::Redefine,
            constraints: None,
        }
    }

    pub fn is_redefinition(&self) -> bool {
        self.method == Method::Redefine
    }

    /// Whether it can fail for NULL, and must not be left out although it changes no value.
    pub fn checks_domain(&self) -> bool {
        self.constraints.is_some()
    }

    /// Changes no value: an index on the argument also serves the cast.
    pub fn is_relabel(&self) -> bool {
        self.method == Method::Relabel
    }
}
