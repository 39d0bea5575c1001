//! The one type in which descriptors hold SQL.
//!
//! ```text
//! typed under DateStyle DMY    made < '12/01/2020' AND valid(code)
//! bound                        ((made < '2020-01-12'::date) AND shop.valid(code))
//! ```
//!
//! A `String` does not convert to it, so typed text cannot reach a descriptor without passing the binder. Records of older
//! formats may have text as it was typed, which is read under fixed settings.

use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::Deref;

/// An expression or a query that means the same under any search path, time zone and date style.
///
/// List each field of this type in [`definitions`](crate::definitions), so that it follows renames.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct BoundSql(pub(crate) String);

impl BoundSql {
    /// For text that the binder has printed. A test refuses calls from other places.
    pub fn from_binder(sql: impl Into<String>) -> Self {
        Self(sql.into())
    }

    /// The same definition, after `rename` has replaced names in its text.
    pub fn renamed(&self, rename: impl FnOnce(&str) -> String) -> Self {
        Self(rename(&self.0))
    }

    pub fn as_str(&self) -> &str {
        &self.0
    }
}

impl Deref for BoundSql {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}

impl fmt::Display for BoundSql {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The body of a routine. One in the SQL standard's form is bound. One in quotes is a program's source, which each call
/// binds anew, as in PostgreSQL.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize)]
#[serde(transparent)]
pub struct RoutineBody(BoundSql);

impl RoutineBody {
    pub fn standard(sql: BoundSql) -> Self {
        Self(sql)
    }

    pub fn quoted(source: &str) -> Self {
        Self(BoundSql(source.to_owned()))
    }

    /// Only for a body in the standard's form.
    pub(crate) fn standard_mut(&mut self) -> &mut BoundSql {
        &mut self.0
    }
}

impl Deref for RoutineBody {
    type Target = str;

    fn deref(&self) -> &str {
        &self.0
    }
}
