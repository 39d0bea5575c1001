//! What an INSERT puts in, a chunk at a time.
//!
//! A query goes on while its first rows are written, so that its result may be larger than memory. One that would meet
//! those rows, since it reads the same table, is read to its end first (53200).

use super::CHUNK_ROWS;
use crate::error::SqlResult;
use crate::exec::context::ExecContext;
use crate::exec::oltp::project;
use crate::exec::outcome::{Row, RowStream};
use crate::exec::relational::{Kept, row_bytes};
use crate::exec::rows;
use catalog::TableDescriptor;
use expr::Expr;
use planner::InsertSource;
use std::sync::Arc;

pub(super) struct NewRows<'p> {
    ready: std::vec::IntoIter<Row>,
    query: Option<Query<'p>>,
    /// Counts what was read at once.
    kept: Kept,
}

struct Query<'p> {
    answers: RowStream,
    /// Of an answer, a whole row.
    project: &'p [Expr],
    /// How many are read at once.
    rows_max: usize,
}

impl<'p> NewRows<'p> {
    /// Those of `source`, for `table`.
    pub async fn open(
        source: &'p InsertSource,
        table: &TableDescriptor,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<Self> {
        let (kept, mut rows) = (Kept::new(), Vec::new());
        let query = match source {
            InsertSource::Values(values) => {
                let eval = ctx.eval();
                for exprs in values {
                    let row = project(exprs, &[], &eval)?;
                    kept.bytes(row_bytes(&row))?;
                    rows.push(row);
                }
                None
            }
            InsertSource::Query { rel, plans, project } => {
                // In WITH, reads and writes take turns (unseen.rs).
                let is_read_first = ctx.unseen.is_some() || rel.reads(table.oid);
                let rows_max = if is_read_first { usize::MAX } else { CHUNK_ROWS };
                Some(Query {
                    answers: rows::stream(&rows::plan(rel, plans, ctx)?, ctx).await?,
                    project,
                    rows_max,
                })
            }
        };
        Ok(Self { ready: rows.into_iter(), query, kept })
    }

    /// `None`: there are no more.
    pub async fn next(&mut self, ctx: &ExecContext) -> SqlResult<Option<Vec<Row>>> {
        if let (0, Some(query)) = (self.ready.len(), &mut self.query) {
            self.kept.give_back();
            self.ready = query.read(ctx, &self.kept).await?.into_iter();
        }
        let chunk: Vec<Row> = self.ready.by_ref().take(CHUNK_ROWS).collect();
        Ok((!chunk.is_empty()).then_some(chunk))
    }
}

impl Query<'_> {
    async fn read(&mut self, ctx: &ExecContext, kept: &Kept) -> SqlResult<Vec<Row>> {
        let mut rows = Vec::new();
        while rows.len() < self.rows_max
            && let Some(answers) = self.answers.next(self.rows_max - rows.len()).await?
        {
            let eval = ctx.eval();
            for answer in answers {
                let row = project(self.project, &answer, &eval)?;
                kept.bytes(row_bytes(&row))?;
                rows.push(row);
            }
        }
        Ok(rows)
    }
}
