//! Two changes of a row become one, column by column.
//!
//! ```text
//! before   carp  10        ours changed the name, both the number:
//! ours     pike  13        pike  18      merge.n = 'sum': both differences
//! theirs   carp  15        pike  15      'max', or else the later one
//! ```

use super::{Conflict, Verdict};
use crate::Result;
use datum::{Datum, Numeric, SqlType};
use sql_error::SqlError;

/// How two changes of one column become one. NULL counts as nothing.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Merge {
    /// Both differences are added.
    Sum,
    Max,
    Min,
    /// What either array has, each element once.
    Union,
}

impl Merge {
    pub(super) fn parse(name: &str) -> Option<Self> {
        Some(match name {
            "sum" => Self::Sum,
            "max" => Self::Max,
            "min" => Self::Min,
            "union" => Self::Union,
            _ => return None,
        })
    }

    pub(super) fn takes(self, ty: &SqlType) -> bool {
        match self {
            Self::Sum => {
                matches!(ty, SqlType::Int2 | SqlType::Int4 | SqlType::Int8 | SqlType::Numeric)
            }
            Self::Union => matches!(ty, SqlType::Array(_)),
            Self::Max | Self::Min => true,
        }
    }
}

/// # Errors
/// 22003: a sum that its column cannot hold.
pub fn merge_columns(conflict: &Conflict<'_>) -> Result<Verdict> {
    let (ours, theirs) = match (conflict.ours, conflict.theirs) {
        (Some(ours), Some(theirs)) => (ours, theirs),
        // A change survives the deletion that did not know of it.
        (Some(_), None) => return Ok(Verdict::Ours),
        (None, _) => return Ok(Verdict::Theirs),
    };
    let mut merged = Vec::with_capacity(ours.len());
    for (ordinal, (our, their)) in ours.iter().zip(theirs).enumerate() {
        let before = conflict.before.and_then(|row| row.get(ordinal)).unwrap_or(&Datum::Null);
        let changed = |now: &Datum| now.compare(before).is_ne();
        merged.push(match (changed(our), changed(their)) {
            (false, _) => their.clone(),
            (true, false) => our.clone(),
            (true, true) => match conflict.merges.get(ordinal).copied().flatten() {
                Some(Merge::Sum) => add_difference(their, our, before)?,
                Some(Merge::Union) => union(their, our),
                Some(Merge::Max | Merge::Min) if our.is_null() => their.clone(),
                Some(Merge::Max | Merge::Min) if their.is_null() => our.clone(),
                Some(Merge::Max) if our.compare(their).is_ge() => our.clone(),
                Some(Merge::Min) if our.compare(their).is_le() => our.clone(),
                Some(Merge::Max | Merge::Min) => their.clone(),
                None if conflict.ours_is_later => our.clone(),
                None => their.clone(),
            },
        });
    }
    Ok(Verdict::Merged(merged))
}

/// `their + (our - before)`.
fn add_difference(their: &Datum, our: &Datum, before: &Datum) -> Result<Datum> {
    let whole = |datum: &Datum| match datum {
        Datum::Int2(n) => i128::from(*n),
        Datum::Int4(n) => i128::from(*n),
        Datum::Int8(n) => i128::from(*n),
        _ => 0,
    };
    let exact = |datum: &Datum| match datum {
        Datum::Numeric(n) => n.clone(),
        _ => Numeric::new(0, 0),
    };
    let sum = whole(their) + whole(our) - whole(before);
    let out_of_range = |_| SqlError::new("22003", "a merged sum is out of range");
    Ok(match (our, their) {
        (Datum::Numeric(_), _) | (_, Datum::Numeric(_)) => {
            Datum::Numeric(exact(their).add(&exact(our).sub(&exact(before))))
        }
        (Datum::Int2(_), _) | (_, Datum::Int2(_)) => {
            Datum::Int2(sum.try_into().map_err(out_of_range)?)
        }
        (Datum::Int4(_), _) | (_, Datum::Int4(_)) => {
            Datum::Int4(sum.try_into().map_err(out_of_range)?)
        }
        (Datum::Int8(_), _) | (_, Datum::Int8(_)) => {
            Datum::Int8(sum.try_into().map_err(out_of_range)?)
        }
        _ => Datum::Null,
    })
}

/// Theirs first.
fn union(their: &Datum, our: &Datum) -> Datum {
    let (Some(theirs), Some(ours)) = (their.as_array(), our.as_array()) else {
        return if their.is_null() { our.clone() } else { their.clone() };
    };
    let mut items: Vec<Datum> = Vec::with_capacity(theirs.items.len() + ours.items.len());
    for item in theirs.items.iter().chain(&ours.items) {
        if !items.iter().any(|known| known.compare(item).is_eq()) {
            items.push(item.clone());
        }
    }
    Datum::array(theirs.element.clone(), items)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_merged_change_outlives_a_deletion() {
        let (before, ours) = ([Datum::Int4(1)], [Datum::Int4(2)]);
        let kept = |ours, theirs| {
            let before = Some(&before[..]);
            let conflict = Conflict { before, ours, theirs, ours_is_later: false, merges: &[None] };
            match merge_columns(&conflict).unwrap() {
                Verdict::Ours => ours.is_some(),
                Verdict::Theirs => theirs.is_some(),
                Verdict::Merged(_) => true,
            }
        };
        assert!(kept(Some(&ours), None) && kept(None, Some(&ours)));
    }

    #[test]
    fn the_larger_one_is_never_null() {
        for merge in [Merge::Max, Merge::Min] {
            for (our, their) in [(Datum::Null, Datum::Int4(9)), (Datum::Int4(9), Datum::Null)] {
                let conflict = Conflict {
                    before: Some(&[Datum::Int4(5)]),
                    ours: Some(&[our]),
                    theirs: Some(&[their]),
                    ours_is_later: true,
                    merges: &[Some(merge)],
                };
                let Verdict::Merged(row) = merge_columns(&conflict).unwrap() else { panic!() };
                assert!(row[0].compare(&Datum::Int4(9)).is_eq(), "{merge:?}: {row:?}");
            }
        }
    }

    #[test]
    fn a_union_has_each_element_once() {
        let array = |items: &[i32]| {
            Datum::array(SqlType::Int4, items.iter().copied().map(Datum::Int4).collect())
        };
        let conflict = Conflict {
            before: Some(&[array(&[1, 2])]),
            ours: Some(&[array(&[2, 3, 3])]),
            theirs: Some(&[array(&[1, 2, 4])]),
            ours_is_later: true,
            merges: &[Some(Merge::Union)],
        };
        let Verdict::Merged(merged) = merge_columns(&conflict).unwrap() else { panic!() };
        assert!(merged[0].compare(&array(&[1, 2, 4, 3])).is_eq(), "{merged:?}");
        assert!(union(&Datum::Null, &array(&[1])).compare(&array(&[1])).is_eq());
    }

    #[test]
    fn a_sum_that_does_not_fit_is_refused() {
        let sum = |their, our| add_difference(&Datum::Int2(their), &Datum::Int2(our), &Datum::Null);
        assert!(sum(30_000, 2_767).is_ok());
        assert_eq!(sum(30_000, 2_768).unwrap_err().sqlstate, "22003");
    }
}
