//! Taking locks: the newest value of a key that nobody else can change until the end.

use super::Locker;
use super::checks::check_lockable;
use super::give_back::{GiveBack, Start, let_go};
use crate::context::checks::check_durable;
use crate::lock_table::{Acquired, LockTable, Standing, Ticket, Wake};
use crate::node_state::NodeState;
use crate::request::{RangeError, RangeResponse, check_keys};
use crate::state::concluded::Concluded;
use crate::state::gate::Admission;
use crate::state::hidden::{Met, Reading, Stage, View, fates, in_the_way};
use core_domain::{
    Generation, Key, KvError, KvResult, LockMode, LockedValue, Timestamp, TxnId, Value, WaitPolicy,
};
use replication::Leadership;
use std::time::Duration;
use storage::mvcc::{PointReader, Version};
use tokio::sync::oneshot;

/// How often a waiter with a snapshot of its own looks whether its row has gone to another waiter, changed.
const LOOK_INTERVAL: Duration = Duration::from_millis(25);

impl Locker<'_> {
    pub(crate) async fn lock(
        &self,
        txn: TxnId,
        keys: &[Key],
        held_before: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    ) -> Result<RangeResponse, RangeError> {
        if keys.first().is_some_and(Key::is_advisory) {
            return Box::pin(self.lock_advisory(txn, keys, held_before, mode, wait)).await;
        }
        let _asking = (mode == LockMode::Unchanged).then(|| Asking { node: self.node, txn, keys });
        if mode != LockMode::Unchanged || !matches!(wait, WaitPolicy::Wait(_)) {
            let locked = self.lock_all(txn, keys, held_before, mode, wait, snapshot).await;
            return locked.map(|(values, stamp)| RangeResponse::locked(values, stamp));
        }
        let mut values = Vec::with_capacity(keys.len());
        for key in keys.chunks(1) {
            values.extend(self.lock_all(txn, key, held_before, mode, wait, snapshot).await?.0);
            // Who waits for the next one keeps nobody from changing this one.
            self.node.locks.lock().answered(txn, key);
        }
        Ok(RangeResponse::Locked(values))
    }

    /// `held_before` must be in the order of `keys`. Also returns the stamp of the locks.
    pub(super) async fn lock_all(
        &self,
        txn: TxnId,
        keys: &[Key],
        held_before: &[Key],
        mode: LockMode,
        wait: WaitPolicy,
        snapshot: Option<Timestamp>,
    ) -> Result<(Vec<LockedValue>, Timestamp), RangeError> {
        let mut start = None;
        let mut deadline = self.deadline(wait);
        let mut waited_at = None;
        let mut listed = None;
        'again: loop {
            let admission = self.admit().await?;
            check_keys(&admission.descriptor, keys.iter())?;
            let stamp = match keys.first().is_some_and(Key::is_advisory) {
                true => Timestamp::ZERO,
                false => self.lock_stamp(&admission).await?,
            };
            let start = *start.get_or_insert_with(|| Start::of(&self.node.locks.lock(), txn, keys));
            let give_back = GiveBack { admission: &admission, txn, stamp, start };
            if let Some(key) = keys.first().filter(|key| key.is_advisory())
                && !Box::pin(self.await_takeover(&admission, deadline)).await
            {
                return Err(KvError::LockTimeout { key: key.clone() }.into());
            }
            let prepared = self.gate.state.lock().intents.prepared_among(keys.iter(), mode);
            if let Some(key) = prepared.first().filter(|_| wait != WaitPolicy::SkipLocked) {
                listed =
                    Some(Box::pin(self.pause_for_prepared(txn, key, mode, wait, deadline)).await?);
                continue;
            }
            drop(listed.take());
            let mut held_ahead = held_before.iter().peekable();
            let mut held: Vec<bool> = Vec::with_capacity(keys.len());
            let mut judged = 0;
            if held_before.is_empty() && prepared.is_empty() && !keys.iter().any(Key::is_advisory) {
                let expires = self.node.expiry();
                held.resize(self.node.locks.lock().acquire_free(txn, keys, mode, expires), true);
            }
            for (at, key) in keys.iter().enumerate().skip(held.len()) {
                // Who will be refused for a row that it has does not wait for the next.
                if let Some(snapshot) = snapshot.filter(|_| at > 0 && self.is_busy(txn, key, mode))
                {
                    for earlier in &keys[std::mem::replace(&mut judged, at)..at] {
                        self.refuse_changed(earlier, mode, snapshot)?;
                    }
                }
                let asked = deadline.map(|_| self.now());
                let is_held = held_ahead.next_if_eq(&key).is_some();
                if prepared.contains(key) {
                    held.push(false);
                    continue;
                }
                let acquired = self.request(txn, key, mode, wait, is_held)?;
                match self.await_grant(acquired, txn, key, mode, (snapshot, wait), deadline).await?
                {
                    Held::Yes => {
                        held.push(true);
                        // Each lock may take as long.
                        let waited = asked.map_or(Duration::ZERO, |asked| self.now() - asked);
                        deadline = deadline.map(|at| at + waited);
                    }
                    Held::Skipped => held.push(false),
                    Held::Moved => continue 'again,
                }
            }
            let taken = || keys.iter().zip(&held).filter(|(_, held)| **held).map(|(key, _)| key);
            let mut is_fenced = false;
            let looked = {
                let mut state = self.gate.state.lock();
                // The holder that this request queued behind may have been prepared meanwhile.
                let prepared = state.intents.prepared_among(taken(), mode);
                if prepared.is_empty() {
                    let (concluded, fenced) = (state.concluded(taken()), || is_fenced = true);
                    Ok(check_lockable(
                        &mut state,
                        &admission,
                        txn,
                        taken(),
                        mode,
                        &concluded,
                        fenced,
                    )
                    .map(|()| (concluded, state.view(None))))
                } else {
                    Err(prepared)
                }
            };
            let (concluded, view) = match looked {
                Ok(Ok(looked)) => looked,
                Ok(Err(obstacle)) => {
                    if is_fenced {
                        // It waits at a fence without the rows, because the schema change may need them.
                        let release = |table: &mut LockTable| table.release_keys(txn, taken());
                        self.give_back(give_back, release).await?;
                    }
                    Box::pin(self.pass(obstacle)).await?;
                    continue;
                }
                Err(prepared) => {
                    let new = prepared.iter().filter(|key| !held_before.contains(key));
                    let release = |table: &mut LockTable| table.release_keys(txn, new);
                    self.give_back(give_back, release).await?;
                    continue;
                }
            };
            let wish = (snapshot, wait);
            let mut written = Vec::new();
            let asked = (keys, &mut written);
            let locked =
                self.read_locked(&admission, txn, asked, &mut held, mode, wish, &view, &concluded);
            // Whoever hands the range over waits until nobody has these flights.
            drop(concluded);
            if !written.is_empty() {
                // Their writer must not wait for this request on the same keys.
                let release = |table: &mut LockTable| {
                    written.iter().for_each(|at| let_go(table, txn, &keys[*at], mode, held_before));
                };
                self.give_back(give_back, release).await?;
            }
            let values = match locked? {
                Ok(values) => values,
                Err((at, met)) => {
                    if waited_at.replace(at) != Some(at) {
                        deadline = self.deadline(wait);
                    }
                    Box::pin(self.wait_for(met, txn, &keys[at], wait, deadline)).await?;
                    continue;
                }
            };
            let granted = keys.iter().zip(&held).filter(|(_, held)| **held).map(|(key, _)| key);
            if let Err(obstacle) = check_durable(self.gate, &admission, granted.clone()) {
                Box::pin(self.pass(obstacle)).await?;
                continue;
            }
            if self.still(&admission).await? && self.mark_granted(give_back, granted, mode) {
                return Ok((values, stamp));
            }
        }
    }

    fn is_busy(&self, txn: TxnId, key: &Key, mode: LockMode) -> bool {
        matches!(self.node.locks.lock().standing(txn, key, mode), Standing::Behind(_))
    }

    /// Asks the lock table for `key`. If the transaction takes it for held, it must be: a new grant would hide the gap
    /// from the commit.
    pub(crate) fn request(
        &self,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        wait: WaitPolicy,
        is_held: bool,
    ) -> KvResult<Acquired> {
        let expires = self.node.expiry();
        let mut locks = self.node.locks.lock();
        if is_held && !locks.holds(txn, key, LockMode::KeyShare) {
            return Err(KvError::LockLost { key: key.clone() });
        }
        if key.is_advisory() {
            locks.note_epoch(txn, self.node.oracle.catalog_changed(), expires);
        }
        Ok(locks.acquire(txn, key, mode, matches!(wait, WaitPolicy::Wait(_)), expires))
    }

    pub(crate) fn deadline(&self, wait: WaitPolicy) -> Option<Duration> {
        match wait {
            WaitPolicy::Wait(Some(limit)) => Some(self.now() + limit),
            WaitPolicy::Wait(None) | WaitPolicy::NoWait | WaitPolicy::SkipLocked => None,
        }
    }

    /// Frees every lock of `txn` on this node.
    pub(crate) fn release(&self, txn: TxnId) -> Result<RangeResponse, RangeError> {
        self.refuse_if_led_elsewhere()?;
        self.gate.free(&self.node.locks, |locks| locks.release(txn))
    }

    pub(crate) fn heartbeat(
        &self,
        txn: TxnId,
        generation: Generation,
    ) -> Result<RangeResponse, RangeError> {
        self.refuse_if_led_elsewhere()?;
        self.node.locks.lock().touch(txn, self.node.expiry());
        // Some of its locks may be in another range by now.
        let actual = self.group.descriptor();
        match actual.generation == generation {
            true => Ok(RangeResponse::Done),
            false => Err(RangeError::WrongRange { actual: Some((*actual).clone()) }),
        }
    }

    /// Where the locks went. While nobody leads they are void, or about to come along: not worth a wait.
    fn refuse_if_led_elsewhere(&self) -> Result<(), RangeError> {
        let is_elsewhere = self.group.leadership() == Leadership::Follower;
        match is_elsewhere && self.group.leader().is_some() {
            true => Err(self.not_leader()),
            false => Ok(()),
        }
    }

    /// Also while the range is not served yet: what is freed was void already.
    pub(crate) fn release_keys(
        &self,
        txn: TxnId,
        keys: &[Key],
    ) -> Result<RangeResponse, RangeError> {
        if self.group.leadership() == Leadership::Follower {
            return Err(self.not_leader());
        }
        check_keys(&self.group.descriptor(), keys.iter())?;
        self.gate.free(&self.node.locks, |locks| locks.release_keys(txn, keys))
    }

    pub(crate) fn weaken_keys(
        &self,
        txn: TxnId,
        weaker: &[(Key, LockMode)],
    ) -> Result<RangeResponse, RangeError> {
        if self.group.leadership() == Leadership::Follower {
            return Err(self.not_leader());
        }
        check_keys(&self.group.descriptor(), weaker.iter().map(|(key, _)| key))?;
        self.gate.free(&self.node.locks, |locks| {
            weaker.iter().for_each(|(key, mode)| locks.weaken(txn, key, *mode));
        })
    }

    pub(crate) async fn acquire(
        &self,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        (snapshot, wait): (Option<Timestamp>, WaitPolicy),
        deadline: Option<Duration>,
    ) -> Result<Held, RangeError> {
        let acquired = self.request(txn, key, mode, wait, false)?;
        self.await_grant(acquired, txn, key, mode, (snapshot, wait), deadline).await
    }

    /// A transaction that keeps a `snapshot` does not wait for a row that has changed since.
    pub(crate) async fn await_grant(
        &self,
        acquired: Acquired,
        txn: TxnId,
        key: &Key,
        mode: LockMode,
        (snapshot, wait): (Option<Timestamp>, WaitPolicy),
        deadline: Option<Duration>,
    ) -> Result<Held, RangeError> {
        if let (Some(snapshot), false) = (snapshot, matches!(acquired, Acquired::Granted))
            && let Err(changed) = self.refuse_changed(key, mode, snapshot)
        {
            if let Acquired::Queued { ticket, .. } = acquired {
                self.node.locks.lock().cancel(txn, key, ticket);
            }
            return Err(changed);
        }
        match acquired {
            Acquired::Granted => Ok(Held::Yes),
            Acquired::Busy { .. } if wait == WaitPolicy::SkipLocked => Ok(Held::Skipped),
            Acquired::Busy { .. } => Err(KvError::LockNotAvailable { key: key.clone() }.into()),
            Acquired::Deadlock { holder } => {
                Err(KvError::Deadlock { key: key.clone(), waiter: txn, holder }.into())
            }
            Acquired::Queued { ticket, wake, holder } => {
                let waiting = Waiting { node: self.node, txn, key, ticket };
                let _span = telemetry::trace::span("lock wait").with("shanghai.holder", holder.0);
                let _timer = self.node.lock_wait_seconds.start_timer();
                let woken = tokio::select! {
                    biased;
                    woken = self.while_led(self.wait(wake, deadline)) => woken,
                    changed = self.changed_by(holder, key, mode, snapshot) => Err(changed),
                };
                drop(waiting);
                match woken? {
                    Some(Wake::Granted) => Ok(Held::Yes),
                    Some(Wake::Moved) => Ok(Held::Moved),
                    Some(Wake::Deadlock { holder }) => {
                        Err(KvError::Deadlock { key: key.clone(), waiter: txn, holder }.into())
                    }
                    None => Err(KvError::LockTimeout { key: key.clone() }.into()),
                }
            }
        }
    }

    /// Ends when `holder` has let `key` go, and it is not what `snapshot` shows any more: those ahead in the queue need
    /// not be waited for then.
    async fn changed_by(
        &self,
        holder: TxnId,
        key: &Key,
        mode: LockMode,
        snapshot: Option<Timestamp>,
    ) -> RangeError {
        let Some(snapshot) = snapshot else { return std::future::pending().await };
        loop {
            tokio::time::sleep(LOOK_INTERVAL).await;
            let is_held = self.node.locks.lock().holds(holder, key, LockMode::KeyShare);
            if !is_held && let Err(changed) = self.refuse_changed(key, mode, snapshot) {
                return changed;
            }
        }
    }

    fn refuse_changed(
        &self,
        key: &Key,
        mode: LockMode,
        snapshot: Timestamp,
    ) -> Result<(), RangeError> {
        let view = self.gate.state.lock().view(None);
        let reading = view.reading(Timestamp::MAX);
        let mut reader = PointReader::new(self.engine(), 1).with(fates(&reading));
        Ok(refuse_newer(key, mode, snapshot, reader.newest(key)?.as_ref())?)
    }

    /// `None`: the deadline passed.
    async fn wait(
        &self,
        wake: oneshot::Receiver<Wake>,
        deadline: Option<Duration>,
    ) -> Option<Wake> {
        // The sender goes only with the table, or when the transaction itself was released.
        let woken = async { wake.await.unwrap_or(Wake::Moved) };
        match deadline {
            None => Some(woken.await),
            Some(deadline) => {
                let left = deadline.saturating_sub(self.now());
                tokio::time::timeout(left, woken).await.ok()
            }
        }
    }

    /// The error inside: what has to be waited for, and on which of the keys it was met. `written` gets the positions of the
    /// keys to give back, because a large transaction has written them.
    #[allow(clippy::too_many_arguments)] // They are those of one request.
    fn read_locked(
        &self,
        admission: &Admission,
        txn: TxnId,
        (keys, written): (&[Key], &mut Vec<usize>),
        held: &mut [bool],
        mode: LockMode,
        (snapshot, wait): (Option<Timestamp>, WaitPolicy),
        view: &View,
        concluded: &Concluded,
    ) -> Result<Result<Vec<LockedValue>, (usize, Met)>, RangeError> {
        let reading = view.reading(Timestamp::MAX);
        let mut reader = PointReader::new(self.engine(), keys.len()).with(fates(&reading));
        let mut values = Vec::with_capacity(keys.len());
        for (at, (key, held)) in keys.iter().zip(held).enumerate() {
            reader.prefetch(keys, at);
            if !*held {
                values.push(LockedValue::Skipped);
                continue;
            }
            let newest = reader.newest(key)?;
            let met = in_the_way(reading.as_ref().and_then(Reading::take_met), txn, mode);
            match met {
                None => {}
                Some(Met { mark, stage: Stage::Open }) if mark.start == txn => {
                    let committed_at = newest.map_or(Timestamp::ZERO, |version| version.commit);
                    let value = self.own_value(key, txn, view)?;
                    let there_since = committed_at;
                    values.push(LockedValue::Locked { value, committed_at, there_since });
                    continue;
                }
                // Only a request that meets such a transaction ends it, so NOWAIT and SKIP LOCKED must do so too.
                Some(met) if self.is_abandoned(&self.gate.state.lock(), met.mark.start) => {
                    written.push(at);
                    return Ok(Err((at, met)));
                }
                Some(Met { stage: Stage::Open | Stage::Prepared { .. }, .. })
                    if wait == WaitPolicy::NoWait =>
                {
                    written.push(at);
                    return Err(KvError::LockNotAvailable { key: key.clone() }.into());
                }
                Some(Met { stage: Stage::Open | Stage::Prepared { .. }, .. })
                    if wait == WaitPolicy::SkipLocked =>
                {
                    written.push(at);
                    *held = false;
                    values.push(LockedValue::Skipped);
                    continue;
                }
                Some(met) => {
                    written.push(at);
                    return Ok(Err((at, met)));
                }
            }
            let since = |version: &Version| reader.there_since().unwrap_or(version.commit);
            let there_since = newest.as_ref().filter(|found| found.value.is_some()).map(since);
            let newest = concluded.newer(key, Timestamp::MAX, newest.as_ref()).or(newest);
            let committed_at = newest.as_ref().map_or(Timestamp::ZERO, |version| version.commit);
            if let Some(snapshot) = snapshot {
                refuse_newer(key, mode, snapshot, newest.as_ref())?;
            }
            let value = newest.and_then(|version| version.value);
            let there_since = there_since.unwrap_or(committed_at);
            values.push(LockedValue::Locked { value, committed_at, there_since });
        }
        if reading.is_some() {
            self.gate.state.lock().check_not_rolled_back(txn)?;
        }
        if let Some(snapshot) = snapshot {
            // A tombstone above it, which would be a conflict, may be gone.
            self.refuse_old(snapshot)?;
        }
        tracing::trace!(range = %admission.descriptor.range, %txn, keys = keys.len(), "locked");
        Ok(Ok(values))
    }

    /// What `txn` itself wrote on `key` ahead of its commit.
    fn own_value(&self, key: &Key, txn: TxnId, view: &View) -> Result<Option<Value>, RangeError> {
        let own = view.clone().of(txn);
        let reading = own.reading(Timestamp::MAX);
        let mut reader = PointReader::new(self.engine(), 1).with(fates(&reading));
        Ok(reader.newest(key)?.and_then(|version| version.value))
    }
}

/// A version that the snapshot of who locks `key` does not show is a conflict.
fn refuse_newer(
    key: &Key,
    mode: LockMode,
    snapshot: Timestamp,
    newest: Option<&Version>,
) -> KvResult<()> {
    match newest {
        Some(Version { commit, start, value })
            if *commit > snapshot && (mode != LockMode::KeyShare || value.is_none()) =>
        {
            Err(KvError::Conflict { key: key.clone(), other: *start })
        }
        Some(_) | None => Ok(()),
    }
}

pub(crate) enum Held {
    Yes,
    Skipped,
    Moved,
}

/// Whoever asks whether rows change holds them until it is answered, or gives up.
struct Asking<'a> {
    node: &'a NodeState,
    txn: TxnId,
    keys: &'a [Key],
}

impl Drop for Asking<'_> {
    fn drop(&mut self) {
        self.node.locks.lock().answered(self.txn, self.keys);
    }
}

/// Leaves the queue, also when the waiter's future is dropped.
struct Waiting<'a> {
    node: &'a NodeState,
    txn: TxnId,
    key: &'a Key,
    ticket: Ticket,
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        self.node.locks.lock().cancel(self.txn, self.key, self.ticket);
    }
}
