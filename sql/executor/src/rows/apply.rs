//! Subqueries and LATERAL: the right side runs for each left row, with that row's values as its correlation variables.
//!
//! The rows of a subquery are remembered by those values, so one that reads none runs once.

use super::answer::Answer;
use super::keys::{ENTRY_BYTES, KeyMap, values};
use super::read_ahead::{keyed_reads, read_ahead};
use crate::execution::{BATCH_ROWS, Batch, Demand, Input, Operator, QueryContext};
use crate::prefetch::Prefetched;
use async_trait::async_trait;
use datum::{Datum, codec};
use expr::Needs;
use plan::ApplyKind;
use plan::physical::{self, Read};
use sql_base::Row;
use sql_base::memory::{self, Kept, row_bytes};
use sql_error::SqlResult;
use std::sync::Arc;

/// Remembered results are forgotten when they take more than this, or than this share of the node's memory for queries.
const MEMO_BYTES_MAX: usize = 8 << 20;
const MEMO_SHARE: usize = 32;

pub(super) struct Apply {
    plan: Arc<physical::Apply>,
    left: Input,
    /// The operators of the right side between two runs, rewound.
    right: Option<Input>,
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

impl ReadAhead {
    fn new(plan: &physical::Apply) -> Self {
        if plan.bindings.is_empty() { Self::Off(None) } else { Self::Watching }
    }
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
            right: None,
            pending,
            memo: KeyMap::default(),
            memo_bytes: 0,
            kept: Kept::new(),
            lateral: None,
            partial: None,
            ahead: ReadAhead::new(plan),
        }
    }

    /// What the right side runs with.
    fn inner(&self, bound: Arc<[Datum]>, context: &QueryContext) -> QueryContext {
        QueryContext { repeats: !self.plan.bindings.is_empty(), ..context.bound(bound) }
    }

    /// Keeps the operators of a run that is over for the next one. Without correlation variables, there is rarely another.
    fn keep(&mut self, mut right: Input) {
        if !self.plan.bindings.is_empty() {
            right.rewind();
            self.right = Some(right);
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
        if !Answer::is_needed(&plan, &row, context)? {
            row.resize(row.len() + width, Datum::Null);
            return Ok(row);
        }
        let bound = values(&plan.bindings, &row, context)?;
        if plan.kind.test().is_some()
            && plan.is_volatile
            && (!plan.is_repeatable || plan.hashed.len() != 1)
        {
            let inner = context.bound(bound.into());
            row.push(Box::pin(self.quantified_stepwise(&row, &inner)).await?);
            return Ok(row);
        }
        self.answer(bound, context).await?.extend(&plan, &mut row, &context.eval.borrow())?;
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
        let mut right = self.right.take().unwrap_or_else(|| Answer::open(&self.plan));
        let inner = self.inner(bound.into(), context);
        let answer = Arc::new(Answer::read(&self.plan, &mut right, &inner).await?);
        self.keep(right);
        if let Some(key) = key {
            if self.memo_bytes > MEMO_BYTES_MAX.min(memory::budget() / MEMO_SHARE) {
                self.memo.clear();
                self.kept.give_back();
                self.memo_bytes = 0;
            }
            let own = ENTRY_BYTES + size_of::<Answer>() + key.len() + answer.bytes;
            // The answer counts its own rows, unless they are few.
            self.kept.bytes(own.min(4 << 10))?;
            self.memo_bytes += own;
            self.memo.insert(key, answer.clone());
        }
        Ok(answer)
    }

    /// The verdict of ANY or ALL. It reads no row of the subquery after the one that decides.
    async fn quantified_stepwise(
        &mut self,
        row: &[Datum],
        context: &QueryContext,
    ) -> SqlResult<Datum> {
        let decided = Datum::Bool(matches!(self.plan.kind, ApplyKind::Any { .. }));
        let Partial { mut rest, mut answer } = self.partial.take().unwrap_or_else(|| Partial {
            rest: Input::open(&self.plan.right, Demand::Part),
            answer: Answer::default(),
        });
        let mut verdict = answer.verdict(&self.plan, row, &context.eval.borrow())?;
        while verdict.as_bool() != decided.as_bool()
            && let Some(rows) = rest.next(context, 1).await?
        {
            let next = Answer::of(rows);
            let own = next.verdict(&self.plan, row, &context.eval.borrow())?;
            if own.is_null() || own.as_bool() == decided.as_bool() {
                verdict = own;
            }
            if self.plan.is_repeatable {
                answer.append(next)?;
            }
        }
        self.partial = self.plan.is_repeatable.then_some(Partial { rest, answer });
        Ok(verdict)
    }

    /// Adds the result for some more right rows of a left row; answers it if there may be others.
    async fn step(
        &mut self,
        mut lateral: Lateral,
        out: &mut Vec<Row>,
        wanted: usize,
        context: &QueryContext,
    ) -> SqlResult<Option<Lateral>> {
        let (plan, inner) = (&*self.plan, self.inner(lateral.bound.clone(), context));
        let Some(rows) = lateral.right.next(&inner, wanted).await? else {
            if matches!(plan.kind, ApplyKind::LateralLeft { .. }) && !lateral.has_partner {
                lateral.row.resize(lateral.row.len() + plan.right.fields.len(), Datum::Null);
                out.push(lateral.row);
            }
            self.keep(lateral.right);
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
            let needs = || {
                let plan = &self.plan;
                let tested =
                    plan.kind.clone().test_mut().map(|test| test.columns()).unwrap_or_default();
                let hashed = plan.hashed.iter().map(|(left, _)| left);
                Needs::of(plan.bindings.iter().chain(&plan.guard).chain(hashed)).and_columns(tested)
            };
            let Some(rows) = self.left.next_for(context, wanted, needs).await? else {
                return Ok(None);
            };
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
                self.lateral = self.step(lateral, &mut out, wanted - before, context).await?;
            } else if let Some(row) = self.pending.next() {
                if self.plan.kind.is_lateral() {
                    let bound = values(&self.plan.bindings, &row, context)?.into();
                    let right = self
                        .right
                        .take()
                        .unwrap_or_else(|| Input::open(&self.plan.right, Demand::All));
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

    fn rewind(&mut self) -> bool {
        self.left.rewind();
        (self.pending, self.lateral, self.partial) = (Vec::new().into_iter(), None, None);
        self.ahead = ReadAhead::new(&self.plan);
        // The subquery may read a WITH query that has other rows in the next run.
        (self.memo, self.memo_bytes) = (KeyMap::default(), 0);
        self.kept.give_back();
        true
    }
}

/// Bytes that are equal only for identical values. SQL's equality would not do: `'1 month'` equals `'30 days'`, and
/// 9.9 equals 9.90, yet a subquery can tell them apart.
fn exact_key(values: &[Datum]) -> Vec<u8> {
    // Enough for UUIDs.
    let mut key = Vec::with_capacity(values.len() * (16 + size_of::<usize>()));
    for value in values {
        let start = key.len();
        codec::write_datum(value, &mut key);
        let length = if value.is_null() { usize::MAX } else { key.len() - start };
        key.extend(length.to_le_bytes());
    }
    key
}
