//! Unsigned integers in LEB128, and byte strings that begin with their length in that form. Signed integers whose length is known.

pub(crate) fn push_varint(mut v: u64, out: &mut Vec<u8>) {
    while v >= 0x80 {
        out.push(v as u8 | 0x80);
        v >>= 7;
    }
    out.push(v as u8);
}

pub(crate) fn read_varint(rest: &mut &[u8]) -> Option<u64> {
    let mut value = 0u64;
    for shift in (0..64).step_by(7) {
        let (byte, after) = rest.split_first()?;
        *rest = after;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}

pub(crate) fn read_sized<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = usize::try_from(read_varint(rest)?).ok()?;
    let (head, after) = rest.split_at_checked(length)?;
    *rest = after;
    Some(head)
}

/// As few little endian bytes as keep the value and its sign.
pub(crate) fn push_int(v: i64, out: &mut Vec<u8>) {
    if v == 0 {
        return;
    }
    let significant_bits = 65 - if v < 0 { v.leading_ones() } else { v.leading_zeros() };
    let bytes = significant_bits.div_ceil(8) as usize;
    out.extend_from_slice(&v.to_le_bytes()[..bytes]);
}

/// Sign-extends; `None` beyond eight bytes.
#[inline]
pub fn read_int(input: &[u8]) -> Option<i64> {
    let Some((last, lower)) = input.split_last() else { return Some(0) };
    let append = |number: i64, byte: &u8| number << 8 | i64::from(*byte);
    (input.len() <= size_of::<i64>())
        .then(|| lower.iter().rev().fold(i64::from(*last as i8), append))
}
