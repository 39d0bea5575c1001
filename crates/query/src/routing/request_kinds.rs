//! What routing needs to know of a request: its weight, its timeout, and whether it may be sent twice.

use admission::Priority;
use core_domain::{RoundTrips, WaitPolicy};
use std::time::{Duration, Instant};
use transactions::{BulkPart, RangeRequest, Write};

/// How many requests it counts as, when leaders follow the workload.
pub(crate) fn weight(request: &RangeRequest) -> u64 {
    match request.innermost() {
        RangeRequest::Draw { count, .. } | RangeRequest::Count { count, .. } => u64::from(*count),
        RangeRequest::Export(_) => 0,
        _ => 1,
    }
}

/// Whether it costs a leader nothing.
pub(crate) fn is_quick(request: &RangeRequest) -> bool {
    matches!(
        request.innermost(),
        RangeRequest::Draw { .. }
            | RangeRequest::Count { .. }
            | RangeRequest::Lease { .. }
            | RangeRequest::Get { .. }
            | RangeRequest::GetVersion { .. }
            | RangeRequest::Scan { .. }
            | RangeRequest::OwnGet { .. }
            | RangeRequest::OwnScan { .. }
            | RangeRequest::Changes(_)
    )
}

/// A cluster version from which every node can decode it.
pub(crate) fn first_version(request: &RangeRequest) -> u32 {
    use RangeRequest as R;
    let of = |request: &R| match request {
        R::Get { .. }
        | R::Scan(..)
        | R::Lock { .. }
        | R::Commit { .. }
        | R::Prewrite { .. }
        | R::CommitPrimary { .. }
        | R::Resolve { .. }
        | R::Rollback { .. }
        | R::QueryTxn { .. }
        | R::FindTxn { .. }
        | R::Release { .. }
        | R::Heartbeat { .. }
        | R::Fence { .. }
        | R::SettleFence { .. }
        | R::Erase { .. }
        | R::BulkWrite(..)
        | R::BulkPrepare { .. }
        | R::BulkCommit { .. }
        | R::BulkDecide { .. }
        | R::OwnGet { .. }
        | R::OwnScan { .. }
        | R::Draw { .. }
        | R::CommitValidated(..)
        | R::Validate { .. }
        | R::PushTxn { .. }
        | R::ReleaseKeys { .. }
        | R::Reassert { .. }
        | R::WeakenKeys { .. }
        | R::ReportWaits(..)
        | R::ListWaits
        | R::PrewriteAsync(..)
        | R::ConcludeAsync { .. }
        | R::SettleSecondaries { .. }
        | R::Report { .. }
        | R::MoveMarks { .. }
        | R::FindIntents { .. }
        | R::Confirmed(..)
        | R::GetVersion { .. }
        | R::Export(..)
        | R::AdvanceOracle { .. }
        | R::CutOff { .. }
        | R::PassFences { .. }
        | R::ChangeOwners { .. }
        | R::InGeneration { .. }
        | R::CheckLocks { .. }
        | R::Renew { .. }
        | R::Lease { .. }
        | R::IfNewest(..)
        | R::WithNewFloor(..)
        | R::WithLateLocks { .. }
        | R::WithTimestamp(..)
        | R::Changes(..) => 8,
        R::ReportWithWriter { .. } | R::Count { .. } | R::Abort { .. } => 9,
    };
    of(request).max(of(request.innermost()))
}

/// Whether the answer is many rows, as a rule.
pub(crate) fn has_rows(request: &RangeRequest) -> bool {
    match request.innermost() {
        RangeRequest::Scan { .. } | RangeRequest::OwnScan { .. } | RangeRequest::Export(_) => true,
        RangeRequest::Get { keys, .. } | RangeRequest::OwnGet { keys, .. } => keys.len() > 1,
        _ => false,
    }
}

/// Its priority at an overloaded leader; `None`: it is too cheap to wait. A session or job on the leader's own node takes its turns
/// itself, so most requests wait only if `is_remote`.
pub(crate) fn priority(request: &RangeRequest, is_remote: bool) -> Option<Priority> {
    match request {
        RangeRequest::Erase { .. } => Some(Priority::Job),
        _ if !is_remote => None,
        // Commits and catalog reloads read the versions of system keys.
        RangeRequest::Export(export) if export.span.start.is_system() => None,
        RangeRequest::Export(_) => Some(Priority::Job),
        RangeRequest::BulkWrite(_) => Some(Priority::Running),
        _ => has_rows(request).then_some(Priority::Running),
    }
}

/// The size of the rows that it writes.
pub(crate) fn written_bytes(request: &RangeRequest) -> usize {
    match request.innermost() {
        RangeRequest::Commit { writes, .. } | RangeRequest::Prewrite { writes, .. } => {
            row_bytes(writes)
        }
        RangeRequest::CommitValidated(commit) => row_bytes(&commit.writes),
        RangeRequest::PrewriteAsync(prewrite) => row_bytes(&prewrite.writes),
        RangeRequest::BulkWrite(part) => bytes_of_rows(part.writes.iter()),
        _ => 0,
    }
}

/// Without system keys: settings, the catalog and jobs are never slowed.
pub(crate) fn row_bytes(writes: &[Write]) -> usize {
    bytes_of_rows(writes.iter().map(Write::borrowed))
}

fn bytes_of_rows<'w>(writes: impl Iterator<Item = core_domain::WriteRef<'w>>) -> usize {
    writes.filter(|write| !write.is_system()).map(|write| write.bytes()).sum()
}

/// What is left of a wait for a lock that began at `since`; `None` if nothing is, or it is no wait.
pub(crate) fn wait_left(request: &RangeRequest, since: Instant) -> Option<Duration> {
    match request {
        RangeRequest::Confirmed(inner) => wait_left(inner, since),
        RangeRequest::Lock { wait: WaitPolicy::Wait(limit), .. }
        | RangeRequest::BulkWrite(BulkPart { wait: WaitPolicy::Wait(limit), .. }) => match limit {
            None => Some(Duration::MAX),
            Some(limit) => limit.checked_sub(since.elapsed()).filter(|left| !left.is_zero()),
        },
        _ => None,
    }
}

/// Whether it matters if a request was carried out without an answer.
pub(crate) fn has_effects(request: &RangeRequest) -> bool {
    match request {
        RangeRequest::Commit { .. }
        | RangeRequest::CommitValidated(_)
        | RangeRequest::PrewriteAsync(_)
        | RangeRequest::ConcludeAsync { .. }
        | RangeRequest::SettleSecondaries { .. }
        | RangeRequest::Prewrite { .. }
        | RangeRequest::CommitPrimary { .. }
        | RangeRequest::Resolve { .. }
        | RangeRequest::Rollback { .. }
        | RangeRequest::BulkWrite(_)
        | RangeRequest::BulkPrepare { .. }
        | RangeRequest::BulkCommit { .. }
        | RangeRequest::BulkDecide { .. }
        | RangeRequest::Erase { .. } => true,
        RangeRequest::Confirmed(inner)
        | RangeRequest::IfNewest(inner)
        | RangeRequest::WithNewFloor(inner)
        | RangeRequest::WithTimestamp(inner)
        | RangeRequest::WithLateLocks { request: inner, .. } => has_effects(inner),
        RangeRequest::Get { .. }
        | RangeRequest::GetVersion { .. }
        | RangeRequest::Scan { .. }
        | RangeRequest::OwnGet { .. }
        | RangeRequest::OwnScan { .. }
        | RangeRequest::Lock { .. }
        // Raised again it is the same, and it goes with its transaction.
        | RangeRequest::Fence { .. }
        | RangeRequest::SettleFence { .. }
        | RangeRequest::PassFences { .. }
        | RangeRequest::CutOff { .. }
        | RangeRequest::QueryTxn { .. }
        | RangeRequest::Abort { .. }
        | RangeRequest::PushTxn { .. }
        | RangeRequest::Validate { .. }
        | RangeRequest::FindTxn { .. }
        | RangeRequest::Release { .. }
        | RangeRequest::ReleaseKeys { .. }
        | RangeRequest::Reassert { .. }
        | RangeRequest::Renew { .. }
        | RangeRequest::CheckLocks { .. }
        | RangeRequest::ReportWaits(_)
        | RangeRequest::ListWaits
        | RangeRequest::WeakenKeys { .. }
        | RangeRequest::Heartbeat { .. }
        | RangeRequest::Report { .. }
        | RangeRequest::ReportWithWriter { .. }
        | RangeRequest::MoveMarks { .. }
        | RangeRequest::FindIntents { .. }
        | RangeRequest::Export(_)
        | RangeRequest::Changes(_)
        | RangeRequest::AdvanceOracle { .. }
        | RangeRequest::ChangeOwners { .. }
        | RangeRequest::InGeneration { .. }
        | RangeRequest::Lease { .. }
        // Repeated, it only leaves a gap.
        | RangeRequest::Count { .. }
        | RangeRequest::Draw { .. } => false,
    }
}

/// Whether it decides a commit that advances the schema epoch.
pub(crate) fn may_advance_epoch(request: &RangeRequest) -> bool {
    match request.innermost() {
        RangeRequest::Commit { primary, .. }
        | RangeRequest::CommitPrimary { primary, .. }
        | RangeRequest::BulkCommit { primary, .. } => primary.advances_epoch(),
        RangeRequest::CommitValidated(commit) => commit.primary.advances_epoch(),
        _ => false,
    }
}

/// Counts an attempt that began at `before`. `is_replicated`: a leader with other voters has answered it.
pub(crate) fn count_round_trips(
    before: RoundTrips,
    request: &RangeRequest,
    is_remote: bool,
    is_replicated: bool,
) {
    let asks_majority = has_effects(request) || matches!(request, RangeRequest::Confirmed(_));
    match (u32::from(is_remote) + u32::from(is_replicated && asks_majority), request.innermost()) {
        (0, _) => {}
        (trips, RangeRequest::Draw { .. } | RangeRequest::Count { .. }) => {
            before.add_to_oracle(trips)
        }
        (trips, _) => before.add(trips),
    }
}
