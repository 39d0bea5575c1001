//! Provisional writes that wait for their tables, and their conflicts.

use super::viewer::Viewer;
use super::{READ_TIMEOUT, table_name};
use crate::handoff::record::{self, ConflictId, Sides};
use crate::handoff::resolve;
use catalog::{Catalog, Rights};
use core_domain::{
    ConsistencyLevel, KvTransaction, ReadAt, ReadWish, StatementMode, TxnOptions, Value,
};
use datum::TypeContext;
use futures::future::BoxFuture;
use serde::Serialize;
use session::Server;
use session::server::peers::Question;
use session::server::sites::edge_infos;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;
use system_tables::{ConflictInfo, ProvisionalInfo};

/// Of the pending writes, and of the conflicts.
const ROWS_MAX: usize = 100;
/// Of one column's value.
const VALUE_BYTES_MAX: usize = 1000;

#[derive(Serialize)]
pub struct Conflicts {
    /// The oldest ones.
    pending: Vec<PendingRow>,
    /// The open ones first, then the newest.
    conflicts: Vec<ConflictRow>,
    open_count: usize,
    /// Why the conflicts could not be read.
    error: Option<String>,
    unheard: Vec<u64>,
}

#[derive(Serialize)]
struct PendingRow {
    id: String,
    node: u64,
    table: Option<String>,
    key: String,
    deletes: bool,
    at: i64,
}

#[derive(Serialize)]
struct ConflictRow {
    id: String,
    /// The node that took the provisional write.
    node: u64,
    /// That node's, if it is known.
    locality: Option<String>,
    table: String,
    key: String,
    strategy: String,
    outcome: String,
    is_open: bool,
    reason: Option<String>,
    at: i64,
    /// `None`: there was no row.
    before: Option<String>,
    ours: Option<String>,
    theirs: Option<String>,
    /// The same by column, while the conflict is open and its table exists.
    columns: Vec<ColumnRow>,
}

#[derive(Serialize)]
struct ColumnRow {
    name: String,
    before: Option<String>,
    ours: Option<String>,
    theirs: Option<String>,
}

/// # Errors
/// The catalog cannot be read.
pub async fn conflicts(server: &Server, viewer: &Viewer) -> SqlResult<Conflicts> {
    let catalog = server.catalog.current().await?;
    let pending = server.ask_all::<Vec<ProvisionalInfo>>(&Question::Provisional(ROWS_MAX));
    let ((pending, unheard), conflicts) =
        tokio::join!(pending, conflict_rows(server, &viewer.rights, &catalog));
    // Other nodes hold copies.
    let pending = pending.into_iter().flatten().chain(server.provisional_writes(ROWS_MAX)?);
    let pending: BTreeMap<_, _> = pending
        .map(|write| ((write.written, write.id.clone(), write.key.clone()), write))
        .collect();
    let pending = pending.into_values().take(ROWS_MAX).map(|write| {
        let table = write.key.table().and_then(|id| catalog.table_by_storage(id));
        PendingRow {
            table: table.map(|table| table_name(table, &catalog)),
            key: viewer.rights.readable_key(&write.key, &catalog),
            id: write.id,
            node: write.node,
            deletes: write.deletes,
            at: write.written / 1000,
        }
    });
    let error = conflicts.as_ref().err().map(|error| error.message.clone());
    let (conflicts, open_count) = conflicts.unwrap_or_default();
    Ok(Conflicts {
        pending: pending.collect(),
        conflicts,
        open_count,
        error,
        unheard: unheard.nodes(),
    })
}

/// The conflicts that wait for `resolve_conflict()`.
///
/// # Errors
/// No replica of the system range answers.
pub async fn open_conflicts(server: &Server) -> SqlResult<usize> {
    let (_, all) = read_conflicts(server).await?;
    Ok(all.iter().filter(|conflict| conflict.is_open).count())
}

/// As `resolve_conflict()`, in whichever database the conflict is.
///
/// # Errors
/// Those of that function.
pub fn resolve<'a>(
    server: &'a Arc<Server>,
    viewer: &'a Viewer,
    id: &'a str,
    choice: &'a str,
) -> BoxFuture<'a, SqlResult<Option<String>>> {
    Box::pin(async move {
        let resolving = Box::pin(resolve::resolve_conflict(server, None, viewer.actor, id, choice));
        Ok(sql_base::cpu::supervised(resolving).await?.0)
    })
}

/// At the newest snapshot if there is a quorum, or else at what the nearest replica has.
async fn read_conflicts(server: &Server) -> SqlResult<(Arc<dyn KvTransaction>, Vec<ConflictInfo>)> {
    let read = async |level| -> SqlResult<_> {
        let txn = server.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let wish = ReadWish { level, wait_max: READ_TIMEOUT, ..ReadWish::default() };
        txn.begin_statement(StatementMode::Read(&wish, &[record::span()])).await?;
        let all = record::conflicts(&*txn).await?;
        Ok((txn, all))
    };
    if let Ok(Ok(read)) =
        tokio::time::timeout(READ_TIMEOUT / 2, read(ConsistencyLevel::Strong)).await
    {
        return Ok(read);
    }
    let nearest = tokio::time::timeout(READ_TIMEOUT, read(ConsistencyLevel::Eventual)).await;
    nearest
        .map_err(|_| SqlError::new(sqlstate::IO_ERROR, "no replica of the system range answers"))?
}

/// Of the tables that `rights` may read. Also returns how many are open.
async fn conflict_rows(
    server: &Server,
    rights: &Rights,
    catalog: &Catalog,
) -> SqlResult<(Vec<ConflictRow>, usize)> {
    let (txn, mut all) = read_conflicts(server).await?;
    all.retain(|conflict| conflict.is_readable(rights, catalog));
    let open_count = all.iter().filter(|conflict| conflict.is_open).count();
    all.sort_by_key(|conflict| (!conflict.is_open, Reverse(conflict.written)));
    let (localities, mut rows) = (localities(server), Vec::new());
    for conflict in all.into_iter().take(ROWS_MAX) {
        let node = ConflictId::parse(&conflict.id)?.dot.node.0;
        rows.push(ConflictRow {
            node,
            locality: localities.get(&node).cloned(),
            columns: conflict_columns(server, &conflict, &*txn, catalog).await?,
            key: rights.readable_key(&conflict.key, catalog),
            id: conflict.id,
            table: conflict.table,
            strategy: conflict.strategy,
            outcome: conflict.outcome,
            is_open: conflict.is_open,
            reason: conflict.reason,
            at: conflict.written / 1000,
            before: conflict.before,
            ours: conflict.ours,
            theirs: conflict.theirs,
        });
    }
    Ok((rows, open_count))
}

/// Of the nodes and edge nodes that have one.
fn localities(server: &Server) -> BTreeMap<u64, String> {
    let nodes = server.config.cluster_view.nodes().into_iter().map(|node| (node.id, node.locality));
    let edges = edge_infos(server).into_iter().map(|edge| (edge.node, edge.locality.to_string()));
    nodes.chain(edges).filter(|(_, locality)| !locality.is_empty()).collect()
}

async fn conflict_columns(
    server: &Server,
    conflict: &ConflictInfo,
    txn: &dyn KvTransaction,
    catalog: &Catalog,
) -> SqlResult<Vec<ColumnRow>> {
    let table = conflict.key.table().and_then(|id| catalog.table_by_storage(id));
    let Some(table) = table.filter(|_| conflict.is_open) else { return Ok(Vec::new()) };
    let code = server.shared.codes.get(table, catalog)?;
    let sides = Sides::load(txn, ConflictId::parse(&conflict.id)?, ReadAt::Snapshot).await?;
    let decode = |side: &Option<Value>| side.as_ref().map(|row| code.decode_all(row)).transpose();
    let rows = [decode(&sides.before)?, decode(&sides.ours)?, decode(&sides.theirs)?];
    let columns = table.columns.iter().enumerate().map(|(ordinal, column)| {
        let [before, ours, theirs] = rows.each_ref().map(|row| {
            let value = row.as_ref().map(|row| &row[ordinal]).filter(|value| !value.is_null())?;
            let mut text = match value {
                datum::Datum::External(own) => format!("({} bytes)", own.pointer.bytes),
                value => datum::text::to_string(value, &column.ty.ty, &TypeContext::default()),
            };
            if text.len() > VALUE_BYTES_MAX {
                text.truncate(text.floor_char_boundary(VALUE_BYTES_MAX));
                text.push('…');
            }
            Some(text)
        });
        ColumnRow { name: column.name.clone(), before, ours, theirs }
    });
    Ok(columns.collect())
}
