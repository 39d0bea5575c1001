//! Reports what a replica is asked and what it answers to a [simulation](core_domain::facts).
//!
//! The reports leave at the evaluator's interface. No handler makes one, so a fault in a handler cannot hide itself.

use super::Evaluator;
use crate::group::Group;
use crate::record::Outcome;
use crate::request::{RangeError, RangeRequest, RangeResponse};
use crate::state::gate::Admission;
use crate::state::hidden::Hidden;
use core_domain::facts::{Moment, Tap};
use core_domain::{Key, Span, Timestamp, TxnId};
use replication::RangeDescriptor;
use storage::mvcc::Version;

pub use crate::oracle::ALLOCATIONS;

pub static REPLICA_FACTS: Tap<fn(ReplicaFact<'_>)> = Tap::unobserved();

pub enum ReplicaFact<'a> {
    /// Before the request has any effect.
    Received(&'a RangeRequest),
    Answered(Answer<'a>),
    /// An edge node has read its copy.
    CopyRead {
        request: &'a RangeRequest,
        response: &'a RangeResponse,
    },
    /// A replica is ready to serve follower reads up to `at`.
    Closed {
        span: &'a Span,
        at: Timestamp,
    },
}

/// A successful answer. A synchronous call is reported as the request that it replaces.
pub struct Answer<'a> {
    pub received: Moment,
    pub request: &'a RangeRequest,
    pub response: &'a RangeResponse,
    pub descriptor: &'a RangeDescriptor,
    /// `None` for a follower read, and if the replica has stopped serving since its evaluation.
    pub leader: Option<LeaderState<'a>>,
}

/// What a leader would go by in its next commit.
pub struct LeaderState<'a> {
    pub term: u64,
    pub max_ts: Timestamp,
    pub pushed_above: &'a dyn Fn(TxnId) -> Timestamp,
}

/// The outcome in a range's record of a large transaction, if `stored` is such a record and is decided.
pub fn outcome_of_large(stored: &[u8]) -> Option<Outcome> {
    Hidden::outcome_in(stored)
}

/// A request that is being evaluated, if there is an observer.
pub(super) struct Pending(Option<Box<(Moment, RangeRequest)>>);

#[inline(always)]
pub(super) fn report_request(request: &RangeRequest) -> Pending {
    Pending(REPLICA_FACTS.observer().map(|report| {
        report(ReplicaFact::Received(request));
        Box::new((Moment::now(), request.clone()))
    }))
}

#[inline(always)]
pub(super) fn report_closed(group: &dyn Group, at: Timestamp) {
    if let Some(report) = REPLICA_FACTS.observer()
        && group.contents().is_some()
    {
        report(ReplicaFact::Closed { span: &group.descriptor().span, at });
    }
}

#[inline(always)]
pub(super) fn report_follower_read(group: &dyn Group, exchange: impl FnOnce() -> Exchange) {
    if let Some(report) = REPLICA_FACTS.observer() {
        let ((request, response), descriptor) = (&exchange(), &*group.descriptor());
        let received = Moment::now();
        report(ReplicaFact::Answered(Answer {
            received,
            request,
            response,
            descriptor,
            leader: None,
        }));
    }
}

#[inline(always)]
pub(super) fn report_copy_read(exchange: impl FnOnce() -> Exchange) {
    if let Some(report) = REPLICA_FACTS.observer() {
        let (request, response) = &exchange();
        report(ReplicaFact::CopyRead { request, response });
    }
}

type Exchange = (RangeRequest, RangeResponse);

pub(super) fn point_read(key: &Key, at: Timestamp, version: Option<&Version>) -> Exchange {
    let value = version.and_then(|version| version.value.clone());
    (RangeRequest::Get { keys: vec![key.clone()], at }, RangeResponse::Values(vec![value]))
}

impl Evaluator {
    #[inline(always)]
    pub(super) fn report_answer(
        &self,
        group: &dyn Group,
        pending: Pending,
        answer: &Result<RangeResponse, RangeError>,
    ) {
        if let (Some(_), Some(pending), Ok(response)) =
            (REPLICA_FACTS.observer(), pending.0, answer)
        {
            self.report_as_leader(group, pending.0, &pending.1, response);
        }
    }

    #[inline(always)]
    pub(super) fn report_call(&self, group: &dyn Group, exchange: impl FnOnce() -> Exchange) {
        if REPLICA_FACTS.observer().is_some() {
            let (request, response) = exchange();
            self.report_as_leader(group, Moment::now(), &request, &response);
        }
    }

    fn report_as_leader(
        &self,
        group: &dyn Group,
        received: Moment,
        request: &RangeRequest,
        response: &RangeResponse,
    ) {
        let Some(report) = REPLICA_FACTS.observer() else { return };
        let (descriptor, term) = (&group.descriptor(), group.leadership().term());
        let gate = self.node.gates.get(group.range());
        let state = gate.state.lock();
        let pushed_above = |txn| state.pushes.against(txn);
        let leader = term
            .filter(|&term| state.serves(&Admission { term, descriptor: descriptor.clone() }))
            .map(|term| LeaderState { term, max_ts: state.max_ts, pushed_above: &pushed_above });
        report(ReplicaFact::Answered(Answer { received, request, response, descriptor, leader }));
    }
}
