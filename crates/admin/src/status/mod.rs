//! How the cluster is, as far as this node can find out.
//!
//! ```text
//! report.rs   what one node says of itself
//! roster.rs   the nodes that the registry expects
//! sources.rs  reads the registry, and the causes that the node's layers report
//! survey.rs   the reports of all nodes, and which nodes gave none
//! health.rs   a survey ─▶ healthy, degraded or unavailable, and why (pure)
//! placement.rs  whether a range meets its placement rule (pure)
//! edges.rs    warnings about edge nodes, and the health of one
//! protection.rs  whether the nodes encrypt, and enforce privileges
//! services.rs  what background work waits for
//! history/    what each node has done in the last 30 days
//! ```
//!
//! Each node asks the others directly, over the RPC service `status`, so a node without a quorum answers too. It keeps
//! their last reports and their history: what a dead node held and did is still known.

mod edges;
mod health;
mod history;
mod placement;
mod protection;
mod report;
mod roster;
mod services;
mod sources;
mod survey;

pub use edges::EdgeHealth;
pub(crate) use edges::OwnEdge;
pub use health::{Cause, Disk, Health, NodeHealth, Status, Warning};
pub(crate) use history::{MINUTE_MS, Series};
pub(crate) use report::{RangeReport, ReplicaDetail, Report};
pub use services::ServiceHealth;
pub(crate) use services::Services;
pub(crate) use survey::Survey;

use crate::bundle::{self, BundleService};
use crate::node::{Node, now_ms};
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::blocking::block_in_place;
use core_domain::record::with_postcard;
use core_domain::{Span, record};
use history::{Detail, Entry, History, Measurement, Newest, SAMPLE_INTERVAL_MS, Sample};
use parking_lot::Mutex;
use report::Reporter;
use roster::RosterCopy;
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

const STATUS_SERVICE: &str = "status";
const FORMAT: u8 = 2;
const ANSWER_TIMEOUT: Duration = Duration::from_secs(1);
/// Requests within this time share one survey, however many there are.
const SURVEY_AGE_MAX: Duration = Duration::from_millis(250);
const RULES_POLL_INTERVAL: Duration = Duration::from_millis(50);
/// Counting them reads every conflict record.
const CONFLICTS_AGE_MAX: Duration = Duration::from_secs(2);
/// The other nodes are asked at every so many samples, also while no dashboard is open.
const SAMPLES_PER_SURVEY: u64 = 3;
/// A crash loses at most so many of the node's samples.
const SAMPLES_PER_SAVE: u64 = 12;

/// A node of format 8 appends a [`Newest`] record, and then gets the samples in the report's supplement.
#[derive(Serialize, Deserialize)]
struct Question {
    /// Spans, sizes and load of the replicas too.
    wants_detail: bool,
    /// The newest sample that the asker has of this node.
    samples_after: u64,
}

pub struct ClusterStatus {
    pub(crate) node: Node,
    reporter: Reporter,
    roster: Arc<RosterCopy>,
    history: Mutex<History>,
    /// The last report of each node that has ever given one.
    reports: Mutex<BTreeMap<u64, Arc<Report>>>,
    /// Without and with detail.
    surveys: [Cached<Arc<Survey>>; 2],
    open_conflicts: Cached<Option<usize>>,
    /// The dropped spans, as last read. They are read only while some keys have no replica.
    dropped: Mutex<Vec<Span>>,
}

/// A value that one caller at a time renews.
struct Cached<T>(tokio::sync::Mutex<Option<(Instant, T)>>);

impl<T> Default for Cached<T> {
    fn default() -> Self {
        Self(tokio::sync::Mutex::new(None))
    }
}

impl<T: Clone> Cached<T> {
    async fn get(&self, age_max: Duration, renew: impl Future<Output = T>) -> T {
        let mut cached = self.0.lock().await;
        match &*cached {
            Some((at, value)) if at.elapsed() < age_max => value.clone(),
            _ => {
                let value = renew.await;
                cached.insert((Instant::now(), value)).1.clone()
            }
        }
    }
}

impl ClusterStatus {
    /// Answers other nodes and takes samples from now on.
    pub fn start(node: Node) -> Arc<Self> {
        let engine = node.store.engine();
        let roster = sources::roster_reader(node.coordinator.clone(), engine.clone());
        let history = history::disk::load(&**engine)
            .inspect_err(|error| tracing::warn!(%error, "failed to load the dashboard's history"));
        let status = Arc::new(Self {
            roster: RosterCopy::start(roster),
            node,
            reporter: Reporter::new(),
            history: Mutex::new(history.unwrap_or_default()),
            reports: Mutex::default(),
            surveys: Default::default(),
            open_conflicts: Cached::default(),
            dropped: Mutex::default(),
        });
        status.node.transport.register(STATUS_SERVICE, status.clone());
        status.node.transport.register(bundle::SERVICE, Arc::new(BundleService(status.clone())));
        tokio::spawn(status.clone().take_samples());
        status
    }

    /// This node's reports say from now on that it is about to stop.
    pub fn begin_drain(&self) {
        self.reporter.begin_drain();
    }

    /// The text of `/metrics`.
    ///
    /// # Errors
    /// A metric is malformed.
    pub fn metrics(&self) -> Result<String, prometheus::Error> {
        crate::metrics::render(Some(&self.node))
    }

    pub async fn health(&self) -> Health {
        if let Some(edge) = OwnEdge::of(&self.node) {
            let survey = self.survey(false).await;
            let away_max = self.node.server.system_settings().borrow().duration("edge_away_max");
            // An old copy is no lag.
            let limits = health::Limits { lag_max: Duration::MAX, ..self.limits() };
            return edge.judge(&survey, &limits, away_max);
        }
        let conflicts = async { sql::console::open_conflicts(&self.node.server).await.ok() };
        let conflicts = self.open_conflicts.get(CONFLICTS_AGE_MAX, conflicts);
        // Only the details tell a range's span, and so its rule.
        let survey = async {
            self.read_expectations().await;
            self.survey(true).await
        };
        let (mut survey, open_conflicts) = tokio::join!(survey, conflicts);
        if survey.is_in_flux() && survey.unheard().is_empty() {
            tokio::time::sleep(SURVEY_AGE_MAX).await;
            survey = self.survey(true).await;
        }
        let server = &self.node.server;
        health::judge(
            &survey,
            open_conflicts,
            &sql::backup_status(server),
            &sql::feed_statuses(server),
            &sql::edge_infos(server),
            &self.limits(),
        )
    }

    fn limits(&self) -> health::Limits {
        let settings = self.node.server.system_settings().borrow().clone();
        health::Limits {
            disk_free_min: settings.number("health_disk_free_min"),
            lag_max: settings.duration("health_lag_max"),
            rules: self.node.coordinator.placement().pool.rules(),
        }
    }

    /// Renews the roster. A node that has just started is about to read the placement rules too.
    async fn read_expectations(&self) {
        self.roster.refresh().await;
        let deadline = Instant::now() + ANSWER_TIMEOUT;
        while self.roster.last().is_some()
            && self.node.coordinator.placement().pool.rules().is_none()
            && Instant::now() < deadline
        {
            tokio::time::sleep(RULES_POLL_INTERVAL).await;
        }
    }

    /// Blocks on the disk.
    pub(crate) fn save_history(&self) {
        if self.node.evaluator.is_disk_nearly_full() {
            return;
        }
        let (engine, changes) =
            (self.node.store.engine(), history::disk::take_changes(&mut self.history.lock()));
        if let Err(error) =
            block_in_place(|| engine.write(changes, false).and_then(|()| engine.sync_wal()))
        {
            tracing::warn!(%error, "failed to save the dashboard's history");
        }
    }

    /// Of one node, or of all. Also returns the nodes whose latest samples are missing.
    pub(crate) async fn history(&self, node: Option<u64>, period_ms: u64) -> (Series, Vec<u64>) {
        let survey = self.survey(false).await;
        let heard = survey.nodes.iter().filter(|node| node.is_heard).map(|node| node.id);
        (self.history.lock().series(node, heard, period_ms, now_ms()), survey.unheard())
    }

    pub(crate) async fn survey(&self, wants_detail: bool) -> Arc<Survey> {
        let survey = async { Arc::new(self.ask_all(wants_detail).await) };
        self.surveys[usize::from(wants_detail)].get(SURVEY_AGE_MAX, survey).await
    }

    async fn ask_all(&self, wants_detail: bool) -> Survey {
        let roster = self.roster.last();
        let mut nodes = survey::known_nodes(&self.node, roster.as_deref());
        let asked = nodes.iter().map(|node| self.ask(node.id, &node.rpc_address, wants_detail));
        let answers = futures::future::join_all(asked).await;
        for (node, answer) in nodes.iter_mut().zip(answers) {
            let mut reports = self.reports.lock();
            node.is_heard = answer.is_some();
            reports.extend(answer.map(|report| (node.id, Arc::new(report))));
            node.report = reports.get(&node.id).cloned();
        }
        let survey = Survey::new(self.node.id(), nodes, roster, &self.dropped.lock());
        if self.node.is_edge() || (!survey.has_gap && !survey.has_unreported_keys) {
            return survey;
        }
        let dropped = tokio::time::timeout(
            ANSWER_TIMEOUT,
            self.node.coordinator.placement().gc.dropped_spans(),
        );
        if let Ok(Ok(dropped)) = dropped.await {
            *self.dropped.lock() = dropped;
        }
        Survey::new(survey.asker, survey.nodes, survey.roster, &self.dropped.lock())
    }

    async fn ask(&self, node: u64, address: &str, wants_detail: bool) -> Option<Report> {
        if node == self.node.id() {
            return Some(self.report(wants_detail));
        }
        let newest = self.history.lock().newest(node, now_ms());
        let mut question = Vec::from(encode(&Question { wants_detail, samples_after: newest[0] }));
        question.extend(record::encode(&newest));
        let answer =
            self.node.transport.call(address, STATUS_SERVICE, question.into(), ANSWER_TIMEOUT);
        let answer = answer.await.ok()?;
        let ((mut report, samples), rest): ((Report, Vec<Sample>), _) = decode(&answer).ok()?;
        if !rest.is_empty() {
            report.supplement = record::decode("a report's supplement", rest).ok()?;
        }
        // Another node may listen at its address by now.
        (report.node == node).then(|| {
            let bare = samples.into_iter().map(|sample| Entry {
                node,
                tier: 0,
                sample,
                detail: Detail::default(),
            });
            self.history.lock().add(bare.chain(std::mem::take(&mut report.supplement.history)));
            report
        })
    }

    pub(crate) fn report(&self, wants_detail: bool) -> Report {
        match wants_detail {
            // It asks the engine for the size of each replica.
            true => block_in_place(|| self.reporter.report(&self.node, true)),
            false => self.reporter.report(&self.node, false),
        }
    }

    /// All nodes sample at the same moments of their wall clocks, so that their samples can be added.
    async fn take_samples(self: Arc<Self>) {
        let measure = || block_in_place(|| Measurement::take(&self.node));
        let mut before = measure();
        for count in 1..=u64::MAX {
            let at = (now_ms() + 1).next_multiple_of(SAMPLE_INTERVAL_MS);
            tokio::time::sleep(Duration::from_millis(at.saturating_sub(now_ms()) + 1)).await;
            let now = measure();
            let entry = now.since(&before, &self.node, at);
            self.history.lock().add([entry]);
            self.history.lock().thin(self.node.id(), at);
            if count.is_multiple_of(SAMPLES_PER_SAVE) {
                self.save_history();
            }
            self.reporter.measure_load(&self.node);
            before = now;
            if (at / SAMPLE_INTERVAL_MS).is_multiple_of(SAMPLES_PER_SURVEY) {
                self.survey(false).await;
            }
        }
    }
}

#[async_trait]
impl Handler for ClusterStatus {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let (question, rest): (Question, _) = decode(&payload)?;
        let (mut report, mut samples) = (self.report(question.wants_detail), Vec::new());
        let history = self.history.lock();
        if rest.is_empty() {
            samples.extend(
                history
                    .tier_after(report.node, 0, question.samples_after)
                    .map(|entry| &entry.sample),
            );
        } else {
            let newest: Newest = record::decode("a question's supplement", rest)
                .map_err(|error| error.to_string())?;
            report.supplement.history = history.after(report.node, newest);
        }
        let mut answer = Vec::from(encode(&(&report, samples)));
        answer.extend(record::encode(&report.supplement));
        Ok(answer.into())
    }
}

fn encode(message: &impl Serialize) -> Bytes {
    with_postcard(vec![FORMAT], message).into()
}

/// Also returns the bytes that follow.
fn decode<'a, T: Deserialize<'a>>(message: &'a [u8]) -> Result<(T, &'a [u8]), String> {
    match message.split_first() {
        Some((&FORMAT, rest)) => postcard::take_from_bytes(rest).map_err(|error| error.to_string()),
        _ => Err("a message of an unknown version: run the same release on all nodes".into()),
    }
}
