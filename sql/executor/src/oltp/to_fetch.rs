//! FOR UPDATE by one table's keys, for a client that fetches in parts: rows are found a page at a time, and locked when
//! they are fetched.
//!
//! ```text
//! fetch 2             1 2 locked     3 … 1000 found     the rest not read
//! another statement   1 2 locked     all the rest found, before the snapshot moves
//! fetch 1             1 2 3 locked
//! ```
//!
//! No more are found than a LIMIT takes. If some of them drop out, the scan goes on at its snapshot.
//!
//! A [suspended](crate::suspended) query, which locks nothing, is read in the same way.

use super::{Window, holds, lock};
use crate::access::{Cursor, Found};
use crate::calls;
use crate::execution::{ExecContext, has_room};
use crate::projection::passes;
use crate::suspended::Resumable;
use crate::table_code::TableCode;
use async_trait::async_trait;
use catalog::Oid;
use core_domain::Key;
use plan::OltpPlan;
use sql_base::Row;
use sql_base::limits::Limits;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
use std::collections::VecDeque;
use std::sync::Arc;

pub struct ToFetch {
    plan: OltpPlan,
    code: Arc<TableCode>,
    cursor: Cursor,
    window: Window,
    ctx: Arc<ExecContext>,
    /// Not locked, and not known to pass the filter.
    found: VecDeque<Found>,
    kept: Kept,
    /// How many rows have been answered.
    fetched: usize,
    /// That of the last one, unless the fetch has run out of rows.
    current_key: Option<Key>,
}

impl ToFetch {
    /// `None`: `plan` has no more rows than those of the first part anyway, or must sort them.
    ///
    /// # Errors
    /// What its keys and its LIMIT meet.
    pub fn open(
        plan: &OltpPlan,
        ctx: &Arc<ExecContext>,
        first_part: usize,
    ) -> SqlResult<Option<Self>> {
        let Some(table) = &plan.table else {
            return Ok(None);
        };
        let window = Window::of(plan, &ctx.eval())?;
        let is_single = plan.access.is_point();
        if is_single && first_part > 0 || window.left.is_some_and(|left| left <= first_part as u64)
        {
            return Ok(None);
        }
        let code = ctx.code(table)?;
        let cursor = Cursor::open(&plan.access, &code, ctx, ctx.read_at)?;
        if plan.lock.is_none() && !plan.ties.is_empty() && cursor.may_meet_displaced(ctx) {
            return Ok(None);
        }
        let (plan, ctx, found, kept) = (plan.clone(), ctx.clone(), VecDeque::new(), Kept::new());
        Ok(Some(Self {
            plan,
            code,
            cursor,
            window,
            ctx,
            found,
            kept,
            fetched: 0,
            current_key: None,
        }))
    }

    /// The next `wanted` rows, locked, and counted in `kept`; fewer at the end.
    ///
    /// # Errors
    /// What the reads, the locks and the expressions meet.
    pub async fn next(&mut self, wanted: usize, kept: &Kept) -> SqlResult<Vec<Row>> {
        let mut rows = Vec::new();
        while rows.len() < wanted && !self.window.is_over() {
            let chosen = self.choose((wanted - rows.len()).min(self.window.wanted())).await?;
            if chosen.is_empty() {
                let Some(page) = self.page().await? else { break };
                page.iter().for_each(|found| self.ctx.watch(&found.key));
                self.found = page.into();
                continue;
            }
            let locked = lock(chosen, &self.plan, &self.code, &self.cursor, &self.ctx).await?;
            for found in self.window.cut(locked) {
                let row =
                    calls::project(&self.plan.project, &found.row, &self.ctx.eval(), &self.ctx)
                        .await?;
                kept.bytes(row_bytes(&row))?;
                rows.push(row);
                self.current_key = Some(found.key);
            }
        }
        self.fetched += rows.len();
        self.current_key.take_if(|_| rows.len() < wanted);
        Ok(rows)
    }

    pub fn fetched(&self) -> usize {
        self.fetched
    }

    /// Its table, and the key of the row that it is positioned on.
    pub fn current_key(&self) -> (Oid, Option<Key>) {
        (self.code.table.oid, self.current_key.clone())
    }

    pub(crate) fn go_on_with(&mut self, ctx: Arc<ExecContext>) {
        self.ctx = ctx;
    }

    /// Another statement goes on with it.
    pub fn limit_by(&mut self, limits: Limits) {
        self.ctx = Arc::new(self.ctx.with_limits(limits));
    }

    /// It may have been set since the last part.
    pub(crate) fn renew_lock_timeout(&mut self) {
        self.ctx = Arc::new(self.ctx.with_current_lock_timeout());
    }

    /// Before another statement of the transaction begins.
    ///
    /// # Errors
    /// What the reads meet; 53200.
    pub async fn find_rest(&mut self) -> SqlResult<()> {
        while self.found.len() < self.window.wanted()
            && let Some(page) = self.page().await?
        {
            // One that is volatile may take advisory locks, and is asked of what is fetched only.
            let filter = self.plan.filter.as_ref().filter(|filter| !filter.is_volatile());
            for found in page {
                // Where it fails, it does so again if the row is fetched.
                if passes(filter, &found.row, &self.ctx.eval()).unwrap_or(true) {
                    self.kept
                        .bytes(size_of::<Found>() + found.key.len() + row_bytes(&found.row))?;
                    self.found.push_back(found);
                }
            }
        }
        self.ctx = Arc::new(self.ctx.for_later());
        self.cursor.go_on_at(self.ctx.read_at);
        self.found.iter().for_each(|found| self.ctx.watch(&found.key));
        Ok(())
    }

    /// For a suspended query: reads all that it may still need from its table. False if that is too much to keep.
    ///
    /// # Errors
    /// What the reads meet.
    pub async fn read_rest(&mut self) -> SqlResult<bool> {
        let needed = if self.plan.filter.is_some() { usize::MAX } else { self.window.wanted() };
        while self.found.len() < needed
            && !self.window.is_over()
            && has_room(&self.kept)
            && let Some(page) = self.page().await?
        {
            let bytes =
                |found: &Found| size_of::<Found>() + found.key.len() + row_bytes(&found.row);
            self.kept.bytes(page.iter().map(bytes).sum())?;
            self.found.extend(page);
        }
        Ok(has_room(&self.kept))
    }

    /// Of what is found, the next `wanted` to lock. As in PostgreSQL, what the transaction itself has changed since
    /// does not come.
    async fn choose(&mut self, wanted: usize) -> SqlResult<Vec<Found>> {
        let mut chosen = Vec::new();
        while chosen.len() < wanted
            && let Some(found) = self.found.pop_front()
        {
            if holds(self.plan.filter.as_ref(), &found.row, &self.ctx.eval(), &self.ctx).await?
                && !self.ctx.is_written_since(&found.key)
            {
                chosen.push(found);
            }
        }
        Ok(chosen)
    }

    async fn page(&mut self) -> SqlResult<Option<Vec<Found>>> {
        self.ctx.check_cancel()?;
        let missing = self.window.wanted().saturating_sub(self.found.len());
        let hint = if self.plan.filter.is_some() { usize::MAX } else { missing };
        self.cursor.next(&self.ctx, &self.plan.columns, hint).await
    }
}

#[async_trait]
impl Resumable for ToFetch {
    async fn fetch(
        &mut self,
        _: &Arc<ExecContext>,
        wanted: usize,
        kept: &Kept,
    ) -> SqlResult<Vec<Row>> {
        self.next(wanted, kept).await
    }

    async fn read_input(&mut self, _: &Arc<ExecContext>, _: &Kept) -> SqlResult<bool> {
        self.read_rest().await
    }

    fn resume(&mut self, ctx: &Arc<ExecContext>) {
        self.go_on_with(ctx.clone());
    }
}
