//! Connects the resource limits of roles and databases (`sql_base::resources`) to the catalog, the cluster and the views.
//!
//! ```text
//! mod.rs           the background tasks; the limits that a session shows
//! report.rs        `shanghai.resource_use` and the metrics
//! lock_holders.rs  finds the sessions that must not be held back
//! disk.rs          measures the disk space of roles and databases
//! stored.rs        reads the limits from the catalog
//! ```

mod disk;
mod lock_holders;
mod report;
mod stored;

pub(super) use disk::TableSizes;
pub(super) use lock_holders::Workers;
pub(super) use stored::limits_of;

use super::Server;
use crate::session_core::SessionCore;
use core_domain::services::{Service, Tracker};
use settings::registry::{SPECS, limit_position};
use sql_base::resources::{GroupId, Limit};
use std::sync::{Arc, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(1);

pub(super) fn start(server: &Arc<Server>) {
    if tokio::runtime::Handle::try_current().is_err() {
        return;
    }
    let (weak, mut tasks) = (|| Arc::downgrade(server), server.background_tasks.lock());
    tasks.spawn(Service::ResourceLimits.task(|tracker| follow_catalog(weak(), tracker)));
    // An edge node has no lock table, and asks the centre for nothing that it can do without.
    if server.kv.edge().is_none() {
        tasks.spawn(Service::ResourceLimits.task(|tracker| disk::follow(weak(), tracker)));
    }
    tasks.spawn(Service::ResourceLimits.task(|tracker| lock_holders::follow(weak(), tracker)));
}

/// The catalog cache passes on each new catalog's limits, but only new statements make it look for one. A node may be busy with old ones.
async fn follow_catalog(server: Weak<Server>, tracker: Tracker) {
    let mut cpu_nanos = 0;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let Some(catalog) = server.catalog.peek() else { continue };
        let resources = &server.shared.resources;
        resources.tidy(|id| match id {
            GroupId::Role(oid) => oid == 0 || catalog.role(oid).is_some(),
            GroupId::Database(oid) => catalog.database(oid).is_some(),
        });
        if std::mem::replace(&mut cpu_nanos, resources.cpu_nanos()) != cpu_nanos {
            server.catalog.known();
        }
        tracker.finish();
    }
}

impl SessionCore {
    /// Makes SHOW answer with the limits of the session's role, and otherwise with those of its database.
    pub(crate) fn show_resource_limits(&self) {
        let limits = self.consumer.account.groups().each_ref().map(|group| group.limits());
        for limit in Limit::ALL {
            let Some(at) = limit_position(limit.setting()) else { continue };
            let value = limits.iter().find_map(|own| own.get(limit)).map(|own| own.to_string());
            self.settings.lock().publish(at, value.as_deref().unwrap_or(SPECS[at].default));
        }
    }
}
