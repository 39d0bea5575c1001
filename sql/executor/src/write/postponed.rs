//! UNIQUE … DEFERRABLE: an UPDATE may give a row a value that another row gives up later in the same statement.
//!
//! ```text
//! UPDATE t SET u = u + 1     u: 1, 2     entry 1 removed, entry 2 removed ─▶ entries 2 and 3 put
//! ```
//!
//! A unique index has one entry for a value, so the new ones are put after the old ones of their chunk are gone, and those
//! whose place is still taken then, after the last chunk. No row is without its entry beyond the UPDATE. While the
//! constraint is deferred, `deferred_unique.rs` takes the new entries instead. If routines run meanwhile, their
//! statements must find every row, so the entries that are left wait in the index as deferred ones do.

use super::CHUNK_ROWS;
use super::writer::Writer;
use catalog::keys::IndexEntry;
use core_domain::hash::HashSet;
use core_domain::{Key, Unlock};
use sql_base::memory::Kept;
use sql_error::SqlResult;

/// Index entries of rows that are written already.
#[derive(Default)]
pub(super) struct Postponed {
    /// Of the last chunk.
    pub new: Vec<IndexEntry>,
    /// Their places were taken, or somebody else was at them.
    left: Vec<IndexEntry>,
    /// The same, stored as waiting entries.
    waiting: Vec<IndexEntry>,
    kept: Kept,
}

impl Postponed {
    /// Entries for [`Postponed::put_rest`].
    pub fn of(left: Vec<IndexEntry>) -> Self {
        Self { left, ..Self::default() }
    }

    /// After a chunk: puts those that nothing is in the way of.
    ///
    /// # Errors
    /// 53200, and those of the store.
    pub async fn put_free(&mut self, writer: &Writer<'_>) -> SqlResult<()> {
        if self.new.is_empty() {
            return Ok(());
        }
        let txn = &writer.ctx.txn;
        let mut claimed = writer.try_claim(&keys_of(&self.new)).await?;
        let before = self.left.len();
        for entry in self.new.drain(..) {
            match claimed.as_mut().filter(|claimed| claimed.get(&entry.key).is_none()) {
                Some(claimed) => {
                    claimed.set(entry.key.clone(), Some(entry.value.clone()));
                    txn.put(entry.key, entry.value)?;
                }
                None => {
                    self.kept
                        .bytes(size_of::<IndexEntry>() + entry.key.len() + entry.value.len())?;
                    self.left.push(entry);
                }
            }
        }
        txn.unlock(&keys_of(&self.left[before..]), Unlock::LastRequest).await?;
        if writer.read_at_mark.is_some() {
            self.left.iter().try_for_each(|entry| writer.put_waiting(entry))?;
            self.waiting.append(&mut self.left);
        }
        Ok(txn.spill().await?)
    }

    /// After the last chunk.
    ///
    /// # Errors
    /// 23505, and what ends a wait.
    pub async fn put_rest(self, writer: &Writer<'_>) -> SqlResult<()> {
        let txn = &writer.ctx.txn;
        if !self.waiting.is_empty() {
            Box::pin(super::deferred_unique::check(
                writer.ctx,
                writer.code.table.oid,
                self.waiting,
            ))
            .await?;
        }
        for chunk in self.left.chunks(CHUNK_ROWS) {
            let mut occupied = writer.claim_in_turn(&keys_of(chunk), &HashSet::default()).await?;
            for IndexEntry { key, value, .. } in chunk {
                if occupied.get(key).is_some() {
                    return Err(writer.duplicate(&[], key)?);
                }
                occupied.set(key.clone(), Some(value.clone()));
                txn.put(key.clone(), value.clone())?;
            }
            txn.spill().await?;
        }
        Ok(())
    }
}

fn keys_of(entries: &[IndexEntry]) -> Vec<Key> {
    entries.iter().map(|entry| entry.key.clone()).collect()
}
