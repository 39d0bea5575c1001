//! Statements of READ COMMITTED that save round trips by a bet, and begin again in the ordinary way if they lose it.
//!
//! ```text
//! a recent snapshot   no request to the oracle         lost if a leader has something newer   (rule 24)
//! a guessed row       no request for the row's lock    lost if the commit finds another one   (rule 25)
//! ```
//!
//! Only a statement's first attempt bets, and no row of it leaves before the bet is won.

use super::Session;
use super::prepared::VersionedPlan;
use super::transaction::Block;
use catalog::{Catalog, FIRST_NORMAL_OID, IndexKind};
use core_domain::{
    ConsistencyLevel, KvError, KvTransaction, RecentStatement, RecentUse, RoundTrips, Timestamp,
};
use executor::execution::ExecContext;
use executor::point::{is_self_contained, is_self_contained_or_generated};
use executor::statement::Outcome;
use plan::{
    Access, DeleteOp, InsertOp, InsertSource, Plan, Planned, TargetSource, UpdateOp, WriteOp,
    WritePlan,
};
use sql_base::{SqlError, SqlResult};
use std::sync::atomic::{AtomicU32, Ordering};

/// A query with a larger result begins again, and streams it.
const READ_AHEAD_ROWS_MAX: usize = 1000;
/// A lost bet is paid off by so many executions without one.
const LOSS: u32 = 8;
const WIN: u32 = 4;

/// What the running statement may do, and has done.
#[derive(Clone, Copy, Default)]
pub(super) struct Bets {
    pub are_allowed: bool,
    /// It runs at a recent snapshot.
    pub is_recent: bool,
    /// Its commit rests on a guessed row.
    pub has_guessed: bool,
    /// Its recent snapshot was too old.
    pub is_outdated: bool,
}

/// Keeps a plan from betting while it loses often. One loss changes nothing.
#[derive(Default)]
pub(crate) struct BackOff {
    debt: AtomicU32,
}

impl BackOff {
    pub fn allows_bet(&self) -> bool {
        let pay = |debt: u32| (debt > LOSS).then(|| debt - 1);
        self.debt.fetch_update(Ordering::Relaxed, Ordering::Relaxed, pay).is_err()
    }

    pub fn note_win(&self) {
        let pay = |debt: u32| (debt > 0).then(|| debt.saturating_sub(WIN));
        let _ = self.debt.fetch_update(Ordering::Relaxed, Ordering::Relaxed, pay);
    }

    pub fn note_loss(&self) {
        let charge = |debt: u32| Some((debt + LOSS).min(2 * LOSS));
        let _ = self.debt.fetch_update(Ordering::Relaxed, Ordering::Relaxed, charge);
    }
}

/// A plan that has no effect before its last read at the snapshot, and so can run at a recent one.
pub(crate) struct RecentPlan {
    /// Its result depends on its snapshot.
    is_checked: bool,
    back_off: BackOff,
}

impl RecentPlan {
    pub fn of(planned: &Planned, catalog: &Catalog) -> Option<Self> {
        if let Plan::Explain(explain) = &planned.plan {
            return Self::of(&explain.plan, catalog).filter(|_| explain.options.analyze);
        }
        let reads_tables = !planned.uses.is_empty()
            && planned.uses.iter().all(|used| used.relation >= FIRST_NORMAL_OID);
        if !reads_tables
            || planned.as_of.is_some()
            || planned.acts_until_end
            || planned.is_volatile_query
        {
            return None;
        }
        let is_checked = match &planned.plan {
            Plan::Write(write) => depends_on_snapshot(write)?,
            Plan::Oltp(oltp) if matches!(oltp.access, Access::PkGet { .. }) => true,
            Plan::Query(_) if may_search_vectors(planned, catalog) => return None,
            Plan::Oltp(_) | Plan::Query(_) if !planned.plan.writes() => true,
            _ => return None,
        };
        Some(Self { is_checked, back_off: BackOff::default() })
    }
}

/// At a recent snapshot, such a search would step over the tombstones of the index's queue.
fn may_search_vectors(planned: &Planned, catalog: &Catalog) -> bool {
    let tables = planned.uses.iter().filter_map(|used| catalog.table(used.relation));
    tables.flat_map(|table| &table.indexes).any(|index| matches!(index.kind, IndexKind::Vector(_)))
}

/// `None` if it might read at its snapshot after a write, or show its transaction's id.
fn depends_on_snapshot(write: &WritePlan) -> Option<bool> {
    let mut returned = write.returning.iter().flat_map(|returning| &returning.exprs);
    if write.instead || write.has_row_subqueries() || !returned.all(is_self_contained) {
        return None;
    }
    let (source, set) = match &write.op {
        WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), on_conflict: None }) => {
            return rows.iter().flatten().all(is_self_contained_or_generated).then_some(false);
        }
        WriteOp::Update(UpdateOp { source, set, .. }) => (source, &set[..]),
        WriteOp::Delete(DeleteOp { source }) => (source, &[][..]),
        WriteOp::Insert(_) | WriteOp::Merge(_) => return None,
    };
    let TargetSource::Keys { recheck, .. } = source else { return None };
    set.iter().map(|(_, value)| value).chain(recheck).all(is_self_contained).then_some(true)
}

impl Session {
    /// Begins the statement at a recent snapshot, if it may. `writes`: it locks or writes at leaders.
    pub(super) fn try_begin_recent(
        &self,
        kv: &dyn KvTransaction,
        plan: &VersionedPlan,
        writes: bool,
    ) -> Option<Timestamp> {
        let recent = plan.recent.as_ref()?;
        let is_strong = self.effective.consistency == ConsistencyLevel::Strong;
        // Weaker queries read nearby, and a standalone one has its snapshot allocated by the leader or beside its read.
        let saves_trip = writes || is_strong && self.txn.is_explicit();
        if !saves_trip || !self.may_bet() || !recent.back_off.allows_bet() {
            return None;
        }
        let is_standalone = self.txn.block == Block::None;
        kv.try_begin_recent(RecentStatement {
            is_checked: recent.is_checked,
            writes,
            // A later statement of a strong block may show the id, which must follow those of earlier transactions.
            allows_early_id: is_standalone || !is_strong,
            is_standalone,
        })
    }

    pub(super) fn may_bet(&self) -> bool {
        self.bets.are_allowed
            && self.first_part.is_none()
            && !self.is_nested()
            && !self.has_private_catalog()
            && !self.core.advisory.is_in_use()
    }

    /// Ends a statement that has begun at a recent snapshot, when `trips` were waited for. Returns up to where the session has
    /// seen the database.
    ///
    /// # Errors
    /// That of `outcome`. If [`Bets::is_outdated`] is set, the statement must begin again instead.
    pub(super) async fn finish_recent(
        &mut self,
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
                    error = ctx.limits.reached(&self.core) => Err(error),
                };
                // The rows before an error in an expression may be all that the client fetches.
                is_whole = read.as_ref().map_or_else(|error| !is_of_data(error), |all| *all);
                read.map(|_| Outcome::Rows { columns, rows })
            }
            other => other,
        };
        let (usage, back_off) = (ctx.txn.end_recent(), plan.recent.as_ref().map(|it| &it.back_off));
        if usage == RecentUse::Outdated || !is_whole {
            self.bets.is_outdated = true;
            // At a leader on this node, a lost bet costs next to nothing.
            if !is_whole || RoundTrips::current() != trips {
                back_off.into_iter().for_each(BackOff::note_loss);
            }
            return Err(KvError::Behind("the statement needs a new snapshot".into()).into());
        }
        back_off.into_iter().for_each(BackOff::note_win);
        // Followers get to a recent snapshot later than to the rows that the statement has locked.
        let seen = if usage == RecentUse::Unread { self.schema_since(plan) } else { ctx.snapshot };
        Ok((outcome?, seen))
    }
}

/// Not of a wait, a limit or the store.
fn is_of_data(error: &SqlError) -> bool {
    !matches!(error.sqlstate.get(..2), Some("08" | "40" | "53" | "55" | "57" | "58" | "XX"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_plan_that_always_loses_bets_seldom_and_recovers() {
        let back_off = BackOff::default();
        let lose = |_: &u32| back_off.allows_bet().then(|| back_off.note_loss()).is_some();
        assert_eq!((0..20).filter(lose).collect::<Vec<_>>(), [0, 1, 10, 19]);
        let win = |_: &u32| back_off.allows_bet().then(|| back_off.note_win()).is_some();
        assert_eq!((0..20).filter(win).count(), 12);
    }
}
