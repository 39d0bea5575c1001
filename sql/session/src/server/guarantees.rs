//! How many statements asked for which guarantee, and what they got.

use core_domain::ConsistencyLevel;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

const LEVELS: [ConsistencyLevel; 3] =
    [ConsistencyLevel::Eventual, ConsistencyLevel::Causal, ConsistencyLevel::Strong];

/// What takes less is no wait.
const WAIT_MIN: Duration = Duration::from_millis(1);

/// By level asked, then served.
type ByLevel = [[AtomicU64; LEVELS.len()]; LEVELS.len()];

#[derive(Default)]
pub(crate) struct Guarantees {
    reads: ByLevel,
    writes: ByLevel,
    refused_reads: [AtomicU64; LEVELS.len()],
    refused_writes: [AtomicU64; LEVELS.len()],
    waits: [AtomicU64; LEVELS.len()],
    waited_us: [AtomicU64; LEVELS.len()],
}

/// Statements since the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct StatementCount {
    pub writes: bool,
    pub asked: ConsistencyLevel,
    /// `None`: refused, since nobody could give that.
    pub served: Option<ConsistencyLevel>,
    pub count: u64,
}

/// Answered statements that waited for locks, leaders or their token, since the start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct WaitCount {
    pub asked: ConsistencyLevel,
    pub count: u64,
    pub waited: Duration,
}

impl Guarantees {
    pub fn served(
        &self,
        writes: bool,
        asked: ConsistencyLevel,
        served: ConsistencyLevel,
        waited: Duration,
    ) {
        let counts = if writes { &self.writes } else { &self.reads };
        counts[asked as usize][served as usize].fetch_add(1, Ordering::Relaxed);
        if waited >= WAIT_MIN {
            self.waits[asked as usize].fetch_add(1, Ordering::Relaxed);
            self.waited_us[asked as usize].fetch_add(waited.as_micros() as u64, Ordering::Relaxed);
        }
    }

    pub fn refused(&self, writes: bool, asked: ConsistencyLevel) {
        let counts = if writes { &self.refused_writes } else { &self.refused_reads };
        counts[asked as usize].fetch_add(1, Ordering::Relaxed);
    }

    pub fn waits(&self) -> [WaitCount; LEVELS.len()] {
        LEVELS.map(|asked| WaitCount {
            asked,
            count: self.waits[asked as usize].load(Ordering::Relaxed),
            waited: Duration::from_micros(self.waited_us[asked as usize].load(Ordering::Relaxed)),
        })
    }

    /// Those that were counted at all.
    pub fn counts(&self) -> Vec<StatementCount> {
        let mut counts = Vec::new();
        for asked in LEVELS {
            for (writes, by_level, refused) in [
                (false, &self.reads, &self.refused_reads),
                (true, &self.writes, &self.refused_writes),
            ] {
                let served = by_level[asked as usize].iter().zip(LEVELS.map(Some));
                let all = served.chain([(&refused[asked as usize], None)]);
                counts.extend(all.map(|(count, served)| {
                    let count = count.load(Ordering::Relaxed);
                    StatementCount { writes, asked, served, count }
                }));
            }
        }
        counts.retain(|counted| counted.count > 0);
        counts
    }
}
