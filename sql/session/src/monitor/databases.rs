//! The counters of pg_stat_database that are no sums over tables.

use catalog::Oid;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use system_tables::DatabaseUsage;

/// Each session holds that of its database.
pub(crate) type DatabaseCounters = Arc<Mutex<DatabaseUsage>>;

#[derive(Default)]
pub(crate) struct Databases(Mutex<HashMap<Oid, DatabaseCounters>>);

impl Databases {
    pub fn of(&self, database: Oid) -> DatabaseCounters {
        self.0.lock().entry(database).or_default().clone()
    }

    pub fn report(&self) -> HashMap<Oid, DatabaseUsage> {
        self.0.lock().iter().map(|(oid, counters)| (*oid, *counters.lock())).collect()
    }

    /// `now` is in microseconds since 1970.
    pub fn reset(&self, database: Oid, now: i64) {
        *self.of(database).lock() = DatabaseUsage { reset_at: now, ..DatabaseUsage::default() };
    }
}
