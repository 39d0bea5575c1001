//! The rows of a table in key order, read by another task while the caller works on the page before.

use core_domain::Span;
use executor::access::Cursor;
use executor::execution::{ExecContext, readers_max};
use executor::hits::Hits;
use executor::table_code::TableCode;
use sql_base::cpu::supervised;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::JoinSet;

const PAGE_ROWS: usize = 4096;
const PAGES_AHEAD: usize = 4;

pub(super) struct Pages {
    ctx: Arc<ExecContext>,
    source: Source,
}

enum Source {
    Direct(Box<Cursor>),
    Ahead { pages: mpsc::Receiver<Hits>, reader: JoinSet<SqlResult<()>> },
}

impl Pages {
    /// # Errors
    /// Only internal ones.
    pub fn open(
        code: &Arc<TableCode>,
        spans: Vec<Span>,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<Self> {
        let (mut cursor, ctx) = (Cursor::by_key_prefix(code, &[], ctx.newest())?, ctx.clone());
        cursor.read_instead(spans);
        // A read of the transaction's own rows waits for its parts in flight, which must not happen beside its writes.
        let has_own_rows = ctx.txn.may_have_written(&code.row_keys.span());
        if has_own_rows || ctx.calls_routines || readers_max(&ctx) == 1 {
            return Ok(Self { ctx, source: Source::Direct(Box::new(cursor)) });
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
        Ok(Self { ctx, source: Source::Ahead { pages, reader } })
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
