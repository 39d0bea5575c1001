//! Writes. They are buffered until the commit, unless the transaction is so large that it spills them to the leaders.

use super::{KvLocks, LockMode, LockedValue, WaitPolicy};
use crate::dropped::dropped_row;
use crate::error::KvResult;
use crate::key::{Key, Span, Value};
use crate::node::ReplicationMode;
use crate::scan::PackedRows;
use async_trait::async_trait;

#[async_trait]
pub trait KvWrites: Send + Sync {
    /// Buffers a write. The key must be locked in a mode that permits writes, or be one that no
    /// other transaction can write (a fresh hidden row id, a non-unique index entry).
    fn put(&self, key: Key, value: Value) -> KvResult<()>;
    fn delete(&self, key: Key) -> KvResult<()>;

    /// Adds bytes to the transaction's entry in a [change log](crate::change_log). Savepoints undo it like any write.
    ///
    /// # Errors
    /// Those of [`put`](Self::put); `Internal` if the transaction has only a virtual id.
    fn append(&self, log: crate::TableId, bytes: &[u8]) -> KvResult<()>;

    /// Appends bytes that apply to all that follows about `subject`. Does nothing if they are that subject's last heading
    /// already, or if the cluster version has no headings.
    ///
    /// # Errors
    /// Those of [`append`](Self::append).
    fn append_heading(&self, log: crate::TableId, subject: u32, bytes: &[u8]) -> KvResult<()>;

    /// Has `span` erased after the commit, once no snapshot needs it. Its keys must never be used again, as those of a
    /// dropped table or index.
    ///
    /// # Errors
    /// Those of [`put`](Self::put).
    fn drop_span(&self, span: &Span) -> KvResult<()> {
        let (key, value) = dropped_row(span);
        self.put(key, value)
    }

    /// Locks and writes keys that must be free now, whatever the snapshot shows. Returns the first key that is taken, possibly
    /// only from a later call. A call without rows waits for the checks of all earlier calls.
    async fn insert(&self, rows: PackedRows, wait: WaitPolicy) -> KvResult<Option<Key>>;

    /// Spills buffered writes if the transaction exceeds its memory. Call it between two chunks of rows.
    async fn spill(&self) -> KvResult<()>;

    /// Whether the transaction may have written in `span`. Of spilled writes, only the first and the last key are known.
    fn may_have_written(&self, span: &Span) -> bool;

    /// Makes the writes provisional: `lock` only reads on this node, and the commit leaves a hint here and on `copies` other
    /// nodes. Call it before the first write. Returns the mode that the writes will have: `Quorum` if there is no other node.
    fn write_provisionally(&self, copies: usize) -> ReplicationMode;

    /// For a provisional write of `key`: its hint records `value` as what the writer saw, in place of what its lock returned.
    fn replace_seen(&self, key: &Key, value: Value);
}

/// [`KvWrites::insert`] for few rows, by `claim` and `put`.
///
/// # Errors
/// Those of `claim` and `put`.
pub async fn insert_by_locks<T: KvLocks + KvWrites>(
    txn: &T,
    rows: PackedRows,
    wait: WaitPolicy,
) -> KvResult<Option<Key>> {
    if rows.is_empty() {
        return Ok(None);
    }
    let mut rows: Vec<(Key, Value)> = rows.unpack().collect();
    rows.sort_by(|a, b| a.0.cmp(&b.0));
    if let Some(pair) = rows.windows(2).find(|pair| pair[0].0 == pair[1].0) {
        return Ok(Some(pair[0].0.clone()));
    }
    let keys: Vec<Key> = rows.iter().map(|(key, _)| key.clone()).collect();
    let locked = txn.claim(&keys, LockMode::Exclusive, wait).await?;
    let holds = |locked: &LockedValue| matches!(locked, LockedValue::Locked { value: Some(_), .. });
    if let Some(at) = locked.iter().position(holds) {
        return Ok(Some(keys[at].clone()));
    }
    rows.into_iter().try_for_each(|(key, value)| txn.put(key, value))?;
    Ok(None)
}
