//! The entry of the executor: runs a planned statement of any kind, and says what it answers.
//!
//! Transactions, time limits and retries are the session's.

use crate::analyze::{analyze, may_maintain};
use crate::copy::{self, CopyIn, CopyOut};
use crate::dispatch::{Produced, run_rows};
use crate::execution::ExecContext;
use crate::explain;
use crate::parts::{self, FirstPart};
use crate::stream::{ColumnDesc, RowStream};
use core_domain::out_of_line;
use datum::Datum;
use plan::{Plan, Planned, Tag, UtilityPlan};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub enum Outcome {
    /// Rows follow; the tag comes from the stream once it has ended.
    Rows { columns: Arc<[ColumnDesc]>, rows: RowStream },
    /// Done; the CommandComplete tag.
    Complete { tag: String },
    /// Send CopyInResponse, then hand the data to `Session::copy_write` and `copy_finish`.
    CopyIn(Box<CopyIn>),
    /// Send CopyOutResponse, then `next` until `None`, then its tag.
    CopyOut(Box<CopyOut>),
    /// The text held no statement.
    Empty,
}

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
            let lines = out_of_line(|| explain::execute(statement, &planned.uses, ctx)).await?;
            let rows = lines.into_iter().map(|line| vec![Datum::text(line)]).collect();
            Ok(with_rows(RowStream::ready_tagged(rows, "EXPLAIN")))
        }
        Plan::Copy(statement) => {
            out_of_line(|| copy::begin_out(statement, ctx)).await.map(Outcome::CopyOut)
        }
        Plan::Utility(utility) => out_of_line(|| run_utility(utility, planned.tag, ctx)).await,
        other => {
            let produced = match first {
                Some(first) => out_of_line(|| parts::run(other, planned.tag, ctx, first)).await?,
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

/// What is honest to do for PostgreSQL's maintenance commands.
async fn run_utility(plan: &UtilityPlan, tag: Tag, ctx: &ExecContext) -> SqlResult<Outcome> {
    let done = Ok(Outcome::Complete { tag: tag.0.to_owned() });
    match plan {
        UtilityPlan::Vacuum { .. } if ctx.host.in_block() => Err(SqlError::new(
            sqlstate::ACTIVE_SQL_TRANSACTION,
            "VACUUM cannot run inside a transaction block",
        )),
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
        // Old versions go by themselves; the log is synced at every commit.
        // Nothing is left to be done.
        UtilityPlan::Checkpoint | UtilityPlan::CreateExtension | UtilityPlan::Cluster(_) => done,
        UtilityPlan::LockTable { .. } => Err(SqlError::internal("sessions lock tables")),
    }
}
