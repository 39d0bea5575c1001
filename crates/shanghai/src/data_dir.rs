//! Opens the data directory: its format, its permissions, and what becomes of a node whose
//! write-ahead log has lost synced writes.
//!
//! ```text
//! the node          lost                then
//! in a cluster      anything            its replicas are rebuilt from the others (`replication::rebuild`)
//! alone             a torn last record  it starts, with a warning
//! alone             more                it refuses to start, unless --accept-data-loss is given
//! ```

use crate::config::Config;
use crate::{encryption_keys, format};
use anyhow::{Context, Result, bail};
use core_domain::{ClusterVersion, NodeId};
use encryption::Keys;
use node::identity;
use replication::rebuild;
use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::Path;
use storage::{EngineReader, LogLoss, LossKind, RocksEngine, RocksOptions, WriteBatch};

pub const ENGINE: &str = "engine";
/// A directory with other entries is shared with other programs, and keeps its permissions.
const OWN_ENTRIES: [&str; 6] = [ENGINE, "spill", "sql.crt", "sql.key", "sql.partial", "lost+found"];
const PRIVATE: u32 = 0o700;
/// The permission bits of users that are neither the owner nor in the group.
const OTHERS: u32 = 0o007;

/// Creates the directory if it is missing, and opens the engine in it.
///
/// # Errors
/// Of the disk; a format that this release does not know; a missing key; a lone node's lost writes, unless they are accepted.
pub fn open(config: &Config, options: &RocksOptions) -> Result<(RocksEngine, ClusterVersion)> {
    let engine_dir = config.data_dir.join(ENGINE);
    let name = || format!("data directory {}", config.data_dir.display());
    let format = format::check(&engine_dir, config.binary_version).with_context(name)?;
    let keyring = options.keys.as_ref().map(Keys::current).unwrap_or_default();
    encryption_keys::check(&storage::readable_file_keys(&engine_dir), &keyring, format)
        .with_context(name)?;
    prepare(&config.data_dir, &engine_dir).with_context(name)?;
    if config.accept_data_loss {
        tracing::warn!("--accept-data-loss is meant for one start: leave it out the next time");
    }
    let on_loss = |loss: &LogLoss, left: &dyn EngineReader| decide(config, loss, left);
    let engine = RocksEngine::open_with(&engine_dir, options, on_loss)
        .with_context(|| format!("opening {}", engine_dir.display()))?;
    Ok((engine, format::open(&engine_dir, config.binary_version).with_context(name)?))
}

/// Adds the way out to an error that says that the node's own records are unreadable.
pub fn advise(error: anyhow::Error) -> anyhow::Error {
    if !format!("{error:#}").contains("Corruption") {
        return error;
    }
    anyhow::anyhow!(
        "{error:#}. The data directory is damaged beyond repair. Move it away. Then start a member of a cluster with an empty one and \
         --join, or start a lone node anew and run RESTORE CLUSTER"
    )
}

fn decide(config: &Config, loss: &LogLoss, left: &dyn EngineReader) -> Result<WriteBatch> {
    if has_company(left)? {
        tracing::error!("{loss}: this node's replicas are rebuilt from the other nodes");
        return Ok(rebuild::note_loss(left, loss)?);
    }
    if loss.kind == LossKind::TornEnd {
        tracing::warn!("{loss}: the last commits before the crash may be gone");
    } else if config.accept_data_loss {
        tracing::warn!("{loss}: data loss accepted, the commits from there on are discarded");
    } else {
        bail!(
            "{loss}. Acknowledged commits would be lost, and no other node has them. Nothing was \
             changed: put the file back, or start once with --accept-data-loss to discard the \
             commits from there on (copy the directory first)"
        );
    }
    Ok(WriteBatch::new())
}

/// Whether the node belongs to a cluster with other nodes. The records that tell are flushed when they
/// change, and so outlive the log.
fn has_company(engine: &dyn EngineReader) -> Result<bool> {
    let Some(saved) = identity::load(engine)? else { return Ok(false) };
    Ok(saved.identity.founders.len() > 1
        || saved.identity.node != NodeId(1)
        || identity::load_others(engine)?.addresses.len() > 1
        || rebuild::has_replicas_elsewhere(engine)?)
}

fn prepare(data_dir: &Path, engine_dir: &Path) -> io::Result<()> {
    // Its ancestors get the usual permissions.
    data_dir.parent().map_or(Ok(()), fs::create_dir_all)?;
    DirBuilder::new().recursive(true).mode(PRIVATE).create(engine_dir)?;
    let is_own = |entry: fs::DirEntry| OWN_ENTRIES.iter().any(|own| entry.file_name() == *own);
    if fs::read_dir(data_dir).is_ok_and(|entries| entries.flatten().all(is_own)) {
        make_private(data_dir)?;
    }
    // A directory that is closed to others already hides the engine's.
    match is_open_to_others(data_dir)? {
        true => make_private(engine_dir),
        false => Ok(()),
    }
}

fn is_open_to_others(dir: &Path) -> io::Result<bool> {
    Ok(fs::metadata(dir)?.permissions().mode() & OTHERS != 0)
}

/// Access for a group alone, as for a backup user, is taken to be intended.
fn make_private(dir: &Path) -> io::Result<()> {
    if is_open_to_others(dir)? {
        let path = dir.display();
        match fs::set_permissions(dir, Permissions::from_mode(PRIVATE)) {
            Ok(()) => tracing::warn!("{path} was open to all users: its mode is 0700 now"),
            Err(error) => tracing::warn!(%error, "{path} stays open to all users"),
        }
    }
    Ok(())
}
