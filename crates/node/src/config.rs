//! What a node is built from: the parts that touch the outside world, and plain values.

use cluster::{Probe, Transport};
use core_domain::record::FORMAT;
use core_domain::{Clock, Live, Locality};
use replication::Tuning;
use settings::system::NodeSettings;
use sql::{Bucket, QUERY_BYTES_DEFAULT, SpillSpace, TRANSACTION_BYTES_DEFAULT, TraceSink};
use std::io;
use std::sync::Arc;
use storage::{Engine, Space};

/// The spawner and the source of randomness are the node's [`Runtime`](crate::Runtime).
pub struct Parts {
    /// It must run handlers on the node's runtime. Its local address is the one that the node advertises.
    pub transport: Arc<dyn Transport>,
    /// Normally a [`storage::CachedEngine`].
    pub engine: Arc<dyn Engine>,
    /// For the timestamp oracle, the leaders, gossip and events. Timers and Raft's leases use the runtime's clock.
    pub clock: Arc<dyn Clock>,
    pub host: Arc<dyn Host>,
}

/// The process and the machine around a node.
pub trait Host: Send + Sync + 'static {
    /// Of the disk that holds the engine. `None` if it is unknown.
    fn disk_space(&self) -> Option<Space>;

    /// Prepares the place for queries' temporary files. `None`: the system's temporary directory.
    fn prepare_spill_space(&self) -> Option<SpillSpace>;

    /// Starts the probes that tell whether the machine is fit to lead ranges. The arguments are the settings
    /// `probe_memory_free_min` and `probe_stalled_share_max`.
    ///
    /// # Errors
    /// A probe cannot start.
    fn start_probes(
        &self,
        memory_free_min: Live<f64>,
        stalled_share_max: Live<f64>,
    ) -> io::Result<Vec<Box<dyn Probe>>>;

    /// Applies the setting `log_filter`.
    ///
    /// # Errors
    /// The filter does not parse.
    fn set_log_filter(&self, filter: &str) -> Result<(), String>;

    /// The store behind every `s3:` URL. `None`: the server that the environment names.
    fn bucket(&self) -> Option<Bucket> {
        None
    }

    /// How subscriptions reach their publishers. `None`: through the operating system.
    fn dialer(&self) -> Option<sql::Dialer> {
        None
    }
    /// The keys of backups. `None` without encryption.
    fn keys(&self) -> Option<sql::Keys> {
        None
    }

    /// Whether the engine's new files get a key.
    fn encrypts(&self) -> bool {
        self.keys().is_some_and(|keys| keys.encrypts())
    }

    /// Applies the setting `require_encryption` to later changes of the keys.
    fn require_encryption(&self, _is_required: bool) {}

    /// Which encryption keys the engine's files need. Blocks on the disk.
    fn key_usage(&self) -> Vec<sql::KeyUsage> {
        Vec::new()
    }

    /// Kills the node, because an older copy of it is running.
    fn kill_node(&self);
}

/// The host of a node that shares its process with others, and has no disk.
pub struct NoHost;

impl Host for NoHost {
    fn disk_space(&self) -> Option<Space> {
        None
    }

    fn prepare_spill_space(&self) -> Option<SpillSpace> {
        None
    }

    fn start_probes(&self, _: Live<f64>, _: Live<f64>) -> io::Result<Vec<Box<dyn Probe>>> {
        Ok(Vec::new())
    }

    fn set_log_filter(&self, _: &str) -> Result<(), String> {
        Ok(())
    }

    fn kill_node(&self) {
        panic!("two nodes were started on copies of one engine");
    }
}

/// The default is a node that founds a cluster alone.
#[derive(Clone)]
pub struct Config {
    /// `HOST:PORT` of the founders, or of members of an existing cluster. A host name is resolved by the operating system.
    pub join: Vec<String>,
    /// No cluster is founded until `join` stands for so many addresses.
    pub expect_nodes: usize,
    pub locality: Locality,
    /// The node keeps a copy of some tables instead of replicas, and dials only `join`. Its first start decides that for good.
    pub is_edge: bool,
    /// Where clients reach this node. The node only publishes these two.
    pub sql_address: String,
    pub http_address: String,
    /// The superuser's first password, or why it could not be read. That error stops only a node that is not a member yet.
    pub initial_password: Option<Result<String, String>>,
    /// Whether clients must give passwords. `None`: they must if this node or its cluster has an initial password.
    pub requires_passwords: Option<bool>,
    /// The transport authenticates other nodes.
    pub has_credentials: bool,
    /// Admit unauthenticated nodes although clients need passwords.
    pub is_insecure: bool,
    pub accept_data_loss: bool,
    /// The newest cluster version that this node accepts.
    pub binary_version: u32,
    /// Its `saved` settings are replaced by those in the engine.
    pub settings: NodeSettings,
    /// The default of `query_memory`, which the nodes of a process share.
    pub query_bytes_max: usize,
    /// The default of `transaction_memory`.
    pub transaction_bytes_max: usize,
    pub traces: Option<TraceSink>,
    /// `accept_data_loss` and the node's settings replace the fields that they have too.
    pub raft: Tuning,
}

impl Default for Config {
    fn default() -> Self {
        Self {
            join: Vec::new(),
            expect_nodes: 1,
            locality: Locality::default(),
            is_edge: false,
            sql_address: String::new(),
            http_address: String::new(),
            initial_password: None,
            requires_passwords: None,
            has_credentials: false,
            is_insecure: false,
            accept_data_loss: false,
            binary_version: FORMAT,
            settings: NodeSettings::default(),
            query_bytes_max: QUERY_BYTES_DEFAULT,
            transaction_bytes_max: TRANSACTION_BYTES_DEFAULT,
            traces: None,
            raft: Tuning::default(),
        }
    }
}
