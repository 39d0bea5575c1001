//! What the caller tells the advisor.

use catalog::statistics::TableStatistics;
use catalog::{Catalog, Oid, Rights, TableDescriptor};
use datum::TypeContext;
use plan::optimize::{Optimizer, Options};
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::Arc;

/// The database, as the optimizer sees it.
#[derive(Clone, Copy)]
pub struct Database<'a> {
    pub catalog: &'a Catalog,
    pub oid: Oid,
    pub optimizer: &'a dyn Optimizer,
    pub options: Options,
    pub statistics: &'a dyn Fn(&TableDescriptor) -> Option<Arc<TableStatistics>>,
    pub types: &'a TypeContext,
}

/// What the cluster has counted in the database.
pub struct Observed {
    /// Of all roles. Those that have taken the most time come first.
    pub statements: Vec<Recorded>,
    /// How long they have been recorded.
    pub statement_seconds: f64,
    /// By OID. It lacks an index if some of its scans may have gone uncounted.
    pub index_uses: HashMap<Oid, IndexUse>,
    /// An index is unused if it has had no scan since this time or earlier, in microseconds since 1970.
    pub unused_before: i64,
    /// The nodes that hold data.
    pub nodes: usize,
}

/// An entry of `pg_stat_statements`.
pub struct Recorded {
    pub query_id: i64,
    /// One execution's text if there is an example, and otherwise the normalized text.
    pub text: Arc<str>,
    /// The OID of each parameter's type, and its value as text. `None` without an example.
    pub params: Option<Vec<(Oid, Option<String>)>>,
    pub author: Author,
    /// Failed ones included: a statement that times out needs an index most.
    pub calls: u64,
    /// Returned or changed by all calls.
    pub rows: u64,
}

/// The role that ran a statement. The statement is bound as it was for that role, with its policies.
#[derive(Clone)]
pub struct Author {
    pub name: String,
    pub rights: Rights,
    /// With only the schemas that the role may use.
    pub search_path: Vec<String>,
}

#[derive(Clone, Copy)]
pub struct IndexUse {
    pub scans: u64,
    /// The index has existed, and every node has counted its scans, since this time, in microseconds since 1970.
    pub since: i64,
}

/// The limits of the statement that asks for advice.
pub trait Budget: Sync {
    /// # Errors
    /// The statement is cancelled. Once it has failed, it keeps failing.
    fn check(&self) -> SqlResult<()>;

    /// The share of the advisor's time that is spent. From 1 on, it reports what it has found so far.
    fn spent(&self) -> f64;
}
