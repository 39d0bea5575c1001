//! Everything that a run does on purpose, as data: the cluster, the faults, and each client's operations.
//!
//! A seed gives a schedule. A schedule can be shrunk and stored, and run with any seed, which then chooses only the delays and the
//! nodes' own random numbers. Times count from the start of the load.

use crate::dice::Dice;
use crate::edges::EdgePlan;
use crate::faults::{self, Fault};
use crate::standby::StandbyPlan;
use crate::workloads::Mix;
use crate::workloads::drills::Drill;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use std::collections::BTreeMap;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Schedule {
    pub cluster: ClusterPlan,
    /// Each workload's configuration, by its name.
    pub workloads: BTreeMap<String, Value>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub standby: Option<StandbyPlan>,
    pub faults: Vec<TimedFault>,
    pub clients: Vec<Client>,
    #[serde(default)]
    pub drills: Vec<Drill>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(default)]
pub struct ClusterPlan {
    /// The founders.
    pub nodes: usize,
    /// Machines take turns in so many zones.
    pub zones: usize,
    pub edges: EdgePlan,
    pub starts_on_previous_release: bool,
    /// The oracle moves away before the load. Otherwise one node leads all ranges for the first seconds.
    pub moves_oracle: bool,
    /// One way.
    pub latency_ms: u64,
    pub jitter_ms: u64,
    /// The mean time of a sync.
    pub sync_ms: u64,
    /// How far a monotonic clock's rate may be off, in millionths.
    pub drift_ppm_max: u64,
    pub log_entries_max: u64,
    pub row_cache_bytes: usize,
    /// Engines report sizes so many times too large, so that ranges split.
    pub size_factor: u64,
    pub shrunk_limits: Vec<Limit>,
    /// For ALTER SYSTEM.
    pub settings: BTreeMap<String, String>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TimedFault {
    pub at_ms: u64,
    /// From `at_ms` on it waits for this, for a few seconds at most.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cue: Option<Cue>,
    pub lasts_ms: u64,
    pub fault: Fault,
}

/// A moment that a fault at a random time would rarely meet.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Cue {
    /// A client leaves its transaction open for seconds. The fault ends before the client goes on.
    LongHold,
    /// Some node reaches a probe.
    Probe(CodeProbe),
}

/// What happens to the packets of one machine, or of all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Noise {
    pub machine: Option<usize>,
    pub services: Services,
    pub loss_percent: u64,
    pub double_percent: u64,
    pub delay_percent: u64,
    pub delay_ms_max: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Services {
    #[default]
    All,
    /// Leaders stay while their requests are late.
    AllButRaft,
    Only(String),
}

impl Services {
    pub fn include(&self, service: &str) -> bool {
        match self {
            Self::All => true,
            Self::AllButRaft => service != replication::RAFT_SERVICE,
            Self::Only(only) => service == only,
        }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Client {
    pub workload: String,
    /// It uses the extended protocol, and keeps its statements.
    pub prepares: bool,
    /// Then its steps' machines do not matter.
    #[serde(default)]
    pub uses_proxy: bool,
    /// The edge node that it uses, in place of its steps' machines.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub edge: Option<usize>,
    /// One after the other. A client that has fallen behind skips some.
    pub steps: Vec<Step>,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Step {
    pub at_ms: u64,
    pub machine: usize,
    pub operation: Value,
}

impl Schedule {
    pub fn from_seed(seed: u64) -> Self {
        let dice = Dice::new(seed);
        let duration_ms = dice.fork("duration").within(5000..=15_000);
        let mut cluster = ClusterPlan::choose(&mut dice.fork("cluster"));
        let mut mix = Mix::choose(&dice.fork("workloads"), &mut cluster, duration_ms);
        mix.add_edges(&mut dice.fork("edges"), &mut cluster, duration_ms);
        let mut faults =
            faults::choose(&mut dice.fork("faults"), &cluster, &mix.wishes, duration_ms);
        faults::edges::add(&mut dice.fork("edge faults"), &cluster, duration_ms, &mut faults);
        let drills = Drill::choose(&mut dice.fork("drills"));
        // `uptime` promises no error only while no other reader meets its clients' rows.
        let standby = StandbyPlan::choose(&mut dice.fork("standby cluster"), duration_ms)
            .filter(|_| !cluster.starts_on_previous_release && !mix.wishes.keeps_majority)
            // It would inherit placement rules that none of its nodes meets.
            .filter(|_| cluster.edges.nodes == 0);
        Self { cluster, workloads: mix.configs, standby, faults, clients: mix.clients, drills }
    }

    /// Three nodes without faults, and so many clients that never pause. It measures the simulator's speed.
    pub fn busy(clients: usize) -> Self {
        let (cluster, mix) = (ClusterPlan::default(), Mix::busy(clients));
        Self {
            cluster,
            workloads: mix.configs,
            standby: None,
            faults: Vec::new(),
            clients: mix.clients,
            drills: Vec::new(),
        }
    }

    pub fn has_fault(&self, is_it: impl Fn(&Fault) -> bool) -> bool {
        self.faults.iter().any(|timed| is_it(&timed.fault))
    }

    /// A standby counts as the workload `standby`.
    pub fn has_workload(&self, name: &str) -> bool {
        self.workloads.contains_key(name) || (name == "standby" && self.standby.is_some())
    }

    pub fn step_count(&self) -> usize {
        self.clients.iter().map(|client| client.steps.len()).sum()
    }
}

impl Default for ClusterPlan {
    /// Three nodes on a local network. Its settings let the cluster settle within the run.
    fn default() -> Self {
        let settings = [
            ("executor", "row"),
            ("statement_timeout", "12s"),
            ("dead_node_timeout", "15s"),
            ("gc_retention", "10s"),
            ("backup_gc_wait_max", "20s"),
        ];
        Self {
            nodes: 3,
            zones: 1,
            edges: EdgePlan::default(),
            starts_on_previous_release: false,
            moves_oracle: false,
            latency_ms: 1,
            jitter_ms: 1,
            sync_ms: 1,
            drift_ppm_max: 0,
            log_entries_max: replication::Tuning::default().log_entries_max,
            row_cache_bytes: storage::ROW_CACHE_BYTES_DEFAULT,
            size_factor: 1,
            shrunk_limits: Vec::new(),
            settings: settings.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        }
    }
}

/// Settings that a seed may change, each with its unusual values.
const SETTINGS: &[(&str, &[&str])] = &[
    ("gc_retention", &["0", "1s", "3s"]),
    ("dead_node_timeout", &["2s", "5s"]),
    ("range_merge_delay", &["1s", "3s"]),
    ("range_size_max", &["1MB"]),
    ("range_requests_max", &["20", "100"]),
    ("range_check_interval", &["5s"]),
    ("transaction_memory", &["64kB"]),
    ("lock_timeout", &["300ms", "2s"]),
    ("statement_timeout", &["500ms", "3s"]),
    ("unavailable_timeout", &["300ms", "5s"]),
    ("strong_reads", &["quorum"]),
    ("handoff_copies", &["0", "2"]),
    ("snapshot_bytes_per_second", &["64kB"]),
];

impl ClusterPlan {
    fn choose(dice: &mut Dice) -> Self {
        let usual = Self::default();
        let (mut settings, shrunk_percent) = (usual.settings, dice.pick(&[0, 25, 70]));
        for (name, values) in SETTINGS {
            if dice.chance(25) {
                settings.insert((*name).to_owned(), dice.pick(values).to_owned());
            }
        }
        let starts_on_previous_release = dice.chance(15);
        if dice.chance(35) {
            settings.insert("locking".to_owned(), "optimistic".to_owned());
        }
        if dice.chance(15) {
            settings.insert("leader_localities".to_owned(), "zone=z0".to_owned());
        }
        Self {
            nodes: dice.pick(&[1, 3, 3, 3, 3, 3, 3, 3, 4, 4, 5]),
            zones: dice.pick(&[1, 1, 2, 3]),
            edges: usual.edges,
            starts_on_previous_release,
            moves_oracle: dice.chance(70),
            latency_ms: dice.pick(&[1, 1, 1, 1, 1, 2, 5, 15]),
            jitter_ms: dice.pick(&[0, 1, 1, 3, 10]),
            sync_ms: dice.pick(&[0, 1, 1, 1, 3, 10]),
            // A leader trusts four fifths of its lease, so two clocks may differ by a fifth.
            drift_ppm_max: dice.pick(&[0, 100, 10_000, 90_000]),
            log_entries_max: dice.pick(&[usual.log_entries_max, 400, 40]),
            row_cache_bytes: dice.pick(&[usual.row_cache_bytes, 32 << 10]),
            size_factor: dice.pick(&[1, 1, 10]),
            shrunk_limits: Limit::ALL
                .iter()
                .copied()
                .filter(|_| dice.chance(shrunk_percent))
                .collect(),
            settings,
        }
    }

    /// `None` unless the seed gives that setting a time.
    pub fn duration_ms(&self, setting: &str) -> Option<u64> {
        let value = self.settings.get(setting)?.strip_suffix('s')?;
        let (number, unit_ms) = value.strip_suffix('m').map_or((value, 1000), |number| (number, 1));
        Some(number.parse::<u64>().ok()? * unit_ms)
    }

    pub fn locality_of(&self, machine: usize) -> String {
        format!("zone=z{}", machine % self.zones)
    }
}
