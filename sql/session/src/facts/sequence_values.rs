//! `nextval` and `setval` in a session, and the proof at commit that no sequence has restarted under its transaction.
//!
//! A block of values is good up to a schema epoch (`exec/sequence.rs`). Most statements learn the current epoch with their
//! snapshot. A query that keeps an earlier snapshot, or reads at a replica, allocates a timestamp before its first value.
//! A write under a kept snapshot leaves that to its commit, which then fails after another session's `setval` too.
//!
//! In PostgreSQL a restart waits for the transactions that have taken a value. Here it does not, and their commits fail.
//! A prepared transaction can no longer fail, so the restart does.

use super::facts::Facts;
use super::{Session, SessionCore};
use crate::locks::prepared;
use crate::server::Server;
use async_trait::async_trait;
use catalog::keys::SequenceState;
use catalog::{Oid, SequenceDescriptor};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{
    CommitCheck, ConsistencyLevel, KvError, KvResult, KvTransaction, Timestamp, TxnId,
};
use executor::sequence::resets::{self, Reset};
use executor::sequence::{Origin, Taken};
use sql_base::SqlResult;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

/// Two commits that each restart a sequence which the other has used would wait for each other.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(10);

/// What the running transaction has to do with sequences.
#[derive(Default)]
pub(crate) struct SequenceUse {
    /// Of the first value that it took from each sequence's blocks.
    origins: Vec<(Oid, Origin)>,
    pub is_provisional: bool,
}

impl SequenceUse {
    pub(super) fn sequences(&self) -> impl Iterator<Item = Oid> {
        self.origins.iter().map(|(oid, _)| *oid)
    }
}

impl Facts {
    pub(super) fn next_value(&self, sequence: &Arc<SequenceDescriptor>) -> SqlResult<i64> {
        let sequences = &self.server.sequences;
        let value = if self.changed_sequences.contains(&sequence.oid) {
            self.wait_for(sequences.next_within(&*self.txn, sequence))?
        } else if let Some(taken) = self.take_from_block(sequence)? {
            self.core.note_origin(sequence.oid, taken);
            taken.value
        } else {
            self.wait_for(sequences.next_within(&*self.txn, sequence))?
        };
        self.core.note_nextval(sequence.oid, value);
        Ok(value)
    }

    /// `None` if the sequence exists only in this transaction.
    fn take_from_block(&self, sequence: &Arc<SequenceDescriptor>) -> SqlResult<Option<Taken>> {
        let is_provisional = self.core.sequence_use.lock().is_provisional;
        let is_proved_at_commit = self.core.statement_writes.load(Ordering::Acquire)
            && self.txn.options().isolation.keeps_snapshot();
        if !is_provisional && !is_proved_at_commit && sequence.storage.is_none() {
            self.learn_epoch()?;
        }
        let sequences = &self.server.sequences;
        match self.core.take_value(sequences, sequence) {
            Some(taken) => Ok(Some(taken)),
            None => self.wait_for(sequences.next(sequence, is_provisional)),
        }
    }

    /// Makes sure that this node has got a timestamp since the client's statement began.
    fn learn_epoch(&self) -> SqlResult<()> {
        if self.core.knows_epoch.load(Ordering::Acquire) {
            return Ok(());
        }
        let has_new_snapshot = self.snapshot.is_some()
            && !(self.in_block && self.txn.options().isolation.keeps_snapshot())
            && self.txn.statement().guarantee.served == ConsistencyLevel::Strong;
        if !has_new_snapshot {
            self.wait_for(async { Ok(self.server.kv.now().await?) })?;
        }
        self.core.knows_epoch.store(true, Ordering::Release);
        Ok(())
    }

    pub(super) fn set_value(
        &self,
        sequence: &Arc<SequenceDescriptor>,
        state: SequenceState,
    ) -> SqlResult<()> {
        let is_own = self.changed_sequences.contains(&sequence.oid);
        let reset = if is_own { Reset::Restart } else { Reset::Setval };
        self.wait_for(async {
            self.server.sequences.set(&*self.txn, sequence, state, is_own, reset).await?;
            if !is_own {
                self.core.note_own_setval(sequence.oid);
                self.server.forget_numbers(&[sequence.oid]).await;
            }
            Ok(())
        })
    }
}

impl SessionCore {
    pub(super) fn note_origin(&self, sequence: Oid, taken: Taken) {
        let origins = &mut self.sequence_use.lock().origins;
        if origins.iter().all(|(known, _)| *known != sequence) {
            origins.push((sequence, taken.origin));
        }
    }

    fn note_own_setval(&self, sequence: Oid) {
        let origins = &mut self.sequence_use.lock().origins;
        if let Some((_, origin)) = origins.iter_mut().find(|(known, _)| *known == sequence) {
            origin.resets.all += 1;
        }
    }
}

impl Session {
    /// Has the commit of `txn` verify the sequences whose values it may have written.
    pub(super) fn check_sequences_at_commit(&self, txn: &dyn KvTransaction) {
        if !self.txn.at_commit.changed_sequences.is_empty() {
            // A sequence that this transaction has created has no other users.
            let committed = self.server.catalog.peek();
            let is_old =
                |oid: &Oid| committed.as_ref().is_none_or(|own| own.sequence(*oid).is_some());
            let changed = self.txn.at_commit.changed_sequences.iter().copied();
            let sequences: Vec<Oid> = changed.filter(is_old).collect();
            if !sequences.is_empty() {
                let server = self.server.clone();
                txn.check_at_commit(Arc::new(RestartCheck { server, txn: txn.id(), sequences }));
            }
        }
        let mut origins = std::mem::take(&mut self.core.sequence_use.lock().origins);
        origins.retain(|(oid, _)| !self.txn.at_commit.changed_sequences.contains(oid));
        if !origins.is_empty()
            && txn.summary().has_writes
            && !is_planted(PlantedBug::SequenceBlocksOutliveRestarts)
        {
            let server = self.server.clone();
            let counts_setval = txn.options().isolation.keeps_snapshot();
            let check = SequenceCheck { server, txn: txn.id(), origins, counts_setval };
            txn.check_at_commit(Arc::new(check));
        }
    }
}

struct SequenceCheck {
    server: Arc<Server>,
    txn: TxnId,
    origins: Vec<(Oid, Origin)>,
    /// The values may have been taken after a `setval` of which this node had not heard.
    counts_setval: bool,
}

impl SequenceCheck {
    fn restarted(&self, oid: Oid) -> KvError {
        let catalog = self.server.catalog.peek();
        let name = catalog.as_ref().and_then(|catalog| catalog.sequence(oid));
        let name = name.map_or_else(|| oid.to_string(), |sequence| sequence.name.clone());
        KvError::CheckFailed {
            cause: "due to a concurrent sequence restart".into(),
            detail: format!(
                "Sequence \"{name}\" was restarted after this transaction took a value from it."
            ),
        }
    }
}

#[async_trait]
impl CommitCheck for SequenceCheck {
    async fn verify(&self, _: Timestamp) -> KvResult<()> {
        let (epoch, aborted) =
            (self.server.kv.catalog_changed(), || KvError::Aborted { txn: self.txn });
        for (oid, origin) in self.origins.iter().filter(|(_, origin)| origin.epoch < epoch) {
            let read = tokio::time::timeout(CHECK_WAIT_MAX, resets::read(&*self.server.kv, *oid));
            let (now, then) = (read.await.map_err(|_| aborted())??, origin.resets);
            if now.restarts > then.restarts || self.counts_setval && now.all > then.all {
                return Err(self.restarted(*oid));
            }
        }
        Ok(())
    }
}

/// No prepared transaction may have taken a value of the `sequences` that a transaction changes.
struct RestartCheck {
    server: Arc<Server>,
    txn: TxnId,
    sequences: Vec<Oid>,
}

#[async_trait]
impl CommitCheck for RestartCheck {
    async fn verify(&self, _: Timestamp) -> KvResult<()> {
        let listed = tokio::time::timeout(CHECK_WAIT_MAX, prepared::list(&*self.server.kv)).await;
        let Ok(Ok(listed)) = listed else { return Err(KvError::Aborted { txn: self.txn }) };
        match listed
            .iter()
            .find(|own| own.tables.iter().any(|(oid, _)| self.sequences.contains(oid)))
        {
            Some(user) => Err(KvError::CheckFailed {
                cause: "due to a prepared transaction".into(),
                detail: format!(
                    "Transaction \"{}\" has taken a value from a sequence that this one changes.",
                    user.name
                ),
            }),
            None => Ok(()),
        }
    }
}
