//! How often this node has scanned and changed each table and index, for `pg_stat_user_tables` and its kin.
//!
//! As in PostgreSQL, work counts whether or not its transaction commits.

use catalog::Oid;
use core_domain::time::cluster_micros;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use system_tables::RelationUsage;

/// The counters of one table or index; see [`RelationUsage`].
#[derive(Default)]
pub struct Counters {
    scans: AtomicU64,
    rows_read: AtomicU64,
    rows_fetched: AtomicU64,
    inserted: AtomicU64,
    updated: AtomicU64,
    deleted: AtomicU64,
    /// When this node first used the table that it belongs to, in microseconds since 1970. The relation is at least that old.
    first_seen: i64,
}

#[derive(Default)]
pub struct Usage(Mutex<HashMap<Oid, Arc<Counters>>>);

fn add(counter: &AtomicU64, count: u64) {
    if count > 0 {
        counter.fetch_add(count, Relaxed);
    }
}

impl Counters {
    pub fn count_reads(&self, scans: u64, rows_read: u64, rows_fetched: u64) {
        add(&self.scans, scans);
        add(&self.rows_read, rows_read);
        add(&self.rows_fetched, rows_fetched);
    }

    /// One read by primary key.
    #[inline]
    pub fn count_lookup(&self, is_found: bool) {
        self.count_reads(1, is_found.into(), is_found.into());
    }

    #[inline]
    pub fn count_changes(&self, [inserted, updated, deleted]: [u64; 3]) {
        add(&self.inserted, inserted);
        add(&self.updated, updated);
        add(&self.deleted, deleted);
    }

    /// Rows that were inserted or updated.
    pub fn written_rows(&self) -> u64 {
        self.inserted.load(Relaxed) + self.updated.load(Relaxed)
    }

    fn read(&self, read: impl Fn(&AtomicU64) -> u64) -> RelationUsage {
        RelationUsage {
            scans: read(&self.scans),
            rows_read: read(&self.rows_read),
            rows_fetched: read(&self.rows_fetched),
            inserted: read(&self.inserted),
            updated: read(&self.updated),
            deleted: read(&self.deleted),
        }
    }
}

impl Usage {
    /// The counters outlive changes of the relation's definition.
    #[inline]
    pub fn of(&self, relation: Oid) -> Arc<Counters> {
        let new = || Arc::new(Counters { first_seen: cluster_micros(), ..Counters::default() });
        self.0.lock().entry(relation).or_insert_with(new).clone()
    }

    /// For each relation, a time at which it existed already.
    pub fn first_seen(&self) -> HashMap<Oid, i64> {
        self.0.lock().iter().map(|(oid, counters)| (*oid, counters.first_seen)).collect()
    }

    #[inline]
    pub fn forget(&self, relation: Oid) {
        self.0.lock().remove(&relation);
    }

    #[inline]
    pub fn report(&self) -> HashMap<Oid, RelationUsage> {
        let all = self.0.lock();
        all.iter().map(|(oid, counters)| (*oid, counters.read(|one| one.load(Relaxed)))).collect()
    }

    pub fn reset(&self, relations: impl Iterator<Item = Oid>) {
        let all = self.0.lock();
        for counters in relations.filter_map(|oid| all.get(&oid)) {
            counters.read(|one| one.swap(0, Relaxed));
        }
    }
}
