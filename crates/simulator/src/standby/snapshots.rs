//! Checks that a snapshot of the standby is a snapshot of the primary.
//!
//! One transaction reads the standby's position, and every row, index entry and chunk that its catalog names. The
//! [model](crate::rules) has all versions of the primary, so the comparison needs no read there and suits any workload.

use crate::inspect::{Finding, is_serving};
use crate::world::Machine;
use crate::{rules, timeline};
use catalog::chunks;
use catalog::keys::{IndexKeys, RowKeys};
use catalog::temporary::FIRST_TEMPORARY_GROUP;
use core_domain::{Key, Span, StatementMode, Timestamp, TxnOptions, Value};
use sql::{Server, SqlError};
use sql_base::records;

struct Snapshot {
    /// On the primary's timeline.
    position: Timestamp,
    spans: Vec<(Span, Vec<(Key, Value)>)>,
}

/// Fails the run if the snapshot differs. Returns its position, or `None` before the first copy is complete.
pub(super) async fn check(machine: &Machine) -> Finding<Option<Timestamp>> {
    let process = is_serving(machine)?;
    let server = process.serving().expect("it was just asked").components.server.clone();
    let snapshot = process.run(async move { read(&server).await }).await;
    let snapshot = snapshot.ok_or_else(|| format!("m{} has stopped", machine.index))?;
    let Some(Snapshot { position, spans }) = snapshot.map_err(|error| error.to_string())? else {
        return Ok(None);
    };
    for (span, rows) in &spans {
        if let Some(difference) = rules::first_difference(span, position, rows) {
            timeline::fail("a snapshot of the standby", difference);
        }
    }
    Ok(Some(position))
}

async fn read(server: &Server) -> Result<Option<Snapshot>, SqlError> {
    let txn = server.kv.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
    let at = txn.begin_statement(StatementMode::Strong).await?;
    let Some(position) = sql::standby_position(&*txn).await? else { return Ok(None) };
    server.catalog.refresh().await?;
    let catalog = server.catalog.at(at).await?;
    let mut named = Vec::new();
    for table in catalog.tables() {
        named.extend([RowKeys::new(table).span(), chunks::span(table.id)]);
        named.extend(table.indexes.iter().map(|index| IndexKeys::new(table, index).all()));
    }
    named.retain(|span| span.start < Key::group_start(FIRST_TEMPORARY_GROUP));
    // The primary key is among the indexes.
    named.sort_by(|a, b| a.start.cmp(&b.start));
    named.dedup();
    let mut spans = Vec::new();
    for span in named {
        let rows = records::scan(&*txn, span.clone()).await?;
        spans.push((span, rows));
    }
    Ok(Some(Snapshot { position, spans }))
}
