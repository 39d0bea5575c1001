//! `shanghai debug bundle`: asks every node for the files of `admin::bundle`, and packs them.

use crate::operator::Access;
use admin::bundle::{CLUSTER_FILES, NODE_FILES, SERVICE};
use admin::status::NodeHealth;
use anyhow::{Context, Result};
use bytes::Bytes;
use clap::Subcommand;
use cluster::{Transport, TransportError};
use futures::future::join_all;
use serde::Deserialize;
use std::fs::File;
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

const ANSWER_TIMEOUT: Duration = Duration::from_secs(15);
const PRIVATE: u32 = 0o600;

#[derive(Subcommand)]
pub enum Command {
    /// Collects what a bug report needs from all nodes, without secrets or row values
    Bundle {
        /// The archive to create
        #[arg(default_value = "shanghai-debug.tar.zst")]
        file: PathBuf,
        /// The RPC address of any running node
        #[arg(long, value_name = "HOST:PORT", default_value = crate::config::RPC_ADDR)]
        rpc_addr: String,
        #[command(flatten)]
        access: Access,
    },
}

/// The part of `health.json` that tells where the nodes are.
#[derive(Deserialize)]
struct Members {
    seen_by: u64,
    nodes: Vec<NodeHealth>,
}

/// A file that a node does not supply is listed in `missing.txt`.
///
/// # Errors
/// The first node does not answer, or the archive cannot be created.
pub async fn run(Command::Bundle { file, rpc_addr, access }: Command) -> Result<()> {
    let transport = &*access.transport()?;
    let health = fetch(transport, &rpc_addr, "health.json")
        .await
        .with_context(|| format!("the node at {rpc_addr}"))?;
    let Members { seen_by, nodes } = serde_json::from_slice(&health)?;
    let mut wanted =
        Vec::from(CLUSTER_FILES.map(|name| (format!("cluster/{name}"), &rpc_addr, name)));
    for node in &nodes {
        let address = if node.id == seen_by { &rpc_addr } else { &node.rpc_address };
        wanted.extend(NODE_FILES.map(|name| (format!("node-{}/{name}", node.id), address, name)));
    }
    let answers =
        join_all(wanted.iter().map(|(_, address, name)| fetch(transport, address, name))).await;
    let (mut files, mut missing) = (Vec::new(), String::new());
    for ((path, ..), answer) in wanted.into_iter().zip(answers) {
        match answer {
            Ok(content) => files.push((path, content)),
            Err(error) => missing += &format!("{path} is missing: {error}\n"),
        }
    }
    eprint!("{missing}");
    files.extend((!missing.is_empty()).then(|| ("missing.txt".to_owned(), missing.into())));
    pack(&file, &files).with_context(|| format!("creating {}", file.display()))?;
    println!("wrote {} files to {}", files.len(), file.display());
    Ok(())
}

async fn fetch(
    transport: &dyn Transport,
    address: &str,
    name: &'static str,
) -> Result<Bytes, TransportError> {
    transport.call(address, SERVICE, name.into(), ANSWER_TIMEOUT).await
}

fn pack(path: &Path, files: &[(String, Bytes)]) -> Result<()> {
    let file = File::options().write(true).create_new(true).mode(PRIVATE).open(path)?;
    let mut archive = tar::Builder::new(zstd::Encoder::new(file, zstd::DEFAULT_COMPRESSION_LEVEL)?);
    for (name, content) in files {
        let mut header = tar::Header::new_gnu();
        header.set_size(content.len() as u64);
        header.set_mode(PRIVATE);
        header.set_mtime(UNIX_EPOCH.elapsed()?.as_secs());
        archive.append_data(&mut header, format!("shanghai-debug/{name}"), &content[..])?;
    }
    Ok(archive.into_inner()?.finish()?.sync_all()?)
}
