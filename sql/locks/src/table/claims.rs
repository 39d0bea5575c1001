//! Strong table locks as nodes tell each other of them.
//!
//! A *claim* is a strong lock that a transaction holds or asks for. A node always announces all of its
//! claims together, so one message serves to request, renew and release, and to inform a node that has
//! just started. Every other node *mirrors* them in its own table queues.
//!
//! ```text
//! Queued ── free on every node ──▶ Taking ── held on every node ──▶ Granted
//!    ▲                               │
//!    └───── blocked on some node ────┘
//! ```
//!
//! A claim that has to wait on one node holds the table on none. So two claims never wait for each
//! other with half of the nodes each, and a waiter that must go ahead of a claim can do so on any node.
//!
//! A mirror lapses when its node has not been heard for [`LEASE`].

use super::locks::TableLocks;
use super::queue::{Table, TableWait, Waiter};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::time::Duration;
use tokio::time::Instant;

/// How long the locks of a silent node stay.
pub(super) const LEASE: Duration = Duration::from_secs(5);

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Phase {
    Queued,
    /// Holds the table where it is free.
    Taking,
    /// In force. A node that learns of it only now holds the table at once.
    Granted,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub(super) struct Claim {
    pub lock: TableWait,
    pub phase: Phase,
    /// With [`YIELDING`] added while the request yields.
    pub rank: i64,
    /// When it was made, in microseconds since 1970.
    pub since: i64,
}

/// Ranks lie within a third of this around zero. A node of format 8 takes the sum for a late rank, and lets no request pass.
const YIELDING: i64 = 3 << 61;

impl Claim {
    pub fn set_yielding(&mut self, is_yielding: bool) {
        self.rank = self.place().0 + if is_yielding { YIELDING } else { 0 };
    }

    /// Its rank, and whether it yields.
    fn place(&self) -> (i64, bool) {
        let is_yielding = self.rank > YIELDING / 3 * 2;
        (self.rank - if is_yielding { YIELDING } else { 0 }, is_yielding)
    }
}

/// All claims of one node, by id.
#[derive(Clone, Serialize, Deserialize)]
pub struct Announcement {
    pub(super) node: u64,
    /// When the node started.
    pub(super) incarnation: i64,
    /// Rises with each change of the claims.
    pub(super) sequence: u64,
    pub(super) claims: BTreeMap<u64, Claim>,
}

/// How a claim stands on one node.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Standing {
    Blocked,
    Free,
    Held,
    /// Held now, but it had lapsed, or the node learnt of it after granting a conflicting lock.
    Broken,
}

/// The claims of this node.
#[derive(Default)]
pub(super) struct OwnClaims {
    sequence: u64,
    claims: BTreeMap<u64, Claim>,
    /// By claim: a node that has not upheld it.
    broken: HashMap<u64, u64>,
}

impl OwnClaims {
    /// Returns the claim's id.
    pub fn add(&mut self, claim: Claim) -> u64 {
        self.sequence += 1;
        self.claims.insert(self.sequence, claim);
        self.sequence
    }

    pub fn update(&mut self, id: u64, change: impl FnOnce(&mut Claim)) {
        self.sequence += 1;
        if let Some(claim) = self.claims.get_mut(&id) {
            change(claim);
        }
    }

    pub fn announcement(&self, node: u64, incarnation: i64) -> Announcement {
        Announcement { node, incarnation, sequence: self.sequence, claims: self.claims.clone() }
    }

    pub fn note_answer(&mut self, node: u64, standings: &BTreeMap<u64, Standing>) {
        for (id, standing) in standings {
            let is_granted = self.claims.get(id).is_some_and(|own| own.phase == Phase::Granted);
            if is_granted && *standing == Standing::Broken {
                self.broken.insert(*id, node);
            }
        }
    }

    pub fn broken_on(&self, id: u64) -> Option<u64> {
        self.broken.get(&id).copied()
    }
}

/// The claims of the other nodes, by node.
#[derive(Default)]
pub(super) struct Mirrors(HashMap<u64, NodeMirror>);

struct NodeMirror {
    incarnation: i64,
    sequence: u64,
    heard: Instant,
    claims: BTreeMap<u64, Mirror>,
}

struct Mirror {
    claim: Claim,
    /// False after a lapse.
    is_installed: bool,
    is_broken: bool,
}

impl TableLocks {
    /// Ends one of this node's claims.
    pub(super) fn withdraw(&self, id: u64) {
        let mut own = self.own.lock();
        own.sequence += 1;
        own.claims.remove(&id);
        own.broken.remove(&id);
        self.peers.announce_soon();
    }

    /// Takes in another node's claims, unless later ones are known. Returns how the latest stand here.
    pub(super) fn mirror(&self, told: &Announcement, now: Instant) -> BTreeMap<u64, Standing> {
        self.expire_mirrors(now);
        let mut mirrors = self.mirrors.lock();
        let new = || NodeMirror {
            incarnation: told.incarnation,
            sequence: 0,
            heard: now,
            claims: BTreeMap::new(),
        };
        let known = mirrors.0.entry(told.node).or_insert_with(new);
        // A late message of an earlier start. Once the later one is silent, it is a start with a clock set back.
        if told.incarnation < known.incarnation && now < known.heard + LEASE {
            return told.claims.keys().map(|id| (*id, Standing::Blocked)).collect();
        }
        if known.incarnation != told.incarnation {
            known.claims.values_mut().for_each(|mirror| self.uninstall(mirror));
            *known = new();
        }
        if told.sequence >= known.sequence {
            (known.sequence, known.heard) = (told.sequence, now);
            for (_, mut gone) in known.claims.extract_if(.., |id, _| !told.claims.contains_key(id))
            {
                self.uninstall(&mut gone);
            }
            for (id, &claim) in &told.claims {
                let new = Mirror { claim, is_installed: false, is_broken: false };
                let mirror = known.claims.entry(*id).or_insert(new);
                self.with_table(claim.lock.table, |table| install(table, mirror, claim));
            }
        }
        let stands = |mirror: &Mirror| {
            self.with_table(mirror.claim.lock.table, |table| standing(table, mirror))
        };
        known.claims.iter().map(|(id, mirror)| (*id, stands(mirror))).collect()
    }

    /// Whether `told` is more than a renewal.
    pub(super) fn is_news(&self, told: &Announcement) -> bool {
        self.mirrors.lock().0.get(&told.node).is_none_or(|known| known.sequence != told.sequence)
    }

    /// Frees what silent nodes hold or wait for.
    pub(super) fn expire_mirrors(&self, now: Instant) {
        let mut mirrors = self.mirrors.lock();
        let silent = mirrors.0.iter_mut().filter(|(_, known)| now >= known.heard + LEASE);
        for (node, known) in silent {
            for mirror in known.claims.values_mut().filter(|mirror| mirror.is_installed) {
                let table = mirror.claim.lock.table;
                tracing::warn!(
                    target: "sql::locks::table_claims",
                    node, table, "releasing a table lock of a silent node"
                );
                mirror.is_broken = matches!(mirror.claim.phase, Phase::Taking | Phase::Granted);
                self.uninstall(mirror);
            }
        }
    }

    /// The other nodes that have claims here.
    pub(super) fn claiming_nodes(&self) -> Vec<u64> {
        let mirrors = self.mirrors.lock();
        let claims = |known: &NodeMirror| known.claims.values().any(|mirror| mirror.is_installed);
        mirrors.0.iter().filter(|(_, known)| claims(known)).map(|(node, _)| *node).collect()
    }

    fn uninstall(&self, mirror: &mut Mirror) {
        if !std::mem::take(&mut mirror.is_installed) {
            return;
        }
        let TableWait { table, owner, mode } = mirror.claim.lock;
        self.with_table(table, |table| {
            if mode.keeps_writers_out() {
                self.note_change(table);
            }
            table.dequeue(owner, mode);
            table.release(owner, mode);
        });
    }
}

fn install(table: &mut Table, mirror: &mut Mirror, claim: Claim) {
    let Claim { lock: TableWait { owner, mode, .. }, phase, since, .. } = claim;
    let (rank, is_yielding) = claim.place();
    let waiter = Waiter { owner, mode, rank, is_yielding, since, free: None };
    // Only a granted claim changes its owner.
    table.rename(mirror.claim.lock.owner, owner, mode);
    match phase {
        Phase::Queued => {
            table.enqueue(waiter);
            table.release(owner, mode);
            mirror.is_broken = false;
        }
        Phase::Taking => {
            table.enqueue(waiter);
            table.take(owner, mode);
        }
        Phase::Granted => {
            if !table.is_held_by(owner, mode) {
                mirror.is_broken |= table.holders_against(owner, mode).next().is_some();
                table.grant(owner, mode);
            }
            table.dequeue(mirror.claim.lock.owner, mode);
        }
    }
    (mirror.claim, mirror.is_installed) = (claim, true);
}

fn standing(table: &Table, mirror: &Mirror) -> Standing {
    let TableWait { owner, mode, .. } = mirror.claim.lock;
    let is_held = table.is_held_by(owner, mode);
    match mirror.claim.phase {
        Phase::Granted if mirror.is_broken => Standing::Broken,
        _ if !mirror.is_installed => Standing::Blocked,
        Phase::Taking | Phase::Granted if is_held => Standing::Held,
        Phase::Queued if table.is_free(owner, mode) => Standing::Free,
        Phase::Queued | Phase::Taking | Phase::Granted => Standing::Blocked,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use syntax::locks::TableLockMode::{AccessExclusive, RowExclusive};

    const TABLE: u32 = 5;

    /// Node 2 announces one claim, or none.
    fn told(sequence: u64, phase: Option<Phase>) -> Announcement {
        let lock = TableWait { table: TABLE, owner: 20, mode: AccessExclusive };
        let claim = phase.map(|phase| (1, Claim { lock, phase, rank: 0, since: 0 }));
        Announcement { node: 2, incarnation: 1, sequence, claims: claim.into_iter().collect() }
    }

    fn may_write(locks: &TableLocks) -> bool {
        locks.with_table(TABLE, |table| table.is_free(11, RowExclusive))
    }

    #[test]
    fn a_claim_waits_for_a_local_holder_and_keeps_later_ones_out() {
        let (locks, now) = (TableLocks::default(), Instant::now());
        locks.with_table(TABLE, |table| table.grant(10, RowExclusive));
        assert_eq!(locks.mirror(&told(1, Some(Phase::Taking)), now)[&1], Standing::Blocked);
        assert!(!may_write(&locks) && locks.any_against_readers());
        locks.with_table(TABLE, |table| table.release(10, RowExclusive));
        assert_eq!(locks.mirror(&told(2, Some(Phase::Queued)), now)[&1], Standing::Free);
        assert_eq!(locks.mirror(&told(3, Some(Phase::Taking)), now)[&1], Standing::Held);
        assert_eq!(locks.mirror(&told(4, Some(Phase::Granted)), now)[&1], Standing::Held);
        assert!(locks.mirror(&told(5, None), now).is_empty());
        assert!(may_write(&locks) && !locks.any_against_readers());
        locks.mirror(&told(4, Some(Phase::Granted)), now);
        assert!(may_write(&locks), "a late message brings no lock back");
    }

    #[test]
    fn a_claim_that_lapsed_is_broken_when_its_node_returns() {
        let (locks, now) = (TableLocks::default(), Instant::now());
        let granted = told(1, Some(Phase::Granted));
        assert_eq!(locks.mirror(&granted, now)[&1], Standing::Held);
        locks.expire_mirrors(now + LEASE / 2);
        assert!(!may_write(&locks));
        locks.expire_mirrors(now + LEASE);
        assert!(may_write(&locks));
        assert_eq!(locks.mirror(&granted, now + LEASE)[&1], Standing::Broken);
    }

    #[test]
    fn a_claim_that_comes_after_a_conflicting_grant_is_broken() {
        let locks = TableLocks::default();
        locks.with_table(TABLE, |table| table.grant(10, RowExclusive));
        let granted = told(1, Some(Phase::Granted));
        assert_eq!(locks.mirror(&granted, Instant::now())[&1], Standing::Broken);
    }

    #[test]
    fn a_restart_ends_the_claims_of_a_node() {
        let (locks, now) = (TableLocks::default(), Instant::now());
        locks.mirror(&told(9, Some(Phase::Granted)), now);
        locks.mirror(&Announcement { incarnation: 2, ..told(0, None) }, now);
        locks.mirror(&told(9, Some(Phase::Granted)), now);
        assert!(may_write(&locks));
    }
}
