//! Asynchronous commit of a transaction over several ranges: committed when every prewrite is
//! applied, at the highest of their `min_commit`s (`transactions`, commit/async_commit.rs).
//!
//! ```text
//! client   floor ─▶ PrewriteAsync to all ─▶ COMMIT      one round
//! behind                                     └─▶ ConcludeAsync to all ─▶ Release
//! nobody left to do that: who meets an intent asks for all keys, then writes the record
//! ```
//!
//! Only for few keys in few parts, and only where nothing has to be validated (protocol.md, rule 5).

use crate::commit::phases::{Commit, Failure, PART_BYTES_MAX, Part};
use crate::commit::release::{Leftover, Touched, release};
use core_domain::limits::Limit;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvError, Timestamp};
use futures::FutureExt;
use std::sync::atomic::Ordering;
use std::time::Instant;
use transactions::{ASYNC_KEYS_MAX, AsyncPrewrite, RangeRequest};

const PARTS_MAX: usize = 16;

impl Commit {
    /// Decided once: what is prewritten asynchronously stays so when its parts are cut anew.
    pub(crate) fn goes_async(&self, parts: &[Part]) -> bool {
        if self.asynchronous.load(Ordering::Relaxed) {
            return true;
        }
        let keys = self.writes.len() + self.locked.len();
        let bytes: usize = parts.iter().map(|part| part.bytes).sum();
        let nothing_to_validate =
            self.reads.is_empty() || is_planted(PlantedBug::AsyncCommitWhileValidating);
        // Else the catalog, or the next NOTIFY, might have to wait for a range of one table; and what may be committed
        // already must be asked of the primary before it is written once more.
        let goes = nothing_to_validate
            && !self.sent.load(Ordering::Relaxed)
            && !self.prewritten.load(Ordering::Relaxed)
            && !self.primary.is_system()
            // It could not fall back to two phases if the epoch kept advancing.
            && self.context.oracle.catalog_changed() <= Timestamp(self.txn.0)
            && (2..=PARTS_MAX).contains(&parts.len())
            && !self.is_partly_replicated(parts)
            && keys <= Limit::AsyncCommitKeys.of(ASYNC_KEYS_MAX)
            && bytes <= PART_BYTES_MAX;
        self.asynchronous.store(goes, Ordering::Relaxed);
        goes
    }

    pub(crate) async fn commit_async(
        &self,
        parts: Vec<Part>,
        touched: Leftover,
        started: Instant,
    ) -> Result<Timestamp, Failure> {
        let is_starved = self.checks.need_two_phases()
            && started.elapsed() >= self.context.sender.tuning.outcome_timeout;
        let prewritten = match is_starved {
            true => Err(Failure::No(KvError::Aborted { txn: self.txn })),
            false => self.prewrite_async(&parts).await,
        };
        match prewritten {
            Ok(at) => {
                CodeProbe::AsyncCommit.reach();
                self.context.registry.begin_finishing(self.txn, at);
                tokio::spawn(self.clone().finish_async(parts, at, touched));
                Ok(at)
            }
            Err(failure) => {
                let outcome = self.roll_back(failure, &parts).await;
                if outcome.is_ok() {
                    // Others have finished it: nobody concludes it behind the client's back.
                    self.asynchronous.store(false, Ordering::Relaxed);
                }
                outcome
            }
        }
    }

    async fn prewrite_async(&self, parts: &[Part]) -> Result<Timestamp, Failure> {
        let (txn, primary) = (self.txn, &self.primary);
        assert!(
            self.reads.is_empty() || is_planted(PlantedBug::AsyncCommitWhileValidating),
            "rule 5: {txn} commits asynchronously with {} spans to validate",
            self.reads.len()
        );
        assert!(!primary.is_system(), "rule 22: {txn} commits asynchronously at {primary}");
        assert!(
            parts[0].writes.iter().any(|write| write.key == *primary),
            "rule 4: the first part of {txn}, which lists the secondaries, lacks the primary {primary}"
        );
        let floor = self.verified_floor(parts).await.map_err(Failure::No)?;
        let all = self.writes.iter().map(|write| &write.key);
        let all = all.chain(self.locked.iter().map(|locked| &locked.key));
        let secondaries: Vec<Key> = all.filter(|key| **key != self.primary).cloned().collect();
        let mut prewrites = Vec::with_capacity(parts.len());
        for (at, part) in parts.iter().enumerate() {
            let request = RangeRequest::PrewriteAsync(Box::new(AsyncPrewrite {
                txn: self.txn,
                primary: self.primary.clone(),
                floor: floor.at,
                writes: part.writes.clone(),
                locked: part.locked.clone(),
                // The primary is in the first part.
                secondaries: if at == 0 { secondaries.clone() } else { Vec::new() },
            }));
            prewrites
                .push(self.send_prewrite(part, floor.wrap(self.with_locks(part, request))).boxed());
        }
        // All at once, or it would be several rounds: together they are no larger than one entry.
        let answers = futures::future::join_all(prewrites).await;
        // Of the answers alone, which are what lies on disk: whoever recovers the transaction finds the
        // same. Intents of an earlier attempt keep the floor that they were prewritten with.
        let none = Timestamp::ZERO;
        answers.into_iter().try_fold(none, |highest, answer| Ok(highest.max(answer?.min_commit())))
    }

    /// Behind the client's back: versions instead of intents, and records that say so.
    async fn finish_async(self, parts: Vec<Part>, commit: Timestamp, mut touched: Leftover) {
        let txn = self.txn;
        let concluding = parts.iter().map(|part| {
            let conclude = |keys| RangeRequest::ConcludeAsync { txn, commit, keys };
            self.context.sender.tell_ranges(part.keys(), conclude).boxed()
        });
        let mut is_concluded = true;
        for concluded in futures::future::join_all(concluding).await {
            if let Err(error) = concluded {
                tracing::info!(%txn, %error, "failed to resolve a committed transaction's intents: later readers will resolve them");
                is_concluded = false;
            }
        }
        if is_concluded {
            // With it went all that it held there.
            let was_told = |at: &Touched| {
                let mut told = parts.iter().map(|part| &part.descriptor);
                told.any(|told| told.generation == at.generation && told.span.contains(&at.key))
            };
            touched.touched.retain(|at| !was_told(at));
        }
        release(&self.context, self.txn, touched).await;
        self.context.registry.end_finishing(self.txn);
    }
}
