//! A statement that reads one row by its primary key: the shortest way.
//!
//! `select abalance from accounts where aid = $1` is one read of one key. When nothing has to be waited
//! for, it is answered here without a transaction of its own, a future or a stream:
//!
//! ```text
//! plan still current? ─▶ key from constants and parameters ─▶ KvStore::try_get ─▶ columns of the row
//!        │                                      in a block: KvNoWait::try_get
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

use super::interrupt::ShortWorkOnly;
use super::transaction::Block;
use super::{Session, now_micros};
use crate::session::prepared::{Prepared, VersionedPlan};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{ConsistencyLevel, Guarantee, Key, PointRead, ReadWish};
use datum::{Datum, TypeContext};
use executor::point::{PointKey, Source, is_self_contained};
use executor::projection::{passes, project};
use executor::statement::Outcome;
use executor::stream::RowStream;
use executor::table_code::TableCode;
use expr::EvalContext;
use plan::{Access, OltpPlan, Plan, Planned};
use sql_base::limits::Limits;
use sql_base::{Row, SqlResult};
use std::sync::{Arc, OnceLock};
use syntax::locks::TableLockMode;
use tokio::time::Instant;

/// A plan that is one read by key: what remains to be done when the parameters are known.
pub(crate) struct PointPlan {
    key: PointKey,
    /// `None` if the row has to pass a filter, or values are computed from it.
    columns: Option<Box<[Source]>>,
    code: OnceLock<Arc<TableCode>>,
}

/// The whole result of a statement that took a short path.
#[derive(Debug, PartialEq)]
pub struct Answer {
    pub row: Option<Row>,
    pub tag: &'static str,
}

/// What the store is asked for.
struct Question {
    plan: Arc<VersionedPlan>,
    key: Key,
    wish: ReadWish,
    /// What a computed key was evaluated with. The row's values must see the same time.
    types: Option<Arc<TypeContext>>,
}

impl PointPlan {
    /// `None` if `planned` is more than that, or reads the past.
    pub fn of(planned: &Planned) -> Option<Self> {
        let Planned { plan: Plan::Oltp(plan), as_of: None, .. } = planned else { return None };
        let OltpPlan {
            table: Some(_),
            access: Access::PkGet { key },
            columns: _,
            is_ordered: _,
            filter,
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
        if !project.iter().chain(filter).all(is_self_contained) {
            return None;
        }
        let columns = Source::all(project).filter(|_| filter.is_none());
        Some(Self { key: PointKey::of(key)?, columns, code: OnceLock::new() })
    }
}

impl Session {
    /// Executes `prepared` if it is BEGIN or a statement on one row, and nothing has to be waited for. `None`: nothing
    /// has happened, and [`execute`](Self::execute) is to be called.
    pub fn try_execute(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<Answer> {
        self.follow_system_settings();
        let Some(row) = self.try_point(prepared, params) else {
            return self.try_write(prepared, params);
        };
        Some(Answer { tag: if row.is_some() { "SELECT 1" } else { "SELECT 0" }, row })
    }

    /// The row that `prepared` asks for, if it is a read by key.
    fn try_point(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<Option<Row>> {
        let row = self.read_at_once(prepared, params)?;
        self.core.clear_cancel();
        self.forget_admission_wait();
        let shown = self.shown_text.take();
        self.note_point(shown.as_ref().unwrap_or(&prepared.text));
        Some(row)
    }

    /// The same without a trace in the session's activity.
    pub(super) fn read_at_once(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Option<Option<Row>> {
        let question = self.point_question(prepared, params)?;
        let read = match self.txn.kv.clone() {
            None => self.server.kv.try_get(&question.key, &question.wish)?,
            Some(kv) if self.holds_read_tables(&question.plan) => kv.try_get(&question.key)?,
            Some(_) => return None,
        };
        let at = read.at;
        let row = self.point_answer(&question, read, params)?;
        self.txn.guards.as_mut().is_none_or(|guards| guards.try_rely(at)).then_some(row)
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

    fn point_question(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<Question> {
        let plan = prepared.plan();
        let point = plan.point.as_ref()?;
        let in_block = self.txn.block == Block::Explicit || self.is_nested();
        if self.txn.block == Block::Implicit && !in_block
            || in_block != self.txn.kv.is_some()
            || in_block && !self.reads_newest()
            || self.has_private_catalog()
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
        if !plan.is_for((version, 0), self.database.oid, &self.effective) {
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
        let (key, types) = match &point.key {
            PointKey::Given(sources) => (code.key_of(sources, params)?, None),
            computed @ PointKey::Computed(_) => {
                let (types, facts) = (self.point_types(), ShortWorkOnly::default());
                let key = computed
                    .evaluate(code, &EvalContext::new(&types, &facts).with_params(params))?;
                (key, Some(types))
            }
        };
        let wish = self.read_wish(&plan);
        if !self.dots.is_empty() && wish.level != ConsistencyLevel::Eventual {
            return None;
        }
        Some(Question { plan, key, wish, types })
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
        let code = point.code.get()?;
        let row = match (&read.value, &point.columns, &plan.planned.plan) {
            (Some(value), Some(columns), _) => Some(code.pick(value, columns, params)?),
            (Some(value), None, Plan::Oltp(oltp)) => {
                let types = question.types.clone().unwrap_or_else(|| self.point_types());
                compute(oltp, &code.decode(value, &oltp.columns).ok()?, params, &types)?
            }
            (Some(_), None, _) => return None,
            (None, ..) => None,
        };
        code.key_usage.count_lookup(read.value.is_some());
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
        // A row that TRUNCATE or DROP has removed leaves no version.
        if row.is_some() || !is_planted(PlantedBug::TokenForgetsDeletions) {
            self.saw(read.seen.max(self.schema_since(plan)));
        }
        Some(row)
    }

    fn point_types(&mut self) -> Arc<TypeContext> {
        match self.txn.block {
            Block::None => {
                Arc::new(TypeContext { now: now_micros(), ..self.effective.types.clone() })
            }
            Block::Implicit | Block::Explicit => self.transaction_types(),
        }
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

/// The plan's result for one row. `None` after an error.
fn compute(
    plan: &OltpPlan,
    row: &[Datum],
    params: &[Datum],
    types: &TypeContext,
) -> Option<Option<Row>> {
    let facts = ShortWorkOnly::default();
    let eval = EvalContext::new(types, &facts).with_params(params);
    let is_wanted = passes(plan.filter.as_ref(), row, &eval).ok()?;
    is_wanted.then(|| project(&plan.project, row, &eval)).transpose().ok()
}

impl TableCode {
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
