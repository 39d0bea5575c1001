//! Statements of a block that need nobody's answer: BEGIN, an UPDATE of one row by its primary key, an INSERT of one
//! row into a table without keys. The short way of `point.rs`, for writers.
//!
//! ```text
//! table held? plan still current? ─▶ snapshot ─▶ row locked? ─▶ SET over its newest version ─▶ buffered
//!        └────── no, or anything unusual, an error included: Session::execute, from the beginning ──────┘
//! ```
//!
//! What is left of a try is what execution would leave: the same transaction, table and row, held once.

use super::Session;
use super::interrupt::ShortWorkOnly;
use super::point::Source;
use super::transaction::Block;
use crate::exec::statistics::activity::Changes;
use crate::exec::table_code::TableCode;
use crate::session::prepared::{Prepared, VersionedPlan};
use catalog::rows::Lineage;
use catalog::{RowKey, TableDescriptor};
use core_domain::{Guarantee, LockMode, ReplicationMode};
use datum::{ColumnType, Datum, SqlType};
use expr::{EvalContext, Expr, Volatility};
use futures::FutureExt;
use planner::{
    Access, InsertOp, InsertSource, Plan, Planned, TargetSource, TxnModes, TxnPlan, UpdateOp,
    WriteOp, WritePlan,
};
use std::sync::{Arc, OnceLock};

/// A transaction that holds more is looked after.
const BUFFERED_BYTES_MAX: u64 = 1 << 20;

/// A plan that writes one row and touches nothing else.
pub(crate) struct PointWrite {
    row: Target,
    code: OnceLock<Arc<TableCode>>,
}

enum Target {
    /// Under this key.
    Old(Box<[Source]>),
    New,
}

impl PointWrite {
    pub fn of(planned: &Planned) -> Option<Self> {
        let Plan::Write(write) = &planned.plan else { return None };
        let WritePlan { table, op, checks, generated, returning: None } = &**write else {
            return None;
        };
        if !checks.is_empty() || !generated.is_empty() {
            return None;
        }
        let row = match op {
            WriteOp::Update(UpdateOp {
                source: TargetSource::Keys { access: Access::PkGet { key }, filter: None, .. },
                set,
                changes_key: false,
            }) if set.iter().all(|(ordinal, value)| {
                is_settled(value) && !is_used_elsewhere(table, *ordinal)
            }) =>
            {
                Target::Old(Source::all(key)?)
            }
            WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), on_conflict: None })
                if rows.len() == 1
                    && rows[0].iter().all(is_settled)
                    && table.row_key() == RowKey::Hidden
                    && table.indexes.is_empty()
                    && table.foreign_keys().next().is_none() =>
            {
                Target::New
            }
            WriteOp::Insert(_) | WriteOp::Update(_) | WriteOp::Delete(_) => return None,
        };
        Some(Self { row, code: OnceLock::new() })
    }
}

/// Whether indexes or parents depend on a column.
fn is_used_elsewhere(table: &TableDescriptor, ordinal: usize) -> bool {
    let id = table.columns[ordinal].id;
    let mut indexes = table.secondary_indexes();
    indexes.any(|i| i.predicate.is_some() || table.index_ordinals(i).contains(&ordinal))
        || table.foreign_keys().any(|(_, key)| key.columns.contains(&id))
}

/// Whether parameters, the old row, and the transaction's time and formats are all that a value depends on.
fn is_settled(value: &Expr) -> bool {
    let asks_session = |ty: &ColumnType| {
        use SqlType::*;
        let element = ty.ty.element_type();
        let ty = element.as_ref().unwrap_or(&ty.ty);
        matches!(ty, Regclass | Regtype | Regproc | Regnamespace | Regrole | Record)
    };
    !value.any(&mut |part| match part {
        Expr::Subquery { .. } | Expr::OuterColumn { .. } => true,
        Expr::Call { func, .. } => {
            func.def.volatility != Volatility::Immutable
                && func.def.name != "now"
                && func.def.name != "current_timestamp"
        }
        Expr::AnyAll { op, .. } => op.def.volatility != Volatility::Immutable,
        Expr::Cast { cast, .. } => asks_session(&cast.from) || asks_session(&cast.to),
        _ => false,
    })
}

impl Session {
    /// Executes `prepared` if it is such a statement and nothing has to be waited for: its tag. `None`: nothing has
    /// happened, execute it.
    pub fn try_write(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<&'static str> {
        let plan = prepared.plan();
        let tag = match &plan.planned.plan {
            Plan::Txn(TxnPlan::Begin(modes)) => self.begin_at_once(modes)?,
            _ => self.write_at_once(&plan, prepared, params)?,
        };
        self.core.clear_cancel();
        let shown = self.shown_text.take();
        self.note_activity(self.idle_state(), Some(shown.as_ref().unwrap_or(&prepared.text)));
        Some(tag)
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

    fn write_at_once(
        &mut self,
        plan: &Arc<VersionedPlan>,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Option<&'static str> {
        let write = plan.point_write.as_ref()?;
        let is_first = self.txn.kv.is_none();
        if self.txn.block != Block::Explicit
            || !self.reads_newest()
            || self.txn.read_only
            || self.txn.as_of.is_some()
            || self.txn.catalog.is_some()
            || self.txn.replication == Some(ReplicationMode::Provisional)
            || is_first && !self.txn.savepoints.is_empty()
            || self.open_stream.is_some()
            || !self.dots.is_empty()
            || params.len() != prepared.param_types.len()
            || self.termination().is_some()
            || self.core.advisory.is_in_use()
            || self.effective.reads_by_quorum
        {
            return None;
        }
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
    ) -> Option<&'static str> {
        let Plan::Write(planned) = &plan.planned.plan else { return None };
        let WritePlan { table, op, .. } = &**planned;
        let kv = self.txn.open(&self.server).now_or_never()?.ok()?;
        kv.limit_memory(self.effective.transaction_memory);
        // The ordinary way relieves it.
        if kv.buffered_bytes() > BUFFERED_BYTES_MAX.min(self.effective.transaction_memory / 8) {
            return None;
        }
        let guards = self.txn.guards(&self.server, kv.id().0);
        if !plan.shared_tables.iter().all(|(table, mode)| guards.hold_now(*table, *mode)) {
            return None;
        }
        let snapshot = kv.try_begin_writing()?;
        self.go_by(kv.id());
        // In this order: whoever changes the schema has it known here before the tables are free.
        let catalog = &self.server.catalog;
        if catalog.is_outdated()
            || !plan.is_for(
                catalog.known_version()?,
                self.database.oid,
                &self.effective.search_path,
            )
        {
            return None;
        }
        let code = match write.code.get() {
            Some(code) => code,
            None => {
                let code = self.server.shared.codes.get(table, &plan.catalog).ok()?;
                write.code.get_or_init(|| code)
            }
        };
        let types = self.transaction_types();
        let facts = ShortWorkOnly::default();
        let eval = EvalContext::new(&types, &facts).with_params(params);
        let (key, new, lineage, tag) = match (&write.row, op) {
            (Target::Old(key), WriteOp::Update(update)) => {
                let key = code.key_of(key, params)?;
                let old = kv.try_lock(&key, LockMode::NoKeyExclusive)?;
                let (old, lineage) = (code.decode_all(&old).ok()?, Lineage::of(&old).ok()?);
                let mut new = old.clone();
                for (ordinal, value) in &update.set {
                    new[*ordinal] = value.eval(&old, &eval).ok()?;
                }
                (key, new, lineage, "UPDATE 1")
            }
            (Target::New, WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), .. })) => {
                let new = rows[0].iter().map(|value| value.eval(&[], &eval).ok());
                let new = new.collect::<Option<Vec<Datum>>>()?;
                let id = self.server.shared.numbers.take(1)?.start;
                (code.row_keys.hidden(id), new, Lineage::default(), "INSERT 0 1")
            }
            _ => return None,
        };
        let mut columns = code.table.columns.iter().zip(&new);
        if columns.any(|(column, value)| column.not_null && value.is_null()) {
            return None;
        }
        kv.put(key, code.encoder.encode_with(&new, lineage)).ok()?;
        let changes = match write.row {
            Target::Old(_) => Changes::updated(1),
            Target::New => Changes::inserted(1),
        };
        self.core.uncommitted.lock().count(table.id, changes);
        self.txn.replication = Some(ReplicationMode::Quorum);
        self.txn.snapshot_catalog.get_or_insert_with(|| plan.catalog.clone());
        let asked = self.effective.consistency;
        let guarantee = Guarantee { asked, ..kv.guarantee() };
        self.server.guarantees.served(true, asked, guarantee.served, guarantee.waited);
        *self.new_receipt() = guarantee;
        self.saw(snapshot);
        Some(tag)
    }
}
