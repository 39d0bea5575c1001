//! Rows and their tree, in memory.

use async_trait::async_trait;
use bytes::Bytes;
use futures::FutureExt;
use std::collections::BTreeMap;
use std::sync::Arc;
use vector_tree::{Cache, Damaged, Editor, Measure, Position, Search, Space, Store, Tree, records};

pub struct Table {
    pub records: BTreeMap<Vec<u8>, Bytes>,
    rows: BTreeMap<Vec<u8>, Position>,
    space: Space,
    cache: Arc<Cache>,
    members_max: usize,
    version: u64,
}

#[async_trait]
impl Store for Table {
    type Error = Damaged;

    async fn records(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Option<Bytes>>, Damaged> {
        Ok(keys.iter().map(|key| self.records.get(key).cloned()).collect())
    }

    async fn positions(&self, rows: &[Vec<u8>]) -> Result<Vec<Option<Position>>, Damaged> {
        Ok(rows.iter().map(|row| self.rows.get(row).cloned()).collect())
    }

    fn checkpoint(&self) -> Result<(), Damaged> {
        Ok(())
    }
}

impl Table {
    pub fn new(dimensions: usize, members_max: usize) -> Self {
        let (records, rows, version) = Default::default();
        Self {
            records,
            rows,
            space: Space::new(dimensions),
            cache: Arc::new(Cache::new(128 << 20)),
            members_max,
            version,
        }
    }

    pub fn position(&self, vector: &[f32]) -> Position {
        Position::At(self.space.point(vector, None, 1.0))
    }

    /// Changes the row but not the tree, and returns its key.
    pub fn set(&mut self, id: u32, position: Option<Position>) -> Vec<u8> {
        let key = id.to_string().into_bytes();
        self.rows.remove(&key);
        self.rows.extend(position.map(|position| (key.clone(), position)));
        key
    }

    pub fn refresh(&mut self, mut rows: Vec<Vec<u8>>) {
        rows.sort();
        rows.dedup();
        self.version += 1;
        let mut editor = Editor::new(self.tree(), self.members_max, self);
        done(editor.refresh(rows));
        for (key, value) in editor.finish(self.version) {
            self.records.remove(&key);
            self.records.extend(value.map(|value| (key, value)));
        }
    }

    pub fn assert_complete(&self) {
        let stored = self.records.iter().map(|(key, value)| records::rows_in(key, value).unwrap());
        let mut stored = Vec::from_iter(
            stored.inspect(|rows| assert!(rows.len() <= self.members_max)).flatten(),
        );
        stored.sort();
        assert_eq!(stored, Vec::from_iter(self.rows.keys().cloned()));

        let mut search = Search::new(
            self.tree(),
            self.space.point(&[1.0], None, 1.0),
            Measure::InnerProduct,
            1.0,
        );
        while !search.is_complete() {
            done(search.widen(search.leaves() + 3, self));
        }
        let mut reached = Vec::from_iter(search.propose(f32::INFINITY, usize::MAX));
        reached.sort();
        stored.retain(|row| matches!(self.rows[row], Position::At(_)));
        assert_eq!(reached, stored);
    }

    /// The distances of the ten nearest rows that the tree finds, and how many rows it has proposed.
    pub fn search(&self, query: &[f32], leaves: usize, margin: f32) -> (Vec<f32>, usize) {
        let query = self.space.point(query, None, 1.0);
        let (mut search, mut found) =
            (Search::new(self.tree(), query.clone(), Measure::SquaredDistance, margin), Vec::new());
        done(search.widen(leaves, self));
        loop {
            let (limit, before) = (found.get(9).copied().unwrap_or(f32::INFINITY), found.len());
            found.extend(
                search
                    .propose(limit, before.max(20))
                    .map(|row| distance_to(&self.rows[row], &query)),
            );
            found.sort_by(f32::total_cmp);
            if found.len() == before {
                found.truncate(10);
                return (found, before);
            }
        }
    }

    /// The distance of the tenth nearest row.
    pub fn exact(&self, query: &[f32]) -> f32 {
        let query = self.space.point(query, None, 1.0);
        *Vec::from_iter(self.rows.values().map(|row| distance_to(row, &query)))
            .select_nth_unstable_by(9, f32::total_cmp)
            .1
    }

    fn tree(&self) -> Tree {
        done(Tree::open(1, self.space.width(), self.cache.clone(), self))
    }
}

pub fn distance(a: &[f32], b: &[f32]) -> f32 {
    a.iter().zip(b).map(|(a, b)| (a - b) * (a - b)).sum()
}

fn distance_to(row: &Position, query: &[f32]) -> f32 {
    if let Position::At(point) = row { distance(point, query) } else { f32::INFINITY }
}

fn done<T>(work: impl Future<Output = Result<T, Damaged>>) -> T {
    work.now_or_never().unwrap().unwrap()
}
