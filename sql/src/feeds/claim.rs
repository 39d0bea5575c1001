//! One session's claim on a slot. It sends heartbeats, which also store the consumer's position, until it is dropped.
//!
//! Each write of the slot checks the claim under the row's lock. So a session that has lost it confirms nothing more.

use super::{position, slots};
use catalog::feeds::{Slot, SlotHolder, StreamState};
use core_domain::time::cluster_micros;
use core_domain::{Feature, TableId, Timestamp};
use datum::Lsn;
use parking_lot::Mutex;
use session::{Server, SessionCore};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::oneshot;
use tokio::time::{Instant, sleep, timeout};

const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
/// A client may connect again before its last session has released the slot.
const RELEASE_WAIT: Duration = Duration::from_secs(1);
const RELEASE_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// A consumer that stays connected for so long works, although it confirms nothing: Debezium does that once a minute. One that
/// fails at a change disconnects at once.
const STEADY_AFTER: Duration = Duration::from_secs(10);

pub(crate) struct Claim {
    shared: Arc<Shared>,
    /// Dropping it makes the heartbeat task release the slot.
    _alive: oneshot::Sender<()>,
}

struct Shared {
    server: Arc<Server>,
    name: String,
    token: Timestamp,
    progress: Mutex<Progress>,
}

/// What the next heartbeat stores.
#[derive(Clone, Default)]
pub(crate) struct Progress {
    pub confirmed: Option<Lsn>,
    pub stream: Option<StreamState>,
    pub stream_began: Option<Instant>,
    pub sent_transactions: u64,
    pub sent_bytes: u64,
    /// The slot is lost, or no longer this claim's.
    pub failure: Option<SqlError>,
}

impl Claim {
    /// A session keeps the claims of its temporary slots. `waits`: for as long as another session has the slot.
    ///
    /// # Errors
    /// 42704, 55006.
    pub async fn take(
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
        waits: bool,
    ) -> SqlResult<(Arc<Self>, Slot)> {
        let began = Instant::now();
        loop {
            let txn = records::begin(&*server.kv).await?;
            let (mut slot, now) = (slots::lock(&*txn, name).await?, server.kv.now().await?);
            let Some(holder) = slots::live_holder(&slot, now) else {
                let claim = Self::assign(server, core, &mut slot, now);
                records::put_record(&*txn, slots::key(name), &slot)?;
                txn.commit().await?;
                return Ok((claim, slot));
            };
            txn.rollback().await;
            let own = core.temporary_slots.lock().get(name).cloned();
            let own = own.and_then(|claim| claim.downcast::<Self>().ok());
            if let Some(own) = own.filter(|own| own.shared.token == holder.claim) {
                return Ok((own, slot));
            }
            if !waits && began.elapsed() >= RELEASE_WAIT {
                return Err(SqlError::new(
                    sqlstate::OBJECT_IN_USE,
                    format!("replication slot \"{name}\" is active for PID {}", holder.pid),
                ));
            }
            sleep(RELEASE_POLL_INTERVAL).await;
        }
    }

    /// # Errors
    /// As [`take`](Self::take); 55000 for a slot of another database.
    pub async fn take_to_read(
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
    ) -> SqlResult<Arc<Self>> {
        let (claim, slot) = Self::take(server, core, name, false).await?;
        if slot.database != core.database_oid {
            return Err(SqlError::new(
                sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                format!("replication slot \"{name}\" was not created in this database"),
            ));
        }
        Ok(claim)
    }

    /// The caller has locked `slot`, and stores it.
    pub(super) fn assign(
        server: &Arc<Server>,
        core: &SessionCore,
        slot: &mut Slot,
        now: Timestamp,
    ) -> Arc<Self> {
        slot.heartbeat = now;
        slot.holder = Some(SlotHolder {
            claim: now,
            pid: core.pid,
            role: core.login_role,
            application_name: core.settings.lock().show("application_name").unwrap_or_default(),
            peer: core.peer,
            connected_at: core.connected_at,
            stream: None,
        });
        let progress = Progress {
            sent_transactions: slot.sent_transactions,
            sent_bytes: slot.sent_bytes,
            ..Progress::default()
        };
        let shared = Arc::new(Shared {
            server: server.clone(),
            name: slot.name.clone(),
            token: now,
            progress: Mutex::new(progress),
        });
        let (alive, dropped) = oneshot::channel();
        tokio::spawn(shared.clone().send_heartbeats(dropped));
        Arc::new(Self { shared, _alive: alive })
    }

    pub fn server(&self) -> &Arc<Server> {
        &self.shared.server
    }

    pub fn slot_name(&self) -> &str {
        &self.shared.name
    }

    pub fn progress(&self) -> parking_lot::MutexGuard<'_, Progress> {
        self.shared.progress.lock()
    }

    /// The slot's log, confirmed position and hold.
    ///
    /// # Errors
    /// 55000 if it is lost.
    pub async fn start(&self) -> SqlResult<(TableId, Lsn, Timestamp)> {
        let (slot, hold) = self.shared.update(|_| {}).await?;
        Ok((
            slot.log,
            slot.confirmed.unwrap_or_default(),
            hold.ok_or_else(|| slots::lost(&slot.name))?,
        ))
    }

    /// Stores the progress. Other sessions can then have the slot, unless it is temporary.
    pub async fn finish(&self) -> SqlResult<()> {
        self.progress().stream = None;
        self.finish_with(|_| {}).await
    }

    pub(super) async fn finish_with(&self, edit: impl FnOnce(&mut Slot)) -> SqlResult<()> {
        let updating = self.shared.update(|slot| {
            edit(slot);
            slot.holder.take_if(|_| !slot.is_temporary);
        });
        updating.await.map(drop)
    }

    /// # Errors
    /// As [`take`](Self::take).
    pub async fn drop_slot(
        server: &Arc<Server>,
        core: &SessionCore,
        name: &str,
        waits: bool,
    ) -> SqlResult<()> {
        let (claim, _) = Self::take(server, core, name, waits).await?;
        claim.shared.update(|slot| (slot.holder, slot.is_temporary) = (None, true)).await?;
        core.temporary_slots.lock().remove(name);
        server.audit(
            core_domain::AuditKind::Ddl,
            core.user.to_string(),
            format!("dropped replication slot \"{name}\""),
        );
        Ok(())
    }
}

impl Progress {
    /// The next [`Slot::streamed_at`] of a slot that does not have this progress yet.
    fn streamed_at(&self, slot: &Slot) -> Option<i64> {
        let has_advanced = self.confirmed > slot.confirmed;
        match self.stream_began {
            Some(began) if has_advanced || began.elapsed() >= STEADY_AFTER => {
                Some(cluster_micros())
            }
            Some(_) => slot.streamed_at.or_else(|| Some(cluster_micros())),
            None => slot.streamed_at.filter(|_| !has_advanced),
        }
    }
}

impl Shared {
    async fn send_heartbeats(self: Arc<Self>, mut dropped: oneshot::Receiver<()>) {
        while timeout(HEARTBEAT_INTERVAL, &mut dropped).await.is_err() {
            match self.update(|_| {}).await {
                Ok((_, Some(_))) => {}
                Ok((_, None)) => self.progress.lock().failure = Some(slots::lost(&self.name)),
                Err(error)
                    if matches!(
                        error.sqlstate.as_str(),
                        sqlstate::UNDEFINED_OBJECT | sqlstate::OBJECT_IN_USE
                    ) =>
                {
                    self.progress.lock().failure = Some(error);
                    return;
                }
                Err(error) => {
                    tracing::debug!(
                        target: "sql::feeds::claim",
                        slot = self.name, %error, "failed to send a slot's heartbeat"
                    )
                }
            }
        }
        // It may be released already. Otherwise it lapses.
        let _ = self.update(|slot| slot.holder = None).await;
    }

    /// Stores the progress and `edit`. A temporary slot goes with its holder. Also returns the hold, unless the slot is lost.
    async fn update(&self, edit: impl FnOnce(&mut Slot)) -> SqlResult<(Slot, Option<Timestamp>)> {
        let (txn, name) = (records::begin(&*self.server.kv).await?, &self.name);
        let mut slot = slots::lock(&*txn, name).await?;
        let Some(holder) = slot.holder.as_mut().filter(|holder| holder.claim == self.token) else {
            return Err(SqlError::new(
                sqlstate::OBJECT_IN_USE,
                format!("replication slot \"{name}\" was taken over by another session"),
            ));
        };
        let progress = self.progress.lock().clone();
        holder.stream = progress.stream;
        if self.server.config.cluster_view.cluster_version().allows(Feature::ExtendedChangeLogs) {
            slot.streamed_at = progress.streamed_at(&slot);
        }
        (slot.heartbeat, slot.confirmed) =
            (Timestamp(txn.id().0), slot.confirmed.max(progress.confirmed));
        (slot.sent_transactions, slot.sent_bytes) =
            (progress.sent_transactions, progress.sent_bytes);
        edit(&mut slot);
        let hold = slots::raise_hold(
            &*txn,
            name,
            position::restart_for(slot.confirmed.unwrap_or_default()),
        )
        .await?;
        match slot.is_temporary && slot.holder.is_none() {
            true => slots::remove(&*txn, name).await?,
            false => records::put_record(&*txn, slots::key(name), &slot)?,
        }
        let hold = if slots::has_gap(&self.server, &slot).await? { None } else { hold };
        txn.commit().await?;
        Ok((slot, hold))
    }
}
