//! Reads of ranges without a replica here: the nearest node that can answers, and a slow one is hedged.
//!
//! ```text
//! here: region=eu,zone=a    n1 eu,a 0.4 ms ─▶ n2 eu,b 0.9 ms ─▶ n3 eu,b 1.2 ms ─▶ n4 us,a 80 ms
//!                           └ no answer after four round trips: n2 is asked as well, once
//! ```
//!
//! Any replica of a range can answer, so nothing but time depends on the order. Nodes that say that they
//! are slow come last, and those that say nothing are not asked. A page of a scan may take longer than a key
//! before it is asked for twice.
//!
//! A replica that is here, and slow to get as far as a session's token, is hedged by its leader (`follower_reads.rs`).

use crate::reads::closing::CLOSE_INTERVAL;
use crate::reads::follower_reads::FollowerReads;
use cluster::Peer;
use core_domain::{Locality, NodeId, Timestamp};
use futures::StreamExt;
use futures::stream::FuturesUnordered;
use placement::Heard;
use replication::{RangeDescriptor, ReplicaPlace};
use std::cmp::Reverse;
use std::collections::{BTreeMap, HashMap};
use std::time::{Duration, Instant};
use transactions::{RangeRequest, RangeResponse};

/// A node that takes longer than so many of its usual round trips gets company.
const ROUND_TRIPS_MAX: u32 = 4;
const PATIENCE_MIN: Duration = Duration::from_millis(10);
/// One that has not answered yet has no usual round trip.
const NEW_PATIENCE: Duration = Duration::from_millis(100);

/// What reading and sending a page of rows may take beyond a round trip.
const PAGE_PATIENCE: Duration = Duration::from_millis(50);

/// Nodes whose round trips differ by less are equally near for a large scan.
const EQUALLY_NEAR: Duration = Duration::from_millis(10);

/// How far a node is; the least is the nearest.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Distance {
    /// It has not answered lately.
    is_silent: bool,
    is_slow: bool,
    shared_tiers: Reverse<usize>,
    round_trip: Duration,
}

impl Distance {
    fn of(here: &Locality, there: &Locality, heard: Option<&Heard>) -> Self {
        let heard = heard.filter(|heard| !heard.is_silent());
        Self {
            is_silent: heard.is_none(),
            is_slow: heard.is_some_and(|heard| heard.vitals.is_slow),
            shared_tiers: Reverse(here.shared_tiers(there)),
            round_trip: heard.map_or(Duration::MAX, |heard| heard.round_trip),
        }
    }

    /// How long it is waited for alone.
    fn patience(self) -> Duration {
        match self.is_silent {
            true => NEW_PATIENCE,
            false => self.round_trip.saturating_mul(ROUND_TRIPS_MAX).max(PATIENCE_MIN),
        }
    }
}

impl FollowerReads {
    /// The voters and non-voters of a range, the nearest first.
    fn by_distance(&self, descriptor: &RangeDescriptor) -> Vec<(Distance, ReplicaPlace)> {
        let peers: HashMap<NodeId, Peer> =
            self.sender.liveness.peers().into_iter().map(|peer| (peer.node, peer)).collect();
        let nowhere = Locality::default();
        let locality = |node| peers.get(&node).map_or(&nowhere, |peer| &peer.locality);
        let here = locality(self.sender.node());
        let heard = self.sender.liveness.heard();
        let mut places: Vec<(Distance, ReplicaPlace)> = descriptor
            .readable()
            .map(|place| {
                let distance = Distance::of(here, locality(place.node), heard.get(&place.node));
                let known = peers.get(&place.node);
                let address = known.map_or(&place.address, |peer| &peer.address).clone();
                (distance, ReplicaPlace { address, ..place.clone() })
            })
            .collect();
        places.sort_by_key(|(distance, _)| *distance);
        places
    }

    /// As [`NearestReplicas::nodes`](core_domain::NearestReplicas::nodes).
    pub(crate) fn nearest_nodes(&self, descriptor: &RangeDescriptor) -> Vec<NodeId> {
        let own = self.sender.store.filled_replica(descriptor.range);
        let own = own.map(|_| (self.sender.node(), Duration::ZERO));
        let heard = self.sender.liveness.heard();
        let others = descriptor.readable().filter_map(|place| {
            let heard = heard.get(&place.node)?;
            let is_fit = !heard.is_silent() && !heard.vitals.is_slow && !heard.vitals.is_damaged;
            is_fit.then_some((place.node, heard.round_trip_min))
        });
        let all: BTreeMap<NodeId, Duration> = others.chain(own).collect();
        let farthest = all.values().min().map_or(Duration::ZERO, |least| *least + EQUALLY_NEAR);
        all.into_iter().filter(|(_, trip)| *trip <= farthest).map(|(node, _)| node).collect()
    }

    /// As `by_distance`, without those that do not answer.
    fn within_reach(&self, descriptor: &RangeDescriptor) -> Vec<(Distance, ReplicaPlace)> {
        let mut places = self.by_distance(descriptor);
        places.retain(|(_, place)| self.sender.liveness.reaches(place.node));
        places
    }

    /// Answers a read at a closed timestamp from another node; `None`: none of them can.
    pub(crate) async fn read_elsewhere(
        &self,
        descriptor: &RangeDescriptor,
        request: &RangeRequest,
    ) -> Option<(RangeResponse, NodeId)> {
        let work = match request {
            RangeRequest::Get { .. } => Duration::ZERO,
            _ => PAGE_PATIENCE,
        };
        self.hedged(descriptor, work, |place| self.closed.read_at(place, descriptor.range, request))
            .await
    }

    /// The first answer of the replicas elsewhere, which are asked by their distance. One that takes longer than its
    /// round trips and `work` gets company, once.
    async fn hedged<T, F: Future<Output = Option<T>>>(
        &self,
        descriptor: &RangeDescriptor,
        work: Duration,
        ask: impl Fn(ReplicaPlace) -> F,
    ) -> Option<T> {
        let mut places = self.within_reach(descriptor).into_iter();
        let mut asked = FuturesUnordered::new();
        let mut patience = None;
        let mut may_hedge = true;
        loop {
            if asked.is_empty() {
                let (distance, place) = places.next()?;
                asked.push(ask(place));
                patience =
                    Some(distance.patience() + work).filter(|_| may_hedge && places.len() > 0);
            }
            let answer = match patience {
                None => asked.next().await,
                Some(patience) => {
                    tokio::time::timeout(patience, asked.next()).await.unwrap_or(None)
                }
            };
            match answer {
                Some(Some(found)) => return Some(found),
                Some(None) => {}
                // It may be busy, or gone: whichever answers first.
                None => {
                    may_hedge = false;
                    patience = None;
                    asked.extend(places.next().map(|(_, place)| ask(place)));
                }
            }
        }
    }

    /// Up to where the nearest replica answers that says so, of a range that has none here; asked again after
    /// the interval of closings.
    pub(crate) async fn served_nearest(&self, descriptor: &RangeDescriptor) -> Option<Timestamp> {
        let range = descriptor.range;
        let known = self.served_there.lock().get(&range).copied();
        if let Some((_, served)) = known.filter(|(asked, _)| asked.elapsed() < CLOSE_INTERVAL) {
            return Some(served);
        }
        let ask = |place| self.closed.served_at(place, range);
        let served = self.hedged(descriptor, Duration::ZERO, ask).await?;
        self.served_there.lock().insert(range, (Instant::now(), served));
        // No request fails for a cached descriptor that lacks a non-voter, so nothing else would replace it.
        if self.pool.expects_other_nonvoters(descriptor) {
            let sender = self.sender.clone();
            tokio::spawn(async move { sender.look_up_range(range).await });
        }
        Some(served)
    }

    /// How long replicas that are here are waited for alone: they hear what they lack from the other nodes.
    pub(crate) fn own_patience(&self) -> Duration {
        if self.sender.liveness.vitals().is_slow {
            return PATIENCE_MIN;
        }
        let heard = self.sender.liveness.heard();
        let round_trips = heard.values().filter(|heard| !heard.is_silent());
        let longest = round_trips.map(|heard| heard.round_trip).max().unwrap_or_default();
        CLOSE_INTERVAL + longest.saturating_mul(ROUND_TRIPS_MAX)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use placement::Vitals;

    #[test]
    fn zones_come_before_regions_and_these_before_round_trips() {
        let at = |text: &str| text.parse::<Locality>().unwrap();
        let here = at("region=eu,zone=a");
        let said = |ms, is_slow| {
            let vitals = Vitals { is_slow, ..Vitals::default() };
            let (address, round_trip) = (String::new(), Duration::from_millis(ms));
            Heard { at: Instant::now(), address, round_trip, round_trip_min: round_trip, vitals }
        };
        let heard = |ms| said(ms, false);
        let mut places = [
            ("silent", Distance::of(&here, &here, None)),
            ("slow", Distance::of(&here, &here, Some(&said(1, true)))),
            ("far", Distance::of(&here, &at("region=us,zone=a"), Some(&heard(1)))),
            ("region, slower", Distance::of(&here, &at("region=eu,zone=c"), Some(&heard(3)))),
            ("region", Distance::of(&here, &at("region=eu,zone=b"), Some(&heard(2)))),
            ("zone", Distance::of(&here, &here, Some(&heard(9)))),
        ];
        places.sort_by_key(|(_, distance)| *distance);
        let order = places.map(|(name, _)| name);
        assert_eq!(order, ["zone", "region", "region, slower", "far", "slow", "silent"]);
        assert_eq!(places[0].1.patience(), Duration::from_millis(36));
        let across_the_sea = Distance::of(&here, &here, Some(&heard(150)));
        assert_eq!(across_the_sea.patience(), Duration::from_millis(600));
    }
}
