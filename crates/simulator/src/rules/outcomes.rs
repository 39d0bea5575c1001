//! A transaction has one outcome and one timestamp everywhere (rule 4). Its commit is checked when it is decided.
//!
//! An applied version or record decides a commit. So does the coordinator of an asynchronous one, once all its intents are applied. Any
//! word of a rollback is final.

use super::coordinators::Commit;
use super::model::{Broken, Checked, Model, Txn, Version, rule};
use super::reads::shown;
use core_domain::facts::Moment;
use core_domain::{Key, Span, Timestamp, TxnId, TxnStatus};
use query::facts::CommitKind;
use std::collections::BTreeMap;
use transactions::Outcome;

impl Model {
    /// A message states the outcome of `id`.
    pub fn witness(&mut self, id: TxnId, outcome: Outcome, witness: &'static str) -> Checked {
        let txn = self.txn(id);
        let has_grounds =
            outcome == Outcome::RolledBack || txn.outcome.is_some() || txn.secondaries.is_some();
        rule!(4, has_grounds, "{id} is {outcome:?} by {witness}, but no range has decided that");
        self.decide(id, outcome, witness)
    }

    pub fn witness_status(
        &mut self,
        id: TxnId,
        status: TxnStatus,
        witness: &'static str,
    ) -> Checked {
        match status {
            TxnStatus::Committed(at) => self.witness(id, Outcome::Committed(at), witness),
            TxnStatus::RolledBack => self.witness(id, Outcome::RolledBack, witness),
            TxnStatus::InProgress | TxnStatus::Unknown => Ok(()),
        }
    }

    pub fn decide(&mut self, id: TxnId, outcome: Outcome, witness: &'static str) -> Checked {
        let Some((known, first)) = self.txn(id).outcome else {
            self.txn(id).outcome = Some((outcome, witness));
            tracing::trace!("{id} is {outcome:?} by {witness}");
            return match outcome {
                Outcome::Committed(at) => self.commit(id, at),
                Outcome::RolledBack => Ok(()),
            };
        };
        let agrees = match (known, outcome) {
            _ if known == outcome => true,
            // The commit that finishes a prepared transaction leaves records of it, with its own timestamp.
            (Outcome::Committed(_), Outcome::Committed(_)) => {
                self.was_prepared(id) && !self.is_prepared(id)
            }
            // A late request finds no record. `log.rs` checks that this loses no write.
            (Outcome::Committed(_), Outcome::RolledBack) => self.is_forgotten(id),
            (Outcome::RolledBack, _) => false,
        };
        rule!(4, agrees, "{id} is {outcome:?} by {witness}, but {known:?} by {first}");
        Ok(())
    }

    fn commit(&mut self, id: TxnId, at: Timestamp) -> Checked {
        let asked = self
            .client_of(id)
            .and_then(|it| Some((it.commit.clone()?, it.verified.values().min().copied())));
        let Some((commit, verified)) = asked else {
            return Err(Broken {
                rule: 4,
                message: format!("{id} commits at {at} without a COMMIT"),
            });
        };
        let txn = &self.txns[&id];
        self.check_above_reads(id, "commits", &txn.writes, at)?;
        self.timestamps.check_commit(id, at, commit.floor_after)?;
        check_writes(id, txn, &commit)?;
        check_first_phase(id, txn, &commit, at)?;
        check_all_validated(id, txn, &commit, at)?;
        self.prove_locks(id, &commit)?;
        commit.reads.iter().try_for_each(|read| self.validate(id, read, at))?;
        if let Some(verified) = verified {
            self.timestamps.rely_on_epoch("a commit", verified, at)?;
        }
        let decided = Moment::now();
        for (key, value) in &self.txns[&id].writes {
            let version = Version { commit: at, txn: id, value: value.clone(), decided };
            self.versions.entry(key.clone()).or_default().push(version);
        }
        Ok(())
    }
}

/// The ranges have exactly what SQL has written.
fn check_writes(id: TxnId, txn: &Txn, commit: &Commit) -> Checked {
    let mut asked: BTreeMap<_, _> = txn.sent.iter().map(|(key, (_, value))| (key, value)).collect();
    asked.extend(&commit.writes);
    for (&key, &value) in &asked {
        rule!(
            4,
            txn.writes.get(key) == Some(value),
            "{id} commits without its write of {key} as {}",
            shown(value.as_deref())
        );
    }
    for key in txn.writes.keys() {
        let is_prepared_record = commit.kind != CommitKind::Plain && key.is_system();
        rule!(
            4,
            asked.contains_key(key) || is_prepared_record,
            "{id} commits {key}, which it has not written"
        );
    }
    Ok(())
}

/// The commit keeps what its intents have promised to readers, and recovery would come to the same result.
fn check_first_phase(id: TxnId, txn: &Txn, commit: &Commit, at: Timestamp) -> Checked {
    let pushed = txn.pushed_above;
    rule!(5, at > pushed, "{id} commits at {at}, but was pushed above {pushed}");
    let lowest =
        txn.prewritten.values().chain(txn.uncommitted.values()).max().copied().unwrap_or_default();
    rule!(1, at >= lowest, "{id} commits at {at}, below its own write at {lowest}");
    if let Some(secondaries) = &txn.secondaries {
        rule!(
            4,
            at == lowest,
            "{id} commits asynchronously at {at}, but recovery would find {lowest}"
        );
        let is_complete = secondaries.len() + 1 == txn.prewritten.len()
            && secondaries.iter().all(|key| txn.prewritten.contains_key(key));
        rule!(
            4,
            is_complete,
            "{id} lists {secondaries:?}, but has prewritten {:?}",
            txn.prewritten.keys()
        );
    }
    for key in commit.locks.iter().map(|lock| &lock.key).filter(|_| !txn.prewritten.is_empty()) {
        let is_guarded = txn.prewritten.contains_key(key) || txn.uncommitted.contains_key(key);
        rule!(3, is_guarded, "{id} commits in two phases without an intent on the locked {key}");
    }
    for key in txn.uncommitted.keys() {
        let is_prepared = txn.prepared_spans.iter().any(|span| span.contains(key));
        rule!(1, is_prepared, "the large {id} commits, but is still open at {key}");
    }
    Ok(())
}

/// Every read was validated, whether or not a write has raced with it.
fn check_all_validated(id: TxnId, txn: &Txn, commit: &Commit, at: Timestamp) -> Checked {
    let validated = txn.validated.iter().filter(|(_, upto)| upto.is_none_or(|upto| upto >= at));
    let validated: Vec<&Span> = validated.map(|(span, _)| span).collect();
    match commit.reads.iter().find_map(|read| first_gap(&read.span, &validated)) {
        Some(key) => Err(Broken {
            rule: 5,
            message: format!("{id} commits at {at} without validating its read of {key}"),
        }),
        None => Ok(()),
    }
}

/// The first key of `span` that lies in none of `covers`.
fn first_gap<'a>(span: &'a Span, covers: &[&'a Span]) -> Option<&'a Key> {
    let mut key = &span.start;
    while span.contains(key) {
        match covers.iter().find(|cover| cover.contains(key)) {
            Some(cover) if cover.end.is_empty() => return None,
            Some(cover) => key = &cover.end,
            None => return Some(key),
        }
    }
    None
}
