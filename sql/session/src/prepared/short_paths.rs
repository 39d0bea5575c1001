//! Which plans can take a path with fewer steps or round trips, and what they keep for it.

use catalog::{Catalog, FIRST_NORMAL_OID, IndexKind};
use datum::Datum;
use executor::point::{
    PointKey, Source, UniqueKey, is_self_contained, is_self_contained_or_generated,
};
use executor::table_code::TableCode;
use executor::write::single_row::SingleRow;
use expr::Expr;
use plan::{
    Access, DeleteOp, InsertOp, InsertSource, OltpPlan, Plan, Planned, TargetSource, UpdateOp,
    WriteOp, WritePlan,
};
use sql_base::Row;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::{Arc, OnceLock};

/// A lost bet is paid off by so many executions without one.
const LOSS: u32 = 8;
const WIN: u32 = 4;

/// A plan that is one read by key: what remains to be done when the parameters are known.
pub(crate) struct PointPlan {
    pub key: Lookup,
    limit: Option<Source>,
    /// `None` if the row has to pass a filter, or values are computed from it.
    pub columns: Option<Box<[Source]>>,
    pub code: OnceLock<Arc<TableCode>>,
}

/// What finds the row.
pub(crate) enum Lookup {
    Primary(PointKey),
    Unique(UniqueKey),
}

impl PointPlan {
    /// `None` if `planned` is more than that, or reads the past.
    pub fn of(planned: &Planned) -> Option<Self> {
        let Planned { plan: Plan::Oltp(plan), as_of: None, .. } = planned else { return None };
        let OltpPlan {
            table: Some(table),
            label: _,
            access,
            columns: _,
            is_ordered: _,
            filter,
            ties: _,
            limit,
            offset: None,
            lock: None,
            project,
            fields: _,
        } = &**plan
        else {
            return None;
        };
        if !planned.ignored.is_empty() || !project.iter().chain(filter).all(is_self_contained) {
            return None;
        }
        let limit = match limit {
            // Widening it to bigint keeps its value.
            Some(Expr::Cast { arg, .. }) if arg.sql_type().is_integer() => Some(Source::of(arg)?),
            Some(limit) => Some(Source::of(limit)?),
            None => None,
        };
        let columns = Source::all(project).filter(|_| filter.is_none());
        let key = match access {
            Access::PkGet { key } => Lookup::Primary(PointKey::of(key)?),
            Access::Index { range, covering: false } => {
                Lookup::Unique(UniqueKey::of(range, table)?)
            }
            _ => return None,
        };
        Some(Self { key, limit, columns, code: OnceLock::new() })
    }

    pub fn is_by_primary_key(&self) -> bool {
        matches!(self.key, Lookup::Primary(_))
    }

    /// Whether its LIMIT, if it has one, lets one row through.
    pub fn allows_row(&self, params: &[Datum]) -> bool {
        self.limit.as_ref().is_none_or(|limit| {
            limit.given(params).and_then(Datum::as_i64).is_some_and(|rows| rows > 0)
        })
    }
}

/// For a query of one row that has only constants and parameters, such as a pool's `SELECT 1`: its columns.
pub(crate) fn given_row(planned: &Planned) -> Option<Box<[Source]>> {
    let Planned { plan: Plan::Oltp(plan), as_of: None, failure: None, steerable: None, .. } =
        planned
    else {
        return None;
    };
    let OltpPlan {
        access: Access::Values(rows),
        filter: None,
        limit: None,
        offset: None,
        project,
        ..
    } = &**plan
    else {
        return None;
    };
    let [values] = rows.as_slice() else { return None };
    if !planned.ignored.is_empty() || Source::all(values).is_none() {
        return None;
    }
    let source = |column: &Expr| match column {
        Expr::Column { index, .. } => Source::of(values.get(*index)?),
        other => Source::of(other),
    };
    project.iter().map(source).collect()
}

/// A plan that locks or writes one row and touches no other table.
pub(crate) struct PointWrite {
    pub statement: SingleRow,
    pub code: OnceLock<Arc<TableCode>>,
    pub guesses: BackOff,
}

impl PointWrite {
    pub fn of(planned: &Planned, catalog: &Catalog) -> Option<Self> {
        let statement =
            SingleRow::of(&planned.plan, catalog).filter(|_| planned.as_of.is_none())?;
        Some(Self { statement, code: OnceLock::new(), guesses: BackOff::default() })
    }

    /// A commit that rested on a guessed row has ended.
    pub(crate) fn note_guess(&self, was_wrong: bool) {
        if was_wrong { self.guesses.note_loss() } else { self.guesses.note_win() }
    }
}

/// For an INSERT of VALUES: the sequences whose next values are whole columns of its rows, and how many each gives.
pub(crate) fn sequence_calls(plan: &Plan) -> Box<[(u32, u64)]> {
    let mut calls = BTreeMap::new();
    if let Plan::Write(write) = plan
        && let WriteOp::Insert(InsertOp { source: InsertSource::Values(rows), .. }) = &write.op
    {
        for sequence in rows.iter().flatten().filter_map(called_sequence) {
            *calls.entry(sequence).or_default() += 1;
        }
    }
    calls.into_iter().collect()
}

fn called_sequence(value: &Expr) -> Option<u32> {
    match value {
        Expr::Cast { arg, .. } => called_sequence(arg),
        Expr::Call { func, args, .. } if func.def.name == "nextval" => {
            match args.first()?.as_const()? {
                Datum::Oid(sequence) => Some(*sequence),
                _ => None,
            }
        }
        _ => None,
    }
}

/// Keeps a plan from betting while it loses often. One loss changes nothing.
#[derive(Default)]
pub(crate) struct BackOff {
    debt: AtomicU32,
}

impl BackOff {
    pub fn allows_bet(&self) -> bool {
        let pay = |debt: u32| (debt > LOSS).then(|| debt - 1);
        self.debt.try_update(Ordering::Relaxed, Ordering::Relaxed, pay).is_err()
    }

    pub fn note_win(&self) {
        let pay = |debt: u32| (debt > 0).then(|| debt.saturating_sub(WIN));
        let _ = self.debt.try_update(Ordering::Relaxed, Ordering::Relaxed, pay);
    }

    pub fn note_loss(&self) {
        let charge = |debt: u32| Some((debt + LOSS).min(2 * LOSS));
        let _ = self.debt.try_update(Ordering::Relaxed, Ordering::Relaxed, charge);
    }
}

/// A plan that has no effect before its last read at the snapshot, and so can run at a recent one.
pub(crate) struct RecentPlan {
    /// Its result depends on its snapshot.
    pub is_checked: bool,
    pub back_off: BackOff,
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

/// The whole result of a statement that took a short path.
#[derive(Debug, PartialEq)]
pub struct Answer {
    pub row: Option<Row>,
    pub tag: &'static str,
}
