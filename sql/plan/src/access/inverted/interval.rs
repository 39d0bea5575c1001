//! Ranges, multiranges and networks as intervals of 64-bit positions. Values that overlap have intervals that overlap.
//!
//! A position is an integer, a day, a second, an IPv4 address, or the upper half of an IPv6 address. Signed numbers have
//! their sign bit flipped. Values of other types, which the range types of users may have, all have one position. A box
//! or a circle, which only exclusion constraints store, has its extent in x.
//!
//! ```text
//! term ::= <level: 1 byte><first position: 8 bytes>       level: the hexadecimal digits of last - first
//! ```
//!
//! An interval of level L that reaches a position starts less than 16^L before it. So a search reads one short span for
//! each of the 17 levels, and long intervals do not slow the search among short ones.

use super::TermKeys;
use core_domain::Span;
use datum::{Cut, Datum, Figure, RangeSet};

const LEVEL_BITS: u32 = 4;
const SECOND_MICROS: i128 = 1_000_000;

/// Both ends belong to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Interval {
    pub first: u64,
    pub last: u64,
}

impl Interval {
    pub const ALL: Self = Self { first: 0, last: u64::MAX };

    /// Of a range, one of a range's elements, or a network. `None` for NULL and the empty range.
    pub fn of(value: &Datum) -> Option<Self> {
        Self::with_ends(value, false)
    }

    /// As [`of`](Self::of), with the position of an open upper bound. So the intervals of adjacent ranges overlap.
    pub fn touching(value: &Datum) -> Option<Self> {
        Self::with_ends(value, true)
    }

    fn with_ends(value: &Datum, is_closed: bool) -> Option<Self> {
        let [first, last] = match value {
            Datum::Null => return None,
            _ if let Some(set) = RangeSet::of(value) => {
                let (lower, upper) = set.hull()?;
                let is_open = !is_closed && matches!(upper, Cut::Before(_));
                let last = upper.value().map_or(u64::MAX, |bound| position(bound, is_open));
                [lower.value().map_or(0, |bound| position(bound, false)), last]
            }
            Datum::Inet(network) => {
                let (number, hosts) = (network.number(), network.host_mask());
                [number & !hosts, number | hosts]
                    .map(|end| (end >> network.width().saturating_sub(64)) as u64)
            }
            Datum::Figure(figure) => extent_in_x(figure),
            element => [position(element, false); 2],
        };
        Some(Self { first, last: last.max(first) })
    }

    pub fn term(self) -> Vec<u8> {
        let bits = u64::BITS - (self.last - self.first).leading_zeros();
        term(bits.div_ceil(LEVEL_BITS), self.first)
    }

    /// Spans, ascending, that hold the entries of all intervals that overlap this one.
    pub fn overlapping(self, keys: &TermKeys) -> Vec<Span> {
        let span = |level: u32| {
            let reach = ((1_u128 << (level * LEVEL_BITS)) - 1) as u64;
            keys.between(&term(level, self.first.saturating_sub(reach)), &term(level, self.last))
        };
        (0..=u64::BITS / LEVEL_BITS).map(span).collect()
    }
}

fn term(level: u32, first: u64) -> Vec<u8> {
    [&[level as u8][..], &first.to_be_bytes()].concat()
}

/// Wider than the figure by more than the tolerance of `&&` and its rounding.
fn extent_in_x(figure: &Figure) -> [u64; 2] {
    let (left, right) = match figure {
        Figure::Box(own) => (own.low.x, own.high.x),
        Figure::Circle { center, radius } => (center.x - radius, center.x + radius),
        _ => (f64::NEG_INFINITY, f64::INFINITY),
    };
    let margin = 1e-5 + 1e-12 * (left.abs() + right.abs());
    match margin.is_finite() {
        true => [left - margin, right + margin].map(|x| position(&Datum::Float8(x), false)),
        false => [0, u64::MAX],
    }
}

/// That of `value`, or of the values `just_below` it.
fn position(value: &Datum, just_below: bool) -> u64 {
    let step = i128::from(just_below);
    let number = match value {
        Datum::Date(days) => i128::from(*days) - step,
        Datum::Timestamp(micros) | Datum::Timestamptz(micros) => {
            (i128::from(*micros) - step).div_euclid(SECOND_MICROS)
        }
        Datum::Numeric(number) => {
            let whole = if just_below { number.ceil() } else { number.floor() };
            let beyond = if number.is_negative() { i128::MIN } else { i128::MAX };
            whole.to_i128_at_scale(0).unwrap_or(beyond).saturating_sub(step)
        }
        Datum::Time(micros) => (i128::from(*micros) - step).div_euclid(SECOND_MICROS),
        _ if let Some(number) = value.as_f64() => {
            if number.is_nan() {
                i128::MAX
            } else {
                number.floor() as i128
            }
        }
        other => other.as_i64().map_or(0, |integer| i128::from(integer) - step),
    };
    (number.clamp(i64::MIN.into(), i64::MAX.into()) as i64 ^ i64::MIN) as u64
}
