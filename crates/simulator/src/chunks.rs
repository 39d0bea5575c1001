//! Compares the chunks that each table has with those that its rows point to.

use crate::inspect::{Finding, is_serving};
use crate::world::World;
use catalog::keys::RowKeys;
use catalog::{chunks, rows};
use core_domain::Key;
use sql::{Server, SqlError};
use sql_base::records;
use std::collections::BTreeSet;

/// No chunk is missing, and none is left over.
pub async fn chunks_are_exact(world: &World) -> Finding {
    let process = is_serving(world.machines()[0])?;
    let server = process.serving().expect("it was just asked").components.server.clone();
    match process.run(async move { first_mismatch(&server).await }).await {
        Some(Ok(mismatch)) => mismatch.map_or(Ok(()), Err),
        Some(Err(error)) => Err(error.to_string()),
        None => Err("m0 has stopped".to_owned()),
    }
}

async fn first_mismatch(server: &Server) -> Result<Option<String>, SqlError> {
    let txn = records::begin_reading(&*server.kv).await?;
    for table in server.catalog.refresh().await?.tables() {
        let mut wanted = BTreeSet::new();
        for (_, row) in records::scan(&*txn, RowKeys::new(table).span()).await? {
            let pointers = rows::externals_of(&row)?.into_iter();
            wanted.extend(pointers.flat_map(|(_, pointer)| chunks::keys(table.id, pointer)));
        }
        let stored = records::scan(&*txn, chunks::span(table.id)).await?;
        let stored: BTreeSet<Key> = stored.into_iter().map(|(key, _)| key).collect();
        if let Some(key) = wanted.symmetric_difference(&stored).next() {
            let how = if wanted.contains(key) { "missing" } else { "left over" };
            return Ok(Some(format!("chunk {key} of table {} is {how}", table.name)));
        }
    }
    Ok(None)
}
