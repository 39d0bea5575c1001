//! The arguments and variables of a routine, as its statements name them.
//!
//! Variable number `i` becomes parameter `i` of the plan, so a statement runs with the values of all variables.

use crate::ast::{Expr, ExprKind, Stmt};
use crate::plan::CteId;
use catalog::Oid;
use catalog::routine::RoutineDescriptor;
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
    /// Of the call. The variables of collatable types have it.
    pub collation: Option<Oid>,
    /// The transition tables of a trigger, with the relation whose columns they have.
    pub tables: Vec<(String, Oid)>,
    /// The statements are stored text, which names each routine with its schema.
    pub is_standard_body: bool,
}

#[derive(Clone, Debug)]
pub struct VariableType {
    pub ty: ColumnType,
    /// Of a `record` that has been assigned.
    pub fields: Option<Arc<expr::RecordShape>>,
    /// Of each of `fields`, or of a variable that is declared with `%TYPE`. The binder uses only nondeterministic ones.
    pub collations: Vec<Option<Oid>>,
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
pub(crate) struct RoutineScope {
    pub variables: Arc<Variables>,
    /// Instead of the session's.
    pub search_path: Option<Vec<String>>,
}

impl crate::Statement {
    /// The same statement within a routine. A body in the SQL standard's form has a `search_path` of its own.
    #[must_use]
    pub fn in_routine(&self, variables: Variables, search_path: Option<Vec<String>>) -> Self {
        Self {
            scope: Some(RoutineScope { variables: Arc::new(variables), search_path }),
            ..self.clone()
        }
    }

    /// The same with a LIMIT of `rows`, if it is a query that has none.
    #[must_use]
    pub fn limited(&self, rows: usize) -> Self {
        let mut limited = self.clone();
        if let Stmt::Query(query) = Arc::make_mut(&mut limited.ast) {
            query.limit.get_or_insert(Expr { kind: ExprKind::Int(rows.to_string()), pos: 0 });
        }
        limited
    }

    /// Whether it reads or writes rows, or may return some.
    pub fn has_result_plan(&self) -> bool {
        matches!(
            *self.ast,
            Stmt::Query(_)
                | Stmt::Insert(_)
                | Stmt::Update(_)
                | Stmt::Delete(_)
                | Stmt::Merge(_)
                | Stmt::Call(_)
        )
    }

    /// The variable that its WHERE CURRENT OF names.
    pub(crate) fn cursor_variable(&self) -> Option<usize> {
        let name = match &*self.ast {
            Stmt::Update(update) => &update.current_of.as_ref()?.name,
            Stmt::Delete(delete) => &delete.current_of.as_ref()?.name,
            _ => return None,
        };
        let mut names = self.scope.as_ref()?.variables.names.iter();
        names.rfind(|own| *own.name == *name).map(|own| own.variable)
    }
}

impl Variables {
    /// The input parameters of a function in language SQL. `types` has those of all its parameters.
    pub fn of_routine(routine: &RoutineDescriptor, types: &[ColumnType]) -> Self {
        let mut all = Self { conflict: VariableConflict::UseColumn, ..Self::default() };
        all.is_standard_body = routine.standard_body.is_some();
        let label = Some(Arc::from(routine.name.as_str()));
        for (parameter, ty) in
            routine.parameters.iter().zip(types).filter(|(own, _)| own.mode.is_input())
        {
            let (label, variable) = (label.clone(), all.numbered);
            all.names.extend(parameter.name.as_deref().map(|name| VariableName {
                label,
                name: name.into(),
                variable,
            }));
            all.types.push(ty.clone().into());
            all.numbered += 1;
        }
        all
    }

    /// The id under which a plan reads the rows of `tables[position]`.
    pub fn table_id(position: usize) -> CteId {
        CteId(u32::MAX - position as u32)
    }
}

impl From<ColumnType> for VariableType {
    fn from(ty: ColumnType) -> Self {
        Self { ty, fields: None, collations: Vec::new() }
    }
}
