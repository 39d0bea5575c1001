//! What the commands that talk to a node's RPC port have in common.

use crate::config::NodeCredentials;
use crate::credentials;
use anyhow::Result;
use clap::Args;
use cluster::GrpcTransport;
use core_domain::ClusterVersion;
use core_domain::record::FORMAT;
use core_domain::version::PREVIOUS;
use std::path::PathBuf;
use std::sync::Arc;

#[derive(Args)]
pub struct Access {
    /// File with the cluster's secret, if it has one
    #[arg(long, env = "SHANGHAI_CLUSTER_SECRET_FILE", value_name = "FILE")]
    cluster_secret_file: Option<PathBuf>,
    /// In place of a secret: PEM file with the authority of the nodes' certificates
    #[arg(long, env = "SHANGHAI_RPC_CA", value_name = "FILE")]
    rpc_ca: Option<PathBuf>,
    /// PEM file with a node's certificate chain
    #[arg(long, env = "SHANGHAI_RPC_CERT", value_name = "FILE")]
    rpc_cert: Option<PathBuf>,
    /// PEM file with that certificate's private key
    #[arg(long, env = "SHANGHAI_RPC_KEY", value_name = "FILE")]
    rpc_key: Option<PathBuf>,
}

impl Access {
    /// # Errors
    /// The credentials cannot be read.
    pub fn transport(&self) -> Result<Arc<GrpcTransport>> {
        let pki = [&self.rpc_ca, &self.rpc_cert, &self.rpc_key].map(Clone::clone);
        let credentials = NodeCredentials::of(self.cluster_secret_file.clone(), pki)?;
        let source = credentials.as_ref().map(credentials::node_source).transpose()?;
        Ok(GrpcTransport::with_tls(
            String::new(),
            source.map(tls::NodeTls::new).transpose()?.map(Arc::new),
            // Nodes of this release and of the one before accept that.
            ClusterVersion::new(FORMAT, PREVIOUS),
        ))
    }
}

/// Runs a command to its end.
///
/// # Errors
/// The command's.
pub fn block_on(command: impl Future<Output = Result<()>>) -> Result<()> {
    tokio::runtime::Builder::new_current_thread().enable_all().build()?.block_on(command)
}
