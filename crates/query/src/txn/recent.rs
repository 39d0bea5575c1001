//! Statements of READ COMMITTED that read at the node's last timestamp instead of a new one (rule 24).
//!
//! ```text
//! S, from a moment ago ─▶ read at S, if the leader has nothing newer ─▶ the same rows as at a new timestamp
//!                              └─ it has ─▶ the statement fails, and SQL begins it again with a new one
//! ```
//!
//! Locks return the newest versions anyway. The schema at S is current because the node holds an epoch lease.

use crate::txn::state::TxnState;
use crate::txn::transaction::Transaction;
use core_domain::probes::CodeProbe;
use core_domain::{KvError, KvResult, RecentStatement, RecentUse, Timestamp};
use replication::RangeDescriptor;
use transactions::{RangeRequest, RangeResponse};

/// A larger statement gains little, and would lose much by a restart.
const ROWS_MAX: usize = 500;
/// With a new timestamp and confirmed followers, any statement takes two round trips.
const REMOTE_READS_MAX: u32 = 2;

/// The running statement's use of a recent snapshot.
pub(crate) struct Recent {
    /// Until its first write.
    is_checked: bool,
    pub usage: RecentUse,
    rows: usize,
    remote_reads: u32,
}

impl TxnState {
    /// Whether leaders must check a read at `at` for newer versions.
    pub(super) fn checks_reads_at(&self, at: Timestamp) -> bool {
        self.recent.as_ref().is_some_and(|recent| recent.is_checked) && self.snapshot == Some(at)
    }

    /// The session's later reads must not go back before one at `at`, which its recent snapshot does not cover.
    pub(super) fn note_newer_read(&mut self, at: Timestamp) {
        if self.recent.is_some() {
            self.newest_met = self.newest_met.max(at);
        }
    }

    /// From its first write on, a statement cannot begin again.
    pub(super) fn end_checks(&mut self) -> KvResult<()> {
        match &mut self.recent {
            Some(recent) if recent.usage == RecentUse::Outdated => return Err(outdated()),
            Some(recent) => recent.is_checked = false,
            None => {}
        }
        Ok(())
    }
}

pub(super) fn begin_recent(
    transaction: &Transaction,
    statement: RecentStatement,
) -> Option<Timestamp> {
    // The oracle could not revoke the epoch lease of an edge node, so each schema change would wait for it to expire.
    let is_edge = transaction.context.sender.edge().is_some();
    if transaction.context.closed.is_alone() || is_edge || !transaction.is_plain() {
        return None;
    }
    let oracle = &transaction.context.oracle;
    let recent = oracle.recent()?;
    // A causal statement may have read at a later, closed timestamp.
    let snapshot = recent.max(transaction.state.lock().snapshot.unwrap_or_default());
    if statement.writes && transaction.id.get().is_none() {
        let early = statement.allows_early_id.then(|| oracle.take_early_id()).flatten();
        // A renewal may have come in between.
        let id = early.filter(|id| id.0 < snapshot.0)?;
        transaction.id.get_or_init(|| id);
    }
    transaction.start_at(snapshot, false, false);
    let mut state = transaction.state.lock();
    let unheld_id = transaction.id.get().filter(|_| state.held_id.is_none());
    let oldest = unheld_id.map_or(snapshot, |id| snapshot.min(Timestamp(id.0)));
    if state.held.as_ref().is_none_or(|held| oldest < held.start()) {
        state.held = Some(transaction.context.snapshots.hold_past(oldest));
    }
    state.is_standalone = statement.is_standalone;
    let is_checked = statement.is_checked;
    state.recent = Some(Recent { is_checked, usage: RecentUse::Unread, rows: 0, remote_reads: 0 });
    Some(snapshot)
}

/// As [`ask`](Transaction::ask), for a read at the recent snapshot.
///
/// # Errors
/// `Behind` if the statement must begin again.
pub(super) async fn read_if_newest(
    transaction: &Transaction,
    descriptor: &RangeDescriptor,
    request: RangeRequest,
) -> KvResult<Option<RangeResponse>> {
    let is_remote = transaction.context.sender.is_led_elsewhere(descriptor.range);
    check_recent(transaction, |recent| {
        recent.remote_reads += u32::from(is_remote);
        recent.remote_reads <= REMOTE_READS_MAX
    })?;
    let answer = transaction.ask(descriptor, RangeRequest::IfNewest(Box::new(request))).await?;
    check_recent(transaction, |recent| {
        recent.rows += match &answer {
            Some(RangeResponse::Values(values)) => values.len(),
            Some(RangeResponse::Page(page)) => page.rows.len() + page.dropped as usize,
            _ => 0,
        };
        let is_newer = answer == Some(RangeResponse::Newer);
        CodeProbe::RecentSnapshotOutdated.reach_if(is_newer);
        !is_newer && recent.rows <= ROWS_MAX
    })?;
    Ok(answer)
}

fn check_recent(
    transaction: &Transaction,
    may_go_on: impl FnOnce(&mut Recent) -> bool,
) -> KvResult<()> {
    let mut state = transaction.state.lock();
    // A scan may outlive its statement, which has failed then.
    let recent = state.recent.as_mut().ok_or_else(outdated)?;
    let goes_on = recent.usage != RecentUse::Outdated && may_go_on(recent);
    recent.usage = if goes_on { RecentUse::Read } else { RecentUse::Outdated };
    if goes_on { Ok(()) } else { Err(outdated()) }
}

fn outdated() -> KvError {
    KvError::Behind("the statement needs a new snapshot".into())
}
