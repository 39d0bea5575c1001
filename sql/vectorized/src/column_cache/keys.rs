//! The keys of a segment, without the prefix that they share.

use core_domain::PackedRows;
use core_domain::scan::partition_point;

pub(super) struct Keys {
    prefix: Box<[u8]>,
    suffixes: Box<[u8]>,
    ends: Ends,
    len: usize,
}

enum Ends {
    /// All suffixes have this length.
    Fixed(usize),
    Listed(Box<[u32]>),
}

impl Keys {
    /// The keys of `rows`, which ascend.
    pub fn new(rows: &PackedRows) -> Self {
        let len = rows.len();
        let [first, last] = match len {
            0 => [&[][..]; 2],
            _ => [rows.get(0).0, rows.get(len - 1).0],
        };
        let shared = first.iter().zip(last).take_while(|(a, b)| a == b).count();
        let mut suffixes = Vec::with_capacity(rows.bytes() - len * shared);
        let mut ends = Vec::with_capacity(len);
        for key in rows.keys() {
            suffixes.extend_from_slice(&key[shared..]);
            ends.push(suffixes.len() as u32);
        }
        let ends = match rows.keys().all(|key| key.len() == first.len()) {
            true => Ends::Fixed(first.len() - shared),
            false => Ends::Listed(ends.into()),
        };
        Self { prefix: first[..shared].into(), suffixes: suffixes.into(), ends, len }
    }

    pub fn len(&self) -> usize {
        self.len
    }

    /// How many keys lie below `key`.
    pub fn position(&self, key: &[u8]) -> usize {
        match key.strip_prefix(&*self.prefix) {
            Some(suffix) => partition_point(self.len, |row| self.suffix(row) < suffix),
            None if key < &*self.prefix => 0,
            None => self.len,
        }
    }

    /// Whether it has `key` at `row`, which may be its length.
    pub fn is_at(&self, row: usize, key: &[u8]) -> bool {
        row < self.len && key.strip_prefix(&*self.prefix) == Some(self.suffix(row))
    }

    /// Sets `key` to the key of `row`.
    pub fn read(&self, row: usize, key: &mut Vec<u8>) {
        key.clear();
        key.extend_from_slice(&self.prefix);
        key.extend_from_slice(self.suffix(row));
    }

    pub fn bytes(&self) -> usize {
        let ends = match &self.ends {
            Ends::Fixed(_) => 0,
            Ends::Listed(ends) => size_of_val(&**ends),
        };
        self.prefix.len() + self.suffixes.len() + ends
    }

    fn suffix(&self, row: usize) -> &[u8] {
        match &self.ends {
            Ends::Fixed(length) => &self.suffixes[row * length..][..*length],
            Ends::Listed(ends) => {
                let start = row.checked_sub(1).map_or(0, |before| ends[before]);
                &self.suffixes[start as usize..ends[row] as usize]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_counts_the_lower_keys() {
        let lists: [&[&str]; 4] = [&[], &["abc"], &["abc", "abe", "abx"], &["ab", "abcd", "abd"]];
        for list in lists {
            let keys = Keys::new(&list.iter().map(|key| (key, "")).collect());
            for key in ["", "a", "aa", "ab", "abc", "abcd", "abcde", "abd", "abx", "aby", "b"] {
                let lower = list.iter().filter(|own| **own < key).count();
                assert_eq!(keys.position(key.as_bytes()), lower, "{key} in {list:?}");
                assert_eq!(keys.is_at(lower, key.as_bytes()), list.contains(&key));
            }
        }
    }
}
