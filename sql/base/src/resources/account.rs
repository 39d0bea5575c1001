//! The use of one role in one database, and the sessions that it is charged for.

use super::group::{Group, GroupUse, Limit, OverShare, Space};
use super::turns::{Turns, cores};
use parking_lot::{Condvar, Mutex};
use sql_error::{SqlError, sqlstate};
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering};
use std::sync::{Arc, Weak};
use std::task::Waker;
use std::time::{Duration, Instant};

/// A sort or aggregate fills the budget before it spills, and the operators that feed it cannot spill. So these always
/// have one part in so many of the budget, beyond it if need be. Once a limit is set, each role has such a part too.
pub const GUARANTEED_SHARE: usize = 8;

/// What all accounts of a node read.
#[derive(Default)]
pub(super) struct NodeState {
    pub has_limits: AtomicBool,
    pub is_weighted: AtomicBool,
    pub has_disk_limits: AtomicBool,
    pub limits_version: AtomicU64,
    pub roles_with_memory: AtomicUsize,
    /// Accounts whose tasks wait for time to pass, and until when.
    pub alarms: Mutex<Vec<(Instant, Weak<Account>)>>,
    pub alarm_set: Condvar,
}

pub struct Account {
    /// The role, then the database.
    groups: [Arc<Group>; 2],
    node: Arc<NodeState>,
    /// Its consumers.
    pub(super) sessions: AtomicUsize,
    cpu_nanos: AtomicU64,
    held_back: Mutex<HeldBack>,
    turns: Mutex<Turns<Waker>>,
}

/// Integrates the number of waiting sessions over time.
struct HeldBack {
    sessions: u32,
    since: Instant,
    total: Duration,
}

impl HeldBack {
    fn advance(&mut self) -> &mut Self {
        let now = Instant::now();
        self.total += (now - self.since) * self.sessions;
        self.since = now;
        self
    }
}

impl Account {
    pub(super) fn new(groups: [Arc<Group>; 2], node: Arc<NodeState>) -> Self {
        let now = Instant::now();
        Self {
            groups,
            node,
            sessions: AtomicUsize::new(0),
            cpu_nanos: AtomicU64::new(0),
            held_back: Mutex::new(HeldBack { sessions: 0, since: now, total: Duration::ZERO }),
            turns: Mutex::new(Turns::new(cores(), now)),
        }
    }

    /// Its role, then its database.
    #[inline]
    pub fn groups(&self) -> &[Arc<Group>; 2] {
        &self.groups
    }

    pub fn role(&self) -> u32 {
        self.groups[0].id.oid()
    }

    /// Counts a statement that has failed, if a share of memory or spill space is the cause. Only the error's text tells: most
    /// refused reservations lead to a spill, and the error may have come through DataFusion or from another node.
    pub fn count_refusal(&self, error: &SqlError) {
        let limit = match &*error.sqlstate {
            sqlstate::OUT_OF_MEMORY => Limit::MemoryShare,
            sqlstate::DISK_FULL => Limit::SpillShare,
            _ => return,
        };
        let detail = error.detail.as_deref().unwrap_or_default();
        let named = self.groups.iter().filter(|group| detail.contains(&group.describe(limit)));
        named.for_each(|group| group.count_refusal());
    }

    /// Whether any group of the cluster has a limit.
    #[inline]
    pub(crate) fn has_limits(&self) -> bool {
        self.node.has_limits.load(Ordering::Relaxed)
    }

    /// The smaller share of its groups, of the `node_bytes` that the node has of `space`.
    #[inline]
    pub(crate) fn share(&self, space: Space, node_bytes: usize) -> usize {
        let shares = self.groups.iter().filter_map(|group| group.share(space, node_bytes));
        shares.min().unwrap_or(node_bytes)
    }

    /// What is left of those shares. `None` if neither group has one.
    pub(crate) fn room(&self, space: Space, node_bytes: usize) -> Option<usize> {
        let room = |group: &Arc<Group>| {
            Some(group.share(space, node_bytes)?.saturating_sub(group.used(space)))
        };
        self.groups.iter().filter_map(room).min()
    }

    /// Whether its role holds so little of `bytes_max`, which it shares with other roles, that they must not be able to stop it.
    pub(crate) fn is_guaranteed(&self, space: Space, bytes_max: usize) -> bool {
        let parts = GUARANTEED_SHARE.max(self.node.roles_with_memory.load(Ordering::Relaxed));
        self.has_limits() && self.groups[0].used(space) <= bytes_max / parts
    }

    pub(crate) fn grow(&self, space: Space, bytes: usize) {
        self.groups.iter().for_each(|group| group.grow(space, bytes));
    }

    pub(crate) fn shrink(&self, space: Space, bytes: usize) {
        self.groups.iter().for_each(|group| group.shrink(space, bytes));
    }

    /// Charges both groups, or neither.
    pub(crate) fn try_grow(
        &self,
        space: Space,
        bytes: usize,
        node_bytes: usize,
    ) -> Result<(), OverShare> {
        let [role, database] = &self.groups;
        role.try_grow(space, bytes, role.share(space, node_bytes).unwrap_or(usize::MAX))?;
        let share = database.share(space, node_bytes);
        let max = share.filter(|share| !self.is_guaranteed(space, *share)).unwrap_or(usize::MAX);
        database.try_grow(space, bytes, max).inspect_err(|_| role.shrink(space, bytes))
    }

    #[inline]
    pub(super) fn is_weighted(&self) -> bool {
        self.node.is_weighted.load(Ordering::Relaxed)
    }

    #[inline]
    pub(super) fn count_cpu(&self, used: Duration) {
        self.cpu_nanos.fetch_add(used.as_nanos() as u64, Ordering::Relaxed);
    }

    /// Applies `change`, and then wakes the tasks whose turn has come.
    pub(super) fn with_turns<T>(
        self: &Arc<Self>,
        now: Instant,
        change: impl FnOnce(&mut Turns<Waker>) -> T,
    ) -> T {
        let mut turns = self.turns.lock();
        let result = change(&mut turns);
        let granted = Vec::from_iter(std::iter::from_fn(|| turns.grant(now)));
        let alarm = turns.new_alarm(now);
        drop(turns);
        granted.into_iter().for_each(Waker::wake);
        if let Some(due) = alarm {
            self.node.alarms.lock().push((due, Arc::downgrade(self)));
            self.node.alarm_set.notify_one();
        }
        result
    }

    pub(super) fn report(&self) -> GroupUse {
        let mut held_back = self.held_back.lock();
        GroupUse {
            cpu_nanos: self.cpu_nanos.load(Ordering::Relaxed),
            held_back_nanos: held_back.advance().total.as_nanos() as u64,
            sessions_held_back: held_back.sessions.into(),
            ..GroupUse::default()
        }
    }
}

/// A session, or its part of a distributed query on this node. It may have several tasks.
pub struct Consumer {
    pub account: Arc<Account>,
    is_awaited: AtomicBool,
    /// Its tasks that wait for a turn, by their tickets.
    waiting: Mutex<Vec<(u64, Waker)>>,
}

impl Consumer {
    pub(super) fn new(account: Arc<Account>) -> Self {
        account.sessions.fetch_add(1, Ordering::Relaxed);
        Self { account, is_awaited: AtomicBool::new(false), waiting: Mutex::default() }
    }

    pub fn is_held_back(&self) -> bool {
        !self.waiting.lock().is_empty()
    }

    /// Whether other transactions wait for its locks. It then runs without turns.
    pub fn is_awaited(&self) -> bool {
        self.is_awaited.load(Ordering::SeqCst)
    }

    pub fn set_awaited(&self, is_awaited: bool) {
        self.is_awaited.store(is_awaited, Ordering::SeqCst);
        if is_awaited {
            self.waiting.lock().iter().for_each(|(_, waker)| waker.wake_by_ref());
        }
    }

    pub(super) fn begin_wait(&self, ticket: u64, waker: &Waker) {
        let mut waiting = self.waiting.lock();
        if waiting.is_empty() {
            self.account.held_back.lock().advance().sessions += 1;
        }
        waiting.push((ticket, waker.clone()));
    }

    pub(super) fn end_wait(&self, ticket: u64) {
        let mut waiting = self.waiting.lock();
        waiting.retain(|(own, _)| *own != ticket);
        if waiting.is_empty() {
            self.account.held_back.lock().advance().sessions -= 1;
        }
    }
}

impl Drop for Consumer {
    fn drop(&mut self) {
        self.account.sessions.fetch_sub(1, Ordering::Relaxed);
    }
}
