//! What the replicas apply. The first one to apply an entry changes the model, and the others must agree with it (rules 7, 8 and 13).

use super::model::{Broken, Checked, Intent, Model, Rising, rule, within};
use core_domain::facts::Moment;
use core_domain::{Generation, Key, Span, Timestamp, TxnId, Value};
use replication::facts::AppliedEntry;
use replication::{Applied, Body, EngineOp, RangeDescriptor};
use std::collections::BTreeMap;
use std::fmt::Display;
use storage::hidden::{decode_hidden, is_hidden};
use storage::{Cf, keyspace, mvcc};
use transactions::facts::outcome_of_large;
use transactions::{Intents, Marks, Outcome, WriteIntent};

#[derive(Default)]
pub struct RangeLog {
    pub term: Rising<u64>,
    pub spans: BTreeMap<Generation, Span>,
    /// The term and the result of each entry.
    entries: BTreeMap<u64, (u64, Applied)>,
}

/// A transaction, its outcome, and what in an entry states that.
type Decision = (TxnId, Outcome, &'static str);

impl Model {
    pub fn on_applied(
        &mut self,
        AppliedEntry { descriptor, index, term, command, result }: AppliedEntry<'_>,
    ) -> Checked {
        let RangeDescriptor { range, generation, .. } = *descriptor;
        let log = self.logs.entry(range).or_default();
        if let Some((first_term, first_result)) = log.entries.insert(index, (term, result)) {
            rule!(
                13,
                term == first_term,
                "entry {index} of {range} is of term {term}, but was applied as one of term {first_term}"
            );
            rule!(
                7,
                result == first_result,
                "entry {index} of {range} gives {result:?}, but has given {first_result:?}"
            );
            return Ok(());
        }
        log.term.raise(term);
        log.spans.insert(generation, descriptor.span.clone());
        let Some(command) = command.filter(|_| result == Applied::Ok) else { return Ok(()) };
        let is_current = command.generation == generation && [0, term].contains(&command.term);
        rule!(
            8,
            is_current,
            "{range} applies a command of {:?} and term {} in {generation:?} and term {term}",
            command.generation,
            command.term
        );
        match command.body {
            Body::Write { ops } => self.apply(descriptor, &ops),
            Body::Part { versions, ops } => {
                let puts =
                    versions.versions().map(|(key, value)| EngineOp::put(Cf::Data, key, value));
                self.apply(descriptor, &puts.chain(ops).collect::<Vec<_>>())
            }
            Body::Erase { span, threshold } => {
                self.marks.threshold = self.marks.threshold.max(threshold);
                self.erased.push((span, threshold));
                Ok(())
            }
            Body::Split { .. }
            | Body::UpdateDescriptor(_)
            | Body::Noop
            | Body::Checksum(_)
            | Body::Boundary(_) => Ok(()),
        }
    }

    /// An entry is atomic, so a decision in it is judged with all its versions, and its intents with all its decisions.
    pub fn apply(&mut self, descriptor: &RangeDescriptor, ops: &[EngineOp]) -> Checked {
        let mut decisions = Vec::new();
        for op in ops {
            decisions.extend(match (op.cf, &op.value) {
                (Cf::Data, Some(stored)) => self.store_version(descriptor, &op.key, stored)?,
                (Cf::Txn, Some(stored)) => self.store_record(descriptor, &op.key, stored)?,
                _ => None,
            });
        }
        decisions
            .into_iter()
            .try_for_each(|(id, outcome, witness)| self.decide(id, outcome, witness))?;
        for op in ops.iter().filter(|op| op.cf == Cf::Lock) {
            let (key, _) = decoded(keyspace::decode_key(&op.key))?;
            rule!(8, descriptor.span.contains(&key), "{descriptor:?} changes the intents of {key}");
            let intents = decoded(op.value.as_deref().map(Intents::decode).transpose())?;
            self.store_intents(key, &intents.unwrap_or_default())?;
        }
        Ok(())
    }

    fn store_version(
        &mut self,
        descriptor: &RangeDescriptor,
        engine_key: &[u8],
        stored: &[u8],
    ) -> Checked<Option<Decision>> {
        let (key, at) = decoded(keyspace::decode_version_key(engine_key))?;
        // A node that is alone commits to several ranges through one log.
        rule!(
            8,
            descriptor.span.contains(&key) || descriptor.replicas.len() == 1,
            "{descriptor:?} writes {key}"
        );
        if is_hidden(stored) {
            let (mark, value) = decoded(decode_hidden(stored))?;
            let highest = self.txn(mark.start).uncommitted.entry(key.clone()).or_default();
            if at >= *highest {
                *highest = at;
                self.note_write(mark.start, &key, value.map(Value::copy_from_slice))?;
            }
            return Ok(None);
        }
        let version = decoded(mvcc::decode_version(at, stored))?;
        self.note_write(version.start, &key, version.value)?;
        self.txn(version.start).stored.insert(key);
        Ok(Some((version.start, Outcome::Committed(at), "a version")))
    }

    fn note_write(&mut self, id: TxnId, key: &Key, value: Option<Value>) -> Checked {
        let is_committed = matches!(self.outcome(id), Some(Outcome::Committed(_)));
        let is_repeated = self.txn(id).writes.insert(key.clone(), value.clone()) == Some(value);
        rule!(4, is_repeated || !is_committed, "{id} changes {key} after its commit");
        Ok(())
    }

    fn store_record(
        &mut self,
        descriptor: &RangeDescriptor,
        engine_key: &[u8],
        stored: &[u8],
    ) -> Checked<Option<Decision>> {
        let (key, id) = decoded(keyspace::decode_txn_key(engine_key))?;
        if id == TxnId(0) {
            if key == Key::system("gc") {
                self.marks = self.marks.max(decoded(Marks::decode(stored))?);
            }
            return Ok(None);
        }
        if let Some(outcome) = outcome_of_large(stored) {
            return self.store_large_outcome(&descriptor.span, id, outcome);
        }
        let Ok(outcome) = Outcome::decode(stored) else { return Ok(None) };
        // The first record of a commit with system keys is that of its primary.
        if let Outcome::Committed(at) = outcome
            && key.advances_epoch()
            && self.txn(id).records.is_empty()
        {
            self.timestamps.advance_epoch(at)?;
        }
        self.txn(id).records.insert(key);
        Ok(Some((id, outcome, "a status record")))
    }

    fn store_large_outcome(
        &mut self,
        span: &Span,
        id: TxnId,
        outcome: Outcome,
    ) -> Checked<Option<Decision>> {
        self.txn(id).prepared_spans.push(span.clone());
        if outcome == Outcome::RolledBack {
            // A split also copies the record to a half that has none of the versions, and never hears of the commit.
            let mut keys = within(&self.txns[&id].uncommitted, span).map(|(key, _)| key);
            let Some(key) = keys.find(|key| !self.is_erased(key, Timestamp::MAX)) else {
                return Ok(None);
            };
            rule!(
                4,
                !matches!(self.outcome(id), Some(Outcome::Committed(_))),
                "the committed {id} is rolled back at {key}"
            );
        }
        Ok(Some((id, outcome, "the record of a large transaction")))
    }

    fn store_intents(&mut self, key: Key, stored: &Intents) -> Checked {
        let before = self.intents.remove(&key).unwrap_or_default();
        let write = stored.write.iter().map(|write| (write.txn, None, write.min_commit));
        let locks = stored.locks.iter().map(|lock| (lock.txn, Some(lock.mode), lock.min_commit));
        let mut after = Vec::new();
        for (txn, lock, min_commit) in write.chain(locks) {
            let earlier = before.iter().find(|intent| intent.txn == txn);
            let intent = Intent {
                txn,
                lock,
                min_commit,
                placed: earlier.map_or_else(Moment::now, |it| it.placed),
            };
            if earlier.is_none() {
                let is_late = self.txn(txn).records.contains(&key) && !self.is_forgotten(txn);
                rule!(4, !is_late, "{txn} prewrites {key}, which has a record of its outcome");
            }
            if earlier.is_none_or(|it| it.min_commit != min_commit) && self.outcome(txn).is_none() {
                self.prewrite(&key, intent, stored.write.as_ref().filter(|_| lock.is_none()))?;
            }
            after.push(intent);
        }
        for intent in before.iter().filter(|old| after.iter().all(|new| new.txn != old.txn)) {
            self.check_removal(&key, intent)?;
        }
        if !after.is_empty() {
            self.intents.insert(key, after);
        }
        Ok(())
    }

    fn prewrite(
        &mut self,
        key: &Key,
        Intent { txn: id, min_commit, .. }: Intent,
        write: Option<&WriteIntent>,
    ) -> Checked {
        let txn = self.txn(id);
        let earlier = txn.prewritten.insert(key.clone(), min_commit);
        rule!(
            4,
            earlier.is_none() || txn.secondaries.is_none(),
            "the asynchronous {id} changes its min_commit on {key}"
        );
        let Some(write) = write else { return Ok(()) };
        txn.writes.insert(key.clone(), write.value.clone());
        if write.secondaries.is_some() {
            txn.secondaries.clone_from(&write.secondaries);
            let pushed = txn.pushed_above;
            rule!(
                5,
                min_commit > pushed,
                "the asynchronous {id} may commit at {min_commit}, but was pushed above {pushed}"
            );
        }
        self.check_above_reads(id, "prewrites", &BTreeMap::from([(key.clone(), ())]), min_commit)
    }

    fn check_removal(&self, key: &Key, intent: &Intent) -> Checked {
        let (id, txn) = (intent.txn, &self.txns[&intent.txn]);
        rule!(4, txn.outcome.is_some(), "the intent of the undecided {id} on {key} is removed");
        let is_committed = matches!(self.outcome(id), Some(Outcome::Committed(_)));
        let needs_record = !is_committed || txn.secondaries.is_some();
        rule!(
            4,
            !needs_record || txn.records.contains(key),
            "the intent of {id} on {key} leaves no record"
        );
        if intent.lock.is_some() {
            rule!(3, !self.is_prepared(id), "the prepared {id} loses its lock on {key}");
        } else {
            rule!(
                4,
                !is_committed || txn.stored.contains(key),
                "the intent of the committed {id} on {key} leaves no version"
            );
        }
        Ok(())
    }
}

fn decoded<T>(result: Result<T, impl Display>) -> Checked<T> {
    result.map_err(|error| Broken {
        rule: 14,
        message: format!("an applied write is unreadable: {error}"),
    })
}
