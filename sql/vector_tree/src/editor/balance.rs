//! Splits full partitions and merges nearly empty ones, on all levels alike.
//!
//! A split moves the boundaries between partitions. So its members go to a neighbor that is nearer than their new centroid, and the
//! neighbors' members come over if that is nearer than theirs (SPFresh, section 3.3). Without this, recall would decay as rows arrive.

use super::Editor;
use crate::kernels::squared_distance;
use crate::kmeans::{self, Member};
use crate::list::PartitionId;
use crate::tree::Kind;
use crate::{Damaged, Measure, Point, Position, Store};

/// The partitions from which a new one attracts members.
const NEIGHBORS: usize = 16;
/// A member moves only if that leaves at most this share of its squared distance from its centroid, and so not for rounding errors.
const MOVE_GAIN: f32 = 0.999;
/// Moves can fill other partitions. For each changed partition, at most so many splits are followed by moves, so that this ends.
const CASCADE_MAX: usize = 8;

impl<S: Store> Editor<'_, S> {
    /// Higher levels come first, so no descent meets an empty parent.
    pub(super) async fn balance(&mut self) -> Result<(), S::Error> {
        let mut budget = CASCADE_MAX * self.unchecked.len();
        while let Some((level, id)) = self.unchecked.pop_last() {
            self.store.checkpoint()?;
            let size = self.tree.lists[&id].len();
            if size > *self.sizes.end() {
                let parts = self.split(level, id).await?;
                if let Some(left) = budget.checked_sub(1) {
                    budget = left;
                    self.reassign(level, parts).await?;
                }
            } else if Some(id) == self.tree.head.root {
                self.lower_root(level, id);
            } else if size < *self.sizes.start() {
                let (_, members) = self.dissolve(level, id).await?;
                self.insert(level, &members).await?;
            }
        }
        Ok(())
    }

    /// Returns the new partitions with their members.
    async fn split(
        &mut self,
        level: u8,
        id: PartitionId,
    ) -> Result<Vec<(PartitionId, Vec<Member>)>, S::Error> {
        let (parent, members) = self.dissolve(level, id).await?;
        let groups = kmeans::divide(members, &self.sizes).into_iter();
        let parts = Vec::from_iter(groups.map(|group| (self.create(level, &group), group)));
        let children = Vec::from_iter(
            parts
                .iter()
                .map(|(id, _)| (id.to_be_bytes().to_vec(), self.tree.centroids[id].clone())),
        );
        match parent {
            Some(parent) => children.iter().for_each(|child| self.put_in(parent, child)),
            None => {
                self.tree.head.root = Some(self.create(level + 1, &children));
                self.tree.head.height = level + 1;
            }
        }
        Ok(parts)
    }

    /// The only child of the root takes its place.
    fn lower_root(&mut self, level: u8, root: PartitionId) {
        let list = &self.tree.lists[&root];
        let only_child = list.children().next().filter(|_| level > 0 && list.len() == 1);
        if only_child.is_some() {
            self.destroy(root);
            (self.tree.head.root, self.tree.head.height) = (only_child, level - 1);
        }
    }

    /// Removes a partition. Returns its parent, and its members apart from the rows that have lost their points. Those have changed,
    /// so a later refresh places them.
    async fn dissolve(
        &mut self,
        level: u8,
        id: PartitionId,
    ) -> Result<(Option<PartitionId>, Vec<Member>), S::Error> {
        let mut parent = None;
        if Some(id) != self.tree.head.root {
            let found = self
                .places(level + 1, &[id.to_be_bytes().to_vec()])
                .await?
                .pop()
                .flatten()
                .ok_or(Damaged)?;
            self.tree.load(&[found], self.store).await?;
            self.take_out(found, &id.to_be_bytes())?;
            parent = Some(found);
        }
        let members = self.destroy(id);
        let points = self.points_of(level, &members).await?;
        Ok((
            parent,
            members
                .into_iter()
                .zip(points)
                .filter_map(|(key, point)| Some((key, point?)))
                .collect(),
        ))
    }

    async fn reassign(
        &mut self,
        level: u8,
        parts: Vec<(PartitionId, Vec<Member>)>,
    ) -> Result<(), S::Error> {
        for (id, members) in &parts {
            for (target, member) in self.route(level, members).await?.into_iter().zip(members) {
                self.move_if_nearer(member, *id, target)?;
            }
        }
        for (id, _) in parts {
            self.attract(level, id).await?;
        }
        Ok(())
    }

    /// Only the members whose codes promise a gain are read.
    async fn attract(&mut self, level: u8, id: PartitionId) -> Result<(), S::Error> {
        let centroid = self.tree.centroids[&id].clone();
        let mut neighbors = self.nearest(level, &centroid, NEIGHBORS).await?;
        neighbors.retain(|other| *other != id);
        self.tree.load(&neighbors, self.store).await?;
        let (mut sources, mut members) = (Vec::new(), Vec::new());
        for other in neighbors {
            let list = &self.tree.lists[&other];
            let estimates = list.lower_bounds(
                &centroid,
                &self.tree.centroids[&other],
                Measure::SquaredDistance,
                0.0,
            );
            for at in (0..list.len()).filter(|at| estimates[*at] < MOVE_GAIN * list.offset(*at)) {
                sources.push(other);
                members.push(list.member(at).to_vec());
            }
        }
        let points = self.points_of(level, &members).await?;
        for ((source, key), point) in sources.into_iter().zip(members).zip(points) {
            point.map_or(Ok(()), |point| self.move_if_nearer(&(key, point), source, id))?;
        }
        Ok(())
    }

    fn move_if_nearer(
        &mut self,
        member: &Member,
        from: PartitionId,
        to: PartitionId,
    ) -> Result<(), Damaged> {
        let distance = |id| squared_distance(&member.1, &self.tree.centroids[&id]);
        // A merge could undo the split.
        let can_spare = self.tree.lists[&from].len() > *self.sizes.start();
        if from != to && can_spare && distance(to) < MOVE_GAIN * distance(from) {
            self.take_out(from, &member.0)?;
            self.put_in(to, member);
        }
        Ok(())
    }

    async fn points_of(
        &mut self,
        level: u8,
        members: &[Vec<u8>],
    ) -> Result<Vec<Option<Point>>, S::Error> {
        if level > 0 {
            let ids: Result<Vec<_>, _> = members
                .iter()
                .map(|key| key[..].try_into().map(PartitionId::from_be_bytes))
                .collect();
            let ids = ids.map_err(|_| Damaged)?;
            self.tree.load_only(&[Kind::Centroid], &ids, self.store).await?;
            return Ok(ids.iter().map(|id| Some(self.tree.centroids[id].clone())).collect());
        }
        let unknown =
            Vec::from_iter(members.iter().filter(|row| !self.points.contains_key(*row)).cloned());
        let mut stored = self.store.positions(&unknown).await?.into_iter();
        let mut next_stored = || match stored.next()?? {
            Position::At(point) => Some(point),
            Position::Undefined | Position::Null => None,
        };
        Ok(members
            .iter()
            .map(|row| self.points.get(row).cloned().or_else(&mut next_stored))
            .collect())
    }
}
