//! The metrics of `/metrics` that the history keeps, each summed over its labels.

use prometheus::proto::{MetricFamily, MetricType};

/// Samples are stored by position, so add new ones at the end.
#[rustfmt::skip]
pub(super) const READINGS: &[Reading] = &[
    Reading::new("cpu_cores", Kind::Rate, "shanghai_cpu_seconds_total"),
    Reading::new("resident_bytes", Kind::Level, "process_resident_memory_bytes"),
    Reading::new("block_cache_bytes", Kind::Level, "shanghai_storage_block_cache_bytes"),
    Reading::new("column_cache_bytes", Kind::Level, "shanghai_column_cache_bytes"),
    Reading::new("query_bytes", Kind::Level, "shanghai_query_bytes"),
    Reading::new("disk_available_bytes", Kind::Level, "shanghai_disk_available_bytes"),
    Reading::new("table_file_bytes", Kind::Level, "shanghai_storage_sst_bytes"),
    Reading::new("fsync_ms", Kind::MeanMs, "shanghai_log_fsync_duration_seconds"),
    Reading::new("compacted_bytes", Kind::Rate, "shanghai_storage_compaction_written_bytes_total"),
    Reading::new("pending_compaction_bytes", Kind::Level, "shanghai_storage_pending_compaction_bytes"),
    Reading::new("stalled_writes", Kind::Rate, "shanghai_storage_write_stall_seconds_total"),
    Reading::new("throttled_writes", Kind::Rate, "shanghai_write_throttle_wait_duration_seconds"),
    Reading::new("queued_work", Kind::Rate, "shanghai_admission_wait_duration_seconds"),
    Reading::new("scheduling_delay_ms", Kind::MeanMs, "shanghai_scheduling_delay_seconds"),
    Reading::new("row_lock_waits", Kind::Rate, "shanghai_lock_wait_duration_seconds"),
    Reading::new("table_lock_waits", Kind::Rate, "shanghai_table_lock_wait_duration_seconds"),
    Reading::new("sessions", Kind::Level, "shanghai_sessions"),
    Reading::new("replicas", Kind::Level, "shanghai_ranges"),
    Reading::new("leaders", Kind::Level, "shanghai_ranges_led"),
];

pub(super) struct Reading {
    /// Its column in the API.
    pub name: &'static str,
    kind: Kind,
    metric: &'static str,
}

#[derive(PartialEq)]
enum Kind {
    /// A gauge at the end of the interval.
    Level,
    /// The growth per second of a counter, or of a histogram's sum.
    Rate,
    /// The mean of a histogram's new observations.
    MeanMs,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Raw {
    value: f64,
    observations: u64,
}

impl Reading {
    const fn new(name: &'static str, kind: Kind, metric: &'static str) -> Self {
        Self { name, kind, metric }
    }

    /// Whether its sum over several nodes means something.
    pub fn is_additive(&self) -> bool {
        self.kind != Kind::MeanMs
    }

    pub fn raw(&self, families: &[MetricFamily]) -> Option<Raw> {
        let (family, mut raw) =
            (families.iter().find(|family| family.name() == self.metric)?, Raw::default());
        for metric in family.get_metric() {
            raw.observations += metric.get_histogram().get_sample_count();
            raw.value += match family.get_field_type() {
                MetricType::COUNTER => metric.get_counter().get_value(),
                MetricType::HISTOGRAM => metric.get_histogram().get_sample_sum(),
                _ => metric.get_gauge().get_value(),
            };
        }
        Some(raw)
    }

    pub fn between(&self, before: Raw, now: Raw, seconds: f32) -> Option<f32> {
        let growth = (now.value - before.value).max(0.0) as f32;
        let observations = now.observations.saturating_sub(before.observations);
        match self.kind {
            Kind::Level => Some(now.value as f32),
            Kind::Rate => Some(growth / seconds),
            Kind::MeanMs => (observations > 0).then(|| 1000.0 * growth / observations as f32),
        }
    }
}
