//! Finds the partitions whose centroids are nearest to a point, by a beam search that can be widened later.
//!
//! A parent's codes give a lower bound for each child. Only the children that may be among the nearest are measured by their centroids.

use crate::kernels::{dot, squared_distance};
use crate::list::PartitionId;
use crate::space::Measure;
use crate::tree::{Kind, Tree};
use crate::{Point, Store};

/// At least so many partitions are opened on each level above the wanted one. In many dimensions a parent's centroid says little
/// about its children, and codes are cheap.
const BEAM_MIN: usize = 48;
/// In standard errors.
const MARGIN: f32 = 1.5;

type Scored = (f32, PartitionId);

pub(crate) struct Descent {
    pub query: Point,
    pub measure: Measure,
    /// By level.
    frontiers: Vec<Frontier>,
}

/// The partitions of one level whose parents are open, apart from those that were taken.
#[derive(Clone, Default)]
struct Frontier {
    bounded: Vec<Scored>,
    measured: Vec<Scored>,
    taken: usize,
}

impl Descent {
    pub fn new(tree: &Tree, query: Point, measure: Measure) -> Self {
        let height = usize::from(tree.head.height);
        let mut frontiers = vec![Frontier::default(); height + 1];
        frontiers[height].bounded.extend(tree.head.root.map(|root| (0.0, root)));
        Self { query, measure, frontiers }
    }

    /// Further partitions of `level`, so that all calls together have returned `total`, or all that exist.
    pub async fn widen<S: Store>(
        &mut self,
        level: u8,
        total: usize,
        tree: &mut Tree,
        store: &S,
    ) -> Result<Vec<PartitionId>, S::Error> {
        for above in (usize::from(level) + 1..self.frontiers.len()).rev() {
            // Each parent has at least two children.
            let parents = self.take(above, total.div_ceil(2).max(BEAM_MIN), tree, store).await?;
            tree.load(&parents, store).await?;
            self.open(above, &parents, tree);
        }
        self.take(level.into(), total, tree, store).await
    }

    async fn take<S: Store>(
        &mut self,
        level: usize,
        total: usize,
        tree: &mut Tree,
        store: &S,
    ) -> Result<Vec<PartitionId>, S::Error> {
        let Self { query, measure, frontiers } = self;
        let frontier = &mut frontiers[level];
        let count = total.saturating_sub(frontier.taken);
        if count >= frontier.bounded.len() + frontier.measured.len() {
            frontier.measured.append(&mut frontier.bounded);
        } else if count > 0 {
            let likely = take_least(&mut frontier.bounded, count + 2, f32::INFINITY);
            tree.load_only(&[Kind::Centroid], &likely, store).await?;
            frontier.measure(&likely, query, *measure, tree);
            let rivals = frontier.take_rivals(count);
            tree.load_only(&[Kind::Centroid], &rivals, store).await?;
            frontier.measure(&rivals, query, *measure, tree);
        }
        let nearest = take_least(&mut frontier.measured, count, f32::INFINITY);
        frontier.taken += nearest.len();
        Ok(nearest)
    }

    fn open(&mut self, level: usize, parents: &[PartitionId], tree: &Tree) {
        for parent in parents {
            let list = &tree.lists[parent];
            let bounds =
                list.lower_bounds(&self.query, &tree.centroids[parent], self.measure, MARGIN);
            self.frontiers[level - 1].bounded.extend(bounds.into_iter().zip(list.children()));
        }
    }
}

impl Frontier {
    fn measure(&mut self, ids: &[PartitionId], query: &[f32], measure: Measure, tree: &Tree) {
        self.measured.extend(ids.iter().map(|id| match measure {
            Measure::SquaredDistance => (squared_distance(query, &tree.centroids[id]), *id),
            Measure::InnerProduct => (-dot(query, &tree.centroids[id]), *id),
        }));
    }

    /// The likeliest of those that may be nearer than one of the `count` nearest measured partitions.
    fn take_rivals(&mut self, count: usize) -> Vec<PartitionId> {
        let limit = self.measured.select_nth_unstable_by(count - 1, |a, b| a.0.total_cmp(&b.0)).1.0;
        take_least(&mut self.bounded, count.max(BEAM_MIN), limit)
    }
}

/// Removes the `count` items with the lowest scores, as far as those are not above `limit`. Returns them in no order.
pub(crate) fn take_least<T>(items: &mut Vec<(f32, T)>, count: usize, mut limit: f32) -> Vec<T> {
    // The best so far gather at the end. Each selection among them lowers the limit, so most items cost one comparison.
    let mut kept = items.len();
    for at in (0..items.len()).rev() {
        if items[at].0 > limit {
            continue;
        }
        kept -= 1;
        items.swap(at, kept);
        if (items.len() - kept) / 4 > count {
            limit = select(&mut items[kept..], count);
            kept = items.len() - count;
        }
    }
    if items.len() - kept > count {
        select(&mut items[kept..], count);
        kept = items.len() - count;
    }
    items.drain(kept..).map(|(_, item)| item).collect()
}

/// Moves the `count` lowest of more items to the end. Returns the lowest score of the others.
fn select<T>(items: &mut [(f32, T)], count: usize) -> f32 {
    items.select_nth_unstable_by(items.len() - count - 1, |a, b| b.0.total_cmp(&a.0)).1.0
}
