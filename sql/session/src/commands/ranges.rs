//! Statements that say where rows are kept: SPLIT, UNSPLIT, TRANSFER LEADER.

use crate::state::Session;
use crate::state::transaction::Block;
use core_domain::RangeAdmin;
use executor::statement::Outcome;
use plan::{RangesPlan, Tag};
use sql_error::{SqlError, SqlResult};

/// Done at once, and not undone by anything: so not in a transaction block.
pub(crate) async fn arrange_ranges(
    session: &mut Session,
    plan: &RangesPlan,
    tag: Tag,
) -> SqlResult<Outcome> {
    if session.txn.block != Block::None {
        let what = match plan {
            RangesPlan::SplitAt(_) | RangesPlan::SplitApart(_) => {
                format!("{} ... SPLIT", tag.0)
            }
            RangesPlan::Unsplit(_) => format!("{} ... UNSPLIT", tag.0),
            RangesPlan::TransferLeader { .. } => "ALTER RANGE".to_owned(),
        };
        let message = format!("{what} cannot run inside a transaction block");
        return Err(SqlError::new("25001", message));
    }
    let kv = session.server.kv.clone();
    let (core, limits) = (session.core.clone(), session.limits());
    tokio::select! {
        biased;
        done = carry_out(&*kv, plan) => done?,
        error = core.limit_reached(limits) => return Err(error),
    }
    Ok(Outcome::Complete { tag: tag.0.to_owned() })
}

async fn carry_out(kv: &dyn RangeAdmin, plan: &RangesPlan) -> SqlResult<()> {
    match plan {
        RangesPlan::SplitAt(keys) => {
            for key in keys {
                kv.split_at(key).await?;
            }
            Ok(())
        }
        RangesPlan::SplitApart(span) => Ok(kv.split_apart(span).await?),
        RangesPlan::Unsplit(spans) => {
            for span in spans {
                kv.unsplit(span).await?;
            }
            Ok(())
        }
        RangesPlan::TransferLeader { range, node } => {
            if kv.transfer_leader(*range, *node).await? {
                return Ok(());
            }
            let message = format!("range {} has no voting replica on node {}", range.0, node.0);
            Err(SqlError::new("55000", message))
        }
    }
}
