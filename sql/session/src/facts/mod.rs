//! What SQL functions may ask of the session: current_user, settings, sequences, names of objects.

mod administration;
mod advisory_locks;
mod built_ins;
mod commit_timestamps;
mod connection;
mod counters;
mod definitions;
mod edge_functions;
mod host;
mod hypopg;
mod large_objects;
mod privileges;
mod replication_functions;
mod rule_functions;
mod scope;
mod sequence_values;
pub(crate) mod set_config;
mod sizes;
mod standby_functions;
mod virtual_context;

pub(crate) use scope::CatalogScope;

use crate::server::Server;
use crate::server::lock_view::LocksSeen;
use crate::session_core::SessionCore;
use crate::session_core::limits::{cancelled, timed_out, transaction_timed_out};
use crate::session_core::sequences::{Reserving, SequenceOrder};
use core_domain::KvTransaction;
use core_domain::time::cluster_micros;
use datum::Datum;
use executor::sequence;
use expr::SessionFacts;
use expr::session_facts::{
    Administration, AdvisoryLocking, ConnectionInfo, NotifyChannels, ObjectDefinitions,
    ObjectNames, ObjectSizes, PrivilegeInquiry, SequenceAccess, TransactionInfo,
};
use futures::FutureExt as _;
use settings::registry::{at, position};
use sql_base::limits::{Deadline, Limits};
use sql_error::{Severity, SqlError, SqlResult, sqlstate};
use std::pin::pin;
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tokio::time::Instant;

/// Lives as long as one execution.
#[derive(Clone)]
pub(crate) struct Facts {
    pub server: Arc<Server>,
    pub core: Arc<SessionCore>,
    pub scope: CatalogScope,
    pub txn: Arc<dyn KvTransaction>,
    /// The statement's. `None` if it reads no table.
    pub snapshot: Option<core_domain::Timestamp>,
    pub deadline: Arc<Deadline>,
    pub limits: Limits,
    pub seen: Arc<Seen>,
    /// In a transaction of several statements.
    pub in_block: bool,
    /// Sequences that this transaction has restarted or altered.
    pub changed_sequences: Vec<u32>,
    pub sequence_order: SequenceOrder,
    /// It is one statement, and no portal that the client fetches in parts.
    pub runs_at_once: bool,
}

/// What a statement has asked the other nodes, so that it asks only once.
#[derive(Default)]
pub(crate) struct Seen {
    pub locks: LocksSeen,
    counters: counters::CountersSeen,
    versions: commit_timestamps::VersionsSeen,
    reserving: OnceLock<Reserving>,
}

/// Runs a future to its end on this worker thread, which the runtime replaces meanwhile.
pub(crate) fn block_on<T>(future: impl Future<Output = T>) -> T {
    sql_base::cpu::block_on(future)
}

/// Runs the work of a function. Its failure does not make the statement run again, because a rollback of the statement would not undo
/// what its earlier calls have locked or committed.
fn block_on_call<T>(work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
    block_on(work).map_err(without_retry)
}

/// The same for brief work that seldom waits. Handing the worker to another thread takes longer than such work.
fn try_before_blocking<T>(work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
    let mut work = pin!(work);
    match metering::unguarded(|| work.as_mut().now_or_never()) {
        Some(done) => done.map_err(without_retry),
        None => block_on_call(work),
    }
}

fn without_retry(mut error: SqlError) -> SqlError {
    (error.retryable, error.about) = (false, None);
    if error.sqlstate == sqlstate::ADMIN_SHUTDOWN {
        // No exception handler may keep a session alive on a node that stops.
        error.severity = Severity::Fatal;
    }
    error
}

impl Facts {
    /// Returns when the statement is to end, and says why.
    async fn interrupted(&self) -> SqlError {
        let limits = Limits { statement: self.deadline.get(), ..self.limits };
        self.core.limit_reached(limits).await
    }

    pub(crate) fn refuse_if_read_only(&self, function: &str) -> expr::Result<()> {
        match self.txn.options().read_only {
            true => {
                let message = format!("cannot execute {function} in a read-only transaction");
                Err(SqlError::new("25006", message))
            }
            false => Ok(()),
        }
    }

    /// Waits as long as the statement may.
    pub(crate) fn wait_for<T>(&self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        self.core.end_reservations();
        self.wait_for_values(work)
    }

    /// Call it before an effect that a rollback does not undo.
    pub(crate) fn permit_effect(&self) -> SqlResult<()> {
        match self.core.proxied.get() {
            Some(_) => self.wait_for(self.core.permit_effect()),
            None => Ok(()),
        }
    }

    /// As `wait_for`, for the values of a sequence, from which the statement learns nothing about other sequences.
    fn wait_for_values<T>(&self, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
        block_on_call(async {
            tokio::select! {
                biased;
                done = work => done,
                error = self.interrupted() => Err(error),
            }
        })
    }
}

impl SessionFacts for Facts {
    fn clock_timestamp(&self) -> i64 {
        cluster_micros()
    }

    fn warn(&self, message: &str) {
        self.core.warn_once(message);
    }

    fn set_random_state(&self, state: u64) -> expr::Result<()> {
        *self.core.random_state.lock() = Some(state);
        Ok(())
    }

    fn advance_random_state(&self, step: u64) -> Option<u64> {
        let mut state = self.core.random_state.lock();
        *state = state.map(|state| state.wrapping_add(step));
        *state
    }

    fn call_routine(
        &self,
        routine: &Arc<expr::BoundRoutine>,
        args: &[Datum],
    ) -> expr::Result<Vec<Datum>> {
        self.call_blocking(routine, args)
    }

    fn event_rows(&self, event: &str) -> Option<Vec<Vec<Datum>>> {
        let firing = self.core.firing_event.lock();
        firing
            .as_ref()
            .map(|own| if own.event.name() == event { own.rows.clone() } else { Vec::new() })
    }

    fn trigger_depth(&self) -> u32 {
        self.core.trigger_depth.load(std::sync::atomic::Ordering::Relaxed)
    }

    fn setting(&self, name: &str) -> expr::Result<Option<String>> {
        match position(name) {
            Some(at @ (at::TRANSACTION_ISOLATION | at::TRANSACTION_READ_ONLY)) => {
                Ok(Some(self.mode(at)))
            }
            Some(at::LAST_GUARANTEE) => {
                let error = SqlError::not_supported("current_setting of \"last_guarantee\"");
                Err(error.with_hint("Use SHOW last_guarantee."))
            }
            _ => Ok(self.core.settings.lock().show(name).ok()),
        }
    }

    fn set_setting(&self, name: &str, value: Option<&str>, is_local: bool) -> expr::Result<String> {
        self.set_config(name, value, is_local)
    }

    fn nextval(&self, sequence: u32) -> expr::Result<i64> {
        self.refuse_if_read_only_for(sequence, "nextval()")?;
        let descriptor = sequence::expect(&self.scope.catalog, sequence)?;
        self.scope.authority.authorize_nextval(sequence, &self.scope.catalog)?;
        self.next_value(descriptor)
    }

    fn expect_rows(&self, count: usize) {
        self.core.sequences.lock().rows_expected = count as u64;
    }

    fn sleep(&self, duration: Duration) -> expr::Result<()> {
        self.core.end_reservations();
        block_on(async {
            tokio::select! {
                () = tokio::time::sleep(duration) => Ok(()),
                error = self.interrupted() => Err(error),
            }
        })
    }

    fn expect_long_computation(&self) {
        sql_base::cpu::release_worker();
    }

    fn check_cancel(&self) -> expr::Result<()> {
        let now = Instant::now();
        self.check_limits(now)?;
        metering::check()?;
        sql_base::cpu::checkpoint(now.into_std(), || self.check_limits(Instant::now()).is_err());
        Ok(())
    }

    fn connection_info(&self) -> &dyn ConnectionInfo {
        self
    }

    fn transaction_info(&self) -> &dyn TransactionInfo {
        self
    }

    fn sequence_access(&self) -> &dyn SequenceAccess {
        self
    }

    fn object_names(&self) -> &dyn ObjectNames {
        &self.scope
    }

    fn object_definitions(&self) -> &dyn ObjectDefinitions {
        &self.scope
    }

    fn privilege_inquiry(&self) -> &dyn PrivilegeInquiry {
        self
    }

    fn object_sizes(&self) -> &dyn ObjectSizes {
        self
    }

    fn advisory_locking(&self) -> &dyn AdvisoryLocking {
        self
    }

    fn notify_channels(&self) -> &dyn NotifyChannels {
        self
    }

    fn administration(&self) -> &dyn Administration {
        self
    }

    fn large_objects(&self) -> &dyn expr::session_facts::LargeObjectInquiry {
        self
    }
}

impl NotifyChannels for Facts {
    fn notify(&self, channel: &str, payload: &str) -> expr::Result<()> {
        self.core.refuse_on_standby("NOTIFY")?;
        self.core.pending.lock().notify(channel, payload)
    }

    fn listening_channels(&self) -> Vec<String> {
        self.core.mailbox.channels().into_iter().collect()
    }

    fn notification_queue_usage(&self) -> expr::Result<f64> {
        self.wait_for(self.server.listeners.usage())
    }
}

impl Facts {
    fn check_limits(&self, now: Instant) -> expr::Result<()> {
        if self.core.is_cancelled() {
            return Err(cancelled(&self.core));
        }
        if self.deadline.get().is_some_and(|at| now >= at) {
            return Err(timed_out());
        }
        if self.limits.transaction.is_some_and(|at| now >= at) {
            return Err(transaction_timed_out());
        }
        Ok(())
    }
}
