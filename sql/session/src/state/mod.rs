//! One client's conversation: its settings, its transaction, its prepared statements and cursors.
//!
//! ```text
//! core.rs         the part that functions and other sessions see
//! transaction.rs  the transaction's state
//! planning.rs     text to plan: plan cache, re-planning when the catalog has moved
//! prepared.rs     a planned statement
//! literals.rs     texts that differ only in integers share a plan
//! admit.rs        waits for admission while the node is overloaded
//! begin.rs        where a statement begins: transaction, tables, snapshot
//! internal.rs     the same for work that no statement names
//! point.rs        one row by its key, the shortest way
//! statement.rs    running a plan: time-outs, cancel
//! retry.rs        running it again after a retryable error
//! recent.rs       first attempts that bet on a recent snapshot or a guessed row
//! routines/       functions, procedures, triggers and DO
//! lost_race.rs    40001: begin again, or say why not
//! unavailable.rs  58030: what is out of reach
//! idle.rs         lets garbage collection pass an idle READ COMMITTED transaction
//! past.rs         AS OF SYSTEM TIME
//! control.rs      BEGIN, COMMIT, SAVEPOINT, ...
//! two_phase.rs    PREPARE TRANSACTION, COMMIT PREPARED, ROLLBACK PREPARED
//! command.rs      SET, SHOW, PREPARE, DISCARD, ...
//! alter_system.rs ALTER SYSTEM
//! jobs.rs         BACKUP, RESTORE, SHOW BACKUPS, CANCEL JOB
//! replication.rs  the commands of a replication connection; replication_functions.rs has the SQL functions
//! subscriptions.rs  CREATE, ALTER and DROP SUBSCRIPTION; replicated.rs has the session that applies one
//! background.rs  sessions in which jobs work
//! identity.rs     SET ROLE; what a role may do while its statement runs
//! measure.rs      metrics, statistics and traces of statements
//! constraints.rs  SET CONSTRAINTS, and what waits for COMMIT
//! statistics.rs   stores the results of ANALYZE at COMMIT
//! lock_table.rs   LOCK TABLE
//! cursor.rs       DECLARE, FETCH, CLOSE
//! found.rs        the rows of a cursor
//! suspended.rs    the next rows of a query with volatile functions
//! named.rs        prepared statements by name, and lists of what has one
//! portal.rs       cursors that the extended protocol has bound
//! notifications.rs  LISTEN, UNLISTEN, NOTIFY
//! provisional.rs  writes of eventual sessions, and what their token says of them
//! copying.rs      COPY's calls from the wire
//! schema.rs       the locks of a schema change
//! online_index.rs starts the job of CREATE or DROP INDEX CONCURRENTLY, and waits for it
//! temporary.rs    temporary tables, views and sequences
//! worker.rs       stands in for a session on another node, whose query runs here too
//! host.rs         what execution may ask
//! facts.rs        what SQL functions may ask
//! virtual_context.rs  what system relations show beyond the catalog
//! limits.rs       what ends a statement before it is done
//! interrupt.rs    the same before it executes
//! ```
//!
//! May import every other part of this crate.

mod admit;
mod alter_system;
mod background;
mod begin;
mod built_ins;
mod command;
mod commit_check;
mod constraints;
mod control;
mod copying;
pub(crate) mod core;
mod cursor;
mod definitions;
pub(crate) mod facts;
mod found;
mod host;
pub(crate) mod identity;
mod idle;
mod internal;
mod interrupt;
pub(crate) mod jobs;
mod limits;
mod literals;
mod lock_table;
mod lost_race;
mod measure;
mod named;
mod notifications;
mod online_index;
mod own_catalog;
mod past;
mod planning;
mod point;
mod point_sequences;
mod point_write;
pub mod portal;
pub(crate) mod prepared;
mod privileges;
pub(crate) mod provisional;
mod ranges;
mod recent;
mod replicated;
pub(crate) mod replication;
mod replication_functions;
mod retry;
mod routines;
mod schema;
mod schema_locks;
mod sequence_values;
mod set_config;
pub(crate) mod statement;
mod statistics;
mod subscriptions;
mod suspended;
mod tables;
mod templates;
mod temporary;
pub(crate) mod transaction;
mod two_phase;
mod unavailable;
mod used_definitions;
mod virtual_context;
pub(crate) mod worker;

pub(crate) use admit::shown_state;
pub use core::{Activity, SessionCore};
pub use measure::{Measurement, Start};
pub(crate) use planning::reg_name_in;
pub use point::Answer;
pub(crate) use point::PointPlan;
pub(crate) use point_write::PointWrite;
pub(crate) use recent::RecentPlan;

use crate::monitor::databases::DatabaseCounters;
use crate::server::Server;
use crate::server::connect::Admitted;
use catalog::DatabaseDescriptor;
use core_domain::hash::HashMap;
use core_domain::{CausalToken, Guarantee, Timestamp};
use datum::{SqlType, TypeContext};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use portal::Portal;
use settings::registry::at;
use settings::{Actor, Effective};
use sql_base::{Notice, SqlError, SqlResult};
use std::borrow::Cow;

use std::sync::Arc;
use std::time::Duration;
use transaction::{Block, Transaction};

/// What the last statement was served with; its rows may still be coming.
type Receipt = Arc<Mutex<Option<Guarantee>>>;

/// The byte of ReadyForQuery.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TransactionStatus {
    Idle,
    InTransaction,
    Failed,
}

pub struct Session {
    pub(crate) server: Arc<Server>,
    core: Arc<SessionCore>,
    database: Arc<DatabaseDescriptor>,
    /// Of the last statement that has read or written.
    last_actor: Actor,
    /// A copy of what the core's settings say, renewed after each statement.
    effective: Arc<Effective>,
    pub(crate) txn: Transaction,
    /// As last committed.
    temporary: Option<Arc<temporary::TemporaryObjects>>,
    footprint: temporary::Footprint,
    /// That of the cluster's settings which the session follows.
    system_version: u64,
    prepared: HashMap<String, named::NamedStatement>,
    cursors: HashMap<String, cursor::Cursor>,
    portals: HashMap<Box<str>, Portal>,
    /// How many it has bound, unnamed ones too.
    portals_bound: u64,
    /// The numbers of those that the last ROLLBACK TO has ended.
    portals_undone: std::ops::Range<u64>,
    /// A stream that the client has not finished, in a transaction that goes on.
    open_stream: Option<statement::OpenStream>,
    last_guarantee: Receipt,
    /// The causal token's timestamp: everything this session has seen.
    pub(crate) seen: Timestamp,
    dots: Vec<core_domain::token::Dot>,
    /// How long the statement that is about to begin has waited for these.
    dots_awaited: Duration,
    /// How long the statement that is about to begin has waited for admission.
    queued: Duration,
    token_published: Timestamp,
    /// The text of a statement that is run by a template's plan.
    shown_text: Option<Arc<str>>,
    /// A simple query runs: its columns are told with its rows, not before.
    tells_columns: bool,
    /// The statement that runs locks rows, and so many are fetched at first.
    first_part: Option<usize>,
    /// Of its database.
    counters: DatabaseCounters,
    planning: Option<measure::Planning>,
    /// How often the running statement has been executed again.
    retries: u64,
    bets: recent::Bets,
    /// The job that the running statement creates if it commits.
    index_job: Option<u64>,
    routines: routines::Routines,
    /// It applies a subscription.
    is_subscriber: bool,
    /// Keeps the snapshot of CREATE_REPLICATION_SLOT from garbage collection until the next command, as in PostgreSQL.
    exported_snapshot: Option<Arc<dyn core_domain::KvTransaction>>,
    /// Takes the session's place while that is lent to routines.
    stand_in: Option<Box<Session>>,
    is_stand_in: bool,
}

impl Session {
    pub(crate) async fn open(
        server: Arc<Server>,
        core: Arc<SessionCore>,
        database: Arc<DatabaseDescriptor>,
        _: Admitted,
    ) -> SqlResult<Self> {
        let counters = server.monitor.databases.of(database.oid);
        counters.lock().sessions += u64::from(core.is_client);
        let mut session = Self::new(server, core, database, counters, false);
        // A token given as a connection option is checked like one given by SET.
        let token = session.core.settings.lock().get(at::CAUSAL_TOKEN).to_string();
        if !token.is_empty() {
            session.accept_token(&token).await?;
        }
        session.core.settings.lock().take_changes();
        Ok(session)
    }

    fn new(
        server: Arc<Server>,
        core: Arc<SessionCore>,
        database: Arc<DatabaseDescriptor>,
        counters: DatabaseCounters,
        is_stand_in: bool,
    ) -> Self {
        let (effective, system_version) = (core.effective(), core.settings.lock().system_version());
        Self {
            server,
            core,
            database,
            last_actor: effective.identity.actor,
            effective,
            system_version,
            txn: Transaction::default(),
            temporary: None,
            footprint: temporary::Footprint::default(),
            prepared: HashMap::default(),
            cursors: HashMap::default(),
            portals: HashMap::default(),
            portals_bound: 0,
            portals_undone: 0..0,
            open_stream: None,
            last_guarantee: Receipt::default(),
            seen: Timestamp::ZERO,
            dots: Vec::new(),
            dots_awaited: Duration::ZERO,
            token_published: Timestamp::ZERO,
            queued: Duration::ZERO,
            shown_text: None,
            tells_columns: false,
            first_part: None,
            counters,
            planning: None,
            retries: 0,
            bets: recent::Bets::default(),
            index_job: None,
            is_subscriber: false,
            exported_snapshot: None,
            routines: routines::Routines::default(),
            stand_in: None,
            is_stand_in,
        }
    }

    fn new_stand_in(&self) -> Self {
        Self::new(
            self.server.clone(),
            self.core.clone(),
            self.database.clone(),
            self.counters.clone(),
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
        match (self.txn.block, self.has_failed()) {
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
            0 => now_micros(),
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

    /// How `regclass`, `regtype` and their kin print: names instead of numbers. `None`: as a number.
    pub fn reg_name(&self, ty: &datum::SqlType, oid: u32) -> Option<String> {
        planning::reg_name(self, ty, oid)
    }

    /// Rolls back; the connection is gone.
    pub fn close(mut self) -> BoxFuture<'static, ()> {
        Box::pin(async move {
            self.counters.lock().rollbacks += u64::from(self.txn.block != Block::None);
            self.abort().await;
            self.core.advisory.close().await;
        })
    }

    /// When `transaction_timeout` ends the running transaction, and the connection with it.
    pub fn transaction_deadline(&self) -> Option<tokio::time::Instant> {
        // A block that has failed waits for its ROLLBACK only.
        self.txn.deadline.filter(|_| !self.has_failed())
    }

    /// Whether `pg_terminate_backend` or a shutdown asks the connection to end.
    pub fn termination(&self) -> Option<SqlError> {
        if self.core.is_terminated() {
            return Some(SqlError::fatal(
                "57P01",
                "terminating connection due to administrator command",
            ));
        }
        if self.server.is_shutting_down() && self.txn.block == Block::None {
            return Some(SqlError::fatal(
                "57P01",
                "terminating connection because the node is shutting down",
            ));
        }
        None
    }

    // ---- causal token and receipt ----

    /// The receipt of a new statement: rows of earlier ones have nothing to say in it any more.
    fn new_receipt(&mut self) -> &mut Guarantee {
        if Arc::get_mut(&mut self.last_guarantee).is_none() {
            self.last_guarantee = Receipt::default();
        }
        let receipt = Arc::get_mut(&mut self.last_guarantee).expect("nobody else has it yet");
        receipt.get_mut().get_or_insert_default()
    }

    fn saw(&mut self, timestamp: Timestamp) {
        if timestamp > self.seen {
            self.seen = timestamp;
            self.server.saw(timestamp);
        }
    }

    /// Makes the token as text, if it has moved and somebody is about to see it.
    pub(super) fn publish_token(&mut self) {
        let seen = self.seen.max(self.core.seen_beside());
        if self.txn.block == Block::None {
            self.saw(seen);
        }
        if seen == self.token_published {
            return;
        }
        self.token_published = seen;
        let config = &self.server.config;
        let token =
            CausalToken { cluster: config.cluster, timestamp: seen, dots: self.dots.clone() };
        let text = token.seal(&config.token_key);
        self.core.settings.lock().publish(at::CAUSAL_TOKEN, &text);
    }
}

impl Drop for Session {
    fn drop(&mut self) {
        if self.is_stand_in {
            return;
        }
        self.stop_listening();
        self.core.temporary_slots.lock().clear();
        self.temporary = None;
        self.free_temporary();
        self.server.forget(self.core.pid);
    }
}

/// Cluster time, in microseconds since 1970 UTC.
pub(crate) fn now_micros() -> i64 {
    core_domain::time::cluster_micros()
}
