//! The memory that all statements of a node may take together for rows they keep: sorts, hash tables,
//! windows, WITH queries, cursors, the input of writes and what they return. Beyond it a statement
//! ends with 53200; sorts, aggregates, windows and large hash joins spill to temporary files before that.
//!
//! A statement's role and database may each have a share of it. [`budget`] is then the smaller share, so operators spill within that.

use crate::resources::task::with_account;
use crate::resources::{Account, GUARANTEED_SHARE, OverShare, Space};
use datum::Datum;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

/// One row, in the order of the statement's columns.
pub type Row = Vec<Datum>;

/// A row of NULLs. `vec!` would call `clone` for each.
#[inline]
pub fn null_row(width: usize) -> Row {
    std::iter::repeat_with(|| Datum::Null).take(width).collect()
}

/// The default of `query_memory` on a machine with ample memory.
pub const QUERY_BYTES_DEFAULT: usize = 1 << 30;

/// What all [`Kept`] and the vectorized operators have reserved.
static QUERY_POOL: Pool = Pool(AtomicUsize::new(0));
/// What all [`Computed`] have reserved.
static COMPUTED_POOL: Pool = Pool(AtomicUsize::new(0));
/// What all [`Kept`] have reserved.
static KEPT_BYTES: AtomicUsize = AtomicUsize::new(0);
static BYTES_MAX: AtomicUsize = AtomicUsize::new(QUERY_BYTES_DEFAULT);

/// Statements that hold more than a new budget allows keep it, and get no more.
pub fn set_budget(bytes_max: usize) {
    BYTES_MAX.store(bytes_max, Ordering::Relaxed);
}

/// Bytes that the statements of this process may keep together.
#[inline]
fn node_budget() -> usize {
    BYTES_MAX.load(Ordering::Relaxed)
}

/// Bytes that the running statement may keep, together with the others of its role and its database.
#[inline]
pub fn budget() -> usize {
    with_account(|account| account.share(Space::Query, node_budget())).unwrap_or_else(node_budget)
}

/// An operator ends its batch when the rows take this many bytes. Several batches are in flight in each statement.
#[inline]
pub fn batch_bytes_max() -> usize {
    batch_bytes_within(budget())
}

/// The same for batches that all roles share, as in a cache.
#[inline]
pub fn shared_batch_bytes_max() -> usize {
    batch_bytes_within(node_budget())
}

#[inline]
fn batch_bytes_within(budget: usize) -> usize {
    (budget / 64).clamp(64 << 10, 4 << 20)
}

/// Bytes of rows that the statements of this process keep now.
pub fn node_kept_bytes() -> usize {
    QUERY_POOL.0.load(Ordering::Relaxed)
}

/// How much of its [`budget`] the running statement cannot have now.
pub fn kept_bytes() -> usize {
    let room = with_account(|account| account.room(Space::Query, node_budget())).flatten();
    let Some(room) = room else { return node_kept_bytes() };
    budget().saturating_sub(room.min(node_budget().saturating_sub(node_kept_bytes())))
}

/// Whether the running statement's budget is used up in a cluster that has limits. An operator should then take as little beyond it
/// as it can, because the rest is meant for other roles.
pub fn is_crowded() -> bool {
    with_account(|account| account.has_limits()) == Some(true)
        && kept_bytes() >= budget() - budget() / GUARANTEED_SHARE
}

/// A count of reserved bytes. Each holder must give back what it has reserved.
struct Pool(AtomicUsize);

impl Pool {
    /// Reserves `bytes`, even beyond the budget.
    fn grow(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Reserves `bytes` unless the pool would then hold more than `used_max`. `account` has been charged for them in `space`.
    fn try_grow(
        &self,
        bytes: usize,
        used_max: usize,
        (account, space): (Option<&Account>, Space),
    ) -> Result<(), Exhausted> {
        let grow = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= used_max);
        let Err(used) = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, grow) else {
            return Ok(());
        };
        if !account.is_some_and(|account| account.is_guaranteed(space, used_max)) {
            return Err(Exhausted { wanted: bytes, cause: Cause::Node { used } });
        }
        self.grow(bytes);
        Ok(())
    }

    fn shrink(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// Reserves memory for one statement. It can be used on any thread, and must give back what it has reserved.
#[derive(Clone, Default)]
pub struct StatementMemory(Option<Arc<Account>>);

impl StatementMemory {
    /// For the running statement.
    pub fn current() -> Self {
        Self(with_account(Arc::clone))
    }

    /// As [`budget`].
    pub fn budget(&self) -> usize {
        self.0.as_ref().map_or_else(node_budget, |own| own.share(Space::Query, node_budget()))
    }

    /// Reserves `bytes`, even beyond the budget.
    pub fn grow(&self, bytes: usize) {
        self.0.iter().for_each(|account| account.grow(Space::Query, bytes));
        QUERY_POOL.grow(bytes);
    }

    /// # Errors
    /// The budget is used up. With `leaves_room`, its guaranteed part counts as used.
    pub fn try_grow(&self, bytes: usize, leaves_room: bool) -> Result<(), Exhausted> {
        let room = if leaves_room { node_budget() / GUARANTEED_SHARE } else { 0 };
        self.try_grow_in((&QUERY_POOL, Space::Query), bytes, node_budget() - room)
    }

    pub fn shrink(&self, bytes: usize) {
        self.shrink_in((&QUERY_POOL, Space::Query), bytes);
    }

    fn try_grow_in(
        &self,
        (pool, space): (&Pool, Space),
        bytes: usize,
        node_bytes: usize,
    ) -> Result<(), Exhausted> {
        let account = self.0.as_deref();
        if let Some(account) = account {
            let charged = account.try_grow(space, bytes, node_bytes);
            charged.map_err(|over| Exhausted { wanted: bytes, cause: Cause::Share(over) })?;
        }
        pool.try_grow(bytes, node_bytes, (account, space))
            .inspect_err(|_| account.iter().for_each(|account| account.shrink(space, bytes)))
    }

    fn shrink_in(&self, (pool, space): (&Pool, Space), bytes: usize) {
        self.0.iter().for_each(|account| account.shrink(space, bytes));
        pool.shrink(bytes);
    }
}

/// A reservation that was refused.
pub struct Exhausted {
    wanted: usize,
    cause: Cause,
}

enum Cause {
    Node { used: usize },
    Share(OverShare),
}

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [wanted, budget] = [self.wanted, node_budget()].map(size_text);
        write!(f, "The statement needs {wanted} more, and ")?;
        match &self.cause {
            Cause::Node { used } => write!(
                f,
                "the statements on this node hold {} of query_memory ({budget}).",
                size_text(*used)
            ),
            Cause::Share(OverShare { limit, percent, used }) => write!(
                f,
                "{} of the {limit} are in use on this node. That share is {percent}% of query_memory ({budget}).",
                size_text(*used)
            ),
        }
    }
}

impl From<Exhausted> for SqlError {
    fn from(refusal: Exhausted) -> Self {
        Self::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(refusal.to_string())
    }
}

/// In the largest unit of which there are at least two: "1024.0 MB", "2.0 GB".
pub(crate) fn size_text(bytes: usize) -> String {
    const UNITS: [&str; 5] = ["B", "KB", "MB", "GB", "TB"];
    let power = (bytes / 2).max(1).ilog(1024).min(4);
    format!("{:.1} {}", bytes as f64 / 1024_u64.pow(power) as f64, UNITS[power as usize])
}

/// So much is not worth the others' notice.
const UNCOUNTED_BYTES: usize = 4 << 10;

/// A role and a database are charged ahead by up to this much, so that most rows cost them no atomic operation.
const CHARGED_AHEAD_MAX: usize = 64 << 10;

/// Counts the rows that one statement keeps; given back when it is dropped.
#[derive(Default)]
pub struct Kept {
    bytes: AtomicUsize,
    /// Its part of [`QUERY_POOL`].
    reserved: AtomicUsize,
    /// What `payer` is charged for that.
    charged: AtomicUsize,
    /// The statement that has made the first reservation.
    payer: OnceLock<StatementMemory>,
}

impl Kept {
    #[inline]
    pub fn new() -> Self {
        Self::default()
    }

    /// # Errors
    /// 53200 if the statements of this node keep too much already.
    pub fn rows_once(&self, rows: &[Row]) -> SqlResult<()> {
        self.bytes(rows.iter().map(|row| row_bytes(row)).sum())
    }

    /// # Errors
    /// As [`Kept::rows_once`].
    #[inline]
    pub fn bytes(&self, bytes: usize) -> SqlResult<()> {
        let before = self.bytes.fetch_add(bytes, Ordering::Relaxed);
        if before + bytes <= UNCOUNTED_BYTES {
            return Ok(());
        }
        let uncounted = if before <= UNCOUNTED_BYTES { before } else { 0 };
        self.reserve(uncounted + bytes)
    }

    /// Counts `bytes` instead of what it has counted so far.
    ///
    /// # Errors
    /// As [`Kept::rows_once`]. The count is then unchanged.
    pub fn resize(&mut self, bytes: usize) -> SqlResult<()> {
        let wanted = if bytes <= UNCOUNTED_BYTES { 0 } else { bytes };
        let reserved = *self.reserved.get_mut();
        if wanted > reserved {
            self.reserve(wanted - reserved)?;
        } else if wanted < reserved {
            *self.reserved.get_mut() = wanted;
            self.release(reserved - wanted);
        }
        *self.bytes.get_mut() = bytes;
        Ok(())
    }

    fn reserve(&self, more: usize) -> SqlResult<()> {
        let (account, budget) =
            (self.payer.get_or_init(StatementMemory::current).0.as_deref(), node_budget());
        if let Some(account) = account {
            let charged = self.charge(account, self.reserved.load(Ordering::Relaxed) + more);
            charged.map_err(|over| Exhausted { wanted: more, cause: Cause::Share(over) })?;
        }
        match KEPT_BYTES.load(Ordering::Relaxed) + more <= budget / GUARANTEED_SHARE {
            true => QUERY_POOL.grow(more),
            false => QUERY_POOL
                .try_grow(more, budget, (account, Space::Query))
                .inspect_err(|_| self.refund())?,
        }
        self.reserved.fetch_add(more, Ordering::Relaxed);
        KEPT_BYTES.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }

    /// Charges `account` for at least `bytes` in all.
    fn charge(&self, account: &Account, bytes: usize) -> Result<(), OverShare> {
        let missing = bytes.saturating_sub(self.charged.load(Ordering::Relaxed));
        if missing == 0 {
            return Ok(());
        }
        let more = missing + (bytes / 16).min(CHARGED_AHEAD_MAX);
        let guaranteed = account.room(Space::Kept, node_budget() / GUARANTEED_SHARE);
        match guaranteed.is_none_or(|room| more <= room) {
            true => account.grow(Space::Query, more),
            false => account.try_grow(Space::Query, more, node_budget())?,
        }
        account.grow(Space::Kept, more);
        self.charged.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }

    /// Takes back what was charged beyond the reservation.
    fn refund(&self) {
        let Some(StatementMemory(Some(account))) = self.payer.get() else { return };
        let reserved = self.reserved.load(Ordering::Relaxed);
        let excess = self.charged.fetch_min(reserved, Ordering::Relaxed).saturating_sub(reserved);
        account.shrink(Space::Query, excess);
        account.shrink(Space::Kept, excess);
    }

    /// `reserved` no longer includes `bytes`.
    fn release(&self, bytes: usize) {
        QUERY_POOL.shrink(bytes);
        KEPT_BYTES.fetch_sub(bytes, Ordering::Relaxed);
        self.refund();
    }

    #[inline]
    pub fn counted(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// What was counted so far is kept no more.
    #[inline]
    pub fn give_back(&self) {
        self.bytes.store(0, Ordering::Relaxed);
        if self.reserved.load(Ordering::Relaxed) > 0 {
            self.release(self.reserved.swap(0, Ordering::Relaxed));
        }
    }
}

impl Drop for Kept {
    #[inline]
    fn drop(&mut self) {
        self.give_back();
    }
}

/// Counts the values that expressions compute for one batch or page of rows, which no operator keeps yet. They have a
/// budget of their own, of the same size: a sort that has filled the other one spills only when the next batch comes.
#[derive(Default)]
pub struct Computed {
    unreserved: usize,
    reserved: usize,
    payer: StatementMemory,
}

impl Computed {
    /// Bytes that are reserved at a time; most batches stay below.
    const STEP_BYTES: usize = 1 << 20;

    /// # Errors
    /// 53200 if the statements of this node are computing too much at once.
    #[inline]
    pub fn bytes(&mut self, bytes: usize) -> SqlResult<()> {
        self.unreserved += bytes;
        if self.unreserved < Self::STEP_BYTES {
            return Ok(());
        }
        let more = std::mem::take(&mut self.unreserved);
        if self.reserved == 0 {
            self.payer = StatementMemory::current();
        }
        self.payer.try_grow_in((&COMPUTED_POOL, Space::Computed), more, node_budget())?;
        self.reserved += more;
        Ok(())
    }
}

impl Drop for Computed {
    #[inline]
    fn drop(&mut self) {
        if self.reserved > 0 {
            self.payer.shrink_in((&COMPUTED_POOL, Space::Computed), self.reserved);
        }
    }
}

#[inline]
pub fn row_bytes(row: &[Datum]) -> usize {
    size_of::<Row>() + row.iter().map(Datum::size_bytes).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_size_has_at_least_two_of_its_unit() {
        let texts = [0, 2047, 2048, 1 << 30, 5 << 29, 1 << 52].map(size_text);
        assert_eq!(texts, ["0.0 B", "2047.0 B", "2.0 KB", "1024.0 MB", "2.5 GB", "4096.0 TB"]);
    }

    #[test]
    fn rows_are_counted_until_they_are_let_go() {
        let row = vec![Datum::bytea(vec![0; 1 << 20])];
        let rows = vec![row; QUERY_BYTES_DEFAULT >> 20];
        let error = Kept::new().rows_once(&rows).unwrap_err();
        assert_eq!(error.sqlstate, "53200");
        let kept = Kept::new();
        kept.rows_once(&rows[..10]).unwrap();
        let counted = kept.reserved.load(Ordering::Relaxed);
        assert!(counted > 10 << 20, "{counted} bytes");
        drop(kept);
        Kept::new().rows_once(&rows[..rows.len() / 2]).unwrap();
    }
}
