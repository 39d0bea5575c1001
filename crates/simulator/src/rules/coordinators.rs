//! What SQL has asked of each transaction, and what it was told.

use super::model::{Checked, Model};
use core_domain::facts::Moment;
use core_domain::prepared::Verdict;
use core_domain::{
    CommitReceipt, Key, KvError, KvResult, LockMode, ReadSpan, Timestamp, TxnId, TxnStatus, Value,
};
use query::facts::{CommitKind, CommitRequest, TxnFact};
use std::collections::BTreeMap;
use std::mem::take;
use std::rc::Rc;
use transactions::{LockedKey, Outcome};

/// A transaction, as its coordinator's caller knows it.
#[derive(Default)]
pub struct Client {
    pub commit: Option<Rc<Commit>>,
    /// Up to where each commit check has passed.
    pub verified: BTreeMap<Moment, Timestamp>,
    reads: Vec<ReadSpan>,
    grants: BTreeMap<Key, (LockMode, Moment)>,
    standalone_since: Option<Moment>,
    /// What COMMIT PREPARED must write.
    prepared_writes: BTreeMap<Key, Option<Value>>,
}

pub struct Commit {
    pub kind: CommitKind,
    pub began: Moment,
    /// Its timestamp must be allocated after this.
    pub floor_after: Moment,
    pub writes: BTreeMap<Key, Option<Value>>,
    pub reads: Vec<ReadSpan>,
    pub locks: Vec<LockedKey>,
    /// The last grant of each key.
    pub grants: BTreeMap<Key, (LockMode, Moment)>,
}

impl Model {
    pub fn on_txn_fact(&mut self, virtual_id: TxnId, fact: TxnFact<'_>) -> Checked {
        let client = self.clients.entry(virtual_id).or_default();
        match fact {
            TxnFact::Snapshot { asked, at } => {
                self.timestamps.check_fresh("a strong snapshot", at, asked)?
            }
            TxnFact::Standalone => {
                client.standalone_since.get_or_insert_with(Moment::now);
            }
            TxnFact::Read { span, at } => {
                client.reads.push(ReadSpan { span, since: at.unwrap_or(self.timestamps.allocated) })
            }
            TxnFact::Locked { mode: LockMode::Unchanged, .. } => {}
            TxnFact::Locked { key, mode } => {
                client.grants.insert(key.clone(), (mode, Moment::now()));
            }
            TxnFact::Verified { check, at } => {
                let verified = client.verified.entry(check).or_default();
                *verified = at.max(*verified);
            }
            TxnFact::Committing(request) => self.begin_commit(virtual_id, request),
            TxnFact::Identified(id) => self.txn(id).client = Some(virtual_id),
            TxnFact::Ended(id, result) => self.end_commit(virtual_id, id, result)?,
        }
        Ok(())
    }

    /// A transaction without writes leaves no record, so its status may be anything once its coordinator has restarted.
    pub fn on_status(&mut self, id: TxnId, status: TxnStatus) -> Checked {
        match self.client_of(id).and_then(|client| client.commit.as_ref()) {
            Some(commit) if self.has_writes(id, commit) => {
                self.witness_status(id, status, "txid_status")
            }
            _ => Ok(()),
        }
    }

    pub fn client_of(&self, id: TxnId) -> Option<&Client> {
        self.clients.get(&self.txns.get(&id)?.client?)
    }

    fn has_writes(&self, id: TxnId, commit: &Commit) -> bool {
        commit.kind != CommitKind::Plain
            || !commit.writes.is_empty()
            || self.txns.get(&id).is_some_and(|txn| !txn.sent.is_empty())
    }

    fn begin_commit(
        &mut self,
        virtual_id: TxnId,
        CommitRequest { kind, writes, mut locks }: CommitRequest,
    ) {
        let mut writes = match kind {
            CommitKind::Plain | CommitKind::Prepare => writes.into_iter().collect(),
            CommitKind::Finish(prepared, Verdict::Commit) => {
                self.client_of(prepared).map(|it| it.prepared_writes.clone()).unwrap_or_default()
            }
            CommitKind::Finish(_, Verdict::Rollback) => BTreeMap::new(),
        };
        locks.retain(|lock| {
            !lock.key.is_advisory() && (kind == CommitKind::Plain || !lock.key.is_system())
        });
        let (client, began) = (self.clients.entry(virtual_id).or_default(), Moment::now());
        if kind != CommitKind::Plain && writes.is_empty() {
            client.reads.clear();
        }
        if kind == CommitKind::Prepare {
            client.prepared_writes = take(&mut writes);
        }
        let (reads, grants) = (take(&mut client.reads), take(&mut client.grants));
        let floor_after = client.standalone_since.unwrap_or(began);
        client.commit =
            Some(Rc::new(Commit { kind, began, floor_after, writes, reads, locks, grants }));
    }

    fn end_commit(
        &mut self,
        virtual_id: TxnId,
        id: TxnId,
        result: &KvResult<CommitReceipt>,
    ) -> Checked {
        const WITNESS: &str = "the answer to COMMIT";
        let client = self.clients.entry(virtual_id).or_default();
        let Some(commit) = client.commit.clone() else { return Ok(()) };
        match result {
            Ok(_) if !self.has_writes(id, &commit) => self.prove_locks(id, &commit),
            Ok(receipt) => {
                self.timestamps.acknowledged.raise(receipt.timestamp);
                self.witness(id, Outcome::Committed(receipt.timestamp), WITNESS)
            }
            Err(KvError::OutcomeUnknown { .. }) => Ok(()),
            Err(_) => self.witness(id, Outcome::RolledBack, WITNESS),
        }
    }
}
