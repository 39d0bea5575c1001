//! A plan goes to what runs its kind: keys, the relational engine, a writer, COPY, EXPLAIN.
//!
//! All it has is the statement's context. Transactions, limits and second attempts are statement.rs's.

use crate::context::ExecContext;
use crate::outcome::{ColumnDesc, Outcome, RowStream};
use crate::parts::{self, FirstPart};
use crate::relational::distributed;
use crate::statistics::command::{analyze, may_maintain};
use crate::{copy, explain, oltp, rows, write};
use datum::Datum;
use plan::{CteId, OltpPlan, Plan, Planned, Tag, UtilityPlan, WithPart};
use sql_base::{SqlError, SqlResult};
use std::sync::Arc;

/// `first`: of a portal that locks its rows as they are fetched.
pub async fn run_plan(
    planned: &Planned,
    columns: &Option<Arc<[ColumnDesc]>>,
    ctx: &Arc<ExecContext>,
    first: Option<FirstPart>,
) -> SqlResult<Outcome> {
    ctx.warn_of_ignored(planned);
    let with_rows = |rows: RowStream| {
        let columns = columns.clone().unwrap_or_else(|| Arc::from([]));
        Outcome::Rows { columns, rows }
    };
    match &planned.plan {
        Plan::Explain(statement) => {
            let lines = Box::pin(explain::execute(statement, &planned.uses, ctx)).await?;
            let rows = lines.into_iter().map(|line| vec![Datum::text(line)]).collect();
            Ok(with_rows(RowStream::ready_tagged(rows, "EXPLAIN")))
        }
        Plan::Copy(statement) => Box::pin(copy::begin_out(statement, ctx)).await,
        Plan::Utility(utility) => Box::pin(run_utility(utility, planned.tag, ctx)).await,
        other => {
            let produced = match first {
                Some(first) => Box::pin(parts::run(other, planned.tag, ctx, first)).await?,
                None => run_rows(other, planned.tag, ctx).await?,
            };
            let written = match produced {
                Produced::Stream(rows) => return Ok(with_rows(rows)),
                Produced::Written(written) => written,
            };
            let tag = planned.tag.render(written.count);
            Ok(match columns {
                Some(_) => {
                    with_rows(RowStream::ready_tagged(written.rows, tag).keeping(written.kept))
                }
                None => Outcome::Complete { tag },
            })
        }
    }
}

pub enum Produced {
    Stream(RowStream),
    Written(write::Written),
}

/// Runs what produces rows: queries and writes.
pub async fn run_rows(plan: &Plan, tag: Tag, ctx: &Arc<ExecContext>) -> SqlResult<Produced> {
    // A future is as large as its largest branch, and is copied on its way up: point reads keep
    // theirs small by boxing the others.
    match plan {
        Plan::Oltp(oltp) if distributed::may_place_scan(oltp, ctx) => {
            Box::pin(run_scan(oltp, ctx)).await.map(Produced::Stream)
        }
        Plan::Oltp(oltp) => oltp::execute(oltp, ctx).await.map(Produced::Stream),
        Plan::Query(query) => Box::pin(rows::execute(query, ctx)).await.map(Produced::Stream),
        Plan::Write(write) => write::execute(write, ctx).await.map(Produced::Written),
        Plan::WithWrites { writes, body } => {
            Box::pin(run_with_writes(writes, body, tag, ctx)).await
        }
        Plan::WithValues { first, queries, body } => {
            let ctx = Box::pin(with_values(*first, queries, ctx)).await?;
            Box::pin(run_rows(body, tag, &ctx)).await
        }
        _ => Err(SqlError::unsupported(format!("{} here", tag.0))),
    }
}

/// Other nodes may test the filter of a scan.
async fn run_scan(plan: &OltpPlan, ctx: &Arc<ExecContext>) -> SqlResult<RowStream> {
    match distributed::place_scan(plan, ctx).await {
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
    let unseen = Arc::new(write::Unseen::new(ctx.txn.clone()));
    let mut ctx = Arc::new(ctx.with_unseen(unseen.clone()));
    let mut kept = Vec::with_capacity(writes.len());
    for (id, part) in writes {
        let (rows, reservation) = match part {
            WithPart::Write(write) => {
                let written = write::execute(write, &ctx).await?;
                (written.rows, written.kept)
            }
            WithPart::Query { query, is_read_in_part: true } => {
                ctx = Arc::new(ctx.with_shared_query(rows::Frame::shared(*id, query, &ctx)?));
                continue;
            }
            WithPart::Query { query, .. } => {
                rows::execute(query, &ctx).await?.collect_kept().await?
            }
        };
        kept.push(reservation);
        ctx = Arc::new(ctx.with_cte_rows(*id, rows));
    }
    let mut produced = run_rows(body, tag, &ctx).await?;
    if let Produced::Stream(rows) = &mut produced {
        rows.read_ahead().await?;
    }
    unseen.take_effects().finish(&ctx).await?;
    Ok(produced)
}

/// What is honest to do for PostgreSQL's maintenance commands.
async fn run_utility(plan: &UtilityPlan, tag: Tag, ctx: &ExecContext) -> SqlResult<Outcome> {
    let done = Ok(Outcome::Complete { tag: tag.0.to_owned() });
    match plan {
        UtilityPlan::Vacuum { .. } if ctx.host.in_block() => {
            Err(SqlError::new("25001", "VACUUM cannot run inside a transaction block"))
        }
        UtilityPlan::Vacuum { tables, analyze: true, verbose, .. }
        | UtilityPlan::Analyze { tables, verbose } => {
            analyze(tables, *verbose, ctx).await.and(done)
        }
        UtilityPlan::Vacuum { tables, .. } => {
            for table in tables {
                may_maintain(table.oid, "vacuum", ctx);
            }
            done
        }
        // Old versions go by themselves; the log is synced at every commit; indexes have no bloat.
        // Nothing is left to be done.
        UtilityPlan::Checkpoint
        | UtilityPlan::CreateExtension
        | UtilityPlan::Reindex(_)
        | UtilityPlan::Cluster(_) => done,
        UtilityPlan::LockTable { .. } => Err(SqlError::internal("sessions lock tables")),
    }
}
