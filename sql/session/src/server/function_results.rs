//! After an upgrade, switches each database to the corrected results of immutable functions, as soon as its keys allow that.
//!
//! The switch is a schema change, so it takes effect on all nodes at once.

use super::Server;
use catalog::builtin::BOOTSTRAP_ROLE;
use core_domain::services::{Service, Tracker};
use schema_changes::{CatalogChange, function_results};
use sql_base::records;
use sql_error::SqlResult;
use std::sync::{Arc, Weak};
use std::time::Duration;

const INTERVAL: Duration = Duration::from_secs(2);

impl Server {
    pub(super) fn correct_function_results(self: &Arc<Self>) {
        if tokio::runtime::Handle::try_current().is_ok() {
            let (server, mut tasks) = (Arc::downgrade(self), self.background_tasks.lock());
            tasks.spawn(Service::ClusterMetadata.task(|tracker| follow(server, tracker)));
        }
    }
}

async fn follow(server: Weak<Server>, tracker: Tracker) {
    let mut settled = None;
    loop {
        tokio::time::sleep(INTERVAL).await;
        let Some(server) = server.upgrade() else { return };
        let catalog = server.catalog.peek().filter(|_| !server.is_upgrading());
        let Some(catalog) = catalog.filter(|own| Some(own.version()) != settled) else { continue };
        let is_due = function_results::due(&catalog).next().is_some();
        let switched =
            tracker.attempt(async { if is_due { switch(&server).await } else { Ok(()) } });
        if switched.await.is_ok() {
            settled = Some(catalog.version());
        }
    }
}

async fn switch(server: &Server) -> SqlResult<()> {
    if function_results::due(&*server.catalog.refresh().await?).next().is_none() {
        return Ok(());
    }
    let txn = records::begin(&*server.kv).await?;
    let changing = server.change_catalog(&*txn, |newest| {
        let mut change = CatalogChange::new(newest, 0, BOOTSTRAP_ROLE, &[]);
        function_results::correct(&mut change)?;
        Ok((change.finish(), ()))
    });
    let (update, ()) = changing.await?;
    server.catalog.install(update.catalog, txn.commit().await?.timestamp);
    Ok(())
}
