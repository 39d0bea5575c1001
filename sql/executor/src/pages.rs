//! The rows of a table in key order, read by another task while the caller works on the page before.

use crate::access::Cursor;
use crate::execution::{ExecContext, readers_max};
use crate::hits::Hits;
use crate::table_code::TableCode;
use core_domain::{ReadAt, Span};
use sql_base::cpu::supervised;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const PAGE_ROWS: usize = 4096;
const PAGES_AHEAD: usize = 4;

pub struct Pages {
    ctx: Arc<ExecContext>,
    source: Source,
}

enum Source {
    Direct(Box<Cursor>),
    Ahead { pages: mpsc::Receiver<Hits>, reader: JoinSet<SqlResult<()>> },
}

impl Pages {
    /// The whole rows in `spans`.
    ///
    /// # Errors
    /// Only internal ones.
    pub fn of_spans(
        code: &Arc<TableCode>,
        spans: Vec<Span>,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<Self> {
        let mut cursor = Cursor::by_key_prefix(code, &[], ctx.newest())?;
        cursor.read_instead(spans);
        Ok(Self::open(cursor, code, ctx.clone()))
    }

    /// All rows. Other nodes send only the columns `ordinals`.
    ///
    /// # Errors
    /// Only internal ones.
    pub fn of_columns(
        code: &Arc<TableCode>,
        ordinals: &[usize],
        read_at: ReadAt,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<Self> {
        let mut cursor = Cursor::by_key_prefix(code, &[], read_at)?;
        cursor.push_down_part(None, ordinals, ctx);
        Ok(Self::open(cursor, code, ctx.clone()))
    }

    fn open(mut cursor: Cursor, code: &TableCode, ctx: Arc<ExecContext>) -> Self {
        // A read of the transaction's own rows waits for its parts in flight, which must not happen beside its writes.
        let has_own_rows = ctx.txn.may_have_written(&code.row_keys.span());
        if has_own_rows || ctx.calls_routines || readers_max(&ctx) == 1 {
            return Self { ctx, source: Source::Direct(Box::new(cursor)) };
        }
        let ((sender, pages), mut reader) = (mpsc::channel(PAGES_AHEAD), JoinSet::new());
        let own = ctx.clone();
        reader.spawn(supervised(async move {
            while let Some(page) = cursor.hits(&own, PAGE_ROWS).await? {
                own.check_cancel()?;
                if sender.send(page).await.is_err() {
                    break;
                }
            }
            Ok(())
        }));
        Self { ctx, source: Source::Ahead { pages, reader } }
    }

    /// `None` at the end.
    ///
    /// # Errors
    /// Those of the scan.
    pub async fn next(&mut self) -> SqlResult<Option<Hits>> {
        let (pages, reader) = match &mut self.source {
            Source::Direct(cursor) => return cursor.hits(&self.ctx, PAGE_ROWS).await,
            Source::Ahead { pages, reader } => (pages, reader),
        };
        if let Some(page) = pages.recv().await {
            return Ok(Some(page));
        }
        while let Some(ended) = reader.join_next().await {
            ended.map_err(|error| SqlError::internal(format!("reading a table: {error}")))??;
        }
        Ok(None)
    }
}
