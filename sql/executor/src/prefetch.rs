//! Keys that were read ahead for many executions of a subquery at once.
//!
//! A correlated subquery runs once per row, which costs a call each time if its table is on another node. So the reads of
//! a batch of rows are first made together and recorded here, and each execution then finds its keys without a call.

use core_domain::{Key, PageBuilder, ScanOptions, Span, SpansPage, Value};
use parking_lot::Mutex;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::ops::Bound;

/// What an entry of the maps takes beside its bytes.
const ENTRY_BYTES: usize = 128;

#[derive(Default)]
pub struct Prefetched {
    state: Mutex<State>,
    kept: Kept,
}

#[derive(Default)]
struct State {
    /// The ends of the spans whose keys are all in `values`, by their starts. They neither overlap nor touch.
    covered: BTreeMap<Key, Key>,
    /// `None`: the key is known not to exist.
    values: BTreeMap<Key, Option<Value>>,
    bytes: usize,
}

impl Prefetched {
    /// Records the answer to a scan that had no pushdown.
    pub fn add_page(&self, spans: &[Span], reverse: bool, page: &SpansPage) -> SqlResult<()> {
        let mut state = self.state.lock();
        page.covered(spans, reverse).for_each(|span| state.cover(span));
        state.values.extend(page.rows.unpack().map(|(key, value)| (key, Some(value))));
        let bytes = page.rows.bytes() + (page.rows.len() + page.finished) * ENTRY_BYTES;
        state.bytes += bytes;
        self.kept.bytes(bytes)
    }

    pub fn add_values(&self, keys: &[Key], values: &[Option<Value>]) -> SqlResult<()> {
        let mut state = self.state.lock();
        state.values.extend(keys.iter().cloned().zip(values.iter().cloned()));
        let bytes = keys
            .iter()
            .map(|key| ENTRY_BYTES + key.len())
            .chain(values.iter().flatten().map(Value::len))
            .sum();
        state.bytes += bytes;
        self.kept.bytes(bytes)
    }

    pub fn bytes(&self) -> usize {
        self.state.lock().bytes
    }

    /// A page of the first span, if all of that span is known.
    pub fn page(&self, spans: &[Span], options: &ScanOptions) -> Option<SpansPage> {
        let (state, span) = (self.state.lock(), spans.first()?);
        let (_, end) = state.covered.range(..=&span.start).next_back()?;
        if *end < span.end || span.end.is_empty() {
            return None;
        }
        let mut page = PageBuilder::new(options.rows_max, options.bytes_max, None);
        let mut known =
            state.values.range((Bound::Included(&span.start), Bound::Excluded(&span.end)));
        while let Some((key, value)) =
            if options.reverse { known.next_back() } else { known.next() }
        {
            if value.as_ref().is_some_and(|value| page.push(key.as_ref(), value)) {
                return Some(page.cut(span, options.reverse, key.as_ref()));
            }
        }
        page.finish_span();
        Some(page.finish())
    }

    /// The values of `keys`, if all are known.
    pub fn values(&self, keys: &[Key]) -> Option<Vec<Option<Value>>> {
        let state = self.state.lock();
        keys.iter().map(|key| state.values.get(key).cloned()).collect()
    }
}

impl State {
    fn cover(&mut self, mut span: Span) {
        while let Some((start, end)) = self.covered.range(..=&span.end).next_back()
            && *end >= span.start
        {
            let start = start.clone();
            span = Span::new(span.start.min(start.clone()), span.end.max(end.clone()));
            self.covered.remove(&start);
        }
        self.covered.insert(span.start, span.end);
    }
}
