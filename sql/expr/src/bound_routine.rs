//! A routine of the catalog, as an expression hands it to the session to be run.

use datum::{ColumnType, Datum};
use std::sync::Arc;

/// A routine with the concrete types of one call.
#[derive(Clone, Debug, PartialEq)]
pub struct BoundRoutine {
    pub oid: u32,
    pub name: Arc<str>,
    /// Of all parameters, whatever their modes.
    pub parameters: Vec<ColumnType>,
    /// Of the result, or of each of its rows.
    pub result: ColumnType,
    /// The fields of a `record` result: the OUT parameters, or the call's column definition list.
    pub columns: Vec<(Arc<str>, ColumnType)>,
    /// That of the arguments, unless it is the default. All parameters and variables take it on.
    pub collation: Option<u32>,
    pub form: RoutineForm,
}

#[derive(Clone, Debug, PartialEq)]
pub enum RoutineForm {
    Scalar,
    Set,
}

impl BoundRoutine {
    /// The values that a set-returning routine has returned, as rows of its columns.
    pub fn rows(&self, values: Vec<Datum>) -> Vec<Vec<Datum>> {
        let row = |value: Datum| match value {
            value if self.columns.is_empty() => vec![value],
            Datum::Record(record) => Arc::unwrap_or_clone(record).fields,
            _ => vec![Datum::Null; self.columns.len()],
        };
        values.into_iter().map(row).collect()
    }
}
