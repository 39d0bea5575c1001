//! Constructors for Prometheus metrics. Names and label names are constants of the code, so none can fail.

use prometheus::{HistogramOpts, Opts};

pub use prometheus::core::Collector;
pub use prometheus::proto::MetricFamily;
pub use prometheus::{Histogram, HistogramVec, IntCounter, IntCounterVec, IntGaugeVec};

/// The upper bounds of every latency histogram, in seconds.
pub const LATENCY_BOUNDS: [f64; 21] = [
    0.000_01, 0.000_025, 0.000_05, 0.000_1, 0.000_25, 0.000_5, 0.001, 0.002_5, 0.005, 0.01, 0.025,
    0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0, 30.0, 120.0,
];

const VALID: &str = "the metric's name and labels are valid";

fn latency_options(name: &'static str, help: &'static str) -> HistogramOpts {
    HistogramOpts::new(name, help).buckets(LATENCY_BOUNDS.to_vec())
}

pub fn latency(name: &'static str, help: &'static str) -> Histogram {
    Histogram::with_opts(latency_options(name, help)).expect(VALID)
}

pub fn latency_by(name: &'static str, help: &'static str, labels: &[&'static str]) -> HistogramVec {
    HistogramVec::new(latency_options(name, help), labels).expect(VALID)
}

pub fn counter(name: &'static str, help: &'static str) -> IntCounter {
    IntCounter::new(name, help).expect(VALID)
}

pub fn gauge_by(name: &'static str, help: &'static str, labels: &[&'static str]) -> IntGaugeVec {
    IntGaugeVec::new(Opts::new(name, help), labels).expect(VALID)
}

pub fn counter_by(
    name: &'static str,
    help: &'static str,
    labels: &[&'static str],
) -> IntCounterVec {
    IntCounterVec::new(Opts::new(name, help), labels).expect(VALID)
}

/// The current values of `collectors`.
pub fn collect(collectors: &[&dyn Collector]) -> Vec<MetricFamily> {
    collectors.iter().flat_map(|collector| collector.collect()).collect()
}

/// The number of observations in each bucket of [`LATENCY_BOUNDS`], and then above the last one.
pub fn bucket_counts(histogram: &Histogram) -> Vec<u64> {
    let metric = prometheus::core::Metric::metric(histogram);
    let histogram = metric.get_histogram();
    let cumulative = histogram.get_bucket().iter().map(|bucket| bucket.cumulative_count());
    let cumulative = cumulative.chain([histogram.get_sample_count()]);
    cumulative.scan(0, |below, count| Some(count - std::mem::replace(below, count))).collect()
}

/// The latency in seconds that `share` of the observations stay below, interpolated as Prometheus does. `counts` is as
/// [`bucket_counts`] returns it. `None` without observations.
pub fn quantile(counts: &[u64], share: f64) -> Option<f64> {
    let mut rank = counts.iter().sum::<u64>() as f64 * share;
    let mut lower = 0.0;
    for (bucket, &count) in counts.iter().enumerate() {
        let upper = LATENCY_BOUNDS.get(bucket).copied().unwrap_or(lower);
        if count > 0 && rank <= count as f64 {
            return Some(lower + (upper - lower) * rank / count as f64);
        }
        rank -= count as f64;
        lower = upper;
    }
    None
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn quantiles_are_interpolated_within_their_bucket() {
        let histogram = latency("a_seconds", "A.");
        assert_eq!(quantile(&bucket_counts(&histogram), 0.5), None);
        (0..98).for_each(|_| histogram.observe(0.007));
        (0..2).for_each(|_| histogram.observe(500.0));
        let counts = bucket_counts(&histogram);
        assert!((quantile(&counts, 0.49).unwrap() - 0.0075).abs() < 1e-9);
        assert_eq!(quantile(&counts, 0.99), Some(120.0));
    }
}
