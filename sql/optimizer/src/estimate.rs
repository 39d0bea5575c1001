//! How many rows a condition lets pass, from the statistics of its columns.
//!
//! Conditions are taken to be independent, except the two ends of one range, and equalities on a group of columns
//! (`groups.rs`). Without statistics a table counts as large enough for its indexes to pay.

mod groups;
mod searches;

use crate::access::implied::as_subnet_test;
use crate::access::terms::as_pattern;
use crate::conditions::asserted;
use crate::guide::{Guide, ScanRule};
use crate::logical::{Col, Columns, Query, Scan};
use crate::plain_conditions::{as_range_test, plain};
use catalog::TableDescriptor;
use catalog::statistics::{ColumnStatistics, TableStatistics};
use datum::{Datum, SqlType, compare_as};
use expr::{BoolTest, Comparison, Expr};
use plan::access::spans::{Fit, fit, texts_starting_with};
use plan::conditions::reads;
use plan::hints::Hints;
use plan::keys::key_column;
use plan::optimize::Environment;
use plan::physical::bounded;
use std::cell::OnceCell;
use std::sync::Arc;

const DEFAULT_TABLE_ROWS: f64 = 10_000.0;
/// Rows with the same value in a column without statistics.
const DEFAULT_ROWS_PER_VALUE: f64 = 5.0;
/// Distinct values of what is no stored column.
const DEFAULT_DISTINCT: f64 = 200.0;
const DEFAULT_ARRAY_LENGTH: f64 = 10.0;
const DEFAULT_NULLS: f64 = 0.005;
/// A range with one end, and with two.
const DEFAULT_OPEN_RANGE: f64 = 0.2;
const DEFAULT_RANGE: f64 = 0.005;
const DEFAULT_PATTERN: f64 = 0.02;
/// Containment, overlap and text search.
const DEFAULT_SEARCH: f64 = 0.01;
const DEFAULT_CONDITION: f64 = 0.4;
/// A condition is tried on the statistics if it calls no other functions, and its constants are not larger.
const SAMPLED_FUNCTIONS: [&str; 12] = [
    "~~",
    "!~~",
    "~~*",
    "!~~*",
    "lower",
    "upper",
    "left",
    "right",
    "substr",
    "substring",
    "extract",
    "%",
];
const SAMPLED_BYTES_MAX: usize = 256;
/// A value is computed for an estimate if it calls only these, or makes a range.
const CHEAP_FUNCTIONS: [&str; 8] =
    ["+", "-", "||", "date_trunc", "lower", "upper", "lower_inf", "upper_inf"];
/// Of a longer IN list or OR, so many items are looked at.
const ITEMS_MAX: usize = 16;

pub(crate) struct Estimator<'a> {
    pub columns: &'a Columns,
    pub env: Environment<'a>,
    pub guide: Guide<'a>,
    /// For each of `columns.tables`, fetched when first needed.
    statistics: Vec<OnceCell<Option<Arc<TableStatistics>>>>,
}

/// A condition that says on which side of a value a column or an expression lies.
struct End<'e> {
    subject: &'e Expr,
    col: Option<Col>,
    is_lower: bool,
    /// Its selectivity, if the statistics tell.
    share: Option<f64>,
}

impl End<'_> {
    fn closes(&self, other: &Self) -> bool {
        let is_same_subject =
            self.col == other.col && (self.col.is_some() || self.subject == other.subject);
        is_same_subject && self.is_lower != other.is_lower
    }

    fn share_alone(&self) -> f64 {
        self.share.unwrap_or(if self.col.is_some() {
            DEFAULT_OPEN_RANGE
        } else {
            DEFAULT_CONDITION
        })
    }
}

/// The orders of magnitude of the estimates that depend on this execution's values. A plan is kept for each.
pub(crate) fn magnitudes(query: &Query, env: Environment<'_>) -> Vec<u8> {
    let magnitude = |rows: f64| (bounded(rows).log2() / 3.0) as u8;
    let estimator = Estimator::new(&query.columns, env);
    let scans = query.variable_scans.iter().filter(|scan| estimator.of_table(scan.table).is_some());
    let conjuncts = scans.flat_map(|scan| {
        // Of each condition, since an index may answer one alone; and of all, for the two ends of a range.
        let single = scan.conjuncts.chunks(1).filter(|_| scan.conjuncts.len() > 1).take(ITEMS_MAX);
        single.chain([&scan.conjuncts[..]]).map(move |conjuncts| (scan, conjuncts))
    });
    let rows = conjuncts
        .map(|(scan, own)| estimator.table_rows(scan.table) * estimator.of_scan(scan, own));
    let counts =
        query.variable_counts.iter().map(|count| estimator.count(count).unwrap_or(f64::MAX));
    rows.chain(counts).map(magnitude).collect()
}

impl<'a> Estimator<'a> {
    pub fn new(columns: &'a Columns, env: Environment<'a>) -> Self {
        Self::guided(columns, None, env)
    }

    pub fn guided(columns: &'a Columns, hints: Option<&'a Hints>, env: Environment<'a>) -> Self {
        let guide = Guide::new(columns, hints, env.options);
        Self { columns, env, guide, statistics: vec![OnceCell::new(); columns.tables.len()] }
    }

    pub fn rule(&self, scan: &Scan) -> ScanRule<'a> {
        self.guide.scan(scan, self.table(scan))
    }

    pub fn table(&self, scan: &Scan) -> &'a Arc<TableDescriptor> {
        &self.columns.tables[scan.table]
    }

    pub fn table_rows(&self, table: usize) -> f64 {
        self.of_table(table).map_or(DEFAULT_TABLE_ROWS, |known| bounded(known.rows))
    }

    /// The bytes of the values in an average row; zero without statistics.
    pub fn row_bytes(&self, table: usize) -> f64 {
        let columns = self.of_table(table).into_iter().flat_map(|known| &known.columns);
        columns.map(|column| column.bytes * (1.0 - column.null_fraction)).sum()
    }

    /// The bytes of a stored column in an average row. `None` for other columns, and without statistics.
    pub fn column_bytes(&self, col: Col) -> Option<f64> {
        self.of_column(col).map(|(known, _)| known.bytes * (1.0 - known.null_fraction))
    }

    /// The common values of a stored column, with NULL if it has any, and the share of the rows that have another value.
    pub fn common_values(&self, col: Col) -> Option<(Arc<[Datum]>, f64)> {
        let (known, _) = self.of_column(col)?;
        let null = (known.null_fraction > 0.0).then_some(Datum::Null);
        let values = known.common.iter().map(|(value, _)| value.clone()).chain(null).collect();
        let share: f64 = known.common.iter().map(|(_, share)| share).sum();
        Some((values, (1.0 - known.null_fraction - share).max(0.0)))
    }

    /// The rows of the table that `expr` is a column of.
    pub fn origin_rows(&self, expr: &Expr) -> Option<f64> {
        let (table, _) = self.columns.origins[key_column(expr)?]?;
        Some(self.table_rows(table))
    }

    /// The number of distinct values of `expr` in its whole table.
    pub fn distinct(&self, expr: &Expr) -> f64 {
        if *expr.sql_type() == SqlType::Bool {
            return 2.0;
        }
        match key_column(expr) {
            Some(col) => self.distinct_of(col),
            None if expr.columns().is_empty() && !expr.is_volatile() => 1.0,
            None => DEFAULT_DISTINCT,
        }
    }

    /// The number of groups among `rows` rows.
    pub fn groups<'e>(&self, exprs: impl Iterator<Item = &'e Expr>, rows: f64) -> f64 {
        // The columns of one table have no more combinations than it has rows.
        let mut by_table: Vec<(Option<usize>, f64)> = Vec::new();
        let mut members = Vec::<groups::Member<'_>>::new();
        for expr in exprs {
            members.extend(self.member(expr));
            let origin = key_column(expr).and_then(|col| self.columns.origins[col]);
            let table = origin.map(|(table, _)| table);
            match by_table.iter_mut().find(|(own, _)| *own == table) {
                Some((_, product)) => *product = bounded(*product * self.distinct(expr)),
                None => by_table.push((table, self.distinct(expr))),
            }
        }
        let capped = by_table.into_iter().map(|(table, product)| match table {
            Some(table) => {
                let own: Vec<_> =
                    members.iter().filter(|own| own.table == table).copied().collect();
                (product * self.members_factor(&own)).min(self.table_rows(table))
            }
            None => product,
        });
        bounded(capped.product::<f64>().min(rows))
    }

    /// The value of a LIMIT or OFFSET, if it is known.
    pub fn count(&self, expr: &Expr) -> Option<f64> {
        self.value(expr)?.as_i64().map(|count| count.max(0) as f64)
    }

    /// The number of elements of an array.
    pub fn length(&self, array: &Expr) -> f64 {
        match self.value(array) {
            Some(Datum::Array(array)) => array.len() as f64,
            _ => DEFAULT_ARRAY_LENGTH,
        }
    }

    /// The share of a scan's table for which all `conjuncts` hold.
    pub fn of_scan<'e>(&self, scan: &Scan, conjuncts: impl IntoIterator<Item = &'e Expr>) -> f64 {
        self.selectivity(conjuncts, &|col| scan.cols.contains(&col))
    }

    /// The share of rows for which all `conjuncts` hold. Columns that are not local have one unknown value.
    pub fn selectivity<'e>(
        &self,
        conjuncts: impl IntoIterator<Item = &'e Expr>,
        is_local: &dyn Fn(Col) -> bool,
    ) -> f64 {
        let (mut share, mut ends) = (1.0, Vec::<End<'e>>::new());
        let mut equalities = Vec::new();
        for conjunct in conjuncts {
            let Some(end) = self.end(conjunct, is_local) else {
                let own = self.condition(conjunct, is_local).clamp(0.0, 1.0);
                share *= own;
                equalities.extend(self.grouped_equality(conjunct, own, is_local));
                continue;
            };
            match ends.iter().position(|other| other.closes(&end)) {
                Some(other) => share *= self.range(&ends.swap_remove(other), &end),
                None if ends.len() < ITEMS_MAX => ends.push(end),
                None => {}
            }
        }
        share *= self.equalities_factor(&equalities);
        ends.iter().fold(share, |share, end| share * end.share_alone())
    }

    fn condition(&self, condition: &Expr, is_local: &dyn Fn(Col) -> bool) -> f64 {
        let of = |part: &Expr| self.selectivity([part], is_local);
        let of_operand = |part: &Expr| match as_range_test(part) {
            Some(_) => of(&plain(part.clone())),
            None => of(part),
        };
        let negated = |share: f64, negated: bool| if negated { 1.0 - share } else { share };
        match condition {
            _ if !reads(condition, is_local) => 1.0,
            _ if let Some(inner) = asserted(condition) => of_operand(inner),
            // Its bounds stand beside it.
            _ if as_range_test(condition).is_some() => 1.0,
            Expr::And(all) => self.selectivity(all, is_local),
            Expr::Or(all) => {
                let seen = all.len().min(ITEMS_MAX);
                let none: f64 = all[..seen].iter().map(|branch| 1.0 - of(branch)).product();
                1.0 - none.powf(all.len() as f64 / seen as f64)
            }
            Expr::Not(arg) => 1.0 - of_operand(arg),
            Expr::IsBool { arg, test: BoolTest::True, negated: not } => {
                negated(of_operand(arg), *not)
            }
            Expr::Column { .. } => self.equal(condition, Some(Datum::Bool(true))),
            Expr::IsNull { arg, negated: not } => {
                let known = key_column(arg).and_then(|col| self.of_column(col));
                negated(known.map_or(DEFAULT_NULLS, |(known, _)| known.null_fraction), *not)
            }
            Expr::InList { arg, .. }
                if key_column(arg).is_none()
                    && let Some(share) = self.sampled(condition) =>
            {
                share
            }
            Expr::InList { arg, list, negated: not, .. } => {
                let values = list.iter().map(|item| self.value(item));
                negated(self.one_of(arg, values, list.len()), *not)
            }
            Expr::AnyAll { op, left, array, all }
                if op.def.name == if *all { "<>" } else { "=" } =>
            {
                let share = match self.value(array) {
                    Some(Datum::Array(array)) => {
                        self.one_of(left, array.items.iter().cloned().map(Some), array.len())
                    }
                    _ => (DEFAULT_ARRAY_LENGTH * self.equal(left, None)).min(0.5),
                };
                negated(share, *all)
            }
            Expr::RowCompare { op: Comparison::Eq, pairs } => {
                pairs.iter().map(|pair| self.equality(&pair.left, &pair.right, is_local)).product()
            }
            Expr::Call { func, .. }
                if matches!(func.def.name, "@@" | "@?" | "@>" | "<@" | "&&" | "%") =>
            {
                self.common_search(condition).unwrap_or(0.0).max(DEFAULT_SEARCH)
            }
            _ if as_subnet_test(condition).is_some() => {
                self.common_search(condition).unwrap_or(DEFAULT_RANGE)
            }
            _ => match (condition.as_comparison(), as_pattern(condition)) {
                (Some((Comparison::Eq, a, b)), _) => self.equality(a, b, is_local),
                (Some((Comparison::Ne, a, b)), _) => 1.0 - self.equality(a, b, is_local),
                (None, Some((kind, text, pattern))) => {
                    let share = self.pattern(kind, text, pattern);
                    share.or_else(|| self.sampled(condition)).unwrap_or(DEFAULT_PATTERN)
                }
                _ => self.sampled(condition).unwrap_or(DEFAULT_CONDITION),
            },
        }
    }

    fn equality(&self, a: &Expr, b: &Expr, is_local: &dyn Fn(Col) -> bool) -> f64 {
        match (reads(a, is_local), reads(b, is_local)) {
            (true, true) => 1.0 / self.distinct(a).max(self.distinct(b)),
            (true, false) => self.equal(a, self.value(b)),
            (false, true) => self.equal(b, self.value(a)),
            (false, false) => 1.0,
        }
    }

    fn one_of(
        &self,
        column: &Expr,
        values: impl Iterator<Item = Option<Datum>>,
        count: usize,
    ) -> f64 {
        let seen = count.clamp(1, ITEMS_MAX);
        let share: f64 = values.take(seen).map(|value| self.equal(column, value)).sum();
        (share * count as f64 / seen as f64).min(1.0)
    }

    /// `column = value`; `None` is an unknown value.
    fn equal(&self, column: &Expr, value: Option<Datum>) -> f64 {
        let distinct = self.distinct(column);
        let Some((known, ty)) = key_column(column).and_then(|col| self.of_column(col)) else {
            return 1.0 / distinct;
        };
        let Some(value) = value else { return (1.0 - known.null_fraction) / distinct };
        let Some(value) = self.as_stored(value, ty) else { return 0.0 };
        let mut rest = 1.0 - known.null_fraction;
        for (common, share) in &known.common {
            if compare_as(ty, common, &value).is_eq() {
                return *share;
            }
            rest -= share;
        }
        rest.max(0.0) / (distinct - known.common.len() as f64).max(1.0)
    }

    fn end<'e>(&self, condition: &'e Expr, is_local: &dyn Fn(Col) -> bool) -> Option<End<'e>> {
        let (op, a, b, order) = match condition {
            Expr::RowCompare { op, pairs } => {
                let pair = pairs.first()?;
                (*op, &pair.left, &pair.right, pair.less.as_ref()?.order.as_ref())
            }
            other => other.as_collated_comparison()?,
        };
        let (op, column, value) = match (reads(a, is_local), reads(b, is_local)) {
            (true, false) => (op, a, b),
            (false, true) => (op.swapped(), b, a),
            _ => return None,
        };
        let is_lower = match op {
            Comparison::Gt | Comparison::Ge => true,
            Comparison::Lt | Comparison::Le => false,
            Comparison::Eq | Comparison::Ne => return None,
        };
        let col = key_column(column);
        let share = col.and_then(|col| self.of_column(col)).and_then(|(known, ty)| {
            let value = self.as_stored(self.value(value)?, ty)?;
            let or_equal = matches!(op, Comparison::Le | Comparison::Gt);
            let below = match order {
                None => below(known, ty, &value, or_equal)?,
                Some(order) => below_in(order, known, ty, &value)?,
            };
            Some(if is_lower { (1.0 - known.null_fraction - below).max(0.0) } else { below })
        });
        Some(End { subject: column, col, is_lower, share })
    }

    fn range(&self, a: &End<'_>, b: &End<'_>) -> f64 {
        match (a.share, b.share, a.col.and_then(|col| self.of_column(col))) {
            (Some(a), Some(b), Some((known, _))) => (a + b - (1.0 - known.null_fraction)).max(0.0),
            _ => DEFAULT_RANGE,
        }
    }

    fn pattern(&self, kind: plan::PatternKind, text: &Expr, pattern: &Expr) -> Option<f64> {
        let Datum::Text(pattern) = self.value(pattern)? else { return Some(0.0) };
        let (first, Some(beyond)) = texts_starting_with(kind, &pattern) else { return None };
        let (known, ty) = self.of_column(key_column(text)?)?;
        let share = below(known, ty, &beyond, false)? - below(known, ty, &first, false)?;
        // Within one bucket, the histogram cannot tell.
        Some(share.max(0.1 / known.histogram.len().max(100) as f64))
    }

    /// Tries a condition on the common values and the histogram's bounds, if it reads one column and calls only cheap functions.
    fn sampled(&self, condition: &Expr) -> Option<f64> {
        let is_costly = |part: &Expr| match part {
            Expr::Call { func, .. } => {
                func.routine.is_some() || !SAMPLED_FUNCTIONS.contains(&func.def.name)
            }
            Expr::Cast { cast, .. } => {
                cast.checks_domain() || !cast.to.ty.is_text_like() || cast.to.typmod >= 0
            }
            Expr::Const(..) | Expr::Param { .. } => {
                self.value(part).is_none_or(|own| own.size_bytes() > SAMPLED_BYTES_MAX)
            }
            Expr::InList { list, .. } => list.len() > ITEMS_MAX,
            other => !matches!(other, Expr::Column { .. }),
        };
        if condition.any(&mut |part| is_costly(part)) {
            return None;
        }
        let [col] = condition.columns()[..] else { return None };
        let (known, _) = self.sample_of(col)?;
        let mut condition = condition.clone();
        condition.map_columns(&|_| 0);
        let passes = |value: &Datum| {
            condition.holds(std::slice::from_ref(value), self.env.eval).unwrap_or(false)
        };
        let rest =
            1.0 - known.null_fraction - known.common.iter().map(|(_, share)| share).sum::<f64>();
        let common = known.common.iter().filter(|(value, _)| passes(value)).map(|(_, share)| share);
        let bounds = known.histogram.iter().filter(|bound| passes(bound)).count();
        let of_rest = (bounds as f64 + 0.5) / (known.histogram.len() as f64 + 1.0);
        Some(common.sum::<f64>() + rest.max(0.0) * of_rest)
    }

    /// Whether the pattern of `condition`, if it has one, is known to start with a wildcard.
    pub fn lacks_prefix(&self, condition: &Expr) -> bool {
        as_pattern(condition).is_some_and(|(kind, _, pattern)| match self.value(pattern) {
            Some(Datum::Text(pattern)) => texts_starting_with(kind, &pattern).1.is_none(),
            _ => false,
        })
    }

    /// The value of what reads no column, if it can be had now without effect.
    fn value(&self, expr: &Expr) -> Option<Datum> {
        // Functions may take any time, except those that give the current time, and the commonest.
        let is_costly = |part: &Expr| match part {
            Expr::Column { .. } => true,
            Expr::Call { func, args, .. } => {
                let is_cheap = CHEAP_FUNCTIONS.contains(&func.def.name)
                    || matches!(func.ty.ty, SqlType::Range(_));
                func.def.reads_session || !(args.is_empty() || is_cheap)
            }
            _ => false,
        };
        if expr.is_volatile() || expr.calls_routine() || expr.any(&mut |part| is_costly(part)) {
            return None;
        }
        expr.eval(&[], self.env.eval).ok()
    }

    /// The nearest value of a column's type.
    fn as_stored(&self, value: Datum, ty: &SqlType) -> Option<Datum> {
        match fit(value, ty, self.env.eval)? {
            Fit::Exact(value) | Fit::Around(value, _) => Some(value),
            Fit::Between(below, above) => below.or(above),
        }
    }

    fn distinct_of(&self, col: Col) -> f64 {
        let Some((slot, ordinal)) = self.columns.origins[col] else { return DEFAULT_DISTINCT };
        let (table, rows) = (&self.columns.tables[slot], self.table_rows(slot));
        let id = table.columns[ordinal].id;
        let mut unique = table.unique_indexes().filter(|index| index.predicate.is_none());
        if unique.any(|index| matches!(&index.columns[..], [only] if only.column == id)) {
            return rows;
        }
        match self.of_column(col) {
            Some((known, _)) if known.distinct > 0.0 => bounded(known.distinct),
            _ => bounded(rows / DEFAULT_ROWS_PER_VALUE),
        }
    }

    fn of_table(&self, table: usize) -> Option<&TableStatistics> {
        let fetch = || self.env.tables.statistics(&self.columns.tables[table]);
        self.statistics[table].get_or_init(fetch).as_deref()
    }

    /// Statistics on whose values the query's own conditions may be tried. The estimate would otherwise reveal hidden rows.
    fn sample_of(&self, col: Col) -> Option<(&ColumnStatistics, &SqlType)> {
        self.of_column(col).filter(|_| !self.columns.hides_rows)
    }

    fn of_column(&self, col: Col) -> Option<(&ColumnStatistics, &SqlType)> {
        let (table, ordinal) = self.columns.origins[col]?;
        let column = &self.columns.tables[table].columns[ordinal];
        Some((self.of_table(table)?.column(column.id)?, &column.ty.ty))
    }
}

/// The share of all rows whose value is below `value`, or also equal to it.
fn below(known: &ColumnStatistics, ty: &SqlType, value: &Datum, or_equal: bool) -> Option<f64> {
    if known.common.is_empty() && known.histogram.is_empty() {
        return None;
    }
    let op = if or_equal { Comparison::Le } else { Comparison::Lt };
    let (mut share, mut rest) = (0.0, 1.0 - known.null_fraction);
    for (common, fraction) in &known.common {
        rest -= fraction;
        if op.holds(compare_as(ty, common, value)) {
            share += fraction;
        }
    }
    let bounds = &known.histogram;
    let of_rest = match bounds.partition_point(|bound| op.holds(compare_as(ty, bound, value))) {
        _ if bounds.len() < 2 => 0.5,
        0 => 0.0,
        at if at == bounds.len() => 1.0,
        at => {
            let within = match [&bounds[at - 1], value, &bounds[at]].map(position) {
                [Some(low), Some(own), Some(high)] if low < high => (own - low) / (high - low),
                _ => 0.5,
            };
            (at as f64 - 1.0 + within.clamp(0.0, 1.0)) / (bounds.len() as f64 - 1.0)
        }
    };
    Some(share + rest.max(0.0) * of_rest)
}

/// Where a value lies on the line of its type.
fn position(value: &Datum) -> Option<f64> {
    let number = match value {
        Datum::Numeric(number) => number.to_f64_lossy(),
        Datum::Date(days) => f64::from(*days),
        Datum::Time(micros) | Datum::Timestamp(micros) | Datum::Timestamptz(micros) => {
            *micros as f64
        }
        other => other.as_i64().map(|number| number as f64).or(other.as_f64())?,
    };
    number.is_finite().then_some(number)
}

/// The share of rows below `value` in a language's order. The histogram is in that of bytes, so its bounds serve as a
/// sample.
fn below_in(
    order: &datum::TextOrder,
    known: &ColumnStatistics,
    ty: &SqlType,
    value: &Datum,
) -> Option<f64> {
    if known.common.is_empty() && known.histogram.is_empty() {
        return None;
    }
    let is_below = |other: &Datum| datum::compare_in(Some(order), ty, other, value).is_lt();
    let rest = 1.0 - known.null_fraction - known.common.iter().map(|(_, share)| share).sum::<f64>();
    let common = known.common.iter().filter(|(other, _)| is_below(other)).map(|(_, share)| share);
    let bounds = known.histogram.iter().filter(|bound| is_below(bound)).count();
    let of_rest = (bounds as f64 + 0.5) / (known.histogram.len() as f64 + 1.0);
    Some(common.sum::<f64>() + rest.max(0.0) * of_rest)
}
