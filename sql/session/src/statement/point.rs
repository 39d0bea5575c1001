//! A statement that reads one row by its primary key or a unique index: the shortest way.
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
//! A strong read by a unique index reads the entry and then the row, each at its own timestamp. If the row still has the
//! value, no other row has it, so the statement takes effect at the second read.
//!
//! A read by primary key that has to wait, for another node as a rule, is executed, but asks the store no more than that:
//! `KvStore::get`.
//!
//! The answer and the receipt are those of the ordinary way, and so are errors, since whatever else could
//! end in one goes there. The causal token moves to what was seen, not to when: often it stays.

use super::{admit, point_write, refuse_if_blocked};
use crate::planning::interrupt::ShortWorkOnly;
use crate::prepared::short_paths::{Answer, Lookup, PointPlan};
use crate::prepared::{Prepared, VersionedPlan};
use crate::session_core::SessionCore;
use crate::state::Session;
use crate::state::transaction::Block;
use crate::transaction::begin::{self, snapshot_schema};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::time::cluster_micros;
use core_domain::{ConsistencyLevel, Guarantee, Key, PointRead, ReadWish, Timestamp, Value};
use datum::{Datum, TypeContext};
use executor::large_values::{from_one_chunk, has_externals};
use executor::point::{PointKey, Source};
use executor::projection::{passes, project};
use executor::statement::Outcome;
use executor::stream::RowStream;
use executor::table_code::TableCode;
use expr::EvalContext;
use plan::{OltpPlan, Plan};
use sql_base::Row;
use sql_base::limits::Limits;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// A larger row of constants is left to ordinary execution, which limits its size and paces its sending.
const GIVEN_ROW_BYTES_MAX: usize = 8 << 10;

/// What the store is asked for.
struct Question {
    plan: Arc<VersionedPlan>,
    /// Of the row, or of its entry in a unique index.
    key: Key,
    wish: ReadWish,
    /// What a computed key was evaluated with. The row's values must see the same time.
    types: Option<Arc<TypeContext>>,
}

impl Session {
    /// Executes `prepared` if it is BEGIN or a statement on one row, and nothing has to be waited for. `None`: nothing
    /// has happened, and [`execute`](Self::execute) is to be called.
    pub fn try_execute(&mut self, prepared: &Prepared, params: &[Datum]) -> Option<Answer> {
        self.follow_system_settings();
        let Some(row) = try_point(self, prepared, params) else {
            return point_write::try_write(self, prepared, params);
        };
        Some(Answer { tag: if row.is_some() { "SELECT 1" } else { "SELECT 0" }, row })
    }

    /// The same without a trace in the session's activity.
    pub(crate) fn read_at_once(
        &mut self,
        prepared: &Prepared,
        params: &[Datum],
    ) -> Option<Option<Row>> {
        refuse_if_blocked(self, prepared).ok()?;
        let question = point_question(self, prepared, params)?;
        let read = try_read(self, &question, &question.key)?;
        let read = follow_entry(self, &question, read)?;
        let at = read.at;
        let row = point_answer(self, &question, read, params)?;
        self.txn.guards.as_mut().is_none_or(|guards| guards.try_rely(at)).then_some(row)
    }
}

#[inline]
fn try_read(session: &mut Session, question: &Question, key: &Key) -> Option<PointRead> {
    match session.txn.kv.clone() {
        None => session.server.kv.try_get(key, &question.wish),
        Some(kv) if session.txn.holds_read_tables(&question.plan) => kv.try_get(key),
        Some(_) => None,
    }
}

/// The read of the row, if `first` has found an index entry. `None` if the row has lost the entry's value meanwhile.
fn follow_entry(session: &mut Session, question: &Question, first: PointRead) -> Option<PointRead> {
    let point = question.plan.point.as_ref()?;
    let Lookup::Unique(unique) = &point.key else { return Some(first) };
    let Some(entry) = &first.value else { return Some(first) };
    let code = point.code.get()?;
    let key = unique.index(code)?.keys.row_key(&question.key, entry).ok()?;
    let row = try_read(session, question, &key)?;
    if unique.entry_of(code, row.value.as_deref()?)? != question.key {
        return None;
    }
    Some(PointRead { at: row.at.max(first.at), seen: row.seen.max(first.seen), ..row })
}

/// The row that `prepared` asks for, if it is a read by key or a row of constants.
fn try_point(session: &mut Session, prepared: &Prepared, params: &[Datum]) -> Option<Option<Row>> {
    let row = match session.read_at_once(prepared, params) {
        Some(row) => row,
        None => Some(given_row(session, prepared, params)?),
    };
    session.core.clear_cancel();
    admit::forget_admission_wait(session);
    let shown = session.shown_text.take();
    note_point(&session.core, shown.as_ref().unwrap_or(&prepared.text));
    Some(row)
}

/// The same as part of a statement's execution, which may wait. `None`: go on with that.
///
/// # Errors
/// What ends every statement; of the store.
pub(super) async fn await_point(
    session: &mut Session,
    prepared: &Prepared,
    params: &[Datum],
) -> SqlResult<Option<Outcome>> {
    let Some(question) = point_question(session, prepared, params) else { return Ok(None) };
    if !question.plan.point.as_ref().is_some_and(PointPlan::is_by_primary_key) {
        return Ok(None);
    }
    let transaction = session.effective.transaction_timeout.map(|limit| Instant::now() + limit);
    let limits = Limits { transaction, ..session.limits() };
    let read = tokio::select! {
        biased;
        read = session.server.kv.get(&question.key, &question.wish) => read?,
        error = session.core.limit_reached(limits) => return Err(error),
    };
    let row = read.and_then(|read| point_answer(session, &question, read, params));
    Ok(row.map(|row| {
        let columns = prepared.columns.clone().unwrap_or_else(|| Arc::from([]));
        Outcome::Rows { columns, rows: RowStream::ready(row.into_iter().collect()) }
    }))
}

/// Whether the session's state allows a read on this path, and `plan` is current.
fn may_answer(
    session: &Session,
    plan: &VersionedPlan,
    prepared: &Prepared,
    params: &[Datum],
) -> bool {
    let in_block = session.txn.block == Block::Explicit || session.routines.is_nested();
    if session.txn.block == Block::Implicit && !in_block
        || in_block != session.txn.kv.is_some()
        || in_block && !session.txn.reads_newest(&session.effective)
        || session.has_private_catalog()
        || params.len() != prepared.param_types.len()
        || session.termination().is_some()
        || session.server.locks.tables().any_against_readers()
        // A lock that was lost is noticed where statements are executed.
        || session.core.advisory.is_in_use()
        || session.effective.reads_by_quorum
    {
        return false;
    }
    let is_for = |version: u64| plan.is_for((version, 0), session.database.oid, &session.effective);
    session.server.catalog.known_version().is_some_and(is_for)
}

/// Whether `plan` was still current at `at`.
fn is_plan_right_at(session: &Session, plan: &VersionedPlan, at: Timestamp) -> bool {
    // What a table's end erases, it erases after the catalog without it is known here.
    !session.server.locks.tables().any_against_readers()
        && session.server.catalog.is_right_at(at)
        && session.server.catalog.known_version() == Some(plan.made_for.catalog)
}

/// The answer of a query without tables, outside a block.
fn given_row(session: &mut Session, prepared: &Prepared, params: &[Datum]) -> Option<Row> {
    let plan = prepared.plan();
    let (sources, level) = (plan.given_row.as_ref()?, session.effective.consistency);
    refuse_if_blocked(session, prepared).ok()?;
    if session.txn.block != Block::None
        || level != ConsistencyLevel::Strong
        || !session.causal.dots.is_empty()
        || !may_answer(session, &plan, prepared, params)
    {
        return None;
    }
    // A constant may stand for a view or a function, and only a timestamp tells whether another node has changed that.
    let at = session.server.kv.try_now()?;
    if !is_plan_right_at(session, &plan, at) {
        return None;
    }
    let (mut row, mut room) = (Vec::with_capacity(sources.len()), GIVEN_ROW_BYTES_MAX);
    for source in sources {
        let value = source.given(params)?;
        room = room.checked_sub(value.size_bytes())?;
        row.push(value.clone());
    }
    session.server.guarantees.served(false, level, level, Duration::ZERO);
    *session.meter.new_receipt() =
        Guarantee { asked: level, served: level, read_timestamp: at, ..Guarantee::default() };
    session.causal.saw(&session.server, snapshot_schema::schema_since(&session.server, &plan));
    Some(row)
}

fn point_question(
    session: &mut Session,
    prepared: &Prepared,
    params: &[Datum],
) -> Option<Question> {
    let plan = prepared.plan();
    let point = plan.point.as_ref().filter(|point| point.allows_row(params))?;
    if !may_answer(session, &plan, prepared, params) {
        return None;
    }
    let code = match point.code.get() {
        Some(code) => code,
        None => {
            let Plan::Oltp(oltp) = &plan.planned.plan else { return None };
            let code = session.server.shared.codes.get(oltp.table.as_ref()?, &plan.catalog).ok()?;
            point.code.get_or_init(|| code)
        }
    };
    let (key, types) = match &point.key {
        Lookup::Primary(PointKey::Given(sources)) => (code.key_of(sources, params)?, None),
        // Two weaker reads may come from replicas that are at different timestamps.
        Lookup::Unique(_) if session.effective.consistency != ConsistencyLevel::Strong => {
            return None;
        }
        computed => {
            let (types, facts) = (point_types(session), ShortWorkOnly::default());
            let eval = EvalContext::new(&types, &facts).with_params(params);
            let key = match computed {
                Lookup::Primary(key) => key.evaluate(code, &eval)?,
                Lookup::Unique(key) => key.evaluate(code, &eval)?,
            };
            (key, Some(types.clone()))
        }
    };
    let wish = begin::read_wish(session, &plan);
    if (!session.causal.dots.is_empty() && wish.level != ConsistencyLevel::Eventual)
        || begin::meets_rewrites(session, &plan)
    {
        return None;
    }
    Some(Question { plan, key, wish, types })
}

/// `None` if the table may be another one by now.
fn point_answer(
    session: &mut Session,
    question: &Question,
    read: PointRead,
    params: &[Datum],
) -> Option<Option<Row>> {
    let Question { plan, wish, .. } = question;
    if !is_plan_right_at(session, plan, read.at) {
        return None;
    }
    let point = plan.point.as_ref()?;
    let code = point.code.get()?;
    let row = match (&read.value, &point.columns, &plan.planned.plan) {
        (Some(value), Some(columns), _) => {
            let read_chunk = |key: &Key| try_read(session, question, key)?.value;
            Some(pick(code, value, columns, params, read_chunk)?)
        }
        (Some(value), None, Plan::Oltp(oltp)) => {
            let types = question.types.clone().unwrap_or_else(|| point_types(session));
            let row = code.decode(value, &oltp.columns).ok().filter(|row| !has_externals(row))?;
            compute(oltp, &row, params, &types)?
        }
        (Some(_), None, _) => return None,
        (None, ..) => None,
    };
    let usage = match &point.key {
        Lookup::Primary(_) => &code.key_usage,
        Lookup::Unique(unique) => &unique.index(code)?.usage,
    };
    usage.count_lookup(read.value.is_some());
    session.server.guarantees.served(false, wish.level, read.served, read.waited);
    let receipt = session.meter.new_receipt();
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
        session.causal.saw(
            &session.server,
            read.seen.max(snapshot_schema::schema_since(&session.server, plan)),
        );
    }
    Some(row)
}

fn point_types(session: &mut Session) -> Arc<TypeContext> {
    match session.txn.block {
        Block::None => {
            Arc::new(TypeContext { now: cluster_micros(), ..session.effective.types.clone() })
        }
        Block::Implicit | Block::Explicit => session.transaction_types(),
    }
}

/// For pg_stat_activity: began and ended in one moment.
fn note_point(core: &SessionCore, text: &Arc<str>) {
    let now = cluster_micros();
    let mut activity = core.activity.lock();
    if !Arc::ptr_eq(&activity.query, text) {
        activity.query = text.clone();
    }
    activity.query_start = now;
    activity.state_change = now;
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

/// Only what is asked for; `None` if the bytes are not a row, or a large value is not at hand.
fn pick(
    code: &TableCode,
    value: &[u8],
    columns: &[Source],
    params: &[Datum],
    mut read_chunk: impl FnMut(&Key) -> Option<Value>,
) -> Option<Row> {
    let view = code.view(value).ok()?;
    let mut row = Vec::with_capacity(columns.len());
    for source in columns {
        row.push(match source {
            Source::Constant(value) => value.clone(),
            Source::Parameter(index) => params.get(*index)?.clone(),
            Source::Column(ordinal) => match code.column(&view, *ordinal).ok()? {
                Datum::External(value) => from_one_chunk(&value, &mut read_chunk)?,
                value => value,
            },
        });
    }
    Some(row)
}
