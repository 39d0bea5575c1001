//! Kernels for strings.

use super::bits::narrowed;
use super::exact::Exact;
use super::payloads::Payloads;
use super::value::{Truth, Value};
use arrow::array::{Array, ArrayRef, AsArray, StringArray};
use arrow::buffer::{BooleanBuffer, NullBuffer, OffsetBuffer};
use executor::stored_filter::{Like, unpadded};
use expr::Comparison;
use std::sync::Arc;

/// A function whose result is never longer than its argument.
#[derive(Clone, Copy)]
pub(super) enum Edit {
    Lower,
    Upper,
    /// From `char(n)` to text.
    Unpad,
    /// In characters.
    Substring {
        skipped: usize,
        kept: usize,
    },
}

/// By their bytes. `is_padded`: trailing spaces do not count.
pub(super) fn compared(
    [left, right]: [&Value; 2],
    op: Comparison,
    is_padded: bool,
    active: &BooleanBuffer,
) -> Option<Truth> {
    let (a, b, rows) = (left.payloads()?, right.payloads()?, active.len());
    let nulls = NullBuffer::union(left.nulls(rows).as_ref(), right.nulls(rows).as_ref());
    let values = match (op, is_padded) {
        (_, true) => {
            narrowed(active, |row| Some(op.holds(unpadded(a.get(row)).cmp(unpadded(b.get(row))))))
        }
        (Comparison::Eq | Comparison::Ne, false) => {
            narrowed(active, |row| Some((a.get(row) == b.get(row)) == (op == Comparison::Eq)))
        }
        (_, false) => narrowed(active, |row| Some(op.holds(a.get(row).cmp(b.get(row))))),
    };
    Some(Truth::new(&values?, nulls.as_ref()))
}

pub(super) fn matching(text: &Value, like: &Like, active: &BooleanBuffer) -> Option<Truth> {
    let (payloads, rows) = (text.payloads()?, active.len());
    let values =
        narrowed(&(active & &text.present(rows)), |row| Some(like.matches(payloads.get(row))));
    Some(Truth::new(&values?, text.nulls(rows).as_ref()))
}

/// In characters.
pub(super) fn lengths(array: &dyn Array) -> Option<Exact> {
    let texts = array.as_string_opt::<i32>()?;
    let values = match texts.is_ascii() {
        true => Vec::from_iter(texts.offsets().lengths().map(|length| length as i64)),
        false => {
            texts.iter().map(|text| text.map_or(0, |own| own.chars().count() as i64)).collect()
        }
    };
    Some(Exact { values: values.into(), scale: 0, nulls: array.nulls().cloned() })
}

/// Changes the case only of ASCII, on which all collations but the Turkic ones agree.
pub(super) fn edited(array: &dyn Array, edit: Edit) -> Option<ArrayRef> {
    let Payloads::Variable { ends, bytes } = Payloads::of(array)? else { return None };
    let used = &bytes[ends[0] as usize..ends[ends.len() - 1] as usize];
    let texts = ends.windows(2).map(|own| &bytes[own[0] as usize..own[1] as usize]);
    let (ends, values) = match edit {
        Edit::Lower | Edit::Upper if !used.is_ascii() => return None,
        Edit::Lower => (from_zero(ends), used.to_ascii_lowercase()),
        Edit::Upper => (from_zero(ends), used.to_ascii_uppercase()),
        Edit::Unpad => joined(texts.map(unpadded)),
        Edit::Substring { skipped, kept } => joined(texts.map(|text| {
            let rest = &text[offset(text, skipped)..];
            &rest[..offset(rest, kept)]
        })),
    };
    let (ends, nulls) = (OffsetBuffer::new(ends.into()), array.nulls().cloned());
    Some(Arc::new(StringArray::try_new(ends, values.into(), nulls).ok()?))
}

fn from_zero(ends: &[i32]) -> Vec<i32> {
    ends.iter().map(|end| end - ends[0]).collect()
}

fn joined<'t>(parts: impl Iterator<Item = &'t [u8]>) -> (Vec<i32>, Vec<u8>) {
    let (mut ends, mut values) = (vec![0], Vec::new());
    for part in parts {
        values.extend_from_slice(part);
        ends.push(values.len() as i32);
    }
    (ends, values)
}

/// Where the character after so many begins in UTF-8, or the end.
fn offset(text: &[u8], characters: usize) -> usize {
    let mut starts = (0..text.len()).filter(|at| text[*at] & 0xc0 != 0x80);
    starts.nth(characters).unwrap_or(text.len())
}
