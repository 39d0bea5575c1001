//! Locks on tables within this process, in PostgreSQL's modes.
//!
//! A writer that planned with the old descriptor would leave a new index without its row. So every
//! writing statement holds its tables until its transaction ends, and DDL on an existing table waits
//! until no writer is left; it waits for readers, too, if it would pull rows or columns from under
//! them. As in PostgreSQL, what a transaction block has read stays held until its end:
//!
//! ```text
//! AccessShare            SELECT
//! RowShare               SELECT ... FOR UPDATE and its kin
//! RowExclusive           INSERT, UPDATE, DELETE, COPY FROM
//! ShareUpdateExclusive   VALIDATE CONSTRAINT
//! Share                  CREATE INDEX
//! ShareRowExclusive      ADD FOREIGN KEY
//! AccessExclusive        the rest of ALTER TABLE, TRUNCATE, DROP
//! any                    LOCK TABLE
//! ```
//!
//! A SELECT on its own looks at these locks only while there is one that could be against it: its
//! snapshot is enough afterwards.
//!
//! Queues are fair: whoever comes after an ALTER TABLE that waits, waits behind it. That must not make
//! a deadlock where there was none, so two kinds of waiters go ahead:
//!
//! ```text
//! t   held: t1 Read            queue: t2 Alone, t3 Write      t1 asks for Write: t2 waits for it anyway
//! t   held: t1 Read            queue: t2 Alone, t3 Write      t1 waits for a row of t3: t3 goes first
//! ```
//!
//! Who would wait for itself through holders of tables gets 40P01. Circles that run through rows as well are
//! found by the store, which is told of these waits (`Server::other_waits`).
//!
//! What it does not do: reach other processes. Whoever changes a schema keeps their writers out by fences
//! (`ddl/mod.rs`).

use crate::error::{SqlError, SqlResult};
use crate::exec::limits::Limits;
use crate::server::Server;
use crate::session::SessionCore;
use core_domain::TxnId;
use hashbrown::HashMap;
use parking_lot::Mutex;
use planner::TableLockMode;
use serde::{Deserialize, Serialize};
use std::collections::{HashSet, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;
use tokio::sync::Notify;

/// How long somebody waits before it is asked whether those ahead wait for it; after that, twice as
/// long each time, up to `LOOK_AFTER_MAX`.
const LOOK_AFTER: Duration = Duration::from_millis(100);
const LOOK_AFTER_MAX: Duration = Duration::from_secs(1);
/// Tables whose entries stay when nobody holds them: the next holder needs no memory.
const IDLE_TABLES_MAX: usize = 4096;

#[derive(Default)]
pub(crate) struct TableLocks {
    tables: Mutex<HashMap<u32, Table>>,
    /// Holds that a SELECT may have to wait for, and waits for one.
    against_readers: AtomicUsize,
}

/// Owners are transactions, each of which waits for one table at a time.
#[derive(Default)]
struct Table {
    held: Vec<(u64, TableLockMode)>,
    queue: VecDeque<Waiter>,
}

struct Waiter {
    owner: u64,
    mode: TableLockMode,
    /// Told when nobody is in the way any more.
    free: Arc<Notify>,
}

impl Table {
    /// Where `owner` stands in the queue, or would: before the first who waits for it.
    fn place(&self, owner: u64) -> usize {
        let own = self.held.iter().filter(|(holder, _)| *holder == owner);
        let own: Vec<TableLockMode> = own.map(|(_, mode)| *mode).collect();
        let comes_after = |waiter: &Waiter| {
            waiter.owner == owner || own.iter().any(|held| held.conflicts_with(waiter.mode))
        };
        self.queue.iter().position(comes_after).unwrap_or(self.queue.len())
    }

    fn holders_against(&self, owner: u64, mode: TableLockMode) -> impl Iterator<Item = u64> + '_ {
        let others = self.held.iter().filter(move |(other, _)| *other != owner);
        others.filter(move |(_, held)| held.conflicts_with(mode)).map(|(other, _)| *other)
    }

    /// Waiters that come first.
    fn ahead_of(&self, owner: u64, mode: TableLockMode) -> impl Iterator<Item = u64> + '_ {
        let ahead = self.queue.iter().take(self.place(owner));
        ahead.filter(move |waiter| waiter.mode.conflicts_with(mode)).map(|waiter| waiter.owner)
    }

    fn is_free(&self, owner: u64, mode: TableLockMode) -> bool {
        self.holders_against(owner, mode).next().is_none()
            && (self.queue.is_empty() || self.ahead_of(owner, mode).next().is_none())
    }

    /// Somebody who held the table as `gone`, or waited for that, does so no more.
    fn wake(&self, gone: TableLockMode) {
        if !self.queue.iter().any(|waiter| waiter.mode.conflicts_with(gone)) {
            return;
        }
        for waiter in &self.queue {
            if self.is_free(waiter.owner, waiter.mode) {
                waiter.free.notify_one();
            }
        }
    }
}

/// A lock on a table that somebody has or waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct TableWait {
    pub table: u32,
    pub owner: u64,
    pub mode: TableLockMode,
}

/// Somebody who waits, and for whom.
#[derive(Serialize, Deserialize)]
pub(crate) struct Blocked {
    pub wait: TableWait,
    pub holders: Vec<u64>,
    /// Waiters before it.
    pub ahead: Vec<u64>,
}

impl TableLocks {
    /// Whether a SELECT may have to wait.
    pub fn any_against_readers(&self) -> bool {
        self.against_readers.load(Ordering::Acquire) > 0
    }

    pub fn held(&self) -> Vec<TableWait> {
        let tables = self.tables.lock();
        let held = tables.iter().flat_map(|(table, locks)| {
            let held = locks.held.iter();
            held.map(|&(owner, mode)| TableWait { table: *table, owner, mode })
        });
        held.collect()
    }

    pub fn waits(&self) -> Vec<Blocked> {
        let tables = self.tables.lock();
        let waits = tables.iter().flat_map(|(table, locks)| {
            locks.queue.iter().map(|&Waiter { owner, mode, .. }| Blocked {
                wait: TableWait { table: *table, owner, mode },
                holders: locks.holders_against(owner, mode).collect(),
                ahead: locks.ahead_of(owner, mode).collect(),
            })
        });
        waits.collect()
    }

    fn count(&self, mode: TableLockMode) {
        if mode == TableLockMode::AccessExclusive {
            self.against_readers.fetch_add(1, Ordering::Release);
        }
    }

    fn discount(&self, mode: TableLockMode) {
        if mode == TableLockMode::AccessExclusive {
            self.against_readers.fetch_sub(1, Ordering::Release);
        }
    }
}

/// What one transaction holds; released when dropped.
pub(crate) struct TableGuards {
    server: Arc<Server>,
    owner: u64,
    held: Vec<(u32, TableLockMode)>,
}

impl TableGuards {
    /// `owner` is unique among live transactions of this process.
    pub fn new(server: Arc<Server>, owner: u64) -> Self {
        Self { server, owner, held: Vec::new() }
    }

    /// The transaction has got another id.
    pub fn rename(&mut self, owner: u64) {
        if self.owner == owner {
            return;
        }
        let mut tables = self.server.table_locks.tables.lock();
        for (table, mode) in &self.held {
            let holders = tables.get_mut(table).into_iter().flat_map(|table| &mut table.held);
            let ours = (self.owner, *mode);
            holders.filter(|held| **held == ours).for_each(|held| held.0 = owner);
        }
        self.owner = owner;
    }

    /// Waits until `table` can be held so.
    ///
    /// # Errors
    /// What ends the wait: `limits`. 40P01 if it would be for itself.
    pub async fn hold(
        &mut self,
        table: u32,
        mode: TableLockMode,
        core: &SessionCore,
        limits: Limits,
    ) -> SqlResult<()> {
        if self.hold_now(table, mode) {
            return Ok(());
        }
        Box::pin(self.wait(table, mode, core, limits)).await
    }

    /// Whether `table` is held so from now on, without waiting.
    pub fn hold_now(&mut self, table: u32, mode: TableLockMode) -> bool {
        self.held.contains(&(table, mode)) || self.try_hold(table, mode)
    }

    /// How many are held: what [`release_to`](Self::release_to) returns to.
    pub fn mark(&self) -> usize {
        self.held.len()
    }

    /// Gives back what was taken since there were `mark`.
    pub fn release_to(&mut self, mark: usize) {
        if self.held.len() <= mark {
            return;
        }
        let locks = &self.server.table_locks;
        let mut tables = locks.tables.lock();
        let crowded = tables.len() > IDLE_TABLES_MAX;
        for (oid, mode) in self.held.drain(mark..) {
            let Some(table) = tables.get_mut(&oid) else { continue };
            let ours = (self.owner, mode);
            if let Some(at) = table.held.iter().position(|held| *held == ours) {
                table.held.swap_remove(at);
            }
            locks.discount(mode);
            table.wake(mode);
            if crowded && table.held.is_empty() && table.queue.is_empty() {
                tables.remove(&oid);
            }
        }
    }

    async fn wait(
        &mut self,
        table: u32,
        mode: TableLockMode,
        core: &SessionCore,
        limits: Limits,
    ) -> SqlResult<()> {
        let server = self.server.clone();
        let wait = TableWait { table, owner: self.owner, mode };
        let waiting = Waiting::begin(&server, wait).map_err(|holder| {
            let catalog = server.catalog.known();
            let name = catalog.as_ref().and_then(|catalog| Some(&catalog.table(table)?.name));
            let which = name.map_or("A table".to_owned(), |name| format!("Table \"{name}\""));
            let holds = |other: &Arc<SessionCore>| other.txn_id.load(Ordering::Relaxed) == holder;
            let holder = match server.sessions().into_iter().find(holds) {
                Some(other) => format!("process {}", other.pid),
                None => "another session".to_owned(),
            };
            let waiter = core.pid;
            SqlError::new("40P01", "deadlock detected").with_detail(format!(
                "{which} is held by {holder}, and process {waiter} waits for it."
            ))
        })?;
        let _span = telemetry::trace::span("table lock wait");
        let _timer = server.monitor.metrics.table_wait_seconds.start_timer();
        // Nobody waits for a transaction that holds nothing.
        let is_waited_for = !self.held.is_empty() || core.advisory.is_in_use();
        let acquired = async {
            let mut patience = LOOK_AFTER;
            while !self.try_hold(table, mode) {
                let look = async {
                    tokio::time::sleep(patience).await;
                    waiting.is_behind_itself().await
                };
                tokio::select! {
                    () = waiting.free.notified() => {}
                    is_behind_itself = look, if is_waited_for => {
                        patience = LOOK_AFTER_MAX.min(patience * 2);
                        if is_behind_itself {
                            waiting.go_first();
                        }
                    }
                }
            }
        };
        tokio::select! {
            biased;
            () = acquired => Ok(()),
            error = limits.lock_reached(core) => Err(error),
        }
    }

    /// Takes the table, from its place in the queue if it waits there.
    fn try_hold(&mut self, oid: u32, mode: TableLockMode) -> bool {
        let locks = &self.server.table_locks;
        let mut tables = locks.tables.lock();
        let table = tables.entry(oid).or_default();
        if !table.is_free(self.owner, mode) {
            return false;
        }
        table.held.push((self.owner, mode));
        locks.count(mode);
        if let Some(at) = table.queue.iter().position(|waiter| waiter.owner == self.owner) {
            table.queue.remove(at);
            locks.discount(mode);
        }
        self.held.push((oid, mode));
        true
    }
}

impl Drop for TableGuards {
    fn drop(&mut self) {
        self.release_to(0);
    }
}

/// A place in a table's queue, given up when dropped.
struct Waiting<'a> {
    server: &'a Server,
    wait: TableWait,
    free: Arc<Notify>,
}

impl<'a> Waiting<'a> {
    /// # Errors
    /// It would wait for itself, through this holder of the table.
    fn begin(server: &'a Server, wait: TableWait) -> Result<Self, u64> {
        let free = Arc::new(Notify::new());
        let mut tables = server.table_locks.tables.lock();
        if let Some(holder) = closes_a_circle(&tables, wait) {
            return Err(holder);
        }
        let table = tables.entry(wait.table).or_default();
        let waiter = Waiter { owner: wait.owner, mode: wait.mode, free: free.clone() };
        table.queue.insert(table.place(wait.owner), waiter);
        server.table_locks.count(wait.mode);
        Ok(Self { server, wait, free })
    }

    /// Whether one of those ahead waits, through others or for a row, for this one's transaction.
    async fn is_behind_itself(&self) -> bool {
        let mut edges = self.server.other_waits();
        match self.server.kv.lock_waits().await {
            Ok(rows) => edges.extend(rows.into_iter().flat_map(|wait| {
                wait.blockers.into_iter().map(move |blocker| (wait.waiter, blocker))
            })),
            Err(error) => tracing::debug!(%error, "who waits for rows is not known"),
        }
        let mut ahead = Vec::new();
        for blocked in self.server.table_locks.waits() {
            let waiter = TxnId(blocked.wait.owner);
            let before = blocked.ahead.into_iter().map(TxnId);
            match blocked.wait == self.wait {
                true => ahead.extend(before),
                false => edges.extend(before.map(|other| (waiter, other))),
            }
        }
        let mut next: HashMap<TxnId, Vec<TxnId>> = HashMap::new();
        for (waiter, holder) in edges {
            next.entry(waiter).or_default().push(holder);
        }
        let next = |txn: TxnId| next.get(&txn).into_iter().flatten().copied();
        leads_to(TxnId(self.wait.owner), ahead, next)
    }

    fn go_first(&self) {
        let mut tables = self.server.table_locks.tables.lock();
        let Some(table) = tables.get_mut(&self.wait.table) else { return };
        let own = table.queue.iter().position(|waiter| waiter.owner == self.wait.owner);
        if let Some(waiter) = own.and_then(|at| table.queue.remove(at)) {
            table.queue.push_front(waiter);
        }
    }
}

impl Drop for Waiting<'_> {
    fn drop(&mut self) {
        let locks = &self.server.table_locks;
        let mut tables = locks.tables.lock();
        let Some(table) = tables.get_mut(&self.wait.table) else { return };
        let own = table.queue.iter().position(|waiter| waiter.owner == self.wait.owner);
        if own.and_then(|at| table.queue.remove(at)).is_some() {
            locks.discount(self.wait.mode);
            table.wake(self.wait.mode);
        }
    }
}

/// The holder through whom `wait` would be for itself, if there is one. Nobody else can close such a circle
/// than who waits last: a holder that does not wait itself ends some day.
fn closes_a_circle(tables: &HashMap<u32, Table>, wait: TableWait) -> Option<u64> {
    let queued = tables.iter().flat_map(|(table, locks)| {
        let waiters = locks.queue.iter();
        waiters.map(|&Waiter { owner, mode, .. }| TableWait { table: *table, owner, mode })
    });
    let waits: HashMap<u64, TableWait> =
        queued.chain([wait]).map(|wait| (wait.owner, wait)).collect();
    let holders = |txn: TxnId| {
        let wait = waits.get(&txn.0).into_iter();
        let wanted = wait.filter_map(|wait| Some((tables.get(&wait.table)?, wait.mode)));
        wanted.flat_map(move |(locks, mode)| locks.holders_against(txn.0, mode)).map(TxnId)
    };
    let waiter = TxnId(wait.owner);
    holders(waiter).find(|holder| leads_to(waiter, vec![*holder], &holders)).map(|holder| holder.0)
}

/// Whether `target` is reached from one of `open`; `next` tells for whom somebody waits.
fn leads_to<N: Iterator<Item = TxnId>>(
    target: TxnId,
    mut open: Vec<TxnId>,
    next: impl Fn(TxnId) -> N,
) -> bool {
    let mut seen = HashSet::new();
    while let Some(txn) = open.pop() {
        if txn == target {
            return true;
        }
        if seen.insert(txn) {
            open.extend(next(txn));
        }
    }
    false
}

#[cfg(test)]
mod tests {
    use super::*;
    use TableLockMode::*;

    fn table(held: &[(u64, TableLockMode)], queue: &[(u64, TableLockMode)]) -> Table {
        let free = Arc::new(Notify::new());
        let waiter = |&(owner, mode)| Waiter { owner, mode, free: free.clone() };
        Table { held: held.to_vec(), queue: queue.iter().map(waiter).collect() }
    }

    #[test]
    fn who_comes_later_waits_behind_a_schema_change() {
        let t = table(&[(1, AccessShare)], &[(2, AccessExclusive), (3, RowExclusive)]);
        assert!(!t.is_free(4, AccessShare));
        assert_eq!(t.ahead_of(4, AccessShare).collect::<Vec<_>>(), [2]);
        assert_eq!(t.holders_against(3, RowExclusive).count(), 0);
        assert!(!t.is_free(3, RowExclusive));
        let t = table(&[], &[(2, AccessExclusive), (3, RowExclusive)]);
        assert!(t.is_free(2, AccessExclusive) && !t.is_free(3, RowExclusive));
        // Readers and writers do not wait for each other, nor readers for a new index.
        let t = table(&[(1, RowExclusive)], &[(2, Share), (3, RowExclusive)]);
        assert!(t.is_free(4, AccessShare) && !t.is_free(4, RowExclusive));
    }

    #[test]
    fn a_holder_does_not_wait_behind_those_that_wait_for_it() {
        let t = table(
            &[(1, AccessShare), (5, AccessShare)],
            &[(2, AccessExclusive), (3, RowExclusive)],
        );
        assert!(t.is_free(1, RowExclusive));
        assert!(!t.is_free(1, AccessExclusive), "5 reads");
        assert_eq!(t.place(1), 0);
        // A reader is in the way of the second waiter only.
        let t = table(&[(1, AccessShare)], &[(4, Share), (2, AccessExclusive)]);
        assert_eq!(t.place(1), 1);
        assert!(!t.is_free(1, RowExclusive));
    }

    #[test]
    fn circles_are_found_through_others() {
        let edges = [(2, 3), (3, 4), (4, 1), (5, 2)].map(|(a, b)| (TxnId(a), TxnId(b)));
        let next = |txn: TxnId| edges.into_iter().filter(move |(a, _)| *a == txn).map(|(_, b)| b);
        assert!(leads_to(TxnId(1), vec![TxnId(2)], next));
        assert!(leads_to(TxnId(2), vec![TxnId(5)], next));
        assert!(!leads_to(TxnId(5), vec![TxnId(2)], next));
    }

    #[test]
    fn only_holders_make_a_circle() {
        let tables = HashMap::from([
            (1, table(&[(1, AccessExclusive)], &[(2, AccessShare)])),
            (2, table(&[(2, AccessShare), (3, AccessShare)], &[(4, AccessExclusive)])),
        ]);
        let closes =
            |owner, table, mode| closes_a_circle(&tables, TableWait { table, owner, mode });
        assert_eq!(closes(1, 2, AccessExclusive), Some(2));
        // It would only wait behind 4, and goes first.
        assert_eq!(closes(1, 2, RowExclusive), None);
        assert_eq!(closes(3, 1, AccessShare), None);
    }
}
