//! When a leader's heartbeats leave. One that no majority answers falls silent now and then: else a
//! follower that hears it, but is not heard by it, would for ever refuse its vote to somebody who
//! could serve. One whose log hangs falls silent, too: it could go on beating, but nobody can write.
//!
//! ```text
//! last answer ──lease──▶ silence ──phase──▶ heartbeats ──phase──▶ silence …
//! the log writes ──lease──▶ silence ──it is written──▶ heartbeats
//! ```
//!
//! openraft's `quorum_loss_probe_interval` does the same, but counts from the last answer alone: a leader that
//! wakes up after minutes of rest, in which it asked nobody, would begin with the silence.

use crate::log::LogWriter;
use crate::raft_types::TypeConfig;
use openraft::TokioInstant;
use openraft::type_config::TypeConfigExt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// Beyond two leases: one lapses at the followers, and one of them campaigns.
const PHASE_MARGIN: Duration = Duration::from_millis(100);

pub struct Pulse {
    lease: Duration,
    writer: Arc<LogWriter>,
    base: TokioInstant,
    /// When a majority last answered, or could first be asked. Nanoseconds after `base`.
    answered: AtomicU64,
}

impl Pulse {
    pub fn new(lease: Duration, writer: Arc<LogWriter>) -> Self {
        Self { lease, writer, base: TypeConfig::now(), answered: AtomicU64::new(0) }
    }

    /// Returns the age of the answer that this one replaces, if it is newer.
    pub fn note(&self, answered: TokioInstant) -> Option<Duration> {
        let answered = (answered > self.base).then(|| (answered - self.base).as_nanos() as u64)?;
        let before = self.answered.fetch_max(answered, Ordering::Relaxed);
        let age = || (TypeConfig::now() - self.base).saturating_sub(Duration::from_nanos(before));
        (before < answered).then(age)
    }

    /// Whether a heartbeat may leave now.
    pub fn beats(&self) -> bool {
        let answered = Duration::from_nanos(self.answered.load(Ordering::Relaxed));
        self.writer.present_delay() < self.lease
            && beats((TypeConfig::now() - self.base).saturating_sub(answered), self.lease)
    }
}

fn beats(unanswered: Duration, lease: Duration) -> bool {
    let phase = 2 * lease + PHASE_MARGIN;
    match unanswered.checked_sub(lease) {
        None => true,
        Some(beyond) => (beyond.as_nanos() / phase.as_nanos()) % 2 == 1,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn without_a_majority_silence_and_heartbeats_take_turns() {
        let beats = |ms| beats(Duration::from_millis(ms), Duration::from_secs(1));
        assert!(beats(0) && beats(999));
        assert!(!beats(1000) && !beats(3099), "long enough for another one to be elected");
        assert!(beats(3100) && beats(5199));
        assert!(!beats(5200));
    }
}
