//! A node's secrets and certificates: reads them, and reads the certificates again on SIGHUP.

use crate::config::{Config, InitialPassword, NodeCredentials};
use anyhow::{Context, Result, bail};
use clap::{Args, Subcommand};
use std::io::{Read, Write};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use tls::{Authority, NodeSource, NodeTls, ServerSource, ServerTls};
use tokio::signal::unix::{SignalKind, signal};

const PASSWORD_BYTES_MAX: usize = 1024;

#[derive(Subcommand)]
pub enum SecretCommand {
    /// Prints a new random cluster secret or encryption key
    New,
    /// Prints the certificate of the cluster's authority, for clients' sslrootcert; it is not secret
    Ca(SecretFile),
    /// Prints the id of each encryption key, in their order; ids are not secret
    KeyIds(crate::encryption_keys::KeyOptions),
}

#[derive(Args)]
pub struct SecretFile {
    /// The file with the cluster's secret; with two secrets, both certificates are printed
    #[arg(long, env = "SHANGHAI_CLUSTER_SECRET_FILE", value_name = "FILE")]
    cluster_secret_file: PathBuf,
}

/// # Errors
/// The secret cannot be read or is weak; standard output is closed.
pub fn run(command: &SecretCommand) -> Result<()> {
    let text = match command {
        SecretCommand::New => tls::new_secret()? + "\n",
        SecretCommand::KeyIds(keys) => keys.load()?.ids().map(|id| id.to_string() + "\n").collect(),
        SecretCommand::Ca(file) => {
            tls::read_authorities(&file.cluster_secret_file)?.iter().map(Authority::pem).collect()
        }
    };
    Ok(std::io::stdout().write_all(text.as_bytes())?)
}

/// What the node's ports present.
#[derive(Clone)]
pub struct Credentials {
    /// `None`: traffic between nodes is in clear text.
    pub node: Option<Arc<NodeTls>>,
    pub server: Arc<ServerTls>,
    /// Those of `--proxy-key-file`, and the cluster's secrets.
    pub proxy_keys: Vec<String>,
}

impl Credentials {
    /// # Errors
    /// A file cannot be read or used.
    pub fn load(config: &Config) -> Result<Self> {
        let node = config.credentials.as_ref().map(node_source).transpose()?;
        let server = match (config.tls.clone(), &node) {
            (Some((certificate, key)), _) => ServerSource::Files { certificate, key },
            (None, Some(NodeSource::Issued(authorities))) => ServerSource::Issued {
                authority: authorities[0].clone(),
                names: server_names(&config.tls_names, &[config.sql_addr, config.http_addr]),
            },
            (None, _) => ServerSource::SelfSigned { directory: config.data_dir.clone() },
        };
        if matches!(node, Some(NodeSource::Files { .. })) && config.rpc_names.is_empty() {
            tracing::warn!(
                "every certificate of --rpc-ca admits its holder as a node: set --rpc-names"
            );
        }
        let mut proxy_keys = config
            .proxy_key_file
            .as_deref()
            .map(tls::read_secrets)
            .transpose()?
            .unwrap_or_default();
        if let Some(NodeCredentials::Secret(file)) = &config.credentials {
            proxy_keys.extend(tls::read_secrets(file)?);
        }
        Ok(Self {
            proxy_keys,
            node: node
                .map(|source| NodeTls::new(source)?.with_names(&config.rpc_names))
                .transpose()?
                .map(Arc::new),
            server: Arc::new(ServerTls::new(server)?),
        })
    }

    /// # Errors
    /// The signal cannot be handled.
    pub fn reload_on_hangup(&self) -> Result<()> {
        let (mut hangups, own) = (signal(SignalKind::hangup())?, self.clone());
        tokio::spawn(async move {
            while hangups.recv().await.is_some() {
                let (server, node) =
                    (own.server.reload(), own.node.as_ref().map_or(Ok(()), |node| node.reload()));
                match server.and(node) {
                    Ok(()) => tracing::info!("reloaded the certificates"),
                    Err(error) => {
                        tracing::error!(%error, "failed to reload a certificate: the old one stays in use")
                    }
                }
            }
        });
        Ok(())
    }
}

/// # Errors
/// The secret cannot be read or is weak.
pub fn node_source(credentials: &NodeCredentials) -> Result<NodeSource> {
    Ok(match credentials.clone() {
        NodeCredentials::Secret(file) => {
            NodeSource::Issued(tls::read_authorities(&file)?.into_iter().map(Arc::new).collect())
        }
        NodeCredentials::Pki { authority, certificate, key } => {
            NodeSource::Files { authority, certificate, key }
        }
    })
}

/// The names and addresses by which clients may reach this process.
pub fn server_names(given: &[String], listeners: &[SocketAddr]) -> Vec<String> {
    let machine = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    let listeners: Vec<_> = listeners.iter().map(SocketAddr::ip).collect();
    let mut names = given.to_vec();
    names.extend(["localhost", "127.0.0.1", "::1", machine.trim()].map(str::to_owned));
    names.extend(
        listeners.iter().filter(|address| !address.is_unspecified()).map(ToString::to_string),
    );
    names.retain(|name| !name.is_empty() && name.is_ascii());
    names.sort_unstable();
    names.dedup();
    names
}

/// Of a file, the first line counts.
///
/// # Errors
/// The file cannot be read; the password is empty or too long.
pub fn initial_password(source: &InitialPassword) -> Result<String> {
    let password = match source {
        InitialPassword::Environment => std::env::var(crate::config::INITIAL_PASSWORD)
            .context(crate::config::INITIAL_PASSWORD)?,
        InitialPassword::File(path) => {
            let mut text = String::new();
            std::fs::File::open(path)
                .and_then(|file| file.take(8 * PASSWORD_BYTES_MAX as u64).read_to_string(&mut text))
                .with_context(|| format!("--initial-password-file {}", path.display()))?;
            text.trim_start_matches('\u{feff}').lines().next().unwrap_or_default().to_owned()
        }
    };
    if password.is_empty() || password.len() > PASSWORD_BYTES_MAX || password.contains('\0') {
        bail!("the initial password must be UTF-8 text of 1 to {PASSWORD_BYTES_MAX} bytes");
    }
    Ok(password)
}
