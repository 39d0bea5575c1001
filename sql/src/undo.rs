//! Lets go of dropped tables once they can no longer be brought back.

use async_trait::async_trait;
use core_domain::{Feature, KvTransaction};
use jobs::{Job, JobSchedule};
use session::Server;
use sql_error::SqlResult;
use std::time::Duration;

#[derive(Default)]
pub(crate) struct UndoSchedule {
    knows_settings: bool,
}

#[async_trait]
impl JobSchedule<Server> for UndoSchedule {
    async fn follow(
        &mut self,
        server: &Server,
        txn: &dyn KvTransaction,
        _: &[Job],
    ) -> SqlResult<Option<Duration>> {
        // A node that has just started may not know the cluster's version or settings yet.
        if server.require_feature(Feature::Undrop).is_err() {
            return Ok(None);
        }
        if !self.knows_settings {
            server.settings.reload().await?;
            self.knows_settings = true;
        }
        let has_released =
            ddl::undo::release_due(&*server.kv, txn, server.undrop_retention()).await?;
        Ok(has_released.then_some(Duration::ZERO))
    }
}
