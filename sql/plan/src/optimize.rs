//! The interface of the optimizer: what it is told, and what it answers.

pub use crate::options::{Executor, Methods, Options, VectorIndexes};

use crate::access::Access;
use crate::hints::{Hints, Report, Steerable};
use crate::physical::{Estimate, Node};
use crate::rel::label::Label;
use crate::rel::{Rel, SortKey};
use catalog::statistics::TableStatistics;
use catalog::{IndexId, Oid, TableDescriptor};
use expr::{EvalContext, Expr};
use std::any::Any;
use std::sync::{Arc, OnceLock};
use syntax::Result;

/// Makes physical plans. Callers see only this trait, so a change to the optimizer does not recompile them.
pub trait Optimizer: Sync {
    /// Plans a query once.
    ///
    /// # Errors
    /// 57014 if the statement is cancelled; 54001 if the query grows too large.
    fn optimize(&self, rel: &Rel, env: Environment<'_>) -> Result<Arc<Node>>;

    /// The same under `hints`. It takes the plan from `plans` if one there fits. `rel` must be the same query at every call with them.
    fn optimize_cached(
        &self,
        rel: &Rel,
        plans: &Plans,
        hints: Option<&Arc<Hints>>,
        env: Environment<'_>,
    ) -> Result<(Arc<Node>, Arc<Report>)>;

    /// The cheapest access under `hints` to the rows that an UPDATE or a DELETE changes.
    fn choose_target(
        &self,
        target: Target<'_>,
        hints: Option<&Arc<Hints>>,
        env: Environment<'_>,
    ) -> (Choice, Arc<Report>);

    /// The cheapest access for `conjuncts`, which are over the table's row, as `order` is.
    fn choose_access(
        &self,
        table: &Arc<TableDescriptor>,
        conjuncts: Vec<Expr>,
        order: &[SortKey],
        env: Environment<'_>,
    ) -> Choice;

    /// The conjuncts of `condition`, which is over the table's row, as the parameters leave them. They are right only for this execution.
    fn decided(
        &self,
        table: &Arc<TableDescriptor>,
        condition: &Expr,
        env: Environment<'_>,
    ) -> Vec<Expr>;

    /// The estimate of an access that is already chosen, and of its filter.
    fn estimate_access(
        &self,
        table: &Arc<TableDescriptor>,
        access: &Access,
        filter: Option<&Expr>,
        env: Environment<'_>,
    ) -> Estimate;
}

/// What the optimizer knows of tables beyond their descriptors.
pub trait Tables {
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>>;

    /// Changes whenever `statistics` does.
    fn statistics_version(&self) -> u64;

    /// The predicate of a partial index, over the table's row.
    fn index_predicate(&self, table: &Arc<TableDescriptor>, index: IndexId) -> Option<Expr>;

    /// The same for the expressions among an index's keys.
    fn index_expressions(
        &self,
        _table: &Arc<TableDescriptor>,
        _index: IndexId,
    ) -> Option<Vec<Expr>> {
        None
    }

    /// False if the statement has ruled out this partition of a table that it names, and so holds no lock on it.
    fn may_use_partition(&self, _table: Oid, _partition: Oid) -> bool {
        true
    }

    /// Called each time that the optimizer looks for ways to a table's rows. The index advisor derives its candidates from these.
    fn note_request(&self, _request: AccessRequest<'_>) {}
}

/// What an index could do for one read of a table. Expressions have the table's columns by ordinal. Higher numbers are values
/// from elsewhere, such as the left row of a lookup join.
#[derive(Clone, Copy)]
pub struct AccessRequest<'a> {
    pub table: &'a TableDescriptor,
    pub conjuncts: &'a [Expr],
    pub order: &'a [SortKey],
    /// The ordinals that are read besides those of the conjuncts. `None`: the rows themselves are needed.
    pub columns: Option<&'a [usize]>,
}

#[derive(Clone, Copy)]
pub struct Environment<'a> {
    pub tables: &'a dyn Tables,
    /// With the statement's parameters. Planning stops when its statement is cancelled.
    pub eval: &'a EvalContext<'a>,
    pub options: Options,
}

/// The plans that have been made for one query. A copy starts empty.
#[derive(Default)]
pub struct Plans {
    kept: OnceLock<Box<dyn Any + Send + Sync>>,
    query: Option<(Arc<Steerable>, usize)>,
}

impl Plans {
    /// For the query of `statement` that has this number.
    pub fn of(statement: Arc<Steerable>, number: usize) -> Self {
        Self { kept: OnceLock::new(), query: Some((statement, number)) }
    }

    /// The query's statement, and its number there. `None` if hints do not reach it.
    pub fn query(&self) -> Option<(&Arc<Steerable>, usize)> {
        self.query.as_ref().map(|(statement, number)| (statement, *number))
    }

    /// The optimizer's own record of them, whose type this crate does not know.
    pub fn get_or_default<T: Any + Default + Send + Sync>(&self) -> &T {
        let kept = self.kept.get_or_init(|| Box::new(T::default()));
        kept.downcast_ref().expect("only one optimizer plans a query")
    }
}

impl Clone for Plans {
    fn clone(&self) -> Self {
        Self { kept: OnceLock::new(), query: self.query.clone() }
    }
}

impl std::fmt::Debug for Plans {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("Plans")
    }
}

/// The rows of one table that a statement changes.
#[derive(Clone, Copy)]
pub struct Target<'a> {
    pub table: &'a Arc<TableDescriptor>,
    pub label: &'a Arc<Label>,
    /// Over the table's row.
    pub condition: Option<&'a Expr>,
    /// They keep the reports of its accesses.
    pub plans: &'a Plans,
}

/// How the whole rows of one table are found.
pub struct Choice {
    pub access: Access,
    /// What the access does not guarantee.
    pub filter: Option<Expr>,
    pub estimate: Estimate,
    /// So many of the wanted sort keys are in order.
    pub sorted: usize,
    /// No two rows agree in those keys, unless the transaction has reused a unique value.
    pub is_total_order: bool,
    /// Other statistics might lead to another access.
    pub is_contested: bool,
}

/// Tables of which only the descriptors are known.
pub struct Unknown;

impl Tables for Unknown {
    fn statistics(&self, _: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        None
    }

    fn statistics_version(&self) -> u64 {
        0
    }

    fn index_predicate(&self, _: &Arc<TableDescriptor>, _: IndexId) -> Option<Expr> {
        None
    }
}
