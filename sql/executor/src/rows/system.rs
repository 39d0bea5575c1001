//! Reads of system relations.

use crate::execution::{Batch, Operator, QueryContext};
use async_trait::async_trait;
use datum::Datum;
use plan::VirtualTableRef;
use plan::physical::{Node, Op, SystemKey};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;
use system_tables::Sought;

pub(super) struct SystemRead {
    /// `None` once it is read.
    node: Option<Arc<Node>>,
}

impl SystemRead {
    pub fn new(node: &Arc<Node>) -> Self {
        Self { node: Some(node.clone()) }
    }
}

#[async_trait]
impl Operator for SystemRead {
    async fn next(&mut self, context: &QueryContext, _: usize) -> Batch {
        let Some(node) = self.node.take() else { return Ok(None) };
        rows(&node, &[Row::new()], context).await.map(Some)
    }
}

/// The rows of `node`, or at least those with the keys that it has for any of the rows `left`.
pub(super) async fn rows(node: &Node, left: &[Row], context: &QueryContext) -> SqlResult<Vec<Row>> {
    let Op::Virtual { table: VirtualTableRef(table), columns, key } = &node.op else {
        return Err(SqlError::internal("a read of a system relation has none"));
    };
    let exec = &context.exec;
    let catalog =
        exec.listed_catalog.as_ref().filter(|_| table.lists_definitions()).unwrap_or(&exec.catalog);
    let sought = key.as_ref().and_then(|key| {
        Sought::new(table, key.ordinal, &key_values(key, left, context)?, catalog, exec.database)
    });
    let rows =
        system_tables::rows(table, catalog, &exec.host.virtual_context(exec, table, sought).await?);
    let picked = |row: Row| columns.iter().map(|ordinal| row[*ordinal].clone()).collect();
    Ok(rows.into_iter().map(picked).collect())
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
