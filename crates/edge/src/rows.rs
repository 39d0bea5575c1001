//! Writes the rows of a page into an edge node's engine, and finds the rows whose deletions the cluster has forgotten.
//!
//! Once the newer rows of a page are written, the edge node has every row that the cluster has, and perhaps more. So a tally that
//! counts as many rows here proves that they are the same:
//!
//! ```text
//! the cluster   a   c d │ e f g │        tallies: 3 up to d, 3 up to g
//! here          a b c d │ e f g │ h      4 up to d: look closer; h lies beyond the last tally, and is deleted
//! closer        a │ c │ d                a tally of one row names it: b is deleted
//! ```
//!
//! All functions block on the disk.

use crate::messages::Tally;
use bytes::Bytes;
use core_domain::history::Versions;
use core_domain::{Key, KvResult, Span, Timestamp, TxnId};
use storage::keyspace::{end_of_family, span_bounds, version_key};
use storage::mvcc::{Scan, encode_version};
use storage::{Cf, Engine, WriteBatch};

/// Deletions in one batch.
const DELETIONS_MAX: usize = 4096;

/// What the tallies of a span have shown.
#[derive(Debug, PartialEq, Eq)]
pub enum Pruned {
    /// These spans have deleted rows, which finer tallies must name. Without any, the span is exact.
    Doubtful(Vec<Span>),
    /// The copy lacks a row that it should have.
    Incomplete,
}

/// Adds packed `versions` to `batch`, at their own commit timestamps.
///
/// # Errors
/// `Corruption` if they are cut short.
pub fn put_versions(batch: &mut WriteBatch, versions: Bytes) -> KvResult<()> {
    for version in Versions(versions) {
        let version = version?;
        put(batch, &version.key, version.commit, version.value.as_deref());
    }
    Ok(())
}

fn put(batch: &mut WriteBatch, key: &Key, commit: Timestamp, value: Option<&[u8]>) {
    // Only a leader asks for the writer of a version.
    let stored = encode_version(TxnId(commit.0), value);
    batch.put(Cf::Data, version_key(key.as_slice(), commit), stored);
}

/// Deletes, as of `at`, the rows of `span` that `tallies` prove to be gone by then.
///
/// # Errors
/// Of the disk.
pub fn prune(
    engine: &dyn Engine,
    span: &Span,
    tallies: &[Tally],
    at: Timestamp,
) -> KvResult<Pruned> {
    let (mut counts, mut index, mut unread) = (vec![0; tallies.len()], 0, Some(span.clone()));
    while let Some(part) = unread {
        let mut gone = WriteBatch::new();
        let mut scan = Scan::new(engine, &part, at, false);
        let stopped = scan.visit(|key, _| {
            index += tallies[index..].partition_point(|tally| tally.last.as_slice() < key);
            match tallies.get(index) {
                Some(tally) if tally.rows > 1 || tally.last.as_slice() == key => counts[index] += 1,
                _ => put(&mut gone, &key.into(), at, None),
            }
            gone.ops().len() >= DELETIONS_MAX
        })?;
        let rest = stopped.map(|last| Span::new(Key::from(last).next(), span.end.clone()));
        unread = rest.filter(|rest| !rest.is_empty());
        drop(scan);
        if !gone.is_empty() {
            engine.write(gone, false)?;
        }
    }
    let (mut doubtful, mut start) = (Vec::new(), span.start.clone());
    for (tally, count) in tallies.iter().zip(counts) {
        let start = std::mem::replace(&mut start, tally.last.next());
        if count < u64::from(tally.rows) {
            return Ok(Pruned::Incomplete);
        } else if count > u64::from(tally.rows) {
            doubtful.push(Span::new(start, tally.last.next()));
        }
    }
    Ok(Pruned::Doubtful(doubtful))
}

/// Adds the deletion of all versions in `span` to `batch`.
pub fn erase(batch: &mut WriteBatch, span: &Span) {
    let (lower, upper) = span_bounds(span);
    batch.delete_range(Cf::Data, lower, upper.unwrap_or_else(end_of_family));
}
