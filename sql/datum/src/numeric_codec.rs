//! The stored payload of a numeric.

use crate::Numeric;
use crate::varint::{push_int, read_int};
use num_bigint::BigInt;

const NUMERIC_WIDE_SCALE: u8 = 252;
const NUMERIC_NEG_INFINITY: u8 = 253;
const NUMERIC_INFINITY: u8 = 254;
const NUMERIC_NAN: u8 = 255;

pub(crate) fn push_numeric(n: &Numeric, out: &mut Vec<u8>) {
    let push_scale = |scale: u32, out: &mut Vec<u8>| match u8::try_from(scale) {
        Ok(scale) if scale < NUMERIC_WIDE_SCALE => out.push(scale),
        _ => {
            out.push(NUMERIC_WIDE_SCALE);
            out.extend_from_slice(&(scale as u16).to_le_bytes());
        }
    };
    if let Some((mantissa, scale)) = n.to_i128_parts()
        && let Ok(mantissa) = i64::try_from(mantissa)
    {
        push_scale(scale, out);
        return push_int(mantissa, out);
    }
    match n.to_parts() {
        Some((mantissa, scale)) => {
            push_scale(scale, out);
            out.extend_from_slice(&mantissa.to_signed_bytes_le());
        }
        None => out.push(match n.signum() {
            None => NUMERIC_NAN,
            Some(-1) => NUMERIC_NEG_INFINITY,
            Some(_) => NUMERIC_INFINITY,
        }),
    }
}

/// `None` if the payload is damaged.
#[inline]
pub fn read_numeric(input: &[u8]) -> Option<Numeric> {
    let (kind, rest) = input.split_first()?;
    let (scale, mantissa) = match *kind {
        NUMERIC_NAN => return Some(Numeric::NAN),
        NUMERIC_INFINITY => return Some(Numeric::INFINITY),
        NUMERIC_NEG_INFINITY => return Some(Numeric::NEG_INFINITY),
        NUMERIC_WIDE_SCALE => {
            let (scale, rest) = rest.split_first_chunk::<2>()?;
            (u32::from(u16::from_le_bytes(*scale)), rest)
        }
        scale => (u32::from(scale), rest),
    };
    Some(match read_int(mantissa) {
        Some(small) => Numeric::new(i128::from(small), scale),
        None => Numeric::from_bigint(BigInt::from_signed_bytes_le(mantissa), scale),
    })
}
