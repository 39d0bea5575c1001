//! The replicas of a range compare their contents (rule 17).
//!
//! ```text
//! leader    proposes Checksum ─────────────────────────────▶ collects ─▶ some differ ─▶ once more ─▶ the same ones differ
//! replica     applies it, pins the engine, reads its span ─┘                                         ─▶ they are rebuilt
//! ```
//!
//! Each replica collects garbage by itself, so only what must be equal is summed: the rows that are visible at a timestamp
//! which garbage collection has not reached, and the intents. The erasure of a dropped table can still remove files from under
//! a pinned view. A difference therefore counts only if a second comparison shows it too.

use crate::command::{Applied, Body, ChecksumRequest, Command};
use crate::descriptor::{ReplicaPlace, ReplicaRole};
use crate::error::{ReplicationError, Result};
use crate::machine::checksum::{ANSWER_WAIT, Checksum, ChecksumState};
use crate::network::message::{Message, Reply};
use crate::replica::Replica;
use crate::store::Store;
use core_domain::{NodeId, RangeId, Timestamp};
use futures::future::join_all;
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A replica that is silent for so long, or has not reached the entry, is left out.
const START_TIMEOUT: Duration = Duration::from_secs(10);
const START_CHECK_INTERVAL: Duration = Duration::from_millis(20);

/// What a comparison has found.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct RangeCheck {
    /// The nodes whose replicas agree with the majority of the voters. Empty if there is no such majority.
    pub agreeing: Vec<NodeId>,
    /// The nodes with another checksum. They are rebuilt if there is a majority.
    pub differing: Vec<NodeId>,
    /// The nodes that gave no checksum, and why.
    pub failed: Vec<(NodeId, String)>,
    /// Of the majority's rows.
    pub bytes: u64,
}

impl Store {
    /// Compares the replicas of a range that is led here, and has those rebuilt that differ from the majority. The caller keeps
    /// garbage collection below `at`.
    ///
    /// # Errors
    /// The range is not led here, or has no quorum.
    pub async fn check_range(
        self: &Arc<Self>,
        range: RangeId,
        at: Timestamp,
        is_paced: bool,
    ) -> Result<RangeCheck> {
        let replica = self.group(range).ok_or(ReplicationError::NoReplica { range })?;
        let first = self.compare(&replica, at, is_paced).await?;
        if first.differing.is_empty() {
            return Ok(first);
        }
        let mut check = self.compare(&replica, at, false).await?;
        let (confirmed, unconfirmed) =
            check.differing.iter().partition(|node| first.differing.contains(node));
        check.differing = confirmed;
        let unconfirmed: Vec<NodeId> = unconfirmed;
        check.failed.extend(
            unconfirmed
                .into_iter()
                .map(|node| (node, "it differed in one of two comparisons".to_owned())),
        );
        if check.agreeing.is_empty() && !check.differing.is_empty() {
            self.report_repair(
                Some(range),
                "its replicas differ, and no majority agrees".to_owned(),
            );
            return Ok(check);
        }
        let descriptor = replica.descriptor();
        for place in check.differing.iter().filter_map(|node| descriptor.replica_on(*node)) {
            if !matches!(
                self.ask(range, place, Message::Diverged, ANSWER_WAIT).await,
                Some(Reply::Done)
            ) {
                tracing::error!(%range, node = %place.node, "failed to tell a replica that it differs from the majority");
            }
        }
        Ok(check)
    }

    async fn compare(
        self: &Arc<Self>,
        replica: &Replica,
        at: Timestamp,
        is_paced: bool,
    ) -> Result<RangeCheck> {
        let (range, descriptor) = (replica.range(), replica.descriptor());
        let request = ChecksumRequest { id: core_domain::random(), at, is_paced };
        let command = Command {
            range,
            generation: descriptor.generation,
            term: 0,
            body: Body::Checksum(request),
        };
        if replica.propose(&command).await? != Applied::Ok {
            return Err(ReplicationError::Refused(format!("{range} has changed during the check")));
        }
        replica.hurry_followers();
        let sums = join_all(
            descriptor.replicas.iter().map(|place| self.collect(range, place, request.id)),
        )
        .await;
        Ok(judge(&descriptor.replicas, sums))
    }

    async fn collect(self: &Arc<Self>, range: RangeId, place: &ReplicaPlace, id: u64) -> Sum {
        let mut heard = Instant::now();
        loop {
            let reason =
                match self.ask(range, place, Message::Checksum { id }, 3 * ANSWER_WAIT).await {
                    Some(Reply::Checksum(ChecksumState::Done(checksum))) => return Ok(checksum),
                    Some(Reply::Checksum(ChecksumState::Failed(reason))) => return Err(reason),
                    Some(Reply::Checksum(ChecksumState::Running)) => {
                        heard = Instant::now();
                        continue;
                    }
                    Some(Reply::Checksum(ChecksumState::NotStarted)) => "it lags behind",
                    Some(_) => return Err("it has no running replica".to_owned()),
                    None => return Err("it does not answer".to_owned()),
                };
            if heard.elapsed() > START_TIMEOUT {
                return Err(reason.to_owned());
            }
            tokio::time::sleep(START_CHECK_INTERVAL).await;
        }
    }
}

type Sum = std::result::Result<Checksum, String>;

/// `sums` are in the order of `places`.
fn judge(places: &[ReplicaPlace], sums: Vec<Sum>) -> RangeCheck {
    let of_voters: Vec<&Sum> = places
        .iter()
        .zip(&sums)
        .filter(|(place, _)| place.role == ReplicaRole::Voter)
        .map(|(_, sum)| sum)
        .collect();
    let is_majority = |sum: &Checksum| {
        2 * of_voters.iter().filter(|other| other.as_ref() == Ok(sum)).count() > of_voters.len()
    };
    let majority = sums.iter().flatten().copied().find(is_majority);
    let are_equal = sums.iter().flatten().all(|sum| Some(sum) == sums.iter().flatten().next());
    let mut check =
        RangeCheck { bytes: majority.map_or(0, |sum| sum.bytes), ..RangeCheck::default() };
    for (place, sum) in places.iter().zip(sums) {
        match sum {
            Ok(sum) if Some(sum) == majority => check.agreeing.push(place.node),
            Ok(_) if are_equal => {}
            Ok(_) => check.differing.push(place.node),
            Err(reason) => check.failed.push((place.node, reason)),
        }
    }
    check
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::descriptor::RangeDescriptor;
    use core_domain::Span;

    /// The agreeing and the differing nodes. Zero is a replica that gives no checksum.
    fn verdict(sums: [u32; 3]) -> [Vec<u64>; 2] {
        let founders = [1, 2, 3].map(|node| (NodeId(node), String::new()));
        let places = RangeDescriptor::founding(RangeId(1), Span::all(), &founders).replicas;
        let sum =
            |crc32| if crc32 == 0 { Err(String::new()) } else { Ok(Checksum { crc32, bytes: 1 }) };
        let check = judge(&places, Vec::from(sums.map(sum)));
        let sides: [Vec<NodeId>; 2] = [check.agreeing, check.differing];
        sides.map(|nodes| nodes.iter().map(|node| node.0).collect())
    }

    #[test]
    fn only_a_majority_of_all_voters_outvotes_a_replica() {
        assert_eq!(verdict([7, 7, 7]), [vec![1, 2, 3], vec![]]);
        assert_eq!(verdict([8, 7, 7]), [vec![2, 3], vec![1]]);
        assert_eq!(verdict([7, 0, 7]), [vec![1, 3], vec![]]);
        assert_eq!(verdict([7, 0, 8]), [vec![], vec![1, 3]]);
        assert_eq!(verdict([7, 0, 0]), [Vec::<u64>::new(), vec![]]);
    }
}
