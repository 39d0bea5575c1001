//! Masks of rows.

use arrow::buffer::BooleanBuffer;

/// The values that pass `test`. The compiler vectorizes simple tests here, which it does not in `BooleanBuffer::collect_bool`.
#[inline]
pub fn passing<T: Copy>(values: &[T], test: impl Fn(T) -> bool) -> BooleanBuffer {
    let words = values.chunks(64).map(|chunk| word(chunk.iter().map(|value| test(*value))));
    from_words(words, values.len())
}

/// The same for pairs.
#[inline]
pub fn passing_pairs<T: Copy>(
    left: &[T],
    right: &[T],
    test: impl Fn(T, T) -> bool,
) -> BooleanBuffer {
    let chunks = left.chunks(64).zip(right.chunks(64));
    from_words(chunks.map(|(a, b)| word(a.iter().zip(b).map(|(a, b)| test(*a, *b)))), left.len())
}

/// Those of `among` that pass `test`, which sees no other row. `None` if it gives that for one.
#[inline]
pub fn narrowed(
    among: &BooleanBuffer,
    mut test: impl FnMut(usize) -> Option<bool>,
) -> Option<BooleanBuffer> {
    let mut words = vec![0u64; among.len().div_ceil(64)];
    for row in among.set_indices() {
        words[row / 64] |= u64::from(test(row)?) << (row % 64);
    }
    Some(from_words(words.into_iter(), among.len()))
}

/// Whether testing its rows one by one is faster than testing all rows.
pub fn is_sparse(among: &BooleanBuffer) -> bool {
    among.count_set_bits() < among.len() / 4
}

pub fn filled(len: usize, value: bool) -> BooleanBuffer {
    if value { BooleanBuffer::new_set(len) } else { BooleanBuffer::new_unset(len) }
}

#[inline]
fn word(flags: impl Iterator<Item = bool>) -> u64 {
    // Moves the low bit of each of eight bytes into the highest byte.
    const GATHER: u64 = 0x0102_0408_1020_4080;
    let mut bytes = [0u8; 64];
    bytes.iter_mut().zip(flags).for_each(|(byte, flag)| *byte = u8::from(flag));
    let eights = bytes.as_chunks::<8>().0;
    u64::from_le_bytes(std::array::from_fn(|at| {
        (u64::from_le_bytes(eights[at]).wrapping_mul(GATHER) >> 56) as u8
    }))
}

#[inline]
fn from_words(words: impl Iterator<Item = u64>, len: usize) -> BooleanBuffer {
    BooleanBuffer::new(Vec::from_iter(words.map(u64::to_le)).into(), 0, len)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_value_gets_its_own_bit() {
        for len in [0, 1, 63, 64, 65, 200] {
            let values = Vec::from_iter(0..len);
            let test = |value: u32| value.is_multiple_of(3) || value % 7 == 1;
            let expected = Vec::from_iter(values.iter().copied().map(test));
            assert_eq!(Vec::from_iter(&passing(&values, test)), expected);
        }
    }
}
