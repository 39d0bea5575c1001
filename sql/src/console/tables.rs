//! The tables and indexes of all databases, with their sizes and use. Sizes are the engines' estimates, so no row is read.

use super::table_name;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::{Oid, TableDescriptor};
use core_domain::Span;
use serde::{Deserialize, Serialize};
use session::Server;
use sql_error::SqlResult;
use std::cmp::Reverse;
use std::collections::HashMap;
use system_tables::UsageInfo;

#[derive(Clone, Copy, Default, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum TableOrder {
    #[default]
    Size,
    Reads,
    Writes,
    UnusedIndexes,
}

#[derive(Serialize)]
pub struct Tables {
    tables: Vec<TableRow>,
    /// These three count also the tables beyond the limit.
    count: usize,
    size_bytes: u64,
    unused_indexes: usize,
    unheard: Vec<u64>,
}

/// Its sizes and reads include those of its indexes.
#[derive(Serialize)]
struct TableRow {
    name: String,
    /// As of the last analysis.
    rows: Option<u64>,
    size_bytes: u64,
    scans: u64,
    full_scans: u64,
    rows_read: u64,
    rows_written: u64,
    /// Without the primary key, which holds the rows.
    indexes: Vec<IndexRow>,
}

#[derive(Serialize)]
struct IndexRow {
    name: String,
    size_bytes: u64,
    scans: u64,
    rows_read: u64,
    /// It enforces no constraint, and every node has answered that it was not scanned.
    is_unused: bool,
}

/// What the nodes have reported.
struct Counted {
    usage: UsageInfo,
    is_complete: bool,
    sizes: HashMap<Oid, u64>,
}

/// The first `limit` tables with `filter` in their names. Every role can read these figures in SQL too.
///
/// # Errors
/// The catalog cannot be read; 55000 until all nodes can report sizes.
pub async fn tables(
    server: &Server,
    filter: &str,
    order: TableOrder,
    limit: usize,
) -> SqlResult<Tables> {
    let (catalog, filter) = (server.catalog.current().await?, filter.to_lowercase());
    let mut named =
        Vec::from_iter(catalog.tables().map(|table| (table_name(table, &catalog), table)));
    named.retain(|(name, table)| {
        table.partition_key.is_none() && name.to_lowercase().contains(&filter)
    });
    named.sort_by(|a, b| a.0.cmp(&b.0));
    let spans = named.iter().flat_map(|(_, table)| spans_of(table)).collect();
    let ((usage, uncounted), (sizes, unmeasured)) =
        tokio::join!(server.usage_of_all(), server.stored_bytes_of_all(spans));
    let mut unheard = unmeasured.nodes();
    unheard.extend(uncounted.nodes());
    unheard.sort_unstable();
    unheard.dedup();
    let counted = Counted { usage, sizes, is_complete: unheard.is_empty() };
    let mut tables = Vec::from_iter(
        named.into_iter().map(|(name, table)| table_row(server, name, table, &counted)),
    );
    let unused = |table: &TableRow| table.indexes.iter().filter(|index| index.is_unused).count();
    tables.sort_by_key(|table| {
        Reverse(match order {
            TableOrder::Size => table.size_bytes,
            TableOrder::Reads => table.rows_read,
            TableOrder::Writes => table.rows_written,
            TableOrder::UnusedIndexes => unused(table) as u64,
        })
    });
    let (count, unused_indexes) = (tables.len(), tables.iter().map(unused).sum());
    tables.truncate(limit);
    Ok(Tables { tables, count, size_bytes: counted.sizes.values().sum(), unused_indexes, unheard })
}

fn table_row(
    server: &Server,
    name: String,
    table: &TableDescriptor,
    counted: &Counted,
) -> TableRow {
    let size = |oid: Oid| counted.sizes.get(&oid).copied().unwrap_or(0);
    let indexes = table.secondary_indexes().map(|index| {
        let usage = counted.usage.of([index.oid]);
        let is_unused =
            counted.is_complete && usage.scans == 0 && !index.unique && index.exclusion.is_empty();
        IndexRow {
            name: index.name.clone(),
            size_bytes: size(index.oid),
            scans: usage.scans,
            rows_read: usage.rows_read,
            is_unused,
        }
    });
    let oids = || table.indexes.iter().map(|index| index.oid).chain([table.oid]);
    let (own, all) = (counted.usage.of([table.oid]), counted.usage.of(oids()));
    TableRow {
        name,
        rows: server
            .shared
            .statistics
            .committed(table.id)
            .map(|analysis| analysis.statistics.rows as u64),
        size_bytes: oids().map(size).sum(),
        scans: all.scans,
        full_scans: own.scans,
        rows_read: all.rows_read,
        rows_written: own.inserted + own.updated + own.deleted,
        indexes: indexes.collect(),
    }
}

fn spans_of(table: &TableDescriptor) -> impl Iterator<Item = (Oid, Span)> {
    let indexes =
        table.secondary_indexes().map(|index| (index.oid, IndexKeys::new(table, index).all()));
    indexes.chain([(table.oid, RowKeys::new(table).span())])
}
