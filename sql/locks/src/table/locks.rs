//! Locks on tables, in PostgreSQL's modes.
//!
//! A writer that planned with the old descriptor would leave a new index without its row. So every
//! writing statement holds its tables until its transaction ends, and DDL on an existing table waits
//! until no writer is left; it waits for readers, too, if it would pull rows or columns from under
//! them. As in PostgreSQL, what a transaction block has read stays held until its end:
//!
//! ```text
//! weak     AccessShare            SELECT
//!          RowShare               SELECT ... FOR UPDATE and its kin
//!          RowExclusive           INSERT, UPDATE, DELETE, COPY FROM
//! strong   ShareUpdateExclusive   VALIDATE CONSTRAINT, and an online change until it takes its own mode
//!          Share                  CREATE INDEX
//!          ShareRowExclusive      ADD FOREIGN KEY
//!          AccessExclusive        the rest of ALTER TABLE, TRUNCATE, DROP
//! any                             LOCK TABLE
//! ```
//!
//! Weak modes do not conflict with each other, so they are held on the session's node only. A strong
//! mode is held on every node (`claims.rs`). A node can miss that, so commits prove their locks (`proofs.rs`).
//!
//! A SELECT on its own looks at these locks only while there is one that could be against it: its
//! snapshot is enough afterwards.

use super::LockManager;
use super::claims::{Mirrors, OwnClaims};
use super::list::LockList;
use super::peers::Peers;
use super::polite::{Acquired, Wanted};
use super::proofs::{Proofs, Requester, TableCheck};
use super::queue::{Blocked, Table, TableWait};
use super::records::LockRecords;
use super::request::Request;
use crate::client::Client;
use catalog::temporary::is_temporary;
use core_domain::hash::{HashMap, HashSet};
use core_domain::{ReadSpan, Timestamp, TxnId};
use parking_lot::Mutex;
use sql_base::limits::Limits;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};
use syntax::locks::TableLockMode;

/// Tables whose entries stay when nobody holds them: the next holder needs no memory.
const IDLE_TABLES_MAX: usize = 4096;
/// From this many strong locks on, a statement asks the other nodes for all of them at once.
const BATCH_LOCKS_MIN: usize = 8;

/// The table locks of one node.
#[derive(Default)]
pub struct TableLocks {
    tables: Mutex<HashMap<u32, Table>>,
    /// Tables at which a SELECT may have to wait.
    against_readers: AtomicUsize,
    /// Counts the moments at which the schema of some table may have changed.
    changes: AtomicU64,
    pub(super) own: Mutex<OwnClaims>,
    /// Locked before `tables`.
    pub(super) mirrors: Mutex<Mirrors>,
    pub(super) peers: Peers,
    pub(super) records: LockRecords,
}

impl TableLocks {
    /// Whether a SELECT may have to wait.
    #[inline]
    pub fn any_against_readers(&self) -> bool {
        self.against_readers.load(Ordering::Acquire) > 0 || self.peers.is_learning()
    }

    #[inline]
    pub fn changes(&self) -> u64 {
        self.changes.load(Ordering::Acquire)
    }

    /// With the strong locks of other nodes.
    pub fn held(&self) -> Vec<TableWait> {
        let tables = self.tables.lock();
        let held = tables.iter().flat_map(|(table, locks)| {
            locks.holders().map(|(owner, mode)| TableWait { table: *table, owner, mode })
        });
        held.collect()
    }

    /// With the time at which each began.
    pub fn waits(&self) -> Vec<(Blocked, i64)> {
        self.tables.lock().iter().flat_map(|(table, locks)| locks.waits(*table)).collect()
    }

    pub(super) fn with_table<T>(&self, oid: u32, act: impl FnOnce(&mut Table) -> T) -> T {
        let mut tables = self.tables.lock();
        let is_crowded = tables.len() > IDLE_TABLES_MAX;
        let table = tables.entry(oid).or_default();
        let was_against_readers = table.is_against_readers();
        let result = act(table);
        match (was_against_readers, table.is_against_readers()) {
            (false, true) => _ = self.against_readers.fetch_add(1, Ordering::Release),
            (true, false) => _ = self.against_readers.fetch_sub(1, Ordering::Release),
            (false, false) | (true, true) => {}
        }
        if is_crowded && table.is_idle() {
            tables.remove(&oid);
        }
        result
    }

    /// Transactions that are open now must reload the catalog when they come to lock `table`.
    pub(super) fn note_change(&self, table: &mut Table) {
        table.changed = self.changes.fetch_add(1, Ordering::AcqRel) + 1;
    }
}

/// What one transaction holds; released when dropped.
pub struct TableGuards {
    manager: Arc<LockManager>,
    owner: u64,
    held: LockList,
    proofs: Proofs,
    /// Of the strong locks: the place in `held`, and the claim's id.
    claims: Vec<(usize, u64)>,
    /// Other nodes may have heard of this transaction.
    has_claimed: bool,
    /// The transaction holds the catalog's lock.
    holds_catalog: bool,
    /// The value of [`TableLocks::changes`] when the transaction began.
    began: u64,
    /// Locks on tables that may have changed since then, and that it had not used in this way before.
    changed: Vec<(u32, TableLockMode)>,
    /// In a transaction that reads the past: the strong locks of LOCK TABLE, with the rows that no other transaction may write.
    explicit: Vec<((u32, TableLockMode), Option<ReadSpan>)>,
    /// The tables of an online schema change that has yet to catch up. No statement of the transaction may use them.
    unsettled: HashSet<u32>,
}

impl TableGuards {
    /// `owner` is unique among live transactions of the cluster.
    pub fn new(manager: Arc<LockManager>, owner: u64) -> Self {
        Self {
            began: manager.table_locks.changes(),
            manager,
            owner,
            held: LockList::default(),
            proofs: Proofs::default(),
            claims: Vec::new(),
            has_claimed: false,
            holds_catalog: false,
            changed: Vec::new(),
            explicit: Vec::new(),
            unsettled: HashSet::default(),
        }
    }

    /// For a transaction that began when [`TableLocks::changes`] was `changes`.
    #[inline]
    pub fn since(mut self, changes: u64) -> Self {
        self.began = changes;
        self
    }

    /// Other schema changes may be waiting for this transaction, even while it holds no table.
    pub fn note_catalog_lock(&mut self) {
        self.holds_catalog = true;
    }

    /// The transaction has got another id.
    pub fn rename(&mut self, owner: u64) {
        if self.owner == owner {
            return;
        }
        let locks = &self.manager.table_locks;
        for (table, mode) in self.held.iter() {
            locks.with_table(*table, |table| table.rename(self.owner, owner, *mode));
        }
        for (_, claim) in &self.claims {
            locks.own.lock().update(*claim, |claim| claim.lock.owner = owner);
            locks.peers.announce_soon();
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
        core: &dyn Client,
        limits: Limits,
    ) -> SqlResult<()> {
        if !self.hold_now(table, mode) {
            Box::pin(self.request(table, mode, core, limits, true)).await?;
        }
        Ok(())
    }

    /// If there are many new strong locks among `locks`, takes them with one round of calls, up to the first that it would
    /// have to wait for. The caller must still [`hold`](Self::hold) each.
    pub async fn hold_free(&mut self, locks: &[(u32, TableLockMode)]) {
        if locks.len() < BATCH_LOCKS_MIN || self.manager.table_locks.peers.is_learning() {
            return;
        }
        let (manager, owner, mut seen) = (self.manager.clone(), self.owner, HashSet::default());
        let mut new = locks.to_vec();
        new.retain(|lock| {
            self.needs_claim(lock.0, lock.1) && !self.held.contains(lock) && seen.insert(*lock)
        });
        if new.is_empty() {
            return;
        }
        self.has_claimed = true;
        let request =
            |&(table, mode)| Request::new(&manager, TableWait { table, owner, mode }, true);
        let requests: Vec<_> = new.iter().map(request).collect();
        let taken = Request::try_acquire_all(&manager, &requests).await;
        requests.into_iter().take(taken).for_each(|request| self.keep(request));
    }

    /// Those of `locks` that the transaction lacks, to be acquired together.
    pub fn wanted(&mut self, locks: &[(u32, TableLockMode)], core: &dyn Client) -> Wanted {
        let (owner, mut seen) = (self.owner, HashSet::default());
        let new = locks.iter().filter(|lock| !self.held.contains(lock) && seen.insert(**lock));
        let new = new.map(|&(table, mode)| {
            (TableWait { table, owner, mode }, self.needs_claim(table, mode))
        });
        let locks: Vec<_> = new.collect();
        self.has_claimed |= locks.iter().any(|(_, needs_claim)| *needs_claim);
        Wanted { manager: self.manager.clone(), locks, is_waited_for: self.is_waited_for(core) }
    }

    pub fn keep_all(&mut self, Acquired(requests): Acquired) {
        requests.into_iter().for_each(|request| self.keep(request));
    }

    /// From now on only [`wanted`](Self::wanted) locks these tables, and all other ways refuse them.
    pub fn set_unsettled(&mut self, tables: impl IntoIterator<Item = u32>) {
        self.unsettled = tables.into_iter().collect();
    }

    #[inline]
    pub fn is_unsettled(&self, table: u32) -> bool {
        !self.unsettled.is_empty() && self.unsettled.contains(&table)
    }

    /// NOWAIT: whether `table` is held so from now on. Waits for other nodes, but for no transaction.
    ///
    /// # Errors
    /// `limits` have ended the statement.
    pub async fn try_hold(
        &mut self,
        table: u32,
        mode: TableLockMode,
        core: &dyn Client,
        limits: Limits,
    ) -> SqlResult<bool> {
        Ok(self.hold_now(table, mode) || self.request(table, mode, core, limits, false).await?)
    }

    /// Whether `table` is held so from now on, without waiting or asking another node.
    pub fn hold_now(&mut self, table: u32, mode: TableLockMode) -> bool {
        if self.is_unsettled(table) {
            return false;
        }
        if self.held.contains(&(table, mode)) {
            return true;
        }
        let locks = &self.manager.table_locks;
        if locks.peers.is_learning() || self.needs_claim(table, mode) {
            return false;
        }
        let owner = self.owner;
        let changed = locks.with_table(table, |table| {
            table.is_free(owner, mode).then(|| {
                table.grant(owner, mode);
                table.changed
            })
        });
        changed.map(|changed| self.note_held(table, mode, changed)).is_some()
    }

    /// Records the strong locks that are new. Returns false if NOWAIT has met another transaction's.
    ///
    /// # Errors
    /// What ends a wait; 58030 if the system range does not answer.
    pub async fn record(&mut self, requester: Requester<'_>) -> SqlResult<bool> {
        match self.proofs.next_grant(&self.manager, requester.txn.id(), &self.held) {
            Some(grant) => requester.record(&grant).await,
            None => Ok(true),
        }
    }

    /// Whether there are locks that no statement has relied on yet.
    #[inline]
    pub fn has_unused(&self) -> bool {
        self.proofs.has_new(&self.held)
    }

    /// Whether a statement has relied on a lock before `at`.
    #[inline]
    pub fn relies_before(&self, at: Timestamp) -> bool {
        self.proofs.relies_before(at)
    }

    /// The running statement relies on the locks, with a catalog that was current at `at`.
    pub fn rely(&mut self, at: Timestamp) {
        self.proofs.rely(&self.held, at);
    }

    /// As [`rely`](Self::rely), if this node knows that no recorded lock is in the way.
    pub fn try_rely(&mut self, at: Timestamp) -> bool {
        let is_free = || {
            let grants = self.manager.table_locks.records.known(&*self.manager.kv);
            let blocker =
                |grants: Arc<_>| self.proofs.blocker(TxnId(self.owner), &self.held, &grants);
            grants.is_some_and(|grants| blocker(grants).is_none())
        };
        let may_rely = !self.has_unused() || is_free();
        if may_rely {
            self.rely(at);
        }
        may_rely
    }

    /// Waits for a recorded lock that this node has missed, and that conflicts with one that no statement has relied on yet.
    /// `None` if there is none as of `at`; false if NOWAIT has met one.
    ///
    /// # Errors
    /// As [`record`](Self::record).
    pub async fn outwait_recorded(
        &self,
        at: Timestamp,
        requester: Requester<'_>,
    ) -> SqlResult<Option<bool>> {
        let held = self.manager.table_locks.records.held(&*self.manager.kv, at);
        let grants = requester.limited(async { Ok(held.await?) }).await?;
        match self.proofs.blocker(requester.txn.id(), &self.held, &grants) {
            Some(grant) => requester.outwait(grant).await.map(Some),
            None => Ok(None),
        }
    }

    /// What the commit of `txn` must verify, if anything.
    pub fn check(&self, txn: TxnId) -> Option<TableCheck> {
        self.proofs.check(&self.manager, txn, &self.held)
    }

    /// In the order of acquisition.
    pub fn locks(&self) -> &[(u32, TableLockMode)] {
        &self.held
    }

    /// Whether the transaction has done more than read its tables.
    pub fn holds_more_than_reads(&self) -> bool {
        self.held.iter().any(|(_, mode)| *mode != TableLockMode::AccessShare)
    }

    /// Whether [`take_changed`](Self::take_changed) has something to return.
    #[inline]
    pub fn has_changed(&self) -> bool {
        !self.changed.is_empty()
    }

    /// The new locks on tables whose schema may have changed since the transaction began.
    pub fn take_changed(&mut self) -> Vec<(u32, TableLockMode)> {
        std::mem::take(&mut self.changed)
    }

    /// LOCK TABLE has taken this strong lock. No other transaction may write `rows` until the commit.
    pub fn note_explicit(&mut self, table: u32, mode: TableLockMode, rows: Option<ReadSpan>) {
        if self.explicit.iter().all(|(lock, _)| *lock != (table, mode)) {
            self.explicit.push(((table, mode), rows));
        }
    }

    pub fn has_explicit(&self) -> bool {
        !self.explicit.is_empty()
    }

    /// What the commit must find unchanged.
    pub fn protected_rows(&self) -> impl Iterator<Item = &ReadSpan> {
        self.explicit.iter().filter_map(|(_, rows)| rows.as_ref())
    }

    /// Asks the other nodes whether they have upheld the strong locks.
    ///
    /// # Errors
    /// 40001 if one has not. 58030 if this node is cut off.
    pub async fn confirm(&self) -> SqlResult<()> {
        if !self.manager.announce_claims().await.is_from_all() {
            // The side of a partition that has the timestamp oracle may have dropped the locks.
            self.manager.kv.now().await?;
        }
        let own = self.manager.table_locks.own.lock();
        let broken = |(at, claim): &(usize, u64)| Some((self.held[*at].0, own.broken_on(*claim)?));
        let Some((table, node)) = self.claims.iter().find_map(broken) else { return Ok(()) };
        drop(own);
        let table = self.manager.describe_table(table);
        let message = "could not serialize access because a table lock was lost";
        Err(SqlError::new("40001", message)
            .with_detail(format!("{table} was not kept locked on node {node}.")))
    }

    /// How many are held: what [`release_to`](Self::release_to) returns to.
    #[inline]
    pub fn mark(&self) -> usize {
        self.held.len()
    }

    /// Gives back what was taken since there were `mark`. Returns when the other nodes know.
    pub async fn release_to(&mut self, mark: usize) {
        // First, so that the sessions that wait do not meet the record.
        if let Some(removal) = self.proofs.release_to(&self.manager, mark) {
            Box::pin(removal.finish()).await;
        }
        self.release_here(mark);
        if self.has_claimed {
            self.has_claimed = !self.claims.is_empty();
            Box::pin(self.manager.announce_claims()).await;
        }
    }

    /// Gives back everything. Returns when the other nodes know.
    pub async fn release(mut self) {
        self.release_to(0).await;
    }

    fn release_here(&mut self, mark: usize) {
        if self.held.len() <= mark {
            return;
        }
        let locks = &self.manager.table_locks;
        for (oid, mode) in self.held.drain_from(mark) {
            locks.with_table(oid, |table| {
                if mode.keeps_writers_out() {
                    locks.note_change(table);
                }
                table.release(self.owner, mode);
            });
        }
        while let Some((_, claim)) = self.claims.pop_if(|(at, _)| *at >= mark) {
            locks.withdraw(claim);
        }
        self.changed.retain(|lock| self.held.contains(lock));
        self.explicit.retain(|(lock, _)| self.held.contains(lock));
    }

    fn needs_claim(&self, table: u32, mode: TableLockMode) -> bool {
        // No other node can know a table that is not yet committed.
        let is_shared = || {
            self.manager.catalog.peek().is_none_or(|known| known.relation_by_oid(table).is_some())
        };
        mode.is_strong() && !is_temporary(table) && is_shared()
    }

    /// Returns false if `may_wait` is false and another transaction is in the way.
    async fn request(
        &mut self,
        table: u32,
        mode: TableLockMode,
        core: &dyn Client,
        limits: Limits,
        may_wait: bool,
    ) -> SqlResult<bool> {
        let manager = self.manager.clone();
        if self.is_unsettled(table) {
            let table = manager.describe_table(table);
            return Err(SqlError::unsupported("using a table while it is being changed online")
                .with_detail(format!("{table} has an online schema change that has not caught up."))
                .with_hint("Use SET online_schema_changes = off."));
        }
        manager.table_locks.peers.await_learning(core, limits).await?;
        let needs_claim = self.needs_claim(table, mode);
        self.has_claimed |= needs_claim;
        let request =
            Request::new(&manager, TableWait { table, owner: self.owner, mode }, needs_claim);
        if may_wait {
            let (requests, is_waited_for) =
                (std::slice::from_ref(&request), self.is_waited_for(core));
            Request::acquire(requests, (core, limits), is_waited_for, std::future::pending())
                .await?;
        } else if !request.try_acquire(core, limits).await? {
            return Ok(false);
        }
        self.keep(request);
        Ok(true)
    }

    /// No transaction waits for one that holds nothing.
    fn is_waited_for(&self, core: &dyn Client) -> bool {
        !self.held.is_empty() || self.holds_catalog || core.holds_advisory_locks()
    }

    fn keep(&mut self, request: Request) {
        let TableWait { table, mode, .. } = request.wait;
        self.claims.extend(request.keep().map(|claim| (self.held.len(), claim)));
        let changed = self.manager.table_locks.with_table(table, |table| table.changed);
        self.note_held(table, mode, changed);
    }

    fn note_held(&mut self, table: u32, mode: TableLockMode, changed: u64) {
        let is_as_strong = |(other, held): &(u32, TableLockMode)| *other == table && *held >= mode;
        if changed > self.began && !self.held.iter().any(is_as_strong) {
            self.changed.push((table, mode));
        }
        self.held.push((table, mode));
    }
}

impl Drop for TableGuards {
    fn drop(&mut self) {
        self.proofs.release_to(&self.manager, 0);
        self.release_here(0);
    }
}

/// For a statement that has met another transaction's change of a relation that it holds.
pub fn changed_despite_lock(relation: u32, catalog: &catalog::Catalog) -> SqlError {
    let name =
        catalog.relation_by_oid(relation).map_or_else(String::new, |own| own.name().to_owned());
    let mut error =
        SqlError::new("40001", "could not serialize access because a table lock was lost")
            .with_detail(format!(
                "Table \"{name}\" was changed by a node that could not reach this one."
            ));
    error.retryable = true;
    error
}
