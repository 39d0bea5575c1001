//! Creates a slot whose snapshot and stream together have every change once.
//!
//! ```text
//! store the slot, and a change log if the database has none
//!   ─▶ end the transactions that may not know the log or the publications ─▶ the next boundary is the start
//! ```

use super::claim::Claim;
use super::older_writers;
use super::{position, slots};
use catalog::feeds::Slot;
use core_domain::history::{encode_hold, slot_hold_key};
use core_domain::standby::read_only_key;
use core_domain::{AuditKind, TableId, Timestamp};
use session::{Server, SessionCore};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// What `max_replication_slots` shows.
const SLOTS_MAX: usize = 100;

/// Returns the snapshot after which the slot begins.
///
/// # Errors
/// 42710, 53400; 0A000 for another plugin than `pgoutput`.
pub(super) async fn create(
    server: &Arc<Server>,
    core: &SessionCore,
    name: &str,
    plugin: &str,
    is_temporary: bool,
) -> SqlResult<Timestamp> {
    slots::check_name(name)?;
    if plugin != "pgoutput" {
        return Err(SqlError::unsupported(format!("the output plugin \"{plugin:.63}\""))
            .with_hint("Use pgoutput."));
    }
    let (claim, log, others) = register(server, core, name).await?;
    let version = server.catalog.refresh().await?.version();
    if !others.iter().any(|other| other.log == log && other.settled_version == version) {
        older_writers::end_in_database(server, core, log.group).await?;
    }
    let start = position::next_boundary(&*server.kv).await?;
    let completing = claim.finish_with(|slot| {
        (slot.confirmed, slot.settled_version, slot.is_temporary) =
            (Some(position::after(start)), version, is_temporary);
    });
    completing.await?;
    if is_temporary {
        core.temporary_slots.lock().insert(name.to_owned(), claim);
    }
    let description =
        format!("in database \"{}\" created replication slot \"{name}\"", core.database);
    server.audit(AuditKind::Ddl, core.user.to_string(), description);
    Ok(start)
}

/// Also returns the slot's log, and the other slots.
async fn register(
    server: &Arc<Server>,
    core: &SessionCore,
    name: &str,
) -> SqlResult<(Arc<Claim>, TableId, Vec<Slot>)> {
    let (txn, database) = (records::begin(&*server.kv).await?, core.database_oid);
    slots::lock_logs(&*txn).await?;
    // A cluster that becomes a standby ends its slots under this lock.
    if records::lock_record::<bool>(&*txn, &read_only_key()).await? == Some(true) {
        return Err(SqlError::unsupported("a replication slot on a standby cluster"));
    }
    let (mut others, catalog) = (slots::all(&*txn).await?, server.catalog.refresh().await?);
    others.retain(|other| catalog.database(other.database).is_some());
    if others.iter().any(|other| other.name == name) {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_OBJECT,
            format!("replication slot \"{name}\" already exists"),
        ));
    }
    if others.len() >= SLOTS_MAX {
        return Err(SqlError::new(
            sqlstate::CONFIGURATION_LIMIT_EXCEEDED,
            "all replication slots are in use",
        )
        .with_hint("Drop one."));
    }
    let log = slots::set_change_log(server, &*txn, database, true)
        .await?
        .expect("a log that is wanted exists");
    for key in [slots::key(name), slot_hold_key(name)] {
        records::lock_value(&*txn, &key).await?;
    }
    let now = server.kv.now().await?;
    let mut slot = Slot {
        name: name.to_owned(),
        database,
        log,
        is_temporary: true,
        recovery: server.config.cluster_view.recovery(),
        confirmed: None,
        settled_version: 0,
        holder: None,
        heartbeat: now,
        sent_transactions: 0,
        sent_bytes: 0,
        streamed_at: None,
    };
    let claim = Claim::assign(server, core, &mut slot, now);
    records::put_record(&*txn, slots::key(name), &slot)?;
    txn.put(slot_hold_key(name), encode_hold(position::boundary_before(now)))?;
    txn.commit().await?;
    Ok((claim, log, others))
}
