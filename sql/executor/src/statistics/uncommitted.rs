//! What a running transaction contributes to statistics once it commits.
//!
//! Changed rows count only then: a background analysis that a long load triggered earlier would not see
//! them. The results of ANALYZE wait too, because they may describe rows, or a table, that a rollback
//! removes. This node's planner uses them in the meantime.

use super::Statistics;
use super::activity::Changes;
use super::cache::Preview;
use catalog::statistics::Analysis;
use core_domain::TableId;
use sql_base::disk_space::AddedData;
use std::collections::BTreeMap;
use std::sync::Arc;

#[derive(Default)]
pub struct Uncommitted {
    /// A rollback to a savepoint subtracts nothing: counting too much only brings an analysis forward.
    pub changes: BTreeMap<TableId, Changes>,
    /// Oldest first. A savepoint remembers how many there were.
    pub analyses: Vec<Preview>,
    /// What it has added to the disk space of roles and databases.
    pub added: AddedData,
}

impl AsMut<AddedData> for Uncommitted {
    fn as_mut(&mut self) -> &mut AddedData {
        &mut self.added
    }
}

impl Uncommitted {
    pub fn count(&mut self, table: TableId, changes: Changes) {
        self.changes.entry(table).or_default().add(changes);
    }

    pub fn add(&mut self, statistics: &Arc<Statistics>, analysis: Analysis) {
        self.analyses.push(statistics.preview(analysis));
    }

    /// The transaction's own analysis of `table`, or else the committed one.
    pub fn visible(&self, statistics: &Statistics, table: TableId) -> Option<Arc<Analysis>> {
        let mut own = self.analyses.iter().rev().map(Preview::analysis);
        own.find(|analysis| analysis.table == table)
            .cloned()
            .or_else(|| statistics.committed(table))
    }
}
