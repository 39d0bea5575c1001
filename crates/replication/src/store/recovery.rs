//! Brings back ranges whose majority is gone for good. This gives up Raft's guarantee, so only an operator starts it.
//!
//! ```text
//! the survivors' replicas ─▶ plan ─▶ a range with a quorum      stays as it is
//!                                    one with some replica      the longest log becomes the only voter; the others are removed
//!                                    keys without any replica   get an empty range
//! ```
//!
//! A replica becomes the only voter by a membership entry that is appended to its log under a new term. It then elects itself and
//! commits that whole log. A split in it creates another range without a quorum, so the plan is made again until it is empty.

use crate::descriptor::{RangeDescriptor, SYSTEM_RANGE};
use crate::error::{ReplicationError, Result, storage_error};
use crate::log::format::{self, Tag};
use crate::log::group::GroupLog;
use crate::raft_types::{Entry, LogId, Membership, Place, Vote, log_id};
use crate::replica::{Leadership, Replica};
use crate::store::Store;
use core_domain::{Key, NodeId, RangeId, ReplicaId, Span};
use openraft::entry::RaftEntry;
use openraft::{EntryPayload, LogIdOptionExt};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use storage::{Cf, WriteBatch};
use tokio::time::Instant;

const ELECTION_TIMEOUT: Duration = Duration::from_secs(30);
const ELECTION_CHECK_INTERVAL: Duration = Duration::from_millis(10);

/// One replica on a surviving node.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Survivor {
    pub node: NodeId,
    pub replica: ReplicaId,
    pub descriptor: RangeDescriptor,
    /// The term and the index of the last entry that it would keep as the only voter.
    pub last: (u64, u64),
    /// By the newest membership in its log: one set, or two during a change.
    pub voters: Vec<BTreeSet<ReplicaId>>,
    pub can_vote: bool,
    /// The left neighbor for whose merge it is frozen.
    #[serde(default)]
    pub frozen_for: Option<RangeId>,
}

/// What a recovery does.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RecoveryPlan {
    /// Each of these replicas becomes the only voter of its range, which may lack recent writes.
    pub promoted: Vec<(NodeId, RangeId, Span)>,
    pub removed: Vec<(NodeId, RangeId)>,
    /// Keys of which no replica is left.
    pub lost: Vec<Span>,
}

impl RecoveryPlan {
    pub fn is_empty(&self) -> bool {
        *self == Self::default()
    }
}

/// # Errors
/// `Refused` if the survivors cannot be made a cluster.
pub fn plan(survivors: &[Survivor]) -> Result<RecoveryPlan> {
    let mut by_range: BTreeMap<RangeId, Vec<&Survivor>> = BTreeMap::new();
    survivors.iter().for_each(|one| by_range.entry(one.descriptor.range).or_default().push(one));
    let (mut plan, mut spans) = (RecoveryPlan::default(), Vec::new());
    for (range, replicas) in by_range {
        if let Some(start) = merged_away(&replicas, survivors) {
            // A left replica that has yet to apply the merge needs the data beside it.
            let is_needed = |node| {
                survivors.iter().any(|one| one.node == node && one.descriptor.span.end == *start)
            };
            let unneeded = replicas.iter().filter(|one| !is_needed(one.node));
            plan.removed.extend(unneeded.map(|one| (one.node, range)));
            continue;
        }
        let with_data = || replicas.iter().filter(|one| !one.descriptor.span.is_empty());
        // A non-voter is chosen only if it has more than every voter that is left.
        let best =
            with_data().max_by_key(|one| (one.last, !one.descriptor.is_nonvoter(one.replica)));
        let span = with_data()
            .map(|one| &one.descriptor)
            .max_by_key(|newest| newest.generation)
            .map(|newest| &newest.span);
        if let Some((best, span)) = best.zip(span) {
            spans.push((span, range, best.node));
            let is_present = |voter: &&ReplicaId| {
                replicas.iter().any(|one| one.replica == **voter && one.can_vote)
            };
            let has_majority = |voters: &BTreeSet<ReplicaId>| {
                2 * voters.iter().filter(is_present).count() > voters.len()
            };
            if !best.voters.is_empty() && best.voters.iter().all(has_majority) {
                continue;
            }
            plan.promoted.push((best.node, range, span.clone()));
        }
        let others = replicas.iter().filter(|one| best.is_none_or(|best| best.node != one.node));
        plan.removed.extend(others.map(|one| (one.node, range)));
    }
    postpone_frozen(&mut plan, survivors);
    if !spans.iter().any(|(_, range, _)| *range == SYSTEM_RANGE) {
        let reason = "no survivor has a replica of the system range, which holds the catalog: restore a backup into a new cluster";
        return Err(ReplicationError::Refused(reason.to_owned()));
    }
    spans.sort_by_key(|(span, ..)| &span.start);
    for pair in spans.windows(2) {
        let ((span, range, node), (next, other, _)) = (pair[0], pair[1]);
        if span.overlaps(next) {
            return Err(ReplicationError::Refused(format!(
                "{node} has {range} as it was before {other} split off. Stop that node, and recover without it"
            )));
        }
        plan.lost.extend(
            (span.end != next.start).then(|| Span::new(span.end.clone(), next.start.clone())),
        );
    }
    let end = spans.last().map(|(span, ..)| span.end.clone()).filter(|end| !end.is_empty());
    plan.lost.extend(end.map(|end| Span::new(end, Key::MIN)));
    Ok(plan)
}

/// A promoted log may end in a merge, which needs the frozen replica on the same node. That range waits for the next plan.
fn postpone_frozen(plan: &mut RecoveryPlan, survivors: &[Survivor]) {
    let is_promoted = |left: RangeId, node: NodeId| {
        plan.promoted.iter().any(|(at, range, _)| (*at, *range) == (node, left))
    };
    let waiting = survivors
        .iter()
        .filter(|one| one.frozen_for.is_some_and(|left| is_promoted(left, one.node)));
    let waiting: BTreeSet<RangeId> = waiting.map(|one| one.descriptor.range).collect();
    plan.promoted.retain(|(_, range, _)| !waiting.contains(range));
    plan.removed.retain(|(_, range)| !waiting.contains(range));
}

/// The first key of the range of `replicas`, if a survivor knows that it was merged into another.
fn merged_away<'a>(replicas: &[&'a Survivor], survivors: &[Survivor]) -> Option<&'a Key> {
    let newest =
        replicas.iter().copied().map(|one| &one.descriptor).max_by_key(|known| known.generation)?;
    survivors.iter().any(|one| one.descriptor.supersedes(newest)).then_some(&newest.span.start)
}

/// A non-voter keeps only what it has applied. The rest of its log may hold a merge with a range that it has not frozen, and as
/// the only voter it could neither apply that entry nor get a snapshot.
fn last_kept(replica: &Replica, log: &GroupLog) -> Option<LogId> {
    let applied = replica.running().machine.applied();
    if replica.descriptor().is_nonvoter(replica.id()) { applied } else { log.last().max(applied) }
}

impl Store {
    /// The replicas that run here.
    pub async fn survivors(&self) -> Vec<Survivor> {
        let mut survivors = Vec::new();
        for replica in self.groups() {
            let Ok(report) = replica.report().await else { continue };
            let last = last_kept(&replica, &replica.running().log);
            survivors.push(Survivor {
                node: self.node(),
                replica: replica.id(),
                descriptor: (*replica.descriptor()).clone(),
                last: last.map_or((0, 0), |last| (last.leader_id.term, last.index)),
                voters: report.membership.membership().get_joint_config().clone(),
                can_vote: report.is_intact,
                frozen_for: replica.freeze().map(|freeze| freeze.left),
            });
        }
        survivors
    }

    /// Makes the replica here the only voter of its range, and waits until it has applied its log. `address` is this node's.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn promote(self: &Arc<Self>, range: RangeId, address: &str) -> Result<()> {
        let changing = self.changing.lock().await;
        // A log that was promoted before may have ended in its merge.
        if self.was_merged(range) {
            return Ok(());
        }
        let replica = self.take_group(range).ok_or(ReplicationError::NoReplica { range })?;
        replica.stop().await;
        self.writer()
            .barrier()
            .await
            .map_err(|error| ReplicationError::Storage(error.to_string()))?;
        let (id, applied) = (replica.id(), replica.running().machine.applied());
        let log = GroupLog::open(range, self.engine().clone(), self.writer.clone())?;
        let last = last_kept(&replica, &log);
        let term = 1 + log
            .vote()
            .map_or(0, |vote| vote.leader_id.term)
            .max(log.last().max(applied).map_or(0, |last| last.leader_id.term));
        let nodes =
            BTreeMap::from([(id, Place { node: self.node(), address: address.to_owned() })]);
        let membership = Membership::new(vec![BTreeSet::from([id])], nodes)
            .map_err(|error| ReplicationError::Refused(error.to_string()))?;
        let entry =
            Entry::new(log_id(term, id, last.next_index()), EntryPayload::Membership(membership));
        let mut batch = WriteBatch::new();
        if let Some(applied) = applied.filter(|applied| Some(*applied) > log.last()) {
            batch.put(Cf::Raft, format::key(range, Tag::Purged), format::seal(&applied));
        }
        if last < log.last() {
            for index in entry.index() + 1..log.last().next_index() {
                batch.delete(Cf::Raft, format::entry_key(range, index));
            }
            // It may name a deleted entry as synced or committed.
            batch.delete(Cf::Raft, format::key(range, Tag::Position));
        }
        batch.put(Cf::Raft, format::entry_key(range, entry.index()), format::encode_entry(&entry));
        batch.put(Cf::Raft, format::key(range, Tag::Vote), format::seal(&Vote::new(term, id)));
        batch.delete(Cf::Raft, format::key(range, Tag::Rebuilding));
        self.engine().write(batch, true).map_err(storage_error)?;
        let replica = self.start_replica(range, id, false).await?;
        drop(changing);
        let began = Instant::now();
        while !matches!(replica.leadership(), Leadership::Serving { .. }) {
            if began.elapsed() > ELECTION_TIMEOUT {
                return Err(ReplicationError::NoQuorum {
                    range,
                    reason: "its only voter has not become its leader".into(),
                });
            }
            tokio::time::sleep(ELECTION_CHECK_INTERVAL).await;
        }
        Ok(())
    }

    /// Deletes the replica here, if there is one.
    ///
    /// # Errors
    /// Of the disk.
    pub async fn discard(self: &Arc<Self>, range: RangeId) -> Result<()> {
        match self.group(range) {
            Some(replica) => self.remove_replica(range, replica.id()).await,
            None => Ok(()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptor::ReplicaRole;

    fn span(start: &str, end: &str) -> Span {
        Span::new(start.as_bytes().into(), end.as_bytes().into())
    }

    /// Replica ids are node ids.
    fn survivor(node: u64, range: u64, span: Span, voters: &[u64], last: (u64, u64)) -> Survivor {
        let descriptor = RangeDescriptor::founding(RangeId(range), span, &[]);
        let voters = vec![voters.iter().copied().map(ReplicaId).collect()];
        Survivor {
            node: NodeId(node),
            replica: ReplicaId(node),
            descriptor,
            last,
            voters,
            can_vote: true,
            frozen_for: None,
        }
    }

    #[test]
    fn only_ranges_without_a_quorum_change_and_the_newest_log_wins() {
        let survivors = [
            survivor(1, 1, span("", "c"), &[1, 2, 3], (1, 9)),
            survivor(2, 1, span("", "c"), &[1, 2, 3], (1, 8)),
            survivor(1, 2, span("c", "m"), &[1, 2, 3, 4, 5], (1, 90)),
            survivor(2, 2, span("c", "m"), &[1, 2, 3, 4, 5], (2, 70)),
            survivor(1, 3, span("p", "x"), &[1, 4, 5], (1, 1)),
        ];
        let expected = RecoveryPlan {
            promoted: vec![
                (NodeId(2), RangeId(2), span("c", "m")),
                (NodeId(1), RangeId(3), span("p", "x")),
            ],
            removed: vec![(NodeId(1), RangeId(2))],
            lost: vec![span("m", "p"), span("x", "")],
        };
        assert_eq!(plan(&survivors), Ok(expected));
        assert!(plan(&survivors[2..]).unwrap_err().to_string().contains("system range"));
    }

    #[test]
    fn a_range_that_was_merged_away_is_kept_only_for_a_replica_that_has_yet_to_absorb_it() {
        let mut merged = survivor(1, 2, span("c", ""), &[1, 2, 3], (1, 9));
        merged.descriptor.generation.0 += 2;
        let survivors = [
            survivor(1, 1, span("", "c"), &[1], (1, 9)),
            merged,
            survivor(2, 2, span("c", "m"), &[1, 2, 3], (1, 9)),
            survivor(2, 3, span("m", ""), &[1, 2, 3], (1, 5)),
            survivor(4, 3, span("m", ""), &[1, 2, 4], (1, 2)),
        ];
        let expected =
            RecoveryPlan { removed: vec![(NodeId(4), RangeId(3))], ..Default::default() };
        assert_eq!(plan(&survivors), Ok(expected));
    }

    #[test]
    fn a_frozen_range_waits_until_its_left_neighbor_is_promoted() {
        let voters = [1, 2, 3, 4, 5];
        let frozen = |node, last| Survivor {
            frozen_for: Some(RangeId(2)),
            ..survivor(node, 3, span("m", ""), &voters, last)
        };
        let survivors = [
            survivor(1, 1, span("", "c"), &[1], (1, 9)),
            survivor(1, 2, span("c", "m"), &voters, (1, 9)),
            frozen(1, (1, 5)),
            frozen(2, (2, 6)),
        ];
        let promoted = vec![(NodeId(1), RangeId(2), span("c", "m"))];
        assert_eq!(plan(&survivors), Ok(RecoveryPlan { promoted, ..Default::default() }));
    }

    #[test]
    fn a_nonvoter_is_promoted_only_if_it_has_more_than_the_voters() {
        let promoted = |index| {
            let holders = [1, 2, 3, 4].map(|node| (NodeId(node), String::new()));
            let mut descriptor = RangeDescriptor::founding(SYSTEM_RANGE, span("", ""), &holders);
            descriptor.replicas[3].role = ReplicaRole::NonVoter;
            let survivors = [(1, 9), (4, index)].map(|(node, index)| Survivor {
                descriptor: descriptor.clone(),
                ..survivor(node, 1, span("", ""), &[1, 2, 3], (1, index))
            });
            plan(&survivors).unwrap().promoted[0].0
        };
        assert_eq!([9, 10].map(promoted), [NodeId(1), NodeId(4)]);
    }

    #[test]
    fn a_replica_that_missed_a_split_is_refused_beside_the_other_half() {
        let survivors = [
            survivor(1, 1, span("", ""), &[1, 3, 4], (1, 9)),
            survivor(2, 2, span("m", ""), &[2, 3, 4], (1, 20)),
        ];
        assert!(plan(&survivors).unwrap_err().to_string().contains("split off"));
    }
}
