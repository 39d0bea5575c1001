//! The keys of a [`KeyRange`], once its expressions can be evaluated.
//!
//! A value may be of another type than its key column, and then has no key of its own: `id < 2.5` on an integer
//! column ends with 2, and `id = 3000000000` on an int4 column matches nothing.

use super::{KeyBound, KeyPart, KeyRange, PatternKind};
use catalog::keys::{IndexKeys, Interval};
use core_domain::{Key, Span};
use datum::{Datum, SqlType};
use expr::{Comparison, EvalContext, Expr, Result};
use sql_error::{SqlError, sqlstate};
use std::ops::Bound;

const DAY_MICROS: i64 = 86_400_000_000;

/// Where a value lies among those of a column's type.
pub enum Fit {
    Exact(Datum),
    /// None equals it. These are the nearest ones below and above, if there are any.
    Between(Option<Datum>, Option<Datum>),
    /// Lower values are below it and higher ones above it; those from the one to the other may be anything.
    Around(Datum, Datum),
}

/// Evaluates key expressions for one index.
#[derive(Clone, Copy)]
pub struct KeyValues<'a> {
    pub keys: &'a IndexKeys,
    /// The left row of a lookup join, else empty.
    pub row: &'a [Datum],
    pub eval: &'a EvalContext<'a>,
}

impl KeyValues<'_> {
    /// The key with these values; `None` if no row can have it.
    pub fn key(&self, exprs: &[Expr]) -> Result<Option<Key>> {
        let mut values = Vec::with_capacity(exprs.len());
        for (at, expr) in exprs.iter().enumerate() {
            let Some(value) = self.exact(at, expr.eval(self.row, self.eval)?) else {
                return Ok(None);
            };
            values.push(value);
        }
        self.keys.prefix_of(&values).map(Some).map_err(unencodable)
    }

    /// Adds the keys of a range that `is_unique`, in any order and perhaps repeated.
    pub fn points(&self, range: &KeyRange, out: &mut Vec<Key>) -> Result<()> {
        self.each_prefix(range, &mut |values| {
            out.push(self.keys.prefix_of(values).map_err(unencodable)?);
            Ok(())
        })
    }

    /// Adds the spans of a range, in any order and perhaps repeated: see [`merge`].
    pub fn spans(&self, range: &KeyRange, out: &mut Vec<Span>) -> Result<()> {
        self.each_prefix(range, &mut |prefix| {
            self.eval.charge_for(prefix)?;
            let mut interval = self.keys.interval(prefix, None).map_err(unencodable)?;
            for bound in &range.bounds {
                let within = self.bound(prefix, bound)?.and_then(|own| own.intersect(&interval));
                let Some(within) = within else { return Ok(()) };
                interval = within;
            }
            self.keys.push_spans(interval, out);
            Ok(())
        })?;
        if let Some(KeyPart::Skip(common)) = range.prefix.first() {
            let gaps = self.keys.gaps(common).map_err(unencodable)?;
            gaps.into_iter().for_each(|gap| self.keys.push_spans(gap, out));
        }
        Ok(())
    }

    /// Calls `visit` with every combination of the leading columns' values.
    fn each_prefix(
        &self,
        range: &KeyRange,
        visit: &mut dyn FnMut(&[Datum]) -> Result<()>,
    ) -> Result<()> {
        let mut prefix = Vec::with_capacity(range.prefix.len());
        let mut lists: Vec<(usize, Vec<Datum>)> = Vec::new();
        for (at, part) in range.prefix.iter().enumerate() {
            let exact = |values: Vec<Datum>| -> Vec<Datum> {
                values.into_iter().filter_map(|value| self.exact(at, value)).collect()
            };
            let values = match part {
                KeyPart::IsNull => {
                    prefix.push(Datum::Null);
                    continue;
                }
                KeyPart::Equal(expr) => {
                    let Some(value) = self.exact(at, expr.eval(self.row, self.eval)?) else {
                        return Ok(());
                    };
                    prefix.push(value);
                    continue;
                }
                KeyPart::Skip(common) => common.to_vec(),
                KeyPart::OneOf(exprs) => {
                    let values = exprs.iter().map(|expr| expr.eval(self.row, self.eval));
                    exact(values.collect::<Result<Vec<Datum>>>()?)
                }
                KeyPart::AnyOf(array) => match array.eval(self.row, self.eval)? {
                    Datum::Array(array) => exact(array.items.clone()),
                    _ => Vec::new(),
                },
            };
            prefix.push(Datum::Null);
            lists.push((at, values));
        }
        if lists.iter().any(|(_, values)| values.is_empty()) {
            return Ok(());
        }
        self.combine(&mut prefix, &lists, visit)
    }

    /// Puts each combination of the values of `lists` at their positions in `prefix`, and calls `visit` with it.
    fn combine(
        &self,
        prefix: &mut [Datum],
        lists: &[(usize, Vec<Datum>)],
        visit: &mut dyn FnMut(&[Datum]) -> Result<()>,
    ) -> Result<()> {
        let Some(((at, values), others)) = lists.split_first() else { return visit(prefix) };
        for value in values {
            self.eval.charge_for(std::slice::from_ref(value))?;
            prefix[*at] = value.clone();
            self.combine(prefix, others, visit)?;
        }
        Ok(())
    }

    fn exact(&self, column: usize, value: Datum) -> Option<Datum> {
        match fit(value, self.keys.column_type(column), self.eval)? {
            Fit::Exact(value) => Some(value),
            Fit::Between(..) | Fit::Around(..) => None,
        }
    }

    /// `None` if no entry is within it.
    fn bound(&self, prefix: &[Datum], bound: &KeyBound) -> Result<Option<Interval>> {
        match bound {
            KeyBound::NotNull => self.between(prefix, Bound::Unbounded, Bound::Unbounded),
            KeyBound::Compare(op, expr) => {
                self.compared(prefix, *op, expr.eval(self.row, self.eval)?)
            }
            KeyBound::Row(op, exprs) => self.after_row(prefix, *op, exprs),
            KeyBound::Prefix(kind, pattern) => {
                let Datum::Text(pattern) = pattern.eval(self.row, self.eval)? else {
                    return Ok(None);
                };
                let (first, beyond) = texts_starting_with(*kind, &pattern);
                let upper = beyond.map_or(Bound::Unbounded, Bound::Excluded);
                self.between(prefix, Bound::Included(first), upper)
            }
        }
    }

    fn compared(&self, prefix: &[Datum], op: Comparison, value: Datum) -> Result<Option<Interval>> {
        use Bound::{Excluded, Included, Unbounded};
        use Comparison::{Eq, Ge, Gt, Le, Lt, Ne};
        let Some(fit) = fit(value, self.keys.column_type(prefix.len()), self.eval) else {
            return Ok(None);
        };
        let (lower, upper) = match (op, fit) {
            (Ne, _) => (Unbounded, Unbounded),
            (Eq, Fit::Exact(value)) => (Included(value.clone()), Included(value)),
            (Eq, Fit::Around(low, high)) => (Included(low), Included(high)),
            (Gt, Fit::Exact(value)) => (Excluded(value), Unbounded),
            (Lt, Fit::Exact(value)) => (Unbounded, Excluded(value)),
            (Gt | Ge, Fit::Exact(low) | Fit::Between(_, Some(low)) | Fit::Around(low, _)) => {
                (Included(low), Unbounded)
            }
            (Lt | Le, Fit::Exact(high) | Fit::Between(Some(high), _) | Fit::Around(_, high)) => {
                (Unbounded, Included(high))
            }
            (_, Fit::Between(..)) => return Ok(None),
        };
        self.between(prefix, lower, upper)
    }

    /// The entries from the one with these values on, in the direction of `op`.
    fn after_row(
        &self,
        prefix: &[Datum],
        op: Comparison,
        exprs: &[Expr],
    ) -> Result<Option<Interval>> {
        let is_lower = matches!(op, Comparison::Gt | Comparison::Ge);
        let values = exprs.iter().map(|expr| expr.eval(self.row, self.eval));
        let values = values.collect::<Result<Vec<Datum>>>()?;
        let op = if is_lower { Comparison::Ge } else { Comparison::Le };
        let first = values.first().cloned().unwrap_or_default();
        let Some(by_first) = self.compared(prefix, op, first)? else { return Ok(None) };
        let exact = values.into_iter().zip(prefix.len()..);
        let exact = exact.map_while(|(value, column)| self.exact(column, value));
        let all: Vec<Datum> = prefix.iter().cloned().chain(exact).collect();
        let equal = self.keys.interval(&all, None).map_err(unencodable)?;
        Ok(Some(match is_lower != self.keys.is_descending(prefix.len()) {
            true => by_first.starting_with(equal),
            false => by_first.ending_with(equal),
        }))
    }

    fn between(
        &self,
        prefix: &[Datum],
        lower: Bound<Datum>,
        upper: Bound<Datum>,
    ) -> Result<Option<Interval>> {
        let interval = self.keys.interval(prefix, Some((lower.as_ref(), upper.as_ref())));
        Ok(Some(interval.map_err(unencodable)?).filter(|own| !own.is_empty()))
    }
}

/// Sorts spans of one index, and joins those that touch.
pub fn merge(spans: &mut Vec<Span>) {
    spans.sort_unstable_by(|a, b| a.start.cmp(&b.start));
    spans.dedup_by(|next, last| {
        let touches = next.start <= last.end;
        if touches && next.end > last.end {
            last.end = next.end.clone();
        }
        touches
    });
}

fn unencodable(error: SqlError) -> SqlError {
    SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, error.to_string())
}

/// `None` for NULL. The pairs of types are those of `terms::match_of`.
pub fn fit(value: Datum, column: &SqlType, eval: &EvalContext<'_>) -> Option<Fit> {
    let zone = &eval.types.timezone;
    let is_finite = |micros: i64| micros != i64::MIN && micros != i64::MAX;
    Some(match (value, column) {
        (Datum::Null, _) => return None,
        (Datum::Numeric(number), _) if column.is_integer() => {
            let beyond = if number.is_negative() { i128::MIN } else { i128::MAX };
            let [floor, ceil] = [number.floor(), number.ceil()];
            let [floor, ceil] = [floor, ceil].map(|n| n.to_i128_at_scale(0).unwrap_or(beyond));
            fit_integer(floor, ceil, column)
        }
        (value, _) if column.is_integer() => {
            let number = i128::from(value.as_i64()?);
            fit_integer(number, number, column)
        }
        (Datum::Date(days), SqlType::Timestamp | SqlType::Timestamptz) => {
            // As the comparison operators place a date beyond the range of timestamps.
            let local = datum::datetime::date_to_timestamp(days).unwrap_or(i64::MAX - 1);
            return fit(Datum::Timestamp(local), column, eval);
        }
        (Datum::Timestamp(local), SqlType::Timestamptz) => {
            let instant = if is_finite(local) { zone.to_utc(local) } else { local };
            Fit::Exact(Datum::Timestamptz(instant))
        }
        (Datum::Timestamp(local), SqlType::Date) => match day_of(local) {
            day if !is_finite(local) || local % DAY_MICROS == 0 => Fit::Exact(Datum::Date(day)),
            day => Fit::Between(Some(Datum::Date(day)), Some(Datum::Date(day + 1))),
        },
        (Datum::Timestamptz(instant), SqlType::Timestamp | SqlType::Date) => {
            // With each offset that the zone has within two days.
            let local = |shift: i64| match is_finite(instant) {
                true => zone.to_local(instant.saturating_add(shift)).saturating_sub(shift),
                false => instant,
            };
            let [a, b, c] = [-2 * DAY_MICROS, 0, 2 * DAY_MICROS].map(local);
            let (low, high) = (a.min(b).min(c), a.max(b).max(c));
            match column {
                SqlType::Date => Fit::Around(Datum::Date(day_of(low)), Datum::Date(day_of(high))),
                _ => Fit::Around(Datum::Timestamp(low), Datum::Timestamp(high)),
            }
        }
        (value, _) => Fit::Exact(value),
    })
}

fn day_of(micros: i64) -> i32 {
    match micros {
        i64::MIN => i32::MIN,
        i64::MAX => i32::MAX,
        _ => micros.div_euclid(DAY_MICROS) as i32,
    }
}

fn fit_integer(floor: i128, ceil: i128, column: &SqlType) -> Fit {
    let (min, max, datum): (i128, i128, fn(i128) -> Datum) = match column {
        SqlType::Int2 => (i16::MIN.into(), i16::MAX.into(), |n| Datum::Int2(n as i16)),
        SqlType::Int4 => (i32::MIN.into(), i32::MAX.into(), |n| Datum::Int4(n as i32)),
        _ => (i64::MIN.into(), i64::MAX.into(), |n| Datum::Int8(n as i64)),
    };
    if floor == ceil && (min..=max).contains(&floor) {
        return Fit::Exact(datum(floor));
    }
    let below = (floor >= min).then(|| datum(floor.min(max)));
    Fit::Between(below, (ceil <= max).then(|| datum(ceil.max(min))))
}

/// The first text that can match `pattern`, and the first one after all that can.
pub fn texts_starting_with(kind: PatternKind, pattern: &str) -> (Datum, Option<Datum>) {
    let mut prefix = match kind {
        PatternKind::Like => like_prefix(pattern),
        PatternKind::Regex => regex_prefix(pattern),
        PatternKind::Literal => pattern.to_owned(),
    };
    let first = Datum::text(&prefix);
    while let Some(last) = prefix.pop() {
        if let Some(next) = (last..=char::MAX).nth(1) {
            prefix.push(next);
            return (first, Some(Datum::text(prefix)));
        }
    }
    (first, None)
}

fn like_prefix(pattern: &str) -> String {
    let (mut prefix, mut chars) = (String::new(), pattern.chars());
    while let Some(next) = chars.next() {
        match next {
            '%' | '_' => break,
            '\\' => prefix.extend(chars.next()),
            other => prefix.push(other),
        }
    }
    prefix
}

fn regex_prefix(pattern: &str) -> String {
    let Some(rest) = pattern.strip_prefix('^').filter(|rest| !rest.contains('|')) else {
        return String::new();
    };
    let end = rest.find(|c: char| "\\.[](){}*+?^$".contains(c)).unwrap_or(rest.len());
    let mut prefix = rest[..end].to_owned();
    // A quantifier makes the last character optional; a comment may stand before one.
    if rest[end..].starts_with(['*', '?', '{', '(']) {
        prefix.pop();
    }
    prefix
}
