//! The memory that all statements of a node may take together for rows they keep: sorts, hash tables,
//! windows, WITH queries, cursors, the input of writes and what they return. Beyond it a statement
//! ends with 53200; sorts, aggregates, windows and large hash joins spill to temporary files before that.

use super::fault::into_sql;
use crate::outcome::Row;
use crate::spill;
use datafusion_common::{DataFusionError, human_readable_size};
use datafusion_execution::TaskContext;
use datafusion_execution::config::SessionConfig;
use datafusion_execution::disk_manager::DiskManagerBuilder;
use datafusion_execution::memory_pool::{
    MemoryConsumer, MemoryLimit, MemoryPool, MemoryReservation,
};
use datafusion_execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use datum::Datum;
use sql_base::SqlResult;
use std::collections::HashMap;
use std::fmt;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, LazyLock, OnceLock};

/// The default of `query_memory` on a machine with ample memory.
pub const QUERY_BYTES_DEFAULT: usize = 1 << 30;

/// Spill files that one sort or aggregate has open while it merges; more runs are merged in several passes.
pub(super) const SPILL_FILES_OPEN_MAX: usize = 16;

/// A sort or aggregate fills the budget before it spills, and the operators that feed it cannot spill. So these always
/// have one part in so many of the budget, beyond it if need be.
const GUARANTEED_SHARE: usize = 8;

/// How the names begin under which DataFusion's sorts reserve memory for their rows.
pub(super) const SORT_CONSUMER: &str = "ExternalSorter[";

/// A sort that holds one part in so many of the budget has enough rows to spill.
const LARGE_SORT_SHARE: usize = 16;

/// What all [`Kept`] have reserved.
static KEPT_BYTES: AtomicUsize = AtomicUsize::new(0);
static BYTES_MAX: AtomicUsize = AtomicUsize::new(QUERY_BYTES_DEFAULT);

/// Statements that hold more than a new budget allows keep it, and get no more.
pub fn set_budget(bytes_max: usize) {
    BYTES_MAX.store(bytes_max, Ordering::Relaxed);
}

/// Bytes that the statements of this process may keep together.
pub fn budget() -> usize {
    BYTES_MAX.load(Ordering::Relaxed)
}

/// An operator ends its batch when the rows take this many bytes. Several batches are in flight in each statement.
pub fn batch_bytes_max() -> usize {
    (budget() / 64).clamp(64 << 10, 4 << 20)
}

/// As DataFusion's `GreedyMemoryPool`, whose size cannot change.
#[derive(Debug, Default)]
struct Pool {
    used: AtomicUsize,
}

impl MemoryPool for Pool {
    fn name(&self) -> &str {
        "query_memory"
    }

    fn grow(&self, _: &MemoryReservation, additional: usize) {
        self.used.fetch_add(additional, Ordering::Relaxed);
    }

    fn shrink(&self, _: &MemoryReservation, shrink: usize) {
        self.used.fetch_sub(shrink, Ordering::Relaxed);
    }

    fn try_grow(
        &self,
        reservation: &MemoryReservation,
        additional: usize,
    ) -> Result<(), DataFusionError> {
        let budget = budget();
        // A large sort spills early. A GROUP BY below it needs the rest to merge its own spill files.
        let is_large_sort = reservation.size() > budget / LARGE_SORT_SHARE
            && reservation.consumer().name().starts_with(SORT_CONSUMER);
        let used_max = if is_large_sort { budget - budget / GUARANTEED_SHARE } else { budget };
        let grow = |used: usize| used.checked_add(additional).filter(|sum| *sum <= used_max);
        self.used.fetch_update(Ordering::Relaxed, Ordering::Relaxed, grow).map(drop).map_err(|used| {
            let [additional, used, budget] = [additional, used, budget].map(human_readable_size);
            DataFusionError::ResourcesExhausted(format!(
                "The statement needs {additional} more, and the statements on this node hold {used} of query_memory ({budget})."
            ))
        })
    }

    fn reserved(&self) -> usize {
        self.used.load(Ordering::Relaxed)
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(budget())
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// What every query of this process runs in.
pub fn runtime() -> Arc<RuntimeEnv> {
    static RUNTIME: LazyLock<Arc<RuntimeEnv>> = LazyLock::new(|| {
        let disk = DiskManagerBuilder::default().with_mode(spill::disk_mode());
        RuntimeEnvBuilder::new()
            .with_memory_pool(Arc::new(Pool::default()))
            .with_disk_manager_builder(disk.with_max_spill_merge_fan_in(SPILL_FILES_OPEN_MAX))
            .build_arc()
            .expect("a runtime without directories, object stores and caches needs nothing")
    });
    RUNTIME.clone()
}

/// What an operator of DataFusion runs in. It has no functions by name, which our plans do not look up.
pub(super) fn task_context(config: SessionConfig) -> Arc<TaskContext> {
    task_context_in(runtime(), config)
}

/// The same for an operator whose memory its caller has reserved.
pub(super) fn uncounted_task_context(config: SessionConfig) -> Arc<TaskContext> {
    static UNBOUNDED: LazyLock<Arc<RuntimeEnv>> = LazyLock::new(Arc::default);
    task_context_in(UNBOUNDED.clone(), config)
}

fn task_context_in(runtime: Arc<RuntimeEnv>, config: SessionConfig) -> Arc<TaskContext> {
    let (scalar, higher_order, aggregate, window) =
        (HashMap::new(), HashMap::new(), HashMap::new(), HashMap::new());
    Arc::new(TaskContext::new(
        None,
        String::new(),
        config,
        scalar,
        higher_order,
        aggregate,
        window,
        runtime,
    ))
}

/// Bytes of rows that are kept now.
pub fn kept_bytes() -> usize {
    runtime().memory_pool.reserved()
}

/// So much is not worth the others' notice.
const UNCOUNTED_BYTES: usize = 4 << 10;

/// Counts the rows that one statement keeps; given back when it is dropped.
#[derive(Default)]
pub struct Kept {
    bytes: AtomicUsize,
    reserved: OnceLock<MemoryReservation>,
}

impl Kept {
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
        match self.reserved.get() {
            None if wanted == 0 => {}
            Some(reserved) if wanted <= reserved.size() => {
                let less = reserved.size() - wanted;
                reserved.shrink(less);
                KEPT_BYTES.fetch_sub(less, Ordering::Relaxed);
            }
            reserved => self.reserve(wanted - reserved.map_or(0, MemoryReservation::size))?,
        }
        *self.bytes.get_mut() = bytes;
        Ok(())
    }

    fn reserve(&self, more: usize) -> SqlResult<()> {
        let register = || MemoryConsumer::new("rows").register(&runtime().memory_pool);
        let reserved = self.reserved.get_or_init(register);
        match KEPT_BYTES.load(Ordering::Relaxed) + more <= budget() / GUARANTEED_SHARE {
            true => reserved.grow(more),
            false => reserved.try_grow(more).map_err(into_sql)?,
        }
        KEPT_BYTES.fetch_add(more, Ordering::Relaxed);
        Ok(())
    }

    pub fn counted(&self) -> usize {
        self.bytes.load(Ordering::Relaxed)
    }

    /// What was counted so far is kept no more.
    pub fn give_back(&self) {
        self.bytes.store(0, Ordering::Relaxed);
        if let Some(reserved) = self.reserved.get() {
            KEPT_BYTES.fetch_sub(reserved.free(), Ordering::Relaxed);
        }
    }
}

impl Drop for Kept {
    fn drop(&mut self) {
        self.give_back();
    }
}

/// Counts the values that expressions compute for one batch or page of rows, which no operator keeps yet. They have a
/// budget of their own, of the same size: a sort that has filled the other one spills only when the next batch comes.
#[derive(Default)]
pub struct Computed {
    unreserved: usize,
    reserved: Option<MemoryReservation>,
}

impl Computed {
    /// Bytes that are reserved at a time; most batches stay below.
    const STEP_BYTES: usize = 1 << 20;

    /// # Errors
    /// 53200 if the statements of this node are computing too much at once.
    pub fn bytes(&mut self, bytes: usize) -> SqlResult<()> {
        static POOL: LazyLock<Arc<dyn MemoryPool>> = LazyLock::new(|| Arc::new(Pool::default()));
        self.unreserved += bytes;
        if self.unreserved < Self::STEP_BYTES {
            return Ok(());
        }
        let register = || MemoryConsumer::new("computed values").register(&POOL);
        let reserved = self.reserved.get_or_insert_with(register);
        reserved.try_grow(std::mem::take(&mut self.unreserved)).map_err(into_sql)
    }
}

pub fn row_bytes(row: &[Datum]) -> usize {
    size_of::<Row>() + row.iter().map(Datum::size_bytes).sum::<usize>()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_are_counted_until_they_are_let_go() {
        let row = vec![Datum::bytea(vec![0; 1 << 20])];
        let rows = vec![row; QUERY_BYTES_DEFAULT >> 20];
        let error = Kept::new().rows_once(&rows).unwrap_err();
        assert_eq!(error.sqlstate, "53200");
        let kept = Kept::new();
        kept.rows_once(&rows[..10]).unwrap();
        let counted = kept.reserved.get().map_or(0, MemoryReservation::size);
        assert!(counted > 10 << 20, "{counted} bytes");
        drop(kept);
        Kept::new().rows_once(&rows[..rows.len() / 2]).unwrap();
    }
}
