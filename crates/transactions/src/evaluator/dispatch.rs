//! Hands each request to its handler.

use super::{Evaluator, facts};
use crate::commit::Committer;
use crate::commit::one_log::{Share, commit_in_one_log};
use crate::context::RangeContext;
use crate::group::Group;
use crate::lock::Locker;
use crate::lock::try_lock::try_lock;
use crate::oracle::has_other_voters;
use crate::read::Reader;
use crate::read::scan::ScanRef;
use crate::read::try_read::{KeyUse, try_get};
use crate::request::{RangeError, RangeRequest, RangeResponse};
use crate::system::Maintainer;
use core_domain::services::Tracker;
use core_domain::{
    Generation, Key, KvError, LockMode, LockedValue, SpansPage, Timestamp, TxnId, Value, WaitPolicy,
};
use std::sync::Arc;
use storage::mvcc::Version;

impl Evaluator {
    /// Answers one request at `group`'s leader, which must be this node.
    ///
    /// # Errors
    /// [`RangeError`] says what the sender does next. Dropping the future abandons a wait; a
    /// command that was proposed takes its course.
    pub async fn execute(
        &self,
        group: &Arc<dyn Group>,
        request: RangeRequest,
    ) -> Result<RangeResponse, RangeError> {
        let pending = facts::report_request(&request);
        let gate = self.node.gates.get(group.range());
        let (request, by_quorum) = match request {
            RangeRequest::Confirmed(request) => (*request, true),
            request => (request, false),
        };
        let (request, has_no_floor) = match request {
            RangeRequest::WithNewFloor(request) => (*request, true),
            request => (request, false),
        };
        let (request, wants_timestamp) = match request {
            RangeRequest::WithTimestamp(request) => (*request, true),
            request => (request, false),
        };
        let (mut request, modes) = match request {
            RangeRequest::WithLateLocks { modes, request } => (*request, Some(modes)),
            request => (request, None),
        };
        gate.sampler.note_request(request.innermost());
        let late_locks = modes.as_deref();
        let range = RangeContext { node: &self.node, group, gate: &gate, by_quorum, late_locks };
        if has_no_floor {
            Box::pin(range.raise_floor(&mut request)).await?;
        }
        if request.frees_locks() && gate.restoring.try_lock().is_err() {
            // Its coordinator may just have claimed them.
            drop(Box::pin(gate.restoring.lock()).await);
        }
        let (reader, locker) = (Reader(&range), Locker(&range));
        let (committer, maintainer) = (Committer(&range), Maintainer(&range));
        // Rare requests are boxed: this future is as large as the largest of them, and its callers move it.
        let answer = match request {
            RangeRequest::Get { keys, at } => reader.get(&keys, at, None).await,
            RangeRequest::GetVersion { key, at } => reader.get_version(key, at).await,
            RangeRequest::Scan(scan) => reader.scan(&scan, None).await,
            RangeRequest::Lock { txn, keys, held, mode, wait, snapshot } => {
                locker.lock(txn, &keys, &held, mode, wait, snapshot).await
            }
            RangeRequest::Commit { txn, primary, floor, writes, locked } => {
                committer.commit(txn, primary, floor, writes, locked, None).await
            }
            RangeRequest::Prewrite { txn, primary, writes, locked } if wants_timestamp => {
                Box::pin(committer.prewrite_and_allocate(txn, primary, writes, locked)).await
            }
            RangeRequest::Prewrite { txn, primary, writes, locked } => {
                Box::pin(committer.prewrite(txn, primary, writes, locked)).await
            }
            RangeRequest::CommitPrimary { txn, primary, commit, keys } => {
                Box::pin(committer.commit_primary(txn, primary, commit, keys)).await
            }
            RangeRequest::Resolve { txn, outcome, keys } => {
                Box::pin(committer.resolve(txn, outcome, keys)).await
            }
            RangeRequest::Rollback { txn, primary } => {
                Box::pin(committer.rollback(txn, primary)).await
            }
            RangeRequest::QueryTxn { txn, primary, seen, now } => {
                Box::pin(committer.query_txn(txn, primary, seen, now)).await
            }
            RangeRequest::Abort { txn, primary } => Box::pin(committer.abort(txn, primary)).await,
            RangeRequest::FindTxn { txn } => Box::pin(committer.find_txn(txn)).await,
            RangeRequest::Release { txn } => locker.release(txn),
            RangeRequest::ReleaseKeys { txn, keys } => locker.release_keys(txn, &keys),
            RangeRequest::ReportWaits(report) => {
                Box::pin(maintainer.report_waits(&self.wait_graph, report)).await
            }
            RangeRequest::ListWaits => Box::pin(maintainer.list_waits(&self.wait_graph)).await,
            RangeRequest::CheckLocks { txn, locks, release } => {
                Box::pin(locker.check_locks(txn, &locks, release)).await
            }
            // Its sender knows no epochs, and ends by itself when its lease does.
            RangeRequest::Reassert { txn, locks } => {
                Box::pin(locker.renew(txn, &locks, Timestamp::MAX))
                    .await
                    .map(|_| RangeResponse::Done)
            }
            RangeRequest::Renew { txn, locks, held_in } => {
                let epoch = Box::pin(locker.renew(txn, &locks, held_in)).await?;
                Ok(RangeResponse::Renewed { epoch })
            }
            RangeRequest::WeakenKeys { txn, locks } => locker.weaken_keys(txn, &locks),
            RangeRequest::Heartbeat { txn, generation } => locker.heartbeat(txn, generation),
            RangeRequest::BulkWrite(part) => Box::pin(committer.bulk_write(part)).await,
            RangeRequest::BulkPrepare { txn, primary, generation } => {
                Box::pin(committer.bulk_prepare(txn, primary, generation)).await
            }
            RangeRequest::BulkCommit { txn, primary, floor, scope, locked } => {
                Box::pin(committer.bulk_commit(txn, primary, floor, scope, locked)).await
            }
            RangeRequest::BulkDecide { txn, outcome, spans, generation } => {
                Box::pin(committer.bulk_decide(txn, outcome, spans, Some(generation))).await
            }
            RangeRequest::OwnGet { txn, keys, at } => {
                Box::pin(reader.get(&keys, at, Some(txn))).await
            }
            RangeRequest::OwnScan { txn, scan } => Box::pin(reader.scan(&scan, Some(txn))).await,
            RangeRequest::Fence { txn, primary, span } => {
                Box::pin(locker.fence(txn, primary, span)).await
            }
            RangeRequest::CutOff { cutoff, span } => Box::pin(locker.cut_off(&cutoff, span)).await,
            RangeRequest::PassFences { txn, span, schema_at } => {
                Box::pin(locker.pass_fences(txn, span, schema_at)).await
            }
            RangeRequest::SettleFence { txn, outcome } => {
                Box::pin(locker.settle_fence(txn, outcome)).await.map(|()| RangeResponse::Done)
            }
            RangeRequest::Erase { span, threshold } => {
                Box::pin(maintainer.erase(span, threshold)).await
            }
            RangeRequest::Report { node, oldest } => {
                Box::pin(maintainer.report(&self.reports, node, oldest, oldest)).await
            }
            RangeRequest::ReportWithWriter { node, oldest, writer } => {
                Box::pin(maintainer.report(&self.reports, node, oldest, writer)).await
            }
            RangeRequest::MoveMarks { wanted, silence_max } => {
                Box::pin(maintainer.move_marks(&self.reports, wanted, silence_max)).await
            }
            RangeRequest::FindIntents { before } => Box::pin(maintainer.find_intents(before)).await,
            RangeRequest::Draw { count, changes } => {
                let first = Box::pin(range.draw(count, changes)).await?;
                Ok(RangeResponse::Drawn { first, catalog: self.node.oracle.catalog_changed() })
            }
            RangeRequest::Count { count, calls } => {
                let first = Box::pin(range.draw(count, false)).await?;
                let values = Box::pin(range.call_counters(&calls, first)).await?;
                let catalog = self.node.oracle.catalog_changed();
                Ok(RangeResponse::Counted { first, catalog, values })
            }
            // The only voter could not tell a restart from a failover, and would delay schema changes after each.
            RangeRequest::Lease { .. } if !has_other_voters(&**group) => Ok(RangeResponse::Done),
            RangeRequest::Lease { count } => {
                let first = Box::pin(range.draw(count, false)).await?;
                Ok(RangeResponse::Drawn { first, catalog: self.node.oracle.catalog_changed() })
            }
            RangeRequest::IfNewest(read) => Box::pin(reader.read_if_newest(&read)).await,
            RangeRequest::CommitValidated(commit) => {
                Box::pin(committer.commit_validated(*commit)).await
            }
            RangeRequest::Validate { txn, at, reads, passed } => {
                Box::pin(committer.validate(txn, at, &reads, &passed)).await
            }
            RangeRequest::PrewriteAsync(prewrite) => {
                Box::pin(committer.prewrite_async(*prewrite)).await
            }
            RangeRequest::ConcludeAsync { txn, commit, keys } => {
                Box::pin(committer.conclude_async(txn, commit, keys)).await
            }
            RangeRequest::SettleSecondaries { txn, keys } => {
                Box::pin(committer.settle_secondaries(txn, keys)).await
            }
            RangeRequest::PushTxn { txn, primary, seen, now, above } => {
                Box::pin(committer.push_txn(txn, primary, seen, now, above)).await
            }
            RangeRequest::Export(export) => Box::pin(reader.export(*export)).await,
            RangeRequest::Changes(request) => Box::pin(reader.changes(&request)).await,
            RangeRequest::AdvanceOracle { above } => {
                Box::pin(range.advance_oracle(above)).await.map(|()| RangeResponse::Done)
            }
            RangeRequest::ChangeOwners { generation, change } => {
                Box::pin(maintainer.change_owners(generation, change)).await
            }
            RangeRequest::InGeneration { generation, search } => {
                Box::pin(search_in(&range, generation, *search)).await
            }
            RangeRequest::Confirmed(_)
            | RangeRequest::WithNewFloor(_)
            | RangeRequest::WithTimestamp(_)
            | RangeRequest::WithLateLocks { .. } => {
                Err(KvError::Internal("a request is wrapped in the wrong order".into()).into())
            }
        };
        self.report_answer(&**group, pending, &answer);
        answer
    }

    /// At `group`'s leader: rolls back the large transactions `orphans`, which no node runs, and removes their versions and those of
    /// `rolled_back`. It reads the whole range. The cluster version must allow swept records.
    ///
    /// # Errors
    /// As for a request. What is left is still among the range's [`Leftovers`](crate::Leftovers).
    pub async fn clear_leftovers(
        &self,
        group: &Arc<dyn Group>,
        orphans: Vec<TxnId>,
        rolled_back: Vec<TxnId>,
        tracker: &Tracker,
    ) -> Result<(), RangeError> {
        let gate = self.node.gates.get(group.range());
        let range = RangeContext::new(&self.node, group, &gate);
        Maintainer(&range).clear_leftovers(orphans, rolled_back, tracker).await
    }

    /// The version of `key` at `at`, without waiting. `None`: send an ordinary request.
    pub fn try_get(
        &self,
        group: &dyn Group,
        key: &Key,
        at: Timestamp,
        by: KeyUse,
    ) -> Option<Option<Version>> {
        try_get(&self.node, group, key, at, by).inspect(|version| {
            self.report_call(group, || facts::point_read(key, at, version.as_ref()))
        })
    }

    /// The values of `keys` at `at`, without waiting. `None`: send an ordinary request.
    pub fn try_get_many(
        &self,
        group: &Arc<dyn Group>,
        keys: &[Key],
        at: Timestamp,
    ) -> Option<Vec<Option<Value>>> {
        let gate = self.node.gates.existing(group.range())?;
        let values = Reader(&RangeContext::new(&self.node, group, &gate)).try_get_many(keys, at)?;
        self.report_call(&**group, || {
            (RangeRequest::Get { keys: keys.to_vec(), at }, RangeResponse::Values(values.clone()))
        });
        Some(values)
    }

    /// The first page of `scan`, without waiting. `None`: send an ordinary request.
    pub fn try_scan(&self, group: &Arc<dyn Group>, scan: ScanRef<'_>) -> Option<SpansPage> {
        let gate = self.node.gates.existing(group.range())?;
        let page = Reader(&RangeContext::new(&self.node, group, &gate)).try_scan(scan)?;
        self.report_call(&**group, || {
            (RangeRequest::Scan(scan.into()), RangeResponse::Page(page.clone()))
        });
        Some(page)
    }

    /// Locks `key` in the first of `modes`, without waiting, if its newest version is `acceptable`. The second is the mode
    /// in which `txn` holds it already. Also returns the lock's stamp. `None`: send an ordinary request.
    pub fn try_lock(
        &self,
        group: &dyn Group,
        txn: TxnId,
        key: &Key,
        modes: (LockMode, Option<LockMode>),
        acceptable: impl FnOnce(&LockedValue) -> bool,
    ) -> Option<(LockedValue, Timestamp)> {
        let (locked, stamp) = try_lock(&self.node, group, txn, key, modes, acceptable)?;
        self.report_call(group, || {
            let (keys, held, wait) = (vec![key.clone()], Vec::new(), WaitPolicy::NoWait);
            let request =
                RangeRequest::Lock { txn, keys, held, mode: modes.0, wait, snapshot: None };
            (request, RangeResponse::Locked(vec![locked.clone()]))
        });
        Some((locked, stamp))
    }

    /// Commits `shares`, which are in the order of their ranges, by one log entry. `None`: nothing was done, and the
    /// transaction needs another protocol.
    ///
    /// # Errors
    /// As for a commit in one range.
    pub async fn commit_in_one_log(
        &self,
        txn: TxnId,
        primary: &Key,
        floor: Timestamp,
        shares: &[Share],
    ) -> Result<Option<Timestamp>, RangeError> {
        commit_in_one_log(&self.node, txn, primary, floor, shares).await
    }
}

/// The caller takes the answer for that of the span which the range had in `generation`.
async fn search_in(
    range: &RangeContext<'_>,
    generation: Generation,
    search: RangeRequest,
) -> Result<RangeResponse, RangeError> {
    let before = range.admit().await?.descriptor.generation;
    let answer = match search {
        RangeRequest::FindTxn { txn } => Committer(range).find_txn(txn).await?,
        RangeRequest::FindIntents { before } => Maintainer(range).find_intents(before).await?,
        other => return Err(KvError::Internal(format!("{} is no search", other.name())).into()),
    };
    let actual = range.group.descriptor();
    match before == generation && actual.generation == generation {
        true => Ok(answer),
        false => Err(RangeError::WrongRange { actual: Some((*actual).clone()) }),
    }
}
