//! The WITH queries that an operator can read, with the rows that each has made so far.

use super::{Input, QueryContext};
use core_domain::hash::HashMap;
use datum::Datum;
use plan::CteId;
use sql_base::Row;
use sql_base::memory::Kept;
use std::sync::Arc;
use tokio::sync::Mutex;

/// One WITH query, and through `outer` those that were defined before it.
pub struct Frame {
    id: CteId,
    outer: Option<Arc<Frame>>,
    /// The correlation variables where it is defined.
    bound: Arc<[Datum]>,
    /// Of a query that several parts of a statement read: the context that it runs in. A reader's context holds this
    /// frame, so the query's operators must not keep that one.
    shared: Option<QueryContext>,
    pub(crate) state: Mutex<FrameState>,
}

#[derive(Default)]
pub(crate) struct FrameState {
    pub rows: Vec<Row>,
    /// `None` for the working table of a recursion.
    pub rest: Option<Input>,
    /// The positions of `rows` by the keys of a `KeyedRef`, which is then its only reference.
    pub index: HashMap<Vec<u8>, Vec<usize>>,
    pub kept: Kept,
}

impl Frame {
    pub(crate) fn new(
        id: CteId,
        outer: Option<Arc<Frame>>,
        context: &QueryContext,
        state: FrameState,
    ) -> Option<Arc<Self>> {
        Some(Arc::new(Self {
            id,
            outer,
            bound: context.eval.subqueries.clone(),
            shared: None,
            state: Mutex::new(state),
        }))
    }

    /// For the later parts of the statement that runs in `context`.
    pub(crate) fn shared(id: CteId, rest: Input, context: QueryContext) -> Arc<Self> {
        Arc::new(Self {
            id,
            outer: context.with.clone(),
            bound: context.eval.subqueries.clone(),
            shared: Some(context),
            state: Mutex::new(FrameState { rest: Some(rest), ..FrameState::default() }),
        })
    }

    pub(crate) fn find(context: &QueryContext, id: CteId) -> Option<&Frame> {
        let mut frames =
            std::iter::successors(context.with.as_deref(), |frame| frame.outer.as_deref());
        frames.find(|frame| frame.id == id)
    }

    /// What its query runs with, whichever reference asks.
    pub(crate) fn own_context(&self, context: &QueryContext) -> QueryContext {
        let mut own = self.shared.as_ref().unwrap_or(context).bound(self.bound.clone());
        own.with.clone_from(&self.outer);
        own
    }
}
