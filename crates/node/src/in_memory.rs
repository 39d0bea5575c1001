//! A node without a disk or a port, for tests that run whole nodes in one process.

use crate::{Config, NoHost, Node, Parts, Runtime};
use cluster::MemoryNetwork;
use core_domain::{Randomness, SystemClock};
use std::sync::Arc;
use storage::{CachedEngine, CrashEngine};
use tokio::runtime::Builder;

const WORKERS: usize = 2;

impl Node {
    /// Starts a node at `address` of `network`, on an empty engine in memory. `adjust` may replace or wrap the parts first.
    /// An address with a numeric host needs no resolver.
    ///
    /// # Errors
    /// Those of [`Runtime::new`] and [`Node::start`].
    pub async fn start_in_memory(
        network: &Arc<MemoryNetwork>,
        address: &str,
        randomness: Randomness,
        config: Config,
        adjust: impl FnOnce(&mut Parts),
    ) -> anyhow::Result<Self> {
        let runtime =
            Runtime::new(Builder::new_multi_thread().worker_threads(WORKERS), randomness)?;
        let mut parts = Parts {
            transport: network.node_on(address, runtime.handle()),
            engine: Arc::new(CachedEngine::new(CrashEngine::new())),
            clock: Arc::new(SystemClock::default()),
            host: Arc::new(NoHost),
        };
        adjust(&mut parts);
        Self::start(runtime, parts, config).await
    }
}
