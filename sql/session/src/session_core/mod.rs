//! The part of a session that others see: functions that ask for settings, cancel requests,
//! pg_stat_activity.

pub(crate) mod hypothetical;
pub(crate) mod identity;
pub(crate) mod limits;
pub(crate) mod proxied;
pub(crate) mod seals;
pub(crate) mod sequences;
pub(crate) mod volatile;

use crate::notify::mailbox::Mailbox;
use crate::notify::pending::Pending;
use core_domain::round_trips::RoundTripCounter;
use core_domain::time::cluster_micros;
use core_domain::{CausalToken, Timestamp};
use executor::current_rows::CurrentRows;
use executor::deferred::Deferred;
use executor::progress::Progress;
use executor::statistics::uncommitted::Uncommitted;
use locks::advisory::Advisory;
use parking_lot::Mutex;
use sequences::{SequenceUse, SessionSequences};
use serde::{Deserialize, Serialize};
use settings::registry::at;
use settings::{Effective, Settings};
use sql_base::limits::Deadline;
use sql_base::memory::Kept;
use sql_base::resources::{Consumer, Resources};
use sql_error::{Notice, SqlError, SqlResult, sqlstate};
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock};
use telemetry::trace::Trace;
use tokio::sync::Notify;

/// The state of a session that waits for admission, as nodes report it to each other. It is shown as `active`, with [`WAIT_EVENT`].
pub(crate) const QUEUED: &str = "queued";
const WAIT_EVENT: (&str, &str) = ("IPC", "Admission");
/// The same for a session that waits because of the weight of its role or its database.
pub(crate) const HELD_BACK: &str = "held back";
const HELD_BACK_EVENT: (&str, &str) = ("IPC", "CpuWeight");

pub struct SessionCore {
    pub pid: i32,
    pub(crate) secret: i32,
    /// The login role.
    pub user: Arc<str>,
    /// Zero if the catalog has no role of that name.
    pub login_role: u32,
    /// See [`ConnectParams::system_user`].
    pub(crate) system_user: Option<String>,
    pub(crate) tls: Option<system_tables::TlsInfo>,
    pub database: String,
    pub database_oid: u32,
    /// It is charged to the login role and the database, whatever role the session acts as.
    pub consumer: Arc<Consumer>,
    pub peer: Option<SocketAddr>,
    /// False for the server's own sessions.
    pub(crate) is_client: bool,
    pub(crate) is_for_replication: bool,
    /// By their names. They are dropped with their claims.
    pub temporary_slots:
        Mutex<std::collections::BTreeMap<String, Arc<dyn std::any::Any + Send + Sync>>>,
    /// Microseconds since 1970.
    pub connected_at: i64,
    pub settings: Mutex<Settings>,
    /// Whether settings are changed within a transaction that may undo it.
    pub(crate) in_transaction: AtomicBool,
    /// The running statement is the first of a pipeline, and may turn out to be its only one. False within a routine.
    pub(crate) is_pipeline_start: AtomicBool,
    notices: Mutex<Vec<Notice>>,
    has_notices: AtomicBool,
    /// How often notices were taken to be sent.
    notices_sent: AtomicU64,
    /// Counts the waiting notices of routines.
    notices_kept: Kept,
    /// The `Session`, while its statement may call routines.
    pub(crate) lent: Mutex<Option<Box<dyn std::any::Any + Send>>>,
    /// How many triggers are running within each other.
    pub(crate) trigger_depth: AtomicU32,
    pub(crate) firing_event: Mutex<Option<FiringEvent>>,
    /// Counts the statements of routines that may have written.
    pub(crate) nested_writes: AtomicU64,
    /// Set while a client's statement runs under `statement_timeout`.
    pub(crate) deadline: Deadline,
    cancelled: AtomicBool,
    /// The cancel request came while the client's request was held back, so it is meant for that, even if no statement ran yet.
    keeps_cancel: AtomicBool,
    terminated: AtomicBool,
    wake: Notify,
    pub(crate) activity: Mutex<Activity>,
    pub(crate) sequences: Mutex<SessionSequences>,
    pub(crate) sequence_use: Mutex<SequenceUse>,
    /// This node is known to have got a timestamp since the client's statement began.
    pub(crate) knows_epoch: AtomicBool,
    /// The client's statement is an INSERT, UPDATE or DELETE.
    pub(crate) statement_writes: AtomicBool,
    /// What `setseed` has begun.
    pub(crate) random_state: Mutex<Option<u64>>,
    pub(crate) hypothetical: Mutex<hypothetical::HypotheticalIndexes>,
    /// What `set_config` has left for the session to do.
    pub(crate) setting_requests: Mutex<Vec<Request>>,
    pub(crate) advisory: Advisory,
    /// What the running transaction has said with LISTEN, UNLISTEN and NOTIFY.
    pub(crate) pending: Mutex<Pending>,
    /// Constraints that the running transaction has put off.
    pub(crate) deferred: Mutex<Deferred>,
    /// What the running transaction contributes to statistics.
    pub(crate) uncommitted: Mutex<Uncommitted>,
    pub(crate) current_rows: CurrentRows,
    pub(crate) progress: Progress,
    pub(crate) mailbox: Mailbox,
    /// What `shanghai.last_trace` shows.
    pub(crate) last_trace: Mutex<Option<Arc<Trace>>>,
    /// The running statement has read that.
    pub(crate) has_read_trace: AtomicBool,
    /// The running transaction has called `pg_export_snapshot()`.
    pub(crate) has_exported_snapshot: AtomicBool,
    /// What the running transaction goes by at the moment, zero if there is none.
    pub(crate) txn_id: AtomicU64,
    /// The id that `txid_current()` has given the running transaction, which `txn_id` shows only from the next statement on.
    pub(crate) assigned_id: AtomicU64,
    /// Up to when it was shown more than its statements' snapshots: by notifications, advisory locks, and functions
    /// that commit something beside its transaction.
    seen_beside: AtomicU64,
    /// Of the client's running statement.
    pub(crate) round_trips: Arc<RoundTripCounter>,
    /// Set if the session can move to another node.
    pub(crate) proxied: OnceLock<Box<proxied::Proxied>>,
}

datum::thread_safe!(SessionCore);

#[derive(Clone, Copy)]
pub(crate) struct NoticeMark {
    waiting: usize,
    sent: u64,
}

/// A statement whose rows are still coming.
pub(crate) struct Active {
    pub core: Arc<SessionCore>,
    /// What the session is in afterwards.
    pub then: &'static str,
}

impl Drop for Active {
    fn drop(&mut self) {
        let mut activity = self.core.activity.lock();
        activity.state = self.then;
        activity.state_change = cluster_micros();
    }
}

/// What pg_stat_activity shows.
#[derive(Clone, Debug)]
pub struct Activity {
    pub state: &'static str,
    pub query: Arc<str>,
    /// Microseconds since 1970; zero if there is none.
    pub query_start: i64,
    pub transaction_start: i64,
    pub state_change: i64,
}

/// The event whose triggers are running, with the rows that they can ask for.
pub(crate) struct FiringEvent {
    pub event: catalog::event_trigger::DdlEvent,
    pub rows: Vec<sql_base::Row>,
}

impl SessionCore {
    pub(crate) fn new(
        pid: i32,
        secret: i32,
        params: &ConnectParams,
        login_role: u32,
        database: &catalog::DatabaseDescriptor,
        settings: Settings,
        resources: &Resources,
    ) -> Self {
        let now = cluster_micros();
        Self {
            pid,
            secret,
            user: params.user.as_str().into(),
            login_role,
            database: database.name.clone(),
            database_oid: database.oid,
            consumer: resources.consumer(login_role, database.oid),
            system_user: params.system_user.clone(),
            tls: params.tls.clone(),
            peer: params.peer,
            is_client: params.is_client(),
            connected_at: now,
            settings: Mutex::new(settings),
            in_transaction: AtomicBool::new(false),
            is_pipeline_start: AtomicBool::new(false),
            notices: Mutex::default(),
            has_notices: AtomicBool::new(false),
            notices_sent: AtomicU64::new(0),
            is_for_replication: params.is_for_replication,
            temporary_slots: Mutex::default(),
            notices_kept: Kept::new(),
            current_rows: CurrentRows::default(),
            progress: Progress::default(),
            lent: Mutex::default(),
            trigger_depth: AtomicU32::new(0),
            firing_event: Mutex::default(),
            nested_writes: AtomicU64::new(0),
            deadline: Deadline::at(None),
            cancelled: AtomicBool::new(false),
            keeps_cancel: AtomicBool::new(false),
            terminated: AtomicBool::new(false),
            wake: Notify::new(),
            activity: Mutex::new(Activity {
                state: "idle",
                query: "".into(),
                query_start: 0,
                transaction_start: 0,
                state_change: now,
            }),
            sequences: Mutex::default(),
            sequence_use: Mutex::default(),
            knows_epoch: AtomicBool::new(false),
            statement_writes: AtomicBool::new(false),
            random_state: Mutex::default(),
            hypothetical: Mutex::default(),
            setting_requests: Mutex::default(),
            advisory: Advisory::default(),
            pending: Mutex::default(),
            deferred: Mutex::default(),
            uncommitted: Mutex::default(),
            mailbox: Mailbox::default(),
            last_trace: Mutex::default(),
            has_exported_snapshot: AtomicBool::new(false),
            has_read_trace: AtomicBool::new(false),
            txn_id: AtomicU64::new(0),
            assigned_id: AtomicU64::new(0),
            seen_beside: AtomicU64::new(0),
            round_trips: Arc::default(),
            proxied: OnceLock::new(),
        }
    }

    /// Runs the session's task, and counts the round trips that its statements wait for.
    pub fn count_round_trips<F: Future>(
        &self,
        task: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        self.round_trips.clone().scope(task)
    }

    pub(crate) fn saw_beside(&self, at: Timestamp) {
        self.seen_beside.fetch_max(at.0, Ordering::Relaxed);
    }

    pub(crate) fn seen_beside(&self) -> Timestamp {
        Timestamp(self.seen_beside.load(Ordering::Relaxed))
    }

    /// For a statement with an effect that a rollback does not undo, as that of a notice which was sent.
    pub fn forbid_retry(&self) {
        self.notices_sent.fetch_add(1, Ordering::Relaxed);
    }

    pub fn effective(&self) -> Arc<Effective> {
        self.settings.lock().effective().clone()
    }

    /// For a command that a read-only transaction may run, but not on a standby cluster.
    pub(crate) fn refuse_on_standby(&self, command: &str) -> SqlResult<()> {
        if !self.effective().is_standby {
            return Ok(());
        }
        let message = format!("cannot execute {command} during recovery");
        Err(SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, message))
    }

    pub fn notice(&self, notice: Notice) {
        self.notices.lock().push(notice);
        self.has_notices.store(true, Ordering::Release);
    }

    /// A WARNING, unless the same one is already waiting to be sent.
    pub fn warn_once(&self, message: &str) {
        if !self.notices.lock().iter().any(|notice| notice.message == message) {
            self.notice(SqlError::warning("01000", message));
        }
    }

    pub fn has_notices(&self) -> bool {
        self.has_notices.load(Ordering::Relaxed)
    }

    pub(crate) fn take_notices(&self) -> Vec<Notice> {
        if !self.has_notices() || !self.has_notices.swap(false, Ordering::AcqRel) {
            return Vec::new();
        }
        let wanted = severity_rank(self.settings.lock().get(at::CLIENT_MIN_MESSAGES));
        let mut notices = std::mem::take(&mut *self.notices.lock());
        self.notices_kept.give_back();
        notices.retain(|notice| severity_rank(notice.severity.as_str()) >= wanted);
        self.notices_sent.fetch_add(u64::from(!notices.is_empty()), Ordering::Relaxed);
        notices
    }

    /// RAISE: gives the connection a turn to send the notice.
    ///
    /// # Errors
    /// 53200 if too many are waiting.
    pub(crate) async fn send_notice(&self, notice: Notice) -> SqlResult<()> {
        let wanted = severity_rank(self.settings.lock().get(at::CLIENT_MIN_MESSAGES));
        if !self.is_client || severity_rank(notice.severity.as_str()) < wanted {
            return Ok(());
        }
        let texts = [&notice.detail, &notice.hint, &notice.context].into_iter().flatten();
        let bytes = texts.chain([&notice.message]).map(String::len).sum::<usize>();
        self.notices_kept.bytes(size_of_val(&*notice) + bytes)?;
        self.notice_now(notice);
        tokio::task::yield_now().await;
        Ok(())
    }

    pub(crate) fn notice_mark(&self) -> NoticeMark {
        NoticeMark {
            waiting: self.notices.lock().len(),
            sent: self.notices_sent.load(Ordering::Relaxed),
        }
    }

    /// Drops the notices since `mark`. False, and drops none, if any has been sent since.
    pub(crate) fn withdraw_notices(&self, mark: NoticeMark) -> bool {
        let are_unsent = self.notices_sent.load(Ordering::Relaxed) == mark.sent;
        if are_unsent {
            self.notices.lock().truncate(mark.waiting);
        }
        are_unsent
    }

    /// A notice that should reach the client before the statement ends.
    pub(crate) fn notice_now(&self, notice: Notice) {
        self.notice(notice);
        self.wake();
    }

    /// Waits for those, while a statement runs that [reports its progress](super::prepared::Prepared::reports_progress).
    pub async fn next_notices(&self) -> Vec<Notice> {
        self.woken(|| Some(self.take_notices()).filter(|notices| !notices.is_empty())).await
    }

    pub(crate) fn cancel(&self) {
        self.keeps_cancel.fetch_or(self.consumer.is_held_back(), Ordering::Release);
        self.cancelled.store(true, Ordering::Release);
        self.wake.notify_waiters();
    }

    pub(crate) fn terminate(&self) {
        self.terminated.store(true, Ordering::Release);
        self.cancel();
    }

    pub(crate) fn wake(&self) {
        self.wake.notify_waiters();
    }

    pub fn is_cancelled(&self) -> bool {
        self.cancelled.load(Ordering::Acquire)
    }

    pub fn is_terminated(&self) -> bool {
        self.terminated.load(Ordering::Acquire)
    }

    /// A cancel request that came between statements is forgotten, as in PostgreSQL.
    pub fn clear_cancel(&self) {
        if self.has_stale_cancel() {
            self.cancelled.store(false, Ordering::Release);
        }
    }

    /// To be asked before a statement is planned or run.
    pub(crate) fn has_stale_cancel(&self) -> bool {
        self.is_cancelled() && !self.keeps_cancel.load(Ordering::Acquire)
    }

    /// The client has its answer to a query or a pipeline.
    #[inline]
    pub fn end_request(&self) {
        self.keeps_cancel.store(false, Ordering::Relaxed);
    }

    /// Returns when the running statement is to be cancelled.
    pub async fn cancelled(&self) {
        self.woken(|| self.is_cancelled().then_some(())).await;
    }

    /// Returns when the session is to end; if it `may_speak`, also when there are notifications for its
    /// client.
    pub async fn called(&self, may_speak: bool) {
        let is_called = || self.is_terminated() || (may_speak && self.mailbox.has_mail());
        self.woken(|| is_called().then_some(())).await;
    }

    /// Returns when there are no more notifications for the client because some were missed: why.
    pub async fn missed_notifications(&self) -> SqlError {
        self.woken(|| self.mailbox.end()).await
    }

    /// Looks whenever the session is woken, until there is something.
    async fn woken<T>(&self, look: impl Fn() -> Option<T>) -> T {
        loop {
            let woken = self.wake.notified();
            tokio::pin!(woken);
            woken.as_mut().enable();
            if let Some(found) = look() {
                return found;
            }
            woken.await;
        }
    }

    /// `set_config` and SET: checked and applied.
    pub(crate) fn set(&self, name: &str, value: &str, local: bool) -> SqlResult<()> {
        let in_transaction = self.in_transaction.load(Ordering::Acquire);
        // Without a block, what is local goes with the statement's own transaction.
        let mut settings = self.settings.lock();
        settings.set(name, value, local, local || in_transaction)?;
        let ignored = settings.ignored(name);
        drop(settings);
        ignored.iter().for_each(|text| self.warn_once(text));
        Ok(())
    }
}

fn severity_rank(name: &str) -> u8 {
    match name.to_ascii_lowercase().as_str() {
        "debug5" | "debug4" | "debug3" | "debug2" | "debug1" | "debug" => 0,
        "log" => 1,
        "notice" => 2,
        "warning" => 3,
        "error" => 4,
        // INFO always reaches the client.
        _ => 5,
    }
}

/// What a client says about itself at start-up.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct ConnectParams {
    pub user: String,
    pub database: String,
    /// The start-up message's `options`: `-c name=value` and `--name=value`.
    pub options: String,
    /// The other start-up parameters that name settings: application_name, client_encoding, ...
    pub settings: Vec<(String, String)>,
    /// `None`: the server itself, or a client on the Unix socket.
    pub peer: Option<SocketAddr>,
    pub is_on_unix_socket: bool,
    /// `replication=database`.
    pub is_for_replication: bool,
    /// The method and the identity that the client has proved. `None` under trust.
    pub system_user: Option<String>,
    pub tls: Option<system_tables::TlsInfo>,
    /// Also while privileges are open, the user must be a role.
    pub needs_role: bool,
}

impl ConnectParams {
    pub(crate) fn is_client(&self) -> bool {
        self.peer.is_some() || self.is_on_unix_socket
    }
}

pub(crate) enum Request {
    Token(CausalToken),
    /// The transaction is to be read-only from now on.
    ReadOnly,
}

/// The state to show for a session that reports `state`, and the wait event that it implies.
pub fn shown_state(state: &str) -> (&str, Option<(&'static str, &'static str)>) {
    match state {
        QUEUED => ("active", Some(WAIT_EVENT)),
        HELD_BACK => ("active", Some(HELD_BACK_EVENT)),
        state => (state, None),
    }
}
