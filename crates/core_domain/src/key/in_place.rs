//! The bytes of a key. Nearly all keys are short, and lie in place: copying, comparing or dropping them follows no pointer,
//! and needs neither the allocator nor an atomic counter.

use bytes::Bytes;
use std::cmp::Ordering;
use std::hash::{Hash, Hasher};

/// Enough for an index entry with a timestamp, an integer and a UUID.
const IN_PLACE_MAX: usize = 46;

/// The bytes, zeros, and their number. Two of these compare as their bytes do.
type InPlace = [u8; IN_PLACE_MAX + 1];

/// Where the last of its three words begins. It overlaps the one before.
const LAST_WORD: usize = size_of::<InPlace>() - size_of::<u128>();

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
        word::<0>(own)
            .cmp(&word::<0>(other))
            .then_with(|| word::<16>(own).cmp(&word::<16>(other)))
            .then_with(|| word::<LAST_WORD>(own).cmp(&word::<LAST_WORD>(other)))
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
        match self {
            Self::InPlace(bytes) => {
                state.write_u128(word::<0>(bytes));
                state.write_u128(word::<16>(bytes));
                state.write_u128(word::<LAST_WORD>(bytes));
            }
            Self::Shared(bytes) => bytes[..].hash(state),
        }
    }
}

/// The offset is a constant, so that this is a plain load without a check of bounds.
#[inline(always)]
fn word<const AT: usize>(bytes: &InPlace) -> u128 {
    u128::from_be_bytes(*bytes[AT..].first_chunk().expect("the word lies within the array"))
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::hash::{BuildHasher, RandomState};

    #[test]
    fn keys_compare_as_their_bytes_wherever_they_lie() {
        let (mut all, hasher) = (vec![Vec::new()], RandomState::new());
        for len in
            [1, 8, 15, 16, 17, 31, 32, 33, IN_PLACE_MAX - 1, IN_PLACE_MAX, IN_PLACE_MAX + 1, 80]
        {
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
                assert_eq!(hasher.hash_one(&key) == hasher.hash_one(&other), a == b, "{a:?} {b:?}");
            }
        }
    }
}
