//! The bytes of a key. Nearly all keys are short, and lie in place: copying, comparing or dropping them follows no pointer,
//! and needs neither the allocator nor an atomic counter.

use bytes::Bytes;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// Enough for an index entry with a timestamp, an integer and a UUID.
const IN_PLACE_MAX: usize = 46;

/// The bytes, zeros, and their number. Two of these compare as their bytes do.
type InPlace = [u8; IN_PLACE_MAX + 1];

/// Only what does not fit in place is `Shared`.
#[derive(Clone, PartialEq, Eq)]
pub(super) enum KeyBytes {
    InPlace(InPlace),
    Shared(Bytes),
}

impl KeyBytes {
    pub const EMPTY: Self = Self::InPlace([0; IN_PLACE_MAX + 1]);

    #[inline]
    pub fn concat<const N: usize>(parts: [&[u8]; N]) -> Self {
        if parts.iter().map(|part| part.len()).sum::<usize>() > IN_PLACE_MAX {
            return Self::Shared(parts.concat().into());
        }
        let (mut bytes, mut len) = ([0; IN_PLACE_MAX + 1], 0);
        for part in parts {
            bytes[len..len + part.len()].copy_from_slice(part);
            len += part.len();
        }
        bytes[IN_PLACE_MAX] = len as u8;
        Self::InPlace(bytes)
    }

    /// Long `bytes` are not copied.
    #[inline]
    pub fn of(bytes: impl AsRef<[u8]> + Into<Bytes>) -> Self {
        match bytes.as_ref() {
            short if short.len() <= IN_PLACE_MAX => Self::concat([short]),
            _ => Self::Shared(bytes.into()),
        }
    }

    #[inline]
    pub fn as_slice(&self) -> &[u8] {
        match self {
            Self::InPlace(bytes) => &bytes[..usize::from(bytes[IN_PLACE_MAX]).min(IN_PLACE_MAX)],
            Self::Shared(bytes) => bytes,
        }
    }
}

impl Ord for KeyBytes {
    #[inline]
    fn cmp(&self, other: &Self) -> Ordering {
        let (Self::InPlace(own), Self::InPlace(other)) = (self, other) else {
            return self.as_slice().cmp(other.as_slice());
        };
        // The last word overlaps the one before.
        for at in [0, 8, 16, 24, 32, size_of::<InPlace>() - 8] {
            let word = |bytes: &InPlace| u64::from_be_bytes(std::array::from_fn(|n| bytes[at + n]));
            if word(own) != word(other) {
                return word(own).cmp(&word(other));
            }
        }
        Ordering::Equal
    }
}

impl PartialOrd for KeyBytes {
    #[inline]
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl Hash for KeyBytes {
    #[inline]
    fn hash<H: Hasher>(&self, state: &mut H) {
        self.as_slice().hash(state);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_compare_as_their_bytes_wherever_they_lie() {
        let mut all = vec![Vec::new()];
        for len in [1, 7, 8, 9, 39, 40, 41, IN_PLACE_MAX - 1, IN_PLACE_MAX, IN_PLACE_MAX + 1, 80] {
            for (filling, last) in [(0, 0), (0, 1), (0, 255), (255, 0), (255, 255)] {
                all.push([vec![filling; len - 1], vec![last]].concat());
            }
        }
        for a in &all {
            let (head, tail) = a.split_at(a.len() / 2);
            let key = KeyBytes::concat([head, tail]);
            assert_eq!(key.as_slice(), a);
            for b in &all {
                let other = KeyBytes::of(b.clone());
                assert_eq!((key.cmp(&other), key == other), (a.cmp(b), a == b), "{a:?} {b:?}");
            }
        }
    }
}
