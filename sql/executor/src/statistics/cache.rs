//! The statistics that this node knows. Nothing here waits or reads the store.

use super::activity::Activity;
use catalog::TableDescriptor;
use catalog::statistics::{Analysis, ColumnStatistics, GroupStatistics, TableStatistics};
use core_domain::TableId;
use parking_lot::RwLock;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use tokio::sync::Notify;

/// A count that grows or shrinks by this factor, or a fraction that moves by this much, may change plans.
const MATERIAL_FACTOR: f64 = 1.2;
const MATERIAL_FRACTION: f64 = 0.05;

#[derive(Default)]
pub struct Statistics {
    tables: RwLock<Tables>,
    version: AtomicU64,
    pub activity: Activity,
    /// Wakes the task that loads stored statistics.
    pub reload: Notify,
    /// While false, the next statement wakes that task: this node may have missed an event.
    pub is_fresh: AtomicBool,
}

#[derive(Default)]
struct Tables {
    committed: HashMap<TableId, Committed>,
    /// Of running transactions, oldest first.
    previews: HashMap<TableId, Vec<Arc<Analysis>>>,
}

struct Committed {
    newest: Arc<Analysis>,
    /// The statistics that last changed the version, so that small changes add up.
    announced: Arc<TableStatistics>,
}

impl Statistics {
    /// What the planner estimates with. Asking about a table that has none schedules its analysis.
    pub fn of(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        let tables = self.tables.read();
        let preview = tables.previews.get(&table.id).and_then(|previews| previews.last());
        let found = preview.or_else(|| tables.committed.get(&table.id).map(|known| &known.newest));
        let found = found.map(|analysis| analysis.valid_for(table));
        drop(tables);
        if found.is_none() {
            self.activity.planned_without_statistics(table.id);
        }
        found
    }

    /// Changes after an answer of [`of`](Self::of) has changed materially.
    pub fn version(&self) -> u64 {
        self.note_use();
        self.version.load(Ordering::Acquire)
    }

    /// Starts a reload in the background if the last one is long ago.
    pub fn note_use(&self) {
        if !self.is_fresh.load(Ordering::Relaxed) && !self.is_fresh.swap(true, Ordering::Relaxed) {
            self.reload.notify_one();
        }
    }

    pub fn committed(&self, table: TableId) -> Option<Arc<Analysis>> {
        self.tables.read().committed.get(&table).map(|known| known.newest.clone())
    }

    /// Whether a running transaction of this node is analyzing all columns of the table, or has done so.
    pub fn is_being_analyzed(&self, table: TableId) -> bool {
        let is_complete =
            |previews: &Vec<Arc<Analysis>>| previews.iter().any(|own| own.is_complete);
        self.activity.is_being_sampled(table)
            || self.tables.read().previews.get(&table).is_some_and(is_complete)
    }

    pub fn analyzed_tables(&self) -> Vec<TableId> {
        self.tables.read().committed.keys().copied().collect()
    }

    /// Takes in a stored analysis, unless a later one is known.
    pub fn install(&self, newest: Arc<Analysis>) {
        let mut tables = self.tables.write();
        let known = tables.committed.get(&newest.table);
        if known.is_some_and(|known| known.newest.sampled_at >= newest.sampled_at) {
            return;
        }
        let still_good = known
            .filter(|known| newest.is_automatic && known.newest.types == newest.types)
            .map(|known| known.announced.clone())
            .filter(|announced| !differ_materially(announced, &newest.statistics));
        if still_good.is_none() {
            self.version.fetch_add(1, Ordering::Release);
        }
        let announced = still_good.unwrap_or_else(|| newest.statistics.clone());
        tables.committed.insert(newest.table, Committed { newest: newest.clone(), announced });
        drop(tables);
        if newest.is_complete {
            self.activity.analyzed(newest.table, newest.sampled_at);
        }
    }

    /// Forgets a table that no longer exists.
    pub fn remove(&self, table: TableId) {
        self.tables.write().committed.remove(&table);
    }

    pub(super) fn preview(self: &Arc<Self>, analysis: Analysis) -> Preview {
        let analysis = Arc::new(analysis);
        self.tables.write().previews.entry(analysis.table).or_default().push(analysis.clone());
        self.version.fetch_add(1, Ordering::Release);
        Preview { cache: self.clone(), analysis }
    }
}

/// An analysis that is not stored yet. The planner uses it until this is dropped.
pub struct Preview {
    cache: Arc<Statistics>,
    analysis: Arc<Analysis>,
}

impl Preview {
    pub fn analysis(&self) -> &Arc<Analysis> {
        &self.analysis
    }
}

impl Drop for Preview {
    fn drop(&mut self) {
        let mut tables = self.cache.tables.write();
        if let Some(previews) = tables.previews.get_mut(&self.analysis.table) {
            previews.retain(|other| !Arc::ptr_eq(other, &self.analysis));
            if previews.is_empty() {
                tables.previews.remove(&self.analysis.table);
            }
        }
        self.cache.version.fetch_add(1, Ordering::Release);
    }
}

fn differ_materially(old: &TableStatistics, new: &TableStatistics) -> bool {
    counts_differ(old.rows, new.rows)
        || old.columns.len() != new.columns.len()
        || old.columns.iter().zip(&new.columns).any(|(old, new)| columns_differ(old, new))
        || old.groups.len() != new.groups.len()
        || old.groups.iter().zip(&new.groups).any(|(old, new)| groups_differ(old, new))
}

fn groups_differ(old: &GroupStatistics, new: &GroupStatistics) -> bool {
    old.columns != new.columns
        || counts_differ(old.distinct, new.distinct)
        || share_fell(&old.common, &new.common)
        || share_fell(&new.common, &old.common)
}

/// Whether a common value, or combination, is materially rarer in `to`.
fn share_fell<T: PartialEq>(from: &[(T, f64)], to: &[(T, f64)]) -> bool {
    let mut large = from.iter().filter(|(_, share)| *share > MATERIAL_FRACTION);
    large.any(|(value, share)| {
        let now = to.iter().find(|(other, _)| other == value).map_or(0.0, |(_, s)| *s);
        share - now > MATERIAL_FRACTION
    })
}

fn columns_differ(old: &ColumnStatistics, new: &ColumnStatistics) -> bool {
    // The fraction of the histogram that lies below each old bound.
    let bounds_moved = || {
        old.histogram.iter().any(|bound| {
            let below = |of: &ColumnStatistics| {
                of.histogram.partition_point(|other| other < bound) as f64
                    / of.histogram.len().max(1) as f64
            };
            (below(old) - below(new)).abs() > 2.0 * MATERIAL_FRACTION
        })
    };
    old.column != new.column
        || counts_differ(old.distinct, new.distinct)
        || (old.null_fraction - new.null_fraction).abs() > MATERIAL_FRACTION
        || share_fell(&old.common, &new.common)
        || share_fell(&new.common, &old.common)
        || bounds_moved()
}

fn counts_differ(a: f64, b: f64) -> bool {
    a.max(b) > a.min(b) * MATERIAL_FACTOR
}

#[cfg(test)]
mod tests {
    use super::*;
    use catalog::ColumnId;
    use core_domain::Timestamp;
    use datum::{Datum, SqlType};

    /// An automatic analysis of one column with the values from `first` to `first + 100`.
    fn analysis(at: u64, rows: f64, first: i32) -> Analysis {
        let column = ColumnStatistics {
            column: ColumnId(1),
            null_fraction: 0.0,
            distinct: 101.0,
            bytes: 1.0,
            common: Vec::new(),
            histogram: (first..=first + 100).map(Datum::Int4).collect(),
        };
        Analysis {
            table: TableId::new(1, 1),
            sampled_at: Timestamp(at),
            is_automatic: true,
            is_complete: true,
            last_manual: None,
            last_automatic: Some(Timestamp(at)),
            types: vec![SqlType::Int4.into()],
            statistics: Arc::new(TableStatistics {
                rows,
                columns: vec![column],
                groups: Vec::new(),
            }),
        }
    }

    #[test]
    fn the_version_changes_when_differences_add_up_and_after_every_analyze_command() {
        let cache = Statistics::default();
        let changes_version = |analysis: Analysis| {
            let before = cache.version();
            cache.install(Arc::new(analysis));
            cache.version() != before
        };
        assert!(changes_version(analysis(1, 1000.0, 0)));
        assert!(!changes_version(analysis(2, 1150.0, 0)));
        assert!(changes_version(analysis(3, 1300.0, 0)));
        assert!(!changes_version(analysis(4, 1300.0, 3)));
        assert!(changes_version(analysis(5, 1300.0, 30)));
        assert!(changes_version(Analysis { is_automatic: false, ..analysis(6, 1300.0, 30) }));
    }

    #[test]
    fn an_earlier_sample_does_not_replace_a_later_one() {
        let cache = Statistics::default();
        cache.install(Arc::new(analysis(2, 20.0, 0)));
        cache.install(Arc::new(analysis(1, 10.0, 0)));
        assert_eq!(cache.committed(TableId::new(1, 1)).unwrap().statistics.rows, 20.0);
    }
}
