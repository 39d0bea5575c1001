//! What each node has done in the last 30 days.
//!
//! ```text
//! sample.rs    one node in one interval
//! readings.rs  the metrics that a sample has beside statement rates
//! series.rs    samples as the columns of a chart
//! disk.rs      keeps the samples in the engine
//! ```
//!
//! A node thins its own samples into coarser tiers, and copies every tier of the other nodes.

pub(super) mod disk;
mod readings;
mod sample;
mod series;

pub(super) use sample::{Detail, Measurement, Sample};
pub(crate) use series::Series;

use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

pub(super) const SAMPLE_INTERVAL_MS: u64 = 5000;
pub(crate) const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

struct Tier {
    step_ms: u64,
    kept_ms: u64,
}

impl Tier {
    fn capacity(&self) -> usize {
        (self.kept_ms / self.step_ms) as usize
    }
}

/// Of each tier in one answer, which must stay quick: a node that answers late counts as unheard.
const SENT_MAX: usize = 200;

const TIERS: [Tier; 3] = [
    Tier { step_ms: SAMPLE_INTERVAL_MS, kept_ms: HOUR_MS },
    Tier { step_ms: 2 * MINUTE_MS, kept_ms: 24 * HOUR_MS },
    Tier { step_ms: 30 * MINUTE_MS, kept_ms: 30 * 24 * HOUR_MS },
];

/// The time of the newest sample in each tier. Zero if there is none.
pub(super) type Newest = [u64; TIERS.len()];

/// A sample as it is stored and sent.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Entry {
    pub node: u64,
    pub tier: usize,
    pub sample: Sample,
    pub detail: Detail,
}

/// Node, tier and time.
type EntryId = (u64, usize, u64);

#[derive(Default)]
pub(super) struct History {
    /// By node, tier and time.
    entries: BTreeMap<u64, [BTreeMap<u64, Entry>; TIERS.len()]>,
    /// Added or removed since the last save.
    unsaved: BTreeSet<EntryId>,
}

impl History {
    pub fn add(&mut self, entries: impl IntoIterator<Item = Entry>) {
        for entry in entries.into_iter().filter(|entry| entry.tier < TIERS.len()) {
            self.unsaved.insert((entry.node, entry.tier, entry.sample.at));
            self.entries.entry(entry.node).or_default()[entry.tier].insert(entry.sample.at, entry);
        }
    }

    /// Sums up the intervals of `node` that have ended, and then forgets what no longer fits.
    pub fn thin(&mut self, node: u64, now: u64) {
        for (tier, [finer, own]) in (1..).zip(TIERS.array_windows()) {
            let end_of = |entry: &Entry| entry.sample.at.next_multiple_of(own.step_ms);
            let new = self.tier_after(node, tier - 1, self.newest(node, now)[tier]);
            let ended: Vec<&Entry> = new.take_while(|entry| end_of(entry) <= now).collect();
            let merged = ended.chunk_by(|a, b| end_of(a) == end_of(b)).map(|parts| {
                let sum = Sample::sum(end_of(parts[0]), parts.iter().map(|part| &part.sample));
                let detail = Detail::mean(parts.iter().map(|part| &part.detail));
                Entry { node, tier, sample: sum.spread_over(own.step_ms / finer.step_ms), detail }
            });
            self.add(Vec::from_iter(merged));
        }
        self.evict(node, now);
    }

    /// It goes by counts and not by age, so that a clock that is wrong for a while does not erase the history.
    fn evict(&mut self, own: u64, now: u64) {
        let coarsest = self.entries.get(&own).and_then(|tiers| tiers.last());
        let full = coarsest.filter(|entries| entries.len() >= TIERS[TIERS.len() - 1].capacity());
        let horizon = full.and_then(|entries| entries.keys().next().copied()).unwrap_or(0);
        for (node, tiers) in &mut self.entries {
            for (tier, entries) in tiers.iter_mut().enumerate() {
                while let Some((&first, &last)) =
                    entries.keys().next().zip(entries.keys().next_back())
                    && (entries.len() > TIERS[tier].capacity() || last < horizon)
                {
                    let farthest =
                        if first.abs_diff(now) >= last.abs_diff(now) { first } else { last };
                    entries.remove(&farthest);
                    self.unsaved.insert((*node, tier, farthest));
                }
            }
        }
    }

    /// Samples from a clock that was far ahead do not count, or they would hide all later ones.
    pub fn newest(&self, node: u64, now: u64) -> Newest {
        let last = |entries: &BTreeMap<u64, Entry>| {
            entries.range(..now + MINUTE_MS).next_back().map_or(0, |(at, _)| *at)
        };
        self.entries.get(&node).map(|tiers| tiers.each_ref().map(last)).unwrap_or_default()
    }

    pub fn tier_after(&self, node: u64, tier: usize, at: u64) -> impl Iterator<Item = &Entry> {
        let tiers = self.entries.get(&node).into_iter();
        tiers
            .flat_map(move |tiers| tiers[tier].range((Bound::Excluded(at), Bound::Unbounded)))
            .map(|(_, entry)| entry)
    }

    pub fn after(&self, node: u64, newest: Newest) -> Vec<Entry> {
        (0..)
            .zip(newest)
            .flat_map(|(tier, at)| self.tier_after(node, tier, at).take(SENT_MAX))
            .cloned()
            .collect()
    }

    /// The last `period_ms` of one node, or the sums of all. It ends at the newest interval that all `heard` nodes have
    /// sampled, so that it does not end in a false dip.
    pub fn series(
        &self,
        node: Option<u64>,
        heard: impl Iterator<Item = u64>,
        period_ms: u64,
        now: u64,
    ) -> Series {
        let start = now.saturating_sub(period_ms);
        let shown = |tier| {
            let nodes =
                self.entries.keys().filter(move |own| node.is_none_or(|node| node == **own));
            nodes.flat_map(move |own| self.tier_after(*own, tier, start))
        };
        let oldest =
            (0..TIERS.len()).flat_map(shown).map(|entry| entry.sample.at).fold(now, u64::min);
        let tier =
            TIERS.iter().position(|tier| tier.kept_ms >= now - oldest).unwrap_or(TIERS.len() - 1);
        let step_ms = TIERS[tier].step_ms;
        // A node that has just started, or whose clock is far behind, holds nothing back.
        let recent = heard
            .map(|node| self.newest(node, now)[tier])
            .filter(|at| at + step_ms + 2 * SAMPLE_INTERVAL_MS > now);
        let end = recent.min().unwrap_or(now);
        Series::new(shown(tier).filter(|entry| entry.sample.at <= end), node.is_some())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use storage::{CrashEngine, Engine};

    const DAY_MS: u64 = 24 * HOUR_MS;

    fn entry(node: u64, at: u64) -> Entry {
        let sample = Sample { at, rates: [0.0, 0.0, 12.0, 1.0], latencies: vec![5] };
        Entry {
            node,
            tier: 0,
            sample,
            detail: Detail { readings: vec![Some(0.5)], round_trips_ms: vec![(9, 2.0)] },
        }
    }

    #[test]
    fn nodes_are_summed_up_to_the_last_interval_that_the_heard_ones_have() {
        let mut history = History::default();
        for (node, count) in [(1, 3), (2, 2), (3, 1)] {
            history.add((1..=count).map(|step| entry(node, step * 5000)));
        }
        let series = history.series(None, [1, 2].into_iter(), HOUR_MS, 15_001);
        assert_eq!(series.columns["strong"], [Some(36.0), Some(24.0)]);
        assert_eq!(series.columns["errors"], [Some(3.0), Some(2.0)]);
    }

    #[test]
    fn thirty_days_are_kept_thinned_and_survive_a_restart() {
        let (mut history, engine, now) = (History::default(), CrashEngine::new(), 32 * DAY_MS);
        for day in 0..32 {
            history.add(
                (1..=HOUR_MS / 5000)
                    .map(|step| entry(1, day * DAY_MS + 23 * HOUR_MS + step * 5000)),
            );
            history.thin(1, (day + 1) * DAY_MS + 1);
            engine.write(disk::take_changes(&mut history), true).unwrap();
        }
        let mut loaded = disk::load(&engine).unwrap();
        // A clock that is wrong for a moment.
        loaded.thin(1, 1000 * DAY_MS);
        assert_eq!([0, 1, 2].map(|tier| loaded.tier_after(1, tier, 0).count()), [720, 720, 64]);
        for (period, points) in [(HOUR_MS, 720), (7 * DAY_MS, 14), (30 * DAY_MS, 60)] {
            let series = loaded.series(Some(1), [1].into_iter(), period, now);
            for (column, value) in [("strong", 12.0), ("cpu_cores", 0.5), ("round_trip_ms_9", 2.0)]
            {
                assert_eq!(series.columns[column], vec![Some(value); points]);
            }
        }
    }

    #[test]
    fn a_node_that_was_down_for_days_keeps_its_last_minutes() {
        let mut history = History::default();
        history.add((1..=180).map(|step| entry(1, step * 5000)));
        history.thin(1, 3 * DAY_MS);
        assert_eq!(
            history.series(None, [].into_iter(), 7 * DAY_MS, 3 * DAY_MS).columns["strong"],
            [Some(6.0)]
        );
    }
}
