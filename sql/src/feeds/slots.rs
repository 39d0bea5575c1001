//! The rows of replication slots.
//!
//! ```text
//! /system/feeds/slots/<name>   catalog::feeds::Slot
//! /system/holds/slot/<name>    it needs no change up to this boundary; without the row, the slot is lost
//! /system/feeds/logs           locked to add a slot or to drop a change log; nothing is stored there
//! ```

use super::position;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::feeds::{Slot, SlotHolder, SlotInfo};
use catalog::{Catalog, Oid};
use core_domain::history::{encode_hold, slot_hold_key};
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::{Key, KvTransaction, Span, TableId, Timestamp};
use datum::Lsn;
use executor::change_log::log_of;
use schema_changes::{CatalogChange, publication};
use session::Server;
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::time::Duration;

/// Another session may claim a slot whose holder has been silent for so long.
const CLAIM_TIMEOUT: Duration = Duration::from_secs(5);
const NAME_BYTES_MAX: usize = 63;

pub(super) fn key(name: &str) -> Key {
    Key::system(&format!("feeds/slots/{name}"))
}

/// # Errors
/// 42602, 42622.
pub(crate) fn check_name(name: &str) -> SqlResult<()> {
    if name.len() > NAME_BYTES_MAX {
        return Err(SqlError::new(sqlstate::NAME_TOO_LONG, "replication slot name is too long"));
    }
    if name.is_empty() || !name.bytes().all(|byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'_'))
    {
        return Err(SqlError::new(sqlstate::INVALID_NAME, format!("replication slot name \"{name}\" is invalid"))
            .with_hint("Replication slot names may only contain lower case letters, numbers, and the underscore character."));
    }
    Ok(())
}

/// # Errors
/// 42704.
pub(super) async fn lock(txn: &dyn KvTransaction, name: &str) -> SqlResult<Slot> {
    let found =
        if check_name(name).is_ok() { records::lock_record(txn, &key(name)).await? } else { None };
    found.ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("replication slot \"{name:.63}\" does not exist"),
        )
    })
}

pub(super) async fn all(txn: &dyn KvTransaction) -> SqlResult<Vec<Slot>> {
    records::read_all(txn, Span::prefix(key(""))).await
}

/// The slot must be locked.
pub(super) async fn remove(txn: &dyn KvTransaction, name: &str) -> SqlResult<()> {
    records::lock_value(txn, &slot_hold_key(name)).await?;
    records::write(txn, vec![(key(name), None), (slot_hold_key(name), None)])
}

/// Moves the hold of a locked slot forward. Returns where it is, or `None` if the slot is lost.
pub(super) async fn raise_hold(
    txn: &dyn KvTransaction,
    name: &str,
    to: Timestamp,
) -> SqlResult<Option<Timestamp>> {
    let hold: Option<Timestamp> = records::lock_record(txn, &slot_hold_key(name)).await?;
    if hold.is_some_and(|hold| hold < to) {
        txn.put(slot_hold_key(name), encode_hold(to))?;
    }
    Ok(hold.map(|hold| hold.max(to)))
}

pub(super) fn live_holder(slot: &Slot, now: Timestamp) -> Option<&SlotHolder> {
    slot.holder.as_ref().filter(|_| slot.is_temporary || now < slot.heartbeat.plus(CLAIM_TIMEOUT))
}

pub(super) fn lost(name: &str) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, format!("can no longer access replication slot \"{name}\""))
        .with_detail("It lagged by more than slot_lag_max, or while a disk was nearly full, or the cluster was recovered or restored.")
        .with_hint("Drop the slot, and copy the tables again.")
}

/// Whether the database exists, and its writers do not append to `log`.
pub(super) fn is_abandoned(log: TableId, database: Oid, catalog: &Catalog) -> bool {
    catalog.database(database).is_some_and(|own| own.change_log != Some(log))
        && !is_planted(PlantedBug::SlotSurvivesRestore)
}

/// Keeps other transactions from adding slots and from dropping logs. `txn` then reads at a new snapshot.
pub(super) async fn lock_logs(txn: &dyn KvTransaction) -> SqlResult<()> {
    records::lock_value(txn, &Key::system("feeds/logs")).await?;
    Ok(txn.begin_statement(core_domain::StatementMode::Write).await.map(drop)?)
}

/// Returns the database's log as it is once `txn` commits, which must have called [`lock_logs`].
pub(super) async fn set_change_log(
    server: &Server,
    txn: &dyn KvTransaction,
    database: Oid,
    is_wanted: bool,
) -> SqlResult<Option<TableId>> {
    let log = log_of(database, &*server.catalog.refresh().await?);
    if log.is_some() == is_wanted {
        return Ok(log);
    }
    let changing = server.change_catalog(txn, |newest| {
        let mut change = CatalogChange::new(newest, database, BOOTSTRAP_ROLE, &[]);
        publication::set_change_log(&mut change, is_wanted)?;
        Ok((change.finish(), ()))
    });
    Ok(log_of(database, &changing.await?.0.catalog))
}

/// `None` if the slot is lost.
pub(super) async fn hold_of(
    server: &Server,
    slot: &Slot,
    txn: &dyn KvTransaction,
) -> SqlResult<Option<Timestamp>> {
    let hold = records::read_record(txn, &slot_hold_key(&slot.name)).await?;
    Ok(if has_gap(server, slot).await? { None } else { hold })
}

/// Whether the slot's log lacks changes, after a recovery or RESTORE CLUSTER.
pub(super) async fn has_gap(server: &Server, slot: &Slot) -> SqlResult<bool> {
    if server.catalog.is_outdated() {
        server.catalog.catch_up().await?;
    }
    let is_cut_off = |catalog: &Catalog| is_abandoned(slot.log, slot.database, catalog);
    // The slot may be newer than the catalog that this node knows.
    Ok(slot.recovery != server.config.cluster_view.recovery()
        || is_cut_off(&*server.catalog.current().await?)
            && is_cut_off(&*server.catalog.refresh().await?))
}

/// As of now, whatever the caller's snapshot is.
pub(super) async fn slot_infos(server: &Server) -> SqlResult<Vec<SlotInfo>> {
    let txn = records::begin_reading(&*server.kv).await?;
    let now = txn.statement().snapshot.unwrap_or_default();
    let age =
        |at: Timestamp| Duration::from_millis(now.physical_ms().saturating_sub(at.physical_ms()));
    let mut infos = Vec::new();
    for mut slot in all(&*txn).await? {
        slot.holder = live_holder(&slot, now).cloned();
        let lag = hold_of(server, &slot, &*txn).await?.map(age);
        let stream = slot.holder.as_ref().and_then(|holder| holder.stream).unwrap_or_default();
        let lag_of = |reported: Lsn| {
            lag.filter(|_| reported.0 > 0).min(Some(age(position::restart_for(reported))))
        };
        let is_at_risk = lag > Some(server.settings.current().duration("slot_lag_max") / 2);
        infos.push(SlotInfo { slot, lag, is_at_risk, reported_lags: stream.reported.map(lag_of) });
    }
    Ok(infos)
}
