//! What is worked out once for a vector index: its keys, and how values become points.

use crate::vector_queue::Queue;
use catalog::index_method::Metric;
use catalog::{IndexDescriptor, IndexKind, TableDescriptor};
use core_domain::Key;
use datum::Datum;
use vector_tree::{Measure, Position, Space, records};

pub struct VectorCode {
    pub queue: Queue,
    pub(crate) space: Space,
    metric: Metric,
    prefix: Key,
}

impl VectorCode {
    /// `None` for another kind of index.
    pub fn new(table: &TableDescriptor, index: &IndexDescriptor) -> Option<Self> {
        let IndexKind::Vector(metric) = index.kind else { return None };
        let dimensions = usize::try_from(table.index_keys(index)[0].1.typmod).unwrap_or_default();
        let prefix = Key::index_prefix(table.id, index.id);
        Some(Self { queue: Queue::new(&prefix), space: Space::new(dimensions), metric, prefix })
    }

    /// A transaction must lock it before it reads the tree that it will edit.
    pub fn head_key(&self) -> Key {
        self.key(&[records::HEAD])
    }

    pub(crate) fn key(&self, record: &[u8]) -> Key {
        [self.prefix.as_slice(), record].concat().into()
    }

    /// Unique in the cluster.
    pub(crate) fn tree_id(&self) -> u128 {
        self.prefix.as_slice().iter().fold(0, |id, byte| id << 8 | u128::from(*byte))
    }

    pub(crate) fn position(&self, value: &Datum) -> Position {
        match value {
            Datum::Vector(vector) => {
                let scale = if self.metric == Metric::Cosine { vector.norm().recip() } else { 1.0 };
                match scale.is_finite() {
                    true => {
                        Position::At(self.space.point(vector.values(), vector.positions(), scale))
                    }
                    false => Position::Undefined,
                }
            }
            Datum::Bits(bits) => {
                let values = Vec::from_iter(bits.bits().map(f32::from));
                let square = if self.metric == Metric::Jaccard {
                    values.iter().sum::<f32>().max(1.0)
                } else {
                    1.0
                };
                Position::At(self.space.point(&values, None, square.sqrt().recip().into()))
            }
            _ => Position::Null,
        }
    }

    pub(crate) fn measure(&self) -> Measure {
        if self.metric == Metric::InnerProduct {
            Measure::InnerProduct
        } else {
            Measure::SquaredDistance
        }
    }

    /// What the operator's result is in that measure. `None` if the two only tend to agree.
    pub(crate) fn measured(&self, distance: f64) -> Option<f32> {
        let measured = match self.metric {
            Metric::Euclidean => distance * distance,
            Metric::InnerProduct | Metric::Hamming => distance,
            Metric::Cosine => 2.0 * distance,
            Metric::Taxicab | Metric::Jaccard => return None,
        };
        self.space.is_exact().then_some(measured as f32)
    }
}
