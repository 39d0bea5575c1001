//! LISTEN, UNLISTEN and NOTIFY: kept until COMMIT, where they take effect with everything else.
//!
//! ```text
//! COMMIT ─▶ new channels are heard from here on ─▶ messages are written by the transaction ─▶ committed
//!                                                     └▶ refused: the channels are as before
//! ```
//!
//! A transaction that is READ ONLY, or reads the past, may notify, as in PostgreSQL. One whose writes are
//! provisional may not: it asks no leader, and the order of notifications is a leader's.

use super::Session;
use super::transaction::Block;
use crate::notify::Notification;
use crate::notify::events::message;
use crate::notify::pending::Pending;
use crate::server::Server;
use core_domain::services::Service;
use core_domain::{DomainEvent, KvTransaction, ReplicationMode, SeenEvent, TxnOptions};
use executor::statement::Outcome;
use plan::Plan;
use sql_base::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often a NOTIFY on its own is repeated after its turn was lost.
const ATTEMPTS_MAX: u32 = 5;

/// What the commit that is about to come does besides.
pub(super) struct Announced {
    listening: BTreeSet<String>,
    /// The number of its last entry in the queue.
    last: Option<u64>,
}

impl Session {
    /// Runs LISTEN, UNLISTEN or NOTIFY.
    pub(super) async fn notification_command(&mut self, plan: &Plan) -> SqlResult<Outcome> {
        let mut attempt = 1;
        loop {
            let tag = self.note_command(plan)?;
            if self.txn.block != Block::None {
                if let Plan::Listen(channel) = plan {
                    self.prepare_listening(channel).await?;
                }
                return Ok(Outcome::Complete { tag: tag.to_owned() });
            }
            match self.commit().await {
                Err(error) if error.retryable && attempt < ATTEMPTS_MAX => attempt += 1,
                done => return done.map(|()| Outcome::Complete { tag: tag.to_owned() }),
            }
        }
    }

    /// A node's first listener waits for a commit of the node's own. That is better done now than in the block's COMMIT.
    async fn prepare_listening(&mut self, channel: &str) -> SqlResult<()> {
        let (core, limits, listeners) =
            (self.core.clone(), self.limits(), self.server.listeners.clone());
        tokio::select! {
            biased;
            prepared = listeners.prepare(channel) => prepared,
            error = limits.reached(&core) => Err(error),
        }
    }

    fn note_command(&self, plan: &Plan) -> SqlResult<&'static str> {
        let mut pending = self.core.pending.lock();
        match plan {
            Plan::Listen(channel) => {
                pending.listen(channel);
                Ok("LISTEN")
            }
            Plan::Unlisten(channel) => {
                pending.unlisten(channel.as_deref());
                Ok("UNLISTEN")
            }
            Plan::Notify { channel, payload } => {
                self.refuse_provisional()?;
                pending.notify(channel, payload)?;
                Ok("NOTIFY")
            }
            _ => Err(SqlError::internal("no command for notifications")),
        }
    }

    fn refuse_provisional(&self) -> SqlResult<()> {
        match self.txn.replication {
            Some(ReplicationMode::Provisional) => {
                let what = "NOTIFY in a transaction whose writes are provisional";
                Err(SqlError::unsupported(what)
                    .with_hint("A transaction that begins with NOTIFY writes through Raft."))
            }
            Some(ReplicationMode::Quorum) | None => Ok(()),
        }
    }

    /// Right before the commit: does what must be part of it. `None`: there is nothing.
    ///
    /// # Errors
    /// Everything was rolled back.
    pub(super) async fn announce(&mut self) -> SqlResult<Option<Announced>> {
        if self.core.pending.lock().is_empty() {
            return Ok(None);
        }
        let isolation = self.txn.isolation;
        let (core, limits) = (self.core.clone(), self.limits());
        let prepared = Box::pin(async {
            tokio::select! {
                biased;
                prepared = self.prepare_announcement() => prepared,
                error = limits.reached(&core) => Err(error),
            }
        });
        match prepared.await {
            Ok(announced) => Ok(Some(announced)),
            Err(error) => {
                self.abort().await;
                Err(self.explain_refused_commit(error, isolation))
            }
        }
    }

    async fn prepare_announcement(&mut self) -> SqlResult<Announced> {
        let before = self.core.mailbox.channels();
        let (listening, messages) = {
            let pending = self.core.pending.lock();
            (pending.listening(&before), pending.messages())
        };
        let database = self.database.oid;
        let new: BTreeSet<String> = listening.difference(&before).cloned().collect();
        if !new.is_empty() {
            self.server.listeners.join(&self.core, database, &new).await?;
        }
        if messages.is_empty() {
            return Ok(Announced { listening, last: None });
        }
        self.refuse_provisional()?;
        let kv = self.writing_transaction().await?;
        let from = crate::notify::Sender { database, pid: self.core.pid };
        let patience = self.effective.lock_timeout;
        let last = self.server.listeners.send(&*kv, from, messages, patience).await?;
        Ok(Announced { listening, last: Some(last) })
    }

    /// The transaction's own, or one in its place if that has only read the past.
    async fn writing_transaction(&mut self) -> SqlResult<Arc<dyn KvTransaction>> {
        let kv = match self.txn.as_of {
            None => self.txn.open(&self.server).await?,
            Some(_) => {
                let kv = self.server.kv.begin(TxnOptions::default()).await?;
                self.server.opened(&kv);
                self.txn.kv.insert(kv).clone()
            }
        };
        self.go_by(kv.assign_id().await?);
        Ok(kv)
    }

    /// It has committed. A session that listens hears itself before its client hears of the commit.
    pub(super) async fn announced(&mut self, announced: Announced) {
        let Announced { listening, last } = announced;
        let before = self.core.mailbox.channels();
        *self.core.pending.lock() = Pending::default();
        self.set_listening(before.difference(&listening), listening.clone());
        if let Some(last) = last {
            self.server.config.events.publish(DomainEvent::Notified);
            if !listening.is_empty() {
                self.server.listeners.catch_up(last).await;
            }
        }
    }

    /// Whether it has committed is not known: then the session rather hears too much.
    pub(super) async fn perhaps_announced(&mut self, mut announced: Announced) {
        announced.listening.extend(self.core.mailbox.channels());
        self.announced(announced).await;
    }

    /// The transaction was rolled back, and with it what it would have announced.
    pub(super) fn forget_announcement(&self) {
        let pending = std::mem::take(&mut *self.core.pending.lock());
        if !pending.is_empty() {
            let before = self.core.mailbox.channels();
            let listening = pending.listening(&before);
            self.set_listening(listening.difference(&before), before.clone());
        }
    }

    /// DISCARD ALL, and the end of the session.
    pub(super) fn stop_listening(&self) {
        self.forget_announcement();
        self.set_listening(&self.core.mailbox.channels(), BTreeSet::new());
    }

    fn set_listening<'a>(
        &self,
        left: impl IntoIterator<Item = &'a String>,
        listening: BTreeSet<String>,
    ) {
        self.server.listeners.leave(self.core.pid, self.database.oid, left);
        self.core.mailbox.set_channels(listening);
    }

    /// For the client, between two transactions.
    ///
    /// # Errors
    /// Fatal: notifications were missed, and the session must not go on as if they were not.
    pub fn next_notification(&self) -> SqlResult<Option<Arc<Notification>>> {
        if !self.core.mailbox.has_mail() {
            return Ok(None);
        }
        let next = self.core.mailbox.take()?;
        // Its client may look for what it is about.
        next.iter().for_each(|next| self.core.saw_beside(next.read_at));
        Ok(next)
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
            ) =>
            {
                self.events.keep(seen.clone())
            }
            None => {}
        }
    }
}
