//! The relations that show replication slots and subscriptions.

use crate::row::{Row, Rows, time};
use crate::{HIDDEN_TEXT, VirtualContext};
use catalog::feeds::{Subscription, SubscriptionInfo};
use catalog::{Catalog, Oid, VirtualTable};
use datum::{Datum, Interval, Lsn, SqlType};
use std::time::Duration;

/// Those whose rows need [`VirtualContext::slots`].
pub(crate) fn of_slots(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_replication_slots" => pg_replication_slots,
        "pg_stat_replication" => senders,
        "pg_stat_replication_slots" => slot_totals,
        "slots" => slots,
        _ => return None,
    })
}

/// Those whose rows need [`VirtualContext::subscriptions`].
pub(crate) fn of_subscriptions(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_subscription" => pg_subscription,
        "pg_subscription_rel" => subscribed_tables,
        "pg_stat_subscription" => workers,
        "pg_stat_subscription_stats" => failures,
        "subscriptions" => subscriptions,
        _ => return None,
    })
}

pub fn shows_slots(table: &VirtualTable) -> bool {
    of_slots(table.name).is_some()
}

pub fn shows_subscriptions(table: &VirtualTable) -> bool {
    of_subscriptions(table.name).is_some()
}

fn pg_replication_slots(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = context.slots.iter().map(|info| {
        let slot = &info.slot;
        Row::new(table)
            .put("slot_name", &slot.name)
            .put("plugin", "pgoutput")
            .put("slot_type", "logical")
            .put("datoid", slot.database)
            .put("database", database_name(catalog, slot.database))
            .put("temporary", slot.is_temporary)
            .put("active", slot.holder.is_some())
            .put("active_pid", slot.holder.as_ref().map(|holder| holder.pid))
            .put("restart_lsn", info.lag.and(slot.confirmed))
            .put("confirmed_flush_lsn", slot.confirmed)
            .put("wal_status", info.status())
            .put("two_phase", false)
            .put_at_18(
                "inactive_since",
                time(slot.holder.is_none().then(|| slot.heartbeat.micros())),
            )
            .put_at_18("conflicting", false)
            .put_at_18("invalidation_reason", info.lag.is_none().then_some("wal_removed"))
            .put_at_18("failover", !slot.is_temporary)
            .put_at_18("synced", false)
            .done()
    });
    rows.collect()
}

fn senders(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.slots.iter().filter_map(|info| {
        let holder = info.slot.holder.as_ref()?;
        let stream = holder.stream?;
        let mut row = Row::new(table)
            .put("pid", holder.pid)
            .put("usesysid", holder.role)
            .put("usename", catalog.role(holder.role).map(|role| &role.name))
            .put("application_name", &holder.application_name);
        if !context.rights.sees_activity_of(holder.role) {
            return Some(row.done());
        }
        for (at, stage) in ["write", "flush", "replay"].into_iter().enumerate() {
            row = row.put(&format!("{stage}_lsn"), known(stream.reported[at]));
            row = row.put(&format!("{stage}_lag"), info.reported_lags[at].map(interval));
        }
        let row = row
            .put("client_addr", holder.peer.map(|peer| peer.ip().to_string()))
            .put("client_port", holder.peer.map_or(-1, |peer| i32::from(peer.port())))
            .put("backend_start", time(Some(holder.connected_at)))
            .put("state", if stream.has_caught_up { "streaming" } else { "catchup" })
            .put("sent_lsn", known(stream.sent))
            .put("sync_priority", 0)
            .put("sync_state", "async")
            .put("reply_time", time(stream.replied_at));
        Some(row.done())
    });
    rows.collect()
}

fn slot_totals(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.slots.iter().map(|info| {
        let row = Row::new(table).put("slot_name", &info.slot.name);
        row.put("total_txns", info.slot.sent_transactions)
            .put("total_bytes", info.slot.sent_bytes)
            .zeros()
            .done()
    });
    rows.collect()
}

fn slots(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = context.slots.iter().map(|info| {
        Row::new(table)
            .put("name", &info.slot.name)
            .put("database_name", database_name(catalog, info.slot.database))
            .put("status", info.status())
            .put("active", info.slot.holder.is_some())
            .put("lag", info.lag.map(interval))
            .done()
    });
    rows.collect()
}

fn pg_subscription(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = all(context).map(|own| {
        let publications = own.publications.iter().cloned().map(Datum::from);
        Row::new(table)
            .put("oid", own.oid)
            .put("subdbid", own.database)
            .put("subskiplsn", own.skip.unwrap_or_default())
            .put("subname", &own.name)
            .put("subowner", own.owner)
            .put("subenabled", own.job.is_some())
            .put("subbinary", own.options.is_binary)
            .put_at_15("substream", false)
            .put_at_18("substream", b'f')
            .put("subtwophasestate", b'd')
            .put("subdisableonerr", own.options.disables_on_error)
            .put_at_18("subpasswordrequired", own.options.requires_password)
            .put_at_18("subrunasowner", own.options.runs_as_owner)
            .put_at_18("subfailover", own.options.has_failover)
            .put("subconninfo", &own.connection.0)
            .put("subslotname", own.slot.as_ref())
            .put("subsynccommit", "on")
            .put("subpublications", Datum::array(SqlType::Text, publications.collect()))
            .put_at_18("suborigin", if own.options.skips_replicated { "none" } else { "any" })
            .done()
    });
    rows.collect()
}

fn subscribed_tables(
    table: &VirtualTable,
    _: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let here =
        context.subscriptions.iter().filter(|info| info.subscription.database == context.database);
    let rows = here.flat_map(|SubscriptionInfo { subscription, tables }| {
        tables.iter().map(|own| {
            let state = match own.copied {
                Some(copied) if copied <= subscription.applied => b'r',
                Some(_) => b's',
                None if subscription.job.is_some() => b'd',
                None => b'i',
            };
            let row = Row::new(table).put("srsubid", subscription.oid).put("srrelid", own.table);
            row.put("srsubstate", state).put("srsublsn", own.copied.and_then(known)).done()
        })
    });
    rows.collect()
}

fn workers(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = all(context).map(|own| {
        let (row, activity) =
            (Row::new(table).put("subid", own.oid).put("subname", &own.name), &own.activity);
        let Some(pid) = activity.pid else { return row.done() };
        row.put_at_18("worker_type", "apply")
            .put("pid", pid)
            .put("received_lsn", known(activity.received))
            .put("last_msg_send_time", time(activity.sent_at))
            .put("last_msg_receipt_time", time(activity.received_at))
            .put("latest_end_lsn", known(own.applied))
            .put("latest_end_time", time(activity.sent_at))
            .done()
    });
    rows.collect()
}

fn failures(table: &VirtualTable, _: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let rows = all(context).map(|own| {
        let row = Row::new(table).put("subid", own.oid).put("subname", &own.name);
        own.activity
            .failures
            .iter()
            .fold(row, |row, (column, count)| row.put_if_present(column, *count))
            .zeros()
            .done()
    });
    rows.collect()
}

fn subscriptions(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows =
        context.subscriptions.iter().map(|SubscriptionInfo { subscription: own, tables }| {
            // An error may quote the values of a row.
            let sees_error = context.rights.is_unrestricted() || context.rights.inherits(own.owner);
            Row::new(table)
                .put("name", &own.name)
                .put("database_name", database_name(catalog, own.database))
                .put("status", own.status())
                .put("job_id", own.job)
                .put("tables", tables.len() as u64)
                .put("tables_copied", tables.iter().filter(|it| it.copied.is_some()).count() as u64)
                .put("applied_lsn", own.applied)
                .put("lag", own.lag(context.now).map(interval))
                .put(
                    "error",
                    own.activity
                        .error
                        .as_deref()
                        .map(|text| if sees_error { text } else { HIDDEN_TEXT }),
                )
                .done()
        });
    rows.collect()
}

fn all(context: &VirtualContext) -> impl Iterator<Item = &Subscription> {
    context.subscriptions.iter().map(|info| &info.subscription)
}

fn database_name(catalog: &Catalog, database: Oid) -> Option<&String> {
    catalog.database(database).map(|own| &own.name)
}

fn known(position: Lsn) -> Option<Lsn> {
    (position.0 != 0).then_some(position)
}

fn interval(duration: Duration) -> Datum {
    Datum::Interval(Interval { micros: duration.as_micros() as i64, ..Interval::default() })
}
