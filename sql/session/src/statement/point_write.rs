//! Statements of a block that need no waiting: BEGIN, and those of `exec::write::single_row`. The short path of
//! `point.rs`, for writers.
//!
//! ```text
//! table held? plan still current? ─▶ snapshot ─▶ row locked? ─▶ new version and index entries ─▶ buffered
//!        └────── no, or anything unusual, an error included: Session::execute, from the beginning ──────┘
//! ```
//!
//! What is left of a try is what execution would leave: the same transaction, table and row, held once.

use super::Session;
use super::point::Answer;
use super::point_sequences::TentativeValues;
use super::recent::BackOff;
use super::tables::mode_of_reading;
use super::transaction::Block;
use crate::session::prepared::{Prepared, VersionedPlan};
use catalog::Catalog;
use core_domain::{Guarantee, KvTransaction, ReplicationMode, TxnSettings};
use datum::Datum;
use executor::execution::ExecContext;
use executor::statement::Outcome;
use executor::stream::{ColumnDesc, RowStream};
use executor::table_code::TableCode;
use executor::write::single_row::{Execution, SingleRow};
use expr::EvalContext;
use futures::FutureExt;
use plan::{Plan, Planned};
use std::sync::{Arc, OnceLock};
use syntax::options::{TxnModes, TxnPlan};

/// A transaction that holds more is looked after.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;

/// A plan that locks or writes one row and touches no other table.
pub(crate) struct PointWrite {
    statement: SingleRow,
    code: OnceLock<Arc<TableCode>>,
    guesses: BackOff,
}

impl PointWrite {
    pub fn of(planned: &Planned, catalog: &Catalog) -> Option<Self> {
        let statement =
            SingleRow::of(&planned.plan, catalog).filter(|_| planned.as_of.is_none())?;
        Some(Self { statement, code: OnceLock::new(), guesses: BackOff::default() })
    }

    /// A commit that rested on a guessed row has ended.
    pub(super) fn note_guess(&self, was_wrong: bool) {
        if was_wrong { self.guesses.note_loss() } else { self.guesses.note_win() }
    }
}

impl Session {
    /// As [`try_execute`](Self::try_execute), for BEGIN and statements that lock.
    pub(super) fn try_write(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<Answer> {
        let plan = prepared.plan();
        let answer = match &plan.planned.plan {
            Plan::Txn(TxnPlan::Begin(modes)) => {
                Answer { row: None, tag: self.begin_at_once(modes)? }
            }
            _ => self.write_at_once(&plan, prepared, params)?,
        };
        self.core.clear_cancel();
        self.forget_admission_wait();
        let shown = self.shown_text.take();
        self.note_activity(self.idle_state(), Some(shown.as_ref().unwrap_or(&prepared.text)));
        Some(answer)
    }

    fn begin_at_once(&mut self, modes: &TxnModes) -> Option<&'static str> {
        if *modes != TxnModes::default()
            || self.txn.block != Block::None
            || self.txn.kv.is_some()
            || self.termination().is_some()
            || self.core.advisory.is_in_use()
        {
            return None;
        }
        let tag = self.begin(modes).ok()?;
        self.renew_effective();
        Some(tag)
    }

    pub(super) fn write_at_once(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Option<Answer> {
        let write = plan.point_write.as_ref()?;
        let is_first = self.txn.kv.is_none();
        if self.txn.block != Block::Explicit && !self.is_nested()
            || !self.reads_newest()
            || self.txn.read_only
            || self.txn.as_of.is_some()
            || self.has_private_catalog()
            || self.txn.replication == Some(ReplicationMode::Provisional)
            || is_first && !self.txn.savepoints.is_empty()
            || self.open_stream.is_some()
            || write.statement.deletes() && !self.core.current_rows.is_empty()
            || !self.dots.is_empty()
            || params.len() != prepared.param_types.len()
            || self.termination().is_some()
            || self.core.advisory.is_in_use()
            || self.effective.reads_by_quorum
        {
            return None;
        }
        self.last_actor = self.effective.identity.actor;
        let done = self.write_row(plan, write, params);
        if done.is_none() && is_first {
            // The block's first statement may be executed again with its whole transaction.
            (self.txn.kv, self.txn.guards) = (None, None);
        }
        done
    }

    fn write_row(
        &mut self,
        plan: &VersionedPlan,
        write: &PointWrite,
        params: &[Datum],
    ) -> Option<Answer> {
        let kv = self.txn.open(&self.server).now_or_never()?.ok()?;
        kv.configure(TxnSettings {
            memory_bytes_max: Some(self.effective.transaction_memory),
            ..TxnSettings::default()
        });
        let guards = self.txn.guards(&self.server, kv.id().0);
        let read =
            plan.read_tables.iter().map(|table| (*table, mode_of_reading(&plan.planned.plan)));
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
        self.go_by(kv.id());
        // In this order: whoever changes the schema has it known here before the tables are free.
        let catalog = &self.server.catalog;
        if catalog.is_outdated()
            || !plan.is_for((catalog.known_version()?, 0), self.database.oid, &self.effective)
        {
            return None;
        }
        self.txn.guards.as_mut()?.try_rely(snapshot).then_some(())?;
        let answer = self.run_single_row(plan, write, &*kv, params)?;
        self.txn.replication = Some(ReplicationMode::Quorum);
        self.txn.snapshot_catalog.get_or_insert_with(|| plan.catalog.clone());
        let asked = self.effective.consistency;
        let guarantee = Guarantee { asked, ..kv.statement().guarantee };
        self.server.guarantees.served(true, asked, guarantee.served, guarantee.waited);
        *self.new_receipt() = guarantee;
        self.saw(snapshot);
        Some(answer)
    }

    /// A write of one row outside a block, which has begun in the ordinary way. If another node leads the row, the statement
    /// guesses it. `None`: nothing was written.
    pub(super) fn write_alone_at_once(
        &mut self,
        plan: &VersionedPlan,
        columns: Option<&Arc<[ColumnDesc]>>,
        ctx: &ExecContext,
    ) -> Option<Outcome> {
        let write = plan.point_write.as_ref()?;
        if self.txn.block == Block::Explicit
            || self.is_nested()
            || self.has_private_catalog()
            || ctx.is_provisional
        {
            return None;
        }
        // Only a commit that writes checks a guess.
        let may_guess = self.txn.block == Block::None
            && ctx.txn.summary().is_distributed
            && write.statement.effect().1.is_some()
            && !self.txn.isolation.keeps_snapshot()
            && self.may_bet()
            && write.guesses.allows_bet();
        if may_guess {
            ctx.txn.begin_guessing();
        } else if write.statement.looks_up() || !self.reads_newest() {
            return None;
        }
        let answer = self.run_single_row(plan, write, &*ctx.txn, &ctx.params);
        self.bets.has_guessed = may_guess && ctx.txn.end_guessing();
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
        &mut self,
        plan: &VersionedPlan,
        write: &PointWrite,
        kv: &dyn KvTransaction,
        params: &[Datum],
    ) -> Option<Answer> {
        let table = &write.statement.table;
        // Only the ordinary path spills.
        let buffered_max = BUFFERED_BYTES_MAX.min(self.effective.transaction_memory / 8);
        let room = buffered_max.checked_sub(kv.summary().buffered_bytes)?;
        let code = match write.code.get() {
            Some(code) => code,
            None => {
                let code = self.server.shared.codes.get(table, &plan.catalog).ok()?;
                write.code.get_or_init(|| code)
            }
        };
        let types = self.transaction_types();
        let facts = TentativeValues::new(self, plan);
        let eval = EvalContext::new(&types, &facts).with_params(params);
        let row = write.statement.run(&Execution {
            txn: kv,
            code,
            eval: &eval,
            row_id: &|| {
                self.server.shared.numbers.take(1, code.table.row_id_min).map(|ids| ids.start)
            },
            bytes_max: usize::try_from(room).ok()?,
        })?;
        facts.keep();
        drop(telemetry::trace::span("single-row path"));
        let (tag, changes) = write.statement.effect();
        if write.statement.looks_up() {
            code.key_usage.count_lookup(true);
        }
        if let Some(changes) = changes {
            code.usage.count_changes(changes.by_kind());
            self.core.uncommitted.lock().count(table.id, changes);
        }
        Some(Answer { row, tag })
    }
}
