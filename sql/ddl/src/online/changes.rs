//! The rows of a table that differ between two timestamps.

use catalog::table::ROWS_INDEX;
use core_domain::history::{Export, Versions};
use core_domain::limits::Limit;
use core_domain::{Key, ReadAt, Span, TableId, Timestamp, Value};
use executor::execution::ExecContext;
use sql_error::SqlResult;

const BATCH_ROWS: usize = 1000;

/// `None` where the row does not exist.
pub(super) struct RowChange {
    pub key: Key,
    pub old: Option<Value>,
    pub new: Option<Value>,
}

/// Has each key once.
pub(super) struct Batch {
    pub table: TableId,
    pub rows: Vec<RowChange>,
}

pub(super) struct Changes {
    table: TableId,
    after: Timestamp,
    page: Versions,
    rest: Option<Export>,
    /// Its versions come newest first, perhaps on several pages.
    last: Option<Key>,
}

pub(super) fn batch_rows() -> usize {
    Limit::CatchUpRows.of(BATCH_ROWS)
}

impl Changes {
    pub fn new(table: TableId, after: Timestamp, upto: Timestamp) -> Self {
        let span = Span::prefix(Key::index_prefix(table, ROWS_INDEX));
        let rest = Some(Export::new(span, Some(after), upto));
        Self { table, after, page: Versions(Value::new()), rest, last: None }
    }

    /// `None` at the end.
    pub async fn next(&mut self, ctx: &ExecContext) -> SqlResult<Option<Batch>> {
        let (mut keys, mut values) = (Vec::new(), Vec::new());
        while keys.len() < batch_rows() {
            if let Some(version) = self.page.next().transpose()? {
                if self.last.replace(version.key.clone()).is_none_or(|last| last != version.key) {
                    keys.push(version.key);
                    values.push(version.value);
                }
            } else if let Some(export) = self.rest.take_if(|_| keys.is_empty()) {
                let page = ctx.host.shared().kv.export(export).await?;
                (self.page, self.rest) = (Versions(page.versions), page.rest);
            } else {
                break;
            }
        }
        if keys.is_empty() {
            return Ok(None);
        }
        let old = ctx.txn.multi_get(&keys, ReadAt::Sample(self.after)).await?;
        let rows = keys.into_iter().zip(old).zip(values);
        let rows = rows.map(|((key, old), new)| RowChange { key, old, new });
        let rows = rows.filter(|row| row.old != row.new).collect();
        Ok(Some(Batch { table: self.table, rows }))
    }
}
