//! Distances between vectors, in single precision.
//!
//! Terms are added in the same order with every instruction set, and without fused multiplication. So all nodes compute the same
//! result, which indexes on expressions rely on.

use super::{Vector, VectorType};
use crate::Result;
use multiversion::multiversion;

/// Independent sums, which fill four AVX registers.
const LANES: usize = 32;

/// Each fails with 22000 if the two have different numbers of dimensions.
impl Vector {
    pub fn squared_l2_distance(&self, other: &Self) -> Result<f64> {
        self.sum_over(other, |a, b| (a - b) * (a - b))
    }

    pub fn l1_distance(&self, other: &Self) -> Result<f64> {
        self.sum_over(other, |a, b| (a - b).abs())
    }

    pub fn inner_product(&self, other: &Self) -> Result<f64> {
        self.sum_over(other, |a, b| a * b)
    }

    /// NaN if either is zero.
    pub fn cosine_distance(&self, other: &Self) -> Result<f64> {
        let lengths = (self.inner_product(self)? * other.inner_product(other)?).sqrt();
        Ok(1.0 - (self.inner_product(other)? / lengths).clamp(-1.0, 1.0))
    }

    /// `term` of two zeros must be zero.
    fn sum_over(&self, other: &Self, term: impl Fn(f32, f32) -> f32) -> Result<f64> {
        self.check_pair(other)?;
        Ok(f64::from(match self.ty {
            VectorType::Sparse => sparse_sum(self, other, term),
            VectorType::Single | VectorType::Half => dense_sum(&self.values, &other.values, term),
        }))
    }
}

#[allow(unsafe_code)]
#[multiversion(targets("x86_64+avx2"))]
fn dense_sum<F: Fn(f32, f32) -> f32>(a: &[f32], b: &[f32], term: F) -> f32 {
    let ((a, a_rest), (b, b_rest)) = (a.as_chunks::<LANES>(), b.as_chunks::<LANES>());
    let mut sums = [0.0; LANES];
    for (a, b) in a.iter().zip(b) {
        for lane in 0..LANES {
            sums[lane] += term(a[lane], b[lane]);
        }
    }
    a_rest.iter().zip(b_rest).fold(sums.iter().sum(), |sum, (a, b)| sum + term(*a, *b))
}

fn sparse_sum(a: &Vector, b: &Vector, term: impl Fn(f32, f32) -> f32) -> f32 {
    let (mut both, mut sum) = ([a, b].map(|vector| vector.entries().peekable()), 0.0);
    while let Some(position) = both.iter_mut().filter_map(|entries| Some(entries.peek()?.0)).min() {
        let [a, b] = both.each_mut().map(|entries| {
            entries.next_if(|(at, _)| *at == position).map_or(0.0, |(_, value)| value)
        });
        sum += term(a, b);
    }
    sum
}
