//! A transaction that commits has held its locks without a gap, and their rows have not changed (rules 3, 6 and 25).
//!
//! A lock may be lost and granted again at any time. Only the commit of its first holder turns that into a fault.

use super::coordinators::Commit;
use super::model::{Checked, Model, Version, rule};
use core_domain::facts::Moment;
use core_domain::{Key, LockMode, LockedValue, Timestamp, TxnId};
use transactions::{BulkPart, LockedKey};

/// A lock that was granted before `from`, and released after `until`. If `from` is the later one, it was held at some moment between.
pub struct Hold {
    txn: TxnId,
    mode: LockMode,
    from: Moment,
    until: Moment,
    noted: Moment,
}

pub struct Grant {
    pub txn: TxnId,
    pub mode: LockMode,
    pub snapshot: Option<Timestamp>,
    pub received: Moment,
}

impl Model {
    pub fn on_grant(&mut self, grant: &Grant, key: &Key, locked: &LockedValue) -> Checked {
        let &Grant { txn, mode, snapshot, received } = grant;
        let LockedValue::Locked { value, committed_at, .. } = locked else { return Ok(()) };
        if key.is_advisory() || self.has_sent(Some(txn), key) {
            return Ok(());
        }
        for intent in self.intents.get(key).into_iter().flatten() {
            let other = intent.txn;
            let is_held = other != txn
                && intent.placed < received
                && intent.lock.unwrap_or(LockMode::NoKeyExclusive).conflicts_with(mode)
                && (self.outcome(other).is_none()
                    || intent.lock.is_some() && self.is_prepared(other));
            rule!(3, !is_held, "{txn} gets {mode:?} on {key}, over an intent of {other}");
        }
        self.check_value(None, key, *committed_at, value.as_deref())?;
        if mode != LockMode::KeyShare {
            let seen = snapshot.map_or(*committed_at, |snapshot| snapshot.min(*committed_at));
            // A late copy of the request may arrive during its transaction's own commit.
            for Version { commit, decided, .. } in
                self.unseen(key, seen).iter().filter(|it| it.txn != txn)
            {
                rule!(
                    6,
                    *decided > received,
                    "{txn} locks {key} as of {seen}, but it was written at {commit}"
                );
            }
        }
        self.hold(txn, key, mode, Moment::now(), received)
    }

    /// `txn` has just committed.
    pub fn prove_locks(&mut self, txn: TxnId, commit: &Commit) -> Checked {
        for LockedKey { key, mode, seen } in &commit.locks {
            // Without a write or an intent, the lock may lapse between the commit's evaluation and its decision.
            let is_latched = *mode != LockMode::KeyShare
                && self.txns.get(&txn).is_some_and(|it| {
                    it.writes.contains_key(key) || it.prewritten.contains_key(key)
                });
            if let Some(Version { commit: at, txn: other, value, decided }) =
                self.unseen(key, *seen).last()
            {
                let is_allowed = *mode == LockMode::KeyShare && value.is_some()
                    || !is_latched && *decided > commit.began;
                rule!(
                    3,
                    is_allowed,
                    "{txn} commits with {mode:?} on {key} as of {seen}, but {other} wrote it at {at}"
                );
            }
            match commit.grants.get(key) {
                Some(&(granted, from)) if mode.covers(granted) => {
                    self.hold(txn, key, granted, from, commit.began)?
                }
                Some(&(granted, from)) if granted.covers(*mode) => {
                    self.hold(txn, key, *mode, from, commit.began)?
                }
                _ => self.hold(txn, key, *mode, Moment::now(), commit.began)?,
            }
        }
        Ok(())
    }

    /// A leader has taken a part of a large transaction, whose versions stand for its locks from now on.
    pub fn on_part(&mut self, part: &BulkPart) -> Checked {
        let txn = part.txn;
        if self.outcome(txn).is_some() {
            return Ok(());
        }
        for write in part.writes.iter() {
            let key = Key::from(write.key);
            let earlier = self.txn(txn).sent.get(&key).map(|(sequence, _)| *sequence);
            let seen = if part.absent { Some(Timestamp::ZERO) } else { write.seen };
            if let (None, Some(seen)) = (earlier, seen)
                && let Some(Version { commit, txn: other, value, .. }) =
                    self.unseen(&key, seen).last()
            {
                rule!(
                    3,
                    part.absent && value.is_none(),
                    "{txn} writes {key} as of {seen}, but {other} wrote it at {commit}"
                );
            }
            if earlier < Some(part.sequence) {
                let value = write.value.map(bytes::Bytes::copy_from_slice);
                self.txn(txn).sent.insert(key, (part.sequence, value));
            }
        }
        Ok(())
    }

    /// The versions above `seen`. Zero means that a leader has found none, which is right after it has collected a deletion.
    fn unseen(&self, key: &Key, seen: Timestamp) -> &[Version] {
        let versions = self.versions_of(key);
        let is_seen = |it: &Version| match seen {
            Timestamp::ZERO => it.value.is_none() && it.commit <= self.marks.threshold,
            _ => it.commit <= seen,
        };
        let unseen = &versions[versions.iter().rposition(is_seen).map_or(0, |last| last + 1)..];
        if unseen.is_empty() || self.is_erased(key, Timestamp::MAX) { &[] } else { unseen }
    }

    fn hold(
        &mut self,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        from: Moment,
        until: Moment,
    ) -> Checked {
        let holds = self.holds.entry(key.clone()).or_default();
        for other in holds.iter().rev().take_while(|other| other.noted > from) {
            let clashes = other.txn != txn
                && other.mode.conflicts_with(mode)
                && from < other.until
                && other.from < until;
            rule!(
                3,
                !clashes,
                "{txn} commits with {mode:?} on {key}, but {} has had {:?} meanwhile",
                other.txn,
                other.mode
            );
        }
        holds.push(Hold { txn, mode, from, until, noted: Moment::now() });
        Ok(())
    }
}
