//! Samples as columns of equal length, which is what charts draw.

use super::readings::READINGS;
use super::{Entry, Sample};
use serde::Serialize;
use std::collections::{BTreeMap, BTreeSet};
use telemetry::metrics::quantile;

#[derive(Debug, Serialize)]
pub(crate) struct Series {
    at: Vec<u64>,
    #[serde(flatten)]
    pub(super) columns: BTreeMap<String, Vec<Option<f32>>>,
}

impl Series {
    /// Entries with the same time are added up.
    pub(super) fn new<'a>(entries: impl Iterator<Item = &'a Entry>, is_one_node: bool) -> Self {
        let mut by_time = BTreeMap::<u64, Vec<&Entry>>::new();
        entries.for_each(|entry| by_time.entry(entry.sample.at).or_default().push(entry));
        let sums = Vec::from_iter(
            by_time.iter().map(|(at, all)| Sample::sum(*at, all.iter().map(|entry| &entry.sample))),
        );
        let mut columns = BTreeMap::new();
        for (position, name) in ["eventual", "causal", "strong", "errors"].into_iter().enumerate() {
            columns.insert(
                name.to_owned(),
                sums.iter().map(|sum| Some(sum.rates[position])).collect(),
            );
        }
        for (name, share) in [("p50_ms", 0.5), ("p99_ms", 0.99)] {
            let percentile = |sum: &Sample| {
                quantile(&sum.latencies, share).map(|seconds| (seconds * 1000.0) as f32)
            };
            columns.insert(name.to_owned(), sums.iter().map(percentile).collect());
        }
        let total = |value: &dyn Fn(&Entry) -> Option<f32>| {
            Vec::from_iter(
                by_time
                    .values()
                    .map(|all| all.iter().filter_map(|entry| value(entry)).reduce(|a, b| a + b)),
            )
        };
        for (position, reading) in
            READINGS.iter().enumerate().filter(|(_, own)| is_one_node || own.is_additive())
        {
            columns.insert(reading.name.to_owned(), total(&|entry| entry.detail.reading(position)));
        }
        if is_one_node {
            let trips = by_time.values().flatten().flat_map(|entry| &entry.detail.round_trips_ms);
            for peer in BTreeSet::from_iter(trips.map(|(peer, _)| *peer)) {
                let trip = |entry: &Entry| {
                    entry
                        .detail
                        .round_trips_ms
                        .iter()
                        .find(|(to, _)| *to == peer)
                        .map(|(_, ms)| *ms)
                };
                columns.insert(format!("round_trip_ms_{peer}"), total(&trip));
            }
        }
        Self { at: by_time.into_keys().collect(), columns }
    }
}
