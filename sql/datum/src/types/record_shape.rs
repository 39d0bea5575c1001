//! The fields of an anonymous record.

use super::SqlType;
use serde::{Deserialize, Serialize};
use std::borrow::Cow;
use std::sync::Arc;

/// Names and types of a record's fields.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RecordShape {
    /// `None` for ROW(...), whose fields are called `f1`, `f2` and so on.
    pub names: Option<Arc<[Arc<str>]>>,
    pub types: Arc<[SqlType]>,
}

impl RecordShape {
    pub fn anonymous(types: impl Into<Arc<[SqlType]>>) -> Self {
        Self { names: None, types: types.into() }
    }

    pub fn name(&self, index: usize) -> Cow<'_, str> {
        field_name(self.names.as_deref(), index)
    }
}

pub fn field_name(names: Option<&[Arc<str>]>, index: usize) -> Cow<'_, str> {
    match names.and_then(|names| names.get(index)) {
        Some(name) => Cow::Borrowed(name),
        None => Cow::Owned(format!("f{}", index + 1)),
    }
}
