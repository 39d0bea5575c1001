//! Hands a query or a write to the executor for its kind, after the subqueries and WITH queries that come first.

use crate::execution::ExecContext;
use crate::stream::RowStream;
use crate::unseen::Unseen;
use crate::{distribution, oltp, rows, write};
use core_domain::out_of_line;
use datum::Datum;
use plan::{CteId, OltpPlan, Plan, Tag, WithPart};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

pub enum Produced {
    Stream(RowStream),
    Written(write::Written),
}

/// Runs what produces rows: queries and writes.
pub async fn run_rows(plan: &Plan, tag: Tag, ctx: &Arc<ExecContext>) -> SqlResult<Produced> {
    // A future is as large as its largest branch, and is copied on its way up: point reads keep
    // theirs small by boxing the others.
    match plan {
        Plan::Oltp(oltp) if distribution::may_place_scan(oltp, ctx) => {
            out_of_line(|| run_scan(oltp, ctx)).await.map(Produced::Stream)
        }
        Plan::Oltp(oltp) => oltp::execute(oltp, ctx).await.map(Produced::Stream),
        Plan::Query(query) => out_of_line(|| rows::execute(query, ctx)).await.map(Produced::Stream),
        Plan::Write(write) => write::execute(write, ctx, None).await.map(Produced::Written),
        Plan::WithWrites { writes, body } => {
            out_of_line(|| run_with_writes(writes, body, tag, ctx)).await
        }
        Plan::WithValues { first, queries, body } => {
            let ctx = out_of_line(|| with_values(*first, queries, ctx)).await?;
            out_of_line(|| run_rows(body, tag, &ctx)).await
        }
        _ => Err(SqlError::unsupported(format!("{} here", tag.0))),
    }
}

/// Other nodes may test the filter of a scan.
async fn run_scan(plan: &OltpPlan, ctx: &Arc<ExecContext>) -> SqlResult<RowStream> {
    match ctx.vectorized().place_scan(plan, ctx).await {
        Some(node) => rows::stream(&node, ctx).await,
        None => oltp::execute(plan, ctx).await,
    }
}

/// What a statement runs with after its subqueries that come first.
pub async fn with_values(
    first: usize,
    queries: &[Plan],
    ctx: &Arc<ExecContext>,
) -> SqlResult<Arc<ExecContext>> {
    let mut params = ctx.params.to_vec();
    params.resize(first, Datum::Null);
    for query in queries {
        let ctx = &Arc::new(ctx.with_params(params.clone()));
        let Produced::Stream(mut rows) = run_rows(query, Tag("SELECT"), ctx).await? else {
            return Err(SqlError::internal("a subquery writes"));
        };
        let mut values = Vec::new();
        while let Some(batch) = rows.next(2).await? {
            values.extend(batch.into_iter().flatten());
            if values.len() > 1 {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new("21000", message));
            }
        }
        params.push(values.pop().unwrap_or(Datum::Null));
    }
    Ok(Arc::new(ctx.with_params(params)))
}

async fn run_with_writes(
    writes: &[(CteId, WithPart)],
    body: &Plan,
    tag: Tag,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Produced> {
    let unseen = Arc::new(Unseen::new(ctx.txn.clone()));
    let mut ctx = Arc::new(ctx.with_unseen(unseen));
    let mut effects = write::Effects::default();
    let mut kept = Vec::with_capacity(writes.len());
    for (id, part) in writes {
        let (rows, reservation) = match part {
            WithPart::Write(write) => {
                let written = write::execute(write, &ctx, Some(&mut effects)).await?;
                (written.rows, written.kept)
            }
            WithPart::Query { query, is_read_in_part: true } => {
                ctx = Arc::new(ctx.with_shared_query(rows::shared_query(*id, query, &ctx)?));
                continue;
            }
            WithPart::Query { query, .. } => {
                rows::execute(query, &ctx).await?.collect_kept().await?
            }
        };
        kept.push(reservation);
        ctx = Arc::new(ctx.with_cte_rows(*id, rows));
    }
    let mut produced = run_after_writes(body, tag, &ctx, &mut effects).await?;
    if let Produced::Stream(rows) = &mut produced {
        rows.read_ahead().await?;
    }
    effects.finish(&ctx).await?;
    Ok(produced)
}

/// As [`run_rows`], for the body of a statement whose WITH queries have had these `effects`.
async fn run_after_writes(
    plan: &Plan,
    tag: Tag,
    ctx: &Arc<ExecContext>,
    effects: &mut write::Effects,
) -> SqlResult<Produced> {
    match plan {
        Plan::Write(write) => {
            write::execute(write, ctx, Some(effects)).await.map(Produced::Written)
        }
        Plan::WithValues { first, queries, body } => {
            let ctx = out_of_line(|| with_values(*first, queries, ctx)).await?;
            out_of_line(|| run_after_writes(body, tag, &ctx, effects)).await
        }
        _ => run_rows(plan, tag, ctx).await,
    }
}
