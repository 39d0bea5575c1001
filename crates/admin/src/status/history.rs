//! Statement rates and latencies of the last hour, by node.

use serde::{Deserialize, Serialize};
use sql::Totals;
use std::collections::BTreeMap;
use std::time::Duration;
use telemetry::metrics::quantile;

pub(super) const SAMPLE_INTERVAL_MS: u64 = 5000;
const KEPT_MS: u64 = 3_600_000;

/// What one node has done in one interval.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Sample {
    /// The interval's end, in milliseconds since 1970.
    at: u64,
    /// Per second: eventual, causal and strong statements, and errors.
    rates: [f32; 4],
    latencies: Vec<u64>,
}

#[derive(Default)]
pub(super) struct History(BTreeMap<u64, BTreeMap<u64, Sample>>);

/// The cluster's sums, as columns of equal length.
#[derive(Debug, Default, Serialize)]
pub(crate) struct Series {
    at: Vec<u64>,
    strong: Vec<f32>,
    causal: Vec<f32>,
    eventual: Vec<f32>,
    errors: Vec<f32>,
    p50_ms: Vec<Option<f32>>,
    p99_ms: Vec<Option<f32>>,
}

impl Sample {
    pub fn between(before: &Totals, now: &Totals, at: u64, elapsed: Duration) -> Self {
        let rate = |now: u64, before: u64| {
            now.saturating_sub(before) as f32 / elapsed.as_secs_f32().max(0.001)
        };
        let [eventual, causal, strong] =
            [0, 1, 2].map(|level| rate(now.statements[level], before.statements[level]));
        let latencies = now
            .latencies
            .iter()
            .zip(&before.latencies)
            .map(|(now, before)| now.saturating_sub(*before));
        Self {
            at,
            rates: [eventual, causal, strong, rate(now.errors, before.errors)],
            latencies: latencies.collect(),
        }
    }
}

impl History {
    /// Also forgets what is older than an hour at `now`.
    pub fn add(&mut self, node: u64, samples: impl IntoIterator<Item = Sample>, now: u64) {
        let own = self.0.entry(node).or_default();
        own.extend(samples.into_iter().map(|sample| (sample.at, sample)));
        own.retain(|at, _| at.abs_diff(now) <= KEPT_MS);
    }

    /// Zero if there is none.
    pub fn newest(&self, node: u64) -> u64 {
        self.0.get(&node).and_then(BTreeMap::last_key_value).map_or(0, |(at, _)| *at)
    }

    pub fn after(&self, node: u64, at: u64) -> Vec<Sample> {
        let samples = self.0.get(&node).into_iter().flat_map(BTreeMap::values);
        samples.filter(|sample| sample.at > at).cloned().collect()
    }

    /// Ends at the newest interval that all `heard` nodes have sampled, so that it does not end in a false dip.
    pub fn series(&self, heard: impl Iterator<Item = u64>, now: u64) -> Series {
        // A node that has just started, or whose clock is far behind, holds nothing back.
        let recent =
            heard.map(|node| self.newest(node)).filter(|at| at + 3 * SAMPLE_INTERVAL_MS > now);
        let shown = now.saturating_sub(KEPT_MS)..=recent.min().unwrap_or(now);
        let mut sums = BTreeMap::<u64, Sample>::new();
        for sample in
            self.0.values().flat_map(BTreeMap::values).filter(|sample| shown.contains(&sample.at))
        {
            let add = |sum: &mut Sample| {
                sum.rates.iter_mut().zip(sample.rates).for_each(|(sum, rate)| *sum += rate);
                sum.latencies
                    .iter_mut()
                    .zip(&sample.latencies)
                    .for_each(|(sum, count)| *sum += count);
            };
            sums.entry(sample.at).and_modify(add).or_insert_with(|| sample.clone());
        }
        let mut series = Series::default();
        for Sample { at, rates: [eventual, causal, strong, errors], latencies } in
            sums.into_values()
        {
            let percentile =
                |share| quantile(&latencies, share).map(|seconds| (seconds * 1000.0) as f32);
            series.at.push(at);
            series.strong.push(strong);
            series.causal.push(causal);
            series.eventual.push(eventual);
            series.errors.push(errors);
            series.p50_ms.push(percentile(0.5));
            series.p99_ms.push(percentile(0.99));
        }
        series
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn nodes_are_summed_up_to_the_last_interval_that_the_heard_ones_have() {
        let samples = |times: &[u64]| {
            let sample = |at: &u64| Sample {
                at: KEPT_MS + at,
                rates: [0.0, 0.0, 10.0, 1.0],
                latencies: vec![5],
            };
            times.iter().map(sample).collect::<Vec<_>>()
        };
        let (mut history, now) = (History::default(), KEPT_MS + 15_001);
        history.add(1, samples(&[5000, 10_000, 15_000]), now);
        history.add(2, samples(&[5000, 10_000]), now);
        history.add(3, samples(&[5000]), now);
        let series = history.series([1, 2].into_iter(), now);
        assert_eq!((series.strong, series.errors), (vec![30.0, 20.0], vec![3.0, 2.0]));
        history.add(1, [], now + KEPT_MS - 6000);
        assert_eq!(history.after(1, 0).len(), 2);
    }
}
