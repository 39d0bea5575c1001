//! Proposes the rows of the nearest leaves, in the order of the lower bounds of their distances.
//!
//! The caller measures the proposed rows, and asks for more as long as a bound is below the distances that it has. A search that is
//! widened far enough proposes each row with a point exactly once.

use crate::descent::{Descent, take_least};
use crate::list::List;
use crate::{Measure, Point, Store, Tree};
use std::sync::Arc;

pub struct Search {
    tree: Tree,
    descent: Descent,
    margin: f32,
    leaves: Vec<Arc<List>>,
    /// The rows that have not been proposed: the lower bound, the position in `leaves`, and that in the leaf.
    candidates: Vec<(f32, (u32, u32))>,
    is_complete: bool,
}

impl Search {
    /// A lower bound is `margin` standard errors below the estimated distance.
    pub fn new(tree: Tree, query: Point, measure: Measure, margin: f32) -> Self {
        let descent = Descent::new(&tree, query, measure);
        Self {
            tree,
            descent,
            margin,
            leaves: Vec::new(),
            candidates: Vec::new(),
            is_complete: false,
        }
    }

    /// How many leaves are open.
    pub fn leaves(&self) -> usize {
        self.leaves.len()
    }

    /// Whether those are known to be all.
    pub fn is_complete(&self) -> bool {
        self.is_complete
    }

    /// The memory that it holds.
    pub fn bytes(&self) -> usize {
        self.tree.bytes() + size_of_val(&*self.candidates)
    }

    /// Opens the next leaves, until `leaves` are open.
    ///
    /// # Errors
    /// Those of `store`.
    pub async fn widen<S: Store>(&mut self, leaves: usize, store: &S) -> Result<(), S::Error> {
        let next = self.descent.widen(0, leaves, &mut self.tree, store).await?;
        self.tree.load(&next, store).await?;
        next.into_iter().for_each(|leaf| self.open(leaf));
        self.is_complete |= self.leaves.len() < leaves;
        Ok(())
    }

    /// The keys of the likeliest `count_max` rows in the open leaves, of those that may be at most as far as `limit`.
    pub fn propose(&mut self, limit: f32, count_max: usize) -> impl Iterator<Item = &[u8]> {
        let taken = take_least(&mut self.candidates, count_max, limit);
        taken.into_iter().map(|(leaf, at)| self.leaves[leaf as usize].member(at as usize))
    }

    fn open(&mut self, leaf: u64) {
        let (list, Descent { query, measure, .. }) = (&self.tree.lists[&leaf], &self.descent);
        let bounds = list.lower_bounds(query, &self.tree.centroids[&leaf], *measure, self.margin);
        let places = (0..list.len() as u32).map(|at| (self.leaves.len() as u32, at));
        self.candidates.extend(bounds.into_iter().zip(places));
        self.leaves.push(list.clone());
    }
}
