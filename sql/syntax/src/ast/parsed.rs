//! A statement with its text, as the parser returns it.

use super::{Expr, ExprKind, Stmt};
use crate::fingerprint::Fingerprint;
use crate::options::TxnPlan;
use crate::variables::{RoutineScope, Variables};
use std::sync::Arc;

/// One parsed statement.
#[derive(Clone, Debug)]
pub struct Statement {
    /// Its own text, without its neighbours and the semicolon. It includes the comment with its hints, so that the text decides the plan.
    pub text: Arc<str>,
    /// Characters of the whole query string before `text`: added to positions of errors.
    pub offset: u32,
    pub fingerprint: Fingerprint,
    pub ast: Arc<Stmt>,
    /// AS OF SYSTEM TIME, if it stands in it.
    pub as_of: Option<Arc<str>>,
    /// Warnings about options that the parser has dropped.
    pub ignored: Vec<String>,
    pub scope: Option<RoutineScope>,
    /// What stands between `/*+` and `*/`.
    pub hints: Option<Arc<str>>,
}

datum::thread_safe!(Statement);

impl Statement {
    /// Whether it is heard in a transaction block that has failed.
    pub fn ends_failed_block(&self) -> bool {
        let ends = |txn: &TxnPlan| {
            matches!(
                txn,
                TxnPlan::Commit { .. }
                    | TxnPlan::Rollback { .. }
                    | TxnPlan::RollbackTo(_)
                    | TxnPlan::Prepare(_)
            )
        };
        matches!(&*self.ast, Stmt::Txn(txn) if ends(txn))
    }
}

impl Statement {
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
    pub fn cursor_variable(&self) -> Option<usize> {
        let name = match &*self.ast {
            Stmt::Update(update) => &update.current_of.as_ref()?.name,
            Stmt::Delete(delete) => &delete.current_of.as_ref()?.name,
            _ => return None,
        };
        let mut names = self.scope.as_ref()?.variables.names.iter();
        names.rfind(|own| *own.name == *name).map(|own| own.variable)
    }
}
