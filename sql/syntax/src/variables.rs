//! The arguments and variables of a routine, as its statements name them.
//!
//! Variable number `i` becomes parameter `i` of the plan, so a statement runs with the values of all variables.

use datum::ColumnType;
use std::sync::Arc;

#[derive(Clone, Debug, Default)]
pub struct Variables {
    pub types: Vec<VariableType>,
    /// So many of the first variables are also `$1`, `$2` and so on.
    pub numbered: usize,
    /// The names in scope. A later one hides an earlier one.
    pub names: Vec<VariableName>,
    pub conflict: VariableConflict,
    /// The OID of the call's collation. The variables of collatable types have it.
    pub collation: Option<u32>,
    /// The transition tables of a trigger, with the relation whose columns they have.
    pub tables: Vec<(String, u32)>,
    /// The statements are stored text, which names each routine with its schema.
    pub is_standard_body: bool,
}

#[derive(Clone, Debug)]
pub struct VariableType {
    pub ty: ColumnType,
    /// Of a `record` that has been assigned.
    pub fields: Option<Arc<datum::RecordShape>>,
    /// Of each of `fields`, or of a variable that is declared with `%TYPE`. The binder uses only nondeterministic ones.
    pub collations: Vec<Option<u32>>,
}

#[derive(Clone, Debug)]
pub struct VariableName {
    /// The routine or block that may qualify it.
    pub label: Option<Arc<str>>,
    pub name: Arc<str>,
    pub variable: usize,
}

/// What a name means that is both a variable and a column.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum VariableConflict {
    #[default]
    Error,
    UseVariable,
    UseColumn,
}

/// What a statement of a routine is bound with.
#[derive(Clone, Debug)]
pub struct RoutineScope {
    pub variables: Arc<Variables>,
    /// Instead of the session's.
    pub search_path: Option<Vec<String>>,
}

impl From<ColumnType> for VariableType {
    fn from(ty: ColumnType) -> Self {
        Self { ty, fields: None, collations: Vec::new() }
    }
}
