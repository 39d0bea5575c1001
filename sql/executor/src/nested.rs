//! The one entry through which the body of a routine runs statements.
//!
//! ```text
//! statement ─▶ Host::call_routine, Host::call_trigger ─▶ body ─▶ Nested::execute ─▶ statement ─▶ ...
//! ```
//!
//! A nested statement is an ordinary statement of the caller's transaction. The session applies what the routine's
//! definition says before the body starts: its role, its settings, and whether it may write.

use crate::stream::ColumnDesc;
use crate::suspended::Suspended;
use catalog::Catalog;
use datum::{ColumnType, Datum};
use expr::EvalContext;
use futures::future::BoxFuture;
use plan::{FetchPlan, Planned};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{Notice, SqlResult};
use std::any::Any;
use std::sync::Arc;
use syntax::Variables;

/// A planned statement of a routine. It belongs to one session, and plans itself again when the catalog, the role or
/// the search path has changed.
#[derive(Clone)]
pub struct NestedPlan(pub Arc<dyn CachedPlan>);

pub trait CachedPlan: Any + Send + Sync {
    /// The first plan. Its kind, its tag and its variables are those of all later ones.
    fn planned(&self) -> &Planned;
}

/// A `SELECT` of one expression that reads no table and calls no routine. A loop keeps it, and so spares the lookup of its plan.
pub struct SimpleExpression {
    pub plan: Arc<dyn Any + Send + Sync>,
    pub ty: ColumnType,
}

/// The whole result of a nested statement.
#[derive(Default)]
pub struct Executed {
    /// `None` for a statement that returns no rows.
    pub columns: Option<Arc<[ColumnDesc]>>,
    pub rows: Vec<Row>,
    /// The rows returned, changed or moved over.
    pub count: u64,
    /// Counts `rows` against the memory budget.
    pub kept: Kept,
    /// Only from [`Nested::start_loop`]: makes the rows after those.
    pub rest: Option<Suspended>,
}

/// The session as the body of a routine sees it.
///
/// It does without `async_trait`, whose lifetime bounds make the compiler check all of the session's futures again for
/// each method. That takes minutes.
pub trait Nested: Send {
    /// Parses text that may be long.
    fn parse(&self, sql: &str) -> SqlResult<Vec<syntax::Statement>>;

    /// Plans a statement that may name `variables`, and the transition tables of the running trigger.
    fn plan<'a>(
        &'a mut self,
        statement: &'a syntax::Statement,
        variables: Variables,
    ) -> BoxFuture<'a, SqlResult<NestedPlan>>;

    /// Runs a statement with one value for each variable. A query stops after `rows_max` rows; a write runs to its
    /// end. `SELECT` of expressions alone takes no snapshot.
    ///
    /// # Errors
    /// The statement's. The transaction can go on only after [`rollback_subtransaction`](Self::rollback_subtransaction).
    fn execute<'a>(
        &'a mut self,
        plan: &'a NestedPlan,
        values: &'a [Datum],
        rows_max: usize,
    ) -> BoxFuture<'a, SqlResult<Executed>>;

    /// Runs the statement of a FOR loop. A query with volatile functions makes only its first rows.
    fn start_loop<'a>(
        &'a mut self,
        plan: &'a NestedPlan,
        values: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<Executed>>;

    /// Replaces the rows of a result that has a [`rest`](Executed::rest) with the next ones.
    fn continue_loop<'a>(&'a mut self, result: &'a mut Executed) -> BoxFuture<'a, SqlResult<()>>;

    /// `None`: use [`execute`](Self::execute).
    fn as_simple(&self, plan: &NestedPlan) -> Option<SimpleExpression>;

    /// `None` if its plan is out of date.
    fn try_evaluate(
        &mut self,
        expression: &SimpleExpression,
        values: &[Datum],
    ) -> Option<SqlResult<Datum>>;

    /// If the plan only appends one element to the array in `variable`, and `try_evaluate` would serve it: the value of that element.
    fn try_evaluate_appended(
        &mut self,
        plan: &NestedPlan,
        values: &[Datum],
        variable: usize,
    ) -> Option<SqlResult<Datum>>;

    /// Converts by an assignment cast, or else through text. Applies the type modifier and the constraints of domains.
    fn convert<'a>(
        &'a mut self,
        value: Datum,
        from: &'a ColumnType,
        to: &'a ColumnType,
    ) -> BoxFuture<'a, SqlResult<Datum>>;

    /// The type that `text` names, as a cast reads it.
    fn type_named(&self, text: &str) -> SqlResult<ColumnType>;

    /// Runs a DECLARE CURSOR, under `name` instead of its own. Without one, the session chooses a name and returns it.
    fn open_cursor<'a>(
        &'a mut self,
        name: Option<&'a str>,
        declare: &'a NestedPlan,
        values: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<String>>;

    fn fetch<'a>(&'a mut self, fetch: &'a FetchPlan) -> BoxFuture<'a, SqlResult<Executed>>;

    fn close_cursor(&mut self, name: &str) -> SqlResult<()>;

    fn begin_subtransaction(&mut self);

    /// Ends the innermost subtransaction, and keeps its effects.
    fn release_subtransaction(&mut self);

    /// Ends the innermost subtransaction, and undoes its effects.
    fn rollback_subtransaction(&mut self) -> BoxFuture<'_, SqlResult<()>>;

    /// COMMIT or ROLLBACK in a procedure or in DO. The next transaction begins at once.
    ///
    /// # Errors
    /// 2D000 where the transaction is not the routine's to end.
    fn end_transaction(&mut self, commits: bool, chain: bool) -> BoxFuture<'_, SqlResult<()>>;

    /// Sends a notice while the statement runs.
    fn notice(&mut self, notice: Notice) -> BoxFuture<'_, SqlResult<()>>;

    /// For casts, output functions, settings, and `charge` in loops.
    fn eval(&self) -> EvalContext<'_>;

    fn catalog(&self) -> &Arc<Catalog>;

    /// Whether the routine runs in a security-restricted operation.
    fn is_restricted(&self) -> bool;

    /// The CONTEXT lines of the running routines, outermost first. Each body maintains its own.
    fn call_stack(&mut self) -> &mut Vec<Arc<dyn std::fmt::Display + Send + Sync>>;
}
