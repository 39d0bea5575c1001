//! The leader's part in a split. It does without its lease until the outcome is known (protocol.md, rule 9).

use super::Replica;
use crate::boundary::BoundaryCommand;
use crate::command::{Applied, Body, Command};
use crate::descriptor::RangeDescriptor;
use crate::error::{ReplicationError, Result};
use core_domain::probes::CodeProbe;
use core_domain::{Generation, Key, RangeId};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use tokio::sync::oneshot;

impl Replica {
    /// Splits the range at `at`; the right half is `right`. Answers once the split is applied here.
    ///
    /// The other replicas may apply it, and elect a leader of the right half, while it still waits to be
    /// applied here. Reads are confirmed until then, which waits for what is committed (protocol.md, rule 9).
    pub async fn split(self: &Arc<Self>, at: Key, right: RangeId) -> Result<Applied> {
        self.split_at_generation(self.descriptor().generation, at, right, None).await
    }

    /// As [`split`](Self::split), but refused under any other `generation`. The new boundary has `owners` (`boundary.rs`), or else its own key.
    pub async fn split_at_generation(
        self: &Arc<Self>,
        generation: Generation,
        at: Key,
        right: RangeId,
        owners: Option<Vec<Key>>,
    ) -> Result<Applied> {
        let descriptor = self.descriptor();
        // A range keeps records beside the two keys after its first.
        let holds_records =
            |half: &RangeDescriptor| half.span.contains(&half.span.start.next().next());
        if descriptor.generation == generation
            && let Some((left, right)) = descriptor.split(&at, right)
            && !(holds_records(&left) && holds_records(&right))
        {
            return Err(ReplicationError::Refused(format!(
                "{at} is too near a boundary of {}",
                self.range
            )));
        }
        let body = match owners {
            None => Body::Split { at, right },
            Some(owners) => Body::Boundary(Box::new(BoundaryCommand::Split { at, right, owners })),
        };
        let _moving = self.moving.lock().await;
        self.refuse_frozen()?;
        let _no_guests = self.guests.write().await;
        let term = self.mirror.term.load(Ordering::Acquire);
        if term == 0 {
            return Err(self.not_leader());
        }
        let before = self.mirror.leaseless_term.swap(term, Ordering::AcqRel);
        CodeProbe::SplitProposed.reach();
        let (is_decided, decision) = oneshot::channel();
        tokio::spawn(self.clone().regain_lease(term, decision));
        // In this term or not at all: another leader would not know of it.
        let applied = self.propose(&Command { range: self.range, generation, term, body }).await;
        let certain = applied.as_ref().map_or_else(|error| error.is_not_applied(), |_| true);
        if certain {
            self.mirror.leaseless_term.store(before, Ordering::Release);
            // The task is gone only if the node is shutting down.
            _ = is_decided.send(());
        }
        // They have the right half once they apply it, and it needs a leader.
        self.hurry_followers();
        applied
    }

    /// Gives the lease of `term` back after a split that was cancelled, or whose outcome is unknown. Without it the leader
    /// would close no timestamp for the rest of the term, which stops follower reads and garbage collection.
    async fn regain_lease(self: Arc<Self>, term: u64, decision: oneshot::Receiver<()>) {
        if decision.await.is_ok() {
            return;
        }
        loop {
            let moving = self.moving.lock().await;
            let transfer_term = self.mirror.transfer_term.load(Ordering::Acquire);
            let is_leaseless = self.mirror.leaseless_term.load(Ordering::Acquire) == term;
            if !is_leaseless || transfer_term == term || self.leadership().term() != Some(term) {
                return;
            }
            // Once a later entry is applied here, so is the split, or it never will be.
            let generation = self.descriptor().generation;
            let later = Command { range: self.range, generation, term, body: Body::Noop };
            if self.propose(&later).await.is_ok() {
                return self.mirror.leaseless_term.store(transfer_term, Ordering::Release);
            }
            drop(moving);
            tokio::time::sleep(self.tuning.heartbeat_interval).await;
        }
    }
}
