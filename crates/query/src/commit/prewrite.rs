//! The first phase of a commit over several ranges: sends each part's prewrite, and clears the intents in its way.

use crate::commit::phases::{Commit, Failure, PART_BYTES_MAX, PARTS_AT_ONCE, Part};
use crate::routing::by_key::RANGES_AT_ONCE;
use crate::routing::sender::surprise;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{KvError, Timestamp};
use futures::{FutureExt, StreamExt};
use replication::SYSTEM_RANGE;
use std::time::{Duration, Instant};
use transactions::{RangeError, RangeRequest, RangeResponse, TXN_EXPIRY, kv_error};

/// After a lost lock, two commits can each wait for the other's intent, and no detector sees that. Abandoned intents go sooner.
const INTENT_WAIT_MAX: Duration = TXN_EXPIRY.saturating_mul(2);

/// No lock has ordered a commit that takes its locks late, so it waits only for intents that are about to be resolved.
const LATE_LOCK_ATTEMPTS_MAX: u32 = 3;

/// When prewritten parts may commit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Prewritten {
    /// At this timestamp or above.
    From(Timestamp),
    /// The same, and the oracle allocated this one after all their keys were locked.
    At(Timestamp),
}

impl Prewritten {
    pub fn min_commit(self) -> Timestamp {
        let (Self::From(min_commit) | Self::At(min_commit)) = self;
        min_commit
    }

    /// Of both parts together. A part without a timestamp may have got its locks after the other's was allocated.
    fn and(self, other: Self) -> Self {
        match (self, other) {
            (Self::At(_), _) if is_planted(PlantedBug::FirstLeadersTimestampIsTaken) => self,
            (Self::At(one), Self::At(other)) => Self::At(one.max(other)),
            _ => Self::From(self.min_commit().max(other.min_commit())),
        }
    }
}

impl Commit {
    /// Whether the leaders should allocate the commit timestamp. A schema change and a quorum each need a request of their own.
    pub(crate) fn leaders_allocate(&self) -> bool {
        let sender = &self.context.sender;
        sender.is_led_elsewhere(SYSTEM_RANGE) && !self.by_quorum && !self.primary.is_system()
    }

    pub(crate) async fn prewrite(
        &self,
        parts: &[Part],
        with_timestamp: bool,
    ) -> Result<Prewritten, Failure> {
        let mut requests = Vec::with_capacity(parts.len());
        for part in parts {
            requests.push(self.prewrite_part(part, with_timestamp).boxed());
        }
        let is_small = parts.iter().map(|part| part.bytes).sum::<usize>() <= PART_BYTES_MAX;
        let at_once = if is_small { RANGES_AT_ONCE } else { PARTS_AT_ONCE };
        // Every answer is awaited, so that no prewrite is under way during a rollback.
        let answers: Vec<_> = futures::stream::iter(requests).buffered(at_once).collect().await;
        let answers = answers.into_iter().collect::<Result<Vec<Prewritten>, Failure>>()?;
        let all = answers.into_iter().reduce(Prewritten::and);
        CodeProbe::TimestampCameWithPrewrites.reach_if(matches!(all, Some(Prewritten::At(_))));
        Ok(all.unwrap_or(Prewritten::From(Timestamp::ZERO)))
    }

    async fn prewrite_part(
        &self,
        part: &Part,
        with_timestamp: bool,
    ) -> Result<Prewritten, Failure> {
        let request = RangeRequest::Prewrite {
            txn: self.txn,
            primary: self.primary.clone(),
            writes: part.writes.clone(),
            locked: part.locked.clone(),
        };
        let mut request = self.with_locks(part, request);
        if with_timestamp {
            request = RangeRequest::WithTimestamp(Box::new(request));
        }
        self.send_prewrite(part, request).await
    }

    pub(crate) async fn send_prewrite(
        &self,
        part: &Part,
        request: RangeRequest,
    ) -> Result<Prewritten, Failure> {
        let (mut attempt, mut blocked_since) = (0, None);
        loop {
            match self.context.sender.send(&part.descriptor, request.clone()).await {
                Ok((RangeResponse::Prewritten { min_commit }, _)) => {
                    return Ok(Prewritten::From(min_commit));
                }
                Ok((RangeResponse::Drawn { first, catalog }, _)) => {
                    self.context.oracle.adopt(first, catalog);
                    return Ok(Prewritten::At(first));
                }
                Ok((other, _)) => return Err(Failure::No(surprise("a prewrite", &other))),
                Err(RangeError::WrongRange { .. }) => return Err(Failure::Moved),
                Err(RangeError::EpochAdvanced) => return Err(self.checks.note_refusal()),
                Err(RangeError::Intents(foreign)) => {
                    let waited = blocked_since.get_or_insert_with(Instant::now).elapsed();
                    let gives_up = waited > INTENT_WAIT_MAX
                        || self.late_locks.is_some() && attempt == LATE_LOCK_ATTEMPTS_MAX;
                    if let Some(intent) = foreign.first().filter(|_| gives_up) {
                        let (key, other) = (intent.key.clone(), intent.txn);
                        return Err(Failure::No(KvError::Conflict { key, other }));
                    }
                    let cleared = self.context.resolver.clear_intents(foreign, attempt).await;
                    cleared.map_err(Failure::No)?;
                    attempt += 1;
                }
                Err(error) => return Err(Failure::No(kv_error(part.descriptor.range, error))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::Prewritten::{At, From};
    use super::*;

    #[test]
    fn a_commit_has_its_timestamp_only_if_every_part_has_brought_one() {
        let (low, high) = (Timestamp(1), Timestamp(2));
        assert_eq!([At(low).and(At(high)), At(high).and(At(low))], [At(high); 2]);
        assert_eq!([At(high).and(From(low)), From(low).and(At(high))], [From(high); 2]);
        assert_eq!(At(low).and(From(high)), From(high));
    }
}
