//! The members of one partition, each with a code: the signs of its point minus the centroid.
//!
//! ```text
//! level (u8), words in a code (u16), members (u16)
//! the codes, in blocks of eight with their words (u64) interleaved
//! for each member: its squared distance from the centroid, its scale, its squared length (f32 each)
//! for each member: where its key ends (u32)
//! the keys
//! ```

use crate::kernels::{self, BLOCK, WORD, dot, squared_distance};
use crate::{Damaged, Measure};
use bytes::{Buf, BufMut, Bytes};
use std::ops::Range;

#[derive(Clone, Default)]
pub(crate) struct List {
    pub level: u8,
    words: usize,
    codes: Vec<[u64; BLOCK]>,
    /// The scale turns an inner product with the signs into an unbiased estimate of that with the point minus the centroid.
    factors: Vec<[f32; 3]>,
    ends: Vec<u32>,
    keys: Vec<u8>,
}

impl List {
    pub fn new(level: u8, width: usize) -> Self {
        Self { level, words: width / WORD, ..Self::default() }
    }

    pub fn len(&self) -> usize {
        self.ends.len()
    }

    pub fn width(&self) -> usize {
        self.words * WORD
    }

    pub fn bytes(&self) -> usize {
        size_of::<Self>()
            + size_of_val(&*self.codes)
            + size_of_val(&*self.factors)
            + size_of_val(&*self.ends)
            + self.keys.len()
    }

    pub fn member(&self, at: usize) -> &[u8] {
        &self.keys[self.key_range(at)]
    }

    pub fn members(&self) -> Vec<Vec<u8>> {
        (0..self.len()).map(|at| self.member(at).to_vec()).collect()
    }

    /// The members of a partition that is not a leaf.
    pub fn children(&self) -> impl Iterator<Item = PartitionId> {
        self.keys.as_chunks().0.iter().copied().map(PartitionId::from_be_bytes)
    }

    /// A member's squared distance from the centroid.
    pub fn offset(&self, at: usize) -> f32 {
        self.factors[at][0]
    }

    pub fn push(&mut self, member: &[u8], point: &[f32], centroid: &[f32]) {
        let (start, slot) = (self.len() / BLOCK * self.words, self.len() % BLOCK);
        self.codes.resize(start + self.words, [0; BLOCK]);
        let absolute_sum = kernels::encode(point, centroid, &mut self.codes[start..], slot);
        let offset = squared_distance(point, centroid);
        self.factors.push([
            offset,
            offset / absolute_sum.max(f32::MIN_POSITIVE),
            dot(point, point),
        ]);
        self.keys.extend_from_slice(member);
        self.ends.push(self.keys.len() as u32);
    }

    pub fn remove(&mut self, member: &[u8]) -> Result<(), Damaged> {
        let at = (0..self.len()).find(|at| self.member(*at) == member).ok_or(Damaged)?;
        self.keys.drain(self.key_range(at));
        for (to, from) in (at..).zip(at + 1..self.len()) {
            for word in 0..self.words {
                self.codes[to / BLOCK * self.words + word][to % BLOCK] =
                    self.codes[from / BLOCK * self.words + word][from % BLOCK];
            }
        }
        self.codes.truncate((self.len() - 1).div_ceil(BLOCK) * self.words);
        self.factors.remove(at);
        self.ends.remove(at);
        self.ends[at..].iter_mut().for_each(|end| *end -= member.len() as u32);
        Ok(())
    }

    /// For each member: its estimated distance from `query`, less `margin` standard errors (RaBitQ, theorem 3.2).
    pub fn lower_bounds(
        &self,
        query: &[f32],
        centroid: &[f32],
        measure: Measure,
        margin: f32,
    ) -> Vec<f32> {
        let mut bounds = kernels::signed_sums(&self.codes, &kernels::residual(query, centroid));
        bounds.truncate(self.len());
        let (own_offset, width) = (squared_distance(query, centroid), self.width() as f32);
        let spread = margin * (own_offset / (width - 1.0)).sqrt();
        for (bound, [offset, scale, _]) in bounds.iter_mut().zip(&self.factors) {
            let error = spread * (scale * scale * width - offset).abs().sqrt();
            *bound = own_offset + offset - 2.0 * (scale * *bound + error);
        }
        if measure == Measure::InnerProduct {
            let own_square = dot(query, query);
            for (bound, [.., square]) in bounds.iter_mut().zip(&self.factors) {
                *bound = (*bound - square - own_square) / 2.0;
            }
        }
        bounds
    }

    pub fn encode(&self) -> Bytes {
        let mut out = Vec::with_capacity(self.bytes());
        out.put_u8(self.level);
        out.put_u16_le(self.words as u16);
        out.put_u16_le(self.len() as u16);
        out.extend(self.codes.as_flattened().iter().flat_map(|word| word.to_le_bytes()));
        out.extend(self.factors.as_flattened().iter().flat_map(|factor| factor.to_le_bytes()));
        out.extend(self.ends.iter().flat_map(|end| end.to_le_bytes()));
        out.extend_from_slice(&self.keys);
        out.into()
    }

    pub fn decode(mut value: &[u8]) -> Result<Self, Damaged> {
        let level = value.try_get_u8()?;
        let [words, count] = [value.try_get_u16_le()?, value.try_get_u16_le()?].map(usize::from);
        let codes = numbers(&mut value, count.next_multiple_of(BLOCK) * words, u64::from_le_bytes)?
            .as_chunks()
            .0
            .to_vec();
        let factors = numbers(&mut value, count * 3, f32::from_le_bytes)?.as_chunks().0.to_vec();
        let ends = numbers(&mut value, count, u32::from_le_bytes)?;
        if !ends.is_sorted() || ends.last().map_or(0, |end| *end as usize) != value.len() {
            return Err(Damaged);
        }
        Ok(Self { level, words, codes, factors, ends, keys: value.to_vec() })
    }

    fn key_range(&self, at: usize) -> Range<usize> {
        at.checked_sub(1).map_or(0, |before| self.ends[before] as usize)..self.ends[at] as usize
    }
}

fn numbers<T, const N: usize>(
    value: &mut &[u8],
    count: usize,
    decode: impl Fn([u8; N]) -> T,
) -> Result<Vec<T>, Damaged> {
    Ok(value
        .split_off(..count * N)
        .ok_or(Damaged)?
        .as_chunks()
        .0
        .iter()
        .copied()
        .map(decode)
        .collect())
}

pub(crate) type PartitionId = u64;
