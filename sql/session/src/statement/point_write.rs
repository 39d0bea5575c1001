//! Statements of a block that need no waiting: BEGIN, and those of `executor::write::single_row`. The short path of
//! `point.rs`, for writers.
//!
//! ```text
//! table held? plan still current? ─▶ snapshot ─▶ row locked? ─▶ new version and index entries ─▶ buffered
//!        └────── no, or anything unusual, an error included: Session::execute, from the beginning ──────┘
//! ```
//!
//! What is left of a try is what execution would leave: the same transaction, table and row, held once.

use super::point_sequences::TentativeValues;
use super::{admit, refuse_if_blocked};
use crate::prepared::short_paths::{Answer, PointWrite};
use crate::prepared::tables::mode_of_reading;
use crate::prepared::{Prepared, VersionedPlan};
use crate::state::Session;
use crate::state::transaction::Block;
use crate::transaction::recent;
use core_domain::{Guarantee, KvTransaction, ReplicationMode, TxnSettings};
use datum::Datum;
use executor::execution::ExecContext;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use executor::write::single_row::Execution;
use expr::EvalContext;
use futures::FutureExt;
use plan::Plan;
use sql_base::disk_space::DiskGate;
use std::sync::Arc;
use syntax::options::{TxnModes, TxnPlan};

/// A transaction that holds more is looked after.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;

impl Session {
    pub(crate) fn write_at_once(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Option<Answer> {
        let write = plan.point_write.as_ref()?;
        refuse_if_blocked(self, prepared).ok()?;
        let is_first = self.txn.kv.is_none();
        if self.txn.block != Block::Explicit && !self.routines.is_nested()
            || !self.txn.reads_newest(&self.effective)
            || self.txn.read_only
            || self.txn.as_of.is_some()
            || self.has_private_catalog()
            || self.txn.replication == Some(ReplicationMode::Provisional)
            || is_first && !self.txn.savepoints.is_empty()
            || self.open_stream.is_some()
            || self.portals.unstarted_queries().next().is_some()
            || write.statement.deletes() && !self.core.current_rows.is_empty()
            || !self.causal.dots.is_empty()
            || params.len() != prepared.param_types.len()
            || self.termination().is_some()
            || self.core.advisory.is_in_use()
            || self.effective.reads_by_quorum
        {
            return None;
        }
        self.last_actor = self.effective.identity.actor;
        // An open cursor may have some.
        self.core.end_reservations();
        let done = write_row(self, plan, write, params);
        if done.is_none() && is_first {
            // The block's first statement may be executed again with its whole transaction.
            (self.txn.kv, self.txn.guards) = (None, None);
        }
        done
    }
}

/// As [`Session::try_execute`], for BEGIN and statements that lock.
pub(super) fn try_write(
    session: &mut Session,
    prepared: &Prepared,
    params: &[Datum],
) -> Option<Answer> {
    let plan = prepared.plan();
    let answer = match &plan.planned.plan {
        Plan::Txn(TxnPlan::Begin(modes)) => {
            Answer { row: None, tag: begin_at_once(session, modes)? }
        }
        _ => session.write_at_once(&plan, prepared, params)?,
    };
    session.core.clear_cancel();
    admit::forget_admission_wait(session);
    let shown = session.shown_text.take();
    session.note_activity(session.txn.idle_state(), Some(shown.as_ref().unwrap_or(&prepared.text)));
    Some(answer)
}

fn begin_at_once(session: &mut Session, modes: &TxnModes) -> Option<&'static str> {
    if session.txn.block != Block::None
        || session.txn.kv.is_some()
        || session.termination().is_some()
        || session.core.advisory.is_in_use()
    {
        return None;
    }
    // A new transaction accepts every mode.
    let tag = session.begin(modes).ok()?;
    session.renew_effective();
    Some(tag)
}

fn write_row(
    session: &mut Session,
    plan: &VersionedPlan,
    write: &PointWrite,
    params: &[Datum],
) -> Option<Answer> {
    let kv = session.txn.open(&session.server).now_or_never()?.ok()?;
    kv.configure(TxnSettings {
        memory_bytes_max: Some(session.effective.transaction_memory),
        ..TxnSettings::default()
    });
    let guards = session.txn.guards(&session.server, kv.id().0);
    let read = plan.read_tables.iter().map(|table| (*table, mode_of_reading(&plan.planned.plan)));
    if !plan
        .shared_tables
        .iter()
        .copied()
        .chain(read)
        .all(|(table, mode)| guards.hold_now(table, mode))
        || guards.has_changed()
    {
        return None;
    }
    let snapshot = kv.try_begin_writing()?;
    session.txn.go_by(&session.core, kv.id());
    // In this order: whoever changes the schema has it known here before the tables are free.
    let catalog = &session.server.catalog;
    if catalog.is_outdated()
        || !plan.is_for((catalog.known_version()?, 0), session.database.oid, &session.effective)
    {
        return None;
    }
    session.txn.guards.as_mut()?.try_rely(snapshot).then_some(())?;
    let answer = run_single_row(session, plan, write, &*kv, params)?;
    session.txn.replication = Some(ReplicationMode::Quorum);
    session.txn.snapshot_catalog.get_or_insert_with(|| plan.catalog.clone());
    let asked = session.effective.consistency;
    let guarantee = Guarantee { asked, ..kv.statement().guarantee };
    session.server.guarantees.served(true, asked, guarantee.served, guarantee.waited);
    *session.meter.new_receipt() = guarantee;
    session.causal.saw(&session.server, snapshot);
    Some(answer)
}

/// A write of one row outside a block, which has begun in the ordinary way. If another node leads the row, the statement
/// guesses it. `None`: nothing was written.
pub(super) fn write_alone_at_once(
    session: &mut Session,
    plan: &VersionedPlan,
    columns: Option<&Arc<[ColumnDesc]>>,
    ctx: &ExecContext,
) -> Option<Outcome> {
    let write = plan.point_write.as_ref()?;
    if session.txn.block == Block::Explicit
        || session.routines.is_nested()
        || session.has_private_catalog()
        || ctx.is_provisional
    {
        return None;
    }
    // Only a commit that writes checks a guess.
    let may_guess = session.txn.block == Block::None
        && ctx.txn.summary().is_distributed
        && write.statement.effect().1.is_some()
        && !session.txn.isolation.keeps_snapshot()
        && recent::may_bet(session)
        && write.guesses.allows_bet();
    if may_guess {
        ctx.txn.begin_guessing();
    } else if write.statement.looks_up() || !session.txn.reads_newest(&session.effective) {
        return None;
    }
    let answer = run_single_row(session, plan, write, &*ctx.txn, &ctx.params);
    session.bets.has_guessed = may_guess && ctx.txn.end_guessing();
    let Answer { row, tag } = answer?;
    Some(match columns.cloned() {
        Some(columns) => Outcome::Rows {
            columns,
            rows: RowStream::ready_tagged(Vec::from_iter(row), tag.to_owned()),
        },
        None => Outcome::Complete { tag: tag.to_owned() },
    })
}

/// The statement must hold its table, and have its snapshot and a current plan.
fn run_single_row(
    session: &mut Session,
    plan: &VersionedPlan,
    write: &PointWrite,
    kv: &dyn KvTransaction,
    params: &[Datum],
) -> Option<Answer> {
    let table = &write.statement.table;
    // Only the ordinary path spills.
    let buffered_max = BUFFERED_BYTES_MAX.min(session.effective.transaction_memory / 8);
    let room = buffered_max.checked_sub(kv.summary().buffered_bytes)?;
    let code = match write.code.get() {
        Some(code) => code,
        None => {
            let code = session.server.shared.codes.get(table, &plan.catalog).ok()?;
            write.code.get_or_init(|| code)
        }
    };
    let types = session.transaction_types();
    let facts = TentativeValues::new(session, plan, kv);
    let eval = EvalContext::new(&types, &facts).with_params(params);
    let row = write.statement.run(&Execution {
        txn: kv,
        code,
        eval: &eval,
        row_id: &|| {
            let source = session.core.row_id_source(
                table,
                session.sequence_order(),
                &*session.server.kv,
                kv,
            );
            session.server.shared.numbers.try_row_id(code.table.row_id_min, source)
        },
        bytes_max: usize::try_from(room).ok()?,
        disk: DiskGate {
            resources: &session.server.shared.resources,
            added: &session.core.uncommitted,
        },
    })?;
    facts.keep();
    drop(telemetry::trace::span("single-row path"));
    let (tag, changes) = write.statement.effect();
    if write.statement.looks_up() {
        code.key_usage.count_lookup(true);
    }
    if let Some(changes) = changes {
        code.usage.count_changes(changes.by_kind());
        session.core.uncommitted.lock().count(table.id, changes);
    }
    Some(Answer { row, tag })
}
