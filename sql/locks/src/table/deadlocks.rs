//! Cycles of waits that run through table locks.
//!
//! ```text
//! through holders of tables only     the transaction that began waiting last gets 40P01
//! through a place in a queue         that waiter goes first, and no transaction fails
//! through holders and row locks      found by the store's detector (`LockManager::other_waits`)
//! ```

use super::LockManager;
use super::queue::{Blocked, TableWait};
use crate::client::Client;
use core_domain::{LockWait, TxnId};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};
use std::collections::{BTreeSet, HashMap, HashSet};
use syntax::locks::TableLockMode;

/// The waits of one node, or of several.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct WaitList {
    /// With the time at which each began. A strong request is listed once for each node.
    tables: Vec<(Blocked, i64)>,
    /// A session's transaction and the holder of its advisory locks, in both directions.
    links: Vec<(TxnId, TxnId)>,
}

pub(super) enum Finding {
    Nothing,
    /// A waiter ahead in the queue waits, through others, for this one.
    BehindItself,
    Deadlock(Cycle),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Edge {
    waiter: u64,
    /// Tells one wait of a transaction from its next.
    since: i64,
    holder: u64,
}

/// Its edges in reverse order: the last is the victim's.
pub(super) struct Cycle(Vec<Edge>);

impl Cycle {
    /// The transaction that the victim waits for.
    pub fn holder(&self) -> u64 {
        self.0.last().map_or(0, |edge| edge.holder)
    }
}

impl WaitList {
    pub fn add(&mut self, other: WaitList) {
        self.tables.extend(other.tables);
        self.links.extend(other.links);
    }

    /// The waits of `owner` for other transactions, each once.
    pub fn waits_of(&self, owner: u64) -> Vec<TableWait> {
        let mut seen = HashSet::new();
        let own = self.of(owner).filter(|own| !own.holders.is_empty() || !own.ahead.is_empty());
        own.map(|own| own.wait).filter(|wait| seen.insert(*wait)).collect()
    }

    /// The transactions that hold what `owner` waits for.
    pub fn holders_against(&self, owner: u64) -> BTreeSet<u64> {
        self.of(owner).flat_map(|own| own.holders.iter().copied()).collect()
    }

    fn of(&self, owner: u64) -> impl Iterator<Item = &Blocked> {
        self.tables.iter().map(|(blocked, _)| blocked).filter(move |own| own.wait.owner == owner)
    }

    pub fn examine(&self, wait: TableWait, rows: &[LockWait]) -> Finding {
        match self.cycle_closed_by(wait) {
            Some(cycle) => Finding::Deadlock(cycle),
            None if self.is_behind_itself(wait, rows) => Finding::BehindItself,
            None => Finding::Nothing,
        }
    }

    /// A cycle through holders in which `wait` is the latest. Each cycle has one such wait.
    pub fn cycle_closed_by(&self, wait: TableWait) -> Option<Cycle> {
        let (_, since) = self.tables.iter().find(|(blocked, _)| blocked.wait == wait)?;
        let mut edges: HashMap<u64, Vec<Edge>> = HashMap::new();
        for edge in self.edges().filter(|edge| (edge.since, edge.waiter) <= (*since, wait.owner)) {
            edges.entry(edge.waiter).or_default().push(edge);
        }
        let mut reached_by: HashMap<u64, Edge> = HashMap::new();
        let mut open = vec![wait.owner];
        while let Some(txn) = open.pop() {
            for edge in edges.remove(&txn).unwrap_or_default() {
                reached_by.entry(edge.holder).or_insert(edge);
                open.push(edge.holder);
            }
        }
        let mut cycle = vec![*reached_by.get(&wait.owner)?];
        while let Some(edge) = cycle.last().filter(|edge| edge.waiter != wait.owner) {
            cycle.push(reached_by[&edge.waiter]);
        }
        Some(Cycle(cycle))
    }

    pub fn has(&self, cycle: &Cycle) -> bool {
        cycle.0.iter().all(|edge| self.edges().any(|known| known == *edge))
    }

    fn edges(&self) -> impl Iterator<Item = Edge> + '_ {
        self.tables.iter().flat_map(|(blocked, since)| {
            let edge =
                |holder: &u64| Edge { waiter: blocked.wait.owner, since: *since, holder: *holder };
            blocked.holders.iter().map(edge)
        })
    }

    fn is_behind_itself(&self, wait: TableWait, rows: &[LockWait]) -> bool {
        let mut next: HashMap<u64, Vec<u64>> = HashMap::new();
        let mut open: Vec<u64> = Vec::new();
        for (blocked, _) in &self.tables {
            match blocked.wait == wait {
                true => open.extend(&blocked.ahead),
                false => {
                    let blockers = blocked.holders.iter().chain(&blocked.ahead);
                    next.entry(blocked.wait.owner).or_default().extend(blockers);
                }
            }
        }
        for row in rows {
            next.entry(row.waiter.0).or_default().extend(row.blockers.iter().map(|txn| txn.0));
        }
        for (from, to) in &self.links {
            next.entry(from.0).or_default().push(to.0);
        }
        let mut seen = HashSet::new();
        while let Some(txn) = open.pop() {
            if seen.insert(txn) {
                open.extend(next.get(&txn).into_iter().flatten());
            }
        }
        seen.contains(&wait.owner)
    }
}

impl LockManager {
    /// Waits that the store's lock tables do not show: for the holder of a table, and of a session that
    /// holds advisory locks, which waits as whichever of its two transactions it has asked by.
    pub fn other_waits(&self) -> Vec<(TxnId, TxnId)> {
        let mut waits = self.sessions.advisory_links();
        for (Blocked { wait, holders, .. }, _) in self.table_locks.waits() {
            waits.extend(holders.into_iter().map(|other| (TxnId(wait.owner), TxnId(other))));
        }
        waits
    }

    /// The waits for tables on this node, with the time at which each began. A wait at a fence counts
    /// as one for the table, and as the oldest: it is never the victim.
    pub fn table_waits(&self) -> Vec<(Blocked, i64)> {
        let at_fence = |met: LockWait| {
            let table = self.catalog.known()?.table_by_storage(met.key.table()?)?.oid;
            let wait = TableWait { table, owner: met.waiter.0, mode: TableLockMode::RowExclusive };
            let holders = met.blockers.iter().map(|txn| txn.0).collect();
            Some((Blocked { wait, holders, ahead: Vec::new() }, 0))
        };
        let mut waits = self.table_locks.waits();
        waits.extend(self.kv.fence_waits().into_iter().filter_map(at_fence));
        waits
    }

    pub(super) fn wait_list(&self) -> WaitList {
        WaitList { tables: self.table_waits(), links: self.sessions.advisory_links() }
    }

    /// The error for the session `core`, whose `wait` for `holder` closes a cycle.
    pub(super) fn deadlock(&self, wait: TableWait, holder: u64, core: &dyn Client) -> SqlError {
        let holder = match self.sessions.pid_of(TxnId(holder)) {
            Some(pid) => format!("process {pid}"),
            None => "another session".to_owned(),
        };
        let (table, waiter) = (self.describe_table(wait.table), core.pid());
        SqlError::new(sqlstate::DEADLOCK_DETECTED, "deadlock detected")
            .with_detail(format!("{table} is held by {holder}, and process {waiter} waits for it."))
    }

    /// The subject of a sentence.
    pub(super) fn describe_table(&self, table: u32) -> String {
        let catalog = self.catalog.known();
        if let Some(view) = catalog.as_ref().and_then(|catalog| catalog.view(table)) {
            return format!("View \"{}\"", view.name);
        }
        let name = catalog.as_ref().and_then(|catalog| Some(&catalog.table(table)?.name));
        name.map_or("A table".to_owned(), |name| format!("Table \"{name}\""))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wait(owner: u64) -> TableWait {
        TableWait { table: 1, owner, mode: TableLockMode::AccessExclusive }
    }

    /// Each wait is a waiter, the time at which it began, its holders, and the waiters ahead of it.
    fn list(waits: &[(u64, i64, &[u64], &[u64])]) -> WaitList {
        let tables = waits.iter().map(|&(owner, since, holders, ahead)| {
            (Blocked { wait: wait(owner), holders: holders.to_vec(), ahead: ahead.to_vec() }, since)
        });
        WaitList { tables: tables.collect(), links: Vec::new() }
    }

    #[test]
    fn the_latest_waiter_of_a_cycle_is_its_only_victim() {
        let waits = list(&[
            (1, 10, &[2], &[]),
            (2, 30, &[9, 3], &[]),
            (3, 20, &[1], &[]),
            (4, 40, &[1], &[]),
        ]);
        let victim = |owner| waits.cycle_closed_by(wait(owner)).map(|cycle| cycle.holder());
        assert_eq!([1, 2, 3, 4].map(victim), [None, Some(3), None, None]);
    }

    #[test]
    fn a_wait_that_began_anew_does_not_confirm_a_cycle() {
        let first = list(&[(1, 10, &[2], &[]), (2, 20, &[1], &[])]);
        let cycle = first.cycle_closed_by(wait(2)).unwrap();
        assert!(first.has(&cycle));
        assert!(!list(&[(1, 15, &[2], &[]), (2, 20, &[1], &[])]).has(&cycle));
    }

    #[test]
    fn a_cycle_through_a_queue_reorders_it() {
        let waits = list(&[(1, 30, &[], &[2]), (2, 10, &[3], &[]), (3, 20, &[1], &[])]);
        assert!(matches!(waits.examine(wait(1), &[]), Finding::BehindItself));
        assert!(matches!(waits.examine(wait(3), &[]), Finding::Nothing));
    }
}
