//! A column's statistics from its sampled values, by the methods of PostgreSQL's ANALYZE.
//!
//! The values are sorted and grouped. The groups' sizes give the number of distinct values. Groups that
//! are significantly larger than the rest become the common values, and the others fill the histogram:
//!
//! ```text
//! values      1 2 2 2 3 4 4 5 NULL NULL
//! common      2 (0.3), 4 (0.2)
//! histogram   1 3 5
//! ```

use catalog::ColumnId;
use catalog::statistics::ColumnStatistics;
use datum::{Datum, SqlType, compare_as, eq_as};
use std::cmp::Reverse;

/// The most common values, and the most histogram buckets, of one column.
pub(super) const ENTRIES_MAX: usize = 100;

/// What a sample holds of one column.
#[derive(Default)]
pub(super) struct ColumnSample {
    /// Neither NULL nor wide.
    pub values: Vec<Datum>,
    pub nulls: usize,
    /// Values too wide to be kept. Each counts as different from all others.
    pub wide: usize,
    /// The stored size of all values, wide ones included.
    pub bytes: usize,
}

/// What is known about the column besides its sample.
pub(super) struct Column<'a> {
    pub id: ColumnId,
    pub ty: &'a SqlType,
    pub is_unique: bool,
    pub table_rows: f64,
    /// The common values may take so much memory, and so may the histogram.
    pub list_bytes_max: usize,
}

/// `sample` has at least one row.
pub(super) fn summarize(column: &Column<'_>, mut sample: ColumnSample) -> ColumnStatistics {
    let present = sample.values.len() + sample.wide;
    let sampled = (present + sample.nulls) as f64;
    let mut statistics = ColumnStatistics {
        column: column.id,
        null_fraction: sample.nulls as f64 / sampled,
        distinct: 0.0,
        bytes: sample.bytes as f64 / present.max(1) as f64,
        common: Vec::new(),
        histogram: Vec::new(),
    };
    if present == 0 || !column.ty.has_equality() {
        return statistics;
    }
    sample.values.sort_unstable_by(|a, b| compare_as(column.ty, a, b));
    let groups: Vec<&[Datum]> = sample.values.chunk_by(|a, b| eq_as(column.ty, a, b)).collect();
    let in_table = (column.table_rows * present as f64 / sampled).round();
    let seen = groups.len() + sample.wide;
    let seen_once = groups.iter().filter(|group| group.len() == 1).count() + sample.wide;
    statistics.distinct = match column.is_unique {
        true => in_table,
        false => estimate_distinct(seen, seen_once, present as f64, in_table),
    };

    let mut common: Vec<usize> = (0..groups.len()).filter(|at| groups[*at].len() > 1).collect();
    common.sort_by_key(|at| Reverse(groups[*at].len()));
    let is_whole_domain = common.len() == groups.len() + sample.wide && common.len() <= ENTRIES_MAX;
    common.truncate(ENTRIES_MAX);
    if !is_whole_domain && sampled < column.table_rows {
        let counts: Vec<f64> = common.iter().map(|at| groups[*at].len() as f64).collect();
        let (nulls, distinct) = (statistics.null_fraction, statistics.distinct);
        common.truncate(significant(&counts, nulls, distinct, sampled, column.table_rows));
    }
    let mut bytes = 0;
    common.retain(|at| {
        bytes += groups[*at][0].size_bytes();
        bytes <= column.list_bytes_max
    });
    let entry = |at: &usize| (groups[*at][0].clone(), groups[*at].len() as f64 / sampled);
    statistics.common = common.iter().map(entry).collect();

    common.sort_unstable();
    let others = groups.iter().enumerate().filter(|(at, _)| common.binary_search(at).is_err());
    let others: Vec<&Datum> = others.flat_map(|(_, group)| *group).collect();
    statistics.histogram = histogram(&others, groups.len() - common.len(), column.list_bytes_max);
    statistics
}

/// The estimator Duj1 of Haas and Stokes, "Estimating the Number of Classes in a Finite Population"
/// (1998). `sampled` and `in_table` count values other than NULL.
pub(super) fn estimate_distinct(seen: usize, seen_once: usize, sampled: f64, in_table: f64) -> f64 {
    let (seen, seen_once) = (seen as f64, seen_once as f64);
    let estimate = sampled * seen / (sampled - seen_once + seen_once * sampled / in_table);
    estimate.round().min(in_table).max(seen)
}

/// How many of `counts`, which descend, are too large to be chance. From the last one on, a count is
/// dropped unless it exceeds what an uncommon value would have by two standard deviations of the
/// hypergeometric distribution.
pub(super) fn significant(
    counts: &[f64],
    null_fraction: f64,
    distinct: f64,
    sampled: f64,
    rows: f64,
) -> usize {
    let mut before: f64 = counts.iter().sum();
    for (at, count) in counts.iter().enumerate().rev() {
        before -= count;
        let uncommon_share = (1.0 - before / sampled - null_fraction).clamp(0.0, 1.0);
        let expected = sampled * uncommon_share / (distinct - at as f64).max(1.0);
        let share = count / sampled;
        let variance = sampled * share * (1.0 - share) * (rows - sampled) / (rows - 1.0);
        if *count > expected + 2.0 * variance.sqrt() + 0.5 {
            return at + 1;
        }
    }
    0
}

/// Evenly spaced elements of `sorted`, the first and the last among them. Wide values get fewer buckets.
fn histogram(sorted: &[&Datum], distinct: usize, bytes_max: usize) -> Vec<Datum> {
    let mut count = distinct.min(ENTRIES_MAX + 1);
    while count >= 2 {
        let bounds = (0..count).map(|at| sorted[at * (sorted.len() - 1) / (count - 1)]);
        if bounds.clone().map(Datum::size_bytes).sum::<usize>() <= bytes_max {
            return bounds.cloned().collect();
        }
        count = count * 3 / 4;
    }
    Vec::new()
}

#[cfg(test)]
mod tests {
    use super::*;
    use rand::rngs::StdRng;
    use rand::{RngExt, SeedableRng};

    fn column(ty: &SqlType, table_rows: f64) -> Column<'_> {
        Column { id: ColumnId(1), ty, is_unique: false, table_rows, list_bytes_max: 1 << 16 }
    }

    fn sample(values: impl IntoIterator<Item = Datum>) -> ColumnSample {
        ColumnSample { values: values.into_iter().collect(), ..ColumnSample::default() }
    }

    fn integers(values: impl IntoIterator<Item = i32>) -> ColumnSample {
        sample(values.into_iter().map(Datum::Int4))
    }

    #[test]
    fn a_sample_of_the_whole_table_gives_exact_statistics() {
        let sample = ColumnSample { nulls: 2, bytes: 16, ..integers([5, 2, 4, 2, 3, 4, 2, 1]) };
        let found = summarize(&column(&SqlType::Int4, 10.0), sample);
        assert_eq!((found.null_fraction, found.distinct, found.bytes), (0.2, 5.0, 2.0));
        assert_eq!(found.common, [(Datum::Int4(2), 0.3), (Datum::Int4(4), 0.2)]);
        assert_eq!(found.histogram, [1, 3, 5].map(Datum::Int4));
    }

    #[test]
    fn distinct_values_are_extrapolated_to_the_table() {
        let mut random = StdRng::seed_from_u64(1);
        for distinct in [10, 1_000, 20_000, 100_000] {
            let sample = integers((0..10_000).map(|_| random.random_range(0..distinct)));
            let found = summarize(&column(&SqlType::Int4, 1e7), sample).distinct;
            let error = found / f64::from(distinct);
            assert!((0.85..1.15).contains(&error), "{found} for {distinct}");
        }
    }

    #[test]
    fn a_column_without_repeats_is_unique_apart_from_its_nulls() {
        let sample = ColumnSample { nulls: 250, ..integers(0..750) };
        let found = summarize(&column(&SqlType::Int4, 1e6), sample);
        assert_eq!(found.distinct, 750_000.0);
        assert!(found.common.is_empty());
        assert_eq!(found.histogram.len(), 101);
        assert_eq!([0, 50, 100].map(|at| found.histogram[at].as_i64()), [0, 374, 749].map(Some));
    }

    #[test]
    fn a_unique_index_overrides_repeats_in_the_sample() {
        let unique = Column { is_unique: true, ..column(&SqlType::Int4, 1e6) };
        assert_eq!(summarize(&unique, integers((0..999).chain([7]))).distinct, 1e6);
    }

    #[test]
    fn values_that_repeat_by_chance_are_not_common() {
        let values = (0..3_000).chain(0..200).chain([-1; 800]);
        let found = summarize(&column(&SqlType::Int4, 1e6), integers(values));
        assert_eq!(found.common, [(Datum::Int4(-1), 0.2)]);
        assert_eq!(found.histogram[0], Datum::Int4(0));
    }

    #[test]
    fn every_value_of_a_small_domain_is_common() {
        let found = summarize(&column(&SqlType::Int4, 1e6), integers((0..5_000).map(|n| n % 50)));
        assert_eq!((found.distinct, found.common.len(), found.histogram.len()), (50.0, 50, 0));
    }

    #[test]
    fn wide_values_count_as_distinct_and_lists_stay_within_their_limit() {
        let texts = (0..400).map(|n| Datum::text(format!("{:0500}", n % 300)));
        let narrow = Column { list_bytes_max: 10_000, ..column(&SqlType::Text, 500.0) };
        let found = summarize(&narrow, ColumnSample { wide: 100, ..sample(texts) });
        assert_eq!(found.distinct, 400.0);
        assert!((10..=20).contains(&found.common.len()), "{}", found.common.len());
        assert!((10..=20).contains(&found.histogram.len()), "{}", found.histogram.len());
        assert_eq!(found.histogram.last(), Some(&Datum::text(format!("{:0500}", 299))));
    }

    #[test]
    fn equality_is_that_of_the_type() {
        let padded = sample(["a", "a ", "b"].map(Datum::text));
        assert_eq!(summarize(&column(&SqlType::Bpchar, 3.0), padded).distinct, 2.0);
        let json = sample(["1", "1"].map(|text| Datum::Json(text.into())));
        let found = summarize(&column(&SqlType::Json, 2.0), json);
        assert_eq!((found.distinct, found.common.len()), (0.0, 0));
    }

    #[test]
    fn a_column_of_nulls_has_no_values() {
        let nulls = ColumnSample { nulls: 5, ..ColumnSample::default() };
        let found = summarize(&column(&SqlType::Int4, 5.0), nulls);
        assert_eq!((found.null_fraction, found.distinct, found.bytes), (1.0, 0.0, 0.0));
    }
}
