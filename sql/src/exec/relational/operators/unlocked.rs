//! Rows of FOR UPDATE that are locked when somebody wants them, and no sooner.
//!
//! ```text
//! WITH x AS MATERIALIZED (SELECT * FROM t ORDER BY id FOR UPDATE) SELECT * FROM x WHERE n > 15 LIMIT 1
//!
//! found 1|10 2|20 3|30 ─▶ locked 1|10 2|20 ─▶ kept for all who read x ─▶ n > 15 ─▶ 2|20
//! ```
//!
//! That goes through whatever passes rows on one by one ([`Unlocked`]), WITH queries among them ([`OnDemand`]). A cursor
//! or a portal finds its rows at its beginning, and locks those that are fetched ([`ToLock`]). A join is given all.

use super::locks::{key_of, lock, watch};
use crate::error::{SqlError, SqlResult};
use crate::exec::context::ExecContext;
use crate::exec::limits::Limits;
use crate::exec::oltp::passes;
use crate::exec::outcome::Row;
use crate::exec::relational::QueryContext;
use crate::exec::relational::lower::Lowering;
use catalog::TableDescriptor;
use core_domain::Key;
use expr::Expr;
use futures::future::BoxFuture;
use planner::plan::{Cte, CteId, Rel, RelNode, RowSource};
use std::borrow::Cow;
use std::sync::Arc;

/// The rows of a query that are not locked yet.
pub struct Unlocked {
    origin: Origin,
    /// What becomes of a locked row, in this order.
    steps: Vec<Step>,
    /// The last row that was answered, as `origin` gave it.
    last: Option<Row>,
}

enum Origin {
    /// Of a LockRows. `rest`: what `input` has found, once it has run.
    Query { input: Box<Rel>, sources: Vec<RowSource>, rest: Option<std::vec::IntoIter<Row>> },
    /// An [`OnDemand`], of which so many rows have been `read` here.
    With { id: CteId, read: usize },
}

enum Step {
    Project(Vec<Expr>),
    Filter(Expr),
    /// What is left of OFFSET and LIMIT.
    Limit {
        skip: usize,
        left: usize,
    },
}

impl Unlocked {
    /// Of a LockRows.
    pub fn new(input: &Rel, sources: &[RowSource]) -> Self {
        let (input, sources) = (Box::new(input.clone()), sources.to_vec());
        Self::with_origin(Origin::Query { input, sources, rest: None })
    }

    fn with_origin(origin: Origin) -> Self {
        Self { origin, steps: Vec::new(), last: None }
    }

    /// The same of `rel`. `None`: it does not pass on locked rows one by one.
    ///
    /// # Errors
    /// What a LIMIT or an OFFSET in it meets.
    pub fn of(rel: &Rel, lowering: &Lowering) -> SqlResult<Option<Self>> {
        let input = match &rel.node {
            RelNode::LockRows { input, sources } => return Ok(Some(Self::new(input, sources))),
            RelNode::CteRef { id, .. } if lowering.on_demand.contains_key(id) => {
                return Ok(Some(Self::with_origin(Origin::With { id: *id, read: 0 })));
            }
            RelNode::Project { input, .. }
            | RelNode::Filter { input, .. }
            | RelNode::Limit { input, ties: None, .. } => input,
            _ => return Ok(None),
        };
        let Some(mut unlocked) = Self::of(input, lowering)? else { return Ok(None) };
        unlocked.steps.extend(match &rel.node {
            RelNode::Project { exprs, .. } => Some(Step::Project(exprs.clone())),
            RelNode::Filter { predicate, .. } => Some(Step::Filter(predicate.clone())),
            RelNode::Limit { limit, offset, .. } => Some(Step::Limit {
                skip: lowering.count(offset.as_ref(), "OFFSET")?.unwrap_or(0),
                left: lowering.count(limit.as_ref(), "LIMIT")?.unwrap_or(usize::MAX),
            }),
            _ => None,
        });
        Ok(Some(unlocked))
    }

    /// The next `wanted` rows that can be had, locked; fewer at the end. The first call finds them all.
    ///
    /// # Errors
    /// What the query and the locks meet.
    pub async fn next(&mut self, lowering: &mut Lowering, wanted: usize) -> SqlResult<Vec<Row>> {
        let mut answers = Vec::new();
        loop {
            // No more than are still wanted: of those, some may drop out.
            let left = wanted.saturating_sub(answers.len()).min(self.rows_max());
            let Some(locked) = self.origin.next(lowering, left).await? else { return Ok(answers) };
            for row in locked {
                if let Some(answer) = self.answer(&row, &lowering.context)? {
                    answers.push(answer);
                    self.last = Some(row);
                }
            }
        }
    }

    /// How many more rows the narrowest LIMIT in it takes.
    pub fn rows_max(&self) -> usize {
        self.steps.iter().map(Step::wanted).min().unwrap_or(usize::MAX)
    }

    /// `None`: a step does not let it pass.
    fn answer(&mut self, row: &Row, context: &QueryContext) -> SqlResult<Option<Row>> {
        let mut row = Cow::Borrowed(row);
        for step in &mut self.steps {
            match step {
                Step::Project(exprs) => row = Cow::Owned(super::values(&*exprs, &row, context)?),
                Step::Filter(test) if passes(Some(test), &row, &context.eval.borrow())? => {}
                Step::Filter(_) | Step::Limit { left: 0, .. } => return Ok(None),
                Step::Limit { skip: 0, left } => *left -= 1,
                Step::Limit { skip, .. } => {
                    *skip -= 1;
                    return Ok(None);
                }
            }
        }
        Ok(Some(row.into_owned()))
    }

    fn sources(&self) -> &[RowSource] {
        match &self.origin {
            Origin::Query { sources, .. } => sources,
            Origin::With { .. } => &[],
        }
    }
}

impl Origin {
    /// What is left of the next `wanted` rows when they are locked. `None`: there were none.
    async fn next(
        &mut self,
        lowering: &mut Lowering,
        wanted: usize,
    ) -> SqlResult<Option<Vec<Row>>> {
        match self {
            Origin::Query { input, sources, rest } => {
                if rest.is_none() {
                    let found = lowering.rows(input).await?;
                    watch(&lowering.context.exec, sources, &found)?;
                    *rest = Some(found.into_iter());
                }
                let found: Vec<Row> = rest.iter_mut().flatten().take(wanted).collect();
                if found.is_empty() {
                    return Ok(None);
                }
                lock(lowering, input, sources, found).await.map(Some)
            }
            Origin::With { id, read } => {
                let rows = OnDemand::read(lowering, *id, *read, wanted).await?;
                *read += rows.len();
                Ok((!rows.is_empty()).then_some(rows))
            }
        }
    }
}

impl Step {
    /// How many more rows it takes at most.
    fn wanted(&self) -> usize {
        match self {
            Step::Project(_) | Step::Filter(_) => usize::MAX,
            Step::Limit { left: 0, .. } => 0,
            Step::Limit { skip, left } => skip.saturating_add(*left),
        }
    }
}

/// A WITH query that is kept, and has locked as far as anybody has read it.
pub struct OnDemand {
    locked: Vec<Row>,
    /// None at its end.
    rest: Option<Unlocked>,
    /// Until it is begun: who wants all of it at once may have a shorter way.
    whole: Option<Rel>,
}

impl OnDemand {
    /// Makes `cte` one, if it can be; nothing is read yet.
    ///
    /// # Errors
    /// As [`Unlocked::of`].
    pub fn define(lowering: &mut Lowering, cte: &Cte) -> SqlResult<bool> {
        if !cte.is_read_in_part {
            return Ok(false);
        }
        let Some(rest) = Unlocked::of(&cte.rel, lowering)? else { return Ok(false) };
        let query = Self { locked: Vec::new(), rest: Some(rest), whole: Some(cte.rel.clone()) };
        lowering.on_demand.insert(cte.id, query);
        Ok(true)
    }

    /// `wanted` rows of the query `id`, after the first `skip`; fewer at the end.
    ///
    /// # Errors
    /// What the query and the locks meet; 53200.
    pub fn read(
        lowering: &mut Lowering,
        id: CteId,
        skip: usize,
        wanted: usize,
    ) -> BoxFuture<'_, SqlResult<Vec<Row>>> {
        Box::pin(async move {
            let Some(mut query) = lowering.on_demand.remove(&id) else {
                return Err(SqlError::internal("a CTE is read before it is defined"));
            };
            let missing = skip.saturating_add(wanted).saturating_sub(query.locked.len());
            if let Some(whole) = query.whole.take().filter(|_| wanted == usize::MAX) {
                (query.locked, query.rest) = (lowering.rows(&whole).await?, None);
            } else if let Some(rest) = &mut query.rest {
                let more = rest.next(lowering, missing).await?;
                lowering.kept.rows(&more)?;
                query.locked.extend(more);
            }
            let rows = query.locked.iter().skip(skip).take(wanted).cloned().collect();
            lowering.on_demand.insert(id, query);
            Ok(rows)
        })
    }
}

/// What a cursor or a portal FOR UPDATE has found.
pub struct ToLock {
    lowering: Lowering,
    rows: Unlocked,
    fetched: usize,
}

impl ToLock {
    /// Finds the rows of `rel`. `None`, and nothing done: its locks are not the last that it does.
    ///
    /// # Errors
    /// What the query meets.
    pub async fn find(rel: &Rel, exec: &Arc<ExecContext>) -> SqlResult<Option<Self>> {
        let (ctes, body) = match &rel.node {
            RelNode::With { ctes, body } => (&ctes[..], &**body),
            _ => (&[][..], rel),
        };
        let mut lowering = Lowering::new(QueryContext::new(exec.clone()));
        let mut at_once = Vec::new();
        for cte in ctes {
            if !OnDemand::define(&mut lowering, cte)? {
                at_once.push(cte);
            }
        }
        let Some(mut rows) = Unlocked::of(body, &lowering)? else { return Ok(None) };
        for cte in at_once {
            lowering.define(cte).await?;
        }
        rows.next(&mut lowering, 0).await?;
        lowering.context = QueryContext::new(Arc::new(exec.for_later()));
        Ok(Some(Self { lowering, rows, fetched: 0 }))
    }

    /// Before other statements of the transaction: what they write of its rows is not forgotten.
    ///
    /// # Errors
    /// A row has no key.
    pub fn watch_rest(&self) -> SqlResult<()> {
        let with = self.lowering.on_demand.values().filter_map(|query| query.rest.as_ref());
        for unlocked in with.chain([&self.rows]) {
            if let Origin::Query { sources, rest: Some(rest), .. } = &unlocked.origin {
                watch(&self.lowering.context.exec, sources, rest.as_slice())?;
            }
        }
        Ok(())
    }

    /// Another statement goes on with it.
    pub(crate) fn limit_by(&mut self, limits: Limits) {
        let exec = self.lowering.context.exec.with_limits(limits);
        self.lowering.context = QueryContext::new(Arc::new(exec));
    }

    /// It may have been set since the last part.
    pub fn renew_lock_timeout(&mut self) {
        let exec = self.lowering.context.exec.with_current_lock_timeout();
        self.lowering.context = QueryContext::new(Arc::new(exec));
    }

    /// How many rows have been answered.
    pub fn fetched(&self) -> usize {
        self.fetched
    }

    /// The next `wanted` rows, locked; fewer at the end.
    ///
    /// # Errors
    /// What the locks meet, and the query where it is asked again.
    pub async fn next(&mut self, wanted: usize) -> SqlResult<Vec<Row>> {
        let rows = self.rows.next(&mut self.lowering, wanted).await?;
        self.fetched += rows.len();
        if rows.len() < wanted {
            self.rows.last = None;
        }
        Ok(rows)
    }

    /// WHERE CURRENT OF `cursor`, this one: the key of the row of `table` that it is on.
    ///
    /// # Errors
    /// 24000: it is on none, or does not say on which.
    pub fn current_key(&self, cursor: &str, table: &TableDescriptor) -> SqlResult<Key> {
        let refused = |what: String| SqlError::new("24000", format!("cursor \"{cursor}\" {what}"));
        let locked = self.rows.sources().iter().filter(|source| source.lock.is_some());
        let mut meant = locked.filter_map(|source| {
            let table = source.table.as_ref().filter(|own| own.oid == table.oid)?;
            Some((table, source.columns.clone()))
        });
        let (table, columns) = match (meant.next(), meant.next()) {
            (Some(only), None) => only,
            (first, _) => {
                let (has, references) = match first {
                    None => ("does not have a", "reference"),
                    Some(_) => ("has multiple", "references"),
                };
                let to = format!("FOR UPDATE/SHARE {references} to table \"{}\"", table.name);
                return Err(refused(format!("{has} {to}")));
            }
        };
        let exec = &self.lowering.context.exec;
        let code = exec.code(table)?;
        let key = match &self.rows.last {
            Some(row) => key_of(&code, &row[columns])?,
            None => None,
        };
        key.ok_or_else(|| refused("is not positioned on a row".to_owned()))
    }
}
