//! Frees the space of large transactions that will never commit, in the ranges that this node leads.
//!
//! It goes by the ranges' stored records alone, so it also finds what an earlier leader or release has left. The waits here only
//! spare a live transaction its abort: one that is rolled back fails at its commit.

use crate::intents::resolver::IntentResolver;
use core_domain::blocking::spawn_blocking;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::Tracker;
use core_domain::version::Feature;
use core_domain::{KvError, KvResult, RangeId, Timestamp, TxnId};
use replication::Replica;
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use transactions::{Group, Leftovers, RangeError, kv_error};

const INTERVAL: Duration = Duration::from_secs(5);
/// In so many rounds in a row no node must run a transaction. Its node may only be paused, and its versions block no request.
const ORPHAN_ROUNDS_MIN: u32 = 4;

/// What one round tells the next.
#[derive(Default)]
struct Findings {
    /// Ranges without leftovers, as of this count of writes.
    clean: BTreeMap<RangeId, u64>,
    /// For how many rounds no node has run each open transaction.
    orphan_rounds: BTreeMap<TxnId, u32>,
}

pub(super) async fn run(resolver: Weak<IntentResolver>, tracker: Tracker) {
    let mut last = Findings::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(resolver) = resolver.upgrade() else { return };
        if !resolver.sender.transport.cluster_version().allows(Feature::SweptRecords)
            || is_planted(PlantedBug::DeadWritersVersionsStay)
        {
            continue;
        }
        let mut round =
            Round { resolver: &resolver, tracker: &tracker, last, found: Findings::default() };
        if let Err(error) = tracker.attempt(round.sweep_all()).await {
            tracing::debug!(%error, "failed to remove abandoned writes: will retry");
        }
        last = round.found;
    }
}

struct Round<'a> {
    resolver: &'a IntentResolver,
    tracker: &'a Tracker,
    last: Findings,
    found: Findings,
}

impl Round<'_> {
    /// A range that fails does not keep the others from their turn.
    async fn sweep_all(&mut self) -> KvResult<()> {
        let mut outcome = Ok(());
        for replica in self.resolver.sender.store.led_here() {
            let range = replica.range();
            match self.sweep(replica).await {
                Ok(()) | Err(RangeError::WrongRange { .. } | RangeError::NotLeader { .. }) => {}
                Err(error) => outcome = Err(kv_error(range, error)),
            }
        }
        outcome
    }

    async fn sweep(&mut self, replica: Arc<Replica>) -> Result<(), RangeError> {
        let Leftovers { open, committing, rolled_back } = self.leftovers(&replica).await?;
        let mut orphans = Vec::new();
        for txn in open {
            if self.orphan_rounds(txn).await >= ORPHAN_ROUNDS_MIN {
                orphans.push(txn);
            }
        }
        if !orphans.is_empty() || !rolled_back.is_empty() {
            let (evaluator, group): (_, Arc<dyn Group>) =
                (self.resolver.sender.evaluator(), replica);
            evaluator.clear_leftovers(&group, orphans, rolled_back, self.tracker).await?;
        }
        for intent in committing {
            if self.orphan_rounds(intent.txn).await >= ORPHAN_ROUNDS_MIN {
                self.resolver.clear_intents(vec![intent], 0).await?;
            }
        }
        Ok(())
    }

    async fn leftovers(&mut self, replica: &Replica) -> KvResult<Leftovers> {
        let (range, writes) = (replica.range(), replica.write_count());
        let mut leftovers = Leftovers::default();
        if self.last.clean.get(&range) != Some(&writes) {
            let (engine, descriptor) =
                (self.resolver.sender.store.engine().clone(), replica.descriptor());
            let read = spawn_blocking(move || Leftovers::read(&*engine, &descriptor.span.start));
            leftovers = read.await.map_err(|error| KvError::Internal(error.to_string()))??;
        }
        if leftovers.is_empty() {
            self.found.clean.insert(range, writes);
        }
        Ok(leftovers)
    }

    async fn orphan_rounds(&mut self, txn: TxnId) -> u32 {
        if let Some(rounds) = self.found.orphan_rounds.get(&txn) {
            return *rounds;
        }
        // A node answers for a commit with an unknown outcome for as long as it runs.
        let is_expired = Timestamp(txn.0) < self.resolver.sender.evaluator().marks().records;
        // No node can ask an edge node, so only heartbeats show that its transaction lives.
        let is_heard = self.resolver.sender.evaluator().hears_from(txn);
        let is_orphan = is_expired || (!is_heard && self.resolver.is_orphan(txn).await);
        let rounds =
            if is_orphan { self.last.orphan_rounds.get(&txn).unwrap_or(&0) + 1 } else { 0 };
        self.found.orphan_rounds.insert(txn, rounds);
        rounds
    }
}
