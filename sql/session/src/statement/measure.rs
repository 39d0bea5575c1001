//! Measures the statements of clients: metrics, statistics, traces and the log of slow statements.
//!
//! ```text
//! wire:  plan ─▶ planned ─▶ start_statement ─▶ execute and send rows, within the trace ─▶ finish_statement
//! ```
//!
//! Whether a statement is traced is decided after planning, when its fingerprint is known. The span of the planning is
//! added then. Statements that the server runs for itself are not measured.

use super::plan_record;
use crate::monitor::metrics::StatementKind;
use crate::monitor::milliseconds;
use crate::monitor::samples::Example;
use crate::monitor::statements::{Execution, StatementKey};
use crate::prepared::Prepared;
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::meter::Planning;
use crate::state::transaction::Block;
use datum::{Datum, TypeContext};
use settings::Effective;
use sql_error::SqlError;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime};
use telemetry::TraceParent;
use telemetry::trace::{Context, Recorder, Trace, Value};

/// So much of a statement's text is logged.
const LOGGED_BYTES_MAX: usize = 10_000;
/// Of a trace that a client or `trace_sample_rate` asks for.
const SPANS_MAX: usize = 1000;
/// Of a trace that is only a sample for the dashboard.
const SAMPLE_SPANS_MAX: usize = 200;
/// Of a sample's text, and of its parameters.
const EXAMPLE_BYTES_MAX: usize = 16 << 10;
/// Planning that ended longer before the execution is not part of its trace.
const PLANNING_GAP_MAX: Duration = Duration::from_millis(100);

/// How an execution begins.
#[derive(Clone, Copy)]
pub enum Start<'a> {
    /// From its beginning, with these parameters.
    With(&'a [Datum]),
    /// A portal goes on where it was suspended, after this much time of execution.
    After(Duration),
}

/// A statement that is being executed.
pub struct Measurement {
    started: Instant,
    planning: Option<Duration>,
    /// The time of a portal's earlier parts.
    earlier: Option<Duration>,
    /// Its block had failed before: whatever ends it is a rollback.
    had_failed: bool,
    /// It runs in an implicit transaction, which `end_implicit` counts.
    is_implicit: bool,
    /// When its pin was made, if it has one.
    pin_made_at: Option<i64>,
    tracing: Option<Box<Tracing>>,
}

struct Tracing {
    recorder: Recorder,
    parent: Option<TraceParent>,
    is_exported: bool,
    /// `None` if it is not going to be explained.
    params: Option<Vec<Datum>>,
}

impl Measurement {
    /// The time of execution so far, earlier parts included.
    pub fn spent(&self) -> Duration {
        self.earlier.unwrap_or_default() + self.started.elapsed()
    }

    /// The span that the execution must run within, if it is traced.
    #[inline]
    pub fn span(&self) -> Option<Context> {
        self.tracing.as_ref().map(|tracing| tracing.recorder.root().clone())
    }
}

impl Session {
    /// `prepared` has been planned since `began`. `parent` is what its query string names.
    pub fn planned(
        &mut self,
        prepared: &Arc<Prepared>,
        parent: Option<TraceParent>,
        began: Instant,
    ) {
        let prepared = Arc::downgrade(prepared);
        self.meter.planning = Some(Planning { prepared, time: began..Instant::now(), parent });
    }

    pub fn start_statement(&mut self, prepared: &Arc<Prepared>, start: Start<'_>) -> Measurement {
        self.follow_system_settings();
        self.meter.retries = 0;
        self.core.round_trips.reset();
        let (params, earlier) = match start {
            Start::With(params) => (Some(params), None),
            Start::After(earlier) => (None, Some(earlier)),
        };
        let started = Instant::now();
        let planning =
            self.meter.planning.take_if(|last| last.prepared.as_ptr() == Arc::as_ptr(prepared));
        let parent = planning.as_ref().and_then(|planning| planning.parent);
        let time = planning.map(|planning| planning.time);
        let mut measurement = Measurement {
            started,
            planning: time.as_ref().map(|time| time.end - time.start),
            earlier,
            had_failed: self.txn.has_failed(),
            is_implicit: self.is_implicit(),
            pin_made_at: plan_record::begin(self, prepared.query_id()),
            tracing: None,
        };
        let settings = &self.effective;
        let is_sampled = self.server.config.traces.is_some()
            && match parent {
                Some(parent) => parent.is_sampled,
                None => {
                    settings.trace_sample_rate > 0.0
                        && rand::random_bool(settings.trace_sample_rate)
                }
            };
        let is_exported = is_sampled || settings.is_tracing;
        let is_due = |interval| {
            self.server
                .monitor
                .statements
                .is_due_for_trace(&statement_key(self, prepared), interval)
        };
        if !prepared.is_empty() && (is_exported || settings.trace_interval.is_some_and(is_due)) {
            let time = time.filter(|time| started - time.end < PLANNING_GAP_MAX);
            let began = time.as_ref().map_or(started, |time| time.start);
            let (name, node) = (prepared.plan().planned.tag.0, self.server.config.node.0);
            let spans_max = if is_exported { SPANS_MAX } else { SAMPLE_SPANS_MAX };
            let recorder = Recorder::new(name, node, began, spans_max);
            if let Some(time) = time {
                recorder.root().record("plan", time.start, time.end);
            }
            let params = params.filter(|_| prepared.kind.can_be_explained()).map(<[Datum]>::to_vec);
            measurement.tracing = Some(Box::new(Tracing { recorder, parent, is_exported, params }));
        }
        measurement
    }

    /// `outcome` is the number of rows that the statement has returned or changed, or its error.
    pub fn finish_statement(
        &mut self,
        prepared: &Prepared,
        measurement: Measurement,
        outcome: Result<u64, &SqlError>,
    ) {
        let Some(parsed) = &prepared.parsed else { return };
        let Measurement {
            started,
            planning,
            earlier,
            had_failed,
            is_implicit,
            pin_made_at,
            tracing,
        } = measurement;
        let is_resumed = earlier.is_some();
        let is_commit = prepared.kind == StatementKind::Transaction
            && prepared.plan().planned.tag.0 == "COMMIT";
        if prepared.has_receipt || is_commit {
            self.meter.note_round_trips(&self.core);
        }
        let has_receipt = prepared.has_receipt && outcome.is_ok() && !is_resumed;
        let receipt = has_receipt
            .then(|| self.meter.last_guarantee.lock().as_ref().map(|got| (got.served, got.waited)));
        let receipt = receipt.flatten();
        let execution = Execution {
            planning,
            took: started.elapsed(),
            waited: receipt.map_or(Duration::ZERO, |(_, waited)| waited),
            rows: outcome.unwrap_or(0),
            retries: self.meter.retries,
            served: receipt.map(|(served, _)| served),
            has_failed: outcome.is_err(),
            earlier,
            was_traced: tracing.is_some(),
        };
        let key = statement_key(self, prepared);
        let weight =
            self.server.monitor.statements.record(key, &parsed.fingerprint.text, &execution);
        let statement = (key, &*parsed.fingerprint.text);
        plan_record::finish(self, statement, pin_made_at, &execution, outcome.err());
        self.meter.count(&self.server, &self.effective, prepared, &execution, outcome.err());
        if self.txn.block == Block::None && !is_implicit && !is_resumed {
            self.meter.count_transaction(prepared, had_failed || outcome.is_err());
        }
        let trace = tracing.map(|tracing| {
            describe(
                &self.core,
                &self.effective,
                tracing.recorder.root(),
                parsed,
                &execution,
                outcome.err(),
            );
            finish_trace(self, *tracing, prepared, weight)
        });
        let elapsed = execution.took + planning.unwrap_or_default();
        if self.effective.slow_statement.is_some_and(|least| elapsed >= least) {
            log_slow(self, prepared, elapsed, &execution, outcome.err(), trace.as_deref());
        }
    }
}

fn statement_key(session: &Session, prepared: &Prepared) -> StatementKey {
    let id = prepared.query_id();
    StatementKey { role: session.effective.identity.actor.role, database: session.database.oid, id }
}

/// Sets the root span's attributes, by OpenTelemetry's conventions for databases.
#[cold]
fn describe(
    core: &SessionCore,
    effective: &Effective,
    root: &Context,
    parsed: &syntax::Statement,
    execution: &Execution,
    error: Option<&SqlError>,
) {
    let text = |text: &str| Value::Text(text.to_owned().into());
    root.set("db.namespace", text(&core.database));
    root.set("db.query.text", text(&parsed.fingerprint.text));
    root.set("shanghai.consistency", effective.consistency.as_str());
    execution.served.into_iter().for_each(|served| root.set("shanghai.served", served.as_str()));
    if execution.retries > 0 {
        root.set("shanghai.retries", execution.retries);
    }
    match error {
        Some(error) => root.set("error.type", text(&error.sqlstate)),
        None => root.set("shanghai.rows", execution.rows),
    }
}

#[cold]
fn finish_trace(
    session: &Session,
    tracing: Tracing,
    prepared: &Prepared,
    weight: Duration,
) -> Arc<Trace> {
    let Tracing { recorder, parent, is_exported, params } = tracing;
    let spans = recorder.finish();
    let trace = Arc::new(Trace {
        id: parent.map_or_else(|| rand::random::<u128>().max(1), |parent| parent.trace_id),
        remote_parent: parent.map(|parent| parent.span_id),
        root_id: rand::random_range(1..u64::MAX / 2),
        started: SystemTime::now() - spans[0].duration,
        spans,
    });
    let example = || example(&session.effective, prepared, &params?);
    session.server.monitor.samples.offer(statement_key(session, prepared), weight, &trace, example);
    if let Some(export) = session.server.config.traces.as_ref().filter(|_| is_exported) {
        export(trace.clone());
    }
    // So that the trace can be looked at more than once.
    let has_read_trace = session.core.has_read_trace.swap(false, Ordering::Relaxed);
    if is_exported && session.effective.is_tracing && !has_read_trace {
        *session.core.last_trace.lock() = Some(trace.clone());
    }
    trace
}

fn example(effective: &Effective, prepared: &Prepared, params: &[Datum]) -> Option<Example> {
    let size = params.iter().map(Datum::size_bytes).sum::<usize>();
    if prepared.text.len().max(size) > EXAMPLE_BYTES_MAX {
        return None;
    }
    let types = TypeContext::default();
    let params = params.iter().zip(&prepared.param_types).map(|(value, ty)| {
        (ty.oid(), (!value.is_null()).then(|| datum::text::to_string(value, ty, &types)))
    });
    Some(Example {
        text: prepared.text.clone(),
        user: effective.identity.user.clone(),
        search_path: effective.search_path.clone(),
        params: params.collect(),
    })
}

#[cold]
fn log_slow(
    session: &Session,
    prepared: &Prepared,
    elapsed: Duration,
    execution: &Execution,
    error: Option<&SqlError>,
    trace: Option<&Trace>,
) {
    let Some(parsed) = &prepared.parsed else { return };
    let text = match execution.earlier {
        Some(_) => prepared.public_text.clone(),
        // It has the literals that a template lacks.
        None => session.core.activity.lock().query.clone(),
    };
    let guarantee =
        session.meter.last_guarantee.lock().clone().filter(|_| execution.served.is_some());
    tracing::warn!(
        target: "sql::session::measure",
        duration_ms = milliseconds(elapsed),
        waited_ms = execution.served.map(|_| milliseconds(execution.waited)),
        retries = execution.retries,
        pid = session.core.pid,
        user = &*session.core.user,
        database = session.core.database,
        queryid = parsed.fingerprint.id,
        trace_id = trace.map(|trace| format!("{:032x}", trace.id)),
        sqlstate = error.map(|error| &*error.sqlstate),
        guarantee = guarantee.map(|guarantee| guarantee.to_string()),
        statement = &text[..text.floor_char_boundary(LOGGED_BYTES_MAX)],
        "slow statement"
    );
}
