//! A query with FOR UPDATE that the protocol has bound, and fetches in parts: as in PostgreSQL, a row is locked when it is
//! fetched, and nobody is waited for who has one that is not.
//!
//! The first part is locked while the statement runs, which may so be executed again if it loses a race. Other
//! statements may come between the parts. What sorts or groups rows after they are locked needs them all, and locks them.
//!
//! A query that locks nothing but calls volatile functions is [suspended](crate::suspended) after its first part.

use crate::dispatch::{Produced, run_rows, with_values};
use crate::execution::ExecContext;
use crate::oltp::ToFetch;
use crate::rows::{Stepwise, ToLock};
use crate::stream::{RowSource, RowStream, locks_rows};
use crate::suspended::Query;
use async_trait::async_trait;
use plan::{Plan, Tag};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::sync::Arc;

/// Rows that are locked and handed on at once, however many are asked for.
const BATCH_ROWS: usize = 1000;

/// Rows that a suspended query makes at once for a portal, however many are asked for.
pub const PART_ROWS_MAX: usize = 10_000;

/// What the client asks for when the statement is executed.
#[derive(Clone, Copy)]
pub struct FirstPart {
    pub rows: usize,
    /// The transaction ends after it, and the portal with that.
    pub is_last: bool,
}

/// As [`run_rows`], locking and computing no more than `first`.
pub async fn run(
    plan: &Plan,
    tag: Tag,
    ctx: &Arc<ExecContext>,
    first: FirstPart,
) -> SqlResult<Produced> {
    let (plan, ctx) = match plan {
        Plan::WithValues { first, queries, body } => {
            (&**body, with_values(*first, queries, ctx).await?)
        }
        plan => (plan, ctx.clone()),
    };
    if !locks_rows(plan) {
        return run_volatile(plan, tag, &ctx, first).await;
    }
    let rest = match plan {
        Plan::Oltp(oltp) => {
            ToFetch::open(oltp, &ctx, first.rows)?.map(|rest| Rest::ByKey(Box::new(rest)))
        }
        Plan::Query(query) => {
            ToLock::find(query, first.rows, &ctx).await?.map(|rest| Rest::Found(Box::new(rest)))
        }
        _ => None,
    };
    let Some(mut rest) = rest else { return run_rows(plan, tag, &ctx).await };
    let wanted = first.rows.min(BATCH_ROWS);
    let rows = rest.next(wanted).await?;
    if rows.len() < wanted {
        return Ok(Produced::Stream(RowStream::ready(rows)));
    }
    let left = if first.is_last { first.rows - wanted } else { usize::MAX };
    Ok(Produced::Stream(RowStream::pull(Box::new(Parts { locked: rows.into_iter(), rest, left }))))
}

/// Makes no row yet. `None`: `plan` gives no more than the `first_part` of its rows anyway, or cannot stop.
///
/// # Errors
/// Those of planning, and of the keys that it reads.
pub fn open_query(
    plan: &Plan,
    first_part: usize,
    ctx: &Arc<ExecContext>,
) -> SqlResult<Option<Query>> {
    Ok(match plan {
        Plan::Oltp(oltp) => ToFetch::open(oltp, ctx, first_part)?.map(|rows| Query::new(rows, ctx)),
        Plan::Query(query) => Some(Query::new(Stepwise::open(query, ctx)?, ctx)),
        _ => None,
    })
}

async fn run_volatile(
    plan: &Plan,
    tag: Tag,
    ctx: &Arc<ExecContext>,
    first: FirstPart,
) -> SqlResult<Produced> {
    let wanted = if first.is_last { first.rows } else { first.rows.min(PART_ROWS_MAX) };
    // A larger part is not held in memory for the sake of a few calls.
    let query = match wanted <= PART_ROWS_MAX || ctx.calls_routines {
        true => open_query(plan, wanted, ctx)?,
        false => None,
    };
    let Some(mut query) = query else { return run_rows(plan, tag, ctx).await };
    let kept = Kept::new();
    let rows = query.next(wanted, &kept).await?;
    let rest = (rows.len() == wanted && ctx.host.in_block()).then(|| query.suspend());
    let mut rows = RowStream::ready(rows).keeping(kept);
    rows.rest = rest;
    Ok(Produced::Stream(rows))
}

struct Parts {
    locked: std::vec::IntoIter<Row>,
    rest: Rest,
    /// How many of `rest` can still be fetched.
    left: usize,
}

enum Rest {
    ByKey(Box<ToFetch>),
    Found(Box<ToLock>),
}

impl Rest {
    fn renew_lock_timeout(&mut self) {
        match self {
            Rest::ByKey(rest) => rest.renew_lock_timeout(),
            Rest::Found(rest) => rest.renew_lock_timeout(),
        }
    }

    /// Fewer at the end.
    async fn next(&mut self, wanted: usize) -> SqlResult<Vec<Row>> {
        match self {
            Rest::ByKey(rest) => rest.next(wanted, &Kept::new()).await,
            Rest::Found(rest) => rest.next(wanted).await,
        }
    }
}

#[async_trait]
impl RowSource for Parts {
    async fn next(&mut self, rows_max: usize) -> SqlResult<Option<Vec<Row>>> {
        if self.locked.len() == 0 {
            self.rest.renew_lock_timeout();
            let rows = self.rest.next(rows_max.min(self.left).min(BATCH_ROWS)).await?;
            self.left = self.left.saturating_sub(rows.len());
            self.locked = rows.into_iter();
        }
        let rows: Vec<Row> = self.locked.by_ref().take(rows_max).collect();
        Ok((!rows.is_empty()).then_some(rows))
    }

    async fn find_rest(&mut self) -> SqlResult<bool> {
        match &mut self.rest {
            Rest::ByKey(rest) => rest.find_rest().await?,
            Rest::Found(rest) => rest.watch_rest()?,
        }
        Ok(true)
    }
}
