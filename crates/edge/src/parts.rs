//! How far each span of an edge node's copy is. It decides, and leaves the disk and the link to `catch_up.rs`.
//!
//! A *part* is one span: the rows of a table, one of its indexes, or some system keys. A *pass* goes through a part in key order, and
//! brings it from `done` to a target. The record of the part is written in one batch with each page, so a pass resumes at its page.
//!
//! ```text
//! keys      ├──── at 50 ────┼──── at 80 ────┼──── still at `done` ────┤
//!                                           ▲ pass.next            pass.lowest = 50
//! ```
//!
//! Garbage collection may pass a target, which then gives way to a later one. Such a pass ends with the part done as of its lowest target,
//! and a second, shorter one follows. Readers notice none of this: every new version is above their cut.
//!
//! ```text
//! local family, after `DERIVED_PREFIX`     a `record` of
//! edge/position                            the timestamp of the newest cut
//! edge/part/<first key>                    `Part`
//! ```

use crate::messages::Outdated;
use core_domain::edge::{CopiedTable, Cut};
use core_domain::{Key, KvError, KvResult, Span, Timestamp, record};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use storage::{Cf, DERIVED_PREFIX, Engine, IterOptions, WriteBatch};

/// Parts in one request.
const ASKED_MAX: usize = 64;

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Part {
    span: Span,
    table: u32,
    /// The part has the newest version up to this timestamp of each of its keys. Zero until the first pass ends. For a readable part,
    /// the record may have less than the position, which then counts.
    done: Timestamp,
    pass: Option<Pass>,
    /// It belongs to the newest cut.
    is_readable: bool,
    /// The last cut of this process that it has belonged to, if it is not readable any more.
    #[serde(skip)]
    read_until: Timestamp,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
struct Pass {
    next: Key,
    lowest: Timestamp,
}

#[derive(Default)]
pub struct Parts {
    /// By their first keys.
    all: BTreeMap<Key, Part>,
    position: Timestamp,
    /// What the next cut should have. Each of its spans has a part.
    wanted: Arc<[CopiedTable]>,
    /// The spans of the newest cut.
    readable: Arc<[Span]>,
    /// Their tables.
    held: BTreeSet<u32>,
}

fn record_key(path: &str, key: &[u8]) -> Vec<u8> {
    [&[DERIVED_PREFIX][..], b"edge/", path.as_bytes(), key].concat()
}

fn bounds_of(path: &str) -> (Vec<u8>, Vec<u8>) {
    (record_key(path, &[]), record_key(path, &[u8::MAX]))
}

fn decode<T: DeserializeOwned>(stored: &[u8]) -> KvResult<T> {
    record::decode("a record of this edge node's copy", stored)
        .map_err(|error| KvError::Corruption(error.to_string()))
}

impl Part {
    fn key(&self) -> Vec<u8> {
        record_key("part/", self.span.start.as_slice())
    }

    fn save(&self, batch: &mut WriteBatch) {
        batch.put(Cf::Local, self.key(), record::encode(self));
    }

    fn is_at(&self, target: Timestamp) -> bool {
        self.done == target && self.pass.is_none()
    }

    fn outdated(&self) -> Outdated {
        let start = self.pass.as_ref().map_or(&self.span.start, |pass| &pass.next).clone();
        Outdated { span: Span::new(start, self.span.end.clone()), after: self.done }
    }
}

impl Parts {
    /// # Errors
    /// Of the disk, or `Corruption`.
    pub fn load(engine: &dyn Engine) -> KvResult<Self> {
        let stored = engine.get(Cf::Local, &record_key("position", &[]))?;
        let position = stored.as_deref().map(decode).transpose()?.unwrap_or_default();
        let mut parts = Self { position, ..Self::default() };
        let (lower, upper) = bounds_of("part/");
        let options = IterOptions { lower: Some(lower), upper: Some(upper), ..Default::default() };
        let mut cursor = engine.iter(Cf::Local, options);
        cursor.seek_to_first();
        while let Some((_, stored)) = cursor.entry() {
            let mut part: Part = decode(stored)?;
            if part.is_readable {
                part.done = part.done.max(position);
            }
            parts.all.insert(part.span.start.clone(), part);
            cursor.next();
        }
        cursor.status()?;
        parts.list_readable();
        Ok(parts)
    }

    /// Adds the deletion of all records to `batch`.
    pub fn delete_records(batch: &mut WriteBatch) {
        let (lower, upper) = bounds_of("");
        batch.delete_range(Cf::Local, lower, upper);
    }

    pub fn cut(&self) -> Option<Cut> {
        let at = Some(self.position).filter(|at| *at != Timestamp::ZERO)?;
        Some(Cut { at, spans: self.readable.clone() })
    }

    /// From now on the next cut should have `tables`.
    pub fn want(&mut self, tables: &Arc<[CopiedTable]>) {
        if Arc::ptr_eq(&self.wanted, tables) {
            return;
        }
        for CopiedTable { table, spans } in tables.iter() {
            for span in spans {
                let (done, read_until) = Default::default();
                let (table, pass, is_readable) = (*table, None, false);
                let new =
                    || Part { span: span.clone(), table, done, pass, is_readable, read_until };
                self.all.entry(span.start.clone()).or_insert_with(new).table = table;
            }
        }
        self.wanted = tables.clone();
    }

    /// The lowest timestamp of the readable parts that are behind `target`.
    pub fn oldest_readable(&self, target: Timestamp) -> Option<Timestamp> {
        let wanted = self.wanted.iter().flat_map(|table| self.parts_of(table));
        let behind = wanted.filter(|part| part.is_readable && !part.is_at(target));
        behind.map(|part| part.done).min()
    }

    /// Of the wanted tables, only those at the ascending positions `changed` have versions in `(after, target]`.
    pub fn skip_unchanged(&mut self, changed: &[u32], after: Timestamp, target: Timestamp) {
        let unchanged =
            (0..).zip(&*self.wanted).filter(|(at, _)| changed.binary_search(at).is_err());
        for span in unchanged.flat_map(|(_, table)| &table.spans) {
            if let Some(part) = self.all.get_mut(&span.start).filter(|part| part.done >= after) {
                (part.done, part.pass) = (target, None);
            }
        }
    }

    /// The next spans of the tables without which there is no cut at `target`.
    pub fn required(&self, target: Timestamp) -> Vec<Outdated> {
        let tables = self.wanted.iter().filter(|table| self.is_required(table));
        let behind =
            tables.flat_map(|table| self.parts_of(table)).filter(|part| !part.is_at(target));
        behind.take(ASKED_MAX).map(Part::outdated).collect()
    }

    /// The next spans of the tables that are new to this node. Those that were not begun come first, because they may be empty.
    pub fn unfilled(&self) -> Vec<Outdated> {
        let tables = self.wanted.iter().filter(|table| !self.is_required(table));
        let parts = tables.flat_map(|table| self.parts_of(table));
        let mut unfilled: Vec<&Part> = parts.filter(|part| part.done == Timestamp::ZERO).collect();
        unfilled.sort_by_key(|part| part.pass.is_some());
        unfilled.into_iter().take(ASKED_MAX).map(Part::outdated).collect()
    }

    /// The keys from `start` until `end` are at `target` once `batch` is written.
    pub fn advance(&mut self, start: &Key, end: Key, target: Timestamp, batch: &mut WriteBatch) {
        let Some((_, part)) = self.all.range_mut(..=start).next_back() else { return };
        let lowest = part.pass.take().map_or(target, |pass| pass.lowest);
        match end < part.span.end {
            true => part.pass = Some(Pass { next: end, lowest }),
            false => part.done = lowest,
        }
        part.save(batch);
    }

    /// Whether the next cut gives a table of this node a new storage or a new index, which provisional writes do not know.
    pub fn changes_layouts(&self) -> bool {
        let held = self.wanted.iter().filter(|table| self.held.contains(&table.table));
        held.flat_map(|table| self.parts_of(table)).any(|part| !part.is_readable)
    }

    /// Makes `target` the position, once `batch` is written. [`required`](Self::required) must be empty.
    pub fn advance_position(&mut self, target: Timestamp, batch: &mut WriteBatch) {
        let tables = self.wanted.iter().filter(|table| self.is_required(table));
        let readable: BTreeSet<&Key> =
            tables.flat_map(|table| &table.spans).map(|span| &span.start).collect();
        let mut has_changed = false;
        for (start, part) in &mut self.all {
            let is_readable = readable.contains(start);
            assert!(!is_readable || part.is_at(target), "rule 29: a cut at {target} has {part:?}");
            if std::mem::replace(&mut part.is_readable, is_readable) != is_readable {
                (part.read_until, has_changed) = (self.position, true);
                part.save(batch);
            }
        }
        self.position = target;
        batch.put(Cf::Local, record_key("position", &[]), record::encode(&target));
        if has_changed {
            self.list_readable();
        }
    }

    /// Forgets the parts that no rule names and no reader at `oldest` or later needs. Returns their spans, which the caller erases in `batch`.
    pub fn remove_unused(&mut self, oldest: Timestamp, batch: &mut WriteBatch) -> Vec<Span> {
        if self.all.len() == self.readable.len() {
            return Vec::new();
        }
        let wanted: BTreeSet<&Key> =
            self.wanted.iter().flat_map(|table| &table.spans).map(|span| &span.start).collect();
        let unused = self.all.extract_if(.., |start, part| {
            !part.is_readable && part.read_until < oldest && !wanted.contains(start)
        });
        let forget = |(_, part): (Key, Part)| {
            batch.delete(Cf::Local, part.key());
            part.span
        };
        unused.map(forget).collect()
    }

    /// How many wanted tables the newest cut lacks.
    pub fn tables_missing(&self) -> u64 {
        let missing = |table: &&CopiedTable| table.table != 0 && !self.held.contains(&table.table);
        self.wanted.iter().filter(missing).count() as u64
    }

    /// A table that statements can read here must stay so. A new one is copied beside the cuts, until its first pass is over.
    fn is_required(&self, table: &CopiedTable) -> bool {
        table.table == 0
            || self.held.contains(&table.table)
            || self.parts_of(table).all(|part| part.done != Timestamp::ZERO)
    }

    fn parts_of(&self, table: &CopiedTable) -> impl Iterator<Item = &Part> {
        table.spans.iter().map(|span| &self.all[&span.start])
    }

    fn list_readable(&mut self) {
        let readable = || self.all.values().filter(|part| part.is_readable);
        self.readable = readable().map(|part| part.span.clone()).collect();
        self.held = readable().map(|part| part.table).collect();
    }
}
