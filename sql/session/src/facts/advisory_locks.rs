//! `pg_advisory_lock` and the related functions.

use super::{Facts, try_before_blocking};
use crate::conflict_details::describe;
use core_domain::{ConsistencyLevel, WaitPolicy};
use datum::TypeContext;
use expr::session_facts::{AdvisoryKey, AdvisoryLocking};
use locks::advisory::Wanted;
use sql_error::{About, SqlError, sqlstate};

impl AdvisoryLocking for Facts {
    fn advisory_lock(
        &self,
        key: AdvisoryKey,
        shared: bool,
        until_commit: bool,
        attempt: bool,
    ) -> expr::Result<bool> {
        self.server.require_centre("taking an advisory lock")?;
        let wanted = Wanted { key, shared };
        let wait = match attempt {
            true => WaitPolicy::SkipLocked,
            false => WaitPolicy::Wait(self.limits.lock),
        };
        let (advisory, kv) = (&self.core.advisory, &*self.server.kv);
        self.core.end_reservations();
        try_before_blocking(async {
            let result = tokio::select! {
                biased;
                taken = advisory.lock(kv, self.scope.database, wanted, until_commit, wait) => {
                    taken.map_err(|error| {
                        let mut error = SqlError::from(error);
                        if let Some(About::Race(lost)) = error.about.take() {
                            let types = TypeContext::default();
                            describe(&mut error, &lost, &self.scope.catalog, &types);
                        }
                        error
                    })
                }
                error = self.interrupted() => Err(error),
            };
            match &result {
                // What its last holder did before is to be seen from now on.
                Ok(true) if self.txn.statement().guarantee.asked != ConsistencyLevel::Strong => {
                    match kv.now().await {
                        Ok(now) => self.core.saw_beside(now),
                        Err(error) => {
                            let _ = advisory.unlock(self.scope.database, wanted).await;
                            return Err(error.into());
                        }
                    }
                }
                Ok(_) => {}
                Err(_) => advisory.tidy(self.scope.database, wanted).await,
            }
            result
        })
    }

    fn advisory_unlock(&self, key: AdvisoryKey, shared: bool) -> expr::Result<bool> {
        let wanted = Wanted { key, shared };
        let unlocked = try_before_blocking(self.core.advisory.unlock(self.scope.database, wanted))?;
        if !unlocked {
            let mode = if shared { "ShareLock" } else { "ExclusiveLock" };
            let text = format!("you don't own a lock of type {mode}");
            self.core.notice(SqlError::warning(sqlstate::WARNING, text));
        }
        Ok(unlocked)
    }

    fn advisory_unlock_all(&self) -> expr::Result<()> {
        try_before_blocking(self.core.advisory.unlock_all())
    }
}
