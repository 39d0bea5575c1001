//! LISTEN, UNLISTEN and NOTIFY: kept until COMMIT, where they take effect with everything else.
//!
//! ```text
//! COMMIT ─▶ new channels are heard from here on ─▶ messages are written by the transaction ─▶ committed
//!                                                     └▶ refused: the channels are as before
//! ```
//!
//! A transaction that is READ ONLY, or reads the past, may notify, as in PostgreSQL. One whose writes are
//! provisional may not: it asks no leader, and the order of notifications is a leader's.

use super::lost_race;
use crate::notify::pending::Pending;
use crate::notify::queue::Sender;
use crate::notify::{Notification, QueuePlace};
use crate::server::Server;
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::transaction::{Block, Transaction};
use core_domain::{DomainEvent, KvTransaction, TxnOptions, out_of_line};
use executor::statement::Outcome;
use plan::Plan;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeSet;
use std::sync::Arc;

/// How often a NOTIFY on its own is repeated after its turn was lost.
const ATTEMPTS_MAX: u32 = 5;

/// What the commit that is about to come does besides.
pub(crate) struct Announced {
    pub listening: BTreeSet<String>,
    /// The number of its last entry in the queue.
    last: Option<u64>,
}

impl Session {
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

    /// Call it when there is no next notification. The client has had all before this place.
    pub fn take_queue_place(&self) -> Option<QueuePlace> {
        self.core.mailbox.take_reached()
    }
}

impl Transaction {
    /// The transaction's own, or one in its place if that has only read the past.
    async fn writing_transaction(
        &mut self,
        server: &Server,
        core: &SessionCore,
    ) -> SqlResult<Arc<dyn KvTransaction>> {
        let kv = match self.as_of {
            None => self.open(server).await?,
            Some(_) => {
                let kv = server.kv.begin(TxnOptions::default()).await?;
                server.opened(&kv);
                self.kv.insert(kv).clone()
            }
        };
        self.go_by(core, kv.assign_id().await?);
        Ok(kv)
    }
}

/// Runs LISTEN, UNLISTEN or NOTIFY.
pub(crate) async fn notification_command(session: &mut Session, plan: &Plan) -> SqlResult<Outcome> {
    let mut attempt = 1;
    loop {
        let tag = note_command(&session.txn, &session.core, plan)?;
        if session.txn.block != Block::None {
            if let Plan::Listen(channel) = plan {
                prepare_listening(session, channel).await?;
            }
            return Ok(Outcome::Complete { tag: tag.to_owned() });
        }
        session.reporter().expect_outcome(&Outcome::Complete { tag: tag.to_owned() });
        match session.commit().await {
            Err(error) if error.retryable && attempt < ATTEMPTS_MAX => attempt += 1,
            done => return done.map(|()| Outcome::Complete { tag: tag.to_owned() }),
        }
    }
}

/// A node's first listener waits for a commit of the node's own. That is better done now than in the block's COMMIT.
async fn prepare_listening(session: &mut Session, channel: &str) -> SqlResult<()> {
    let (core, limits, listeners) =
        (session.core.clone(), session.limits(), session.server.listeners.clone());
    tokio::select! {
        biased;
        prepared = listeners.prepare(channel) => prepared,
        error = core.limit_reached(limits) => Err(error),
    }
}

fn note_command(txn: &Transaction, core: &SessionCore, plan: &Plan) -> SqlResult<&'static str> {
    match plan {
        Plan::Listen(channel) => {
            core.refuse_on_standby("LISTEN")?;
            core.pending.lock().listen(channel);
            Ok("LISTEN")
        }
        Plan::Unlisten(channel) => {
            core.pending.lock().unlisten(channel.as_deref());
            Ok("UNLISTEN")
        }
        Plan::Notify { channel, payload } => {
            core.refuse_on_standby("NOTIFY")?;
            txn.refuse_provisional()?;
            core.pending.lock().notify(channel, payload)?;
            Ok("NOTIFY")
        }
        _ => Err(SqlError::internal("no command for notifications")),
    }
}

/// Right before the commit: does what must be part of it. `None`: there is nothing.
///
/// # Errors
/// Everything was rolled back.
pub(super) async fn announce(session: &mut Session) -> SqlResult<Option<Announced>> {
    if session.core.pending.lock().is_empty() {
        return Ok(None);
    }
    let isolation = session.txn.isolation;
    let (core, limits) = (session.core.clone(), session.limits());
    let prepared = tokio::select! {
        biased;
        prepared = out_of_line(|| prepare_announcement(session)) => prepared,
        error = core.limit_reached(limits) => Err(error),
    };
    match prepared {
        Ok(announced) => Ok(Some(announced)),
        Err(error) => {
            session.abort().await;
            Err(lost_race::explain_refused_commit(session, error, isolation))
        }
    }
}

async fn prepare_announcement(session: &mut Session) -> SqlResult<Announced> {
    let before = session.core.mailbox.channels();
    let (listening, messages) = {
        let pending = session.core.pending.lock();
        (pending.listening(&before), pending.messages())
    };
    let database = session.database.oid;
    let new: BTreeSet<String> = listening.difference(&before).cloned().collect();
    if !new.is_empty() {
        session.server.listeners.join(&session.core, database, &new).await?;
    }
    if messages.is_empty() {
        return Ok(Announced { listening, last: None });
    }
    session.txn.refuse_provisional()?;
    // Without writes, a later listener cannot tell whether this has committed yet.
    let has_writes = session.txn.kv.as_ref().is_some_and(|kv| kv.summary().has_writes);
    if !has_writes && !session.server.listeners.may_exist().await? {
        return Ok(Announced { listening, last: None });
    }
    let kv = session.txn.writing_transaction(&session.server, &session.core).await?;
    let from = Sender { database, pid: session.core.pid };
    let patience = session.effective.lock_timeout;
    let last = session.server.listeners.send(&*kv, from, messages, patience).await?;
    Ok(Announced { listening, last: Some(last) })
}

/// It has committed. A session that listens hears itself before its client hears of the commit.
pub(super) async fn finish_announcement(session: &mut Session, announced: Announced) {
    let Announced { listening, last } = announced;
    let before = session.core.mailbox.channels();
    *session.core.pending.lock() = Pending::default();
    set_listening(session, before.difference(&listening), listening.clone());
    if let Some(last) = last {
        session.server.config.events.publish(DomainEvent::Notified);
        if !listening.is_empty() {
            session.server.listeners.catch_up(last).await;
        }
    }
}

/// Whether it has committed is not known: then the session rather hears too much.
pub(super) async fn perhaps_announced(session: &mut Session, mut announced: Announced) {
    announced.listening.extend(session.core.mailbox.channels());
    finish_announcement(session, announced).await;
}

/// The transaction was rolled back, and with it what it would have announced.
pub(super) fn forget_announcement(session: &Session) {
    let pending = std::mem::take(&mut *session.core.pending.lock());
    if !pending.is_empty() {
        let before = session.core.mailbox.channels();
        let listening = pending.listening(&before);
        set_listening(session, listening.difference(&before), before.clone());
    }
}

/// DISCARD ALL, and the end of the session.
pub(crate) fn stop_listening(session: &Session) {
    forget_announcement(session);
    set_listening(session, &session.core.mailbox.channels(), BTreeSet::new());
}

fn set_listening<'a>(
    session: &Session,
    left: impl IntoIterator<Item = &'a String>,
    listening: BTreeSet<String>,
) {
    session.server.listeners.leave(session.core.pid, session.database.oid, left);
    session.core.mailbox.set_channels(listening);
}
