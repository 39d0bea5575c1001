//! What a session counts about its statements, and the receipt of the last one.

use crate::monitor::databases::DatabaseCounters;
use crate::monitor::metrics::StatementKind;
use crate::monitor::statements::Execution;
use crate::prepared::Prepared;
use crate::server::Server;
use crate::session_core::SessionCore;
use core_domain::Guarantee;
use parking_lot::Mutex;
use plan::hints::{ExecutedPlan, Hints};
use plan::steering::Steering;
use settings::Effective;
use sql_base::resources::Account;
use sql_error::{SqlError, sqlstate};
use std::ops::Range;
use std::sync::{Arc, Weak};
use std::time::Instant;
use telemetry::TraceParent;

/// The planning of the statement that was planned last, until it is executed.
pub(crate) struct Planning {
    pub prepared: Weak<Prepared>,
    pub time: Range<Instant>,
    pub parent: Option<TraceParent>,
}

/// What the last statement was served with; its rows may still be coming.
pub(crate) type Receipt = Arc<Mutex<Option<Guarantee>>>;

pub(crate) struct Meter {
    /// Of its database.
    pub(crate) counters: DatabaseCounters,
    account: Arc<Account>,
    pub(crate) planning: Option<Planning>,
    /// How often the running statement has been executed again.
    pub(crate) retries: u64,
    pub(crate) last_guarantee: Receipt,
    /// The pinned plan of the client's running statement.
    pub(crate) pin: Option<Arc<Hints>>,
    /// Of that statement's last attempt, if the optimizer plans it.
    pub(crate) planned: Option<Arc<Steering>>,
}

impl Meter {
    pub(crate) fn new(counters: DatabaseCounters, account: Arc<Account>) -> Self {
        let last_guarantee = Receipt::default();
        Self {
            counters,
            account,
            planning: None,
            retries: 0,
            last_guarantee,
            pin: None,
            planned: None,
        }
    }

    /// The plan of the client's statement that has just run. `None` if it took a short path, or failed before it was planned.
    pub(crate) fn take_plan(&mut self) -> Option<ExecutedPlan> {
        self.planned.take()?.executed()
    }

    // ---- causal token and receipt ----

    /// The receipt of a new statement: rows of earlier ones have nothing to say in it any more.
    pub(crate) fn new_receipt(&mut self) -> &mut Guarantee {
        if Arc::get_mut(&mut self.last_guarantee).is_none() {
            self.last_guarantee = Receipt::default();
        }
        let receipt = Arc::get_mut(&mut self.last_guarantee).expect("nobody else has it yet");
        receipt.get_mut().get_or_insert_default()
    }

    /// What the last statement was served with.
    pub(crate) fn receipt(&self) -> String {
        self.last_guarantee.lock().as_ref().map(ToString::to_string).unwrap_or_default()
    }

    /// Puts those since the last statement began into the receipt.
    pub(crate) fn note_round_trips(&self, core: &SessionCore) {
        if let Some(receipt) = &mut *self.last_guarantee.lock() {
            receipt.round_trips = core.round_trips.read();
        }
    }

    pub(crate) fn count(
        &self,
        server: &Server,
        effective: &Effective,
        prepared: &Prepared,
        execution: &Execution,
        error: Option<&SqlError>,
    ) {
        let metrics = &server.monitor.metrics;
        metrics.observe_statement(prepared.kind, effective.consistency, execution.took);
        if execution.rows > 0 {
            let changes = prepared.writes && prepared.kind != StatementKind::Select;
            if changes { &metrics.rows_changed } else { &metrics.rows_returned }
                .inc_by(execution.rows);
        }
        error.inspect(|error| self.account.count_refusal(error));
        let mut counters = self.counters.lock();
        counters.active_micros += execution.took.as_micros() as u64;
        counters.deadlocks +=
            u64::from(error.is_some_and(|error| error.sqlstate == sqlstate::DEADLOCK_DETECTED));
    }

    /// `last` has ended a transaction.
    pub(crate) fn count_transaction(&self, last: &Prepared, has_failed: bool) {
        let is_rollback =
            last.kind == StatementKind::Transaction && last.plan().planned.tag.0 == "ROLLBACK";
        match has_failed || is_rollback {
            true => self.counters.lock().rollbacks += 1,
            false => self.counters.lock().commits += 1,
        }
    }
}
