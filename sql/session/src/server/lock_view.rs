//! Who holds and who waits among the cluster's sessions, as PostgreSQL's views show it.
//!
//! ```text
//! relation        tables that statements share or change            sql/locks/src/table/locks.rs
//! advisory        every lock that is held, and one waited for       sql/locks/src/advisory.rs
//! virtualxid      each open transaction, by itself
//! transactionid   each that has written or is waited for, by itself; and, not granted, its waiters
//! tuple           rows that are waited for: the first waiter has it, those behind it do not
//! ```
//!
//! Row locks that nobody waits for are not listed, as in PostgreSQL, which keeps them in the rows.
//! Every node reports a strong table lock, which is listed once. A prepared transaction has its `transactionid` and
//! its `relation` locks, under the process id 0.

use super::Server;
use super::peers::{Report, SessionReport, Unheard};
use crate::session_core::SessionCore;
use catalog::Catalog;
use core_domain::services::Blocker;
use core_domain::{LockMode, LockWait, TxnId};
use locks::prepared::{self, PreparedTransaction};
use locks::{Blocked, TableWait};
use sql_error::SqlResult;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::time::Duration;
use system_tables::LockInfo;
use tokio::sync::OnceCell;

/// Sessions are shown without a quorum too.
const PREPARED_TIMEOUT: Duration = Duration::from_secs(2);

/// What one statement sees. It looks once: `pg_blocking_pids` of every session would otherwise ask
/// all nodes as often, and wait for a silent one each time.
#[derive(Default)]
pub(crate) struct LocksSeen(OnceCell<Locks>);

impl LocksSeen {
    /// # Errors
    /// Whoever knows the waits of the cluster does not answer.
    pub async fn get(&self, server: &Server, asker: &SessionCore) -> SqlResult<&Locks> {
        self.0.get_or_try_init(|| Locks::gather(server, asker)).await
    }
}

pub struct Locks {
    all: Report,
    /// The sessions' transactions, and the holders of their advisory locks.
    owners: HashMap<u64, i32>,
    waits: Vec<LockWait>,
    /// `None` if their list could not be read.
    prepared: Option<Vec<PreparedTransaction>>,
}

impl Locks {
    async fn gather(server: &Server, asker: &SessionCore) -> SqlResult<Self> {
        let (locks, unheard) = Self::of_cluster(server).await?;
        unheard.warn(asker, "sessions", "shown");
        Ok(locks)
    }

    /// # Errors
    /// As [`LocksSeen::get`].
    pub(crate) async fn of_cluster(server: &Server) -> SqlResult<(Self, Unheard)> {
        let prepared = tokio::time::timeout(PREPARED_TIMEOUT, prepared::list(&*server.kv));
        let (waits, prepared, (all, unheard)) =
            tokio::join!(server.kv.lock_waits(), Box::pin(prepared), server.report_of_all());
        Ok((Self::new(all, waits?, prepared.ok().and_then(Result::ok)), unheard))
    }

    pub fn new(
        mut all: Report,
        waits: Vec<LockWait>,
        prepared: Option<Vec<PreparedTransaction>>,
    ) -> Self {
        let listed = prepared.as_deref().unwrap_or_default();
        // The nodes grant a strong lock first, and its owner then waits for the prepared transactions.
        let strong = all.tables.iter().chain(all.table_waits.iter().map(|blocked| &blocked.wait));
        let behind_prepared: Vec<Blocked> = strong
            .filter(|lock| lock.mode.keeps_writers_out())
            .filter_map(|lock| {
                let holders = listed.iter().filter(|held| held.blocks((lock.table, lock.mode)));
                let holders: Vec<u64> = holders.map(|held| held.txn.0).collect();
                (!holders.is_empty()).then_some(Blocked { wait: *lock, holders, ahead: Vec::new() })
            })
            .collect();
        all.table_waits.extend(behind_prepared);
        let mut owners = HashMap::new();
        for session in &all.sessions {
            owners.extend(session.transactions().map(|txn| (txn, session.pid)));
        }
        for held in listed {
            let owner = held.txn.0;
            owners.insert(owner, 0);
            all.tables.extend(held.tables.iter().map(|&(table, mode)| TableWait {
                table,
                owner,
                mode,
            }));
        }
        Self { all, owners, waits, prepared }
    }

    pub(crate) fn knows_prepared(&self) -> bool {
        self.prepared.is_some()
    }

    pub fn sessions(&self) -> &[SessionReport] {
        &self.all.sessions
    }

    /// `pg_blocking_pids`; 0 stands for a prepared transaction, or for one of a node that did not answer.
    pub fn blocking(&self, pid: i32) -> Vec<i32> {
        let blockers = self.blockers(&|txn| self.is_of(txn, pid));
        let pids: BTreeSet<i32> = blockers.into_iter().map(|txn| self.pid(txn)).collect();
        pids.into_iter().collect()
    }

    /// The transactions that the chosen waiters wait for.
    fn blockers(&self, is_chosen: &dyn Fn(u64) -> bool) -> Vec<u64> {
        let waits = self.waits.iter().filter(|wait| is_chosen(wait.waiter.0));
        let rows = waits.flat_map(|wait| wait.blockers.iter().map(|blocker| blocker.0));
        let waits = self.all.table_waits.iter().filter(|blocked| is_chosen(blocked.wait.owner));
        rows.chain(waits.flat_map(|blocked| blocked.holders.iter().chain(&blocked.ahead).copied()))
            .collect()
    }

    pub(crate) fn blocker_of_session(&self, pid: i32) -> Option<Blocker> {
        let session = self.all.sessions.iter().find(|session| session.pid == pid)?;
        session.transactions().find_map(|txn| self.blocker_of(txn))
    }

    /// What is at the end of the chain of waits that begins with the transaction `waiter`.
    pub(crate) fn blocker_of(&self, waiter: u64) -> Option<Blocker> {
        let next = |waiter: u64| self.blockers(&|txn| txn == waiter).first().copied();
        let mut seen = HashSet::from([waiter]);
        let chain = std::iter::successors(next(waiter), |txn| next(*txn));
        let last = chain.take_while(|txn| seen.insert(*txn)).last()?;
        Some(match self.owners.get(&last) {
            Some(0) => Blocker::PreparedTransaction(TxnId(last)),
            Some(pid) => Blocker::Session(*pid),
            None => Blocker::Transaction(TxnId(last)),
        })
    }

    fn pid(&self, txn: u64) -> i32 {
        self.owners.get(&txn).copied().unwrap_or(0)
    }

    fn is_of(&self, txn: u64, pid: i32) -> bool {
        self.owners.get(&txn) == Some(&pid)
    }

    /// What a session waits for.
    pub fn wait_event(&self, pid: i32) -> Option<(&'static str, &'static str)> {
        if let Some(wait) = self.waits.iter().find(|wait| self.is_of(wait.waiter.0, pid)) {
            let event = match (wait.key.is_advisory(), self.is_first(wait)) {
                (true, _) => "advisory",
                (false, true) => "transactionid",
                (false, false) => "tuple",
            };
            return Some(("Lock", event));
        }
        let waits = self.all.table_waits.iter().any(|b| self.is_of(b.wait.owner, pid));
        waits.then_some(("Lock", "relation"))
    }

    /// The table that a session waits for, or for one of whose rows.
    pub fn awaited_table<'c>(
        &self,
        pid: i32,
        catalog: &'c Catalog,
    ) -> Option<&'c catalog::TableDescriptor> {
        if let Some(wait) = self.waits.iter().find(|wait| self.is_of(wait.waiter.0, pid)) {
            return Some(catalog.table_by_storage(wait.key.table()?)?);
        }
        let blocked =
            self.all.table_waits.iter().find(|blocked| self.is_of(blocked.wait.owner, pid))?;
        Some(catalog.table(blocked.wait.table)?)
    }

    /// The session's transaction, if it has written.
    pub(crate) fn written_by(&self, session: &SessionReport) -> Option<u64> {
        Some(session.txn).filter(|id| self.all.written.contains(id))
    }

    /// Whether nobody waits for the same key before it.
    fn is_first(&self, wait: &LockWait) -> bool {
        let waits_too = |txn: &TxnId| {
            self.waits.iter().any(|other| other.waiter == *txn && other.key == wait.key)
        };
        !wait.blockers.iter().any(waits_too)
    }

    pub fn infos(&self, catalog: &Catalog) -> Vec<LockInfo> {
        let mut infos = Vec::new();
        for session in &self.all.sessions {
            self.add_session(session, &mut infos);
        }
        infos.extend(self.prepared.iter().flatten().map(|held| LockInfo {
            kind: "transactionid",
            transaction: Some(held.txn.0),
            holder: held.txn.0,
            mode: "ExclusiveLock",
            granted: true,
            ..LockInfo::default()
        }));
        // A request that waits on one node is not granted, whatever it holds on others.
        let waits = self.all.table_waits.iter().map(|blocked| &blocked.wait);
        let waited: HashSet<&TableWait> = waits.clone().collect();
        let mut listed = HashSet::new();
        for lock in self.all.tables.iter().chain(waits).filter(|lock| listed.insert(*lock)) {
            infos.extend(self.table_info(catalog, lock, !waited.contains(lock)));
        }
        for wait in self.waits.iter().filter(|wait| !wait.key.is_advisory()) {
            self.add_row_wait(catalog, wait, &mut infos);
        }
        infos
    }

    fn add_session(&self, session: &SessionReport, infos: &mut Vec<LockInfo>) {
        let id = session.txn;
        let own = LockInfo {
            pid: session.pid,
            holder: id,
            mode: "ExclusiveLock",
            granted: true,
            ..LockInfo::default()
        };
        if id != 0 {
            let virtual_id = Some(format!("{}/{id}", session.pid));
            infos.push(LockInfo { kind: "virtualxid", virtual_id, ..own.clone() });
        }
        let waited_for =
            || self.waits.iter().any(|w| !w.key.is_advisory() && w.blockers.contains(&TxnId(id)));
        if id != 0 && (self.all.written.contains(&id) || waited_for()) {
            infos.push(LockInfo { kind: "transactionid", transaction: Some(id), ..own });
        }
        infos.extend(session.advisory.iter().map(|lock| LockInfo {
            kind: "advisory",
            database: Some(lock.database),
            advisory: Some((lock.class, lock.object, lock.sub)),
            pid: session.pid,
            holder: id,
            mode: if lock.shared { "ShareLock" } else { "ExclusiveLock" },
            granted: lock.granted,
            ..LockInfo::default()
        }));
    }

    fn table_info(&self, catalog: &Catalog, lock: &TableWait, granted: bool) -> Option<LockInfo> {
        Some(LockInfo {
            kind: "relation",
            database: database_of(catalog, lock.table),
            relation: Some(lock.table),
            pid: *self.owners.get(&lock.owner)?,
            holder: lock.owner,
            mode: lock.mode.name(),
            granted,
            ..LockInfo::default()
        })
    }

    fn add_row_wait(&self, catalog: &Catalog, wait: &LockWait, infos: &mut Vec<LockInfo>) {
        let Some(pid) = self.owners.get(&wait.waiter.0) else { return };
        let own = LockInfo { pid: *pid, holder: wait.waiter.0, ..LockInfo::default() };
        let first = self.is_first(wait);
        let table = wait.key.table().and_then(|id| catalog.table_by_storage(id));
        if let Some(table) = table {
            infos.push(LockInfo {
                kind: "tuple",
                database: database_of(catalog, table.oid),
                relation: Some(table.oid),
                mode: match wait.mode {
                    LockMode::KeyShare => "AccessShareLock",
                    LockMode::Share | LockMode::Unchanged => "RowShareLock",
                    LockMode::ForNoKeyUpdate | LockMode::NoKeyExclusive => "ExclusiveLock",
                    LockMode::ForUpdate | LockMode::Exclusive => "AccessExclusiveLock",
                },
                granted: first,
                ..own.clone()
            });
        }
        if let Some(blocker) = wait.blockers.first().filter(|_| first || table.is_none()) {
            infos.push(LockInfo {
                kind: "transactionid",
                transaction: Some(blocker.0),
                mode: "ShareLock",
                granted: false,
                ..own
            });
        }
    }
}

fn database_of(catalog: &Catalog, table: u32) -> Option<u32> {
    if let Some(view) = catalog.view(table) {
        return Some(view.database);
    }
    let group = catalog.table(table)?.id.group;
    catalog.databases().find(|database| database.group == group).map(|database| database.oid)
}
