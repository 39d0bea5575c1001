//! What an INSERT puts in, a chunk at a time.
//!
//! A query goes on while its first rows are written, so that its result may be larger than memory. One that would meet
//! those rows, since it reads the same table, is read to its end first (53200).

use super::{CHUNK_ROWS, project, volatile};
use crate::execution::{Demand, ExecContext, Input, QueryContext};
use crate::rows;
use catalog::TableDescriptor;
use expr::Expr;
use plan::{InsertSource, Rel};
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::SqlResult;
use std::sync::Arc;

const BATCH_BYTES_MAX: usize = 16 << 20;

pub(super) struct NewRows<'p> {
    source: Source<'p>,
    batch_rows: usize,
    /// Counts the last batch.
    kept: Kept,
}

enum Source<'p> {
    Values(std::slice::Iter<'p, Vec<Expr>>),
    Query(Box<Query<'p>>),
}

struct Query<'p> {
    answers: Input,
    context: QueryContext,
    ready: std::vec::IntoIter<Row>,
    /// Of an answer, a whole row.
    project: &'p [Expr],
    /// How many are read at once.
    rows_max: usize,
    /// Counts `ready`, if that holds all answers.
    kept: Kept,
}

impl<'p> NewRows<'p> {
    /// Those of `source`, for `table`. A batch's defaults are computed after the batch before it is written.
    pub fn open(
        source: &'p InsertSource,
        table: &TableDescriptor,
        batch_rows: usize,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<Self> {
        let source = match source {
            InsertSource::Values(values) => Source::Values(values.iter()),
            InsertSource::Query { rel, plans, project } => {
                let rows_max = if batch_rows == 1 && volatile::is_in_query(rel) {
                    ctx.txn.pin_statement();
                    1
                } else if ctx.unseen.is_some() || reads(rel, table, ctx) {
                    usize::MAX
                } else {
                    CHUNK_ROWS
                };
                let demand = if rows_max == 1 { Demand::Part } else { Demand::All };
                let answers = Input::open(&rows::plan(rel, plans, ctx)?, demand);
                let context = QueryContext::new(ctx.clone());
                let (ready, kept) = Default::default();
                Source::Query(Box::new(Query { answers, context, ready, project, rows_max, kept }))
            }
        };
        Ok(Self { source, batch_rows, kept: Kept::new() })
    }

    /// `None`: there are no more.
    pub async fn next(&mut self, ctx: &ExecContext) -> SqlResult<Option<Vec<Row>>> {
        self.kept.give_back();
        let mut batch = Vec::new();
        while batch.len() < self.batch_rows && self.kept.counted() < BATCH_BYTES_MAX {
            let next = match &mut self.source {
                Source::Values(values) => values.next().map(|exprs| (Row::new(), &exprs[..])),
                Source::Query(query) => query.next().await?.zip(Some(query.project)),
            };
            let Some((input, exprs)) = next else { break };
            let row = project(exprs, &input, ctx).await?;
            self.kept.bytes(row_bytes(&row))?;
            batch.push(row);
        }
        Ok((!batch.is_empty()).then_some(batch))
    }
}

impl Query<'_> {
    async fn next(&mut self) -> SqlResult<Option<Row>> {
        if self.ready.len() == 0 {
            self.kept.give_back();
            let mut rows = Vec::new();
            while let Some(answers) = self.answers.next(&self.context, self.rows_max).await? {
                if self.rows_max == usize::MAX {
                    self.kept.rows_once(&answers)?;
                }
                rows.extend(answers);
                if self.rows_max < usize::MAX && !rows.is_empty() {
                    break;
                }
            }
            self.context.exec.host.expect_rows(rows.len());
            self.ready = rows.into_iter();
        }
        Ok(self.ready.next())
    }
}

/// Whether `rel` reads `table` or one of its partitions.
fn reads(rel: &Rel, table: &TableDescriptor, ctx: &ExecContext) -> bool {
    rel.reads_any_table()
        && ctx.catalog.partition_tree(table.oid).iter().any(|own| rel.reads(own.oid))
}
