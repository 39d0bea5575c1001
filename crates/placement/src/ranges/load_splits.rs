//! A range that is hot over many keys is split, so that its halves can be led by different nodes.
//!
//! ```text
//! interval 1   more requests than the setting allows, and another node could take half ─▶ sample the requests' keys
//! interval 2   a key that divides the sample evenly, and that few requests cross       ─▶ sample again
//! interval 3   the same key divides the new sample too                                 ─▶ split
//! ```
//!
//! The second sample spares a range that is written in key order, where any split leaves all the load on the right.
//! This does not move a half: the balancing of leaders does.

use crate::boundaries::Boundaries;
use crate::node::LocalNode;
use crate::pool::NodePool;
use core_domain::services::Tracker;
use core_domain::{Key, NodeState, RangeId, Span};
use replication::{RangeDescriptor, SYSTEM_RANGE};
use std::collections::{BTreeSet, HashMap};
use std::sync::Weak;
use std::time::Instant;

/// Fewer requests, or fewer different keys, say too little.
const SAMPLES_MIN: usize = 50;
const KEYS_MIN: usize = 20;
/// Of all requests. One that crosses the boundary becomes two, or a commit over two ranges.
const CROSSING_SHARE_MAX: f64 = 0.05;
const SIDE_SHARE_MIN: f64 = 0.25;

/// How far the search for a hot range's split key has come.
enum Search {
    Sampling,
    Confirming(Key),
}

pub(crate) async fn watch(boundaries: Weak<Boundaries>, pool: Weak<NodePool>, tracker: Tracker) {
    let mut counts: HashMap<RangeId, u64> = HashMap::new();
    let mut searches: HashMap<RangeId, Search> = HashMap::new();
    let mut counted = Instant::now();
    while let Some(tuning) = boundaries.upgrade().map(|boundaries| boundaries.node.tuning.clone()) {
        tokio::time::sleep(tuning.size_check_interval).await;
        let Some((boundaries, pool)) = boundaries.upgrade().zip(pool.upgrade()) else { return };
        let (node, hot) = (&boundaries.node, tuning.split_requests.get());
        let seconds = std::mem::replace(&mut counted, Instant::now()).elapsed().as_secs_f64();
        let before = std::mem::take(&mut counts);
        let mut sampled = HashMap::new();
        for (range, search) in searches.drain() {
            sampled.insert(range, (search, node.evaluator.stop_sampling(range)));
        }
        let mut keys = Vec::new();
        for replica in node.store.led_here() {
            let (range, descriptor) = (replica.range(), replica.descriptor());
            let count = *counts.entry(range).or_insert(node.evaluator.requests(range));
            let rate = before.get(&range).map_or(0, |before| count.saturating_sub(*before)) as f64
                / seconds;
            let is_hot = hot > 0 && rate > hot as f64 && range != SYSTEM_RANGE;
            if !is_hot || !could_share(node, &pool, &descriptor, rate) {
                continue;
            }
            let search = match sampled.remove(&range) {
                Some((Search::Confirming(key), samples)) if imbalance(&samples, &key).is_some() => {
                    tracing::info!(%range, rate, at = %key, "splitting a hot range");
                    keys.push(key);
                    continue;
                }
                Some((_, samples)) => split_key(&samples, &descriptor.span)
                    .map_or(Search::Sampling, Search::Confirming),
                None => Search::Sampling,
            };
            node.evaluator.start_sampling(range);
            searches.insert(range, search);
        }
        for key in keys {
            if let Err(error) = tracker.long_step(boundaries.split_until_merged(&key)).await {
                tracing::info!(at = %key, %error, "failed to split a hot range: will retry");
            }
        }
    }
}

/// Whether some other node may lead a half of the range, and is idle enough. `rate` is in requests a second.
fn could_share(node: &LocalNode, pool: &NodePool, descriptor: &RangeDescriptor, rate: f64) -> bool {
    let Some(rules) = pool.rules() else { return false };
    let (rule, reports) = (rules.at(&descriptor.span.start), pool.reports());
    let own = reports.get(&node.id()).map_or(0.0, |report| report.requests);
    node.peers().iter().any(|peer| {
        peer.node != node.id()
            && peer.state == NodeState::Live
            && rule.localities.admit(&peer.locality)
            && rule.leader_localities.admit(&peer.locality)
            && reports.get(&peer.node).is_some_and(|other| can_take_half(rate, own, other.requests))
    })
}

/// Whether a node that serves `other` requests would, with half of a range's `rate`, still serve clearly fewer than this
/// node's `own` now.
fn can_take_half(rate: f64, own: f64, other: f64) -> bool {
    other + rate / 2.0 <= 0.9 * own.max(rate)
}

/// The best key at which to split the range with `span`. Each sample covers the keys of one request.
fn split_key(samples: &[Span], span: &Span) -> Option<Key> {
    let starts: BTreeSet<&Key> = samples.iter().map(|sample| &sample.start).collect();
    if starts.len() < KEYS_MIN {
        return None;
    }
    // A range keeps records beside the two keys after its first, so each half must have these.
    let lowest = span.start.next().next();
    let inside =
        starts.into_iter().filter(|key| **key > lowest && span.contains(&key.next().next()));
    let judged = inside.filter_map(|key| Some((imbalance(samples, key)?, key)));
    judged.min().map(|(_, key)| key.clone())
}

/// How many samples a split at `key` leaves uneven or crossing. `None` if too many do.
fn imbalance(samples: &[Span], key: &Key) -> Option<usize> {
    let left = samples.iter().filter(|sample| !sample.end.is_empty() && sample.end <= *key).count();
    let right = samples.iter().filter(|sample| sample.start >= *key).count();
    let crossing = samples.len().saturating_sub(left + right);
    let share = |count: usize| count as f64 / samples.len() as f64;
    let is_good = samples.len() >= SAMPLES_MIN
        && share(crossing) <= CROSSING_SHARE_MAX
        && share(left.min(right)) >= SIDE_SHARE_MIN;
    is_good.then_some(left.abs_diff(right) + crossing)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(number: u32) -> Key {
        Key::from(format!("k{number:05}").into_bytes())
    }

    fn points(numbers: impl Iterator<Item = u32>) -> Vec<Span> {
        numbers.map(|number| Span::point(key(number))).collect()
    }

    #[test]
    fn the_split_key_halves_the_requests_and_not_the_keys() {
        assert_eq!(split_key(&points(0..200), &Span::all()), Some(key(100)));
        let skewed = points((0..300).chain((0..100).map(|number| 10_000 + 100 * number)));
        assert_eq!(split_key(&skewed, &Span::all()), Some(key(200)));
    }

    #[test]
    fn a_range_that_is_hot_on_few_keys_does_not_split() {
        assert_eq!(split_key(&points((0..500).map(|number| number % 4)), &Span::all()), None);
        let one_hot_key = points((0..100).chain(std::iter::repeat_n(50, 400)));
        assert_eq!(split_key(&one_hot_key, &Span::all()), None);
        assert_eq!(split_key(&points(0..30), &Span::all()), None, "too few requests");
    }

    #[test]
    fn a_range_does_not_split_where_many_requests_would_cross() {
        let with_scans = |count: usize| {
            let mut samples = points(0..200);
            samples.extend(std::iter::repeat_n(Span::new(key(0), key(200)), count));
            split_key(&samples, &Span::all())
        };
        assert_eq!(with_scans(5), Some(key(100)));
        assert_eq!(with_scans(40), None);
    }

    #[test]
    fn the_second_sample_rejects_a_key_of_ascending_inserts() {
        let chosen = split_key(&points(0..200), &Span::all()).unwrap();
        assert_eq!(imbalance(&points(200..400), &chosen), None);
        assert_eq!(imbalance(&points(0..200), &chosen), Some(0));
    }

    #[test]
    fn only_a_clearly_less_busy_node_can_take_half() {
        assert!(can_take_half(4000.0, 4000.0, 0.0));
        assert!(can_take_half(4000.0, 9000.0, 5000.0));
        assert!(!can_take_half(4000.0, 4000.0, 3000.0));
    }
}
