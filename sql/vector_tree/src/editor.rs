//! Adds and removes rows in memory, and returns the records to write. They must be committed together.

mod balance;

use crate::descent::Descent;
use crate::kmeans::{self, Member};
use crate::list::{List, PartitionId};
use crate::records::{self, HEAD, NULLS, UNDEFINED};
use crate::{Damaged, Measure, Point, Position, Store, Tree};
use bytes::{Buf, Bytes};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;
use std::sync::Arc;

/// A partition with more members is split.
pub const MEMBERS_MAX: usize = 128;
/// One that is filled to less than one part in so many is merged into its neighbors.
const UNDERFULL: usize = 8;
/// What a pending write takes beside its key.
const WRITE_BYTES: usize = 128;

pub struct Editor<'a, S> {
    tree: Tree,
    store: &'a S,
    /// Between two calls, every partition but the root has such a size.
    sizes: RangeInclusive<usize>,
    /// Partitions from this number on are not stored yet.
    first_new: PartitionId,
    changed: BTreeSet<PartitionId>,
    /// The changed partitions whose size has not been checked since, with their levels.
    unchecked: BTreeSet<(u8, PartitionId)>,
    /// Apart from the head and the records of `changed`.
    writes: BTreeMap<Vec<u8>, Option<Bytes>>,
    /// Of the rows that are being added, so that a split need not read them again.
    points: BTreeMap<Vec<u8>, Point>,
}

/// Methods fail with the errors of the store. The editor must then be dropped.
impl<'a, S: Store> Editor<'a, S> {
    /// `members_max` is [`MEMBERS_MAX`], or for tests as little as 4.
    pub fn new(tree: Tree, members_max: usize, store: &'a S) -> Self {
        let (changed, unchecked, writes, points) = Default::default();
        let sizes = (members_max / UNDERFULL).max(2)..=members_max;
        Self { first_new: tree.head.next, tree, store, sizes, changed, unchecked, writes, points }
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        self.tree.bytes() + self.writes.keys().map(|key| key.len() + WRITE_BYTES).sum::<usize>()
    }

    /// Puts each of `rows`, which are distinct, where it belongs now. It does not matter whether the tree has it.
    pub async fn refresh(&mut self, rows: Vec<Vec<u8>>) -> Result<(), S::Error> {
        let places = self.places(0, &rows).await?;
        let leaves = Vec::from_iter(places.iter().flatten().copied().filter(|id| *id > NULLS));
        self.tree.load(&leaves, self.store).await?;
        for (row, place) in rows.iter().zip(places) {
            match place {
                None => {}
                Some(id @ (UNDEFINED | NULLS)) => {
                    self.writes.insert(records::unranked_key(id, row), None);
                    self.set_place(0, row, None);
                }
                Some(leaf) => self.take_out(leaf, row)?,
            }
        }
        let positions = self.store.positions(&rows).await?;
        let present = Vec::from_iter(
            rows.into_iter().zip(positions).filter_map(|(row, own)| Some((row, own?))),
        );
        self.add(present).await
    }

    /// Adds rows that the tree does not have.
    pub async fn add(&mut self, rows: Vec<(Vec<u8>, Position)>) -> Result<(), S::Error> {
        let mut members = Vec::new();
        for (row, position) in rows {
            match position {
                Position::At(point) => members.push((row, point)),
                Position::Undefined => self.add_unranked(UNDEFINED, &row),
                Position::Null => self.add_unranked(NULLS, &row),
            }
        }
        match self.tree.head.root {
            Some(_) => self.insert(0, &members).await?,
            None if members.is_empty() => {}
            None => self.tree.head.root = Some(self.create(0, &members)),
        }
        self.points = members.into_iter().collect();
        self.balance().await?;
        self.points.clear();
        Ok(())
    }

    /// The records to put and to delete. `version` is not zero, and differs from that of every other edit, committed or not.
    pub fn finish(self, version: u64) -> BTreeMap<Vec<u8>, Option<Bytes>> {
        let Self { mut tree, mut writes, changed, first_new, .. } = self;
        for id in changed {
            writes.insert(records::list_key(id), Some(tree.lists[&id].encode()));
            if id >= first_new {
                writes.insert(
                    records::centroid_key(id),
                    Some(records::encode_centroid(&tree.centroids[&id])),
                );
            }
        }
        if !writes.is_empty() {
            tree.head.version = version;
            if tree.head.birth == 0 {
                tree.head.birth = version;
            }
            writes.insert(vec![HEAD], Some(tree.head.encode()));
        }
        writes
    }

    fn add_unranked(&mut self, id: PartitionId, row: &[u8]) {
        self.writes.insert(records::unranked_key(id, row), Some(Bytes::new()));
        self.set_place(0, row, Some(id));
    }

    /// Puts each member into the nearest partition of `level`.
    async fn insert(&mut self, level: u8, members: &[Member]) -> Result<(), S::Error> {
        let targets = self.route(level, members).await?;
        targets.into_iter().zip(members).for_each(|(target, member)| self.put_in(target, member));
        Ok(())
    }

    /// Finds and loads those partitions.
    async fn route(&mut self, level: u8, members: &[Member]) -> Result<Vec<PartitionId>, S::Error> {
        let mut targets = Vec::with_capacity(members.len());
        for (_, point) in members {
            targets.push(self.nearest(level, point, 1).await?.pop().ok_or(Damaged)?);
        }
        self.tree.load(&targets, self.store).await?;
        Ok(targets)
    }

    async fn nearest(
        &mut self,
        level: u8,
        point: &Point,
        count: usize,
    ) -> Result<Vec<PartitionId>, S::Error> {
        self.store.checkpoint()?;
        let mut descent = Descent::new(&self.tree, point.clone(), Measure::SquaredDistance);
        descent.widen(level, count, &mut self.tree, self.store).await
    }

    /// A partition around the mean of `members`. It has no parent yet.
    fn create(&mut self, level: u8, members: &[Member]) -> PartitionId {
        let (id, width) = (self.tree.head.next, self.tree.width);
        self.tree.head.next += 1;
        self.tree.centroids.insert(id, kmeans::mean(members, width));
        self.tree.lists.insert(id, Arc::new(List::new(level, width)));
        self.list_mut(id);
        members.iter().for_each(|member| self.put_in(id, member));
        id
    }

    /// Removes a loaded partition that has no parent any more. Returns its members, which are then in no partition.
    fn destroy(&mut self, id: PartitionId) -> Vec<Vec<u8>> {
        let list = self.tree.lists.remove(&id).expect("the partition is loaded");
        self.tree.centroids.remove(&id);
        self.changed.remove(&id);
        self.unchecked.remove(&(list.level, id));
        if id < self.first_new {
            self.writes.extend([(records::centroid_key(id), None), (records::list_key(id), None)]);
        }
        let members = list.members();
        members.iter().for_each(|member| self.set_place(list.level, member, None));
        members
    }

    fn put_in(&mut self, id: PartitionId, (member, point): &Member) {
        let centroid = self.tree.centroids[&id].clone();
        self.list_mut(id).push(member, point, &centroid);
        self.set_place(self.tree.lists[&id].level, member, Some(id));
    }

    fn take_out(&mut self, id: PartitionId, member: &[u8]) -> Result<(), Damaged> {
        self.set_place(self.tree.lists[&id].level, member, None);
        self.list_mut(id).remove(member)
    }

    fn list_mut(&mut self, id: PartitionId) -> &mut List {
        let list = self.tree.lists.get_mut(&id).expect("the partition is loaded");
        self.changed.insert(id);
        self.unchecked.insert((list.level, id));
        Arc::make_mut(list)
    }

    fn set_place(&mut self, level: u8, member: &[u8], place: Option<PartitionId>) {
        let value = place.map(|id| Bytes::copy_from_slice(&id.to_le_bytes()));
        self.writes.insert(records::place_key(level, member), value);
    }

    /// The partitions of `level` that have `members`.
    async fn places(
        &self,
        level: u8,
        members: &[Vec<u8>],
    ) -> Result<Vec<Option<PartitionId>>, S::Error> {
        let keys = Vec::from_iter(members.iter().map(|member| records::place_key(level, member)));
        let unwritten =
            Vec::from_iter(keys.iter().filter(|key| !self.writes.contains_key(*key)).cloned());
        let mut stored = self.store.records(unwritten).await?.into_iter();
        let values = keys
            .iter()
            .map(|key| self.writes.get(key).cloned().or_else(|| stored.next()).flatten());
        let places = values.map(|value| value.map(|mut own| own.try_get_u64_le()).transpose());
        Ok(places.collect::<Result<_, _>>().map_err(Damaged::from)?)
    }
}
