//! What one node has done in one interval.

use super::Entry;
use super::readings::{READINGS, Raw};
use crate::node::Node;
use serde::{Deserialize, Serialize};
use sql::Totals;
use std::collections::BTreeMap;
use std::time::Instant;

/// Nodes of format 7 send it in postcard, so it cannot gain fields.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Sample {
    /// The interval's end, in milliseconds since 1970.
    pub at: u64,
    /// Per second: eventual, causal and strong statements, and errors.
    pub rates: [f32; 4],
    pub latencies: Vec<u64>,
}

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Detail {
    /// In the order of [`READINGS`].
    pub readings: Vec<Option<f32>>,
    /// To each node that answers heartbeats.
    pub round_trips_ms: Vec<(u64, f32)>,
}

/// A node's counters at one moment.
pub(crate) struct Measurement {
    taken: Instant,
    totals: Totals,
    readings: Vec<Option<Raw>>,
}

impl Measurement {
    /// May block on the engine.
    pub fn take(node: &Node) -> Self {
        let families =
            if node.has_own_process { crate::metrics::collect(Some(node)) } else { Vec::new() };
        let readings = READINGS.iter().map(|reading| reading.raw(&families)).collect();
        Self { taken: Instant::now(), totals: node.server.metrics().totals(), readings }
    }

    pub(in crate::status) fn since(&self, before: &Self, node: &Node, at: u64) -> Entry {
        let seconds = (self.taken - before.taken).as_secs_f32().max(0.001);
        let rate = |count: fn(&Totals) -> u64| {
            count(&self.totals).saturating_sub(count(&before.totals)) as f32 / seconds
        };
        let rates = [
            rate(|all| all.statements[0]),
            rate(|all| all.statements[1]),
            rate(|all| all.statements[2]),
            rate(|all| all.errors),
        ];
        let buckets = self.totals.latencies.iter().zip(&before.totals.latencies);
        let latencies = buckets.map(|(now, before)| now.saturating_sub(*before)).collect();
        let pairs = READINGS.iter().zip(before.readings.iter().zip(&self.readings));
        let readings = pairs.map(|(reading, (before, now))| {
            reading.between(before.unwrap_or_default(), (*now)?, seconds)
        });
        let round_trips_ms =
            node.round_trips().iter().map(|trip| (trip.to, trip.mean_ms)).collect();
        let detail = Detail { readings: readings.collect(), round_trips_ms };
        Entry { node: node.id(), tier: 0, sample: Sample { at, rates, latencies }, detail }
    }
}

impl Sample {
    pub fn sum<'a>(at: u64, parts: impl Iterator<Item = &'a Self>) -> Self {
        let mut sum = Self { at, ..Self::default() };
        for part in parts {
            sum.rates.iter_mut().zip(part.rates).for_each(|(sum, rate)| *sum += rate);
            sum.latencies.resize(part.latencies.len().max(sum.latencies.len()), 0);
            sum.latencies.iter_mut().zip(&part.latencies).for_each(|(sum, count)| *sum += count);
        }
        sum
    }

    /// Turns the sum of some of so many intervals into their mean. In the others, the node was down and ran no statements.
    pub fn spread_over(self, intervals: u64) -> Self {
        Self { rates: self.rates.map(|sum| sum / intervals as f32), ..self }
    }
}

impl Detail {
    pub fn reading(&self, position: usize) -> Option<f32> {
        *self.readings.get(position)?
    }

    /// Of the values that are known.
    pub fn mean<'a>(parts: impl Iterator<Item = &'a Self> + Clone) -> Self {
        let readings = (0..READINGS.len())
            .map(|at| mean(parts.clone().filter_map(|part| part.reading(at))))
            .collect();
        let mut by_node = BTreeMap::<u64, Vec<f32>>::new();
        for (node, ms) in parts.flat_map(|part| &part.round_trips_ms) {
            by_node.entry(*node).or_default().push(*ms);
        }
        let trips =
            by_node.into_iter().filter_map(|(node, all)| Some((node, mean(all.into_iter())?)));
        Self { readings, round_trips_ms: trips.collect() }
    }
}

fn mean(values: impl Iterator<Item = f32>) -> Option<f32> {
    let (sum, count) = values.fold((0.0, 0.0), |(sum, count), value| (sum + value, count + 1.0));
    (count > 0.0).then_some(sum / count)
}
