//! An ordered map for keys that mostly arrive in ascending order, as the writes of a statement do.
//!
//! `BTreeMap` searches each node from its first key, so a key at the end is compared with every key on its path. Here it is
//! compared once and appended. Any other key costs two binary searches.

use crate::key::Key;
use std::ops::Bound;

/// An insertion moves up to so many entries.
const CHUNK_ENTRIES_MAX: usize = 64;

#[derive(Clone, Debug, Default)]
pub(crate) struct SortedMap<V> {
    /// No chunk is empty, and the keys ascend through all of them.
    chunks: Vec<Vec<(Key, V)>>,
    len: usize,
}

/// A chunk, and a position in it. Behind the last entry, the position is the length of the last chunk.
type Place = (usize, usize);

impl<V: Default> SortedMap<V> {
    pub fn len(&self) -> usize {
        self.len
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn get(&self, key: &Key) -> Option<&V> {
        let (chunk, at) = self.find(key).ok()?;
        Some(&self.chunks[chunk][at].1)
    }

    pub fn get_mut(&mut self, key: &Key) -> Option<&mut V> {
        let (chunk, at) = self.find(key).ok()?;
        Some(&mut self.chunks[chunk][at].1)
    }

    pub fn get_or_default(&mut self, key: Key) -> &mut V {
        let (chunk, at) = match self.find(&key) {
            Ok(place) => place,
            Err(place) => {
                let (chunk, at) = self.make_room(place);
                self.chunks[chunk].insert(at, (key, V::default()));
                self.len += 1;
                (chunk, at)
            }
        };
        &mut self.chunks[chunk][at].1
    }

    pub fn remove(&mut self, key: &Key) {
        let Ok((chunk, at)) = self.find(key) else { return };
        self.chunks[chunk].remove(at);
        self.len -= 1;
        if self.chunks[chunk].is_empty() {
            self.chunks.remove(chunk);
        }
    }

    pub fn iter(&self) -> impl Iterator<Item = &(Key, V)> {
        self.chunks.iter().flatten()
    }

    pub fn into_entries(self) -> impl Iterator<Item = (Key, V)> {
        self.chunks.into_iter().flatten()
    }

    /// The lowest key that is not below `key`.
    pub fn first_from(&self, key: &Key) -> Option<&Key> {
        let (Ok((chunk, at)) | Err((chunk, at))) = self.find(key);
        self.chunks.get(chunk)?.get(at).map(|(key, _)| key)
    }

    /// The entries from `start` to `end`, which must not be below it.
    pub fn range<'a>(
        &'a self,
        start: &Key,
        end: Bound<&Key>,
    ) -> impl DoubleEndedIterator<Item = &'a (Key, V)> + Clone + use<'a, V> {
        let (Ok(from) | Err(from)) = self.find(start);
        let to = match end.map(|end| self.find(end)) {
            Bound::Included(Ok((chunk, at))) => (chunk, at + 1),
            Bound::Included(Err(place)) | Bound::Excluded(Ok(place) | Err(place)) => place,
            Bound::Unbounded => self.end(),
        };
        (from.0..self.chunks.len().min(to.0 + 1)).flat_map(move |number| {
            let chunk = &self.chunks[number];
            let first = if number == from.0 { from.1 } else { 0 };
            &chunk[first..if number == to.0 { to.1 } else { chunk.len() }]
        })
    }

    fn end(&self) -> Place {
        (self.chunks.len().saturating_sub(1), self.chunks.last().map_or(0, Vec::len))
    }

    /// Where the entry of `key` is, or would be.
    fn find(&self, key: &Key) -> Result<Place, Place> {
        let is_below = |chunk: &Vec<(Key, V)>| chunk.last().is_some_and(|(last, _)| last < key);
        if self.chunks.last().is_none_or(is_below) {
            return Err(self.end());
        }
        let chunk = self.chunks[..self.chunks.len() - 1].partition_point(is_below);
        let found = self.chunks[chunk].binary_search_by(|(own, _)| own.cmp(key));
        found.map(|at| (chunk, at)).map_err(|at| (chunk, at))
    }

    /// Returns the place, in a chunk with room, for a new entry that belongs at the given one.
    fn make_room(&mut self, (chunk, at): Place) -> Place {
        let has_room = |chunk: &Vec<(Key, V)>| chunk.len() < CHUNK_ENTRIES_MAX;
        if self.chunks.is_empty() {
            self.chunks.push(Vec::new());
        }
        // The keys of one index ascend below those of the next. Appending moves no entry.
        if at == 0 && chunk > 0 && has_room(&self.chunks[chunk - 1]) {
            return (chunk - 1, self.chunks[chunk - 1].len());
        }
        if has_room(&self.chunks[chunk]) {
            return (chunk, at);
        }
        let kept = if at == CHUNK_ENTRIES_MAX { at } else { CHUNK_ENTRIES_MAX / 2 };
        let mut upper = Vec::with_capacity(CHUNK_ENTRIES_MAX);
        upper.extend(self.chunks[chunk].drain(kept..));
        self.chunks.insert(chunk + 1, upper);
        if at < kept { (chunk, at) } else { (chunk + 1, at - kept) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::collections::BTreeMap;

    fn key(number: u32) -> Key {
        Key::from(&number.to_be_bytes()[..])
    }

    #[test]
    fn it_answers_as_a_tree_does_for_any_order_of_keys() {
        let orders: [fn(u32) -> u32; 4] =
            [|n| n, |n| 999 - n, |n| n % 3 * 334 + n / 3, |n| n * 617 % 701];
        for order in orders {
            let (mut map, mut tree) = (SortedMap::<u32>::default(), BTreeMap::<Key, u32>::new());
            for step in 0..2000_u32 {
                let (own, other) = (key(order(step % 1000)), key(step * 37 % 1010));
                if step < 1000 {
                    *map.get_or_default(own.clone()) += step;
                    *tree.entry(own.clone()).or_default() += step;
                } else {
                    map.remove(&own);
                    tree.remove(&own);
                }
                assert_eq!((map.len(), map.get(&other)), (tree.len(), tree.get(&other)));
                assert_eq!(map.first_from(&other), tree.range(&other..).next().map(|own| own.0));
                let (start, end) = (std::cmp::min(&own, &other), std::cmp::max(&own, &other));
                for end in [Bound::Included(end), Bound::Excluded(end), Bound::Unbounded] {
                    let found = map.range(start, end).map(|(key, value)| (key, value));
                    assert!(found.eq(tree.range::<Key, _>((Bound::Included(start), end))));
                }
            }
            assert!(map.is_empty() && map.chunks.is_empty());
        }
    }
}
