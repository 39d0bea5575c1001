//! The labels of enums, and the keys that order them.
//!
//! Rows and indexes store a label's key, so a rename or a new label rewrites nothing. A key is a fixed-point number:
//! four big-endian bytes with the sign bit flipped, then a fraction without trailing zeros. There is always another
//! key between two.

use num_bigint::BigUint;
use std::sync::Arc;

const WHOLE_BYTES: usize = 4;
const ZERO: u32 = 1 << 31;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EnumLabel {
    pub name: Arc<str>,
    pub key: Vec<u8>,
}

impl EnumLabel {
    /// A key above `lower` and below `upper`.
    pub fn key_between(lower: Option<&[u8]>, upper: Option<&[u8]>) -> Vec<u8> {
        let (lower, upper) = match (lower, upper) {
            (None, None) => return (ZERO + 1).to_be_bytes().into(),
            (Some(last), None) => return (whole(last) + 1).to_be_bytes().into(),
            (None, Some(first)) => return (whole(first) - 1).to_be_bytes().into(),
            (Some(lower), Some(upper)) => (lower, upper),
        };
        let length = lower.len().max(upper.len()) + 1;
        let number = |key: &[u8]| BigUint::from_bytes_be(key) << (8 * (length - key.len()));
        let middle = ((number(lower) + number(upper)) >> 1u8).to_bytes_be();
        let mut key = [vec![0; length - middle.len()], middle].concat();
        while key.len() > WHOLE_BYTES && key.last() == Some(&0) {
            key.pop();
        }
        key
    }

    /// The key as a number, for `pg_enum.enumsortorder`. Close keys can round to the same one.
    pub fn sort_order(key: &[u8]) -> f32 {
        let fraction = key.iter().skip(WHOLE_BYTES).rev();
        let fraction = fraction.fold(0.0, |rest, byte| (rest + f64::from(*byte)) / 256.0);
        (f64::from(whole(key)) - f64::from(ZERO) + fraction) as f32
    }
}

fn whole(key: &[u8]) -> u32 {
    key.first_chunk().map_or(ZERO, |bytes| u32::from_be_bytes(*bytes))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn there_is_always_a_key_between_two() {
        let mut keys = vec![EnumLabel::key_between(None, None)];
        for round in 0..2000 {
            let at = [0, 1, keys.len() - 1, keys.len(), round * 7 % keys.len()][round % 5];
            let lower = at.checked_sub(1).map(|at| keys[at].as_slice());
            let key = EnumLabel::key_between(lower, keys.get(at).map(Vec::as_slice));
            keys.insert(at, key);
        }
        assert!(keys.is_sorted_by(|a, b| a < b));
    }

    /// These bytes are on disks.
    #[test]
    fn keys_are_golden() {
        let first = EnumLabel::key_between(None, None);
        let second = EnumLabel::key_between(Some(&first), None);
        let middle = EnumLabel::key_between(Some(&first), Some(&second));
        assert_eq!(first, [0x80, 0, 0, 1]);
        assert_eq!(middle, [0x80, 0, 0, 1, 0x80]);
        assert_eq!([first, middle, second].map(|key| EnumLabel::sort_order(&key)), [1.0, 1.5, 2.0]);
    }
}
