//! Turns vectors into the points that the tree works with.
//!
//! A vector is padded with zeros and rotated. That keeps its distances, and spreads it evenly over the coordinates, which codes
//! need. One with too many dimensions is first folded by feature hashing, which keeps distances only roughly.
//!
//! Stored centroids and codes depend on this mapping, so it must never change.

use crate::kernels::{WORD, butterfly, hadamard};
use std::f32::consts::FRAC_1_SQRT_2;
use std::sync::Arc;

const DIMENSIONS_MAX: usize = 4096;
const FOLDED_DIMENSIONS: usize = 1024;
const ROUNDS: usize = 4;
/// Sums of squares stay finite below this.
const COORDINATE_MAX: f32 = 1e15;

pub type Point = Arc<[f32]>;

pub struct Space {
    /// Plus or minus one for each coordinate, in each round of the rotation.
    signs: Vec<f32>,
    is_folded: bool,
}

impl Space {
    /// For vectors of so many dimensions.
    pub fn new(dimensions: usize) -> Self {
        let is_folded = dimensions > DIMENSIONS_MAX;
        let width =
            if is_folded { FOLDED_DIMENSIONS } else { dimensions.max(1).next_multiple_of(WORD) };
        Self { signs: (0..ROUNDS * width).map(|at| sign(hash(at))).collect(), is_folded }
    }

    /// The number of a point's coordinates.
    pub fn width(&self) -> usize {
        self.signs.len() / ROUNDS
    }

    /// Whether points have the Euclidean distances and inner products of their vectors.
    pub fn is_exact(&self) -> bool {
        !self.is_folded
    }

    /// The point of `scale` times a vector. A sparse vector has the `positions` of its values.
    pub fn point(&self, values: &[f32], positions: Option<&[u32]>, scale: f64) -> Point {
        let width = self.width();
        let mut point = vec![0.0; width];
        let scaled = values.iter().map(|value| {
            ((f64::from(*value) * scale) as f32).clamp(-COORDINATE_MAX, COORDINATE_MAX)
        });
        if positions.is_none() && !self.is_folded {
            point.iter_mut().zip(scaled).for_each(|(to, from)| *to = from);
        } else {
            for (at, value) in scaled.enumerate() {
                let position = positions.map_or(at, |all| all[at] as usize);
                match self.is_folded.then(|| hash(position)) {
                    Some(hash) => point[hash as usize % width] += sign(hash) * value,
                    None => point[position % width] += value,
                }
            }
        }
        self.rotate(&mut point);
        point.into()
    }

    /// The transform takes a power of two, so rounds apply it to the start and to the end in turns, and mix the two.
    fn rotate(&self, point: &mut [f32]) {
        let (width, block) = (point.len(), 1 << point.len().ilog2());
        for (round, signs) in self.signs.chunks(width).enumerate() {
            point.iter_mut().zip(signs).for_each(|(value, sign)| *value *= sign);
            hadamard(&mut point[round % 2 * (width - block)..][..block]);
            if block < width {
                butterfly(point, FRAC_1_SQRT_2);
            }
        }
    }
}

/// SplitMix64.
fn hash(number: usize) -> u64 {
    let state = (number as u64 + 1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    let state = (state ^ state >> 30).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    let state = (state ^ state >> 27).wrapping_mul(0x94d0_49bb_1331_11eb);
    state ^ state >> 31
}

fn sign(hash: u64) -> f32 {
    if hash >> 63 == 0 { 1.0 } else { -1.0 }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Measure {
    SquaredDistance,
    /// Negated, so that less is nearer.
    InnerProduct,
}
