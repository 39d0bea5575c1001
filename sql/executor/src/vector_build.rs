//! Builds the tree of a new vector index.

use crate::access::Cursor;
use crate::execution::ExecContext;
use crate::table_code::TableCode;
use crate::vector_index::Snapshot;
use crate::vector_queue::member_of;
use catalog::IndexId;
use core_domain::ReadAt;
use sql_base::memory;
use sql_error::SqlResult;
use std::sync::Arc;

/// A build writes its changes when it holds so much, or this share of the node's memory for queries.
const BUILD_BYTES_MAX: usize = 128 << 20;

const BUILD_MEMORY_SHARE: usize = 8;

/// Puts every row of the table into a new index.
///
/// # Errors
/// Those of the index's expressions; 54000 for a long primary key.
pub async fn build(code: &Arc<TableCode>, index: IndexId, ctx: &ExecContext) -> SqlResult<()> {
    let read_at = match ctx.newest() {
        ReadAt::Latest => ReadAt::Sample(ctx.host.shared().kv.now().await?),
        fixed => fixed,
    };
    let snapshot = Snapshot::of_statement(code, index, read_at, ctx)?;
    let mut cursor = Cursor::by_key_prefix(code, &[], snapshot.read_at)?;
    let mut editor = snapshot.editor().await?;
    while !cursor.is_at_end() {
        let mut batch = Vec::new();
        while batch.len() < snapshot.batch_rows()
            && let Some(page) = cursor.next(ctx, &snapshot.columns, snapshot.batch_rows()).await?
        {
            ctx.note_page(&page).await?;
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
