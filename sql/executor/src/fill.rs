//! Stores the rows of a query in a new table.

use crate::dispatch::{Produced, run_rows};
use crate::execution::ExecContext;
use crate::stream::RowStream;
use crate::write::{CHUNK_ROWS, Effects, Rules, Writer};
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// For CREATE TABLE AS and REFRESH. `catalog` has the new `table`. Returns the number of rows.
pub async fn fill_table(
    table: u32,
    query: &plan::Plan,
    catalog: &Arc<catalog::Catalog>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<u64> {
    let mut rows = match run_rows(query, plan::Tag("SELECT"), ctx).await? {
        Produced::Stream(stream) => stream,
        Produced::Written(written) => RowStream::ready(written.rows).keeping(written.kept),
    };
    let ctx = Arc::new(ctx.with_catalog(catalog.clone(), &[]));
    let table = catalog.table(table).ok_or_else(|| SqlError::internal("the new table is gone"))?;
    let writer = Writer::new(&ctx, ctx.code(table)?);
    let rules = Rules { checks: &[], generated: &[] };
    let mut effects = Effects::default();
    let mut count = 0;
    while let Some(chunk) = rows.next(CHUNK_ROWS).await? {
        ctx.check_cancel()?;
        count += writer.insert(chunk, &rules, &mut effects).await?.len() as u64;
    }
    Ok(count)
}
