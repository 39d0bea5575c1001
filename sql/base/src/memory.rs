//! The memory that all statements of a node may take together for rows they keep: sorts, hash tables,
//! windows, WITH queries, cursors, the input of writes and what they return. Beyond it a statement
//! ends with 53200; sorts, aggregates, windows and large hash joins spill to temporary files before that.

use datum::Datum;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};

/// One row, in the order of the statement's columns.
pub type Row = Vec<Datum>;

/// A row of NULLs. `vec!` would call `clone` for each.
#[inline]
pub fn null_row(width: usize) -> Row {
    std::iter::repeat_with(|| Datum::Null).take(width).collect()
}

/// The default of `query_memory` on a machine with ample memory.
pub const QUERY_BYTES_DEFAULT: usize = 1 << 30;

/// A sort or aggregate fills the budget before it spills, and the operators that feed it cannot spill. So these always
/// have one part in so many of the budget, beyond it if need be.
pub const GUARANTEED_SHARE: usize = 8;

/// What all [`Kept`] and the vectorized operators have reserved.
pub static QUERY_POOL: Pool = Pool(AtomicUsize::new(0));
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
pub fn budget() -> usize {
    BYTES_MAX.load(Ordering::Relaxed)
}

/// An operator ends its batch when the rows take this many bytes. Several batches are in flight in each statement.
#[inline]
pub fn batch_bytes_max() -> usize {
    (budget() / 64).clamp(64 << 10, 4 << 20)
}

/// Bytes of rows that are kept now.
pub fn kept_bytes() -> usize {
    QUERY_POOL.0.load(Ordering::Relaxed)
}

/// A count of reserved bytes. Each holder must give back what it has reserved.
pub struct Pool(AtomicUsize);

impl Pool {
    /// Reserves `bytes`, even beyond the budget.
    pub fn grow(&self, bytes: usize) {
        self.0.fetch_add(bytes, Ordering::Relaxed);
    }

    /// Reserves `bytes` unless the pool would then hold more than `used_max`.
    pub fn try_grow(&self, bytes: usize, used_max: usize) -> Result<(), Exhausted> {
        let grow = |used: usize| used.checked_add(bytes).filter(|sum| *sum <= used_max);
        let grown = self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, grow);
        grown.map(drop).map_err(|used| Exhausted { wanted: bytes, used })
    }

    pub fn shrink(&self, bytes: usize) {
        self.0.fetch_sub(bytes, Ordering::Relaxed);
    }
}

/// A reservation that a [`Pool`] has refused.
pub struct Exhausted {
    wanted: usize,
    used: usize,
}

impl fmt::Display for Exhausted {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [wanted, used, budget] = [self.wanted, self.used, budget()].map(size_text);
        write!(
            f,
            "The statement needs {wanted} more, and the statements on this node hold {used} of query_memory ({budget})."
        )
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

/// Counts the rows that one statement keeps; given back when it is dropped.
#[derive(Default)]
pub struct Kept {
    bytes: AtomicUsize,
    /// Its part of [`QUERY_POOL`].
    reserved: AtomicUsize,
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
            Self::release(reserved - wanted);
        }
        *self.bytes.get_mut() = bytes;
        Ok(())
    }

    fn reserve(&self, more: usize) -> SqlResult<()> {
        match KEPT_BYTES.load(Ordering::Relaxed) + more <= budget() / GUARANTEED_SHARE {
            true => QUERY_POOL.grow(more),
            false => QUERY_POOL.try_grow(more, budget())?,
        }
        self.reserved.fetch_add(more, Ordering::Relaxed);
        KEPT_BYTES.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }

    fn release(bytes: usize) {
        QUERY_POOL.shrink(bytes);
        KEPT_BYTES.fetch_sub(bytes, Ordering::Relaxed);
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
            Self::release(self.reserved.swap(0, Ordering::Relaxed));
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
        COMPUTED_POOL.try_grow(more, budget())?;
        self.reserved += more;
        Ok(())
    }
}

impl Drop for Computed {
    #[inline]
    fn drop(&mut self) {
        if self.reserved > 0 {
            COMPUTED_POOL.shrink(self.reserved);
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
