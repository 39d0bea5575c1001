//! Deletes the rows of a table that have expired.
//!
//! ```text
//! schedule.rs  starts a job for each table, once in `ttl_interval`
//! backlog.rs   reports the tables whose last job has left expired rows
//! sweep.rs     the job's pass over the table, in the order of its primary key
//! ```
//!
//! The job runs plain DELETE statements as the table's owner, so triggers, foreign keys and change feeds see them. It stores no
//! position: a node that takes it over begins at the first row.

mod backlog;
pub(crate) mod schedule;
mod sweep;

pub(crate) use backlog::Backlog;

use crate::jobs::{Run, store};
use catalog::Oid;
use futures::future::BoxFuture;
use serde::{Deserialize, Serialize};
use sql_base::SqlResult;

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct ExpiryTask {
    table: Oid,
}

impl ExpiryTask {
    pub fn carry_out(self, run: &Run) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(async move {
            let warning = sweep::sweep(run, self.table).await?;
            let txn = store::begin(&*run.server.kv).await?;
            let mut job = run.lock(&*txn).await?;
            job.warnings.extend(warning);
            run.succeed(&*txn, job).await?;
            Ok(txn.commit().await.map(drop)?)
        })
    }
}
