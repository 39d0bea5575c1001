//! The statistics of a table that is being rewritten, from a sample of the rows as they pass.
//!
//! Statistics belong to a table's storage, which a rewrite replaces. Without new ones, queries on a large table would be planned
//! blindly until a background analysis has read all of it.

use crate::execution::ExecContext;
use crate::statistics::activity::Changes;
use crate::statistics::sample::{Request, Sample};
use crate::table_code::TableCode;
use core_domain::TableId;
use sql_error::SqlResult;

/// The background analysis of a table with fewer rows takes only a moment.
const LARGE_ROWS_MIN: u64 = 30_000;

/// Gives the table the statistics of `sample`, if it had some in its `old` storage or is large. Otherwise its rows count toward
/// a background analysis.
pub fn analyze(code: &TableCode, old: TableId, sample: Sample, ctx: &ExecContext) -> SqlResult<()> {
    let statistics = &ctx.host.shared().statistics;
    let previous = ctx.host.uncommitted().lock().visible(statistics, old);
    let rows = sample.offered_rows();
    let changes = Changes::inserted(rows as usize);
    let is_due = previous.is_some() || (rows >= LARGE_ROWS_MIN && code.table.is_auto_analyzed());
    if !is_due {
        ctx.count_changes(code, changes);
        return Ok(());
    }
    code.usage.count_changes(changes.by_kind());
    let request = Request { columns: &[], is_automatic: true, previous };
    let analysis = sample.analyze(&request, || ctx.check_cancel())?;
    ctx.host.uncommitted().lock().add(statistics, analysis);
    Ok(())
}
