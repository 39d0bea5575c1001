//! The cluster's queue of notifications: committed ones, in the order of their commits.
//!
//! ```text
//! /system/notify/turn              locked by whoever is about to commit; nothing is stored there
//! /system/notify/queue/<sequence>  Entry; twenty digits, from 1, without gaps
//!
//! commit    lock the turn ─▶ read the last entry n ─▶ write n + 1 in the same transaction ─▶ commit
//! reader    has read until n ─▶ reads on from there; n + 1 is not there, but later ones are: missed
//! ```
//!
//! Turns end with their transactions, so entry n + 1 commits after n. Should a leader lose the lock in
//! memory, two may write the same entry, and one of them is refused at its commit (protocol.md, rule 3).
//! Entries are deleted once every listening node has read them (`readers.rs`) or they are [`KEPT`] old, but for the last
//! one, from which the next one counts on.

use super::Message;
use super::readers::Readers;
use core_domain::record::with_postcard;
use core_domain::{
    Key, KvError, KvReads, KvStore, KvTransaction, LockMode, LockedValue, ScanOptions, ScanPage,
    Span, StatementMode, Timestamp, TxnId, TxnOptions, Value, WaitPolicy,
};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const QUEUE: &str = "notify/queue/";
/// The first byte of an entry; postcard follows.
const FORMAT: u8 = 1;
/// For how long a node with listeners may be cut off without missing anything.
pub(super) const KEPT: Duration = Duration::from_secs(600);
/// What the queue may hold. It is in the system range, which is never split.
const QUEUE_BYTES_MAX: u64 = 256 << 20;
/// Messages of one entry, unless one is larger.
const ENTRY_BYTES_MAX: usize = 256 << 10;
const DELETED_AT_ONCE: usize = 1000;

/// What one transaction has sent, or a part of it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Entry {
    written: Timestamp,
    /// Of all entries until here, the first ever included.
    bytes_total: u64,
    pub from: Sender,
    pub messages: Vec<Message>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Sender {
    pub database: u32,
    pub pid: i32,
}

impl Entry {
    fn encode(&self) -> Value {
        with_postcard(vec![FORMAT], self).into()
    }

    fn decode(stored: &[u8]) -> SqlResult<Self> {
        let decoded = match stored.split_first() {
            Some((&FORMAT, rest)) => postcard::from_bytes(rest).ok(),
            _ => None,
        };
        decoded.ok_or_else(|| SqlError::new("XX001", "an unknown entry of the queue"))
    }

    pub fn bytes(&self) -> u64 {
        bytes(&self.messages)
    }
}

pub(crate) fn bytes(messages: &[Message]) -> u64 {
    messages.iter().map(Message::bytes).sum::<usize>() as u64
}

/// Cuts what one transaction sends into entries, in order.
fn cut(messages: Vec<Message>) -> Vec<Vec<Message>> {
    let mut parts: Vec<Vec<Message>> = Vec::new();
    let mut open_bytes = usize::MAX;
    for message in messages {
        open_bytes = open_bytes.saturating_add(message.bytes());
        match parts.last_mut().filter(|_| open_bytes <= ENTRY_BYTES_MAX) {
            Some(open) => open.push(message),
            None => {
                open_bytes = message.bytes();
                parts.push(vec![message]);
            }
        }
    }
    parts
}

fn entry_key(sequence: u64) -> Key {
    Key::system(&format!("{QUEUE}{sequence:020}"))
}

fn sequence_of(key: &Key) -> SqlResult<u64> {
    let digits = key.as_slice().get(1 + QUEUE.len()..);
    let digits = digits.and_then(|digits| std::str::from_utf8(digits).ok());
    let sequence = digits.and_then(|digits| digits.parse().ok());
    sequence.ok_or_else(|| SqlError::new("XX001", format!("{key} is no entry of the queue")))
}

pub(crate) struct Queue {
    kv: Arc<dyn KvStore>,
    pub readers: Readers,
    /// `bytes_total` of an entry that is deleted, with all before it.
    gone_bytes: AtomicU64,
}

impl Queue {
    pub fn new(kv: Arc<dyn KvStore>, readers: Readers) -> Self {
        Self { kv, readers, gone_bytes: AtomicU64::new(0) }
    }

    /// Appends `messages` when `txn` commits, which has to be the next that it does: others wait for it.
    /// Answers the number of the last entry.
    ///
    /// # Errors
    /// 55P03 if it is not `txn`'s turn within `lock_timeout`; 54000 if the
    /// queue is full; of the store.
    pub async fn append(
        &self,
        txn: &dyn KvTransaction,
        from: Sender,
        messages: Vec<Message>,
        lock_timeout: Option<Duration>,
    ) -> SqlResult<u64> {
        // A range without a leader must not hold up everybody's notifications.
        txn.reach_leaders().await?;
        let wait = WaitPolicy::Wait(lock_timeout);
        txn.lock(&[Key::system("notify/turn")], LockMode::Exclusive, wait).await?;
        let reader = self.reader().await?;
        let written = reader.begin_statement(StatementMode::Strong).await?;
        let (last, mut bytes_total) = match end_of(&*reader, true).await? {
            Some((sequence, entry)) => (sequence, entry.bytes_total),
            None => (0, 0),
        };
        self.refuse_full(&*reader, bytes_total + bytes(&messages)).await?;
        let entries: Vec<(Key, Value)> = (last + 1..)
            .zip(cut(messages))
            .map(|(sequence, messages)| {
                bytes_total += bytes(&messages);
                let entry = Entry { written, bytes_total, from, messages };
                (entry_key(sequence), entry.encode())
            })
            .collect();
        let keys: Vec<Key> = entries.iter().map(|(key, _)| key.clone()).collect();
        let locked = txn.lock(&keys, LockMode::Exclusive, wait).await?;
        let is_free = |at: &LockedValue| matches!(at, LockedValue::Locked { value: None, .. });
        if let Some(at) = locked.iter().position(|at| !is_free(at)) {
            // The turn was lost to somebody.
            return Err(KvError::Conflict { key: keys[at].clone(), other: TxnId(0) }.into());
        }
        let last = last + entries.len() as u64;
        entries.into_iter().try_for_each(|(key, entry)| txn.put(key, entry))?;
        Ok(last)
    }

    async fn refuse_full(&self, reader: &dyn KvTransaction, bytes_total: u64) -> SqlResult<()> {
        let is_full = || bytes_total > self.gone_bytes.load(Ordering::Relaxed) + QUEUE_BYTES_MAX;
        if is_full() {
            self.look_at_start(reader).await?;
        }
        if is_full() {
            // Deletion in the background has not kept up, or a node is behind.
            self.tidy().await?;
        }
        match is_full() {
            false => Ok(()),
            true => Err(SqlError::new("54000", "too many notifications in the NOTIFY queue")
                .with_detail(format!(
                    "It holds {QUEUE_BYTES_MAX} bytes at most. A node with listeners has not read them, and is waited for up to {} minutes.",
                    KEPT.as_secs() / 60
                ))),
        }
    }

    async fn look_at_start(&self, reader: &dyn KvTransaction) -> SqlResult<()> {
        if let Some((_, first)) = end_of(reader, false).await? {
            self.gone_bytes.fetch_max(first.bytes_total - first.bytes(), Ordering::Relaxed);
        }
        Ok(())
    }

    /// The number of the last entry; zero if there has never been one.
    ///
    /// # Errors
    /// Of the store.
    pub async fn last(&self) -> SqlResult<u64> {
        let reader = self.reader().await?;
        reader.begin_statement(StatementMode::Strong).await?;
        Ok(end_of(&*reader, true).await?.map_or(0, |(sequence, _)| sequence))
    }

    /// Hands over, in order, every entry after number `last` that was committed before this call, its number, and
    /// the snapshot that has it. One that cannot be read is an error in its place.
    ///
    /// # Errors
    /// Of the store: what was handed over until then was right.
    pub async fn read_after(
        &self,
        last: u64,
        mut take: impl FnMut(u64, SqlResult<Entry>, Timestamp) + Send,
    ) -> SqlResult<()> {
        let reader = self.reader().await?;
        let read_at = reader.begin_statement(StatementMode::Strong).await?;
        let mut rest = Some(Span::new(entry_key(last + 1), whole().end));
        while let Some(span) = rest {
            let page = reader.scan(&span, ScanOptions::default()).await?;
            for (key, value) in page.rows {
                take(sequence_of(&key)?, Entry::decode(&value), read_at);
            }
            rest = page.rest;
        }
        Ok(())
    }

    /// How full it is, from 0 to 1.
    ///
    /// # Errors
    /// Of the store.
    pub async fn usage(&self) -> SqlResult<f64> {
        let reader = self.reader().await?;
        let now = reader.begin_statement(StatementMode::Strong).await?;
        if self.readers.slowest(&*reader, now).await?.is_none() {
            return Ok(0.0);
        }
        self.look_at_start(&*reader).await?;
        let total = end_of(&*reader, true).await?.map_or(0, |(_, last)| last.bytes_total);
        let held = total.saturating_sub(self.gone_bytes.load(Ordering::Relaxed));
        Ok(held as f64 / QUEUE_BYTES_MAX as f64)
    }

    /// Deletes what is read or old; false: only the last entry is left, which stays.
    ///
    /// # Errors
    /// Of the store; the rest is left to the next time.
    pub async fn tidy(&self) -> SqlResult<bool> {
        loop {
            let txn = self.kv.begin(TxnOptions::default()).await?;
            let now = txn.begin_statement(StatementMode::Strong).await?;
            let Some((last, _)) = end_of(&*txn, true).await? else { return Ok(false) };
            let options = ScanOptions { rows_max: DELETED_AT_ONCE, ..ScanOptions::default() };
            let page = txn.scan(&whole(), options).await?;
            let read = self.readers.slowest(&*txn, now).await?.unwrap_or(last);
            let (old, bytes_total) = old_ones(&page, read, last, now)?;
            let (seen, deleted) = (page.rows.len(), old.len());
            // Another node may be at it as well.
            let locked = txn.lock(&old, LockMode::Exclusive, WaitPolicy::SkipLocked).await?;
            for (key, locked) in old.into_iter().zip(locked) {
                if matches!(locked, LockedValue::Locked { value: Some(_), .. }) {
                    txn.delete(key)?;
                }
            }
            txn.commit().await?;
            self.gone_bytes.fetch_max(bytes_total, Ordering::Relaxed);
            if deleted < seen || page.rest.is_none() {
                return Ok(page.rest.is_some() || seen > deleted + 1);
            }
        }
    }

    /// To be begun with a statement: then it sees whatever is committed by now.
    async fn reader(&self) -> SqlResult<Arc<dyn KvTransaction>> {
        let options = TxnOptions { read_only: true, ..TxnOptions::default() };
        Ok(self.kv.begin(options).await?)
    }
}

fn whole() -> Span {
    Span::prefix(Key::system(QUEUE))
}

/// The last entry, or the first, and its number.
async fn end_of(reader: &dyn KvReads, last: bool) -> SqlResult<Option<(u64, Entry)>> {
    let options = ScanOptions { reverse: last, rows_max: 1, ..ScanOptions::default() };
    let page = reader.scan(&whole(), options).await?;
    let Some((key, value)) = page.rows.first() else { return Ok(None) };
    Ok(Some((sequence_of(key)?, Entry::decode(value)?)))
}

/// The keys at the start of the queue that may go, and the `bytes_total` of the last of them. All nodes have `read` so far.
fn old_ones(page: &ScanPage, read: u64, last: u64, now: Timestamp) -> SqlResult<(Vec<Key>, u64)> {
    let mut old = (Vec::new(), 0);
    for (key, value) in &page.rows {
        let entry = Entry::decode(value)?;
        let sequence = sequence_of(key)?;
        if sequence >= last || (sequence > read && entry.written > now.minus(KEPT)) {
            break;
        }
        old.0.push(key.clone());
        old.1 = entry.bytes_total;
    }
    Ok(old)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::in_process_cluster::Cluster;
    use core_domain::{TimestampOracle, WaitGraph};
    use query::TxnCoordinator;

    const FROM: Sender = Sender { database: 5, pid: 7 };

    fn queue(kv: &Arc<TxnCoordinator>) -> Queue {
        Queue::new(kv.clone(), Readers::new(kv.clone(), core_domain::NodeId(1)))
    }

    fn message(payload: String) -> Message {
        Message { channel: "a".into(), payload }
    }

    async fn send(queue: &Queue, kv: &Arc<TxnCoordinator>, payloads: &[&str]) -> u64 {
        let txn = kv.begin(TxnOptions::default()).await.unwrap();
        let messages = payloads.iter().map(|payload| message((*payload).to_owned())).collect();
        let last = queue.append(&*txn, FROM, messages, None).await.unwrap();
        txn.commit().await.unwrap();
        last
    }

    async fn heard(queue: &Queue, after: u64) -> Vec<(u64, String)> {
        let mut heard = Vec::new();
        let take = |sequence, entry: SqlResult<Entry>, _| {
            let messages = entry.unwrap().messages.into_iter();
            heard.extend(messages.map(|message| (sequence, message.payload)));
        };
        queue.read_after(after, take).await.unwrap();
        heard
    }

    #[tokio::test]
    async fn entries_are_numbered_without_gaps_in_the_order_of_commits() {
        let kv = Cluster::start(&[1]).await.kv(1);
        let queue = Arc::new(queue(&kv));
        assert_eq!(queue.last().await.unwrap(), 0);
        assert_eq!(send(&queue, &kv, &["1"]).await, 1);
        // The second waits for the first, which is rolled back: its number is taken again.
        let first = kv.begin(TxnOptions::default()).await.unwrap();
        let lost = vec![message("lost".into())];
        assert_eq!(queue.append(&*first, FROM, lost, None).await.unwrap(), 2);
        let (waiting, store) = (queue.clone(), kv.clone());
        let second = tokio::spawn(async move { send(&waiting, &store, &["2", "3"]).await });
        while kv.lock_waits().await.unwrap().is_empty() {
            tokio::task::yield_now().await;
        }
        first.rollback().await;
        assert_eq!(second.await.unwrap(), 2);
        assert_eq!(heard(&queue, 1).await, [(2, "2".to_owned()), (2, "3".to_owned())]);
        assert_eq!(heard(&queue, 2).await, []);
    }

    #[tokio::test]
    async fn a_repeatable_read_transaction_notifies_after_others_have() {
        let kv = Cluster::start(&[1]).await.kv(1);
        let queue = queue(&kv);
        let isolation = core_domain::IsolationLevel::RepeatableRead;
        let txn = kv.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
        txn.begin_statement(StatementMode::Strong).await.unwrap();
        send(&queue, &kv, &["1"]).await;
        let messages = vec![message("2".into())];
        assert_eq!(queue.append(&*txn, FROM, messages, None).await.unwrap(), 2);
        txn.commit().await.unwrap();
        assert_eq!(queue.last().await.unwrap(), 2);
    }

    #[tokio::test]
    async fn a_full_queue_refuses_more_until_its_readers_have_caught_up() {
        let kv = Cluster::start(&[1]).await.kv(1);
        let queue = queue(&kv);
        queue.readers.publish(Some(0)).await.unwrap();
        let written = kv.now().await.unwrap();
        let bytes = message("x".into()).bytes() as u64;
        let stored = kv.begin(TxnOptions::default()).await.unwrap();
        for (sequence, bytes_total) in [(1, bytes), (2, QUEUE_BYTES_MAX)] {
            let messages = vec![message("x".into())];
            let entry = Entry { written, bytes_total, from: FROM, messages };
            stored.put(entry_key(sequence), entry.encode()).unwrap();
        }
        stored.commit().await.unwrap();
        let txn = kv.begin(TxnOptions::default()).await.unwrap();
        let refused = queue.append(&*txn, FROM, vec![message("y".into())], None).await;
        assert_eq!(refused.unwrap_err().sqlstate, "54000");
        txn.rollback().await;

        queue.readers.publish(Some(2)).await.unwrap();
        assert!(!queue.tidy().await.unwrap(), "nothing is left that grows old");
        assert_eq!(heard(&queue, 0).await, [(2, "x".to_owned())]);
        assert_eq!(send(&queue, &kv, &["y"]).await, 3);
        assert_eq!(send(&queue, &kv, &["z"]).await, 4);
        assert!(queue.tidy().await.unwrap(), "3 will have to go");
        assert_eq!(heard(&queue, 0).await, [(3, "y".to_owned()), (4, "z".to_owned())]);
    }

    #[tokio::test]
    async fn the_queue_may_be_read_while_a_node_has_a_record_and_after_any_proxied_listener() {
        let kv = Cluster::start(&[1]).await.kv(1);
        let (here, there) = (queue(&kv).readers, queue(&kv).readers);
        for position in [None, Some(0), None] {
            there.publish(position).await.unwrap();
            assert_eq!(here.may_exist().await.unwrap(), position.is_some());
        }
        there.note_proxied().await.unwrap();
        here.forget_earlier_processes().await.unwrap();
        assert!(here.may_exist().await.unwrap());
    }

    #[test]
    fn what_one_transaction_sends_is_cut_into_entries_of_bounded_size() {
        let messages: Vec<Message> =
            (0..100).map(|n| message(format!("{n}{}", "x".repeat(7000)))).collect();
        let parts = cut(messages.clone());
        assert!(parts.len() > 1);
        assert!(parts.iter().all(|part| bytes(part) <= ENTRY_BYTES_MAX as u64));
        assert_eq!(parts.concat(), messages);
    }

    #[test]
    fn old_entries_go_and_the_last_stays() {
        let now = Timestamp::new(KEPT.as_millis() as u64 * 10, 0);
        let row = |sequence: u64, age: Duration| {
            let messages = vec![message("x".into())];
            let (written, bytes_total) = (now.minus(age), sequence * 10);
            let entry = Entry { written, bytes_total, from: FROM, messages };
            (entry_key(sequence), entry.encode())
        };
        let old = KEPT + Duration::from_secs(1);
        let gone = |rows: Vec<(Key, Value)>| {
            let last = rows.len() as u64;
            let (keys, bytes) = old_ones(&ScanPage { rows, rest: None }, 0, last, now).unwrap();
            (keys.iter().map(|key| sequence_of(key).unwrap()).collect::<Vec<u64>>(), bytes)
        };
        assert_eq!(gone(vec![row(1, old), row(2, old), row(3, old)]), (vec![1, 2], 20));
        let young = Duration::from_secs(1);
        assert_eq!(gone(vec![row(1, old), row(2, young), row(3, young)]), (vec![1], 10));
        assert_eq!(gone(vec![row(1, old)]), (vec![], 0));
    }
}
