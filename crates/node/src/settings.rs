//! Brings the node's settings to the components that obey them, and keeps the cluster's on this node's disk.

use crate::config::Host;
use crate::identity;
use core_domain::Live;
use core_domain::blocking::spawn_blocking;
use placement::{GcTuning, PlacementTuning};
use query::SendTuning;
use settings::system::{NodeSettings, SystemSettings};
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
    host: Arc<dyn Host>,
}

impl Knobs {
    pub fn new(node: &NodeSettings, host: Arc<dyn Host>) -> Self {
        let disk = host.clone();
        let disk_free = move || {
            let space = disk.disk_space()?;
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
            host,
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
            let saving =
                spawn_blocking(move || identity::save_settings(&*engine, current.cluster()));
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
        self.host.require_encryption(settings.requires_encryption());
        if let Err(error) = self.host.set_log_filter(settings.text("log_filter")) {
            tracing::warn!(error, "failed to change the log filter");
        }
    }
}
