//! Who listens on this node, and how far the queue was read for them.
//!
//! ```text
//! LISTEN                 read on to the end ─▶ in the index: hears what commits from now on
//! "something is new"     read on ─▶ a copy for each mailbox, its session is woken
//! five seconds' silence  the same: a message between nodes may have been lost
//! now and then           the position is stored, so that what was read can be deleted
//! the last one leaves    a moment later, nothing is read or kept for this node any more
//! ```

use super::Server;
use crate::notify::events::{is_of_cluster, message};
use crate::notify::queue::{self, Entry, Queue, Sender};
use crate::notify::readers::{RENEWAL_INTERVAL, Readers};
use crate::notify::{Message, Notification, QueuePlace};
use crate::session_core::SessionCore;
use core_domain::services::{Service, Tracker};
use core_domain::{DomainEvent, KvStore, KvTransaction, NodeId, SeenEvent, Timestamp};
use parking_lot::Mutex;
use sql_base::latch::{Latch, LatchGuard};
use sql_error::SqlResult;
use std::collections::{BTreeSet, HashMap};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::Instant;

/// How often a node with listeners looks though it has heard of nothing.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);
const TIDY_INTERVAL: Duration = Duration::from_secs(10);
/// After sending so much a node deletes entries, and after reading so much it stores its position, without waiting for the time.
const STEP_BYTES: u64 = 4 << 20;
/// A node goes on reading for so long after its last LISTEN, so that short-lived listeners do not each cost two commits.
const LINGER: Duration = Duration::from_secs(5);
/// While LISTEN waits for other readers on this node, how often it checks that the queue can be read.
const JOIN_CHECK_INTERVAL: Duration = Duration::from_secs(5);
/// How long the answer to COMMIT may wait for the session's own notifications.
const OWN_WAIT_MAX: Duration = Duration::from_secs(1);
/// In place of a database: channels of the cluster's events are the same in all.
const EVERY_DATABASE: u32 = 0;

pub(crate) struct Listeners {
    queue: Queue,
    index: Mutex<Index>,
    position: Latch<Position>,
    news: Arc<Notify>,
    /// Old entries are going to be deleted.
    is_tidying: AtomicBool,
    /// Sent from this node since `tidy_now` was last notified.
    sent_bytes: AtomicU64,
    tidy_now: Arc<Notify>,
    is_stopping: AtomicBool,
}

/// How far this node has read the queue.
#[derive(Default)]
struct Position {
    /// The number of the last entry that was handed out. `None`: nothing is read. Otherwise this node has a reader's record.
    last: Option<u64>,
    /// There is a task in [`follow`]. It ends only after it has deleted the record.
    is_followed: bool,
    /// When a session last began to listen.
    wanted: Option<Instant>,
    /// When the record was last written, and what has been read since.
    published: Option<Instant>,
    unpublished_bytes: u64,
}

/// Sessions by database and channel.
#[derive(Default)]
struct Index(HashMap<u32, HashMap<String, Vec<Arc<SessionCore>>>>);

impl Index {
    fn add(&mut self, core: &Arc<SessionCore>, database: u32, channel: &str) {
        let channels = self.0.entry(place(database, channel)).or_default();
        let sessions = channels.entry(channel.to_owned()).or_default();
        if !sessions.iter().any(|known| known.pid == core.pid) {
            sessions.push(core.clone());
        }
    }

    fn remove(&mut self, pid: i32, database: u32, channel: &str) {
        let place = place(database, channel);
        let Some(channels) = self.0.get_mut(&place) else { return };
        if let Some(sessions) = channels.get_mut(channel) {
            sessions.retain(|known| known.pid != pid);
            if sessions.is_empty() {
                channels.remove(channel);
            }
        }
        if channels.is_empty() {
            self.0.remove(&place);
        }
    }

    fn hand_out(
        &self,
        from: Sender,
        message: Message,
        read_at: Timestamp,
        next: Option<QueuePlace>,
    ) {
        let channels = self.0.get(&from.database);
        let Some(sessions) = channels.and_then(|channels| channels.get(&message.channel)) else {
            return;
        };
        let notification = Notification::new(from.pid, message, read_at, next);
        for core in sessions {
            core.mailbox.put(notification.clone());
            core.wake();
        }
    }

    /// Whoever hears of what goes through the queue.
    fn readers(&self) -> impl Iterator<Item = &Arc<SessionCore>> {
        let databases = self.0.iter().filter(|(database, _)| **database != EVERY_DATABASE);
        databases.flat_map(|(_, channels)| channels.values().flatten())
    }

    fn lose(&self, why: &str) {
        for core in self.readers() {
            core.mailbox.lose(why);
            core.wake();
        }
    }
}

/// A proxy resumes a listener from the last place that it was told.
fn tell_proxy(core: &SessionCore, last: u64) {
    if core.proxied.get().is_some() {
        core.mailbox.reach(QueuePlace::after(last));
        core.wake();
    }
}

fn place(database: u32, channel: &str) -> u32 {
    if is_of_cluster(channel) { EVERY_DATABASE } else { database }
}

impl Listeners {
    pub fn new(kv: Arc<dyn KvStore>, readers: Readers) -> Arc<Self> {
        Arc::new(Self {
            queue: Queue::new(kv, readers),
            index: Mutex::default(),
            position: Latch::default(),
            news: Arc::default(),
            is_tidying: AtomicBool::new(false),
            sent_bytes: AtomicU64::new(0),
            tidy_now: Arc::default(),
            is_stopping: AtomicBool::new(false),
        })
    }

    /// After a start: the listeners of this node's earlier processes are gone, and nothing need be kept for them.
    pub async fn forget_earlier_processes(self: Arc<Self>, tracker: Tracker) {
        while let Err(error) = tracker.attempt(self.queue.readers.forget_earlier_processes()).await
        {
            tracing::debug!(
                target: "sql::notify::listeners",
                %error, "failed to delete earlier readers of the notification queue"
            );
            tokio::time::sleep(LOOK_INTERVAL).await;
        }
    }

    /// # Errors
    /// Of the store.
    pub async fn forget_node(&self, node: NodeId) -> SqlResult<()> {
        self.queue.readers.forget_processes_of(node).await
    }

    /// The node is shutting down: it stops reading as soon as its last listener has left.
    pub fn stop(&self) {
        self.is_stopping.store(true, Ordering::Release);
        self.look();
    }

    // ---- listening ----

    /// From now on the session's mailbox gets what is committed on `channels`.
    ///
    /// # Errors
    /// 58030 or another of the store's: where the queue ends is not known. Channels of the cluster's events
    /// do without.
    pub async fn join(
        self: &Arc<Self>,
        core: &Arc<SessionCore>,
        database: u32,
        channels: &BTreeSet<String>,
    ) -> SqlResult<()> {
        if channels.iter().all(|channel| is_of_cluster(channel)) {
            self.add(core, database, channels);
            return Ok(());
        }
        if core.proxied.get().is_some() {
            self.queue.readers.note_proxied().await?;
        }
        let mut position = self.lock_position().await?;
        self.read_on(&mut position).await?;
        self.begin_reading(&mut position).await?;
        // Under the lock: nothing is handed out between the end that was read and this.
        self.add(core, database, channels);
        position.last.into_iter().for_each(|last| tell_proxy(core, last));
        Ok(())
    }

    /// As [`join`](Self::join), for a session that has moved here. Its mailbox first gets what it has missed from `place` on.
    ///
    /// # Errors
    /// As `join`.
    pub async fn rejoin(
        self: &Arc<Self>,
        core: &Arc<SessionCore>,
        database: u32,
        channels: &BTreeSet<String>,
        place: Option<QueuePlace>,
    ) -> SqlResult<()> {
        if channels.iter().all(|channel| is_of_cluster(channel)) {
            return self.join(core, database, channels).await;
        }
        let mut position = self.lock_position().await?;
        self.read_on(&mut position).await?;
        self.begin_reading(&mut position).await?;
        let last = position.last.unwrap_or_default();
        let Some(place) = place.filter(|place| place.entry > 0) else {
            core.mailbox.lose("The session's node failed while it began to listen.");
            return Ok(());
        };
        let mut expected = place.entry;
        let take = |sequence: u64, entry: SqlResult<Entry>, read_at| {
            let Some(entry) = entry.ok().filter(|_| sequence == expected && sequence <= last)
            else {
                return;
            };
            expected += 1;
            for (message, number) in entry.messages.into_iter().zip(1..) {
                let next = QueuePlace { entry: sequence, message: number };
                if next > place
                    && entry.from.database == database
                    && channels.contains(&message.channel)
                {
                    core.mailbox.put(Notification::new(
                        entry.from.pid,
                        message,
                        read_at,
                        Some(next),
                    ));
                }
            }
        };
        self.queue.read_after(place.entry - 1, take).await?;
        if expected <= last {
            core.mailbox.lose("They were deleted while the session moved to another node.");
        }
        self.add(core, database, channels);
        tell_proxy(core, last);
        Ok(())
    }

    /// Does the slow part of a [`join`](Self::join) for `channel` ahead of it.
    ///
    /// # Errors
    /// As `join`.
    pub async fn prepare(self: &Arc<Self>, channel: &str) -> SqlResult<()> {
        match is_of_cluster(channel) {
            true => Ok(()),
            false => self.begin_reading(&mut *self.lock_position().await?).await,
        }
    }

    /// Waits for the other readers unless the queue is unavailable: each of them would take seconds to fail then.
    async fn lock_position(&self) -> SqlResult<LatchGuard<'_, Position>> {
        let unavailable = async {
            loop {
                tokio::time::sleep(JOIN_CHECK_INTERVAL).await;
                if let Err(error) = self.queue.last().await {
                    return error;
                }
            }
        };
        tokio::select! {
            biased;
            position = self.position.lock() => Ok(position),
            error = unavailable => Err(error),
        }
    }

    /// Makes this node a reader from the queue's end on, unless it is one.
    async fn begin_reading(self: &Arc<Self>, position: &mut Position) -> SqlResult<()> {
        position.wanted = Some(Instant::now());
        // First, so that the record is deleted even if this future is dropped.
        if !std::mem::replace(&mut position.is_followed, true) {
            Service::Notifications.spawn(|tracker| follow(Arc::downgrade(self), tracker));
        }
        if position.last.is_none() {
            self.publish(position, self.queue.last().await?).await?;
            // Again: entries that were committed before the record may be gone.
            position.last = Some(self.queue.last().await?);
        }
        Ok(())
    }

    async fn publish(&self, position: &mut Position, last: u64) -> SqlResult<()> {
        // The entries up to here may be deleted from now on.
        self.index.lock().readers().for_each(|core| tell_proxy(core, last));
        self.queue.readers.publish(Some(last)).await?;
        (position.published, position.unpublished_bytes) = (Some(Instant::now()), 0);
        Ok(())
    }

    fn add(&self, core: &Arc<SessionCore>, database: u32, channels: &BTreeSet<String>) {
        let mut index = self.index.lock();
        channels.iter().for_each(|channel| index.add(core, database, channel));
    }

    pub fn leave<'a>(
        &self,
        pid: i32,
        database: u32,
        channels: impl IntoIterator<Item = &'a String>,
    ) {
        let mut index = self.index.lock();
        channels.into_iter().for_each(|channel| index.remove(pid, database, channel));
        if self.is_stopping.load(Ordering::Acquire) {
            self.look();
        }
    }

    // ---- telling ----

    /// False if no session in the cluster listens.
    ///
    /// # Errors
    /// Of the store.
    pub async fn may_exist(&self) -> SqlResult<bool> {
        let is_any_here = self.index.lock().readers().next().is_some();
        Ok(is_any_here || self.queue.readers.may_exist().await?)
    }

    /// Sends `messages` when `txn` commits; the number of their last entry.
    ///
    /// # Errors
    /// As [`Queue::append`].
    pub async fn send(
        self: &Arc<Self>,
        txn: &dyn KvTransaction,
        from: Sender,
        messages: Vec<Message>,
        lock_timeout: Option<Duration>,
    ) -> SqlResult<u64> {
        let bytes = queue::bytes(&messages);
        let last = self.queue.append(txn, from, messages, lock_timeout).await?;
        if self.sent_bytes.fetch_add(bytes, Ordering::Relaxed) + bytes >= STEP_BYTES {
            self.sent_bytes.store(0, Ordering::Relaxed);
            self.tidy_now.notify_one();
        }
        if !self.is_tidying.swap(true, Ordering::AcqRel) {
            Service::Notifications
                .spawn(|tracker| tidy(Arc::downgrade(self), self.tidy_now.clone(), tracker));
        }
        Ok(last)
    }

    /// There may be new entries.
    pub fn look(&self) {
        self.news.notify_one();
    }

    /// Waits until entry `last` has been handed out here, but not for long.
    pub async fn catch_up(&self, last: u64) {
        let caught_up = async {
            let mut position = self.position.lock().await;
            match position.last {
                Some(at) if at < last => self.read_on(&mut position).await,
                Some(_) | None => Ok(()),
            }
        };
        match tokio::time::timeout(OWN_WAIT_MAX, caught_up).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => tracing::debug!(
                target: "sql::notify::listeners",
                %error, "own notifications come later"
            ),
            Err(_) => tracing::debug!(
                target: "sql::notify::listeners",
                "own notifications come later"
            ),
        }
    }

    /// An event of the cluster.
    pub fn tell(&self, message: Message) {
        let cluster = Sender { database: EVERY_DATABASE, pid: 0 };
        self.index.lock().hand_out(cluster, message, Timestamp::ZERO, None);
    }

    /// `pg_notification_queue_usage`.
    ///
    /// # Errors
    /// Of the store.
    pub async fn usage(&self) -> SqlResult<f64> {
        self.queue.usage().await
    }

    /// One round of [`follow`].
    async fn keep_up(&self, position: &mut Position) -> SqlResult<()> {
        let lingers = !self.is_stopping.load(Ordering::Acquire)
            && position.wanted.is_some_and(|at| at.elapsed() < LINGER);
        if !lingers && self.index.lock().readers().next().is_none() {
            position.last = None;
            self.queue.readers.publish(None).await?;
            position.is_followed = false;
            return Ok(());
        }
        self.read_on(position).await?;
        let is_due = position.unpublished_bytes >= STEP_BYTES
            || position.published.is_none_or(|at| at.elapsed() >= RENEWAL_INTERVAL);
        match position.last {
            Some(last) if is_due => self.publish(position, last).await,
            Some(_) | None => Ok(()),
        }
    }

    async fn read_on(&self, position: &mut Position) -> SqlResult<()> {
        let Some(last) = position.last else { return Ok(()) };
        let take = |sequence, entry: SqlResult<Entry>, read_at| {
            let expected = position.last.replace(sequence).map_or(sequence, |last| last + 1);
            position.unpublished_bytes += entry.as_ref().map_or(0, Entry::bytes);
            self.take(expected, sequence, entry, read_at);
        };
        self.queue.read_after(last, take).await
    }

    fn take(&self, expected: u64, sequence: u64, entry: SqlResult<Entry>, read_at: Timestamp) {
        let index = self.index.lock();
        if sequence != expected {
            index.lose("This node was cut off for longer than notifications are kept.");
        }
        match entry {
            Ok(Entry { from, messages, .. }) => {
                for (message, next) in messages.into_iter().zip(1..) {
                    index.hand_out(
                        from,
                        message,
                        read_at,
                        Some(QueuePlace { entry: sequence, message: next }),
                    );
                }
            }
            Err(error) => {
                tracing::error!(
                    target: "sql::notify::listeners",
                    %error, sequence, "failed to read notifications: closing the listening sessions"
                );
                index.lose("Some could not be read.");
            }
        }
    }
}

/// Reads on for as long as a session listens.
async fn follow(listeners: Weak<Listeners>, tracker: Tracker) {
    loop {
        let Some(news) = listeners.upgrade().map(|listeners| listeners.news.clone()) else {
            return;
        };
        let _ = tokio::time::timeout(LOOK_INTERVAL, news.notified()).await;
        let Some(listeners) = listeners.upgrade() else { return };
        let mut position = listeners.position.lock().await;
        if let Err(error) = tracker.attempt(listeners.keep_up(&mut position)).await {
            tracing::debug!(target: "sql::notify::listeners", %error, "notifications wait");
        }
        if !position.is_followed {
            return;
        }
    }
}

/// Deletes entries that are read or old, until only the last one is left.
async fn tidy(listeners: Weak<Listeners>, now: Arc<Notify>, tracker: Tracker) {
    loop {
        let is_early = tokio::time::timeout(TIDY_INTERVAL, now.notified()).await.is_ok();
        let Some(listeners) = listeners.upgrade() else { return };
        match tracker.attempt(listeners.queue.tidy()).await {
            Ok(true) => {}
            // The transaction that has woken this task may not have committed yet.
            Ok(false) if is_early => {}
            Ok(false) => {
                listeners.is_tidying.store(false, Ordering::Release);
                return;
            }
            Err(error) => tracing::debug!(
                target: "sql::notify::listeners",
                %error, "old notifications stay"
            ),
        }
    }
}

impl Server {
    /// Call it once after the start: the queue then keeps nothing for the listeners that this node had before.
    pub fn forget_earlier_listeners(&self) {
        self.background_tasks.lock().spawn(
            Service::Notifications
                .task(|tracker| self.listeners.clone().forget_earlier_processes(tracker)),
        );
    }

    /// Keeps no more notifications for `node`, which has been replaced.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn forget_listeners_of(&self, node: core_domain::NodeId) -> SqlResult<()> {
        self.listeners.forget_node(node).await
    }

    /// Hears of events from now on.
    pub(crate) fn follow_events(self: &Arc<Self>) {
        let server = Arc::downgrade(self);
        self.config.events.subscribe(Arc::new(move |seen| {
            if let Some(server) = server.upgrade() {
                server.hear(seen);
            }
        }));
    }

    fn hear(&self, seen: &SeenEvent) {
        match message(seen) {
            Some(message) => {
                self.events.keep(seen.clone());
                self.listeners.tell(message);
            }
            None if seen.event == DomainEvent::Notified => self.listeners.look(),
            None if matches!(
                seen.event,
                DomainEvent::SettingChanged { .. }
                    | DomainEvent::Audit { .. }
                    | DomainEvent::Repair { .. }
                    | DomainEvent::Job { .. }
                    | DomainEvent::Plan { .. }
            ) =>
            {
                self.events.keep(seen.clone())
            }
            None => {}
        }
    }
}

#[cfg(test)]
mod tests {
    use crate::in_process_cluster::Cluster;
    use crate::{ConnectParams, Server, ServerConfig};
    use core_domain::ClusterId;

    #[tokio::test]
    async fn a_listen_waits_for_a_slow_reader_while_the_queue_is_available() {
        let config = ServerConfig::single(ClusterId(1), [7; 32]);
        functions::install();
        let server = Server::new(
            Cluster::start(&[1]).await.kv(1),
            config,
            &optimizer::CostBased,
            Default::default(),
        );
        let reading = server.listeners.position.lock().await;
        let slow_reader = async move {
            tokio::time::sleep(super::JOIN_CHECK_INTERVAL * 11 / 10).await;
            drop(reading);
        };
        let (prepared, ()) = tokio::join!(server.listeners.prepare("a"), slow_reader);
        prepared.unwrap();
    }

    #[tokio::test]
    async fn a_listen_that_waits_for_other_readers_ends_when_its_time_is_over() {
        let config = ServerConfig::single(ClusterId(1), [7; 32]);
        functions::install();
        let server = Server::new(
            Cluster::start(&[1]).await.kv(1),
            config,
            &optimizer::CostBased,
            Default::default(),
        );
        let (user, database) = ("shanghai".to_owned(), "shanghai".to_owned());
        let params = ConnectParams { user, database, ..ConnectParams::default() };
        let mut session = server.connect(params).await.unwrap();
        let limit = session.prepare("set statement_timeout = '20ms'", &[]).await.unwrap();
        session.execute(&limit, Vec::new()).await.unwrap();
        let _reading = server.listeners.position.lock().await;
        let listen = session.prepare("listen a", &[]).await.unwrap();
        let error = session.execute(&listen, Vec::new()).await.err().expect("it cannot go on");
        assert_eq!(error.sqlstate, "57014");
    }
}
