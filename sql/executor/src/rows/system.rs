//! Reads of system relations.

use crate::execution::{Batch, Operator, QueryContext};
use crate::large_objects::Listing;
use async_trait::async_trait;
use datum::Datum;
use plan::VirtualTableRef;
use plan::physical::{Node, Op, SystemKey};
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use system_tables::Sought;

pub(super) struct SystemRead {
    node: Arc<Node>,
    is_begun: bool,
    /// Their rows come after those from the catalog.
    large_objects: Option<Listing>,
}

impl SystemRead {
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: node.clone(), is_begun: false, large_objects: None }
    }

    /// The next rows. The first call decides which keys are sought: those for any of the rows `left`.
    async fn next_for(&mut self, left: &[Row], context: &QueryContext) -> Batch {
        let Op::Virtual { table: VirtualTableRef(table), columns, key } = &self.node.op else {
            return Err(SqlError::internal("a read of a system relation has none"));
        };
        let exec = &context.exec;
        let rows = if !std::mem::replace(&mut self.is_begun, true) {
            let listed = exec.listed_catalog.as_ref().filter(|_| table.lists_definitions());
            let catalog = listed.unwrap_or(&exec.catalog);
            let sought = key.as_ref().and_then(|key| {
                let values = key_values(key, left, context)?;
                Sought::new(table, key.ordinal, &values, catalog, exec.database)
            });
            self.large_objects = Listing::new(table, sought.as_ref(), exec);
            let known = exec.host.virtual_context(exec, table, sought).await?;
            Some(system_tables::rows(table, catalog, &known))
        } else if let Some(listing) = &mut self.large_objects {
            listing.next(exec).await?
        } else {
            None
        };
        let picked = |row: Row| columns.iter().map(|ordinal| row[*ordinal].clone()).collect();
        Ok(rows.map(|rows| rows.into_iter().map(picked).collect()))
    }
}

#[async_trait]
impl Operator for SystemRead {
    async fn next(&mut self, context: &QueryContext, _: usize) -> Batch {
        self.next_for(&[Row::new()], context).await
    }
}

/// The rows of `node`, or at least those with the keys that it has for any of the rows `left`.
pub(super) async fn rows(
    node: &Arc<Node>,
    left: &[Row],
    context: &QueryContext,
) -> SqlResult<Vec<Row>> {
    let (mut read, kept) = (SystemRead::new(node), Kept::new());
    let mut all = read.next_for(left, context).await?.unwrap_or_default();
    while let Some(mut rows) = read.next_for(left, context).await? {
        kept.rows_once(&rows)?;
        all.append(&mut rows);
    }
    Ok(all)
}

/// `None` if one fails. The condition then fails too, if a row reaches it.
fn key_values(key: &SystemKey, left: &[Row], context: &QueryContext) -> Option<Vec<Datum>> {
    let (eval, mut values) = (context.eval.borrow(), Vec::new());
    for (row, value) in left.iter().flat_map(|row| key.values.iter().map(move |value| (row, value)))
    {
        match value.eval(row, &eval).ok()? {
            Datum::Array(list) => values.extend_from_slice(&list.items),
            single => values.push(single),
        }
    }
    Some(values)
}
