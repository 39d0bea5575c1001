//! What DataFusion's operators run in: the node's memory budget and its spill files.

use crate::spill;
use datafusion_common::DataFusionError;
use datafusion_common_runtime::{JoinSetTracer, set_join_set_tracer};
use datafusion_execution::TaskContext;
use datafusion_execution::config::SessionConfig;
use datafusion_execution::disk_manager::DiskManagerBuilder;
use datafusion_execution::memory_pool::{MemoryLimit, MemoryPool, MemoryReservation};
use datafusion_execution::runtime_env::{RuntimeEnv, RuntimeEnvBuilder};
use futures::future::BoxFuture;
use sql_base::memory::{StatementMemory, kept_bytes};
use sql_base::resources::accounted;
use std::any::Any;
use std::collections::HashMap;
use std::fmt;
use std::sync::{Arc, LazyLock};

/// Spill files that one sort or aggregate has open while it merges; more runs are merged in several passes.
pub(crate) const SPILL_FILES_OPEN_MAX: usize = 16;

/// How the names begin under which DataFusion's sorts reserve memory for their rows.
pub(crate) const SORT_CONSUMER: &str = "ExternalSorter[";

/// A sort that holds one part in so many of the budget has enough rows to spill.
const LARGE_SORT_SHARE: usize = 16;

/// What the running statement's operators run in.
pub fn runtime() -> Arc<RuntimeEnv> {
    static RUNTIME: LazyLock<Arc<RuntimeEnv>> = LazyLock::new(|| {
        // It fails only if it has been called before.
        let _ = set_join_set_tracer(&ChargedTasks);
        let disk = DiskManagerBuilder::default().with_mode(spill::disk_mode());
        RuntimeEnvBuilder::new()
            .with_disk_manager_builder(disk.with_max_spill_merge_fan_in(SPILL_FILES_OPEN_MAX))
            .build_arc()
            .expect("a runtime without directories, object stores and caches needs nothing")
    });
    let memory_pool = Arc::new(Pool(StatementMemory::current()));
    Arc::new(RuntimeEnv { memory_pool, ..RuntimeEnv::clone(&RUNTIME) })
}

/// Charges the tasks that DataFusion spawns, such as those of a sort, to the statement that they work for.
struct ChargedTasks;

type Output = Box<dyn Any + Send>;

impl JoinSetTracer for ChargedTasks {
    fn trace_future(&self, task: BoxFuture<'static, Output>) -> BoxFuture<'static, Output> {
        Box::pin(accounted(task))
    }

    fn trace_block(
        &self,
        work: Box<dyn FnOnce() -> Output + Send>,
    ) -> Box<dyn FnOnce() -> Output + Send> {
        work
    }
}

/// What an operator of DataFusion runs in. It has no functions by name, which our plans do not look up.
pub(crate) fn task_context(config: SessionConfig) -> Arc<TaskContext> {
    task_context_in(runtime(), config)
}

/// The same for an operator whose memory its caller has reserved.
pub(crate) fn uncounted_task_context(config: SessionConfig) -> Arc<TaskContext> {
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

/// `query_memory` as the operators of one statement see it.
struct Pool(StatementMemory);

impl MemoryPool for Pool {
    fn name(&self) -> &str {
        "query_memory"
    }

    fn grow(&self, _: &MemoryReservation, additional: usize) {
        self.0.grow(additional);
    }

    fn shrink(&self, _: &MemoryReservation, shrink: usize) {
        self.0.shrink(shrink);
    }

    fn try_grow(
        &self,
        reservation: &MemoryReservation,
        additional: usize,
    ) -> Result<(), DataFusionError> {
        // A large sort spills early. A GROUP BY below it needs the rest to merge its own spill files.
        let is_large_sort = reservation.size() > self.0.budget() / LARGE_SORT_SHARE
            && reservation.consumer().name().starts_with(SORT_CONSUMER);
        self.0
            .try_grow(additional, is_large_sort)
            .map_err(|refusal| DataFusionError::ResourcesExhausted(refusal.to_string()))
    }

    fn reserved(&self) -> usize {
        kept_bytes()
    }

    fn memory_limit(&self) -> MemoryLimit {
        MemoryLimit::Finite(self.0.budget())
    }
}

impl fmt::Debug for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl fmt::Display for Pool {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}
