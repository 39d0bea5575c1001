//! How long a lease the leaders on this node ask for with each append (rule 11).
//!
//! A short lease ends soon after a crash, and one that is too short lapses between two heartbeats, so that reads must ask a majority.
//! The length therefore follows the *age* that a leader's last acknowledgement reaches before the next replaces it. That age
//! includes the round trip and the stalls of both nodes. No length causes an election.

use parking_lot::Mutex;
use std::time::Duration;
use tokio::time::Instant;

/// The part of a lease that its holder trusts. The rest allows for clocks that run at other rates.
const TRUSTED_SHARE: f64 = 0.8;
/// The length follows the median of the highest ages in so many periods, so a single stall does not change it.
const PERIODS: usize = 5;
const PERIOD: Duration = Duration::from_secs(1);
const STEP: Duration = Duration::from_millis(50);

pub struct LeaseLength {
    shortest: Duration,
    longest: Duration,
    state: Mutex<State>,
}

struct State {
    asked: Duration,
    changed_at: Instant,
    /// The running period comes first.
    highest_ages: [Duration; PERIODS],
    period_began: Instant,
}

impl LeaseLength {
    pub fn new(shortest: Duration, longest: Duration) -> Self {
        let now = Instant::now();
        let state = State {
            asked: longest,
            changed_at: now,
            highest_ages: [Duration::ZERO; PERIODS],
            period_began: now,
        };
        Self { shortest: shortest.min(longest), longest, state: Mutex::new(state) }
    }

    pub fn asked(&self) -> Duration {
        self.state.lock().asked
    }

    /// What an append asks for now, unless that is the longest lease, which every append gets.
    pub fn shortened(&self) -> Option<Duration> {
        Some(self.asked()).filter(|asked| *asked < self.longest)
    }

    /// For how long after `sent` a leader may rely on the acknowledgements of appends that left then or later.
    pub fn trusted_after(&self, sent: Instant) -> Duration {
        let state = self.state.lock();
        let has_changed = sent <= state.changed_at;
        if has_changed { self.shortest } else { state.asked }.mul_f64(TRUSTED_SHARE)
    }

    /// A leader's last acknowledgement had this `age` when it was replaced. Call it only if all nodes know short leases.
    pub fn note_age(&self, age: Duration, now: Instant) {
        let mut state = self.state.lock();
        state.highest_ages[0] = state.highest_ages[0].max(age);
        if now - state.period_began < PERIOD {
            return;
        }
        let mut ages = state.highest_ages;
        ages.sort_unstable();
        let steps = ages[PERIODS / 2].div_f64(TRUSTED_SHARE).as_nanos().div_ceil(STEP.as_nanos());
        let wanted = STEP.saturating_mul(steps.try_into().unwrap_or(u32::MAX));
        let wanted = wanted.clamp(self.shortest, self.longest);
        if wanted != state.asked {
            // Read under the lock: an append that has asked for the old length was sent before this.
            (state.asked, state.changed_at) = (wanted, Instant::now());
        }
        state.highest_ages.rotate_right(1);
        (state.highest_ages[0], state.period_began) = (Duration::ZERO, now);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);

    async fn asked_after(length: &LeaseLength, ages_ms: &[u32]) -> u128 {
        for age in ages_ms {
            tokio::time::advance(PERIOD).await;
            length.note_age(*age * MS, Instant::now());
        }
        length.asked().as_millis()
    }

    #[tokio::test(start_paused = true)]
    async fn the_length_follows_repeated_delays_but_not_a_single_stall() {
        let length = LeaseLength::new(300 * MS, 1000 * MS);
        assert_eq!(length.shortened(), None);
        assert_eq!(asked_after(&length, &[180, 180, 900, 180, 180]).await, 300);
        assert_eq!(asked_after(&length, &[390, 390, 390]).await, 500);
        assert_eq!(asked_after(&length, &[3000, 3000, 3000]).await, 1000);
        assert_eq!(asked_after(&length, &[180, 180, 180]).await, 300);
    }

    #[tokio::test(start_paused = true)]
    async fn a_longer_lease_is_trusted_only_for_appends_that_have_asked_for_it() {
        let length = LeaseLength::new(300 * MS, 1000 * MS);
        asked_after(&length, &[180]).await;
        tokio::time::advance(MS).await;
        let before = Instant::now();
        assert_eq!(asked_after(&length, &[800, 800, 800]).await, 1000);
        assert_eq!(length.trusted_after(before), 240 * MS);
        assert_eq!(length.trusted_after(Instant::now() + MS), 800 * MS);
    }
}
