//! Statements of READ COMMITTED that save round trips by a bet, and begin again in the ordinary way if they lose it.
//!
//! ```text
//! a recent snapshot   no request to the oracle         lost if a leader has something newer   (rule 24)
//! a guessed row       no request for the row's lock    lost if the commit finds another one   (rule 25)
//! ```
//!
//! Only a statement's first attempt bets, and no row of it leaves before the bet is won.

use super::begin::snapshot_schema;
use crate::prepared::VersionedPlan;
use crate::prepared::short_paths::BackOff;
use crate::state::Session;
use crate::state::transaction::Block;
use core_domain::{
    ConsistencyLevel, KvError, KvTransaction, RecentStatement, RecentUse, RoundTrips, Timestamp,
};
use executor::execution::ExecContext;
use executor::statement::Outcome;
use sql_error::{SqlError, SqlResult};

/// A query with a larger result begins again, and streams it.
const READ_AHEAD_ROWS_MAX: usize = 1000;

/// Begins the statement at a recent snapshot, if it may. `writes`: it locks or writes at leaders.
pub(super) fn try_begin_recent(
    session: &Session,
    kv: &dyn KvTransaction,
    plan: &VersionedPlan,
    writes: bool,
) -> Option<Timestamp> {
    let recent = plan.recent.as_ref()?;
    let is_strong = session.effective.consistency == ConsistencyLevel::Strong;
    // Weaker queries read nearby, and a standalone one has its snapshot allocated by the leader or beside its read.
    let saves_trip = writes || is_strong && session.txn.is_explicit();
    if !saves_trip || !may_bet(session) || !recent.back_off.allows_bet() {
        return None;
    }
    let is_standalone = session.txn.block == Block::None;
    kv.try_begin_recent(RecentStatement {
        is_checked: recent.is_checked,
        writes,
        // A later statement of a strong block may show the id, which must follow those of earlier transactions.
        allows_early_id: is_standalone || !is_strong,
        is_standalone,
    })
}

pub(crate) fn may_bet(session: &Session) -> bool {
    session.bets.are_allowed
        && session.first_part.is_none()
        && !session.routines.is_nested()
        && !session.has_private_catalog()
        && !session.core.advisory.is_in_use()
}

/// Ends a statement that has begun at a recent snapshot, when `trips` were waited for. Returns up to where the session has
/// seen the database.
///
/// # Errors
/// That of `outcome`. If `Bets::is_outdated` is set, the statement must begin again instead.
pub(crate) async fn finish_recent(
    session: &mut Session,
    outcome: SqlResult<Outcome>,
    plan: &VersionedPlan,
    ctx: &ExecContext,
    trips: RoundTrips,
) -> SqlResult<(Outcome, Timestamp)> {
    let mut is_whole = true;
    let outcome = match outcome {
        Ok(Outcome::Rows { columns, mut rows }) => {
            let read = tokio::select! {
                biased;
                read = rows.read_ahead_at_most(READ_AHEAD_ROWS_MAX) => read,
                error = session.core.limit_reached(ctx.limits) => Err(error),
            };
            // The rows before an error in an expression may be all that the client fetches.
            is_whole = read.as_ref().map_or_else(|error| !is_of_data(error), |all| *all);
            read.map(|_| Outcome::Rows { columns, rows })
        }
        other => other,
    };
    let (usage, back_off) = (ctx.txn.end_recent(), plan.recent.as_ref().map(|it| &it.back_off));
    if usage == RecentUse::Outdated || !is_whole {
        session.bets.is_outdated = true;
        // At a leader on this node, a lost bet costs next to nothing.
        if !is_whole || RoundTrips::current() != trips {
            back_off.into_iter().for_each(BackOff::note_loss);
        }
        return Err(KvError::Behind("the statement needs a new snapshot".into()).into());
    }
    back_off.into_iter().for_each(BackOff::note_win);
    // Followers get to a recent snapshot later than to the rows that the statement has locked.
    let seen = if usage == RecentUse::Unread {
        snapshot_schema::schema_since(&session.server, plan)
    } else {
        ctx.snapshot
    };
    Ok((outcome?, seen))
}

/// Not of a wait, a limit or the store.
fn is_of_data(error: &SqlError) -> bool {
    !matches!(error.sqlstate.get(..2), Some("08" | "40" | "53" | "55" | "57" | "58" | "XX"))
}
