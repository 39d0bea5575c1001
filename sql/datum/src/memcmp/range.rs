//! Ranges in keys: 00 for the empty range, else the lower and the upper bound.
//!
//! A bound is 01 (none below), 03 (none above), or 02, the value, and 00 or 01 for just before or just after it.
//! A multirange is its ranges, and then 00.

use super::{Reader, decode_value, encode_value};
use crate::{Cut, Multirange, Range, RangeType, Result};

const EMPTY: u8 = 0;
const START: u8 = 1;
const VALUE: u8 = 2;
const END: u8 = 3;

pub(super) fn encode(range: &Range, out: &mut Vec<u8>) -> Result<()> {
    let Some((lower, upper)) = range.cuts() else {
        out.push(EMPTY);
        return Ok(());
    };
    for cut in [lower, upper] {
        match cut {
            Cut::Start => out.push(START),
            Cut::End => out.push(END),
            Cut::Before(value) | Cut::After(value) => {
                out.push(VALUE);
                encode_value(value, &range.ty().element(), out)?;
                out.push(u8::from(matches!(cut, Cut::After(_))));
            }
        }
    }
    Ok(())
}

pub(super) fn decode(ty: &RangeType, r: &mut Reader<'_>) -> Option<Range> {
    let cut = |marker: u8, r: &mut Reader<'_>| match marker {
        START => Some(Cut::Start),
        END => Some(Cut::End),
        VALUE => {
            let value = decode_value(&ty.element(), r)?;
            Some(if r.byte()? == 0 { Cut::Before(value) } else { Cut::After(value) })
        }
        _ => None,
    };
    match r.byte()? {
        EMPTY => Some(Range::empty(ty.clone())),
        marker => Some(Range::between(ty.clone(), cut(marker, r)?, cut(r.byte()?, r)?)),
    }
}

pub(super) fn encode_all(set: &Multirange, out: &mut Vec<u8>) -> Result<()> {
    set.ranges().iter().try_for_each(|range| encode(range, out))?;
    out.push(EMPTY);
    Ok(())
}

pub(super) fn decode_all(ty: &RangeType, r: &mut Reader<'_>) -> Option<Multirange> {
    let mut ranges = Vec::new();
    loop {
        match decode(ty, r)? {
            end if end.cuts().is_none() => return Some(Multirange::new(ty.clone(), ranges)),
            range => ranges.push(range),
        }
    }
}
