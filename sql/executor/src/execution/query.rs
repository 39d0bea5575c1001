//! What an operator runs with. It is passed to every call, since a cursor outlives the statement that began it.

use super::{ExecContext, Fragment, Frame, SharedScan, Unfetched};
use crate::large_values::ValueReader;
use crate::prefetch::Prefetched;
use datum::Datum;
use expr::OwnedContext;
use sql_base::Row;
use std::sync::Arc;

/// A call to another node costs more than reading so many rows in vain.
const REMOTE_ROWS_MIN: usize = 64;

#[derive(Clone)]
pub struct QueryContext {
    pub exec: Arc<ExecContext>,
    /// Its `subqueries` are the correlation variables of the nearest Apply.
    pub eval: OwnedContext,
    /// The innermost of the WITH queries that can be read.
    pub(crate) with: Option<Arc<Frame>>,
    /// In a cursor FOR UPDATE.
    pub(crate) cursor: Option<Arc<Unfetched>>,
    /// In one of several copies of a subplan: the scan that they share.
    pub(crate) shared_scan: Option<Arc<SharedScan>>,
    /// In a subquery: what was read ahead for it.
    pub(crate) prefetched: Option<Arc<Prefetched>>,
    /// Below `Op::Keyed`: the rows from which its first reads compute their keys.
    pub(crate) key_rows: Option<Arc<[Row]>>,
    /// Below a merge: how many of its arms hold a page of rows at once.
    pub(crate) open_reads: usize,
    /// In a subplan that may run again: operators that end are rewound, not dropped.
    pub(crate) repeats: bool,
    /// In the part of a distributed plan that workers run.
    pub fragment: Option<Arc<dyn Fragment>>,
}

datum::thread_safe!(QueryContext);

impl QueryContext {
    pub fn new(exec: Arc<ExecContext>) -> Self {
        Self {
            eval: exec.owned_eval(),
            with: exec.shared_queries.clone(),
            exec,
            cursor: None,
            shared_scan: None,
            prefetched: None,
            key_rows: None,
            open_reads: 1,
            repeats: false,
            fragment: None,
        }
    }

    /// How many rows to read at once, if `wanted` would do for a statement that calls no other node.
    pub(crate) fn read_size(&self, wanted: usize) -> usize {
        match wanted < REMOTE_ROWS_MIN && self.has_called_other_nodes() {
            true => REMOTE_ROWS_MIN,
            false => wanted,
        }
    }

    /// For the large values of the rows that its operators read.
    #[inline]
    pub(crate) fn values(&self) -> ValueReader<'_> {
        ValueReader {
            txn: &*self.exec.txn,
            read_at: self.exec.read_at,
            lock_holder: None,
            eval: self.eval.borrow(),
        }
    }

    pub(crate) fn has_called_other_nodes(&self) -> bool {
        self.exec.txn.summary().remote_calls > 0
    }

    pub fn sharing(&self, scan: Arc<SharedScan>) -> Self {
        Self { shared_scan: Some(scan), ..self.clone() }
    }

    pub fn in_fragment(self, fragment: Arc<dyn Fragment>) -> Self {
        Self { fragment: Some(fragment), ..self }
    }

    /// For a subquery with these correlation variables.
    pub(crate) fn bound(&self, values: Arc<[Datum]>) -> Self {
        let mut own = self.clone();
        own.eval.subqueries = values;
        own
    }

    pub(crate) fn looking_up(&self, rows: Arc<[Row]>) -> Self {
        Self { key_rows: Some(rows), ..self.clone() }
    }

    pub(crate) fn within(&self, with: Option<Arc<Frame>>) -> Self {
        Self { with, ..self.clone() }
    }
}
