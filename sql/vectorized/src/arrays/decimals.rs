//! Numerics in Arrow arrays: binary views of their stored form.
//!
//! Arrow's decimal types have one scale for a whole column and no NaN, so they cannot carry PostgreSQL's numeric. A view holds up to
//! 12 bytes in itself. A number whose mantissa fits 64 bits is *packed* there at a fixed length, so kernels read it with two shifts.
//!
//! ```text
//! packed view   length 9 (u32)   scale (u8)   mantissa (i64)   three zero bytes
//! ```
//!
//! Every such number is packed, so equal numbers of one scale have equal bytes.

use arrow::array::{Array, ArrayRef, BinaryViewArray, BinaryViewBuilder};
use arrow::buffer::{Buffer, NullBuffer};
use datum::codec;
use std::sync::Arc;

const PACKED_BYTES: usize = 9;

/// The stored form gives first bytes that are not much larger another meaning.
pub const SCALE_MAX: u8 = 250;

/// Appends a numeric in its stored form.
#[inline]
pub fn append(builder: &mut BinaryViewBuilder, stored: &[u8]) {
    match stored {
        [scale @ ..=SCALE_MAX, mantissa @ ..] if let Some(mantissa) = codec::read_int(mantissa) => {
            builder.append_value(payload(mantissa, *scale));
        }
        _ => builder.append_value(stored),
    }
}

/// The bytes of a packed number, which `codec::read_numeric` reads.
#[inline]
pub fn payload(mantissa: i64, scale: u8) -> [u8; PACKED_BYTES] {
    let mut bytes = [scale; PACKED_BYTES];
    bytes[1..].copy_from_slice(&mantissa.to_le_bytes());
    bytes
}

/// The mantissa and scale of a packed view.
#[inline]
pub fn unpacked(view: u128) -> Option<(i64, u8)> {
    let scale = (view >> 32) as u8;
    (view as u32 == PACKED_BYTES as u32 && scale <= SCALE_MAX).then_some((mantissa(view), scale))
}

/// The mantissas and their scale, if all numbers are packed and have the same. Those of NULLs mean nothing.
pub fn uniform(array: &BinaryViewArray) -> Option<(Vec<i64>, u8)> {
    let views = array.views();
    let Some(first) = (0..views.len()).find(|row| array.is_valid(*row)) else {
        return Some((vec![0; views.len()], 0));
    };
    let (_, scale) = unpacked(views[first])?;
    let is_alike = |view: &u128| (*view as u64 ^ views[first] as u64) << 24 == 0;
    let is_uniform = views.iter().fold(true, |all, view| all & (is_alike(view) | (*view == 0)))
        || array.nulls().is_some_and(|own| own.valid_indices().all(|row| is_alike(&views[row])));
    is_uniform.then(|| (views.iter().copied().map(mantissa).collect(), scale))
}

/// An array of numbers with these mantissas and scales, none of which exceeds [`SCALE_MAX`].
#[allow(unsafe_code)]
#[inline]
pub fn array(numbers: impl Iterator<Item = (i64, u8)>, nulls: Option<NullBuffer>) -> ArrayRef {
    let view = |(mantissa, scale): (i64, u8)| {
        PACKED_BYTES as u128 | u128::from(scale) << 32 | u128::from(mantissa.cast_unsigned()) << 40
    };
    let views = Vec::from_iter(numbers.map(view));
    assert!(nulls.as_ref().is_none_or(|nulls| nulls.len() == views.len()));
    // SAFETY: every view holds its nine bytes in itself, padded with zeros, and there is a null bit for each.
    Arc::new(unsafe {
        BinaryViewArray::new_unchecked(views.into(), Arc::<[Buffer]>::default(), nulls)
    })
}

#[inline]
fn mantissa(view: u128) -> i64 {
    (view >> 40) as i64
}
