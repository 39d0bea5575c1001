//! The inner loops. Each is compiled for several instruction sets, of which the processor's best is chosen at run time.
//!
//! All slices of coordinates have a multiple of 64 elements. Integer arithmetic wraps, because overflow checks prevent vectorization.

// A call of a function with `target_feature` is unsafe, also within `multiversion`.
#![allow(unsafe_code)]

use multiversion::multiversion;

/// Coordinates in one word of a code.
pub(crate) const WORD: usize = 64;
/// Codes that are compared at once. A block has the first word of each, then the second word of each, and so on.
pub(crate) const BLOCK: usize = 8;
/// Bits for each coordinate of a query. RaBitQ, section 3.3.1, finds that more gain nothing.
const PLANES: usize = 4;
const STEPS: f32 = 15.0;
const LANES: usize = 32;

/// A query minus a centroid, rounded. Each coordinate is `step * (±1 ±2 ±4 ±8)`, and each plane has one of the signs.
pub(crate) struct Residual {
    planes: Vec<[u64; PLANES]>,
    step: f32,
}

#[multiversion(targets("x86_64+avx2"))]
pub(crate) fn squared_distance(a: &[f32], b: &[f32]) -> f32 {
    sum(a, b, |a, b| (a - b) * (a - b))
}

#[multiversion(targets("x86_64+avx2"))]
pub(crate) fn dot(a: &[f32], b: &[f32]) -> f32 {
    sum(a, b, |a, b| a * b)
}

#[multiversion(targets("x86_64+avx2"))]
pub(crate) fn add(sum: &mut [f32], term: &[f32]) {
    sum.iter_mut().zip(term).for_each(|(sum, term)| *sum += term);
}

/// Makes the signs of `point - centroid` code number `slot` of `block`. Returns the sum of its absolute values.
#[multiversion(targets("x86_64+avx2"))]
pub(crate) fn encode(
    point: &[f32],
    centroid: &[f32],
    block: &mut [[u64; BLOCK]],
    slot: usize,
) -> f32 {
    for ((a, b), words) in
        point.as_chunks::<WORD>().0.iter().zip(centroid.as_chunks::<WORD>().0).zip(block)
    {
        let mut signs = [0; WORD];
        for at in 0..WORD {
            signs[at] = u8::from(a[at] > b[at]);
        }
        words[slot] = plane(&signs, 0);
    }
    sum(point, centroid, |a, b| (a - b).abs())
}

#[multiversion(targets("x86_64+avx2"))]
pub(crate) fn residual(query: &[f32], centroid: &[f32]) -> Residual {
    /// Adding it rounds a small number, and leaves that in the lowest bits.
    const ROUNDER: f32 = (3 << 22) as f32;
    let mut largest = 0;
    for (a, b) in query.iter().zip(centroid) {
        largest = largest.max((a - b).abs().to_bits());
    }
    let step = (f32::from_bits(largest) / STEPS).max(f32::MIN_POSITIVE);
    let (scale, mut planes) = (0.5 / step, Vec::with_capacity(query.len() / WORD));
    for (a, b) in query.as_chunks::<WORD>().0.iter().zip(centroid.as_chunks::<WORD>().0) {
        let mut levels = [0; WORD];
        for at in 0..WORD {
            levels[at] = ((a[at] - b[at]) * scale + STEPS / 2.0 + ROUNDER).to_bits() as u8;
        }
        planes.push([plane(&levels, 0), plane(&levels, 1), plane(&levels, 2), plane(&levels, 3)]);
    }
    Residual { planes, step }
}

/// For each code in `blocks`: the inner product of its signs with `residual`.
pub(crate) fn signed_sums(blocks: &[[u64; BLOCK]], residual: &Residual) -> Vec<f32> {
    let words = residual.planes.len();
    let most = STEPS * (words * WORD) as f32;
    let mut sums = Vec::with_capacity(blocks.len() / words * BLOCK);
    for block in blocks.chunks_exact(words) {
        sums.extend(
            differing(block, &residual.planes)
                .map(|count| residual.step * (most - 2.0 * count as f32)),
        );
    }
    sums
}

/// For each code: its Hamming distances from the planes, weighted with 1, 2, 4 and 8.
fn differing(block: &[[u64; BLOCK]], planes: &[[u64; PLANES]]) -> [i32; BLOCK] {
    #[cfg(target_arch = "x86_64")]
    if is_x86_feature_detected!("avx2") {
        // SAFETY: the processor has AVX2.
        return unsafe { differing_by_avx2(block, planes) };
    }
    differing_portably(block, planes)
}

fn differing_portably(block: &[[u64; BLOCK]], planes: &[[u64; PLANES]]) -> [i32; BLOCK] {
    let mut counts = [0_i32; BLOCK];
    for (codes, planes) in block.iter().zip(planes) {
        for (weight, plane) in planes.iter().enumerate() {
            counts = std::array::from_fn(|at| {
                counts[at].wrapping_add(((codes[at] ^ plane).count_ones() << weight) as i32)
            });
        }
    }
    counts
}

/// Looks the weighted count of each half byte up in a register. The compiler would count one word at a time.
#[cfg(target_arch = "x86_64")]
#[target_feature(enable = "avx2")]
fn differing_by_avx2(block: &[[u64; BLOCK]], planes: &[[u64; PLANES]]) -> [i32; BLOCK] {
    use std::arch::x86_64::*;
    /// Byte `n` has the number of ones in `n`.
    const ONES: [i64; 2] = [0x0302_0201_0201_0100, 0x0403_0302_0302_0201];
    let (zero, mask) = (_mm256_setzero_si256(), _mm256_set1_epi8(0x0f));
    let halves = |bytes| {
        [_mm256_and_si256(bytes, mask), _mm256_and_si256(_mm256_srli_epi16::<4>(bytes), mask)]
    };
    let mut counts = [zero; 2];
    for (codes, planes) in block.iter().zip(planes) {
        for (count, [a, b, c, d]) in counts.iter_mut().zip(codes.as_chunks().0) {
            let codes = halves(_mm256_setr_epi64x(*a as i64, *b as i64, *c as i64, *d as i64));
            let (mut table, mut bytes) =
                (_mm256_setr_epi64x(ONES[0], ONES[1], ONES[0], ONES[1]), zero);
            for plane in planes {
                let plane = halves(_mm256_set1_epi64x(*plane as i64));
                for half in 0..2 {
                    bytes = _mm256_add_epi8(
                        bytes,
                        _mm256_shuffle_epi8(table, _mm256_xor_si256(codes[half], plane[half])),
                    );
                }
                table = _mm256_add_epi8(table, table);
            }
            *count = _mm256_add_epi64(*count, _mm256_sad_epu8(bytes, zero));
        }
    }
    // SAFETY: both types are 64 bytes of plain integers.
    unsafe { std::mem::transmute::<[__m256i; 2], [i64; BLOCK]>(counts) }.map(|count| count as i32)
}

/// The orthonormal Walsh-Hadamard transform. The length is a power of two.
#[multiversion(targets("x86_64+avx2"))]
pub(crate) fn hadamard(values: &mut [f32]) {
    let scale = (values.len() as f32).sqrt().recip();
    for block in values.as_chunks_mut::<8>().0 {
        *block = small_butterflies::<4>(small_butterflies::<2>(small_butterflies::<1>(*block)))
            .map(|value| value * scale);
    }
    for level in 4..=values.len().ilog2() {
        for block in values.chunks_exact_mut(1 << level) {
            butterfly(block, 1.0);
        }
    }
}

#[inline(always)]
fn small_butterflies<const HALF: usize>(old: [f32; 8]) -> [f32; 8] {
    std::array::from_fn(|at| old[at ^ HALF] + old[at] * if at & HALF == 0 { 1.0 } else { -1.0 })
}

/// Replaces the two halves by their sum and their difference.
#[inline(always)]
pub(crate) fn butterfly(values: &mut [f32], scale: f32) {
    let (low, high) = values.split_at_mut(values.len() / 2);
    for (low, high) in low.as_chunks_mut::<8>().0.iter_mut().zip(high.as_chunks_mut::<8>().0) {
        let (a, b) = (*low, *high);
        *low = std::array::from_fn(|at| (a[at] + b[at]) * scale);
        *high = std::array::from_fn(|at| (a[at] - b[at]) * scale);
    }
}

/// Bit number `bit` of each byte. That of byte `8 * i + j` becomes bit `8 * j + i`.
#[inline(always)]
fn plane(bytes: &[u8; WORD], bit: u32) -> u64 {
    const LOWEST_BITS: u64 = u64::from_le_bytes([1; 8]);
    let groups = bytes.as_chunks::<8>().0;
    (0..8).fold(0, |word, at| word | (u64::from_le_bytes(groups[at]) >> bit & LOWEST_BITS) << at)
}

#[inline(always)]
fn sum(a: &[f32], b: &[f32], term: impl Fn(f32, f32) -> f32) -> f32 {
    let mut sums = [0.0; LANES];
    for (a, b) in a.as_chunks::<LANES>().0.iter().zip(b.as_chunks::<LANES>().0) {
        for lane in 0..LANES {
            sums[lane] += term(a[lane], b[lane]);
        }
    }
    let parts = sums.as_chunks::<8>().0;
    let parts: [f32; 8] =
        std::array::from_fn(|at| parts[0][at] + parts[1][at] + parts[2][at] + parts[3][at]);
    // Keeps the additions above in vector registers.
    std::hint::black_box(parts).iter().sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_processors_count_alike() {
        let (block, planes): ([_; 7], [_; 7]) = rand::random();
        assert_eq!(differing(&block, &planes), differing_portably(&block, &planes));
        assert_eq!(differing(&[[0; BLOCK]; 64], &[[u64::MAX; PLANES]; 64]), [15 * 4096; BLOCK]);
    }
}
