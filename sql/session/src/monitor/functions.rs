//! The counters of pg_stat_user_functions, for sessions with `track_functions`.

use catalog::{Catalog, Oid};
use parking_lot::Mutex;
use std::collections::HashMap;
use system_tables::FunctionUsage;

/// Further functions are not counted until a report or a reset has removed some.
const FUNCTIONS_MAX: usize = 100_000;

#[derive(Default)]
pub(crate) struct Functions(Mutex<HashMap<Oid, FunctionUsage>>);

impl Functions {
    pub fn count(&self, function: Oid, usage: FunctionUsage) {
        let mut all = self.0.lock();
        if all.len() < FUNCTIONS_MAX || all.contains_key(&function) {
            all.entry(function).or_default().add(usage);
        }
    }

    pub fn report(&self, catalog: Option<&Catalog>) -> HashMap<Oid, FunctionUsage> {
        let mut all = self.0.lock();
        if let Some(catalog) = catalog.filter(|_| all.len() == FUNCTIONS_MAX) {
            all.retain(|oid, _| catalog.routine(*oid).is_some());
        }
        all.clone()
    }

    pub fn reset(&self, database: Oid, catalog: &Catalog) {
        self.0
            .lock()
            .retain(|oid, _| catalog.routine(*oid).is_some_and(|own| own.database != database));
    }
}
