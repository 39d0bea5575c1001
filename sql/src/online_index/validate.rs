//! Compares a filled index with its table at one snapshot, before any query may use it.
//!
//! The entries that the rows should have and those that exist come in different orders, so each side is reduced to a
//! count and a sum of hashes. Duplicates need no check here: the backfill and the writers refuse them.

use super::{IndexTask, scan};
use crate::error::{SqlError, SqlResult};
use crate::jobs::{Run, store};
use core_domain::{Key, Value};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

#[derive(Default, PartialEq, Eq)]
struct Digest {
    entries: u64,
    sum: u64,
}

/// # Errors
/// XX002 if they differ.
pub(super) async fn compare(task: &IndexTask, run: &Run) -> SqlResult<()> {
    let txn = store::begin_reading(&*run.server.kv).await?;
    let target = task.target(&run.server).await?;
    let (mut expected, mut found) = (Digest::default(), Digest::default());
    scan(run, &*txn, target.code.row_keys.span(), |key, stored| {
        for entry in target.entries(key, stored)? {
            expected.add(&entry.key, &entry.value);
        }
        Ok(())
    })
    .await?;
    scan(run, &*txn, target.index()?.keys.all(), |key, value| {
        found.add(key, value);
        Ok(())
    })
    .await?;
    if expected == found {
        return Ok(());
    }
    let error = SqlError::new("XX002", format!("index \"{}\" does not match its table", task.name));
    Err(error.with_detail(format!(
        "It has {} entries, and its rows need {}.",
        found.entries, expected.entries
    )))
}

impl Digest {
    fn add(&mut self, key: &Key, value: &Value) {
        self.entries += 1;
        self.sum = self
            .sum
            .wrapping_add(BuildHasherDefault::<DefaultHasher>::default().hash_one((key, value)));
    }
}
