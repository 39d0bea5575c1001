//! A census asks every node for its replicas: which ranges exist, and which keys have no range with a quorum.
//!
//! It is one node's view at one moment. A node that does not answer may only be cut off, so no caller gives up live data
//! because of a census.

use crate::node::LocalNode;
use async_trait::async_trait;
use bytes::Bytes;
use cluster::Handler;
use core_domain::{NodeId, RangeId, Span, record};
use futures::future::join_all;
use replication::RangeDescriptor;
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Weak;
use std::time::Duration;

/// A call is the [`record`] of a span, and its answer that of the [`Replicas`] which overlap it.
pub(crate) const CENSUS_SERVICE: &str = "census";
const ANSWER_TIMEOUT: Duration = Duration::from_secs(2);

type Replicas = (NodeId, Vec<RangeDescriptor>);

/// The ranges of a span.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Census {
    /// The newest descriptor of each range, in key order.
    pub ranges: Vec<RangeDescriptor>,
    /// The parts of the span without a range of whose voters a majority has answered.
    pub unavailable: Vec<Span>,
}

impl Census {
    fn new(span: &Span, answers: Vec<Replicas>) -> Self {
        let mut found: BTreeMap<RangeId, (RangeDescriptor, BTreeSet<NodeId>)> = BTreeMap::new();
        for (node, descriptors) in answers {
            for descriptor in descriptors {
                let (newest, present) = found
                    .entry(descriptor.range)
                    .or_insert_with(|| (descriptor.clone(), BTreeSet::new()));
                if descriptor.generation > newest.generation {
                    *newest = descriptor;
                }
                present.insert(node);
            }
        }
        let mut found: Vec<_> = found.into_values().collect();
        found.sort_by_key(|(range, _)| (range.span.start.clone(), Reverse(range.generation)));
        // A node may still have a replica of a range that was merged away.
        found.dedup_by(|(later, _), (earlier, _)| earlier.supersedes(later));
        let available = found.iter().filter(|(range, present)| {
            let answered = range.voters().filter(|place| present.contains(&place.node));
            2 * answered.count() > range.voters().count()
        });
        let unavailable = uncovered(span, available.map(|(range, _)| &range.span));
        Self { ranges: found.into_iter().map(|(range, _)| range).collect(), unavailable }
    }

    /// How many ranges have a replica of any role on `node`.
    pub fn replicas_on(&self, node: NodeId) -> usize {
        self.ranges.iter().filter(|range| range.replica_on(node).is_some()).count()
    }
}

/// The parts of `span` that lie in none of `covers`, in key order.
pub(crate) fn uncovered<'a>(span: &Span, covers: impl Iterator<Item = &'a Span>) -> Vec<Span> {
    let mut covers: Vec<Span> = covers.filter_map(|cover| cover.intersect(span)).collect();
    covers.sort_by(|a, b| a.start.cmp(&b.start));
    let (mut parts, mut next) = (Vec::new(), span.start.clone());
    for cover in covers {
        if cover.start > next {
            parts.push(Span::new(next.clone(), cover.start));
        }
        if cover.end == span.end {
            return parts;
        }
        next = next.max(cover.end);
    }
    parts.push(Span::new(next, span.end.clone()));
    parts
}

impl LocalNode {
    pub(crate) async fn census(&self, span: &Span) -> Census {
        let question = Bytes::from(record::encode(span));
        let asked = self.liveness.others().into_iter().map(|(_, address)| {
            let question = question.clone();
            async move {
                let call = self.transport.call(&address, CENSUS_SERVICE, question, ANSWER_TIMEOUT);
                record::decode::<Replicas>("a node's replicas", &call.await.ok()?).ok()
            }
        });
        let answers = join_all(asked).await.into_iter().flatten();
        Census::new(span, answers.chain([self.replicas_within(span)]).collect())
    }

    fn replicas_within(&self, span: &Span) -> Replicas {
        let descriptors = self.store.descriptors().into_iter();
        let within = descriptors.filter(|own| !own.span.is_empty() && own.span.overlaps(span));
        (self.id(), within.map(|own| (*own).clone()).collect())
    }
}

pub(crate) struct CensusService(pub Weak<LocalNode>);

#[async_trait]
impl Handler for CensusService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let node = self.0.upgrade().ok_or("shutting down")?;
        let span: Span =
            record::decode("the span of a census", &payload).map_err(|error| error.to_string())?;
        Ok(record::encode(&node.replicas_within(&span)).into())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use core_domain::Generation;

    fn span(start: &str, end: &str) -> Span {
        Span::new(start.as_bytes().into(), end.as_bytes().into())
    }

    fn range(id: u64, generation: u64, span: Span, voters: &[u64]) -> RangeDescriptor {
        let voters: Vec<_> = voters.iter().map(|node| (NodeId(*node), String::new())).collect();
        let range = RangeDescriptor::founding(RangeId(id), span, &voters);
        RangeDescriptor { generation: Generation(generation), ..range }
    }

    #[test]
    fn keys_without_a_replica_or_a_majority_are_unavailable() {
        let first = range(1, 5, span("", "f"), &[1, 2, 3]);
        let merged_away = range(2, 2, span("c", "f"), &[1, 4, 5]);
        let minority = range(3, 1, span("m", "p"), &[2, 3, 4]);
        let last = range(4, 1, span("x", ""), &[2]);
        let answers = vec![
            (NodeId(1), vec![first.clone(), merged_away]),
            (NodeId(2), vec![first.clone(), minority.clone(), last.clone()]),
        ];
        let census = Census::new(&Span::all(), answers);
        assert_eq!(census.ranges, [first, minority, last]);
        assert_eq!(census.unavailable, [span("f", "x")]);
        assert_eq!([3, 5].map(|node| census.replicas_on(NodeId(node))), [2, 0]);
    }

    #[test]
    fn covers_may_overlap_and_reach_beyond_the_span() {
        let covers = [span("a", "d"), span("g", "m"), span("h", "k")];
        assert_eq!(uncovered(&span("c", "p"), covers.iter()), [span("d", "g"), span("m", "p")]);
        assert_eq!(uncovered(&span("h", "m"), covers.iter()), []);
        assert_eq!(uncovered(&span("k", ""), covers.iter()), [span("m", "")]);
    }
}
