//! Holds a batch back until it is fuller, as PostgreSQL's `commit_delay` does.
//!
//! A round costs nearly the same whatever it carries. If each left as soon as the last one landed, the clients of the last one would
//! always miss it, and a busy node would spend its processors on many small rounds.
//!
//! ```text
//! at once   {a b} {c d} {a b} {c d}
//! held      {a b}  {c d a}  {b c d}
//! ```
//!
//! A hold only delays a proposal. The keys stay latched, and nothing is answered meanwhile.

use std::time::Duration;
use tokio::sync::futures::Notified;
use tokio::time::Instant;

/// The resolution of timers. After a quicker round, a hold that is not filled would take several rounds' time.
const ROUND_MIN: Duration = Duration::from_millis(1);
const HOLD_MAX: Duration = Duration::from_millis(3);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Hold {
    /// The batch leaves once it has so many transactions.
    expected: usize,
    until: Instant,
}

impl Hold {
    /// For the batch after a round that has carried `landed` transactions. It has `waiting` ones so far.
    pub fn after(began: Instant, ended: Instant, landed: usize, waiting: usize) -> Option<Self> {
        let round = ended - began;
        // Not all of them: some do not come back, and the rest keep the processors busy during the next round.
        let expected = (landed + waiting) * 3 / 4;
        (round >= ROUND_MIN && waiting < expected)
            .then(|| Self { expected, until: ended + round.min(HOLD_MAX) })
    }

    pub fn is_over(&self, waiting: usize) -> bool {
        waiting >= self.expected || Instant::now() >= self.until
    }

    /// `filled` comes from the submitter that finds the hold over.
    pub async fn wait(self, filled: Notified<'_>) {
        let _ = tokio::time::timeout_at(self.until, filled).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The expected transactions, and the longest wait in microseconds.
    fn hold(round_micros: u64, landed: usize, waiting: usize) -> Option<(usize, u128)> {
        let began = Instant::now();
        let ended = began + Duration::from_micros(round_micros);
        let hold = Hold::after(began, ended, landed, waiting)?;
        Some((hold.expected, (hold.until - ended).as_micros()))
    }

    #[test]
    fn few_clients_quick_rounds_and_full_batches_are_not_held() {
        assert_eq!([hold(2000, 1, 0), hold(2000, 1, 1), hold(2000, 1, 7)], [None; 3]);
        assert_eq!([hold(900, 8, 1), hold(2000, 4, 12)], [None; 2]);
    }

    #[test]
    fn a_batch_waits_for_most_clients_but_no_longer_than_a_round() {
        assert_eq!(hold(2000, 6, 2), Some((6, 2000)));
        assert_eq!(hold(80_000, 6, 2), Some((6, 3000)));
    }
}
