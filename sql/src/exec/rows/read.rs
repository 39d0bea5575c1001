//! Reads a table: decodes the filter's columns of each row, and the others only of rows that pass.

use super::context::QueryContext;
use super::operator::{Batch, Operator};
use crate::error::SqlResult;
use crate::exec::access::{Cursor, Hit};
use crate::exec::outcome::Row;
use async_trait::async_trait;
use datum::Datum;
use expr::Expr;
use expr::work::STEP;
use planner::physical::{Node, Read};
use std::sync::Arc;

/// The first page has as many rows as are wanted; each further one this many times more.
const PAGE_GROWTH: usize = 4;
const FIRST_PAGE_ROWS_MAX: usize = 1024;
const PAGE_ROWS_MAX: usize = 8192;

pub(crate) struct Reader {
    node: Arc<Node>,
    plan: Arc<Read>,
    /// `None` until it is positioned.
    cursor: Option<Cursor>,
    hits: std::vec::IntoIter<Hit>,
    /// Of the last page.
    page_rows: usize,
    /// The ordinals that the filter reads, and the rest of the output's.
    tested: Vec<usize>,
    untested: Vec<usize>,
    /// The current row by ordinal, then its hidden id.
    scratch: Row,
}

impl Reader {
    pub fn new(node: &Arc<Node>, plan: &Arc<Read>) -> Self {
        let tested = plan.filter.as_ref().map(Expr::columns).unwrap_or_default();
        let untested = plan.columns.iter().copied().filter(|own| !tested.contains(own)).collect();
        let (hits, scratch) =
            (Vec::new().into_iter(), vec![Datum::Null; plan.table.columns.len() + 1]);
        Self {
            node: node.clone(),
            plan: plan.clone(),
            cursor: None,
            hits,
            page_rows: 0,
            tested,
            untested,
            scratch,
        }
    }

    /// Begins anew, with the keys that these left rows of a lookup join give.
    pub fn seek<'r>(
        &mut self,
        context: &QueryContext,
        rows: impl Iterator<Item = &'r [Datum]> + Clone,
    ) -> SqlResult<()> {
        let (exec, eval) = (&context.exec, context.eval.borrow());
        let code = exec.code(&self.plan.table)?;
        self.cursor = Some(Cursor::for_rows(&self.plan.access, &code, rows, &eval, exec.read_at)?);
        (self.hits, self.page_rows) = (Vec::new().into_iter(), 0);
        Ok(())
    }

    /// Hands up to `wanted` rows of one page to `sink`, each by ordinal. False if there was nothing left to read.
    pub async fn fill(
        &mut self,
        context: &QueryContext,
        wanted: usize,
        mut sink: impl FnMut(&mut [Datum]) -> SqlResult<()> + Send,
    ) -> SqlResult<bool> {
        if self.cursor.is_none() {
            self.seek(context, [&[][..]].into_iter())?;
        }
        let Some(cursor) = &mut self.cursor else { return Ok(false) };
        if self.hits.len() == 0 {
            // In a cursor, other statements may have run since the last page.
            if context.exec.is_for_later() {
                cursor.go_on_at(context.exec.read_at);
            }
            let grown = wanted.min(FIRST_PAGE_ROWS_MAX).max(PAGE_GROWTH * self.page_rows);
            self.page_rows = grown.min(PAGE_ROWS_MAX);
            let Some(hits) = cursor.hits(&context.exec, self.page_rows).await? else {
                return Ok(false);
            };
            self.hits = hits.into_iter();
        }
        let eval = context.eval.borrow();
        let (mut given, mut removed) = (0, 0);
        while given < wanted
            && let Some(hit) = self.hits.next()
        {
            eval.charge(STEP)?;
            if let Some(filter) = &self.plan.filter {
                cursor.decode(&hit, &self.tested, &mut self.scratch)?;
                if !filter.holds(&self.scratch, &eval)? {
                    removed += 1;
                    continue;
                }
            }
            cursor.decode(&hit, &self.untested, &mut self.scratch)?;
            sink(&mut self.scratch)?;
            given += 1;
        }
        if let Some(profile) = &context.exec.profile {
            profile.record(&self.node, |actual| {
                actual.removed += removed;
                actual.keys += std::mem::take(&mut cursor.keys_read);
                actual.requests += std::mem::take(&mut cursor.requests);
            });
        }
        Ok(true)
    }

    /// For EXPLAIN ANALYZE, where the reader has no [`Input`](super::Input) around it.
    pub fn count(&self, context: &QueryContext, loops: usize, rows: usize) {
        if let Some(profile) = &context.exec.profile {
            profile.record(&self.node, |actual| {
                actual.loops += loops as u64;
                actual.rows += rows as u64;
            });
        }
    }
}

#[async_trait]
impl Operator for Reader {
    async fn next(&mut self, context: &QueryContext, wanted: usize) -> Batch {
        let (plan, mut rows) = (self.plan.clone(), Vec::new());
        let sink = |row: &mut [Datum]| {
            rows.push(
                plan.columns.iter().map(|ordinal| std::mem::take(&mut row[*ordinal])).collect(),
            );
            Ok(())
        };
        let has_read = self.fill(context, wanted.min(FIRST_PAGE_ROWS_MAX), sink).await?;
        Ok(has_read.then_some(rows))
    }
}
