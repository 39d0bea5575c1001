//! Values of enum types.

use crate::keywords::quote_identifier;
use crate::types::defined::{DefinedType, EnumLabel};
use crate::{Datum, Result, SqlType};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;

#[derive(Debug, Clone)]
pub struct EnumValue {
    ty: Arc<DefinedType>,
    position: u32,
}

impl EnumValue {
    pub fn label(&self) -> &EnumLabel {
        &self.ty.labels()[self.position as usize]
    }

    pub fn ty(&self) -> SqlType {
        SqlType::Defined(self.ty.clone())
    }
}

impl DefinedType {
    /// Every value of an enum, in order.
    pub fn values(self: &Arc<Self>) -> impl DoubleEndedIterator<Item = Datum> {
        (0..self.labels().len()).map(|position| self.value_at(position))
    }

    fn value_at(self: &Arc<Self>, position: usize) -> Datum {
        Datum::Enum(EnumValue { ty: self.clone(), position: position as u32 })
    }

    pub(crate) fn value_named(self: &Arc<Self>, name: &str) -> Result<Datum> {
        let position = self.labels().iter().position(|label| *label.name == *name);
        position.map(|position| self.value_at(position)).ok_or_else(|| {
            let ty = quote_identifier(&self.name);
            SqlError::new(
                sqlstate::INVALID_TEXT_REPRESENTATION,
                format!("invalid input value for enum {ty}: \"{name}\""),
            )
        })
    }

    pub(crate) fn value_with_key(self: &Arc<Self>, key: &[u8]) -> Result<Datum> {
        let position = self.labels().binary_search_by(|label| label.key.as_slice().cmp(key));
        position.map(|position| self.value_at(position)).map_err(|_| {
            let ty = quote_identifier(&self.name);
            let message = format!("a value of enum {ty} is newer than this statement's catalog");
            SqlError::new(sqlstate::SERIALIZATION_FAILURE, message)
        })
    }
}
