//! The sizes of tables and indexes, for `pg_relation_size` and its kin.
//!
//! The storage engine only estimates its files, in whole blocks, and knows nothing of rows that are
//! still in memory. So the start of a span is read and counted, and the engine is asked about the rest:
//!
//! ```text
//! span   |── read: keys and values of live rows ──|── estimated: files of one replica per range ──|
//! ```
//!
//! Rows are stored under their primary key. The keys count as the primary index, and the values as
//! the table, so that a table and its indexes add up to what is stored.

use super::Server;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::{IndexDescriptor, Relation, TableDescriptor, persistence};
use core_domain::{IsolationLevel, KvTransaction, ScanOptions, Span, StatementMode, TxnOptions};
use expr::session_facts::RelationSize;
use sql_error::SqlResult;
use std::sync::Arc;

/// So much of a span is read before the engine is asked about the rest.
const READ_BYTES: u64 = 16 << 20;
/// With less than this in files, the rest of a span is mostly in memory, and reading goes on.
const FILE_BYTES_MIN: u64 = 1 << 20;
/// A stored version also has its commit timestamp and its transaction's id.
const VERSION_BYTES: u64 = 16;

pub(crate) struct Sizes<'a> {
    server: &'a Server,
    txn: Arc<dyn KvTransaction>,
}

#[derive(Default)]
struct SpanSize {
    keys: u64,
    values: u64,
}

impl SpanSize {
    fn total(&self) -> u64 {
        self.keys + self.values
    }
}

impl<'a> Sizes<'a> {
    /// Reads in the statement's transaction, to count its own rows too. A SERIALIZABLE one would
    /// conflict with every writer of those rows, so it gets a separate reader.
    pub async fn new(server: &'a Server, txn: &Arc<dyn KvTransaction>) -> SqlResult<Self> {
        if txn.options().isolation != IsolationLevel::Serializable {
            return Ok(Self { server, txn: txn.clone() });
        }
        let txn = server.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        Ok(Self { server, txn })
    }

    pub async fn of_relation(
        &self,
        relation: &Relation<'_>,
        which: RelationSize,
    ) -> SqlResult<i64> {
        let bytes = match (relation, which) {
            (Relation::Table(table), _) => self.of_table(table, which).await?,
            (Relation::View(_) | Relation::Virtual(_), _) | (_, RelationSize::Indexes) => 0,
            (Relation::Index(table, index), _)
                if table.secondary_indexes().any(|i| i.oid == index.oid) =>
            {
                self.of_secondary_index(table, index).await?
            }
            (Relation::Index(table, _), _) => self.of_span(RowKeys::new(table).span()).await?.keys,
            (Relation::Sequence(sequence), _) => {
                self.of_span(Span::point(sequence.key())).await?.total()
            }
        };
        Ok(bytes as i64)
    }

    /// With their indexes.
    pub async fn of_tables(&self, tables: Vec<&Arc<TableDescriptor>>) -> SqlResult<i64> {
        let mut bytes = 0;
        for table in tables {
            bytes += self.of_table(table, RelationSize::Total).await?;
        }
        Ok(bytes as i64)
    }

    pub async fn of_large_objects(&self, database: &catalog::DatabaseDescriptor) -> SqlResult<i64> {
        Ok(self.of_span(catalog::large_objects::Storage::of(database).span()).await?.total() as i64)
    }

    pub async fn of_catalog(&self) -> SqlResult<i64> {
        Ok(self.of_span(persistence::span()).await?.total() as i64)
    }

    async fn of_table(&self, table: &TableDescriptor, which: RelationSize) -> SqlResult<u64> {
        let keys = RowKeys::new(table);
        let rows = self.of_span(keys.span()).await?;
        let primary_index = if keys.is_hidden() { 0 } else { rows.keys };
        let chunks = self.of_span(catalog::chunks::span(table.id));
        let mut bytes = match which {
            RelationSize::Main => return Ok(rows.total() - primary_index),
            RelationSize::Table => return Ok(rows.total() - primary_index + chunks.await?.total()),
            RelationSize::Indexes => primary_index,
            RelationSize::Total => rows.total() + chunks.await?.total(),
        };
        for index in table.secondary_indexes() {
            bytes += self.of_secondary_index(table, index).await?;
        }
        Ok(bytes)
    }

    async fn of_secondary_index(
        &self,
        table: &TableDescriptor,
        index: &IndexDescriptor,
    ) -> SqlResult<u64> {
        Ok(self.of_span(IndexKeys::new(table, index).all()).await?.total())
    }

    async fn of_span(&self, mut span: Span) -> SqlResult<SpanSize> {
        let mut size = SpanSize::default();
        let mut read_until = READ_BYTES;
        loop {
            let page = self.txn.scan(&span, ScanOptions::default()).await?;
            for (key, value) in &page.rows {
                size.keys += key.len() as u64;
                size.values += value.len() as u64 + VERSION_BYTES;
            }
            let Some(rest) = page.rest else { return Ok(size) };
            span = rest;
            if size.total() < read_until {
                continue;
            }
            read_until += READ_BYTES;
            let in_files = self.server.file_bytes_of_all(&span).await;
            if in_files >= FILE_BYTES_MIN {
                let keys = (in_files as f64 * size.keys as f64 / size.total() as f64) as u64;
                return Ok(SpanSize {
                    keys: size.keys + keys,
                    values: size.values + in_files - keys,
                });
            }
        }
    }
}
