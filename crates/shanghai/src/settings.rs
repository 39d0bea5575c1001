//! Brings the node's settings to the components that obey them, and keeps the cluster's on this node's disk.

use crate::budget::Budget;
use crate::config::Config;
use crate::identity;
use admin::logging::LogFilter;
use anyhow::Result;
use core_domain::Live;
use placement::{GcTuning, PlacementTuning};
use query::SendTuning;
use sql::settings::system::{NodeSettings, SystemSettings};
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use storage::Engine;
use tokio::sync::watch;

/// What the node's components read.
#[derive(Clone)]
pub struct Knobs {
    pub sending: SendTuning,
    pub garbage: GcTuning,
    pub placement: PlacementTuning,
    pub snapshot_bytes_per_second: Live<u64>,
    pub phi_threshold: Live<f64>,
    pub log_delay_max: Live<Duration>,
    pub apply_backlog_max: Live<u64>,
    pub memory_free_min: Live<f64>,
    pub stalled_share_max: Live<f64>,
    pub write_throttle_threshold: Live<f64>,
    log_filter: LogFilter,
}

/// With the cluster's settings as they were last seen, so that a node which starts cut off has them.
///
/// # Errors
/// Of the disk.
pub fn at_start(config: &Config, budget: &Budget, engine: &dyn Engine) -> Result<NodeSettings> {
    Ok(NodeSettings {
        flags: config.settings.clone(),
        defaults: vec![
            ("max_connections", budget.descriptors.clients.to_string()),
            ("cache_memory", (budget.memory.block_cache >> 10).to_string()),
        ],
        limits: vec![("max_connections", budget.descriptors.clients_max as u64)],
        saved: identity::load_settings(engine)?,
    })
}

impl Knobs {
    pub fn new(node: &NodeSettings, log_filter: LogFilter, data_dir: PathBuf) -> Self {
        let disk_free = move || {
            let space = storage::space_of(&data_dir)?;
            Some(space.available as f64 / (space.used + space.available).max(1) as f64)
        };
        let knobs = Self {
            sending: SendTuning::default(),
            garbage: GcTuning::default(),
            placement: PlacementTuning {
                rules: Live::default(),
                dead_node_timeout: Live::default(),
                rebalances: Live::default(),
                disk_free_min: Live::default(),
                disk_free: Arc::new(disk_free),
            },
            snapshot_bytes_per_second: Live::default(),
            phi_threshold: Live::default(),
            log_delay_max: Live::default(),
            apply_backlog_max: Live::default(),
            memory_free_min: Live::default(),
            stalled_share_max: Live::default(),
            write_throttle_threshold: Live::default(),
            log_filter,
        };
        knobs.set(&SystemSettings::new(node, node.saved.clone()));
        knobs
    }

    /// Follows the settings until their server is gone.
    pub async fn follow(
        self,
        mut settings: watch::Receiver<Arc<SystemSettings>>,
        engine: Arc<dyn Engine>,
    ) {
        while settings.changed().await.is_ok() {
            let (current, engine) = (settings.borrow_and_update().clone(), engine.clone());
            self.set(&current);
            engine.resize_block_cache(current.number::<usize>("cache_memory") << 10);
            let saving = tokio::task::spawn_blocking(move || {
                identity::save_settings(&*engine, current.cluster())
            });
            if let Ok(Err(error)) = saving.await {
                tracing::warn!(
                    "failed to save the cluster's settings for this node's next start: {error:#}"
                );
            }
        }
    }

    fn set(&self, settings: &SystemSettings) {
        self.sending.unavailable_timeout.set(settings.duration("unavailable_timeout"));
        self.sending.range_bytes_max.set(settings.number("range_size_max"));
        self.sending.split_requests.set(settings.number("range_requests_max"));
        self.sending.merge_delay.set(settings.duration("range_merge_delay"));
        self.garbage.retention.set(settings.duration("gc_retention"));
        self.garbage.hold_max.set(settings.duration("backup_gc_wait_max"));
        self.placement.dead_node_timeout.set(settings.duration("dead_node_timeout"));
        self.placement.rebalances.set(settings.text("rebalance_replicas") == "on");
        self.placement.disk_free_min.set(settings.number("health_disk_free_min"));
        self.snapshot_bytes_per_second.set(settings.number("snapshot_bytes_per_second"));
        self.write_throttle_threshold.set(settings.number("write_throttle_threshold"));
        self.phi_threshold.set(settings.number("phi_threshold"));
        self.log_delay_max.set(settings.duration("probe_log_delay_max"));
        self.apply_backlog_max.set(settings.number("probe_apply_backlog_max"));
        self.memory_free_min.set(settings.number("probe_memory_free_min"));
        self.stalled_share_max.set(settings.number("probe_stalled_share_max"));
        if let Err(error) = self.log_filter.set(settings.text("log_filter")) {
            tracing::warn!(error, "failed to change the log filter");
        }
    }
}
