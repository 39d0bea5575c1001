//! The timeouts and limits of a node's Raft groups.

use crate::error::{ReplicationError, Result};
use core_domain::{Live, RangeId};
use std::time::Duration;

/// Times and limits. Simulation shrinks them.
#[derive(Clone, Debug)]
pub struct Tuning {
    pub heartbeat_interval: Duration,
    pub election_timeout_min: Duration,
    /// Also the longest lease: at most one second (rule 11). The shortest is two heartbeat intervals.
    pub election_timeout_max: Duration,
    /// After that, the outcome of a proposal is unknown.
    pub propose_timeout: Duration,
    /// A log that holds more is purged, up to a quarter that stays for slow followers.
    pub log_bytes_max: u64,
    pub log_entries_max: u64,
    pub housekeeping_interval: Duration,
    /// How long a new replica may take to catch up before the attempt is given up.
    pub catch_up_timeout: Duration,
    /// A follower that has applied nothing for so long, and does not rest, asks whether it still belongs to its range.
    pub doubt_after: Duration,
    /// Replicas that lost writes before this start go on with the longest log that is left, even if
    /// too few others are intact to vouch for it (`rebuild.rs`).
    pub accept_data_loss: bool,
    /// The founders start together on one machine, so a first campaign without an answer can be repeated at once.
    pub are_founders_near: bool,
    /// Of all snapshots that this node sends. Zero is no limit.
    pub snapshot_bytes_per_second: Live<u64>,
}

impl Default for Tuning {
    fn default() -> Self {
        Self {
            heartbeat_interval: Duration::from_millis(150),
            election_timeout_min: Duration::from_millis(600),
            election_timeout_max: Duration::from_millis(1000),
            propose_timeout: Duration::from_secs(10),
            log_bytes_max: 64 << 20,
            log_entries_max: 50_000,
            housekeeping_interval: Duration::from_secs(1),
            catch_up_timeout: Duration::from_secs(60),
            doubt_after: Duration::from_secs(15),
            accept_data_loss: false,
            are_founders_near: false,
            snapshot_bytes_per_second: Live::default(),
        }
    }
}

impl Tuning {
    pub(crate) fn raft_config(&self, range: RangeId) -> Result<openraft::Config> {
        let config = openraft::Config {
            cluster_name: range.to_string(),
            heartbeat_interval: self.heartbeat_interval.as_millis() as u64,
            election_timeout_min: self.election_timeout_min.as_millis() as u64,
            election_timeout_max: self.election_timeout_max.as_millis() as u64,
            install_snapshot_timeout: 600_000,
            max_payload_entries: 1024,
            snapshot_policy: openraft::SnapshotPolicy::Never,
            // Housekeeping purges, by bytes.
            max_in_snapshot_log_to_keep: u64::MAX,
            purge_batch_size: 256,
            removed_leader_step_down: openraft::StepDownPolicy::Never,
            enable_pre_vote: Some(true),
            // `Pulse` does that.
            quorum_loss_probe_interval: None,
            // A restart always begins a new term: what leaders keep in memory is gone.
            enable_leader_restore: Some(false),
            // The leader sends a follower again what it has lost; `rebuild.rs` keeps that safe.
            allow_log_reversion: Some(true),
            ..openraft::Config::default()
        };
        config.validate().map_err(|error| ReplicationError::Refused(error.to_string()))
    }
}

#[cfg(test)]
mod tests {
    use crate::raft_runtime::TIMEOUT_FACTOR;

    #[test]
    fn one_lost_answer_to_a_heartbeat_causes_no_election() {
        let tuning = super::Tuning::default();
        assert!(tuning.heartbeat_interval * TIMEOUT_FACTOR < tuning.election_timeout_min);
    }
}
