//! A role or a database: its limits, and the memory and disk space that count against them.

use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

/// The OID of a role or a database.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum GroupId {
    Role(u32),
    Database(u32),
}

impl GroupId {
    pub fn kind(self) -> &'static str {
        match self {
            Self::Role(_) => "role",
            Self::Database(_) => "database",
        }
    }

    pub fn oid(self) -> u32 {
        let (Self::Role(oid) | Self::Database(oid)) = self;
        oid
    }
}

/// The settings that hold a limit.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Limit {
    CpuWeight,
    MemoryShare,
    SpillShare,
    Disk,
}

impl Limit {
    pub const ALL: [Self; 4] = [Self::CpuWeight, Self::MemoryShare, Self::SpillShare, Self::Disk];

    pub fn setting(self) -> &'static str {
        match self {
            Self::CpuWeight => "cpu_weight",
            Self::MemoryShare => "query_memory_share",
            Self::SpillShare => "spill_share",
            Self::Disk => "disk_limit",
        }
    }
}

/// `None`: not set.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct GroupLimits {
    pub cpu_weight: Option<u32>,
    pub memory_percent: Option<u32>,
    pub spill_percent: Option<u32>,
    pub disk_bytes: Option<u64>,
}

impl GroupLimits {
    /// Takes the value of a setting, in the setting's unit. A negative one removes the limit.
    pub fn set(&mut self, limit: Limit, value: i64) {
        match limit {
            Limit::CpuWeight => self.cpu_weight = value.try_into().ok(),
            Limit::MemoryShare => self.memory_percent = value.try_into().ok(),
            Limit::SpillShare => self.spill_percent = value.try_into().ok(),
            Limit::Disk => self.disk_bytes = u64::try_from(value).ok().map(|kb| kb << 10),
        }
    }

    /// The inverse of [`set`](Self::set).
    pub fn get(&self, limit: Limit) -> Option<u64> {
        match limit {
            Limit::CpuWeight => self.cpu_weight.map(u64::from),
            Limit::MemoryShare => self.memory_percent.map(u64::from),
            Limit::SpillShare => self.spill_percent.map(u64::from),
            Limit::Disk => self.disk_bytes.map(|bytes| bytes >> 10),
        }
    }
}

/// What nodes report to each other. Times and refusals count from the node's start; the rest is as of now.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub struct GroupUse {
    pub cpu_nanos: u64,
    /// Summed over sessions.
    pub held_back_nanos: u64,
    pub sessions_held_back: u64,
    pub memory_bytes: u64,
    pub spill_bytes: u64,
    pub refusals: u64,
}

impl GroupUse {
    pub fn add(&mut self, other: &Self) {
        self.cpu_nanos += other.cpu_nanos;
        self.held_back_nanos += other.held_back_nanos;
        self.sessions_held_back += other.sessions_held_back;
        self.memory_bytes += other.memory_bytes;
        self.spill_bytes += other.spill_bytes;
        self.refusals += other.refusals;
    }
}

/// What a group can have a share of. Each mirrors a count of the whole node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Space {
    Query,
    /// The part of `Query` that cannot spill.
    Kept,
    Computed,
    Spill,
}

/// A group has too little of its share left.
pub(crate) struct OverShare {
    /// As [`Group::describe`] says it.
    pub limit: String,
    pub percent: usize,
    pub used: usize,
}

pub struct Group {
    pub id: GroupId,
    /// The name is known once it has had a limit.
    limits: Mutex<(String, GroupLimits)>,
    /// Copies of the limits, for the path of each row. 100 and `u64::MAX` mean none.
    memory_percent: AtomicUsize,
    spill_percent: AtomicUsize,
    disk_bytes_max: AtomicU64,
    /// By [`Space`].
    used: [AtomicUsize; 4],
    /// Of the whole cluster, as last measured. It is measured only while it has a limit.
    disk_bytes: AtomicU64,
    /// Its refusals, and the times of its accounts that are gone.
    counted: Mutex<GroupUse>,
}

impl Group {
    pub(super) fn new(id: GroupId) -> Self {
        Self {
            id,
            limits: Mutex::default(),
            memory_percent: AtomicUsize::new(100),
            spill_percent: AtomicUsize::new(100),
            disk_bytes_max: AtomicU64::new(u64::MAX),
            used: Default::default(),
            disk_bytes: AtomicU64::new(0),
            counted: Mutex::default(),
        }
    }

    pub fn limits(&self) -> GroupLimits {
        self.limits.lock().1
    }

    pub(super) fn set_limits(&self, name: &str, limits: GroupLimits) {
        *self.limits.lock() = (name.to_owned(), limits);
        let percent = |share: Option<u32>| share.unwrap_or(100) as usize;
        self.memory_percent.store(percent(limits.memory_percent), Ordering::Relaxed);
        self.spill_percent.store(percent(limits.spill_percent), Ordering::Relaxed);
        self.disk_bytes_max.store(limits.disk_bytes.unwrap_or(u64::MAX), Ordering::Relaxed);
        if limits.disk_bytes.is_none() {
            self.set_disk_bytes(0);
        }
    }

    /// How errors name a limit: `disk_limit of role "shop"`.
    pub fn describe(&self, limit: Limit) -> String {
        format!("{} of {} \"{}\"", limit.setting(), self.id.kind(), self.limits.lock().0)
    }

    #[inline]
    pub(crate) fn percent(&self, space: Space) -> usize {
        let percent =
            if space == Space::Spill { &self.spill_percent } else { &self.memory_percent };
        percent.load(Ordering::Relaxed)
    }

    /// Its share of the `node_bytes` that the node has of `space`. `None` if it may take all.
    #[inline]
    pub(crate) fn share(&self, space: Space, node_bytes: usize) -> Option<usize> {
        let percent = self.percent(space);
        (percent < 100).then(|| node_bytes / 100 * percent)
    }

    #[inline]
    pub(crate) fn used(&self, space: Space) -> usize {
        self.used[space as usize].load(Ordering::Relaxed)
    }

    pub(super) fn grow(&self, space: Space, bytes: usize) {
        self.used[space as usize].fetch_add(bytes, Ordering::Relaxed);
    }

    pub(super) fn try_grow(&self, space: Space, bytes: usize, max: usize) -> Result<(), OverShare> {
        let grow = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= max);
        let grown =
            self.used[space as usize].try_update(Ordering::Relaxed, Ordering::Relaxed, grow);
        let limit = if space == Space::Spill { Limit::SpillShare } else { Limit::MemoryShare };
        grown.map(drop).map_err(|used| OverShare {
            limit: self.describe(limit),
            percent: self.percent(space),
            used,
        })
    }

    pub(super) fn shrink(&self, space: Space, bytes: usize) {
        self.used[space as usize].fetch_sub(bytes, Ordering::Relaxed);
    }

    pub(crate) fn disk_bytes_max(&self) -> Option<u64> {
        Some(self.disk_bytes_max.load(Ordering::Relaxed)).filter(|max| *max != u64::MAX)
    }

    pub fn disk_bytes(&self) -> u64 {
        self.disk_bytes.load(Ordering::Relaxed)
    }

    pub fn set_disk_bytes(&self, bytes: u64) {
        self.disk_bytes.store(bytes, Ordering::Relaxed);
    }

    pub(crate) fn count_refusal(&self) {
        self.counted.lock().refusals += 1;
    }

    pub(super) fn inherit(&self, of_account: &GroupUse) {
        self.counted.lock().add(of_account);
    }

    /// Without the times of its present accounts.
    pub(super) fn report(&self) -> GroupUse {
        GroupUse {
            memory_bytes: (self.used(Space::Query) + self.used(Space::Computed)) as u64,
            spill_bytes: self.used(Space::Spill) as u64,
            ..*self.counted.lock()
        }
    }
}
