//! `shanghai start`: puts a node on a data directory and three ports, and runs it until a signal.
//!
//! ```text
//! engine ▶ ports ▶ RPC and HTTP servers ▶ the node starts ▶ SQL server ▶ … ▶ SIGTERM: drain ▶ stop
//! ```

use crate::budget::Budget;
use crate::config::Config;
use crate::credentials::{self, Credentials};
use crate::data_dir;
use crate::encryption_keys::{self, Rotator};
use crate::host::Process;
use crate::shutdown::{self, Signals};
use admin::logging::LogFilter;
use anyhow::{Context, Result};
use cluster::{BoundedListener, GrpcTransport};
use core_domain::{ClusterVersion, Live, SystemClock};
use encryption::KeyId;
use node::{Components, Parts};
use replication::Tuning;
use settings::system::NodeSettings;
use std::net::SocketAddr;
use std::sync::Arc;
use storage::{CachedEngine, Engine, RocksOptions};
use tokio::net::TcpListener;
use wire::{Authentication, CancellationToken, Drain, WireConfig};

/// Runs a node until it is told to stop. Call it on the node's runtime.
///
/// # Errors
/// Whatever keeps it from starting or from ending cleanly.
pub async fn run(config: Config, log_filter: LogFilter) -> Result<()> {
    let budget = Budget::of_this_process()?;
    let engine_dir = config.data_dir.join(data_dir::ENGINE);
    let keyring = config.key_source.as_ref().map(encryption_keys::load).transpose()?;
    let keys = keyring.as_ref().map(|keyring| encryption_keys::for_opening(keyring, &engine_dir));
    let options = RocksOptions { keys: keys.clone(), ..budget.engine_options() };
    let (engine, version) = data_dir::open(&config, &options).map_err(data_dir::advise)?;
    let engine = Arc::new(CachedEngine::with_row_cache(engine, budget.memory.row_cache));
    let keyring = keyring.unwrap_or_default();
    if keyring.active() == KeyId::Plain {
        node::permit_plain_start(&*engine, config.settings.clone()).map_err(data_dir::advise)?;
    }
    let requires_encryption = Live::<bool>::default();
    if let Some((source, keys)) = config.key_source.clone().zip(keys.clone()) {
        keys.replace(keyring);
        Rotator {
            source,
            keys,
            engine: engine.clone(),
            engine_dir,
            version: version.clone(),
            requires_encryption: requires_encryption.clone(),
        }
        .start()?;
    }
    let host = Process { data_dir: config.data_dir.clone(), log_filter, keys, requires_encryption };
    serve(&config, &budget, engine.clone(), version, host).await.map_err(data_dir::advise)?;
    engine.inner().close();
    tracing::info!("stopped");
    Ok(())
}

async fn serve(
    config: &Config,
    budget: &Budget,
    engine: Arc<dyn Engine>,
    version: ClusterVersion,
    host: Process,
) -> Result<()> {
    // A port that is in use must fail the start before the node joins a cluster.
    let ports = Ports::bind(config, budget).await?;
    let stop = CancellationToken::new();
    let credentials = Credentials::load(config)?;
    credentials.reload_on_hangup()?;
    let relays = config.member.as_ref().map(|member| member.relays.clone()).unwrap_or_default();
    let address = config.advertise_addr.clone();
    let transport = GrpcTransport::with_relays(address, credentials.node.clone(), version, relays);
    let rpc = {
        let (transport, stop) = (transport.clone(), stop.clone());
        tokio::spawn(async move { transport.serve(ports.rpc, stop.cancelled_owned()).await })
    };
    let watched = admin::http::Watched::new(config.require_tls);
    let exporter = admin::otlp::Exporter::from_environment().map_err(anyhow::Error::msg)?;
    let traces = exporter.as_ref().map(admin::otlp::Exporter::sink);
    let http = tokio::spawn(admin::http::serve(
        ports.http,
        credentials.server.clone(),
        watched.clone(),
        stop.clone().cancelled_owned(),
    ));

    let parts =
        Parts { transport, engine, clock: Arc::new(SystemClock::default()), host: Arc::new(host) };
    let mut signals = Signals::listen()?;
    let started = tokio::select! {
        started = Components::start(parts, node_config(config, budget, traces)) => started?,
        never = wire::turn_everybody_away(&ports.sql, &credentials.server) => match never {},
        _ = signals.next() => {
            tracing::info!("stopped while waiting for a cluster");
            return Ok(());
        }
    };
    let node = admin::Node::watch(&started, config.join.clone(), config.ignored_clusters.clone());
    let node = admin::Node { has_own_process: true, build: crate::VERSION, ..node };
    watched.start(node, started.requires_passwords);
    let clients = WireConfig {
        authentication: match started.requires_passwords {
            true => Authentication::Scram,
            false => Authentication::Trust,
        },
        tls: Some(credentials.server),
        require_tls: config.require_tls,
        connections_max: budget.descriptors.clients_max,
        proxy_keys: credentials.proxy_keys,
        ..WireConfig::default()
    };
    let drain = Drain::default();
    let sql = tokio::spawn(wire::serve(ports.sql, started.server.clone(), clients, drain.clone()));
    started.declare_ready()?;
    announce(config, &started);

    let mode = signals.next().await;
    watched.begin_drain();
    started.declare_draining()?;
    shutdown::drain_node(&started, mode, signals, &drain, sql).await?;
    watched.save_history();
    started.stop().await?;
    if let Some(exporter) = exporter {
        exporter.flush().await;
    }
    stop.cancel();
    // Peers keep their connections open: they are not waited for.
    rpc.abort();
    http.abort();
    Ok(())
}

struct Ports {
    rpc: BoundedListener,
    sql: wire::Listeners,
    http: BoundedListener,
}

impl Ports {
    async fn bind(config: &Config, budget: &Budget) -> Result<Self> {
        let rpc = bind("--rpc-addr", config.rpc_addr).await?;
        let mut sql = wire::Listeners::from(bind("--sql-addr", config.sql_addr).await?);
        if let Some(directory) = &config.socket_dir {
            sql.listen_in(directory)
                .with_context(|| format!("--socket-dir {}", directory.display()))?;
        }
        let http = bind("--http-addr", config.http_addr).await?;
        Ok(Self {
            rpc: BoundedListener::new(rpc, budget.descriptors.peers),
            sql,
            http: BoundedListener::new(http, budget.descriptors.http),
        })
    }
}

fn node_config(config: &Config, budget: &Budget, traces: Option<sql::TraceSink>) -> node::Config {
    let password = config.initial_password.as_ref().map(credentials::initial_password);
    node::Config {
        join: config.join.clone(),
        is_edge: config.is_edge,
        expect_nodes: config.expect_nodes,
        locality: config.locality.clone(),
        sql_address: config.public_address(config.sql_addr),
        http_address: config.public_address(config.http_addr),
        initial_password: password.map(|read| read.map_err(|error| format!("{error:#}"))),
        requires_passwords: config.auth.map(|auth| auth == Authentication::Scram),
        has_credentials: config.credentials.is_some(),
        is_insecure: config.is_insecure,
        accept_data_loss: config.accept_data_loss,
        binary_version: config.binary_version,
        settings: NodeSettings {
            flags: config.settings.clone(),
            defaults: vec![
                ("max_connections", budget.descriptors.clients.to_string()),
                ("cache_memory", (budget.memory.block_cache >> 10).to_string()),
                ("column_memory", (budget.memory.column_cache >> 10).to_string()),
                ("data_directory", absolute(&config.data_dir).display().to_string()),
                ("fsync", if config.member.is_some() { "off" } else { "on" }.to_owned()),
                ("listen_addresses", config.sql_addr.ip().to_string()),
                ("port", config.sql_addr.port().to_string()),
            ],
            limits: vec![("max_connections", budget.descriptors.clients_max as u64)],
            ..NodeSettings::default()
        },
        query_bytes_max: budget.memory.queries,
        transaction_bytes_max: budget.memory.transaction,
        traces,
        raft: Tuning { are_founders_near: config.member.is_some(), ..Tuning::default() },
    }
}

fn absolute(path: &std::path::Path) -> std::path::PathBuf {
    std::path::absolute(path).unwrap_or_else(|_| path.to_owned())
}

pub async fn bind(flag: &str, address: SocketAddr) -> Result<TcpListener> {
    TcpListener::bind(address).await.with_context(|| format!("{flag} {address}"))
}

fn announce(config: &Config, started: &Components) {
    let (node, has_passwords) = (started.identity.node, started.requires_passwords);
    if has_passwords && started.server.system_settings().borrow().text("privileges") == "open" {
        tracing::warn!(
            "every role that logs in may do everything: ALTER SYSTEM SET privileges = 'enforced' changes that"
        );
    }
    tracing::info!(%node, sql = %config.sql_addr, rpc = %config.rpc_addr, http = %config.http_addr, "ready");
    let sql = config.public_address(config.sql_addr);
    let (host, port) = sql.rsplit_once(':').unwrap_or_default();
    println!(
        "node {node} is ready; connect with:\n    psql -h {} -p {port} -U shanghai",
        host.trim_matches(['[', ']'])
    );
    let is_remote = has_passwords && !config.http_addr.ip().is_loopback();
    match is_remote || config.require_tls == tls::Requirement::All {
        true => println!(
            "its dashboard is at:\n    https://{}/",
            config.public_address(config.http_addr)
        ),
        false => println!(
            "its dashboard is at:\n    http://{}/",
            admin::http::local_address(config.http_addr)
        ),
    }
}
