//! Slows down the guessing of passwords.
//!
//! After a failed login, the next attempts for that user from that address take turns, and the pause between turns doubles
//! with each failure. The wait comes before the password is checked, so neither parallel connections nor hanging up early
//! gain anything. Other users, and the same user at other addresses, do not wait. Each node counts for itself.

use parking_lot::Mutex;
use std::collections::HashMap;
use std::hash::{BuildHasher, RandomState};
use std::net::IpAddr;
use std::time::{Duration, Instant};

const FIRST_PAUSE: Duration = Duration::from_millis(250);
const PAUSE_MAX: Duration = Duration::from_secs(4);
/// An attempt whose turn is further away is refused unchecked.
const WAIT_MAX: Duration = Duration::from_secs(20);
const FORGET_AFTER: Duration = Duration::from_secs(600);
const ENTRIES_MAX: usize = 10_000;

/// A user at an address. `None` is the Unix socket.
pub(super) type Claimant<'a> = (&'a str, Option<IpAddr>);

#[derive(Default)]
pub(super) struct Throttle {
    failures: Mutex<HashMap<u64, Failures>>,
    hasher: RandomState,
}

struct Failures {
    pause: Duration,
    next_turn: Instant,
}

impl Throttle {
    /// Reserves a turn, and returns how long to wait for it. `None` if too many attempts are waiting.
    pub fn take_turn(&self, claimant: Claimant<'_>, now: Instant) -> Option<Duration> {
        let mut all = self.failures.lock();
        let Some(failures) = all.get_mut(&self.hasher.hash_one(claimant)) else {
            return Some(Duration::ZERO);
        };
        let wait = Some(failures.next_turn.saturating_duration_since(now))
            .filter(|wait| *wait <= WAIT_MAX)?;
        failures.next_turn = now + wait + failures.pause;
        Some(wait)
    }

    pub fn fail(&self, claimant: Claimant<'_>, now: Instant) {
        let (mut all, key) = (self.failures.lock(), self.hasher.hash_one(claimant));
        let known = all.remove(&key).filter(|known| now < known.next_turn + FORGET_AFTER);
        if all.len() >= ENTRIES_MAX
            && let Some((&oldest, _)) = all.iter().min_by_key(|(_, failures)| failures.next_turn)
        {
            all.remove(&oldest);
        }
        let pause = known.as_ref().map_or(FIRST_PAUSE, |known| PAUSE_MAX.min(2 * known.pause));
        let next_turn = known.map_or(now, |known| known.next_turn).max(now + pause);
        all.insert(key, Failures { pause, next_turn });
    }

    pub fn succeed(&self, claimant: Claimant<'_>) {
        self.failures.lock().remove(&self.hasher.hash_one(claimant));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const ANN: Claimant<'_> = ("ann", None);

    #[test]
    fn attempts_after_a_failure_take_turns_until_one_succeeds() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        assert_eq!(throttle.take_turn(ANN, now), Some(Duration::ZERO));
        throttle.fail(ANN, now);
        assert_eq!(throttle.take_turn(ANN, now), Some(FIRST_PAUSE));
        assert_eq!(throttle.take_turn(ANN, now), Some(2 * FIRST_PAUSE));
        for other in [("bob", None), ("ann", Some([192, 0, 2, 1].into()))] {
            assert_eq!(throttle.take_turn(other, now), Some(Duration::ZERO));
        }
        throttle.succeed(ANN);
        assert_eq!(throttle.take_turn(ANN, now), Some(Duration::ZERO));
    }

    #[test]
    fn a_flood_of_attempts_is_refused_instead_of_queued() {
        let (throttle, now) = (Throttle::default(), Instant::now());
        (0..20).for_each(|_| throttle.fail(ANN, now));
        let waits = (0..100).filter_map(|_| throttle.take_turn(ANN, now));
        assert_eq!(Vec::from_iter(waits.map(|wait| wait.as_secs())), [4, 8, 12, 16, 20]);
    }
}
