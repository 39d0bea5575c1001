//! The two writers of a tree: the statement that builds it, and the background transactions that drain its queue.

use super::queue::member_of;
use super::{QueueState, Snapshot};
use crate::access::Cursor;
use crate::context::ExecContext;
use crate::relational::memory;
use crate::table_code::TableCode;
use catalog::IndexId;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use core_domain::{Key, ReadAt};
use sql_base::SqlResult;
use std::sync::Arc;
use vector_tree::{Editor, MEMBERS_MAX};

/// A batch has at most so many rows, and so many coordinates.
const BATCH_ROWS_MAX: usize = 4096;
const BATCH_COORDINATES_MAX: usize = 1 << 20;
/// A build writes its changes when it holds so much, or this share of the node's memory for queries.
const BUILD_BYTES_MAX: usize = 128 << 20;
const BUILD_MEMORY_SHARE: usize = 8;

/// Puts every row of the table into a new index. No other transaction can write the table.
///
/// # Errors
/// Those of the index's expressions; 54000 for a long primary key.
pub async fn build(code: &Arc<TableCode>, index: IndexId, ctx: &ExecContext) -> SqlResult<()> {
    let snapshot = Snapshot::of_statement(
        code,
        index,
        ReadAt::Sample(ctx.host.shared().kv.now().await?),
        ctx,
    )?;
    let mut cursor = Cursor::by_key_prefix(code, &[], snapshot.read_at)?;
    let mut editor = snapshot.editor().await?;
    while !cursor.is_at_end() {
        let mut batch = Vec::new();
        while batch.len() < snapshot.batch_rows()
            && let Some(page) = cursor.next(ctx, &snapshot.columns, snapshot.batch_rows()).await?
        {
            ctx.check_cancel()?;
            for found in page {
                if let Some(value) = snapshot.indexed_value(&found.row)? {
                    batch.push((member_of(&found.key)?.to_vec(), snapshot.vector.position(&value)));
                }
            }
        }
        editor.add(batch).await?;
        if editor.bytes() > BUILD_BYTES_MAX.min(memory::budget() / BUILD_MEMORY_SHARE) {
            snapshot.write(editor).await?;
            editor = snapshot.editor().await?;
        }
    }
    snapshot.write(editor).await
}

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

    fn batch_rows(&self) -> usize {
        Limit::VectorBatchRows
            .of(BATCH_ROWS_MAX.min(BATCH_COORDINATES_MAX / self.vector.space.width()))
    }

    async fn editor(&self) -> SqlResult<Editor<'_, Self>> {
        Ok(Editor::new(self.tree().await?, Limit::VectorPartitionMembers.of(MEMBERS_MAX), self))
    }

    async fn write(&self, editor: Editor<'_, Self>) -> SqlResult<()> {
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
