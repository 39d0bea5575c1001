//! Whether a node may start without an encryption key. The registry decides whether one may join.

use crate::identity;
use anyhow::{Result, ensure};
use settings::system::{Flag, NodeSettings, SystemSettings};
use storage::Engine;

/// Goes by the node's `flags`, and by what `engine` has saved of the cluster. Call it before any data is written in clear.
///
/// # Errors
/// `require_encryption` is on; of the disk.
pub fn permit_plain_start(engine: &dyn Engine, flags: Vec<Flag>) -> Result<()> {
    let record = identity::load_cluster(engine)?;
    let defaults = record.iter().flat_map(|record| record.founding.defaults()).collect();
    let node = NodeSettings { flags, defaults, ..NodeSettings::default() };
    permit_plain(&SystemSettings::new(&node, identity::load_settings(engine)?))
}

pub(crate) fn permit_plain(settings: &SystemSettings) -> Result<()> {
    ensure!(
        !settings.requires_encryption(),
        "require_encryption is on, and this node has no active encryption key. Start it with --encryption-key-file, or \
         with --set require_encryption=off to store its data in clear"
    );
    Ok(())
}
