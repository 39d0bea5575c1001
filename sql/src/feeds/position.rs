//! Positions in a feed, which consumers take for PostgreSQL's log sequence numbers.
//!
//! Each millisecond of timestamps has 2^21 positions. Its transactions take those of the upper half in commit order, with ties in
//! the order of their ids. A reader always begins at a whole millisecond, so every reader numbers them alike.
//!
//! ```text
//! │ lower half            │ upper half
//! │       ◀── large ones  │ change change commit end · change commit end · ──▶
//! ```
//!
//! The changes of a large transaction do not fit there. They take the lower halves, back into earlier milliseconds if need be. As
//! in PostgreSQL, they then lie before the commits of some earlier transactions.

use core_domain::{KvStore, Timestamp};
use datum::Lsn;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::time::Duration;

/// Positions stay below 2^63 until the year 2109.
const MILLISECOND_BITS: u32 = 21;
const HALF: u64 = 1 << (MILLISECOND_BITS - 1);
/// Of the upper half. The rest is kept for commits.
const CHANGES_MAX: u64 = HALF / 2;
/// The commit, its end, and one more, because some consumers confirm the end plus one.
const COMMIT_POSITIONS: u64 = 3;

/// The last timestamp of the millisecond before that of `at`.
pub(super) fn boundary_before(at: Timestamp) -> Timestamp {
    Timestamp::new(at.physical_ms(), 0).prev()
}

/// Above all transactions that commit in the millisecond of `at`, and below all later ones.
pub(super) fn after(at: Timestamp) -> Lsn {
    Lsn((at.physical_ms() + 1) << MILLISECOND_BITS)
}

/// The boundary from which a reader finds all transactions that commit at or above `position`.
pub(super) fn restart_for(position: Lsn) -> Timestamp {
    Timestamp::new(position.0 >> MILLISECOND_BITS, 0).prev()
}

/// A boundary above every commit that has ended before this call, and below every one that begins after it.
pub(super) async fn next_boundary(kv: &dyn KvStore) -> SqlResult<Timestamp> {
    let boundary = restart_for(after(kv.now().await?));
    while kv.now().await? <= boundary {
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
    Ok(boundary)
}

/// Numbers transactions, which must come in their order.
#[derive(Default)]
pub(super) struct Numbering {
    millisecond: u64,
    upper_used: u64,
    lower_used: u64,
}

/// The positions of one transaction.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Positions {
    pub commit: Lsn,
    /// Of its first record. For a large transaction it counts only the positions of lower halves.
    first: u64,
    is_large: bool,
}

impl Numbering {
    /// # Errors
    /// 54000 beyond some 170,000 commits in one millisecond.
    pub fn place(&mut self, commit: Timestamp, records: u64) -> SqlResult<Positions> {
        let millisecond = commit.physical_ms();
        if millisecond != self.millisecond {
            *self = Self { millisecond, ..Self::default() };
        }
        let upper = (millisecond << MILLISECOND_BITS) + HALF;
        let is_large = self.upper_used + records > CHANGES_MAX;
        let first = if is_large {
            self.lower_used += records;
            ((millisecond + 1) * HALF).saturating_sub(self.lower_used)
        } else {
            self.upper_used += records;
            upper + self.upper_used - records
        };
        let commit = Lsn(upper + self.upper_used);
        self.upper_used += COMMIT_POSITIONS;
        if self.upper_used > HALF {
            return Err(SqlError::new(
                sqlstate::PROGRAM_LIMIT_EXCEEDED,
                "too many transactions have committed in one millisecond",
            ));
        }
        Ok(Positions { commit, first, is_large })
    }
}

impl Positions {
    pub fn of_record(self, nth: u64) -> Lsn {
        let number = self.first + nth;
        Lsn(if self.is_large {
            ((number / HALF) << MILLISECOND_BITS) + number % HALF
        } else {
            number
        })
    }

    pub fn end(self) -> Lsn {
        Lsn(self.commit.0 + 1)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn tied_and_large_transactions_have_distinct_positions() {
        let (mut numbering, mut all, mut last_end) = (Numbering::default(), Vec::new(), Lsn(0));
        for (millisecond, records) in [(0, 1), (0, 3), (1, 2), (1, HALF + 5), (1, 1), (2, 1)] {
            let commit = Timestamp::new(1_800_000_000_000 + millisecond, 7);
            let placed = numbering.place(commit, records).unwrap();
            let own: Vec<Lsn> = (0..records)
                .map(|nth| placed.of_record(nth))
                .chain([placed.commit, placed.end()])
                .collect();
            assert!(own.is_sorted() && placed.commit.0 > last_end.0 + 1);
            assert!(placed.end() < after(commit) && after(commit).0 < 1 << 63);
            assert_eq!(restart_for(placed.commit), boundary_before(commit));
            last_end = placed.end();
            all.extend(own);
        }
        all.sort();
        assert!(all.windows(2).all(|pair| pair[0] < pair[1]));
    }
}
