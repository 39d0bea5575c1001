//! Background work on slots and change logs. Every node reads their state for its health and metrics. The live node with the
//! lowest id also does the rest, which is safe for several nodes at once.

use super::reader::LogReader;
use super::{Feeds, position, slots};
use catalog::Oid;
use catalog::feeds::{Slot, SlotInfo};
use core_domain::change_log::entries;
use core_domain::history::slot_hold_key;
use core_domain::services::{Blocker, Service, Tracker, Waiting};
use core_domain::time::cluster_micros;
use core_domain::{NodeState, ScanOptions, TableId, Timestamp, TxnId};
use datum::Lsn;
use serde::Serialize;
use session::Server;
use sql_base::records;
use sql_error::SqlResult;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

const INTERVAL: Duration = Duration::from_secs(2);
/// An idle slot's position moves only once in a round or two.
const IDLE_LAG_MAX: Duration = INTERVAL.saturating_mul(3);
/// A temporary slot is dropped when its holder has been silent for so long.
const ABANDONED_AFTER: Duration = Duration::from_secs(30);
const TRIMMED_AT_ONCE: usize = 1000;
/// Of a round, so that a long backlog does not delay the other work.
const TRIM_TIME_MAX: Duration = Duration::from_secs(1);
/// Trimming then starts over, for the entries of transactions that were still open when it passed their ids.
const TRIM_RESTART_INTERVAL: Duration = Duration::from_secs(60 * 60);

/// A slot or a subscription, as health, metrics and the dashboard show it.
#[derive(Clone, Debug, Serialize)]
pub struct FeedStatus {
    /// `slot` or `subscription`.
    pub kind: &'static str,
    pub name: String,
    pub database: String,
    /// As in `shanghai.slots` and `shanghai.subscriptions`.
    pub status: &'static str,
    pub is_active: bool,
    pub lag_ms: Option<u64>,
}

#[derive(Default)]
struct Upkeep {
    /// The slots whose holds are just before a transaction that they need, with their confirmed positions.
    blocked: HashMap<String, Lsn>,
    /// Where trimming goes on in each log, and when it began at the start.
    trimmed: HashMap<TableId, (core_domain::Key, Instant)>,
    /// The longest time for which changes have waited for a streaming consumer that has stopped.
    consumer_stall: Duration,
}

/// As of a few seconds ago.
pub fn feed_statuses(server: &Server) -> Vec<FeedStatus> {
    Feeds::of(server).statuses.lock().clone()
}

pub(crate) async fn follow(server: Weak<Server>, tracker: Tracker) {
    let (slots, subscriptions) = (Service::Slots.tracker(), Service::Subscriptions.tracker());
    let mut upkeep = Upkeep::default();
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        if let Err(error) = tracker.attempt(upkeep.round(&server)).await {
            tracing::debug!(
                target: "sql::feeds::upkeep",
                %error, "failed to look after the replication slots"
            );
        }
        let feeds = feed_statuses(&server);
        let lag = largest_lag(&feeds, "slot", Some(Blocker::Consumer));
        slots.observe(lag.map(|lag| Waiting { stalled: upkeep.consumer_stall, ..lag }));
        subscriptions.observe(largest_lag(&feeds, "subscription", None));
    }
}

/// Lag alone is no stall: a consumer may read once a day, and a subscription may be catching up.
fn largest_lag(feeds: &[FeedStatus], kind: &str, blocker: Option<Blocker>) -> Option<Waiting> {
    let feeds = feeds.iter().filter(|feed| feed.kind == kind && feed.status != "disabled");
    let age = Duration::from_millis(feeds.filter_map(|feed| feed.lag_ms).max()?);
    (age > IDLE_LAG_MAX).then(|| Waiting { age, blocker, ..Waiting::default() })
}

/// How long the slot's changes have waited since its streaming consumer last worked.
fn consumer_stall(info: &SlotInfo) -> Option<Duration> {
    let silence = cluster_micros().saturating_sub(info.slot.streamed_at?);
    let lag = info.lag.filter(|lag| *lag > IDLE_LAG_MAX)?;
    Some(lag.min(Duration::from_micros(silence.try_into().unwrap_or(0))))
}

impl Upkeep {
    async fn round(&mut self, server: &Arc<Server>) -> SqlResult<()> {
        let infos = slots::slot_infos(server).await?;
        self.consumer_stall = infos.iter().filter_map(consumer_stall).max().unwrap_or_default();
        report(server, &infos).await?;
        let nodes = server.config.cluster_view.nodes();
        if nodes
            .iter()
            .any(|node| node.id < server.config.node.0 && node.state == NodeState::Live.to_string())
        {
            return Ok(());
        }
        self.blocked.retain(|name, _| infos.iter().any(|info| info.slot.name == *name));
        self.trimmed.retain(|log, (_, began)| {
            began.elapsed() < TRIM_RESTART_INTERVAL
                && infos.iter().any(|info| info.slot.log == *log)
        });
        for info in &infos {
            if let Err(error) = self.skip_idle_time(server, info).await {
                tracing::debug!(
                    target: "sql::feeds::upkeep",
                    slot = info.slot.name, %error, "failed to read a slot's change log"
                );
            }
            expire(server, &info.slot.name).await?;
        }
        // A standby's change logs are copies, which its primary trims.
        let Some(catalog) = server.catalog.known().filter(|_| !server.read_only.is_closed()) else {
            return Ok(());
        };
        let logs: Vec<(Oid, TableId)> =
            catalog.databases().filter_map(|own| Some((own.oid, own.change_log?))).collect();
        for (database, log) in logs {
            let lag =
                infos.iter().filter(|info| info.slot.log == log).filter_map(|info| info.lag).max();
            match lag {
                Some(lag) => {
                    self.trim(server, log, server.kv.now().await?.minus(lag + INTERVAL)).await?
                }
                None => drop_unused_log(server, database).await?,
            }
        }
        Ok(())
    }

    /// Moves the hold up to the first transaction that the slot needs. So a slot does not age while nothing is published.
    async fn skip_idle_time(
        &mut self,
        server: &Server,
        SlotInfo { slot, lag, .. }: &SlotInfo,
    ) -> SqlResult<()> {
        let Some(confirmed) = slot
            .confirmed
            .filter(|own| *lag > Some(INTERVAL) && self.blocked.get(&slot.name) != Some(own))
        else {
            return Ok(());
        };
        let txn = records::begin(&*server.kv).await?;
        let Some(hold) = slots::hold_of(server, slot, &*txn).await? else { return Ok(()) };
        let mut reader =
            LogReader::new(slot.log, hold, position::boundary_before(Timestamp(txn.id().0)));
        let needed = loop {
            match reader.next(&*server.kv).await? {
                Some(entry) if entry.positions.commit < confirmed => {}
                first => break first.map(|entry| position::boundary_before(entry.commit)),
            }
        };
        // The name may be another slot's by now.
        if slots::lock(&*txn, &slot.name).await?.log == slot.log {
            slots::raise_hold(&*txn, &slot.name, needed.unwrap_or(reader.upto)).await?;
            txn.commit().await?;
            self.blocked.extend(needed.map(|_| (slot.name.clone(), confirmed)));
        }
        Ok(())
    }

    /// Deletes the entries of transactions that began before `before`. That is safe at any time: readers export versions, and the
    /// holds keep those.
    async fn trim(&mut self, server: &Server, log: TableId, before: Timestamp) -> SqlResult<()> {
        let (mut span, began) = (entries(log, TxnId(0), TxnId(before.0)), Instant::now());
        let (start, _) = self.trimmed.entry(log).or_insert((span.start.clone(), began));
        while *start < span.end && began.elapsed() < TRIM_TIME_MAX {
            span.start = start.clone();
            let txn = records::begin(&*server.kv).await?;
            let page = txn
                .scan(&span, ScanOptions { rows_max: TRIMMED_AT_ONCE, ..ScanOptions::default() })
                .await?;
            page.rows.into_iter().try_for_each(|(key, _)| txn.delete(key))?;
            txn.commit().await?;
            *start = page.rest.map_or(span.end.clone(), |rest| rest.start);
        }
        Ok(())
    }
}

async fn report(server: &Arc<Server>, slots: &[SlotInfo]) -> SqlResult<()> {
    let subscriptions = server
        .services
        .subscriptions
        .get()?
        .list(&*records::begin_reading(&*server.kv).await?)
        .await?;
    let catalog = server.catalog.peek().unwrap_or_default();
    let status =
        |kind, name: &str, database: Oid, status, is_active, lag: Option<Duration>| FeedStatus {
            kind,
            name: name.to_owned(),
            database: catalog
                .database(database)
                .map_or_else(|| database.to_string(), |own| own.name.clone()),
            status,
            is_active,
            lag_ms: lag.map(|lag| lag.as_millis() as u64),
        };
    let slots = slots.iter().map(|own| {
        status(
            "slot",
            &own.slot.name,
            own.slot.database,
            own.status(),
            own.slot.holder.is_some(),
            own.lag,
        )
    });
    let subscriptions = subscriptions.iter().map(|own| {
        status(
            "subscription",
            &own.name,
            own.database,
            own.status(),
            own.activity.pid.is_some(),
            own.lag(cluster_micros()),
        )
    });
    *Feeds::of(server).statuses.lock() = slots.chain(subscriptions).collect();
    Ok(())
}

/// Drops a slot whose session or database is gone, and takes the hold from one that lags too much.
async fn expire(server: &Server, name: &str) -> SqlResult<()> {
    let txn = records::begin(&*server.kv).await?;
    let Some(slot): Option<Slot> = records::lock_record(&*txn, &slots::key(name)).await? else {
        return Ok(());
    };
    let hold = slots::raise_hold(&*txn, name, Timestamp::ZERO).await?;
    let ago = |age: Duration| server.timeline().rewind(Timestamp(txn.id().0), age);
    let has_gap = slots::has_gap(server, &slot).await?;
    if slot.is_temporary && slot.heartbeat < ago(ABANDONED_AFTER)
        || server.catalog.refresh().await?.database(slot.database).is_none()
    {
        slots::remove(&*txn, name).await?;
    } else if hold.is_some_and(|hold| {
        has_gap || hold < ago(server.settings.current().duration("slot_lag_max"))
    }) {
        txn.delete(slot_hold_key(name))?;
        tracing::warn!(
            target: "sql::feeds::upkeep",
            slot = name,
            "a replication slot is lost: it lags by more than slot_lag_max, or the cluster was recovered or restored"
        );
    }
    Ok(txn.commit().await.map(drop)?)
}

async fn drop_unused_log(server: &Server, database: Oid) -> SqlResult<()> {
    let txn = records::begin(&*server.kv).await?;
    slots::lock_logs(&*txn).await?;
    for slot in slots::all(&*txn).await? {
        if slot.database == database
            && records::read_record::<Timestamp>(&*txn, &slot_hold_key(&slot.name)).await?.is_some()
        {
            return Ok(());
        }
    }
    // An open schema change of the database must not hold up the next round.
    if let Ok(changed) =
        tokio::time::timeout(INTERVAL, slots::set_change_log(server, &*txn, database, false)).await
    {
        changed?;
        txn.commit().await?;
    }
    Ok(())
}
