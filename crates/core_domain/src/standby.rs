//! Which keys are a cluster's data, and the guard that keeps a standby cluster from changing them.
//!
//! ```text
//! /table/...                                  data
//! /system/catalog/, sequence/, row_ids        data: backups and standbys copy them
//! /system/epoch/standby                       whether the cluster is read-only. A change advances the schema epoch.
//! /system/standby                             what a standby follows, and its position
//! /system/holds/standby/<cluster>             on a primary, the versions that a standby still needs
//! ```
//!
//! Every other system key belongs to one cluster. A transaction that writes [`state_key`] applies the primary's changes or
//! promotes the cluster, and is the only kind that the guard does not check. All need cluster version 9.

use crate::error::KvResult;
use crate::history::hold_key;
use crate::id::TxnId;
use crate::key::{EPOCH_PATH, Key, Span};
use async_trait::async_trait;

const DATA_PATHS: [&str; 3] = ["catalog/", "row_ids", "sequence/"];
/// A merge of a provisional write that only records a conflict must wait too.
const MERGES_PATH: &str = "handoff/progress/";
const STATE_PATH: &str = "standby";

/// Decides whether transactions may change the cluster's data.
#[async_trait]
pub trait WriteGuard: Send + Sync {
    /// As far as this node knows.
    fn is_read_only(&self) -> bool;

    /// True if [`verify`](Self::verify) would succeed, by what this node knows.
    fn try_verify(&self, txn: TxnId) -> bool;

    /// Fails unless the cluster has been writable from the start of `txn` until the last timestamp that this node has seen.
    /// It is called like a [`CommitCheck`](crate::CommitCheck).
    async fn verify(&self, txn: TxnId) -> KvResult<()>;
}

/// The system keys that are data, in key order.
pub fn data_spans() -> [Span; 3] {
    DATA_PATHS.map(|path| Span::prefix(Key::system(path)))
}

/// Whether a transaction that writes `keys`, which ascend, must pass the [`WriteGuard`]. `has_others`: it has written more.
pub fn needs_guard<'k>(keys: impl Iterator<Item = &'k Key>, has_others: bool) -> bool {
    let mut has_data = has_others;
    for key in keys {
        if !key.is_system() {
            return true;
        }
        let path = &key.as_slice()[1..];
        if path == STATE_PATH.as_bytes() {
            return false;
        }
        has_data |=
            DATA_PATHS.iter().chain(&[MERGES_PATH]).any(|own| path.starts_with(own.as_bytes()));
    }
    has_data
}

/// Its value is a [`record`](crate::record) of a `bool`.
pub fn read_only_key() -> Key {
    Key::system(&format!("{EPOCH_PATH}standby"))
}

pub fn state_key() -> Key {
    Key::system(STATE_PATH)
}

/// With an empty name, the prefix of the holds of all standbys.
pub fn standby_hold_key(cluster: &str) -> Key {
    hold_key(&format!("standby/{cluster}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_local_records_and_applied_changes_pass_unguarded() {
        let needs = |keys: &[Key], has_others| needs_guard(keys.iter(), has_others);
        let (job, row) = (Key::system("jobs/next"), Key::group_start(1));
        assert!(!needs(&[read_only_key(), job.clone()], false));
        assert!(needs(std::slice::from_ref(&job), true));
        assert!(needs(&[job, row.clone()], false));
        assert!(needs(&[Key::system("sequence/0000016384")], false));
        assert!(!needs(&[Key::system("catalog/version"), state_key(), row], true));
    }
}
