//! Matches the fields of two definitions of one composite type.

use super::defined::Composite;
use crate::{Result, SqlType};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

impl SqlType {
    /// Whether both are one composite type, or arrays of it, but with other fields at some depth.
    pub fn is_altered_from(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(own), Self::Array(other)) => own.is_altered_from(other),
            (Self::Defined(own), Self::Defined(other))
                if own.oid == other.oid && !Arc::ptr_eq(own, other) =>
            {
                own.composite().zip(other.composite()).is_some_and(|(own, other)| {
                    own.identity != other.identity
                        || own.names != other.names
                        || own.fields != other.fields
                        || own.types.iter().zip(&*other.types).any(|(a, b)| a.is_altered_from(b))
                })
            }
            _ => false,
        }
    }
}

impl Composite {
    /// The position here of the field that `other`, another definition of the type, has at `index`.
    pub fn position_of(&self, other: &Self, index: usize) -> Option<usize> {
        let name = other.names.get(index)?;
        match (&self.identity, &other.identity) {
            (Some(own), Some(theirs)) if own.numbering == theirs.numbering => {
                position_near(&own.ids, &theirs.ids[index], index)
            }
            (Some(own), Some(theirs)) if own.layout == theirs.layout => {
                (index < self.fields.len()).then_some(index)
            }
            (Some(_), Some(_)) => position_near(&self.names, name, index),
            // Without ids, a new name with the same position and type counts as a rename.
            _ => position_near(&self.names, name, index).or_else(|| {
                let is_new = self.names.get(index).is_some_and(|own| !other.names.contains(own));
                (is_new && self.types[index] == other.types[index]).then_some(index)
            }),
        }
    }

    /// As [`position_of`](Self::position_of), for a field that must have kept its type.
    pub(crate) fn find_field(&self, other: &Self, index: usize) -> Result<Option<usize>> {
        let Some(at) = self.position_of(other, index) else { return Ok(None) };
        let name = &other.names[index];
        match self.types[at] == other.types[index] {
            true => Ok(Some(at)),
            false => Err(SqlError::new(
                sqlstate::DATATYPE_MISMATCH,
                format!("attribute \"{name}\" has wrong type"),
            )
            .with_detail(format!(
                "The value has type {}, but the query expects {}.",
                self.types[at], other.types[index]
            ))),
        }
    }
}

/// Looks at `likely` first, because most fields have not moved.
fn position_near<T: PartialEq>(items: &[T], wanted: &T, likely: usize) -> Option<usize> {
    if items.get(likely) == Some(wanted) {
        return Some(likely);
    }
    items.iter().position(|item| item == wanted)
}
