//! How a node is started: flags, environment, an optional TOML file, defaults — in this order of
//! precedence. Every flag `--some-name` is also `SHANGHAI_SOME_NAME` and `some_name` in the file.

mod security;

pub use security::{INITIAL_PASSWORD, InitialPassword, NodeCredentials, host_of};

use anyhow::{Context, Result, anyhow, bail};
use clap::Args;
use core_domain::{ClusterId, Locality};
use serde::Deserialize;
use settings::system::{Flag, NodeSettings, Source, SystemSettings};
use std::collections::BTreeMap;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::PathBuf;
use std::time::Duration;
use tls::Requirement;
use wire::Authentication;

const DATA_DIR: &str = "./shanghai-data";
const SQL_ADDR: &str = "127.0.0.1:5433";
pub const RPC_ADDR: &str = "127.0.0.1:5434";
pub const HTTP_ADDR: &str = "127.0.0.1:5480";

/// What was said on the command line, in the environment, or in the file.
#[derive(Args, Clone, Debug, Default, Deserialize)]
#[serde(deny_unknown_fields, default)]
pub struct Options {
    /// Where the data lives [default: ./shanghai-data]
    #[arg(long, env = "SHANGHAI_DATA_DIR", value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// Where PostgreSQL clients connect [default: 127.0.0.1:5433]
    #[arg(long, env = "SHANGHAI_SQL_ADDR", value_name = "HOST:PORT")]
    pub sql_addr: Option<String>,
    /// Where other nodes connect [default: 127.0.0.1:5434]
    #[arg(long, env = "SHANGHAI_RPC_ADDR", value_name = "HOST:PORT")]
    pub rpc_addr: Option<String>,
    /// The name or address that other nodes and clients dial, if it is not that of --rpc-addr
    #[arg(long, env = "SHANGHAI_ADVERTISE_ADDR", value_name = "HOST[:PORT]")]
    pub advertise_addr: Option<String>,
    /// Clients can also connect by a Unix socket in this directory
    #[arg(long, env = "SHANGHAI_SOCKET_DIR", value_name = "DIR")]
    pub socket_dir: Option<PathBuf>,
    /// Dashboard, health, readiness and metrics [default: 127.0.0.1:5480]
    #[arg(long, env = "SHANGHAI_HTTP_ADDR", value_name = "HOST:PORT")]
    pub http_addr: Option<String>,
    /// RPC addresses of the cluster's first nodes, or a DNS name with several addresses
    #[arg(long, env = "SHANGHAI_JOIN", value_name = "HOST:PORT", value_delimiter = ',')]
    pub join: Vec<String>,
    /// Be an edge node: keep a copy of the tables whose nonvoter_localities admit --locality, and dial only --join
    #[arg(long, env = "SHANGHAI_EDGE")]
    pub edge: bool,
    /// Found no cluster until --join resolves to so many addresses
    #[arg(long, env = "SHANGHAI_EXPECT_NODES", value_name = "N")]
    pub expect_nodes: Option<usize>,
    /// Report no clash with the cluster of this id, which is given up but still has a node running
    #[arg(long, env = "SHANGHAI_IGNORE_CLUSTER", value_name = "ID", value_delimiter = ',')]
    pub ignore_cluster: Vec<String>,
    /// File with the secret that all nodes share, from `shanghai secret new`; two while it is replaced
    #[arg(long, env = "SHANGHAI_CLUSTER_SECRET_FILE", value_name = "FILE")]
    pub cluster_secret_file: Option<PathBuf>,
    /// File with a key that lets `shanghai proxy` report its clients' addresses and certificates; two while it is replaced
    #[arg(long, env = "SHANGHAI_PROXY_KEY_FILE", value_name = "FILE")]
    pub proxy_key_file: Option<PathBuf>,
    /// In place of a secret: PEM file with the authority of the nodes' certificates
    #[arg(long, env = "SHANGHAI_RPC_CA", value_name = "FILE")]
    pub rpc_ca: Option<PathBuf>,
    /// PEM file with this node's certificate chain, for other nodes
    #[arg(long, env = "SHANGHAI_RPC_CERT", value_name = "FILE")]
    pub rpc_cert: Option<PathBuf>,
    /// PEM file with that certificate's private key
    #[arg(long, env = "SHANGHAI_RPC_KEY", value_name = "FILE")]
    pub rpc_key: Option<PathBuf>,
    /// With --rpc-ca: the names or addresses of which another node's certificate must have one
    #[arg(long, env = "SHANGHAI_RPC_NAMES", value_name = "HOST", value_delimiter = ',')]
    pub rpc_names: Vec<String>,
    /// File with the password that role shanghai gets in a new cluster; or set SHANGHAI_INITIAL_PASSWORD
    #[arg(long, env = "SHANGHAI_INITIAL_PASSWORD_FILE", value_name = "FILE")]
    pub initial_password_file: Option<PathBuf>,
    /// File with the keys that encrypt the data directory and backups, one on each line; new files get the first
    #[arg(long, env = "SHANGHAI_ENCRYPTION_KEY_FILE", value_name = "FILE")]
    pub encryption_key_file: Option<PathBuf>,
    /// In place of that file: a shell command that prints the keys
    #[arg(
        long,
        env = "SHANGHAI_ENCRYPTION_KEY_COMMAND",
        hide_env_values = true,
        value_name = "COMMAND"
    )]
    pub encryption_key_command: Option<String>,
    /// Where the node stands, from the widest tier to the narrowest, such as region=eu,zone=a
    #[arg(long, env = "SHANGHAI_LOCALITY", value_name = "TIERS")]
    pub locality: Option<String>,
    /// How clients prove who they are: trust or scram-sha-256 [default: trust, unless there is an initial password]
    #[arg(long, env = "SHANGHAI_AUTH", value_name = "METHOD")]
    pub auth: Option<String>,
    /// PEM file with the certificate chain for clients [default: issued from the cluster secret, or self-signed]
    #[arg(long, env = "SHANGHAI_TLS_CERT", value_name = "FILE")]
    pub tls_cert: Option<PathBuf>,
    /// PEM file with the certificate's private key
    #[arg(long, env = "SHANGHAI_TLS_KEY", value_name = "FILE")]
    pub tls_key: Option<PathBuf>,
    /// More names for the certificate that is issued from the cluster secret, such as a load balancer's
    #[arg(long, env = "SHANGHAI_TLS_NAMES", value_name = "HOST", value_delimiter = ',')]
    pub tls_names: Vec<String>,
    /// Refuse clients without TLS [default: those beyond loopback, if nodes have a secret or certificates]
    #[arg(long, env = "SHANGHAI_REQUIRE_TLS", value_name = "BOOL", num_args = 0..=1, default_missing_value = "true", value_parser = clap::builder::BoolishValueParser::new())]
    pub require_tls: Option<bool>,
    /// Listen beyond loopback without authentication or encryption all the same
    #[arg(long, env = "SHANGHAI_INSECURE")]
    pub insecure: bool,
    /// A range that takes more bytes on the disk is split; 64MB or 1GB are understood [default: 512MB]
    #[arg(long, env = "SHANGHAI_RANGE_SIZE_MAX", value_name = "SIZE")]
    pub range_size_max: Option<String>,
    /// For how long old versions of rows stay readable, such as 90s, 10min, 1h [default: 10min]
    #[arg(long, env = "SHANGHAI_GC_RETENTION", value_name = "TIME")]
    pub gc_retention: Option<String>,
    /// How long a range may have no leader before statements are refused, such as 500ms [default: 2s]
    #[arg(long, env = "SHANGHAI_UNAVAILABLE_TIMEOUT", value_name = "TIME")]
    pub unavailable_timeout: Option<String>,
    /// Log filter, such as info or info,replication=debug [default: info,openraft=error]
    #[arg(long, env = "SHANGHAI_LOG", value_name = "FILTER")]
    pub log: Option<String>,
    /// Any setting, for this node alone; it wins over ALTER SYSTEM. May be repeated
    #[arg(long, short = 'c', value_name = "NAME=VALUE")]
    #[serde(skip)]
    pub set: Vec<String>,
    /// The same in the file.
    #[arg(skip)]
    pub settings: BTreeMap<String, toml::Value>,
    /// text or json [default: text]
    #[arg(long, env = "SHANGHAI_LOG_FORMAT", value_name = "FORMAT")]
    pub log_format: Option<String>,
    /// Start although the write-ahead log has lost commits that no other node can supply; only on
    /// the command line, since it is meant for one start
    #[arg(long)]
    #[serde(skip)]
    pub accept_data_loss: bool,
    /// For tests of rolling upgrades: behave as a binary of the previous cluster version
    #[arg(long, hide = true)]
    #[serde(skip)]
    pub act_as_previous_release: bool,
    /// TOML file with the same names
    #[arg(long, env = "SHANGHAI_CONFIG", value_name = "FILE")]
    #[serde(skip)]
    pub config: Option<PathBuf>,
}

/// What a node runs with.
#[derive(Clone, Debug)]
pub struct Config {
    pub data_dir: PathBuf,
    pub sql_addr: SocketAddr,
    pub rpc_addr: SocketAddr,
    pub http_addr: SocketAddr,
    /// `HOST:PORT`
    pub advertise_addr: String,
    pub socket_dir: Option<PathBuf>,
    pub join: Vec<String>,
    pub is_edge: bool,
    pub expect_nodes: usize,
    pub ignored_clusters: Vec<ClusterId>,
    pub locality: Locality,
    pub auth: Option<Authentication>,
    pub initial_password: Option<InitialPassword>,
    pub credentials: Option<NodeCredentials>,
    pub proxy_key_file: Option<PathBuf>,
    pub key_source: Option<encryption::KeySource>,
    pub rpc_names: Vec<String>,
    pub tls: Option<(PathBuf, PathBuf)>,
    /// The hosts that the flags name.
    pub tls_names: Vec<String>,
    pub require_tls: Requirement,
    pub is_insecure: bool,
    /// Those that this node was given.
    pub settings: Vec<Flag>,
    pub log_format: String,
    pub accept_data_loss: bool,
    /// The newest cluster version that this node accepts.
    pub binary_version: u32,
    /// Set if the node belongs to a temporary cluster.
    pub member: Option<crate::temporary_member::Member>,
}

impl Config {
    /// # Errors
    /// An unreadable file, an address that is none, a combination that would be unsafe.
    pub fn resolve(options: Options) -> Result<Self> {
        let file = match &options.config {
            None => Options::default(),
            Some(path) => {
                let text = std::fs::read_to_string(path)
                    .with_context(|| format!("configuration file {}", path.display()))?;
                toml::from_str(&text)
                    .with_context(|| format!("configuration file {}", path.display()))?
            }
        };
        let settings = [file.settings(true)?, options.settings(false)?].concat();
        let options = options.or(file);
        let auth = match options.auth.as_deref() {
            None => None,
            Some("trust") => Some(Authentication::Trust),
            Some("scram-sha-256") => Some(Authentication::Scram),
            Some(other) => bail!("--auth {other:?} is neither trust nor scram-sha-256"),
        };
        if !options.rpc_names.is_empty() && options.rpc_ca.is_none() {
            bail!("--rpc-names needs --rpc-ca");
        }
        let credentials = NodeCredentials::of(
            options.cluster_secret_file,
            [options.rpc_ca, options.rpc_cert, options.rpc_key],
        )?;
        let rpc_addr = address("--rpc-addr", options.rpc_addr.as_deref().unwrap_or(RPC_ADDR))?;
        // No node dials an edge node, so a wildcard needs no other address there.
        let unused = (options.edge && rpc_addr.ip().is_unspecified()).then_some("localhost");
        let advertise_addr =
            security::advertised(options.advertise_addr.as_deref().or(unused), rpc_addr)?;
        let named = [
            Some(&advertise_addr),
            options.sql_addr.as_ref(),
            options.http_addr.as_ref(),
            options.rpc_addr.as_ref(),
        ];
        let named = named.into_iter().flatten().filter_map(|address| security::host_of(address));
        let tls_names = named
            .filter(|host| !["0.0.0.0", "::"].contains(&host.as_str()))
            .chain(options.tls_names)
            .collect();
        if let Some(entry) = options.join.iter().find(|entry| security::host_of(entry).is_none()) {
            bail!("--join {entry:?} is not HOST:PORT");
        }
        if options.join.is_empty() && options.expect_nodes.is_some_and(|count| count > 1) {
            bail!("--expect-nodes needs --join");
        }
        if options.edge && (options.join.is_empty() || options.locality.is_none()) {
            bail!("--edge needs --join and --locality");
        }
        let tls = match (options.tls_cert, options.tls_key) {
            (Some(cert), Some(key)) => Some((cert, key)),
            (None, None) => None,
            _ => bail!("--tls-cert and --tls-key go together"),
        };
        let config = Self {
            data_dir: options.data_dir.unwrap_or_else(|| DATA_DIR.into()),
            sql_addr: address("--sql-addr", options.sql_addr.as_deref().unwrap_or(SQL_ADDR))?,
            rpc_addr,
            http_addr: address("--http-addr", options.http_addr.as_deref().unwrap_or(HTTP_ADDR))?,
            advertise_addr,
            socket_dir: options.socket_dir,
            join: options.join,
            is_edge: options.edge,
            expect_nodes: options.expect_nodes.unwrap_or(1),
            ignored_clusters: options
                .ignore_cluster
                .iter()
                .map(|id| cluster_id(id))
                .collect::<Result<_>>()?,
            locality: match options.locality.as_deref().unwrap_or_default() {
                "" => Locality::default(),
                text => text.parse().map_err(|error| anyhow!("--locality {text:?}: {error}"))?,
            },
            auth,
            initial_password: match options.initial_password_file {
                Some(path) => Some(InitialPassword::File(path)),
                None => std::env::var_os(INITIAL_PASSWORD).map(|_| InitialPassword::Environment),
            },
            require_tls: match options.require_tls {
                Some(true) => Requirement::All,
                None if credentials.is_some() => Requirement::BeyondLoopback,
                Some(false) | None => Requirement::None,
            },
            credentials,
            proxy_key_file: options.proxy_key_file,
            tls,
            tls_names,
            rpc_names: options.rpc_names,
            key_source: crate::encryption_keys::source_of(
                options.encryption_key_file,
                options.encryption_key_command,
            )?,
            is_insecure: options.insecure,
            settings,
            log_format: options.log_format.unwrap_or_else(|| "text".into()),
            accept_data_loss: options.accept_data_loss,
            binary_version: core_domain::record::FORMAT
                - u32::from(options.act_as_previous_release),
            member: None,
        };
        if !options.insecure {
            config.refuse_unsafe_listeners()?;
        }
        Ok(config)
    }

    /// Until the node has read the cluster's settings.
    pub fn log_filter(&self) -> String {
        let node = NodeSettings { flags: self.settings.clone(), ..NodeSettings::default() };
        SystemSettings::new(&node, node.saved.clone()).text("log_filter").to_owned()
    }
}

/// A number and its unit, as PostgreSQL's settings have them.
fn duration(flag: &str, text: &str) -> Result<Duration> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let (number, unit) = text.split_at(digits);
    let unit_ms = match unit.trim() {
        "ms" => Some(1),
        "s" => Some(1000),
        "min" => Some(60 * 1000),
        "h" => Some(60 * 60 * 1000),
        "d" => Some(24 * 60 * 60 * 1000),
        _ => None,
    };
    let ms = number.parse().ok().zip(unit_ms).and_then(|(n, unit): (u64, u64)| n.checked_mul(unit));
    match ms {
        // Within the bits that a timestamp has for it.
        Some(ms) if ms < 1 << 45 => Ok(Duration::from_millis(ms)),
        _ => bail!("{flag} {text:?} is no time: a number with ms, s, min, h or d"),
    }
}

/// `::ffff:127.0.0.1` is this machine too.
fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

impl Options {
    /// The values of settings among these options. Four have flags of their own, with their own syntax.
    fn settings(&self, is_file: bool) -> Result<Vec<Flag>> {
        let given = if is_file { Source::File } else { Source::CommandLine };
        let mut flags = Vec::new();
        let mut add = |name,
                       flag: &str,
                       text: &Option<String>,
                       parse: &dyn Fn(&str) -> Result<String>| {
            let Some(text) = text else { return Ok(()) };
            let variable =
                std::env::var(format!("SHANGHAI_{}", flag.replace('-', "_").to_uppercase()));
            let source =
                if !is_file && variable.as_ref() == Ok(text) { Source::Environment } else { given };
            parse(text).map(|value| flags.push(Flag { name, value, source }))
        };
        let ms = |flag: &'static str| {
            move |text: &str| Ok(duration(flag, text)?.as_millis().to_string())
        };
        add("gc_retention", "gc-retention", &self.gc_retention, &ms("--gc-retention"))?;
        add(
            "unavailable_timeout",
            "unavailable-timeout",
            &self.unavailable_timeout,
            &ms("--unavailable-timeout"),
        )?;
        add("range_size_max", "range-size-max", &self.range_size_max, &|text| {
            Ok(bytes(text)?.to_string())
        })?;
        add("log_filter", "log", &self.log, &|text| Ok(text.to_owned()))?;
        let parse = |name: &str, value: &str| {
            Flag::parse(name, value, given)
                .map_err(|error| anyhow!("setting {name}: {}", error.message))
        };
        for assignment in &self.set {
            let (name, value) = assignment
                .split_once('=')
                .with_context(|| format!("--set {assignment:?} is not NAME=VALUE"))?;
            flags.push(parse(name, value)?);
        }
        for (name, value) in &self.settings {
            flags.push(parse(
                name,
                &value.as_str().map_or_else(|| value.to_string(), str::to_owned),
            )?);
        }
        Ok(flags)
    }

    /// This, and where it is silent, `other`.
    fn or(self, other: Self) -> Self {
        Self {
            data_dir: self.data_dir.or(other.data_dir),
            sql_addr: self.sql_addr.or(other.sql_addr),
            rpc_addr: self.rpc_addr.or(other.rpc_addr),
            http_addr: self.http_addr.or(other.http_addr),
            join: if self.join.is_empty() { other.join } else { self.join },
            advertise_addr: self.advertise_addr.or(other.advertise_addr),
            socket_dir: self.socket_dir.or(other.socket_dir),
            expect_nodes: self.expect_nodes.or(other.expect_nodes),
            ignore_cluster: if self.ignore_cluster.is_empty() {
                other.ignore_cluster
            } else {
                self.ignore_cluster
            },
            cluster_secret_file: self.cluster_secret_file.or(other.cluster_secret_file),
            proxy_key_file: self.proxy_key_file.or(other.proxy_key_file),
            encryption_key_file: self.encryption_key_file.or(other.encryption_key_file),
            encryption_key_command: self.encryption_key_command.or(other.encryption_key_command),
            rpc_ca: self.rpc_ca.or(other.rpc_ca),
            rpc_cert: self.rpc_cert.or(other.rpc_cert),
            rpc_key: self.rpc_key.or(other.rpc_key),
            rpc_names: if self.rpc_names.is_empty() { other.rpc_names } else { self.rpc_names },
            initial_password_file: self.initial_password_file.or(other.initial_password_file),
            require_tls: self.require_tls.or(other.require_tls),
            tls_names: if self.tls_names.is_empty() { other.tls_names } else { self.tls_names },
            locality: self.locality.or(other.locality),
            auth: self.auth.or(other.auth),
            tls_cert: self.tls_cert.or(other.tls_cert),
            tls_key: self.tls_key.or(other.tls_key),
            edge: self.edge || other.edge,
            insecure: self.insecure || other.insecure,
            log_format: self.log_format.or(other.log_format),
            ..self
        }
    }
}

fn cluster_id(text: &str) -> Result<ClusterId> {
    let id = u128::from_str_radix(text, 16).ok().filter(|_| text.len() == 32);
    id.map(ClusterId)
        .with_context(|| format!("--ignore-cluster {text:?} is not 32 hexadecimal digits"))
}

/// # Errors
/// `text` is no `HOST:PORT`, or the host has no address.
pub fn address(flag: &str, text: &str) -> Result<SocketAddr> {
    text.to_socket_addrs()
        .with_context(|| format!("{flag} {text:?}"))?
        .min_by_key(|address| !address.is_ipv4())
        .with_context(|| format!("{flag} {text:?} has no address"))
}

/// `64MB` and its like, in PostgreSQL's units of 1024.
fn bytes(text: &str) -> Result<u64> {
    let digits = text.find(|c: char| !c.is_ascii_digit()).unwrap_or(text.len());
    let unit: u64 = match text[digits..].trim() {
        "" | "B" => 1,
        "kB" => 1 << 10,
        "MB" => 1 << 20,
        "GB" => 1 << 30,
        "TB" => 1 << 40,
        _ => bail!("--range-size-max {text:?}: the units are B, kB, MB, GB and TB"),
    };
    let number: u64 =
        text[..digits].parse().with_context(|| format!("--range-size-max {text:?}"))?;
    let bytes = number.checked_mul(unit).filter(|bytes| *bytes >= 1 << 20);
    bytes.with_context(|| format!("--range-size-max {text:?}: 1MB is the least"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn defaults_need_nothing() {
        let config = Config::resolve(Options::default()).unwrap();
        assert_eq!(config.sql_addr.to_string(), "127.0.0.1:5433");
        assert_eq!(config.rpc_addr.to_string(), "127.0.0.1:5434");
        assert_eq!(config.http_addr.to_string(), "127.0.0.1:5480");
        assert_eq!(config.data_dir, PathBuf::from("./shanghai-data"));
    }

    #[test]
    fn sizes_have_postgresqls_units() {
        assert_eq!(bytes("512MB").unwrap(), 512 << 20);
        assert_eq!(bytes("1048576").unwrap(), 1 << 20);
        for wrong in ["", "MB", "1mb", "-1MB", "1kB", "99999999999TB"] {
            assert!(bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_retention_has_a_unit() {
        let given = |text: &str| {
            let gc_retention = Some(text.to_owned());
            Config::resolve(Options { gc_retention, ..Options::default() })
        };
        assert_eq!(given("90s").unwrap().settings[0].value, "90000");
        assert_eq!(given("2 h").unwrap().settings[0].value, "7200000");
        for wrong in ["", "10", "s", "-1s", "1 fortnight", "99999999999999d"] {
            assert!(given(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn any_setting_can_be_given_in_the_file_or_by_a_flag() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("shanghai.toml");
        std::fs::write(
            &path,
            "gc_retention = '1h'\n[settings]\nmax_connections = 7\nquery_memory = '2GB'",
        )
        .unwrap();
        let given = |set: &str| {
            Config::resolve(Options {
                config: Some(path.clone()),
                set: vec![set.into()],
                ..Options::default()
            })
        };
        let node = NodeSettings {
            flags: given("max_connections=9").unwrap().settings,
            ..NodeSettings::default()
        };
        let settings = SystemSettings::new(&node, node.saved.clone());
        let values =
            ["gc_retention", "max_connections", "query_memory"].map(|name| settings.text(name));
        assert_eq!(values, ["3600000", "9", "2097152"]);
        for wrong in ["max_connections", "max_connections=0", "max_conections=9", "fsync=off"] {
            assert!(given(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn a_locality_is_a_list_of_tiers() {
        let at = |text: &str| {
            Config::resolve(Options { locality: Some(text.into()), ..Options::default() })
        };
        assert_eq!(at("region=eu,zone=a").unwrap().locality.to_string(), "region=eu,zone=a");
        let refusal = at("eu").unwrap_err().to_string();
        assert!(refusal.contains("--locality") && refusal.contains("region=eu"), "{refusal}");
    }

    #[test]
    fn the_file_fills_in_and_flags_win() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("shanghai.toml");
        std::fs::write(
            &path,
            "sql_addr = '127.0.0.1:1'\nrpc_addr = '127.0.0.1:2'\njoin = ['a:1']\n",
        )
        .unwrap();
        let options = Options {
            config: Some(path.clone()),
            sql_addr: Some("127.0.0.1:9".into()),
            ..Options::default()
        };
        let config = Config::resolve(options.clone()).unwrap();
        assert_eq!(config.sql_addr.port(), 9);
        assert_eq!(config.rpc_addr.port(), 2);
        assert_eq!(config.join, ["a:1"]);
        std::fs::write(&path, "sql_adr = '127.0.0.1:1'\n").unwrap();
        assert!(Config::resolve(options).is_err(), "a misspelt name must not pass");
    }

    #[test]
    fn listening_beyond_loopback_needs_authentication_or_insecure() {
        let at = |sql: &str| Options { sql_addr: Some(sql.into()), ..Options::default() };
        for loopback in ["127.0.0.1:5433", "127.8.8.8:1", "[::1]:5433", "[::ffff:127.0.0.1]:1"] {
            Config::resolve(at(loopback)).expect(loopback);
        }
        for open in ["0.0.0.0:5433", "[::]:5433", "10.0.0.1:5433"] {
            let refusal = Config::resolve(at(open)).expect_err(open).to_string();
            assert!(refusal.contains("--insecure"), "{refusal}");
            Config::resolve(Options { insecure: true, ..at(open) }).expect("asked for");
            let scram = Options { auth: Some("scram-sha-256".into()), ..at(open) };
            Config::resolve(scram).expect("passwords");
        }
    }

    #[test]
    fn the_rpc_port_needs_a_secret_beyond_loopback_and_passwords_do_not_replace_it() {
        let open = Options {
            rpc_addr: Some("0.0.0.0:1".into()),
            advertise_addr: Some("db1".into()),
            auth: Some("scram-sha-256".into()),
            ..Options::default()
        };
        let refusal = Config::resolve(open.clone()).unwrap_err().to_string();
        assert!(
            refusal.starts_with("--rpc-addr") && refusal.contains("--cluster-secret-file"),
            "{refusal}"
        );
        let config =
            Config::resolve(Options { cluster_secret_file: Some("secret".into()), ..open })
                .unwrap();
        assert_eq!(config.require_tls, Requirement::BeyondLoopback);
        assert_eq!(config.public_address("0.0.0.0:5433".parse().unwrap()), "db1:5433");
    }

    #[test]
    fn the_packaged_file_is_valid_with_every_example_turned_on() {
        let packaged = include_str!("../../../packaging/shanghai.toml");
        let is_example = |line: &&str| line.contains(" = ");
        let all =
            packaged.lines().map(|line| line.strip_prefix("# ").filter(is_example).unwrap_or(line));
        for text in [packaged.to_owned(), Vec::from_iter(all).join("\n")] {
            let file = tempfile::NamedTempFile::new().unwrap();
            std::fs::write(&file, text).unwrap();
            Config::resolve(Options { config: Some(file.path().into()), ..Options::default() })
                .unwrap();
        }
    }
}
