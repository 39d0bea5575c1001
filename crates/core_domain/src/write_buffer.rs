//! The writes of a running transaction, before anybody else sees them.
//!
//! Pure state: a transaction keeps one, merges it into what it reads, and takes from it what it commits.
//!
//! ```text
//! put a=1   savepoint s   put a=2   delete b      get a → 2      rollback_to s      get a → 1
//! ```
//!
//! What it does not do: locks, limits, order of commit.

use crate::id::TableId;
use crate::key::{Key, Span, TABLE_KEY_HEADER, Value};
use crate::kv::{SavepointId, ScanOptions, ScanPage};
use crate::scan::SpansPage;
use crate::sorted_map::SortedMap;
use smallvec::SmallVec;
use std::cmp::Ordering;
use std::collections::BTreeMap;
use std::ops::Bound;

/// So many indexes may take turns among the keys that pass by, and still cost little for each key.
const INTERLEAVED_INDEXES_MAX: usize = 16;

/// One buffered write: `None` deletes.
pub type BufferedWrite = Option<Value>;

#[derive(Clone, Debug, Default)]
pub struct WriteBuffer {
    /// Each key's writes, oldest first: only the last counts, the others serve `rollback_to`.
    writes: SortedMap<SmallVec<(u64, BufferedWrite), 1>>,
    /// Keys in the order of their writes, for undoing.
    history: Vec<(u64, Key)>,
    sequence: u64,
    /// Writes above it may be overwritten in place.
    last_savepoint: u64,
    bytes: u64,
    /// Keys that are watched, and the place of their last write that has been taken out; zero: none.
    watched: BTreeMap<Key, u64>,
    /// What has been taken out or has gone past, by table and index.
    gone: BTreeMap<(Option<TableId>, Option<u32>), Gone>,
}

/// Writes that are no longer known one by one.
#[derive(Clone, Debug)]
struct Gone {
    first: Key,
    last: Key,
    /// The place of the latest.
    place: u64,
}

impl WriteBuffer {
    pub fn put(&mut self, key: Key, value: Value) {
        self.push(key, Some(value));
    }

    pub fn delete(&mut self, key: Key) {
        self.push(key, None);
    }

    fn push(&mut self, key: Key, write: BufferedWrite) {
        self.sequence += 1;
        self.bytes += size(&key, &write);
        let stack = self.writes.get_or_default(key.clone());
        if let Some((sequence, last)) = stack.last_mut()
            && *sequence > self.last_savepoint
        {
            self.bytes -= size(&key, last);
            (*sequence, *last) = (self.sequence, write);
            return;
        }
        stack.push((self.sequence, write));
        self.history.push((self.sequence, key));
    }

    /// `None`: not written by this transaction. `Some(None)`: deleted by it.
    pub fn get(&self, key: &Key) -> Option<&BufferedWrite> {
        self.writes.get(key).and_then(|stack| stack.last()).map(|(_, write)| write)
    }

    /// The same up to `mark`, which is a savepoint's or later than all writes.
    pub fn get_until(&self, key: &Key, mark: u64) -> Option<&BufferedWrite> {
        last_until(self.writes.get(key)?, mark)
    }

    /// Whether anything between the two keys was written, or they themselves.
    pub fn touches(&self, first: &Key, last: &Key) -> bool {
        self.writes.range(first, Bound::Included(last)).next().is_some()
    }

    /// A number of its own, also when nothing was written since the last one: locks are told apart
    /// by it, too.
    pub fn savepoint(&mut self) -> SavepointId {
        self.sequence += 1;
        self.last_savepoint = self.sequence;
        SavepointId(self.sequence)
    }

    /// The savepoint that was made or returned to last; `None` if there is none.
    pub fn last_savepoint(&self) -> Option<SavepointId> {
        (self.last_savepoint > 0).then_some(SavepointId(self.last_savepoint))
    }

    /// Undoes every write since `savepoint`, which stays.
    pub fn rollback_to(&mut self, savepoint: SavepointId) {
        while let Some((_, key)) = self.history.pop_if(|(sequence, _)| *sequence > savepoint.0) {
            let stack = self.writes.get_mut(&key).expect("history names written keys");
            if let Some((_, write)) = stack.pop() {
                self.bytes -= size(&key, &write);
            }
            if stack.is_empty() {
                self.writes.remove(&key);
            }
        }
        self.last_savepoint = savepoint.0;
    }

    /// What a commit writes, in key order.
    pub fn iter(&self) -> impl Iterator<Item = (&Key, &BufferedWrite)> {
        self.writes.iter().filter_map(|(key, stack)| Some((key, &stack.last()?.1)))
    }

    /// As [`iter`](Self::iter), without copies.
    pub fn into_writes(self) -> impl Iterator<Item = (Key, BufferedWrite)> {
        self.writes.into_entries().filter_map(|(key, mut stack)| Some((key, stack.pop()?.1)))
    }

    /// Takes the writes out, in key order; savepoints keep their places.
    pub fn take_writes(&mut self) -> impl Iterator<Item = (Key, BufferedWrite)> + use<> {
        self.history.clear();
        self.bytes = 0;
        let writes = std::mem::take(&mut self.writes);
        for (key, stack) in writes.iter() {
            if let Some((place, _)) = stack.last() {
                self.note_gone(key, *place);
            }
        }
        writes.into_entries().filter_map(|(key, mut stack)| Some((key, stack.pop()?.1)))
    }

    /// `keys` are written now, without coming here.
    pub fn pass_by<'k>(&mut self, keys: impl IntoIterator<Item = &'k [u8]>) {
        let place = self.mark();
        // The lowest and the highest key of each index.
        let mut bounds: Vec<[&[u8]; 2]> = Vec::new();
        for key in keys {
            if !self.watched.is_empty()
                && let Some(taken) = self.watched.get_mut(&Key::from(key))
            {
                *taken = place;
            }
            let header = key.first_chunk::<TABLE_KEY_HEADER>();
            let mut recent = bounds.iter_mut().rev().take(INTERLEAVED_INDEXES_MAX);
            match recent.find(|[first, _]| header.is_some() && first.first_chunk() == header) {
                Some([_, last]) if key > *last => *last = key,
                Some([first, _]) => *first = key.min(first),
                None => bounds.push([key, key]),
            }
        }
        bounds.into_iter().flatten().for_each(|key| self.note_gone(&key.into(), place));
    }

    fn note_gone(&mut self, key: &Key, place: u64) {
        if let Some(taken) = self.watched.get_mut(key) {
            *taken = place;
        }
        let only = || Gone { first: key.clone(), last: key.clone(), place };
        let gone = self.gone.entry((key.table(), key.index())).or_insert_with(only);
        gone.place = gone.place.max(place);
        if *key < gone.first {
            gone.first = key.clone();
        } else if *key > gone.last {
            gone.last = key.clone();
        }
    }

    /// Whether `span` may have writes after that place which are not here, and so cannot be left out of a read.
    pub fn has_lost(&self, span: &Span, since: u64) -> bool {
        let mut later = self.gone.values().filter(|gone| gone.place > since);
        later.any(|gone| span.overlaps(&Span::new(gone.first.clone(), gone.last.next())))
    }

    /// Whether `span` may have writes, here or elsewhere by now.
    pub fn may_have(&self, span: &Span) -> bool {
        let first = self.writes.first_from(&span.start);
        first.is_some_and(|key| span.contains(key)) || self.has_lost(span, 0)
    }

    /// A place after every write so far: savepoints before it compare below.
    pub fn mark(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Whether `key` was written after that place.
    pub fn has_written(&self, key: &Key, since: u64) -> bool {
        let last = self.writes.get(key).and_then(|stack| stack.last());
        let last = last.map(|(sequence, _)| sequence).or_else(|| self.watched.get(key));
        last.is_some_and(|sequence| *sequence > since)
    }

    /// From now on writes of `key` count as written also when they have been taken out.
    pub fn watch(&mut self, key: Key) {
        self.watched.entry(key).or_default();
    }

    pub fn len(&self) -> usize {
        self.writes.len()
    }

    pub fn is_empty(&self) -> bool {
        self.writes.is_empty()
    }

    /// Bytes of keys and values held, overwritten ones below a savepoint included.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Forgets everything.
    pub fn clear(&mut self) {
        *self = Self::default();
    }

    /// Lays the buffered writes up to `mark` over `page`, which answered a scan of `span`.
    pub fn merge_until(
        &self,
        span: &Span,
        options: &ScanOptions,
        page: ScanPage,
        mark: u64,
    ) -> ScanPage {
        if self.writes.is_empty() || span.is_empty() {
            return page;
        }
        let covered = covered_span(span, options.reverse, page.rest.as_ref());
        let upper = match covered.end.is_empty() {
            true => Bound::Unbounded,
            false => Bound::Excluded(&covered.end),
        };
        if covered.is_empty() {
            return page;
        }
        let own = self.writes.range(&covered.start, upper);
        if own.clone().next().is_none() {
            return page;
        }
        let own = own.filter_map(|(key, stack)| Some((key, last_until(stack, mark)?)));
        match options.reverse {
            false => lay_over(span, options, page, own),
            true => lay_over(span, options, page, own.rev()),
        }
    }

    /// As [`merge_until`](Self::merge_until), for a page of several spans.
    pub fn merge_spans(
        &self,
        spans: &[Span],
        options: &ScanOptions,
        page: SpansPage,
        mark: u64,
    ) -> SpansPage {
        let is_written =
            |span: Span| self.writes.first_from(&span.start).is_some_and(|key| span.contains(key));
        if self.writes.is_empty() || !page.covered(spans, options.reverse).any(is_written) {
            return page;
        }
        let mut merged = SpansPage { dropped: page.dropped, ..SpansPage::default() };
        let mut committed = page.rows.unpack().peekable();
        for span in &spans[..page.finished + usize::from(page.rest.is_some())] {
            let left = ScanOptions {
                rows_max: options.rows_max.saturating_sub(merged.rows.len()),
                bytes_max: options.bytes_max.saturating_sub(merged.rows.bytes()),
                ..*options
            };
            if !merged.rows.is_empty() && (left.rows_max == 0 || left.bytes_max == 0) {
                break;
            }
            let rows = std::iter::from_fn(|| committed.next_if(|(key, _)| span.contains(key)));
            let rest = page.rest.clone().filter(|_| merged.finished == page.finished);
            let part = self.merge_until(span, &left, ScanPage { rows: rows.collect(), rest }, mark);
            part.rows.iter().for_each(|(key, value)| merged.rows.push(key.as_ref(), value));
            if part.rest.is_some() {
                merged.rest = part.rest;
                break;
            }
            merged.finished += 1;
        }
        merged
    }
}

fn last_until(stack: &[(u64, BufferedWrite)], mark: u64) -> Option<&BufferedWrite> {
    stack.iter().rfind(|(sequence, _)| *sequence <= mark).map(|(_, write)| write)
}

/// Both in scan order; stops where the page is full, however much is buffered beyond.
fn lay_over<'a>(
    span: &Span,
    options: &ScanOptions,
    page: ScanPage,
    own: impl Iterator<Item = (&'a Key, &'a BufferedWrite)>,
) -> ScanPage {
    let mut committed = page.rows.into_iter().peekable();
    let mut own = own.peekable();
    let mut rows: Vec<(Key, Value)> = Vec::new();
    let mut bytes = 0;
    let full = |rows: &Vec<(Key, Value)>, bytes| {
        rows.len() >= options.rows_max || (bytes >= options.bytes_max && !rows.is_empty())
    };
    while !full(&rows, bytes) {
        let order = match (committed.peek(), own.peek()) {
            (None, None) => return ScanPage { rows, rest: page.rest },
            (Some(_), None) => Ordering::Less,
            (None, Some(_)) => Ordering::Greater,
            (Some((theirs, _)), Some((ours, _))) if options.reverse => (*ours).cmp(theirs),
            (Some((theirs, _)), Some((ours, _))) => theirs.cmp(ours),
        };
        let from_committed = if order.is_le() { committed.next() } else { None };
        let row = match order.is_ge().then(|| own.next()).flatten() {
            Some((key, write)) => write.as_ref().map(|value| (key.clone(), value.clone())),
            None => from_committed,
        };
        if let Some((key, value)) = row {
            bytes += key.len() + value.len();
            rows.push((key, value));
        }
    }
    if committed.peek().is_none() && own.peek().is_none() {
        return ScanPage { rows, rest: page.rest };
    }
    let rest = rest_after(span, options.reverse, rows.last().map(|(key, _)| key));
    ScanPage { rows, rest }
}

/// The part of `span` that a page with this `rest` has answered.
pub fn covered_span(span: &Span, reverse: bool, rest: Option<&Span>) -> Span {
    match rest {
        None => span.clone(),
        Some(rest) if reverse => Span::new(rest.end.clone(), span.end.clone()),
        Some(rest) => Span::new(span.start.clone(), rest.start.clone()),
    }
}

/// What is left of `span` after a page that ended with `last`; `None` if nothing.
pub fn rest_after(span: &Span, reverse: bool, last: Option<&Key>) -> Option<Span> {
    let rest = match last {
        None => span.clone(),
        Some(last) if reverse => Span::new(span.start.clone(), last.clone()),
        Some(last) => Span::new(last.next(), span.end.clone()),
    };
    // An empty end means "to the end of the keyspace", so an emptied reverse rest is told apart.
    let exhausted = match reverse {
        true => last.is_some_and(|last| *last <= span.start),
        false => rest.is_empty(),
    };
    (!exhausted).then_some(rest)
}

fn size(key: &Key, write: &BufferedWrite) -> u64 {
    (key.len() + write.as_ref().map_or(0, Value::len)) as u64
}

#[cfg(test)]
mod tests {
    use super::*;

    fn key(text: &str) -> Key {
        Key::from(text.as_bytes())
    }

    fn value(text: &'static str) -> Value {
        Value::from_static(text.as_bytes())
    }

    #[test]
    fn a_savepoint_brings_back_what_was_overwritten() {
        let mut buffer = WriteBuffer::default();
        buffer.put(key("a"), value("1"));
        let outer = buffer.savepoint();
        buffer.put(key("a"), value("2"));
        buffer.put(key("a"), value("3"));
        let inner = buffer.savepoint();
        buffer.delete(key("a"));
        buffer.put(key("b"), value("4"));
        assert_eq!(buffer.get(&key("a")), Some(&None));
        buffer.rollback_to(inner);
        assert_eq!(buffer.get(&key("a")), Some(&Some(value("3"))));
        assert_eq!(buffer.get(&key("b")), None);
        buffer.put(key("a"), value("5"));
        buffer.rollback_to(outer);
        assert_eq!(buffer.get(&key("a")), Some(&Some(value("1"))));
        assert_eq!(buffer.bytes(), 2);
        buffer.rollback_to(SavepointId(0));
        assert!(buffer.is_empty());
        assert_eq!(buffer.bytes(), 0);
    }

    #[test]
    fn a_mark_tells_earlier_writes_from_later_ones() {
        let mut buffer = WriteBuffer::default();
        buffer.put(key("a"), value("1"));
        buffer.put(key("b"), value("1"));
        let mark = buffer.mark();
        buffer.put(key("b"), value("1"));
        let savepoint = buffer.savepoint();
        buffer.delete(key("c"));
        let written =
            |buffer: &WriteBuffer| ["a", "b", "c"].map(|k| buffer.has_written(&key(k), mark));
        assert_eq!(written(&buffer), [false, true, true]);
        buffer.rollback_to(savepoint);
        assert_eq!(written(&buffer), [false, true, false]);
        buffer.rollback_to(SavepointId(0));
        assert!(buffer.is_empty());
    }

    #[test]
    fn own_writes_lie_over_a_page_but_not_beyond_it() {
        let mut buffer = WriteBuffer::default();
        buffer.put(key("b"), value("new"));
        buffer.delete(key("c"));
        buffer.put(key("x"), value("later"));
        let span = Span::new(key("a"), key("z"));
        let page =
            |rest| ScanPage { rows: vec![(key("a"), value("1")), (key("c"), value("3"))], rest };
        let options = ScanOptions::default();
        let rest = Some(Span::new(key("d"), key("z")));
        let merged = buffer.merge_until(&span, &options, page(rest.clone()), u64::MAX);
        assert_eq!(merged.rows, [(key("a"), value("1")), (key("b"), value("new"))]);
        assert_eq!(merged.rest, rest);
        let merged = buffer.merge_until(&span, &options, page(None), u64::MAX);
        assert_eq!(merged.rows.len(), 3);
        let one = ScanOptions { rows_max: 1, ..options };
        let merged = buffer.merge_until(&span, &one, page(None), u64::MAX);
        assert_eq!(merged.rows.len(), 1);
        assert_eq!(merged.rest, Some(Span::new(key("a").next(), key("z"))));
        let last = ScanOptions { rows_max: 1, reverse: true, ..options };
        let mut reversed = page(None);
        reversed.rows.reverse();
        let merged = buffer.merge_until(&span, &last, reversed, u64::MAX);
        assert_eq!(merged.rows, [(key("x"), value("later"))]);
        assert_eq!(merged.rest, Some(Span::new(key("a"), key("x"))));
        let small = ScanOptions { bytes_max: 3, ..options };
        let merged = buffer.merge_until(&span, &small, page(None), u64::MAX);
        assert_eq!(merged.rows, [(key("a"), value("1")), (key("b"), value("new"))]);
        assert_eq!(merged.rest, Some(Span::new(key("b").next(), key("z"))));
    }
}
