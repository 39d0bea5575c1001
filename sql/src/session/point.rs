//! A statement that reads one row by its primary key: the shortest way.
//!
//! `select abalance from accounts where aid = $1` is one read of one key. When nothing has to be waited
//! for, it is answered here without a transaction of its own, a future or a stream:
//!
//! ```text
//! plan still current? ─▶ key from constants and parameters ─▶ KvStore::try_get ─▶ columns of the row
//!        │                                      in a block: KvTransaction::try_get
//!        └──────────────── no, or anything unusual: Session::execute ────────────────┘
//! ```
//!
//! Blocks that keep a snapshot, or have none yet, are unusual.
//!
//! What has to wait, for another node as a rule, is executed, but asks the store no more than that:
//! `KvStore::get`.
//!
//! The answer and the receipt are those of the ordinary way, and so are errors, since whatever else could
//! end in one goes there. The causal token moves to what was seen, not to when: often it stays.

use super::transaction::Block;
use super::{Session, now_micros};
use crate::error::SqlResult;
use crate::exec::limits::Limits;
use crate::exec::outcome::{Outcome, Row, RowStream};
use crate::exec::table_code::TableCode;
use crate::session::prepared::{Prepared, VersionedPlan};
use core_domain::{ConsistencyLevel, Guarantee, Key, PointRead, ReadWish};
use datum::Datum;
use expr::Expr;
use planner::{Access, OltpPlan, Plan, Planned, TableLockMode};
use std::sync::{Arc, OnceLock};
use tokio::time::Instant;

/// A plan that is one read by key: what remains to be done when the parameters are known.
pub(crate) struct PointPlan {
    key: Box<[Source]>,
    columns: Box<[Source]>,
    code: OnceLock<Arc<TableCode>>,
}

/// What the store is asked for.
struct Question {
    plan: Arc<VersionedPlan>,
    key: Key,
    wish: ReadWish,
}

/// Where a value comes from.
pub(super) enum Source {
    Constant(Datum),
    Parameter(usize),
    /// Of the row; only in `columns`.
    Column(usize),
}

impl PointPlan {
    /// `None` if `planned` is more than that, or reads the past.
    pub fn of(planned: &Planned) -> Option<Self> {
        let Planned { plan: Plan::Oltp(plan), as_of: None, .. } = planned else { return None };
        let OltpPlan {
            table: Some(_),
            access: Access::PkGet { key },
            columns: _,
            filter: None,
            ties: _,
            limit: None,
            offset: None,
            lock: None,
            project,
            fields: _,
        } = &**plan
        else {
            return None;
        };
        Some(Self { key: Source::all(key)?, columns: Source::all(project)?, code: OnceLock::new() })
    }
}

impl Source {
    pub fn all(exprs: &[Expr]) -> Option<Box<[Self]>> {
        exprs.iter().map(Self::of).collect()
    }

    fn of(expr: &Expr) -> Option<Self> {
        match expr {
            Expr::Const(value, _) => Some(Source::Constant(value.clone())),
            Expr::Param { index, .. } => Some(Source::Parameter(*index)),
            Expr::Column { index, .. } => Some(Source::Column(*index)),
            _ => None,
        }
    }
}

impl Session {
    /// The row that `prepared` asks for, at most one, if it is such a statement and can be answered
    /// without waiting. `None`: execute it.
    pub fn try_point(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<Option<Row>> {
        let question = self.point_question(prepared, params)?;
        let read = match self.txn.kv.clone() {
            None => self.server.kv.try_get(&question.key, &question.wish)?,
            Some(kv) if self.holds_read_tables(&question.plan) => kv.try_get(&question.key)?,
            Some(_) => return None,
        };
        let row = self.point_answer(&question, read, params)?;
        self.core.clear_cancel();
        let shown = self.shown_text.take();
        self.note_point(shown.as_ref().unwrap_or(&prepared.text));
        Some(row)
    }

    /// The same as part of a statement's execution, which may wait. `None`: go on with that.
    ///
    /// # Errors
    /// What ends every statement; of the store.
    pub(super) async fn await_point(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> SqlResult<Option<Outcome>> {
        let Some(question) = self.point_question(prepared, params) else { return Ok(None) };
        let transaction = self.effective.transaction_timeout.map(|limit| Instant::now() + limit);
        let limits = Limits { transaction, ..self.limits() };
        let read = tokio::select! {
            biased;
            read = self.server.kv.get(&question.key, &question.wish) => read?,
            error = limits.reached(&self.core) => return Err(error),
        };
        let row = read.and_then(|read| self.point_answer(&question, read, params));
        Ok(row.map(|row| {
            let columns = prepared.columns.clone().unwrap_or_else(|| Arc::from([]));
            Outcome::Rows { columns, rows: RowStream::ready(row.into_iter().collect()) }
        }))
    }

    /// As every statement of a block holds what it has read.
    fn holds_read_tables(&mut self, plan: &VersionedPlan) -> bool {
        let Some(guards) = &mut self.txn.guards else { return false };
        plan.read_tables.iter().all(|table| guards.hold_now(*table, TableLockMode::AccessShare))
    }

    fn point_question(&self, prepared: &Prepared, params: &[Datum]) -> Option<Question> {
        let plan = prepared.plan();
        let point = plan.point.as_ref()?;
        let in_block = self.txn.block == Block::Explicit;
        if self.txn.block == Block::Implicit
            || in_block != self.txn.kv.is_some()
            || in_block && !self.reads_newest()
            || self.txn.catalog.is_some()
            || params.len() != prepared.param_types.len()
            || self.termination().is_some()
            || self.server.table_locks.any_against_readers()
            // A lock that was lost is noticed where statements are executed.
            || self.core.advisory.is_in_use()
            || self.effective.reads_by_quorum
        {
            return None;
        }
        let version = self.server.catalog.known_version()?;
        if !plan.is_for(version, self.database.oid, &self.effective.search_path) {
            return None;
        }
        let code = match point.code.get() {
            Some(code) => code,
            None => {
                let Plan::Oltp(oltp) = &plan.planned.plan else { return None };
                let code =
                    self.server.shared.codes.get(oltp.table.as_ref()?, &plan.catalog).ok()?;
                point.code.get_or_init(|| code)
            }
        };
        let key = code.key_of(&point.key, params)?;
        let wish = self.read_wish(&plan);
        if !self.dots.is_empty() && wish.level != ConsistencyLevel::Eventual {
            return None;
        }
        Some(Question { plan, key, wish })
    }

    /// Whether a block's next statement reads what is committed by now.
    pub(super) fn reads_newest(&self) -> bool {
        !self.txn.isolation.keeps_snapshot()
            && self.effective.consistency == ConsistencyLevel::Strong
            && !self.has_failed()
    }

    /// `None` if the table may be another one by now.
    fn point_answer(
        &mut self,
        question: &Question,
        read: PointRead,
        params: &[Datum],
    ) -> Option<Option<Row>> {
        let Question { plan, wish, .. } = question;
        // What a table's end erases, it erases after the catalog without it is known here.
        if self.server.table_locks.any_against_readers()
            || !self.server.catalog.is_right_at(read.at)
            || self.server.catalog.known_version() != Some(plan.made_for.catalog)
        {
            return None;
        }
        let point = plan.point.as_ref()?;
        let row = match &read.value {
            Some(value) => Some(point.code.get()?.pick(value, &point.columns, params)?),
            None => None,
        };
        self.server.guarantees.served(false, wish.level, read.served, read.waited);
        let receipt = self.new_receipt();
        let mut replicas = std::mem::take(&mut receipt.replicas);
        replicas.clear();
        replicas.push(read.node);
        *receipt = Guarantee {
            asked: wish.level,
            served: read.served,
            read_timestamp: read.at,
            staleness: read.staleness,
            waited: read.waited,
            redirects: read.redirects,
            replicas,
            ..Guarantee::default()
        };
        self.saw(read.seen);
        Some(row)
    }

    /// For pg_stat_activity: began and ended in one moment.
    fn note_point(&self, text: &Arc<str>) {
        let now = now_micros();
        let mut activity = self.core.activity.lock();
        if !Arc::ptr_eq(&activity.query, text) {
            activity.query = text.clone();
        }
        activity.query_start = now;
        activity.state_change = now;
    }
}

impl TableCode {
    /// `None` if a part is NULL or of the row itself.
    pub(super) fn key_of<'v>(&self, sources: &'v [Source], params: &'v [Datum]) -> Option<Key> {
        let value = |source: &'v Source| {
            let value = match source {
                Source::Constant(value) => value,
                Source::Parameter(index) => params.get(*index)?,
                Source::Column(_) => return None,
            };
            (!value.is_null()).then_some(value)
        };
        if let [source] = sources {
            return self.row_keys.of_values(std::slice::from_ref(value(source)?)).ok();
        }
        let values: Option<Vec<Datum>> =
            sources.iter().map(|source| value(source).cloned()).collect();
        self.row_keys.of_values(&values?).ok()
    }

    /// Only what is asked for; `None` if the bytes are not a row.
    fn pick(&self, value: &[u8], columns: &[Source], params: &[Datum]) -> Option<Row> {
        let view = self.view(value).ok()?;
        let mut row = Vec::with_capacity(columns.len());
        for source in columns {
            row.push(match source {
                Source::Constant(value) => value.clone(),
                Source::Parameter(index) => params.get(*index)?.clone(),
                Source::Column(ordinal) => self.column(&view, *ordinal).ok()?,
            });
        }
        Some(row)
    }
}
