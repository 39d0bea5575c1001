//! What the cluster knows of its edge nodes: one record for each, under `/system/sites/`.
//!
//! ```text
//! edge node ── a report each second ──▶ its gateway's memory ── rarely, in batches ──▶ the system range
//!                                              │                                             │
//!                                              └──── every node reads both now and then ◀────┘
//! ```
//!
//! A gateway stores the record before it answers an edge node's first report, so no edge node has a copy without being listed. Later it
//! stores a contact once a minute, when the edge node falls silent, and after a notable change. A gateway's crash thus loses up to a
//! minute of the last contact.
//!
//! The records are not data: they advance no schema epoch, a read-only cluster writes them, and no backup or standby gets them.

use super::Server;
use super::peers::{Question, Unheard};
use core_domain::edge::EdgeReport;
use core_domain::services::{Service, Tracker};
use core_domain::time::cluster_micros;
use core_domain::{Feature, Key, NodeId, Span, Timestamp};
use futures::future::BoxFuture;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use sql_base::records;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use system_tables::{EdgeInfo, EdgeState};

const PATH: &str = "sites/";
const ROUND_INTERVAL: Duration = Duration::from_secs(2);
const ROUNDS_PER_REFRESH: u32 = 5;
const BATCH_RECORDS_MAX: usize = 100;
/// An edge node is connected for so long after a contact. It gives up on a gateway, and dials the next, in half that time.
const CONNECTED_MICROS: i64 = 10_000_000;
const STORE_INTERVAL_MICROS: i64 = 60_000_000;
/// States are judged as of the last refresh, unless that is older than this.
const REFRESH_AGE_MICROS_MAX: i64 = 20_000_000;

/// The last contact of an edge node. Times are microseconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EdgeRecord {
    report: EdgeReport,
    at: i64,
    gateway: NodeId,
    /// The time of the report's position.
    copied_at: Option<i64>,
    is_removed: bool,
}

/// This node's knowledge of the edge nodes.
#[derive(Default)]
pub(super) struct Sites(Mutex<Known>);

#[derive(Default)]
struct Known {
    /// The newest that this node has heard, read or been told.
    records: BTreeMap<NodeId, EdgeRecord>,
    /// For the edge nodes that call this node, what it has last stored or read.
    stored: BTreeMap<NodeId, EdgeRecord>,
    refreshed_at: i64,
}

impl Server {
    /// An edge node has called this node, its gateway.
    ///
    /// # Errors
    /// Why the cluster refuses that node.
    pub async fn hear_edge(&self, report: &EdgeReport) -> Result<(), String> {
        let has_copy = report.position != Timestamp::ZERO;
        let heard = EdgeRecord {
            report: report.clone(),
            at: cluster_micros(),
            gateway: self.config.node,
            copied_at: has_copy.then(|| self.timeline().time_of(report.position)),
            is_removed: false,
        };
        let is_caller = {
            let known = self.sites.0.lock();
            known.admit(report)?;
            known.stored.contains_key(&report.node)
        };
        if !is_caller {
            read_or_create(self, &heard).await.map_err(|error| {
                format!("the gateway failed to record this edge node: {}", error.message)
            })?;
        }
        let mut known = self.sites.0.lock();
        known.admit(report)?;
        known.learn(heard);
        Ok(())
    }

    /// The edge nodes that are not removed, in ascending order. An edge node is among them before it copies anything.
    ///
    /// # Errors
    /// The system range is unavailable.
    pub async fn edge_ids(&self) -> SqlResult<Vec<u64>> {
        let all = read_all(self).await?.into_iter();
        Ok(all.filter(|own| !own.is_removed).map(|own| own.report.node.0).collect())
    }
}

/// Whether this gateway may merge the provisional writes of `nodes`. It does no I/O.
///
/// # Errors
/// One of them is removed, or this node has not heard of it since it started.
pub fn admit_writers(
    server: &Server,
    mut nodes: impl Iterator<Item = NodeId>,
) -> Result<(), String> {
    let known = server.sites.0.lock();
    nodes.try_for_each(|node| known.admit_writer(node))
}

/// The edge nodes by id, as of the last [`refresh`]. It does no I/O.
pub fn edge_infos(server: &Server) -> Vec<EdgeInfo> {
    let away_max = server.settings.current().duration("edge_away_max");
    let version = server.config.cluster_view.cluster_version().active();
    let known = server.sites.0.lock();
    let now = known.refreshed_at.max(cluster_micros() - REFRESH_AGE_MICROS_MAX);
    let infos = known.records.values().map(|record| {
        let report = &record.report;
        EdgeInfo {
            node: report.node.0,
            state: record.state(now, away_max),
            locality: report.locality.clone(),
            last_contact: record.at,
            gateway: record.gateway.0,
            backlog: report.backlog,
            copied_at: record.copied_at,
            tables_missing: report.tables_missing,
            release: report.release.clone(),
            needs_upgrade: report.binary_version < version,
            is_disk_full: report.is_disk_full,
        }
    });
    infos.collect()
}

/// Reads the records, and asks the other gateways for their latest contacts.
///
/// # Errors
/// The system range is unavailable.
pub async fn refresh(server: &Server) -> SqlResult<Unheard> {
    let stored = read_all(server).await?;
    let asked_at = cluster_micros();
    // A record proves that the cluster has version 9, so every node understands the question.
    let (heard, unheard) = match stored.is_empty() {
        true => (Vec::new(), Unheard::default()),
        false => server.ask_all::<Vec<EdgeRecord>>(&Question::EdgeContacts).await,
    };
    let mut known = server.sites.0.lock();
    for record in stored.into_iter().chain(heard.into_iter().flatten()) {
        known.learn(record);
    }
    known.refreshed_at = asked_at;
    Ok(unheard)
}

/// Makes every gateway refuse an edge node for good. Returns its last backlog, and the nodes that learn of it only at their next refresh.
///
/// # Errors
/// 42704 if there is no such edge node; the system range is unavailable.
pub(crate) async fn remove(server: &Server, node: i64) -> SqlResult<(u64, Unheard)> {
    refresh(server).await?;
    let known = server.sites.0.lock().records.get(&NodeId(node.cast_unsigned())).cloned();
    let known = known.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("edge node {node} does not exist"))
            .with_hint("shanghai.edges lists them. Other nodes leave with shanghai decommission.")
    })?;
    let removed = EdgeRecord { is_removed: true, ..known };
    store(server, std::slice::from_ref(&removed)).await?;
    let backlog = removed.report.backlog;
    Ok((backlog, server.reset_on_all(&Question::EdgeRemoved(Box::new(removed))).await))
}

/// The background task. It stores this gateway's contacts, and keeps [`edge_infos`] current.
pub fn upkeep(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::ClusterMetadata.task(move |tracker| follow(server, tracker)))
}

async fn follow(server: Weak<Server>, tracker: Tracker) {
    let mut rounds_until_refresh = 0;
    loop {
        tokio::time::sleep(ROUND_INTERVAL).await;
        let Some(server) = server.upgrade().filter(|own| own.kv.edge().is_none()) else { return };
        if let Err(error) = tracker.attempt(run_round(&server, &mut rounds_until_refresh)).await {
            tracing::debug!(target: "sql::server", %error, "failed to update the list of edge nodes");
        }
    }
}

async fn run_round(server: &Server, rounds_until_refresh: &mut u32) -> SqlResult<()> {
    if server.require_feature(Feature::Edges).is_err() {
        return Ok(());
    }
    if *rounds_until_refresh == 0 {
        refresh(server).await?;
        *rounds_until_refresh = ROUNDS_PER_REFRESH;
    }
    *rounds_until_refresh -= 1;
    let due = server.sites.0.lock().due(server.config.node, cluster_micros());
    for batch in due.chunks(BATCH_RECORDS_MAX) {
        store(server, batch).await?;
    }
    Ok(())
}

fn key(node: NodeId) -> Key {
    Key::system(&format!("{PATH}{:020}", node.0))
}

async fn read_all(server: &Server) -> SqlResult<Vec<EdgeRecord>> {
    let txn = records::begin_reading(&*server.kv).await?;
    records::read_all(&*txn, Span::prefix(Key::system(PATH))).await
}

/// The edge node may have been removed, or started again, since this node last heard of it.
async fn read_or_create(server: &Server, heard: &EdgeRecord) -> SqlResult<()> {
    let txn = records::begin_reading(&*server.kv).await?;
    let stored: Option<EdgeRecord> = records::read_record(&*txn, &key(heard.report.node)).await?;
    let Some(stored) = stored else { return store(server, std::slice::from_ref(heard)).await };
    server.sites.0.lock().note_stored(stored);
    Ok(())
}

/// `batch` ascends by node, so that two gateways cannot deadlock.
async fn store(server: &Server, batch: &[EdgeRecord]) -> SqlResult<()> {
    let (txn, mut written) = (records::begin(&*server.kv).await?, Vec::new());
    for new in batch {
        let key = key(new.report.node);
        let old: Option<EdgeRecord> = records::claim_record(&*txn, &key).await?;
        let mut record = old.unwrap_or_else(|| new.clone());
        record.merge(new.clone(), cluster_micros());
        records::put_record(&*txn, key, &record)?;
        written.push(record);
    }
    txn.commit().await?;
    let mut known = server.sites.0.lock();
    for record in written {
        known.note_stored(record);
    }
    Ok(())
}

impl Sites {
    /// The edge nodes whose last contact was with `gateway`, and may not be stored yet.
    pub(super) fn contacts_of(&self, gateway: NodeId) -> Vec<EdgeRecord> {
        let known = self.0.lock();
        let callers = known.stored.keys().filter_map(|node| known.records.get(node));
        callers.filter(|record| record.gateway == gateway).cloned().collect()
    }

    pub(super) fn learn(&self, record: EdgeRecord) {
        self.0.lock().learn(record);
    }
}

impl Known {
    fn admit(&self, report: &EdgeReport) -> Result<(), String> {
        let node = report.node.0;
        match self.records.get(&report.node) {
            Some(known) if known.is_removed => Err(format!(
                "edge node {node} was removed from its cluster. Save what you need of its provisional writes, \
                 and start it with an empty data directory"
            )),
            // Both would give out the same values of sequences.
            Some(known) if known.report.incarnation > report.incarnation => Err(format!(
                "another copy of edge node {node}'s data directory was started after this one. Stop one of them \
                 for good. To keep this one, check its machine's clock and restart it"
            )),
            Some(_) | None => Ok(()),
        }
    }

    fn admit_writer(&self, node: NodeId) -> Result<(), String> {
        match self.records.get(&node) {
            Some(known) => self.admit(&known.report),
            None => Err(format!("the gateway has no report of edge node {}", node.0)),
        }
    }

    fn learn(&mut self, record: EdgeRecord) {
        match self.records.get_mut(&record.report.node) {
            Some(known) => known.merge(record, cluster_micros()),
            None => drop(self.records.insert(record.report.node, record)),
        }
    }

    fn note_stored(&mut self, record: EdgeRecord) {
        self.stored.insert(record.report.node, record.clone());
        self.learn(record);
    }

    /// The records that `gateway` should store now. It forgets the callers that have left and are stored.
    fn due(&mut self, gateway: NodeId, now: i64) -> Vec<EdgeRecord> {
        let (records, mut due) = (&self.records, Vec::new());
        self.stored.retain(|node, stored| {
            let Some(latest) = records.get(node).filter(|own| own.gateway == gateway) else {
                return false;
            };
            let is_silent = now - latest.at > CONNECTED_MICROS;
            if *latest == *stored {
                return !is_silent;
            }
            let is_old = (latest.at - stored.at).abs() >= STORE_INTERVAL_MICROS;
            if is_silent || is_old || latest.notable() != stored.notable() {
                due.push(latest.clone());
            }
            true
        });
        due
    }
}

impl EdgeRecord {
    /// Keeps the later contact of the later start. A removal is final.
    fn merge(&mut self, other: Self, now: i64) {
        // After cluster time was set back, a contact in the future would hide all later ones.
        let rank = |own: &Self| {
            (own.report.incarnation, Some(own.at).filter(|at| *at <= now + STORE_INTERVAL_MICROS))
        };
        let is_removed = self.is_removed || other.is_removed;
        if rank(&other) >= rank(self) {
            *self = other;
        }
        self.is_removed = is_removed;
    }

    /// What is stored at once when it changes. The backlog and the position change all the time.
    fn notable(&self) -> (NodeId, u64, u64, bool, bool) {
        let EdgeReport { incarnation, tables_missing, is_disk_full, .. } = self.report;
        (self.gateway, incarnation, tables_missing, is_disk_full, self.copied_at.is_some())
    }

    fn state(&self, now: i64, away_max: Duration) -> EdgeState {
        let silence = now - self.at;
        if self.is_removed {
            EdgeState::Removed
        } else if silence <= CONNECTED_MICROS {
            EdgeState::Connected
        } else if Duration::from_micros(silence.cast_unsigned()) <= away_max {
            EdgeState::Away
        } else {
            EdgeState::Overdue
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: i64 = 1_000_000;
    const GATEWAY: NodeId = NodeId(1);

    fn contact(incarnation: u64, second: i64) -> EdgeRecord {
        let report = EdgeReport { node: NodeId(7), incarnation, ..EdgeReport::default() };
        EdgeRecord { report, at: second * SECOND, gateway: GATEWAY, ..EdgeRecord::default() }
    }

    #[test]
    fn a_contact_is_stored_each_minute_after_a_restart_and_when_it_was_the_last() {
        let (mut known, mut stored_at) = (Known::default(), Vec::new());
        known.note_stored(contact(1, 0));
        for second in 1..200 {
            if second <= 140 {
                known.learn(contact(if second < 70 { 1 } else { 2 }, second));
            }
            for record in known.due(GATEWAY, second * SECOND) {
                stored_at.push(record.at / SECOND);
                known.note_stored(record);
            }
        }
        assert_eq!(stored_at, [60, 70, 130, 140]);
        assert!(known.stored.is_empty());
    }

    #[test]
    fn an_earlier_start_and_a_removed_node_are_refused_whatever_is_learned_later() {
        let mut known = Known::default();
        known.learn(contact(2, 10));
        known.learn(contact(1, 11));
        assert!(known.admit(&contact(1, 12).report).unwrap_err().contains("another copy"));
        assert_eq!(known.admit(&contact(2, 12).report), Ok(()));
        known.learn(EdgeRecord { is_removed: true, ..contact(1, 5) });
        known.learn(contact(3, 13));
        assert!(known.admit(&contact(3, 14).report).unwrap_err().contains("was removed"));
    }

    #[test]
    fn the_writes_of_an_unknown_or_removed_node_are_refused() {
        let mut known = Known::default();
        assert!(known.admit_writer(NodeId(7)).unwrap_err().contains("no report"));
        known.learn(contact(1, 10));
        assert_eq!(known.admit_writer(NodeId(7)), Ok(()));
        known.learn(EdgeRecord { is_removed: true, ..contact(1, 10) });
        assert!(known.admit_writer(NodeId(7)).unwrap_err().contains("was removed"));
    }

    #[test]
    fn a_contact_from_the_future_gives_way() {
        let mut record = contact(1, 5000);
        record.merge(contact(1, 100), 100 * SECOND);
        assert_eq!(record.at, 100 * SECOND);
    }
}
