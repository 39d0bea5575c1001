//! Edits a tree: for the statement that builds it, and in the background transactions that drain its queue.

use super::Snapshot;
use crate::vector_queue::QueueState;
use core_domain::Key;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use sql_error::SqlResult;
use vector_tree::{Editor, MEMBERS_MAX};

/// A batch has at most so many rows, and so many coordinates.
const BATCH_ROWS_MAX: usize = 4096;
const BATCH_COORDINATES_MAX: usize = 1 << 20;
impl Snapshot<'_> {
    pub async fn queue_state(&self) -> SqlResult<QueueState> {
        Ok(match self.next_batch().await?.len() {
            0 => QueueState::Empty,
            entries if entries < self.batch_rows() => QueueState::Short,
            _ => QueueState::Long,
        })
    }

    /// Moves one batch from the queue into the tree. The transaction must have locked the head before it took this snapshot.
    pub async fn drain(&self) -> SqlResult<()> {
        let entries = self.next_batch().await?;
        let mut rows = Vec::from_iter(
            entries.iter().filter_map(|entry| self.vector.queue.row_of(entry)).map(<[u8]>::to_vec),
        );
        rows.sort_unstable();
        rows.dedup();
        CodeProbe::VectorQueueDrained.reach_if(!rows.is_empty());
        let mut editor = self.editor().await?;
        editor.refresh(rows).await?;
        entries.into_iter().try_for_each(|entry| self.txn.delete(entry))?;
        self.write(editor).await
    }

    async fn next_batch(&self) -> SqlResult<Vec<Key>> {
        self.queue().await?.next(self.batch_rows()).await
    }

    pub(crate) fn batch_rows(&self) -> usize {
        Limit::VectorBatchRows
            .of(BATCH_ROWS_MAX.min(BATCH_COORDINATES_MAX / self.vector.space.width()))
    }

    pub(crate) async fn editor(&self) -> SqlResult<Editor<'_, Self>> {
        Ok(Editor::new(self.tree().await?, Limit::VectorPartitionMembers.of(MEMBERS_MAX), self))
    }

    pub(crate) async fn write(&self, editor: Editor<'_, Self>) -> SqlResult<()> {
        for (record, value) in editor.finish(self.shared.kv.now().await?.0) {
            match value {
                Some(value) => self.txn.put(self.vector.key(&record), value)?,
                None => self.txn.delete(self.vector.key(&record))?,
            }
            self.txn.spill().await?;
        }
        Ok(())
    }
}
