//! Compares a filled index with its table at one snapshot, before any query may use it.
//!
//! The entries that the rows should have and those that exist come in different orders, so each side is reduced to a
//! count and a sum of hashes. Duplicates need no check here: the backfill and the writers refuse them.
//!
//! Of a vector index, the rows in the tree are compared, apart from those in the queue. Its keys come before the tree's.

use super::{Pages, find_target};
use catalog::keys::RowKeys;
use core_domain::ReadAt;
use core_domain::hash::HashSet;
use core_domain::key::TABLE_KEY_HEADER;
use jobs::{IndexTask, Run};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher, Hash};

#[derive(Default, PartialEq, Eq)]
struct Digest {
    entries: u64,
    sum: u64,
}

/// # Errors
/// XX002 if they differ.
pub(super) async fn compare(task: &IndexTask, run: &Run<Server>) -> SqlResult<()> {
    let txn = records::begin_reading(&*run.server.kv).await?;
    let target = find_target(task, &run.server).await?;
    let (index, mut queued) = (target.index()?, HashSet::default());
    let (mut expected, mut found) = (Digest::default(), Digest::default());
    let mut entries = Pages::new(run, &*txn, index.keys.all());
    while let Some(page) = entries.next().await? {
        for (key, value) in &page {
            match index.vector.as_ref().map(|vector| vector.queue.row_of(key)) {
                None => found.add((key, value)),
                Some(Some(row)) => queued.extend([row.to_vec()]),
                Some(None) => {
                    let rows =
                        vector_tree::records::rows_in(&key.as_slice()[TABLE_KEY_HEADER..], value)?;
                    rows.iter().filter(|row| !queued.contains(*row)).for_each(|row| found.add(row));
                }
            }
        }
    }
    let mut rows = Pages::new(run, &*txn, target.code.row_keys.span());
    while let Some(page) = rows.next().await? {
        for (key, stored) in &page {
            for entry in target.entries((key, stored), &*txn, ReadAt::Snapshot).await? {
                match index.vector {
                    None => expected.add((&entry.key, &entry.value)),
                    Some(_) if queued.contains(RowKeys::suffix(key)) => {}
                    Some(_) => expected.add(RowKeys::suffix(key)),
                }
            }
        }
    }
    if expected == found {
        return Ok(());
    }
    let error = SqlError::new(
        sqlstate::INDEX_CORRUPTED,
        format!("index \"{}\" does not match its table", task.name),
    );
    Err(error.with_detail(format!(
        "It has {} entries, and its rows need {}.",
        found.entries, expected.entries
    )))
}

impl Digest {
    fn add(&mut self, entry: impl Hash) {
        self.entries += 1;
        self.sum =
            self.sum.wrapping_add(BuildHasherDefault::<DefaultHasher>::default().hash_one(entry));
    }
}
