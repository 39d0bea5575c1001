//! The rows that a cursor FOR UPDATE has found, and locks only when they are fetched.

use parking_lot::Mutex;
use plan::physical::Lock;
use sql_base::Row;
use std::sync::{Arc, Weak};

/// The rows that one operator has found and not locked yet.
pub(crate) struct Pending {
    pub plan: Arc<Lock>,
    pub rest: std::vec::IntoIter<Row>,
    /// The last one that it has locked.
    pub last: Option<Row>,
}

impl Pending {
    pub fn new(plan: &Arc<Lock>, found: Vec<Row>) -> Self {
        Self { plan: plan.clone(), rest: found.into_iter(), last: None }
    }

    pub fn take(&mut self, wanted: usize) -> Vec<Row> {
        self.rest.by_ref().take(wanted).collect()
    }
}

/// Those of all running operators of one cursor.
#[derive(Default)]
pub(crate) struct Unfetched(Mutex<Vec<Weak<Mutex<Pending>>>>);

impl Unfetched {
    pub fn add(&self, pending: &Arc<Mutex<Pending>>) {
        let mut all = self.0.lock();
        all.retain(|known| known.strong_count() > 0);
        all.push(Arc::downgrade(pending));
    }

    pub fn all(&self) -> Vec<Arc<Mutex<Pending>>> {
        self.0.lock().iter().filter_map(Weak::upgrade).collect()
    }
}
