//! Proves at commit that no sequence has restarted under the transaction. `facts/sequence_values.rs` has the rules.

use crate::server::Server;
use crate::state::Session;
use async_trait::async_trait;
use catalog::Oid;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{CommitCheck, KvError, KvResult, KvTransaction, Timestamp, TxnId};
use executor::sequence::{Origin, resets};
use locks::prepared;
use std::sync::Arc;
use std::time::Duration;

/// Two commits that each restart a sequence which the other has used would wait for each other.
const CHECK_WAIT_MAX: Duration = Duration::from_secs(10);

/// Has the commit of `txn` verify the sequences whose values it may have written.
pub(super) fn check_sequences_at_commit(session: &Session, txn: &dyn KvTransaction) {
    if !session.txn.at_commit.changed_sequences.is_empty() {
        // A sequence that this transaction has created has no other users.
        let committed = session.server.catalog.peek();
        let is_old = |oid: &Oid| committed.as_ref().is_none_or(|own| own.sequence(*oid).is_some());
        let changed = session.txn.at_commit.changed_sequences.iter().copied();
        let sequences: Vec<Oid> = changed.filter(is_old).collect();
        if !sequences.is_empty() {
            let server = session.server.clone();
            txn.check_at_commit(Arc::new(RestartCheck { server, txn: txn.id(), sequences }));
        }
    }
    let mut origins = std::mem::take(&mut session.core.sequence_use.lock().origins);
    origins.retain(|(oid, _)| !session.txn.at_commit.changed_sequences.contains(oid));
    if !origins.is_empty()
        && txn.summary().has_writes
        && !is_planted(PlantedBug::SequenceBlocksOutliveRestarts)
    {
        let server = session.server.clone();
        let counts_setval = txn.options().isolation.keeps_snapshot();
        let check = SequenceCheck { server, txn: txn.id(), origins, counts_setval };
        txn.check_at_commit(Arc::new(check));
    }
}

struct SequenceCheck {
    pub server: Arc<Server>,
    pub txn: TxnId,
    pub origins: Vec<(Oid, Origin)>,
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
    pub server: Arc<Server>,
    pub txn: TxnId,
    pub sequences: Vec<Oid>,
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
