//! Values of range types.
//!
//! A range is the span between two [`Cut`]s of its element type's line. A cut lies just before or
//! just after a value, so lower and upper bounds compare with each other without special cases:
//!
//! ```text
//!   [1,5)   Before(1) .. Before(5)          (1,5]   After(1) .. After(5)          [1,)   Before(1) .. End
//! ```
//!
//! Built-in ranges of integers and dates are kept in the form `[a,b)`, so that equal ranges have equal bounds.
//! <https://www.postgresql.org/docs/15/rangetypes.html>

use crate::{Datum, RangeType, Result, datetime};
use sql_error::{SqlError, sqlstate};
use std::cmp::Ordering;

/// Bits of the first byte of the binary form.
const EMPTY: u8 = 1;
const LOWER_INCLUSIVE: u8 = 2;
const UPPER_INCLUSIVE: u8 = 4;
const LOWER_UNBOUNDED: u8 = 8;
const UPPER_UNBOUNDED: u8 = 16;

/// A position between the values of a type.
#[derive(Debug, Clone, PartialEq, Eq, Hash)]
pub enum Cut {
    Start,
    Before(Datum),
    After(Datum),
    End,
}

impl Cut {
    /// A lower bound; NULL means that there is none.
    pub fn lower(value: Datum, inclusive: bool) -> Self {
        match value {
            Datum::Null => Self::Start,
            value if inclusive => Self::Before(value),
            value => Self::After(value),
        }
    }

    /// An upper bound; NULL means that there is none.
    pub fn upper(value: Datum, inclusive: bool) -> Self {
        match value {
            Datum::Null => Self::End,
            value if inclusive => Self::After(value),
            value => Self::Before(value),
        }
    }

    pub fn value(&self) -> Option<&Datum> {
        match self {
            Self::Before(value) | Self::After(value) => Some(value),
            Self::Start | Self::End => None,
        }
    }

    /// In a discrete type, the cut after a value is the one before the next.
    fn canonical(self) -> Result<Self> {
        let overflow = SqlError::out_of_range;
        Ok(Self::Before(match self {
            Self::After(Datum::Int4(n)) => {
                n.checked_add(1).ok_or_else(|| overflow("integer"))?.into()
            }
            Self::After(Datum::Int8(n)) => {
                n.checked_add(1).ok_or_else(|| overflow("bigint"))?.into()
            }
            Self::After(Datum::Date(day)) if !datetime::is_date_infinite(day) => {
                Datum::Date(datetime::checked_date(i64::from(day) + 1)?)
            }
            other => return Ok(other),
        }))
    }
}

impl Ord for Cut {
    fn cmp(&self, other: &Self) -> Ordering {
        let rank = |cut: &Self| match cut {
            Self::Start => 0,
            Self::Before(_) => 1,
            Self::After(_) => 2,
            Self::End => 3,
        };
        let by_value = self.value().zip(other.value()).map_or(Ordering::Equal, |(a, b)| a.cmp(b));
        by_value.then(rank(self).cmp(&rank(other)))
    }
}

impl PartialOrd for Cut {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

/// The derived order is PostgreSQL's: the empty range first, then by lower and by upper bound.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Range {
    ty: RangeType,
    /// `None` for the empty range. The first cut is below the second.
    pub(super) cuts: Option<(Cut, Cut)>,
}

impl Range {
    pub fn empty(ty: RangeType) -> Self {
        Self { ty, cuts: None }
    }

    /// # Errors
    /// 22000 if the lower value is above the upper one. 22003 or 22008 if a bound has no canonical form.
    pub fn new(ty: RangeType, lower: Cut, upper: Cut) -> Result<Self> {
        if lower.value().zip(upper.value()).is_some_and(|(lower, upper)| lower > upper) {
            let message = "range lower bound must be less than or equal to range upper bound";
            return Err(SqlError::new(sqlstate::DATA_EXCEPTION, message));
        }
        if lower >= upper || matches!(ty, RangeType::Defined(_)) {
            return Ok(Self::between(ty, lower, upper));
        }
        Ok(Self::between(ty, lower.canonical()?, upper.canonical()?))
    }

    /// The range between cuts of other ranges; empty unless `lower` is below `upper`.
    pub fn between(ty: RangeType, lower: Cut, upper: Cut) -> Self {
        Self { ty, cuts: (lower < upper).then_some((lower, upper)) }
    }

    pub fn ty(&self) -> &RangeType {
        &self.ty
    }

    /// The lower and the upper bound; `None` for the empty range.
    pub fn cuts(&self) -> Option<(&Cut, &Cut)> {
        self.cuts.as_ref().map(|(lower, upper)| (lower, upper))
    }

    #[must_use]
    pub fn intersection(&self, other: &Self) -> Self {
        match self.cuts().zip(other.cuts()) {
            Some((a, b)) => {
                Self::between(self.ty.clone(), a.0.max(b.0).clone(), a.1.min(b.1).clone())
            }
            None => Self::empty(self.ty.clone()),
        }
    }

    /// The values of the bounds that exist, the lower one first. They follow the flags in binary forms.
    pub(crate) fn values(&self) -> impl Iterator<Item = &Datum> {
        self.cuts.iter().flat_map(|(lower, upper)| lower.value().into_iter().chain(upper.value()))
    }

    pub(crate) fn size_bytes(&self) -> usize {
        48 + self.values().map(Datum::size_bytes).sum::<usize>()
    }

    /// The first byte of binary forms.
    pub fn flags(&self) -> u8 {
        let Some((lower, upper)) = self.cuts() else { return EMPTY };
        let flag = |flag: u8, is_set: bool| if is_set { flag } else { 0 };
        flag(LOWER_INCLUSIVE, matches!(lower, Cut::Before(_)))
            | flag(UPPER_INCLUSIVE, matches!(upper, Cut::After(_)))
            | flag(LOWER_UNBOUNDED, lower.value().is_none())
            | flag(UPPER_UNBOUNDED, upper.value().is_none())
    }

    /// The range of these [`flags`](Self::flags), whose [`values`](Self::values) come from `next_value`.
    pub(crate) fn from_flags(
        ty: RangeType,
        flags: u8,
        mut next_value: impl FnMut() -> Result<Datum>,
    ) -> Result<Self> {
        let has = |flag: u8| flags & flag != 0;
        if has(EMPTY) {
            return Ok(Self::empty(ty));
        }
        let mut unless = |flag| if has(flag) { Ok(Datum::Null) } else { next_value() };
        let lower = Cut::lower(unless(LOWER_UNBOUNDED)?, has(LOWER_INCLUSIVE));
        let upper = Cut::upper(unless(UPPER_UNBOUNDED)?, has(UPPER_INCLUSIVE));
        Self::new(ty, lower, upper)
    }
}
