//! What roles and databases use of one node, and the limits that they are held to (docs/design/admission.md).
//!
//! ```text
//! task.rs        charges the running task, and makes it wait for its turns
//! scheduler.rs   the thread that divides the cores among accounts
//! account.rs     the use of one role in one database, and the sessions that it is charged for
//! group.rs       a role or a database: its limits, its memory and its disk space
//! turns.rs       pure: which task of an account runs next, and when
//! shares.rs      pure: how many cores each account may use
//! thread_time.rs tells processor time from elapsed time
//! ```
//!
//! A [`Consumer`] is a session. Its [`Account`] belongs to two [`Group`]s, its login role and its database, and obeys the limits of
//! both. Use is always counted. Nothing waits or is refused until [`Resources::set_limits`] is given a limit.

mod account;
mod group;
mod scheduler;
mod shares;
pub(crate) mod task;
mod thread_time;
mod turns;

pub use account::{Account, Consumer, GUARANTEED_SHARE};
pub use group::{Group, GroupId, GroupLimits, GroupUse, Limit};
pub(crate) use group::{OverShare, Space};
pub use task::{accounted, current_consumer};

use account::NodeState;
use parking_lot::{Mutex, RwLock};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

/// The limits of a cluster, with the name of each group that has one.
pub type AllLimits = BTreeMap<GroupId, (String, GroupLimits)>;

/// The groups and accounts of one node.
#[derive(Default)]
pub struct Resources {
    node: Arc<NodeState>,
    limits: Mutex<AllLimits>,
    groups: RwLock<BTreeMap<GroupId, Arc<Group>>>,
    /// By role and database.
    accounts: RwLock<BTreeMap<(u32, u32), Arc<Account>>>,
    /// Whether its thread has started.
    has_scheduler: Mutex<bool>,
}

impl Resources {
    /// For a session of `role` in `database`.
    pub fn consumer(&self, role: u32, database: u32) -> Arc<Consumer> {
        let mut accounts = self.accounts.write();
        let account = accounts.entry((role, database)).or_insert_with(|| {
            let groups = [GroupId::Role(role), GroupId::Database(database)];
            Arc::new(Account::new(groups.map(|id| self.group(id)), self.node.clone()))
        });
        Arc::new(Consumer::new(account.clone()))
    }

    pub fn group(&self, id: GroupId) -> Arc<Group> {
        if let Some(group) = self.groups.read().get(&id) {
            return group.clone();
        }
        self.groups.write().entry(id).or_insert_with(|| Arc::new(Group::new(id))).clone()
    }

    /// Replaces all limits. Running statements obey the new ones at once.
    pub fn set_limits(self: &Arc<Self>, new: AllLimits) {
        let mut limits = self.limits.lock();
        if *limits == new {
            return;
        }
        for (id, (name, _)) in limits.iter().filter(|(id, _)| !new.contains_key(id)) {
            self.group(*id).set_limits(name, GroupLimits::default());
        }
        new.iter().for_each(|(id, (name, own))| self.group(*id).set_limits(name, *own));
        let any = |has: fn(&GroupLimits) -> bool| new.values().any(|(_, own)| has(own));
        let is_weighted = any(|own| own.cpu_weight.is_some()) && scheduler::start(self);
        self.node.is_weighted.store(is_weighted, Ordering::Relaxed);
        self.node.has_disk_limits.store(any(|own| own.disk_bytes.is_some()), Ordering::Relaxed);
        self.node.has_limits.store(!new.is_empty(), Ordering::Relaxed);
        self.node.limits_version.fetch_add(1, Ordering::Release);
        *limits = new;
    }

    pub fn limits(&self) -> AllLimits {
        self.limits.lock().clone()
    }

    /// Changes with the limits. It is zero until the first is set.
    #[inline]
    pub fn limits_version(&self) -> u64 {
        self.node.limits_version.load(Ordering::Acquire)
    }

    /// Whether statements take turns, because some group has a weight.
    pub fn is_weighted(&self) -> bool {
        self.node.is_weighted.load(Ordering::Relaxed)
    }

    #[inline]
    pub fn has_disk_limits(&self) -> bool {
        self.node.has_disk_limits.load(Ordering::Relaxed)
    }

    /// What each group has used since the node's start, and what it holds now.
    pub fn report(&self) -> BTreeMap<GroupId, GroupUse> {
        let mut report: BTreeMap<GroupId, GroupUse> =
            self.groups.read().iter().map(|(id, group)| (*id, group.report())).collect();
        for account in self.accounts.read().values() {
            for group in account.groups() {
                report.entry(group.id).or_default().add(&account.report());
            }
        }
        report
    }

    /// That of all accounts together.
    pub fn cpu_nanos(&self) -> u64 {
        self.accounts.read().values().map(|account| account.report().cpu_nanos).sum()
    }

    /// To be called about once a second. Forgets the groups that no longer `exist`, and divides the guaranteed memory among the roles
    /// that hold some.
    pub fn tidy(&self, exists: impl Fn(GroupId) -> bool) {
        self.accounts.write().retain(|_, account| {
            let is_kept = Arc::strong_count(account) > 1
                || account.groups().iter().all(|group| exists(group.id));
            if !is_kept {
                account.groups().iter().for_each(|group| group.inherit(&account.report()));
            }
            is_kept
        });
        let limits = self.limits.lock();
        let mut groups = self.groups.write();
        groups.retain(|id, group| {
            exists(*id) || limits.contains_key(id) || Arc::strong_count(group) > 1
        });
        let holds_memory = |group: &&Arc<Group>| {
            matches!(group.id, GroupId::Role(_)) && group.used(Space::Query) > 0
        };
        let roles = groups.values().filter(holds_memory).count();
        self.node.roles_with_memory.store(roles, Ordering::Relaxed);
    }
}
