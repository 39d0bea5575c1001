//! The range directory, which tells a node whom to ask for a key's range.
//!
//! ```text
//! every leader ──changed descriptors──▶ the nodes of the system range, in memory
//! any node     ──a key───────────────▶ one of these ──▶ the descriptor at or before the key
//! ```
//!
//! An entry is only a hint: the caller asks the replicas that it names (`locate.rs`). So the directory is
//! not stored and needs no quorum. A node that has restarted answers with a new epoch, and every leader then
//! reports all of its ranges again. Every answer also carries the system range's descriptor, by which a new
//! node finds the directory.

use crate::routing::range_service::{decode, encode};
use crate::routing::sender::RangeSender;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::{Generation, Key, NodeId, RangeId};
use futures::future::join_all;
use parking_lot::RwLock;
use replication::{RangeDescriptor, SYSTEM_RANGE};
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, HashMap};
use std::ops::Bound;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

/// The name under which nodes report ranges and look them up.
pub const DIRECTORY_SERVICE: &str = "directory";
const REPORT_INTERVAL: Duration = Duration::from_millis(500);
/// After so long without a change, an empty report finds out whether the receiver has restarted.
const IDLE_REPORT_INTERVAL: Duration = Duration::from_secs(5);
/// One call finds the directory, one reads it, and one more may fail.
const LOOKUP_CALLS_MAX: usize = 3;

#[derive(Serialize, Deserialize)]
enum Request {
    Report(Vec<RangeDescriptor>),
    /// `before`: the keys just below `key`.
    Find {
        key: Key,
        before: bool,
    },
}

#[derive(Serialize, Deserialize)]
struct Answer {
    epoch: u64,
    system: Option<RangeDescriptor>,
    found: Option<RangeDescriptor>,
}

/// Descriptors that do not overlap, by their first keys.
pub(crate) struct Directory {
    epoch: u64,
    ranges: RwLock<BTreeMap<Key, RangeDescriptor>>,
}

impl Default for Directory {
    fn default() -> Self {
        Self { epoch: core_domain::random(), ranges: RwLock::default() }
    }
}

impl Directory {
    /// A key's generation rises with every split, merge and move, so a deposed leader's report loses.
    fn note(&self, descriptor: RangeDescriptor) {
        let mut ranges = self.ranges.write();
        let overlapping: Vec<Key> = below(&ranges, &descriptor.span.end)
            .take_while(|known| known.span.overlaps(&descriptor.span))
            .map(|known| known.span.start.clone())
            .collect();
        if overlapping.iter().any(|start| ranges[start].generation > descriptor.generation) {
            return;
        }
        for start in &overlapping {
            ranges.remove(start);
        }
        ranges.insert(descriptor.span.start.clone(), descriptor);
    }

    /// In a gap this is the range before it: a split that is not reported yet has both halves on the same nodes.
    fn find(&self, key: &Key, before: bool) -> Option<RangeDescriptor> {
        let ranges = self.ranges.read();
        match before {
            true => below(&ranges, key).next().cloned(),
            false => ranges.range(..=key).next_back().map(|(_, found)| found.clone()),
        }
    }
}

/// The ranges that start below `end`, the last one first. An empty `end` is the end of the keyspace.
fn below<'a>(
    ranges: &'a BTreeMap<Key, RangeDescriptor>,
    end: &Key,
) -> impl Iterator<Item = &'a RangeDescriptor> + use<'a> {
    let upper = if end.is_empty() { Bound::Unbounded } else { Bound::Excluded(end.clone()) };
    ranges.range((Bound::Unbounded, upper)).rev().map(|(_, known)| known)
}

pub(crate) struct DirectoryService(pub Weak<RangeSender>);

#[async_trait]
impl Handler for DirectoryService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let sender = self.0.upgrade().ok_or("shutting down")?;
        Ok(encode(&sender.answer_from_directory(decode(&payload)?)))
    }
}

/// What one node of the system range has heard from this node.
#[derive(Default)]
struct Reported {
    epoch: Option<u64>,
    generations: HashMap<RangeId, Generation>,
    at: Option<Instant>,
}

/// Reports the ranges that are led here, until the sender is dropped.
pub(crate) async fn report(sender: Weak<RangeSender>) {
    let mut reported: HashMap<NodeId, Reported> = HashMap::new();
    loop {
        tokio::time::sleep(REPORT_INTERVAL).await;
        let Some(sender) = sender.upgrade() else { return };
        if !sender.has_many_peers() || sender.edge().is_some() {
            continue;
        }
        let Some(system) = sender.system_descriptor() else {
            sender.hint(&Key::system(""), false).await;
            continue;
        };
        let led: Vec<_> =
            sender.store.led_here().iter().map(|replica| replica.descriptor()).collect();
        let mut earlier = std::mem::take(&mut reported);
        let reports = system.voters().map(|place| {
            let known = earlier.remove(&place.node).unwrap_or_default();
            let (sender, led) = (&sender, &led);
            async move {
                let address = sender.liveness.where_now(place.clone()).address;
                (place.node, sender.report_to(place.node, &address, led, known).await)
            }
        });
        reported = join_all(reports).await.into_iter().collect();
    }
}

impl RangeSender {
    fn system_descriptor(&self) -> Option<Arc<RangeDescriptor>> {
        let own = self.store.filled_replica(SYSTEM_RANGE).map(|replica| replica.descriptor());
        let known = own.into_iter().chain(self.cache.at(&Key::system("")));
        known.max_by_key(|descriptor| descriptor.generation)
    }

    /// A descriptor whose nodes probably have the range of `key`.
    pub(crate) async fn hint(&self, key: &Key, before: bool) -> Option<RangeDescriptor> {
        if !self.has_many_peers() {
            return None;
        }
        let mut nodes = self.liveness.reachable();
        nodes.push((self.node(), String::new()));
        for _ in 0..LOOKUP_CALLS_MAX {
            let system = self.system_descriptor();
            let is_holder = |node| system.as_ref().is_some_and(|s| s.replica_on(node).is_some());
            // This node's own directory first, then any other, then a node that may know of one.
            let rank = |node: NodeId| (is_holder(node), is_holder(node) == (node == self.node()));
            let best = (0..nodes.len())
                .max_by_key(|at| (rank(nodes[*at].0), core_domain::random::<u32>()))?;
            let (node, address) = nodes.swap_remove(best);
            let request = Request::Find { key: key.clone(), before };
            let Some(answer) = self.ask_directory(node, &address, request).await else { continue };
            let system = answer.system.filter(|system| !before && system.span.contains(key));
            if let Some(found) = system.or(answer.found) {
                return Some(found);
            }
        }
        None
    }

    async fn report_to(
        &self,
        node: NodeId,
        address: &str,
        led: &[Arc<RangeDescriptor>],
        known: Reported,
    ) -> Reported {
        let is_news = |descriptor: &&Arc<RangeDescriptor>| {
            known.generations.get(&descriptor.range) != Some(&descriptor.generation)
        };
        let news: Vec<_> = led.iter().filter(is_news).map(|news| (**news).clone()).collect();
        let is_due = known.at.is_none_or(|at| at.elapsed() >= IDLE_REPORT_INTERVAL);
        if news.is_empty() && !is_due || self.liveness.is_silent(node) {
            return known;
        }
        let Some(Answer { epoch, .. }) =
            self.ask_directory(node, address, Request::Report(news)).await
        else {
            return known;
        };
        if known.epoch.is_some_and(|earlier| earlier != epoch) {
            return Reported::default();
        }
        let generations = led.iter().map(|led| (led.range, led.generation)).collect();
        Reported { epoch: Some(epoch), generations, at: Some(Instant::now()) }
    }

    async fn ask_directory(&self, node: NodeId, address: &str, request: Request) -> Option<Answer> {
        if node == self.node() {
            return Some(self.answer_from_directory(request));
        }
        let timeout = self.tuning.call_timeout;
        let answer =
            self.transport.call(address, DIRECTORY_SERVICE, encode(&request), timeout).await;
        let answer: Answer = decode(&answer.ok()?).ok()?;
        if let Some(system) = &answer.system {
            self.cache.learn(system);
        }
        Some(answer)
    }

    fn answer_from_directory(&self, request: Request) -> Answer {
        let found = match request {
            Request::Report(descriptors) => {
                let filled = descriptors.into_iter().filter(|one| !one.span.is_empty());
                filled.for_each(|descriptor| self.directory.note(descriptor));
                None
            }
            // A node that has left the system range gets no more reports.
            Request::Find { key, before } => self
                .store
                .filled_replica(SYSTEM_RANGE)
                .and_then(|_| self.directory.find(&key, before)),
        };
        let system = self.system_descriptor().map(|system| (*system).clone());
        Answer { epoch: self.directory.epoch, system, found }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::Span;

    #[test]
    fn splits_and_merges_replace_entries_and_old_reports_do_not() {
        let directory = Directory::default();
        let key = |text: &str| Key::from(text.as_bytes());
        let note = |id, generation, start, end| {
            let span = Span::new(key(start), key(end));
            let range = RangeDescriptor::founding(RangeId(id), span, &[(NodeId(1), "a".into())]);
            directory.note(RangeDescriptor { generation: Generation(generation), ..range });
        };
        let find = |at, before| directory.find(&key(at), before).map(|found| found.range.0);
        note(1, 1, "a", "");
        note(1, 2, "a", "m");
        assert_eq!(find("z", false), Some(1), "the left half stands in for the right one");
        note(2, 2, "m", "");
        note(1, 1, "a", "");
        assert_eq!([find("m", false), find("m", true), find("", true)], [2, 1, 2].map(Some));
        note(1, 3, "a", "");
        note(2, 2, "m", "");
        assert_eq!([find("z", false), find("0", false)], [Some(1), None]);
    }
}
