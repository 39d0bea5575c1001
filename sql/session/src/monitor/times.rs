//! Summaries of durations that can be added up over nodes.

use serde::{Deserialize, Serialize};
use std::time::Duration;
use system_tables::TimesInfo;

/// In milliseconds.
#[derive(Clone, Copy, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Times {
    pub count: u64,
    pub total: f64,
    squares: f64,
    min: f64,
    max: f64,
}

impl Times {
    pub fn record(&mut self, duration: Duration) {
        let time = duration.as_secs_f64() * 1000.0;
        self.add(&Self { count: 1, total: time, squares: time * time, min: time, max: time });
    }

    /// A duration that was recorded as `earlier` has grown by `more`.
    pub fn lengthen(&mut self, earlier: Duration, more: Duration) {
        let [old, new] = [earlier, earlier + more].map(|time| time.as_secs_f64() * 1000.0);
        self.total += new - old;
        self.squares += new * new - old * old;
        self.max = self.max.max(new);
        if self.count == 1 {
            (self.min, self.max) = (self.total, self.total);
        }
    }

    pub fn add(&mut self, other: &Self) {
        if other.count > 0 {
            self.min = if self.count == 0 { other.min } else { self.min.min(other.min) };
        }
        self.max = self.max.max(other.max);
        self.count += other.count;
        self.total += other.total;
        self.squares += other.squares;
    }

    pub fn info(&self) -> TimesInfo {
        let count = self.count.max(1) as f64;
        let mean_ms = self.total / count;
        TimesInfo {
            count: self.count,
            total_ms: self.total,
            min_ms: self.min,
            max_ms: self.max,
            mean_ms,
            stddev_ms: (self.squares / count - mean_ms * mean_ms).max(0.0).sqrt(),
        }
    }
}

/// A histogram with eight buckets for each doubling, so a percentile is off by an eighth at most. Only used buckets
/// take room.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct Distribution(Vec<(u16, u64)>);

/// A bucket is the exponent and the three highest mantissa bits of the microseconds as an `f32`.
const DROPPED_BITS: u32 = 20;

fn bucket_of(duration: Duration) -> u16 {
    ((duration.as_secs_f32() * 1e6).max(1.0).to_bits() >> DROPPED_BITS) as u16
}

impl Distribution {
    pub fn record(&mut self, duration: Duration) {
        self.count(bucket_of(duration), 1);
    }

    /// As [`Times::lengthen`].
    pub fn lengthen(&mut self, earlier: Duration, more: Duration) {
        // The two clocks that measured it may have put it just below the bucket's bound.
        let counted =
            self.0.iter_mut().find(|(bucket, count)| *bucket >= bucket_of(earlier) && *count > 0);
        if let Some((_, count)) = counted {
            *count -= 1;
            self.record(earlier + more);
        }
    }

    pub fn add(&mut self, other: &Self) {
        other.0.iter().for_each(|&(bucket, count)| self.count(bucket, count));
    }

    fn count(&mut self, bucket: u16, count: u64) {
        match self.0.binary_search_by_key(&bucket, |(bucket, _)| *bucket) {
            Ok(at) => self.0[at].1 += count,
            Err(at) => self.0.insert(at, (bucket, count)),
        }
    }

    /// The upper bound of the bucket that `share` of the durations stay within.
    pub fn percentile_ms(&self, share: f64) -> f64 {
        let mut rank = self.0.iter().map(|(_, count)| count).sum::<u64>() as f64 * share;
        let reached = self.0.iter().find(|(_, count)| {
            rank -= *count as f64;
            rank <= 0.0
        });
        let upper = |bucket: u16| f32::from_bits(u32::from(bucket + 1) << DROPPED_BITS);
        reached.map_or(0.0, |(bucket, _)| f64::from(upper(*bucket)) / 1000.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn summaries_of_two_nodes_add_up() {
        let (mut times, mut distribution) = ([Times::default(); 2], <[Distribution; 2]>::default());
        for ms in 1..=1000 {
            times[ms % 2].record(Duration::from_millis(ms as u64));
            distribution[ms % 2].record(Duration::from_millis(ms as u64));
        }
        let ([mut times, more], [mut distribution, rest]) = (times, distribution);
        times.add(&more);
        times.add(&Times::default());
        distribution.add(&rest);
        let info = times.info();
        assert_eq!((info.count, info.min_ms, info.max_ms), (1000, 1.0, 1000.0));
        assert!((info.mean_ms - 500.5).abs() < 1e-6 && (info.stddev_ms - 288.675).abs() < 0.001);
        assert!((990.0..990.0 * 1.125).contains(&distribution.percentile_ms(0.99)));
        assert!((500.0..500.0 * 1.125).contains(&distribution.percentile_ms(0.5)));
    }
}
