//! Answers the edge nodes that dial this node.
//!
//! Edge nodes that call within a quarter of a second share a *round*: one timestamp, and its schema. They also share the checks of
//! whether a table has changed, so a table that no transaction writes costs the same for one edge node as for a thousand. All of that
//! is a cache: an edge node may change its gateway between any two calls.

use crate::holds::Holds;
use crate::messages::{
    Answer, Contact, Digest, EDGE_SERVICE, Forwarded, Outdated, Page, Request, SeenMember, Welcome,
    decode, encode,
};
use crate::pages;
use admission::Priority;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::{Handler, Membership, Transport, TransportError};
use core_domain::edge::{CopiedTable, EdgeReport};
use core_domain::{Key, KvResult, KvStore, Locality, NodeId, Span, Timestamp, record};
use futures::{StreamExt, TryStreamExt, stream};
use parking_lot::Mutex;
use std::collections::{BTreeMap, HashMap};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;
use std::time::{Duration, Instant};
use tokio::sync::{OnceCell, Semaphore};
use transactions::clock::ClusterClock;

const ROUND_AGE_MAX: Duration = Duration::from_millis(250);
/// Rounds whose checks are remembered.
const ROUNDS_MAX: usize = 16;
const CHECKS_AT_ONCE: usize = 8;
/// Answers with rows that are read at once. Each holds a few megabytes, however many edge nodes return together.
const READS_AT_ONCE: usize = 8;
/// A forwarded call ends with its caller's. This bounds one whose caller has vanished unnoticed.
const FORWARD_TIME_MAX: Duration = Duration::from_mins(10);

/// What a gateway needs of the SQL layer and of the cluster's registry.
#[async_trait]
pub trait Centre: Send + Sync {
    /// The cluster version at `at` or later, and the catalog at `at`, which is a new timestamp.
    async fn look(&self, at: Timestamp) -> KvResult<(u32, Arc<dyn Schema>)>;

    /// Takes note of an edge node.
    ///
    /// # Errors
    /// Why this cluster refuses it.
    async fn hear(&self, report: &EdgeReport) -> Result<(), String>;
}

/// One version of the catalog.
pub trait Schema: Send + Sync {
    fn version(&self) -> u64;

    /// What an edge node at `locality` copies.
    fn tables_for(&self, locality: &Locality) -> Vec<CopiedTable>;
}

pub struct Gateway {
    pub node: NodeId,
    pub kv: Arc<dyn KvStore>,
    pub transport: Arc<dyn Transport>,
    pub membership: Arc<Membership>,
    pub clock: Arc<ClusterClock>,
    pub centre: Box<dyn Centre>,
    /// The services that an edge node may call on other nodes.
    pub forwarded: &'static [&'static str],
}

#[derive(Clone)]
struct Round {
    asked: Instant,
    at: Timestamp,
    epoch: Timestamp,
    cluster_version: u32,
    schema: Arc<dyn Schema>,
}

/// What one edge node copies under one version of the catalog.
struct Selection {
    version: u64,
    locality: Locality,
    digest: Digest,
    tables: Vec<CopiedTable>,
}

/// Whether the table with this first key may have changed after the timestamp.
type Checks = HashMap<(Key, Timestamp), Arc<OnceCell<bool>>>;

struct Service {
    parts: Gateway,
    round: tokio::sync::Mutex<Option<Round>>,
    selections: Mutex<HashMap<NodeId, Arc<Selection>>>,
    /// By the timestamps of their rounds.
    checks: Mutex<BTreeMap<Timestamp, Checks>>,
    reads: Semaphore,
    holds: Holds,
}

impl Gateway {
    /// Answers edge nodes from now on. It costs nothing until one calls.
    pub fn serve(self) {
        let (transport, (round, selections, checks)) = (self.transport.clone(), Default::default());
        let reads = Semaphore::new(READS_AT_ONCE);
        let service =
            Service { parts: self, round, selections, checks, reads, holds: Holds::default() };
        transport.register(EDGE_SERVICE, Arc::new(service));
    }
}

#[async_trait]
impl Handler for Service {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let kv = &self.parts.kv;
        Ok(match decode(&payload)? {
            Request::Contact(contact) => {
                let arrived = Instant::now();
                let welcome = self.welcome(&contact, arrived).await;
                if welcome.is_ok() {
                    self.parts.centre.hear(&contact.report).await?;
                }
                encode(&welcome)
            }
            Request::Changed { node, tables, after, upto } => {
                encode(&self.read(self.changed(node, tables, after, upto)).await)
            }
            Request::Fetch { spans, upto, bytes_max } => {
                encode(&self.read(self.fetch(&spans, upto, bytes_max)).await)
            }
            Request::Count { spans, upto, grain } => {
                encode(&self.read(pages::count(kv, &spans, upto, grain)).await)
            }
            Request::Forward { address, service, payload, timeout } => {
                encode(&Answer::Ok(self.forward(&address, &service, payload, timeout).await))
            }
        })
    }
}

impl Service {
    /// The cluster's own clients come first.
    async fn read<T>(&self, work: impl Future<Output = T>) -> T {
        let _turn = self.reads.acquire().await;
        admission::controller().admit(Priority::Job).await;
        work.await
    }

    async fn welcome(&self, contact: &Contact, arrived: Instant) -> Answer<Welcome> {
        let round = self.round_after(contact.after, arrived).await?;
        let selection = self.select(&contact.report, &*round.schema);
        let is_up = |node| self.parts.kv.hears(node);
        let members = self.parts.membership.members().into_iter().map(|view| view.member);
        let members: Vec<SeenMember> =
            members.map(|member| SeenMember { is_up: is_up(member.node), member }).collect();
        let members = (digest_of(&record::encode(&members)), members);
        Ok(Welcome {
            gateway: self.parts.node,
            at: round.at,
            age: arrived.saturating_duration_since(round.asked),
            epoch: round.epoch,
            cluster_version: round.cluster_version,
            tables: (contact.tables != Some(selection.digest))
                .then(|| (selection.digest, selection.tables.clone())),
            members: Some(members).filter(|(digest, _)| contact.members != Some(*digest)),
            clock: self.parts.clock.answer(&contact.clock),
        })
    }

    async fn round_after(&self, after: Timestamp, arrived: Instant) -> KvResult<Round> {
        let mut last = self.round.lock().await;
        let is_usable = |round: &&Round| {
            round.asked > arrived || (round.at > after && round.asked.elapsed() < ROUND_AGE_MAX)
        };
        if let Some(round) = last.as_ref().filter(is_usable) {
            return Ok(round.clone());
        }
        let asked = Instant::now();
        let at = self.parts.kv.now().await?;
        let epoch = self.parts.kv.catalog_changed();
        let (cluster_version, schema) = self.parts.centre.look(at).await?;
        Ok(last.insert(Round { asked, at, epoch, cluster_version, schema }).clone())
    }

    fn select(&self, report: &EdgeReport, schema: &dyn Schema) -> Arc<Selection> {
        let (version, locality) = (schema.version(), &report.locality);
        let known = self.selections.lock().get(&report.node).cloned();
        if let Some(known) = known.filter(|own| own.version == version && own.locality == *locality)
        {
            return known;
        }
        let tables = schema.tables_for(locality);
        let (locality, digest) = (locality.clone(), digest_of(&tables));
        let new = Arc::new(Selection { version, locality, digest, tables });
        self.selections.lock().insert(report.node, new.clone());
        new
    }

    async fn fetch(
        &self,
        spans: &[Outdated],
        upto: Timestamp,
        bytes_max: usize,
    ) -> Answer<Vec<Page>> {
        let pages = pages::fetch(&self.parts.kv, spans, upto, bytes_max).await?;
        if pages.last().map(|page| &page.end) != spans.last().map(|last| &last.span.end) {
            self.holds.renew(&*self.parts.kv, upto).await?;
        }
        Ok(pages)
    }

    async fn changed(
        &self,
        node: NodeId,
        digest: Digest,
        after: Timestamp,
        upto: Timestamp,
    ) -> Answer<Option<Vec<u32>>> {
        let selection = self.selections.lock().get(&node).cloned();
        let Some(selection) = selection.filter(|own| own.digest == digest) else { return Ok(None) };
        let checks: Vec<_> = selection
            .tables
            .iter()
            .map(|table| self.may_have_changed(table, after, upto))
            .collect();
        let answers: Vec<bool> =
            stream::iter(checks).buffered(CHECKS_AT_ONCE).try_collect().await?;
        Ok(Some((0..).zip(answers).filter_map(|(at, changed)| changed.then_some(at)).collect()))
    }

    async fn may_have_changed(
        &self,
        table: &CopiedTable,
        after: Timestamp,
        upto: Timestamp,
    ) -> KvResult<bool> {
        let Some((first, last)) = table.spans.first().zip(table.spans.last()) else {
            return Ok(false);
        };
        let check = {
            let mut checks = self.checks.lock();
            let of_round = checks.entry(upto).or_default();
            let check = of_round.entry((first.start.clone(), after)).or_default().clone();
            if checks.len() > ROUNDS_MAX {
                checks.pop_first();
            }
            check
        };
        let span = Span::new(first.start.clone(), last.end.clone());
        let read = || pages::may_have_changed(&self.parts.kv, span, after, upto);
        check.get_or_try_init(read).await.copied()
    }

    async fn forward(
        &self,
        address: &str,
        service: &str,
        payload: Bytes,
        timeout: Duration,
    ) -> Forwarded {
        let Gateway { transport, membership, forwarded, .. } = &self.parts;
        let Some(service) = forwarded.iter().find(|own| **own == service) else {
            return Forwarded::NotDelivered(format!("an edge node may not call {service:?}"));
        };
        if !membership.has_member_at(address) {
            return Forwarded::NotDelivered("the gateway knows no node there".into());
        }
        let began = Instant::now();
        let keep_waiting = || began.elapsed() < FORWARD_TIME_MAX;
        match transport.call_while(address, service, payload, timeout, &keep_waiting).await {
            Ok(answer) => Forwarded::Answered(answer),
            Err(TransportError::TimedOut { .. }) => Forwarded::MayBeDone,
            Err(
                TransportError::Unreachable { reason, .. } | TransportError::Refused { reason, .. },
            ) => Forwarded::NotDelivered(reason),
        }
    }
}

/// The same on all nodes of one release. Another release may differ, which only sends a list again.
fn digest_of(list: &impl Hash) -> Digest {
    let mut hasher = DefaultHasher::new();
    list.hash(&mut hasher);
    hasher.finish()
}
