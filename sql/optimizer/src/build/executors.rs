//! Which operators run on DataFusion, and which of those on several threads. The estimates decide, unless hints do.

use super::builder::Builder;
use crate::decisions::Decision;
use crate::logical::Col;
use plan::hints::{Feature, Verdict};
use plan::optimize::Executor;
use plan::physical::{Estimate, Node};
use std::ops::Range;
use std::sync::Arc;

/// Where one operator runs.
#[derive(Clone, Copy)]
pub(super) struct Placement {
    /// The `Vectorize` hint for its kind, or the `Parallel` one if it `is_parallel`. `None` if DataFusion cannot run it.
    feature: Option<Feature>,
    pub is_vectorized: bool,
    pub is_parallel: bool,
}

impl Placement {
    pub const ON_ROWS: Self = Self { feature: None, is_vectorized: false, is_parallel: false };
}

impl Builder<'_> {
    /// For an operator that DataFusion can run. Hints name it by the subtree that defines `cols`.
    pub fn placement(&self, feature: Feature, cols: &Range<Col>, is_large: bool) -> Placement {
        let guide = &self.estimator.guide;
        let is_wanted = match guide.feature_of(cols, feature) {
            // DataFusion reads ahead, which a hint must not make a volatile function or a lock notice.
            Some(is_on) => is_on && (is_large || self.may_read_ahead()),
            None => is_large && !guide.vectorizes_only_named,
        };
        let is_vectorized = is_wanted && self.estimator.env.options.executor != Executor::Row;
        Placement { feature: Some(feature), is_vectorized, is_parallel: false }
    }

    /// The same for one that is too large for the row executor, whatever hints say.
    pub fn large_placement(&self, feature: Feature) -> Placement {
        let is_vectorized = self.estimator.env.options.executor != Executor::Row;
        Placement { feature: Some(feature), is_vectorized, is_parallel: false }
    }

    /// `serial`, unless several threads should compute the `input` of a sort or an aggregate. That is `None` if it never pays.
    pub fn or_parallel(
        &self,
        serial: Placement,
        feature: Feature,
        cols: &Range<Col>,
        input: Option<Estimate>,
    ) -> Placement {
        let (guide, options) = (&self.estimator.guide, self.estimator.env.options);
        let hints = guide.parallel(cols);
        let is_costly = input
            .zip(options.parallel_cost())
            .is_some_and(|(input, cost)| (input.total - self.search_cost).max(0.0) >= cost as f64);
        let is_parallel = guide.feature_of(cols, feature).unwrap_or_else(|| {
            hints.iter().all(|(_, workers, _)| *workers > 0)
                && (hints.iter().any(|(.., is_hard)| *is_hard)
                    || (is_costly && !guide.vectorizes_only_named))
        });
        match is_parallel && options.executor != Executor::Row && self.may_read_ahead() {
            true => Placement { feature: Some(feature), is_vectorized: true, is_parallel },
            false => serial,
        }
    }

    /// `node`, under DataFusion if `placement` or the session puts it there.
    pub fn placed_on(
        &mut self,
        placement: Placement,
        cols: &Range<Col>,
        node: Arc<Node>,
    ) -> Arc<Node> {
        if let Some(feature) = placement.feature {
            self.note_feature(&node, cols, feature, placement.is_vectorized);
        }
        if placement.is_parallel {
            for (hint, ..) in self.estimator.guide.parallel(cols) {
                self.decisions.note(&node, Decision::Verdict(hint, Verdict::Used));
            }
        }
        self.vectorized_if(placement.is_vectorized, node)
    }

    /// Volatile functions are called, and rows are locked, in one order.
    fn may_read_ahead(&self) -> bool {
        (self.volatile, self.locks) == (0, 0)
    }
}
