//! Keeps the column cache within its setting, frees the tables that are no longer scanned, and runs its background task.

use core_domain::KvStore;
use core_domain::services::Tracker;
use settings::system::SystemSettings;
use sql_base::cpu::supervised;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use vectorized::column_cache::{ColumnCache, Upkeep};

const EXPIRY_INTERVAL: Duration = Duration::from_mins(1);

pub(super) fn obey(cache: &ColumnCache, settings: &SystemSettings) {
    cache.resize(settings.number::<usize>("column_memory") << 10);
    // The changes since an older scan are no longer known.
    cache.expire(settings.duration("gc_retention"));
}

/// Runs until the settings are gone.
pub(super) async fn follow(
    cache: Arc<ColumnCache>,
    mut settings: watch::Receiver<Arc<SystemSettings>>,
) {
    while !matches!(tokio::time::timeout(EXPIRY_INTERVAL, settings.changed()).await, Ok(Err(_))) {
        let current = settings.borrow_and_update().clone();
        obey(&cache, &current);
    }
}

/// Folds and rebuilds the segments of recently scanned tables. Runs until it is dropped.
pub(super) async fn refresh(cache: Arc<ColumnCache>, kv: Arc<dyn KvStore>, tracker: Tracker) {
    supervised(Upkeep::new(cache, kv, tracker).run()).await;
}
