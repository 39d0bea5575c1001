//! The list of prepared transactions, with the table locks that they keep.
//!
//! No node holds those locks in memory. A transaction that has taken a strong lock reads the list instead, and waits:
//!
//! ```text
//! PREPARE TRANSACTION   holds its weak locks, and proves them at the commit that lists it (`sql/locks/src/table/proofs.rs`)
//! a strong lock         granted and recorded ─▶ read the list at a new timestamp ─▶ wait for the conflicting entries
//! ```
//!
//! So either the strong lock finds the entry, or PREPARE TRANSACTION fails.

use crate::client::Client;
use core_domain::prepared::names_span;
use core_domain::services::{Blocker, Tracker};
use core_domain::{KvStore, StatementMode, TxnId, TxnOptions, record};
use serde::{Deserialize, Serialize};
use sql_base::limits::Limits;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::time::Duration;
use syntax::locks::TableLockMode;

/// A table's OID, and a mode.
pub type TableLock = (u32, TableLockMode);

const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Stored as CBOR, under [`name_key`](core_domain::prepared::name_key).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct PreparedTransaction {
    pub name: String,
    pub txn: TxnId,
    pub owner: u32,
    pub database: u32,
    /// Microseconds since 1970.
    pub prepared_at: i64,
    /// Only weak ones.
    pub tables: Vec<TableLock>,
}

impl PreparedTransaction {
    /// # Errors
    /// XX001.
    pub fn decode(stored: &[u8]) -> SqlResult<Self> {
        record::decode("a prepared transaction", stored)
            .map_err(|error| SqlError::new(sqlstate::DATA_CORRUPTED, error.to_string()))
    }

    pub fn blocks(&self, (table, mode): TableLock) -> bool {
        self.tables.iter().any(|(held, held_mode)| *held == table && held_mode.conflicts_with(mode))
    }
}

/// As of a new timestamp, in the order of their names.
///
/// # Errors
/// 58030 if the system range does not answer.
pub async fn list(kv: &dyn KvStore) -> SqlResult<Vec<PreparedTransaction>> {
    let txn = kv.begin(TxnOptions::default()).await?;
    txn.begin_statement(StatementMode::Strong).await?;
    let rows = records::scan(&*txn, names_span()).await?;
    rows.iter().map(|(_, stored)| PreparedTransaction::decode(stored)).collect()
}

/// Waits for the prepared transactions that conflict with `locks`, which the caller holds. Returns false if there is one and
/// it may not wait.
///
/// # Errors
/// What ends a lock wait.
pub async fn outwait(
    kv: &dyn KvStore,
    locks: &[TableLock],
    core: &dyn Client,
    limits: Limits,
    may_wait: bool,
) -> SqlResult<bool> {
    wait(kv, locks, (core, limits), may_wait, None).await
}

/// The same before the caller takes `locks`, so that it need not wait with them held. `tracker` learns what is in the way.
///
/// # Errors
/// What ends a lock wait.
pub async fn outwait_ahead(
    kv: &dyn KvStore,
    locks: &[TableLock],
    client: (&dyn Client, Limits),
    tracker: Option<&Tracker>,
) -> SqlResult<()> {
    wait(kv, locks, client, true, tracker).await.map(drop)
}

async fn wait(
    kv: &dyn KvStore,
    locks: &[TableLock],
    (core, limits): (&dyn Client, Limits),
    may_wait: bool,
    tracker: Option<&Tracker>,
) -> SqlResult<bool> {
    if !locks.iter().any(|(_, mode)| mode.keeps_writers_out()) {
        return Ok(true);
    }
    let is_in_the_way = |held: &PreparedTransaction| {
        let blocks = locks.iter().any(|lock| held.blocks(*lock));
        if let Some(tracker) = tracker.filter(|_| blocks) {
            tracker.blocked_by(Blocker::PreparedTransaction(held.txn));
        }
        blocks
    };
    // One read is no wait for a lock, however short `lock_timeout` is.
    let listed = tokio::select! {
        biased;
        listed = list(kv) => listed?,
        error = core.limit_reached(limits) => return Err(error),
    };
    let is_free = !listed.iter().any(is_in_the_way);
    if is_free || !may_wait {
        return Ok(is_free);
    }
    let _span = telemetry::trace::span("table lock wait");
    tokio::select! {
        biased;
        ended = until_none(kv, is_in_the_way) => ended.map(|()| true),
        error = core.lock_limit_reached(limits) => Err(error),
    }
}

pub async fn until_none(
    kv: &dyn KvStore,
    is_awaited: impl Fn(&PreparedTransaction) -> bool,
) -> SqlResult<()> {
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        let listed = list(kv).await?;
        if !listed.iter().any(&is_awaited) {
            return Ok(());
        }
    }
}
