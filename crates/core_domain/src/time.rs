//! Oracle time, and the clock it leans on.
//!
//! A [`Timestamp`] is `physical_ms << 18 | logical`. Timestamps are handed out by the oracle (the
//! leader of the system range); nobody computes one from a local clock, so no guarantee depends
//! on clocks agreeing.
//!
//! A process knows two wall clocks: its machine's, and *cluster time*, on which the nodes agree. Cluster time is the monotonic
//! clock plus a base that each node sets for itself (`scope.rs`).

use crate::scope::NodeScope;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::sync::LazyLock;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

/// Bits of a timestamp that count within one millisecond.
pub const LOGICAL_BITS: u32 = 18;
/// The oracle begins each microsecond at a multiple of 256 in the logical part.
const MICROSECOND_BITS: u32 = 8;

static PROCESS_START: LazyLock<Instant> = LazyLock::new(Instant::now);

/// A point in oracle time.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Timestamp(pub u64);

impl Timestamp {
    pub const ZERO: Timestamp = Timestamp(0);
    pub const MAX: Timestamp = Timestamp(u64::MAX);

    pub fn new(physical_ms: u64, logical: u64) -> Self {
        Self((physical_ms << LOGICAL_BITS) | logical)
    }

    /// The first timestamp of a microsecond since 1970, or the nearest that there is.
    pub fn from_micros(micros: i64) -> Self {
        let micros = micros.clamp(0, Self::MAX.micros()).cast_unsigned();
        Self::new(micros / 1000, (micros % 1000) << MICROSECOND_BITS)
    }

    /// The inverse of [`from_micros`](Self::from_micros). The [`Timeline`](crate::Timeline) tells which time that was.
    pub fn micros(self) -> i64 {
        let logical = self.0 & ((1 << LOGICAL_BITS) - 1);
        (self.physical_ms() * 1000 + (logical >> MICROSECOND_BITS).min(999)).cast_signed()
    }

    /// Milliseconds since 1970, as the oracle believed.
    pub fn physical_ms(self) -> u64 {
        self.0 >> LOGICAL_BITS
    }

    pub fn next(self) -> Self {
        Self(self.0 + 1)
    }

    pub fn prev(self) -> Self {
        Self(self.0.saturating_sub(1))
    }

    /// This timestamp moved forward by `duration` (whole milliseconds).
    pub fn plus(self, duration: Duration) -> Self {
        Self(self.0 + ((duration.as_millis() as u64) << LOGICAL_BITS))
    }

    /// This timestamp moved back by `duration` (whole milliseconds), not below zero.
    pub fn minus(self, duration: Duration) -> Self {
        Self(self.0.saturating_sub((duration.as_millis() as u64) << LOGICAL_BITS))
    }
}

impl fmt::Display for Timestamp {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.physical_ms(), self.0 & ((1 << LOGICAL_BITS) - 1))
    }
}

/// Where time comes from; simulated in tests.
pub trait Clock: Send + Sync + 'static {
    /// Monotonic time since some fixed start. Leases depend on its rate only.
    fn monotonic(&self) -> Duration;
    /// Wall time in milliseconds since 1970: advisory, never a source of order.
    fn wall_ms(&self) -> u64;
    /// The same in microseconds.
    fn wall_micros(&self) -> i64 {
        self.wall_ms().cast_signed() * 1000
    }
}

/// The machine's monotonic clock, and cluster time.
#[derive(Debug, Clone)]
pub struct SystemClock {
    start: Instant,
}

impl Default for SystemClock {
    fn default() -> Self {
        Self { start: Instant::now() }
    }
}

impl Clock for SystemClock {
    fn monotonic(&self) -> Duration {
        self.start.elapsed()
    }

    fn wall_ms(&self) -> u64 {
        cluster_micros().cast_unsigned() / 1000
    }

    fn wall_micros(&self) -> i64 {
        cluster_micros()
    }
}

/// Cluster time in microseconds since 1970. It is the machine's clock until [`set_cluster_base`] is called.
pub fn cluster_micros() -> i64 {
    match NodeScope::current().cluster_base.load(Ordering::Relaxed) {
        0 => machine_micros(),
        base => (base + monotonic_micros()).max(0),
    }
}

/// From now on, cluster time is `base` plus [`monotonic_micros`].
pub fn set_cluster_base(base: i64) {
    NodeScope::current().cluster_base.store(base, Ordering::Relaxed);
}

/// The machine's wall clock in microseconds since 1970. A clock before 1970 reads as zero.
pub fn machine_micros() -> i64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_micros() as i64)
}

/// Microseconds since some moment early in this process.
pub fn monotonic_micros() -> i64 {
    PROCESS_START.elapsed().as_micros() as i64
}
