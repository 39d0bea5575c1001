//! `shanghai proxy`: its options, its certificates, its two ports and its signals. `wire::proxy` does the work.

use crate::serve::bind;
use crate::shutdown::Signals;
use anyhow::{Context, Result, bail};
use clap::Args;
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;
use tls::{Authority, ServerSource, ServerTls};
use tokio::signal::unix::{SignalKind, signal};
use wire::proxy::{Proxy, ProxyConfig};

#[derive(Args)]
pub struct Options {
    /// SQL addresses of some nodes; the proxy finds the others
    #[arg(
        long,
        env = "SHANGHAI_PROXY_NODES",
        value_name = "HOST:PORT,...",
        value_delimiter = ',',
        default_value = "127.0.0.1:5433"
    )]
    nodes: Vec<String>,
    /// Where clients connect
    #[arg(
        long,
        env = "SHANGHAI_PROXY_SQL_ADDR",
        value_name = "IP:PORT",
        default_value = "127.0.0.1:6433"
    )]
    sql_addr: SocketAddr,
    /// Serves /metrics, /ready and /live there, without TLS or passwords
    #[arg(long, env = "SHANGHAI_PROXY_HTTP_ADDR", value_name = "IP:PORT")]
    http_addr: Option<SocketAddr>,
    /// PEM file with the certificate chain that clients see [default: issued by the cluster's authority, or self-signed]
    #[arg(long, env = "SHANGHAI_PROXY_TLS_CERT", value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// PEM file with that certificate's private key
    #[arg(long, env = "SHANGHAI_PROXY_TLS_KEY", value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Further names and addresses for an issued certificate
    #[arg(long, env = "SHANGHAI_PROXY_TLS_NAMES", value_name = "NAME,...", value_delimiter = ',')]
    tls_names: Vec<String>,
    /// PEM file with the authority of the nodes' certificates, as `shanghai secret ca` prints it
    #[arg(long, env = "SHANGHAI_PROXY_NODE_CA", value_name = "FILE")]
    node_ca: Option<PathBuf>,
    /// File with a key that the nodes also have; they then see the clients' own addresses and certificates
    #[arg(long, env = "SHANGHAI_PROXY_KEY_FILE", value_name = "FILE")]
    proxy_key_file: Option<PathBuf>,
    /// File with the cluster's secret, which stands for --node-ca, --proxy-key-file and --tls-cert
    #[arg(long, env = "SHANGHAI_CLUSTER_SECRET_FILE", value_name = "FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// Allows nodes on other machines without --node-ca, and clients from other machines without a password
    #[arg(long, env = "SHANGHAI_PROXY_INSECURE")]
    insecure: bool,
    /// Further clients are refused
    #[arg(
        long,
        env = "SHANGHAI_PROXY_MAX_CONNECTIONS",
        value_name = "COUNT",
        default_value_t = 10_000
    )]
    max_connections: usize,
    /// How long a session waits for a node before it is closed
    #[arg(long, env = "SHANGHAI_PROXY_FAILOVER_SECONDS", value_name = "SECONDS", default_value_t = 60, value_parser = clap::value_parser!(u32).range(1..=600))]
    failover_seconds: u32,
    /// Threads that forward messages
    #[arg(long, env = "SHANGHAI_PROXY_THREADS", value_name = "COUNT", default_value = "1")]
    threads: NonZeroUsize,
    /// Which events are logged
    #[arg(long, env = "SHANGHAI_PROXY_LOG", value_name = "FILTER", default_value = "info")]
    log: String,
    /// text or json
    #[arg(long, env = "SHANGHAI_LOG_FORMAT", value_name = "FORMAT", default_value = "text")]
    log_format: String,
}

/// # Errors
/// An option or a file is wrong, or a port is in use.
pub fn run(options: &Options) -> Result<()> {
    let format = options.log_format.parse().map_err(anyhow::Error::msg)?;
    admin::logging::start(&options.log, format).map_err(anyhow::Error::msg)?;
    let mut runtime = match options.threads.get() {
        1 => tokio::runtime::Builder::new_current_thread(),
        _ => tokio::runtime::Builder::new_multi_thread(),
    };
    runtime.worker_threads(options.threads.get()).enable_all().build()?.block_on(serve(options))
}

async fn serve(options: &Options) -> Result<()> {
    let scratch = tempfile::tempdir().context("a temporary directory for certificates")?;
    let config = options.resolve(scratch.path())?;
    let (tls, proxy) = (config.tls.clone(), Proxy::new(config));
    let sql = bind("--sql-addr", options.sql_addr).await?;
    if let Some(address) = options.http_addr {
        tokio::spawn(admin::proxy_port::serve(bind("--http-addr", address).await?, {
            let proxy = proxy.clone();
            Arc::new(move || (proxy.is_ready(), proxy.metrics()))
        }));
    }
    let (mut signals, mut hangups) = (Signals::listen()?, signal(SignalKind::hangup())?);
    let address = sql.local_addr()?;
    let host = if address.ip().is_unspecified() {
        "localhost".to_owned()
    } else {
        address.ip().to_string()
    };
    println!(
        "the proxy is listening; connect with:\n    psql -h {host} -p {} -U shanghai",
        address.port()
    );
    let reload = async {
        while hangups.recv().await.is_some() {
            if let Some(Err(error)) = tls.as_ref().map(|tls| tls.reload()) {
                tracing::error!(%error, "failed to reload the certificate: the old one stays in use");
            }
        }
    };
    let stop = async {
        signals.next().await;
        proxy.stop();
        signals.next().await
    };
    tokio::select! {
        () = proxy.serve(sql) => {}
        _ = stop => {}
        () = reload => {}
    }
    Ok(())
}

impl Options {
    fn resolve(&self, scratch: &Path) -> Result<ProxyConfig> {
        if let Some(wrong) = self.nodes.iter().find(|node| crate::config::host_of(node).is_none()) {
            bail!("--nodes {wrong:?} is not HOST:PORT");
        }
        let authorities =
            self.cluster_secret_file.as_deref().map(tls::read_authorities).transpose()?;
        let mut node_authority = self.node_ca.clone();
        if let Some(file) = &node_authority {
            std::fs::File::open(file).with_context(|| format!("--node-ca {}", file.display()))?;
        } else if let Some(authorities) = &authorities {
            let file = node_authority.insert(scratch.join("node-ca.pem"));
            std::fs::write(file, authorities.iter().map(Authority::pem).collect::<String>())?;
        }
        let issuer = authorities.into_iter().flatten().next();
        let source = match (self.tls_cert.clone().zip(self.tls_key.clone()), issuer) {
            (Some((certificate, key)), _) => ServerSource::Files { certificate, key },
            (None, Some(authority)) => ServerSource::Issued {
                authority: Arc::new(authority),
                names: crate::credentials::server_names(&self.tls_names, &[self.sql_addr]),
            },
            (None, None) => ServerSource::SelfSigned { directory: scratch.to_owned() },
        };
        let keys = self.proxy_key_file.as_ref().or(self.cluster_secret_file.as_ref());
        // Each session has two sockets.
        let sockets = crate::budget::raise_descriptor_limit()?.saturating_sub(256) / 2;
        Ok(ProxyConfig {
            tls: Some(Arc::new(ServerTls::new(source)?)),
            node_authority,
            key: keys
                .map(|file| tls::read_secrets(file))
                .transpose()?
                .and_then(|keys| keys.into_iter().next()),
            is_insecure: self.insecure,
            connections_max: self.max_connections.min(sockets),
            failover_timeout: Duration::from_secs(self.failover_seconds.into()),
            ..ProxyConfig::new(self.nodes.clone())
        })
    }
}
