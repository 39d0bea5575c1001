//! [`Session`], and the parts that it owns.
//!
//! ```text
//! calls.rs        `Routines`: the calls that the session is in
//! causality.rs    `Causality`: what the session has seen
//! deferred_locks.rs  the table locks that online schema changes have put off
//! exported.rs     what a session behind a proxy reports of its state
//! found.rs        the rows of a cursor
//! meter.rs        `Meter`: counters, and the last receipt
//! modes.rs        the isolation level and access mode of the transaction
//! named.rs        `PreparedStatements`: statements by name
//! open_stream.rs  rows that the client has not fetched yet
//! own_catalog.rs  the catalog with the transaction's own changes
//! portals.rs      `Portals`: portals and cursors
//! temporary.rs    `Temporary`: temporary tables, views and sequences
//! transaction.rs  `Transaction`: the block, its savepoints and its locks
//! ```

pub(crate) mod calls;
mod causality;
pub(crate) mod deferred_locks;
pub(crate) mod exported;
pub(crate) mod found;
pub(crate) mod meter;
mod modes;
pub(crate) mod named;
pub(crate) mod open_stream;
pub(crate) mod own_catalog;
pub(crate) mod portals;
mod temporary;
pub(crate) mod transaction;

use crate::monitor::databases::DatabaseCounters;
use crate::prepared::Prepared;
use crate::server::Server;
use crate::server::caller::Caller;
use crate::session_core::limits::RunningTimeout;
use crate::session_core::{Request, SessionCore};
use calls::Routines;
use catalog::DatabaseDescriptor;
use causality::Causality;
use core_domain::CausalToken;
use core_domain::time::cluster_micros;
use datum::{SqlType, TypeContext};
use meter::Meter;
use named::PreparedStatements;
use open_stream::OpenStream;
use portals::Portals;
use settings::registry::at;
use settings::{Actor, Effective};
use sql_base::limits::Limits;
use sql_error::{Notice, SqlError, SqlResult};
use std::borrow::Cow;
use std::sync::Arc;
use std::time::Duration;
use temporary::Temporary;
use tokio::time::Instant;
use transaction::{Block, Transaction};

/// The byte of ReadyForQuery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    InTransaction,
    Failed,
}

pub struct Session {
    pub(crate) server: Arc<Server>,
    pub(crate) core: Arc<SessionCore>,
    pub(crate) database: Arc<DatabaseDescriptor>,
    /// Of the last statement that has read or written.
    pub(crate) last_actor: Actor,
    /// A copy of what the core's settings say, renewed after each statement.
    pub(crate) effective: Arc<Effective>,
    pub txn: Transaction,
    pub(crate) prepared: PreparedStatements,
    pub(crate) portals: Portals,
    pub(crate) temporary: Temporary,
    pub(crate) causal: Causality,
    pub(crate) meter: Meter,
    /// That of the cluster's settings which the session follows.
    system_version: u64,
    /// Of the resource limits that its settings show.
    limits_version: u64,
    /// A stream that the client has not finished, in a transaction that goes on.
    pub(crate) open_stream: Option<OpenStream>,
    /// How long the statement that is about to begin has waited for admission.
    pub(crate) queued: Duration,
    /// The text of a statement that is run by a template's plan.
    pub(crate) shown_text: Option<Arc<str>>,
    /// A simple query runs: its columns are told with its rows, not before.
    pub(crate) tells_columns: bool,
    /// The statement that runs locks rows, and so many are fetched at first.
    pub(crate) first_part: Option<usize>,
    pub(crate) bets: Bets,
    /// The job whose schema change is the running statement.
    pub job: Option<Arc<jobs::Run<Server>>>,
    /// If the session has created that job itself.
    pub(crate) attachment: Option<jobs::Attachment<Server>>,
    pub(crate) routines: Routines,
    /// It applies a subscription.
    pub is_subscriber: bool,
    /// Keeps the snapshot of CREATE_REPLICATION_SLOT from garbage collection until the next command, as in PostgreSQL.
    pub exported_snapshot: Option<Arc<dyn core_domain::KvTransaction>>,
    /// Only behind a proxy.
    pub(crate) exported: Option<Box<exported::Exported>>,
    /// Takes the session's place while that is lent to routines.
    pub(crate) stand_in: Option<Box<Session>>,
    pub(crate) is_stand_in: bool,
}

impl Session {
    pub(crate) fn new(
        server: Arc<Server>,
        core: Arc<SessionCore>,
        database: Arc<DatabaseDescriptor>,
        counters: DatabaseCounters,
        is_stand_in: bool,
    ) -> Self {
        if server.is_upgrading() {
            core.settings.lock().set_upgrading(true);
        }
        if server.read_only.is_closed() {
            core.settings.lock().set_standby(true);
        }
        let (effective, system_version) = (core.effective(), core.settings.lock().system_version());
        let account = core.consumer.account.clone();
        Self {
            server,
            core,
            database,
            last_actor: effective.identity.actor,
            effective,
            system_version,
            limits_version: 0,
            txn: Transaction::default(),
            prepared: PreparedStatements::default(),
            portals: Portals::default(),
            temporary: Temporary::default(),
            causal: Causality::default(),
            meter: Meter::new(counters, account),
            open_stream: None,
            queued: Duration::ZERO,
            shown_text: None,
            tells_columns: false,
            first_part: None,
            bets: Bets::default(),
            job: None,
            attachment: None,
            is_subscriber: false,
            exported_snapshot: None,
            routines: Routines::default(),
            exported: None,
            stand_in: None,
            is_stand_in,
        }
    }

    pub(crate) fn new_stand_in(&self) -> Self {
        Self::new(
            self.server.clone(),
            self.core.clone(),
            self.database.clone(),
            self.meter.counters.clone(),
            true,
        )
    }

    /// For BackendKeyData: process id and secret.
    pub fn backend_key(&self) -> (i32, i32) {
        (self.core.pid, self.core.secret)
    }

    pub fn core(&self) -> &Arc<SessionCore> {
        &self.core
    }

    /// ParameterStatus at start-up: server_version, client_encoding, DateStyle, TimeZone, ...
    pub fn parameters(&self) -> Vec<(String, String)> {
        self.core.settings.lock().reported()
    }

    /// ParameterStatus since the last call, causal_token after each transaction included.
    pub fn take_parameter_changes(&mut self) -> Vec<(&'static str, String)> {
        if self.txn.block == Block::None {
            self.publish_token();
        }
        self.core.settings.lock().take_changes()
    }

    pub fn take_notices(&mut self) -> Vec<Notice> {
        self.core.take_notices()
    }

    pub fn status(&self) -> TransactionStatus {
        match (self.txn.block, self.txn.has_failed()) {
            (Block::None | Block::Implicit, _) => TransactionStatus::Idle,
            (Block::Explicit, false) => TransactionStatus::InTransaction,
            (Block::Explicit, true) => TransactionStatus::Failed,
        }
    }

    /// For printing values as text.
    pub fn type_context(&self) -> &TypeContext {
        &self.effective.types
    }

    /// For reading values of `types` that the client gives as text: `'now'` is the transaction's start.
    pub fn input_context(&self, types: &[SqlType]) -> Cow<'_, TypeContext> {
        use SqlType::*;
        let reads_clock = |ty: &SqlType| {
            let element = ty.element_type();
            let ty = element.as_ref().unwrap_or(ty);
            matches!(ty, Date | Time | Timetz | Timestamp | Timestamptz)
        };
        if !types.iter().any(reads_clock) {
            return Cow::Borrowed(&self.effective.types);
        }
        let now = match self.txn.started_at {
            0 => cluster_micros(),
            started => started,
        };
        Cow::Owned(TypeContext { now, ..self.effective.types.clone() })
    }

    /// `statement_timeout` and `transaction_timeout` of a statement that begins now.
    pub fn timeouts(&self) -> [Option<Duration>; 2] {
        [self.effective.statement_timeout, self.effective.transaction_timeout]
    }

    /// How long the client may say nothing.
    pub fn idle_timeout(&self) -> Option<Duration> {
        match self.status() {
            TransactionStatus::Idle => self.effective.idle_timeout,
            TransactionStatus::InTransaction | TransactionStatus::Failed => {
                self.effective.idle_in_transaction_timeout
            }
        }
    }

    /// When `transaction_timeout` ends the running transaction, and the connection with it.
    pub fn transaction_deadline(&self) -> Option<tokio::time::Instant> {
        // A block that has failed waits for its ROLLBACK only.
        self.txn.deadline.filter(|_| !self.txn.has_failed())
    }

    /// Whether `pg_terminate_backend` or a shutdown asks the connection to end.
    pub fn termination(&self) -> Option<SqlError> {
        self.server.termination(&self.core, self.txn.block != Block::None)
    }

    /// Makes the token as text, if it has moved and somebody is about to see it.
    pub(crate) fn publish_token(&mut self) {
        let seen = self.causal.seen.max(self.core.seen_beside());
        if self.txn.block == Block::None {
            self.causal.saw(&self.server, seen);
        }
        if seen == self.causal.token_published {
            return;
        }
        self.causal.token_published = seen;
        let token = CausalToken {
            cluster: self.server.config.cluster,
            timestamp: seen,
            dots: self.causal.dots.clone(),
        };
        let text = token.seal_with(&self.server.token_signer);
        self.core.settings.lock().publish(at::CAUSAL_TOKEN, &text);
    }

    pub fn server(&self) -> &Arc<Server> {
        &self.server
    }

    pub fn database(&self) -> &DatabaseDescriptor {
        &self.database
    }

    /// The settings and the identity that its statements run with.
    pub fn effective(&self) -> &Effective {
        &self.effective
    }

    /// The newest timestamp that it has read or committed at.
    pub fn seen(&self) -> core_domain::Timestamp {
        self.causal.seen
    }

    #[inline]
    pub fn portals(&self) -> &Portals {
        &self.portals
    }

    #[inline]
    pub fn portals_mut(&mut self) -> &mut Portals {
        &mut self.portals
    }

    #[inline]
    pub fn statements(&self) -> &PreparedStatements {
        &self.prepared
    }

    pub fn statements_mut(&mut self) -> &mut PreparedStatements {
        &mut self.prepared
    }

    pub(crate) fn caller(&self) -> Caller<'_> {
        Caller {
            server: &self.server,
            core: &self.core,
            effective: &self.effective,
            database: &self.database,
            limits: self.limits(),
            in_block: self.txn.block != Block::None,
        }
    }

    /// Whether its simple queries go to a replication command first.
    pub fn is_for_replication(&self) -> bool {
        self.core.is_for_replication
    }

    /// `wal_sender_timeout`.
    pub fn consumer_timeout(&self) -> Option<Duration> {
        let setting = settings::registry::position("wal_sender_timeout")?;
        self.core
            .settings
            .lock()
            .get(setting)
            .parse()
            .ok()
            .filter(|ms| *ms > 0)
            .map(Duration::from_millis)
    }

    /// After a stream.
    pub fn end_replication_command(&mut self) {
        self.note_activity(self.txn.idle_state(), None);
    }

    pub(crate) fn refuse_if_shut_down(&self) -> SqlResult<()> {
        match self.termination() {
            Some(error) => Err(error),
            None => Ok(()),
        }
    }

    /// A transaction block has failed.
    pub(crate) fn note_failure(&mut self) {
        if self.txn.block == Block::Explicit && self.txn.savepoints.is_empty() {
            // Nothing of it will be asked for again.
            if let Some(kv) = self.txn.kv.take() {
                self.causal.saw(&self.server, kv.summary().newest_met);
                self.txn.rollback = Some(tokio::spawn(async move { kv.rollback().await }));
            }
            // They know it, too.
            self.portals.cursors.retain(|_, cursor| cursor.is_held());
            (self.txn.guards, self.txn.deferred_locks) = (None, None);
        }
        if self.txn.block != Block::None {
            self.txn.failed = true;
        }
    }

    /// An error of the wire's own happened: a statement that cannot be parsed, a bad Bind, a
    /// protocol violation.
    pub fn fail(&mut self) {
        self.note_failure();
    }

    pub(crate) fn noting<T>(&mut self, result: SqlResult<T>) -> SqlResult<T> {
        if result.is_err() {
            self.note_failure();
        }
        result
    }

    pub(crate) fn renew_effective(&mut self) {
        let settings = self.core.settings.lock();
        if !Arc::ptr_eq(settings.effective(), &self.effective) {
            self.effective = settings.effective().clone();
            self.txn.types = None;
            // Set within a transaction, it counts from then on.
            let timeout = self.effective.transaction_timeout;
            let open = self.txn.block != Block::None || self.txn.kv.is_some();
            let timeout = timeout.filter(|_| open);
            self.txn.deadline = match (timeout, self.txn.deadline) {
                (Some(_), Some(deadline)) => Some(deadline),
                (timeout, _) => timeout.map(|limit| tokio::time::Instant::now() + limit),
            };
        }
    }

    pub fn note_activity(&self, state: &'static str, query: Option<&Arc<str>>) {
        let now = cluster_micros();
        let mut activity = self.core.activity.lock();
        activity.state = state;
        activity.state_change = now;
        if let Some(query) = query {
            activity.query = query.clone();
            activity.query_start = now;
        }
        activity.transaction_start = self.txn.started_at;
    }

    pub(crate) fn fetch_at_first(&mut self, prepared: &Prepared, rows: usize) {
        let planned = &prepared.plan().planned;
        let matters = executor::stream::locks_rows(&planned.plan) || planned.is_volatile_query;
        self.first_part = matters.then_some(rows);
    }

    /// What ends the running statement, or one that begins now.
    pub fn limits(&self) -> Limits {
        Limits {
            statement: self.routines.outer_deadline().unwrap_or_else(|| {
                let limit = self.effective.statement_timeout?;
                Some(self.core.deadline.get().unwrap_or_else(|| Instant::now() + limit))
            }),
            transaction: self.txn.deadline,
            lock: self.effective.lock_timeout,
        }
    }

    pub(crate) fn transaction_types(&mut self) -> Arc<TypeContext> {
        let now = self.txn.started_at;
        let types = || Arc::new(TypeContext { now, ..self.effective.types.clone() });
        self.txn.types.get_or_insert_with(types).clone()
    }

    /// Gives all waits of a statement one deadline, which counts its wait for admission. `None` without a `statement_timeout`, and
    /// within another statement.
    pub(crate) fn start_timeout(&mut self) -> Option<RunningTimeout> {
        let queued = std::mem::take(&mut self.queued);
        let limit = self.effective.statement_timeout?;
        if self.routines.outer_deadline().is_some() || self.core.deadline.get().is_some() {
            return None;
        }
        self.core.deadline.renew(Some(Instant::now() + limit.saturating_sub(queued)));
        Some(RunningTimeout(self.core.clone()))
    }

    /// Before a statement is planned, bound or executed: settings that the session has not set itself follow the node's.
    /// A transaction keeps those that it began with.
    #[inline]
    pub fn follow_system_settings(&mut self) {
        if self.system_version != self.server.settings.version() && self.txn.block == Block::None {
            let system = self.server.settings.current();
            self.system_version = system.cluster().version;
            self.core.settings.lock().follow(system);
            self.renew_effective();
        }
        let limits_version = self.server.shared.resources.limits_version();
        if std::mem::replace(&mut self.limits_version, limits_version) != limits_version {
            self.core.show_resource_limits();
        }
        let is_standby = self.server.read_only.is_closed();
        if self.effective.is_standby != is_standby && self.txn.block == Block::None {
            self.core.settings.lock().set_standby(is_standby);
            self.renew_effective();
        }
        if self.effective.types.is_upgrading && !self.server.is_upgrading() {
            self.core.settings.lock().set_upgrading(false);
            self.renew_effective();
        }
    }

    #[inline]
    pub fn client_encoding(&self) -> datum::Encoding {
        self.effective.client_encoding
    }

    /// `SET causal_token`: from now on nothing older than it is shown.
    pub(crate) async fn accept_token(&mut self, text: &str) -> SqlResult<()> {
        if !text.trim().is_empty() {
            let token = self.server.open_token(text, self.effective.causal_timeout).await?;
            self.merge_token(token);
        }
        Ok(())
    }

    pub(crate) fn carry_out_setting_requests(&mut self) {
        let requests = std::mem::take(&mut *self.core.setting_requests.lock());
        for request in requests {
            match request {
                Request::Token(token) => self.merge_token(token),
                Request::ReadOnly => self
                    .txn
                    .set_mode_setting(&self.core, at::TRANSACTION_READ_ONLY, "on")
                    .expect("a transaction may always become read-only"),
            }
        }
    }

    fn merge_token(&mut self, token: CausalToken) {
        self.causal.seen = self.causal.seen.max(token.timestamp);
        token.dots.into_iter().for_each(|dot| self.causal.note_dot(dot));
        self.publish_token();
    }
}

/// What the running statement may do, and has done.
#[derive(Clone, Copy, Default)]
pub(crate) struct Bets {
    pub are_allowed: bool,
    /// It runs at a recent snapshot.
    pub is_recent: bool,
    /// Its commit rests on a guessed row.
    pub has_guessed: bool,
    /// Its recent snapshot was too old.
    pub is_outdated: bool,
}
