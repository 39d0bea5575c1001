//! Subqueries and LATERAL: the right side runs for each left row, with that row's values as its correlation variables.
//!
//! The rows of a subquery are remembered by those values, so one that reads none runs once.

use super::context::QueryContext;
use super::keys::{self, ENTRY_BYTES, KeyMap, KeySet, values};
use super::operator::{ALL, BATCH_ROWS, Batch, Demand, Input, Operator};
use super::read_ahead::{keyed_reads, read_ahead};
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Row;
use crate::exec::prefetch::Prefetched;
use crate::exec::relational::{Kept, memory, row_bytes};
use async_trait::async_trait;
use datum::{ColumnType, Datum, codec};
use expr::work::STEP;
use expr::{EvalContext, Expr};
use planner::ApplyKind;
use planner::physical::{self, Read};
use std::sync::Arc;

/// Remembered results are forgotten when they take more than this, or than this share of the node's memory for queries.
const MEMO_BYTES_MAX: usize = 8 << 20;
const MEMO_SHARE: usize = 32;

/// ANY and ALL over fewer rows compare them one by one.
const HASHED_ROWS_MIN: usize = 8;

pub(super) struct Apply {
    plan: Arc<physical::Apply>,
    left: Input,
    pending: std::vec::IntoIter<Row>,
    memo: KeyMap<Arc<Answer>>,
    memo_bytes: usize,
    kept: Kept,
    lateral: Option<Lateral>,
    ahead: ReadAhead,
    /// Of an ANY or ALL that reads no outer values.
    partial: Option<Partial>,
}

/// A run of a volatile subquery, which ANY and ALL read only until a row decides.
struct Partial {
    rest: Input,
    answer: Answer,
}

/// Reading ahead begins when an execution of the subquery has called another node.
enum ReadAhead {
    Watching,
    /// With what was read for the `pending` rows, once that is done.
    On(Vec<Arc<Read>>, Option<Arc<Prefetched>>),
    /// It does not pay. What was read last is used up.
    Off(Option<Arc<Prefetched>>),
}

/// The rows of one run of a subquery, as far as they are needed.
struct Answer {
    rows: Vec<Row>,
    /// Instead of the rows: the keys of the values that ANY or ALL compares, and whether one is NULL.
    hashed: Option<(KeySet, bool)>,
    kept: Kept,
}

/// A left row whose right rows are being read.
struct Lateral {
    row: Row,
    bound: Arc<[Datum]>,
    right: Input,
    has_partner: bool,
}

impl Apply {
    pub fn new(plan: &Arc<physical::Apply>) -> Self {
        let (left, pending) = (Input::open(&plan.left, Demand::All), Vec::new().into_iter());
        Self {
            plan: plan.clone(),
            left,
            pending,
            memo: KeyMap::default(),
            memo_bytes: 0,
            kept: Kept::new(),
            lateral: None,
            partial: None,
            ahead: if plan.bindings.is_empty() {
                ReadAhead::Off(None)
            } else {
                ReadAhead::Watching
            },
        }
    }

    /// Reads ahead for the pending rows if that is due, and returns what the subquery may use.
    async fn prefetched(&mut self, context: &QueryContext) -> SqlResult<Option<Arc<Prefetched>>> {
        if let ReadAhead::On(reads, None) = &mut self.ahead
            && self.pending.len() > 1
        {
            let bindings =
                self.pending.as_slice().iter().map(|row| values(&self.plan.bindings, row, context));
            let bindings: Vec<Vec<Datum>> = bindings.filter_map(Result::ok).collect();
            self.ahead = match Box::pin(read_ahead(reads, &bindings, context)).await? {
                (prefetched, true) => ReadAhead::On(std::mem::take(reads), Some(prefetched)),
                (prefetched, false) => ReadAhead::Off(Some(prefetched)),
            };
        }
        Ok(match &self.ahead {
            ReadAhead::On(_, prefetched) | ReadAhead::Off(prefetched) => prefetched.clone(),
            ReadAhead::Watching => None,
        })
    }

    /// The left row with the subquery's value.
    async fn extended(&mut self, mut row: Row, context: &QueryContext) -> SqlResult<Row> {
        let plan = self.plan.clone();
        let width =
            if matches!(plan.kind, ApplyKind::ScalarRow) { plan.right.fields.len() } else { 1 };
        // If the guard fails, so does the expression that it is taken from, where that is asked for.
        if plan
            .guard
            .as_ref()
            .is_some_and(|guard| !guard.holds(&row, &context.eval.borrow()).unwrap_or(false))
        {
            context.exec.check_cancel()?;
            row.resize(row.len() + width, Datum::Null);
            return Ok(row);
        }
        let bound = values(&plan.bindings, &row, context)?;
        if let ApplyKind::Any { test } | ApplyKind::All { test } = &plan.kind
            && plan.is_volatile
            && !(plan.is_repeatable && plan.hashed.is_some())
        {
            let inner = context.bound(bound.into());
            row.push(Box::pin(self.quantified_stepwise(test, &row, &inner)).await?);
            return Ok(row);
        }
        let answer = self.answer(bound, context).await?;
        match (&plan.kind, answer.rows.as_slice()) {
            (ApplyKind::Exists, rows) => row.push(Datum::Bool(!rows.is_empty())),
            (ApplyKind::Array, rows) => {
                let items = rows.iter().map(|own| own[0].clone()).collect();
                row.push(array_of(items, &plan.right.fields[0].ty, &context.eval.borrow())?);
            }
            (ApplyKind::Any { test } | ApplyKind::All { test }, _) => {
                row.push(self.quantified(test, &row, &answer, &context.eval.borrow())?);
            }
            (_, []) => row.resize(row.len() + width, Datum::Null),
            (_, [only]) => row.extend_from_slice(only),
            (_, _) => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new("21000", message));
            }
        }
        Ok(row)
    }

    async fn answer(
        &mut self,
        bound: Vec<Datum>,
        context: &QueryContext,
    ) -> SqlResult<Arc<Answer>> {
        let key = self.plan.is_repeatable.then(|| exact_key(&bound));
        if let Some(known) = key.as_ref().and_then(|key| self.memo.get(key)) {
            return Ok(known.clone());
        }
        let (demand, wanted) = match self.plan.kind {
            ApplyKind::Exists => (Demand::Part, 1),
            ApplyKind::Scalar | ApplyKind::ScalarRow => (Demand::All, 2),
            _ => (Demand::All, ALL),
        };
        let (inner, kept) = (context.bound(bound.into()), Kept::new());
        let rows = Input::open(&self.plan.right, demand).first(&inner, wanted, &kept).await?;
        let bytes: usize = rows.iter().map(|row| row_bytes(row)).sum();
        let answer = Arc::new(match &self.plan.hashed {
            Some((_, value)) if rows.len() >= HASHED_ROWS_MIN => {
                let hashed = hash_values(value, &rows, &context.eval.borrow(), &kept)?;
                Answer { rows: Vec::new(), hashed: Some(hashed), kept }
            }
            _ => Answer { rows, hashed: None, kept },
        });
        if let Some(key) = key {
            if self.memo_bytes > MEMO_BYTES_MAX.min(memory::budget() / MEMO_SHARE) {
                self.memo.clear();
                self.kept.give_back();
                self.memo_bytes = 0;
            }
            let own = ENTRY_BYTES + size_of::<Answer>() + key.len() + bytes;
            // The answer counts its own rows, unless they are few.
            self.kept.bytes(own.min(4 << 10))?;
            self.memo_bytes += own;
            self.memo.insert(key, answer.clone());
        }
        Ok(answer)
    }

    /// ANY is true if one test is, ALL is false if one is; else NULL if one was NULL.
    fn quantified(
        &self,
        test: &Expr,
        row: &[Datum],
        answer: &Answer,
        eval: &EvalContext<'_>,
    ) -> SqlResult<Datum> {
        let any = matches!(self.plan.kind, ApplyKind::Any { .. });
        let mut is_unknown = false;
        if let (Some((known, has_null)), Some((value, _))) = (&answer.hashed, &self.plan.hashed) {
            let mut key = Vec::new();
            let is_whole = keys::of_exprs([value], row, eval, &mut key)?;
            if is_whole && known.contains(&key) {
                return Ok(Datum::Bool(any));
            }
            is_unknown = *has_null || !is_whole;
        }
        let mut pair = if answer.rows.is_empty() { Vec::new() } else { row.to_vec() };
        for right in &answer.rows {
            eval.charge(STEP)?;
            pair.truncate(row.len());
            pair.extend_from_slice(right);
            match test.eval(&pair, eval)?.as_bool() {
                Some(verdict) if verdict == any => return Ok(Datum::Bool(any)),
                Some(_) => {}
                None => is_unknown = true,
            }
        }
        Ok(if is_unknown { Datum::Null } else { Datum::Bool(!any) })
    }

    /// The same, reading no row of the subquery after the one that decides.
    async fn quantified_stepwise(
        &mut self,
        test: &Expr,
        row: &[Datum],
        context: &QueryContext,
    ) -> SqlResult<Datum> {
        let decided = Datum::Bool(matches!(self.plan.kind, ApplyKind::Any { .. }));
        let Partial { mut rest, mut answer } = self.partial.take().unwrap_or_else(|| Partial {
            rest: Input::open(&self.plan.right, Demand::Part),
            answer: Answer { rows: Vec::new(), hashed: None, kept: Kept::new() },
        });
        let mut verdict = self.quantified(test, row, &answer, &context.eval.borrow())?;
        while verdict.as_bool() != decided.as_bool()
            && let Some(rows) = rest.next(context, 1).await?
        {
            let mut next = Answer { rows, hashed: None, kept: Kept::new() };
            let own = self.quantified(test, row, &next, &context.eval.borrow())?;
            if own.is_null() || own.as_bool() == decided.as_bool() {
                verdict = own;
            }
            if self.plan.is_repeatable {
                answer.kept.rows_once(&next.rows)?;
                answer.rows.append(&mut next.rows);
            }
        }
        self.partial = self.plan.is_repeatable.then_some(Partial { rest, answer });
        Ok(verdict)
    }

    /// Adds the result for some more right rows of a left row; answers it if there may be others.
    async fn step(
        plan: &physical::Apply,
        mut lateral: Lateral,
        out: &mut Vec<Row>,
        wanted: usize,
        context: &QueryContext,
    ) -> SqlResult<Option<Lateral>> {
        let Some(rows) = lateral.right.next(&context.bound(lateral.bound.clone()), wanted).await?
        else {
            if matches!(plan.kind, ApplyKind::LateralLeft { .. }) && !lateral.has_partner {
                lateral.row.resize(lateral.row.len() + plan.right.fields.len(), Datum::Null);
                out.push(lateral.row);
            }
            return Ok(None);
        };
        for right in rows {
            let pair = [&lateral.row[..], &right].concat();
            if let ApplyKind::LateralLeft { on: Some(on) } = &plan.kind
                && !on.holds(&pair, &context.eval.borrow())?
            {
                continue;
            }
            lateral.has_partner = true;
            out.push(pair);
        }
        Ok(Some(lateral))
    }
}

#[async_trait]
impl Operator for Apply {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        if self.pending.len() == 0 && self.lateral.is_none() {
            let Some(rows) = self.left.next(context, wanted).await? else { return Ok(None) };
            self.pending = rows.into_iter();
            if let ReadAhead::On(_, prefetched) | ReadAhead::Off(prefetched) = &mut self.ahead {
                *prefetched = None;
            }
        }
        // In a cursor, later statements may change what was read.
        let watches = matches!(self.ahead, ReadAhead::Watching) && !context.exec.is_for_later();
        let remote_calls = watches.then(|| context.exec.txn.summary().remote_calls);
        let own = self
            .prefetched(context)
            .await?
            .map(|own| QueryContext { prefetched: Some(own), ..context.clone() });
        let context = own.as_ref().unwrap_or(context);
        let (mut out, mut bytes) = (Vec::new(), 0);
        while out.len() < wanted.min(BATCH_ROWS) && bytes < MEMO_BYTES_MAX {
            let before = out.len();
            if let Some(lateral) = self.lateral.take() {
                self.lateral =
                    Self::step(&self.plan, lateral, &mut out, wanted - before, context).await?;
            } else if let Some(row) = self.pending.next() {
                if self.plan.kind.is_lateral() {
                    let bound = values(&self.plan.bindings, &row, context)?.into();
                    let right = Input::open(&self.plan.right, Demand::All);
                    self.lateral = Some(Lateral { row, bound, right, has_partner: false });
                } else {
                    out.push(self.extended(row, context).await?);
                }
            } else {
                break;
            }
            bytes += out[before..].iter().map(|row| row_bytes(row)).sum::<usize>();
            if remote_calls.is_some_and(|calls| context.exec.txn.summary().remote_calls > calls) {
                self.ahead = ReadAhead::On(keyed_reads(&self.plan.right), None);
                break;
            }
        }
        Ok(Some(out))
    }
}

/// ARRAY(subquery). Arrays become the slices of one with a dimension more.
fn array_of(items: Vec<Datum>, ty: &ColumnType, eval: &EvalContext<'_>) -> SqlResult<Datum> {
    if !ty.ty.is_array() {
        return Ok(Datum::array(ty.ty.clone(), items));
    }
    let slice = |item: Datum| match &item {
        Datum::Array(array) if array.is_empty() => {
            Err(SqlError::new("2202E", "cannot accumulate empty arrays"))
        }
        Datum::Array(_) => Ok(Expr::Const(item, ty.clone())),
        _ => Err(SqlError::new("22004", "cannot accumulate null arrays")),
    };
    let elements = items.into_iter().map(slice).collect::<SqlResult<_>>()?;
    Ok(Expr::Array { elements, ty: ty.clone() }.eval(&[], eval)?)
}

fn hash_values(
    value: &Expr,
    rows: &[Row],
    eval: &EvalContext<'_>,
    kept: &Kept,
) -> SqlResult<(KeySet, bool)> {
    let (mut known, mut has_null, mut key) = (KeySet::default(), false, Vec::new());
    for row in rows {
        match keys::of_exprs([value], row, eval, &mut key)? {
            true if known.insert(key.clone()) => kept.bytes(key.len())?,
            true => {}
            false => has_null = true,
        }
    }
    Ok((known, has_null))
}

/// Bytes that are equal only for identical values. SQL's equality would not do: `'1 month'` equals `'30 days'`, and
/// 9.9 equals 9.90, yet a subquery can tell them apart.
fn exact_key(values: &[Datum]) -> Vec<u8> {
    let mut key = Vec::new();
    for value in values {
        let start = key.len();
        codec::write_datum(value, &mut key);
        let length = if value.is_null() { usize::MAX } else { key.len() - start };
        key.extend(length.to_le_bytes());
    }
    key
}
