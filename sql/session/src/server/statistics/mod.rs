//! Keeps this node's statistics up to date.
//!
//! ```text
//! store.rs      writes statistics, loads those of other nodes, and deletes those of dropped tables
//! automatic.rs  analyzes tables in the background, within a share of the processor
//! ```
//!
//! The tasks here use plain key-value transactions: they are no sessions and lock no tables or rows.
//! They sleep until a commit, an event or a statement wakes them, so an idle node does no work.

mod automatic;
mod store;

use super::catalog_cache::CatalogCache;
use core_domain::services::Service;
use core_domain::{DomainEvent, EventBus, KvStore, SeenEvent};
use executor::statistics::Statistics;
use executor::statistics::activity::Priority;
use sql_base::cpu::supervised;
use std::sync::Arc;
use tokio::runtime::Handle;
use tokio::sync::watch;
use tokio::task::JoinSet;

pub struct StatisticsService {
    kv: Arc<dyn KvStore>,
    catalog: Arc<CatalogCache>,
    events: Arc<dyn EventBus>,
    cache: Arc<Statistics>,
    /// Whether the cache has had all stored statistics. Until then, every table seems to lack them.
    is_loaded: watch::Sender<bool>,
}

impl StatisticsService {
    pub fn new(
        kv: Arc<dyn KvStore>,
        catalog: Arc<CatalogCache>,
        events: Arc<dyn EventBus>,
        cache: Arc<Statistics>,
    ) -> Arc<Self> {
        Arc::new(Self { kv, catalog, events, cache, is_loaded: watch::Sender::new(false) })
    }

    /// Starts the background tasks, if there is a runtime. They end when the result is dropped.
    pub fn start(self: &Arc<Self>) -> JoinSet<()> {
        let mut tasks = JoinSet::new();
        if Handle::try_current().is_err() {
            return tasks;
        }
        let cache = self.cache.clone();
        self.events.subscribe(Arc::new(move |seen: &SeenEvent| {
            // A node that changes state may be this one's peer after a partition, in which events were lost.
            if matches!(seen.event, DomainEvent::Analyzed | DomainEvent::NodeStateChanged { .. }) {
                cache.reload.notify_one();
            }
        }));
        tasks.spawn(Service::Statistics.task(|tracker| self.clone().follow_store(tracker)));
        // The centre analyzes the tables of an edge node.
        if self.kv.edge().is_some() {
            return tasks;
        }
        for priority in [Priority::Urgent, Priority::Routine] {
            tasks
                .spawn(Service::Statistics.task(|tracker| {
                    supervised(self.clone().analyze_due_tables(priority, tracker))
                }));
        }
        tasks
    }
}
