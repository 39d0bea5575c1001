//! The statistics that this node knows.

use catalog::TableDescriptor;
use catalog::statistics::TableStatistics;
use std::sync::Arc;

#[derive(Default)]
pub(crate) struct Statistics;

impl Statistics {
    pub fn of(&self, _: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        None
    }

    pub fn version(&self) -> u64 {
        0
    }
}
