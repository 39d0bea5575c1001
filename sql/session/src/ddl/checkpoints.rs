//! Gives the change of a job the numbers under which it stages its work (`sql/ddl/src/staging.rs`): new ones, or those of the job's
//! checkpoint.

use super::online;
use crate::server::Server;
use crate::state::Session;
use async_trait::async_trait;
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::{Catalog, Oid};
use core_domain::{Feature, KvTransaction};
use ddl::{CheckpointStore, SchemaChange, Staging};
use executor::execution::ExecContext;
use jobs::Run;
use schema_changes::CatalogChange;
use schema_changes::checkpoint::{ChangeCheckpoint, IndexIds, Numbers, is_undisturbed};
use schema_changes::private::SchemaLocks;
use sql_base::records;
use sql_error::SqlResult;
use std::sync::Arc;
use std::time::Duration;

/// Deadlock detection does not know that the change waits for the transaction that reserves its index ids.
const RESERVING_MAX: Duration = Duration::from_secs(2);

#[derive(Default)]
pub(super) struct Checkpoints {
    numbers: Numbers,
    resumed: Option<ChangeCheckpoint>,
    has_tried_reserving: bool,
}

struct JobStore(Arc<Run<Server>>);

impl Checkpoints {
    /// For a client's or a job's own statement. `None` unless it is the first change of a transaction that another node could repeat.
    ///
    /// # Errors
    /// 57014 if the session's job is cancelled or taken over.
    pub async fn load(session: &Session, ctx: &ExecContext) -> SqlResult<Option<Self>> {
        let is_job = match &session.job {
            Some(job) => job.takes_checkpoints && !session.routines.is_nested(),
            None => online::is_alone(session),
        };
        // An event trigger would read at a snapshot from before the staged rows.
        let needs_own_writes = session.txn.isolation.keeps_snapshot()
            && !ctx.catalog.event_triggers_of(ctx.database).is_empty();
        if !is_job
            || needs_own_writes
            || !can_move(session, ctx)
            || !ctx.host.has_feature(Feature::SchemaChangeJobs)
            || session.txn.catalog.is_some()
            || session.txn.deferred_locks.is_some()
        {
            return Ok(None);
        }
        let resumed = match &session.job {
            Some(job) => job.load_checkpoint().await?,
            None => None,
        };
        let numbers = resumed.as_ref().map(|own| own.numbers.clone()).unwrap_or_default();
        Ok(Some(Self { numbers, has_tried_reserving: resumed.is_some(), resumed }))
    }

    pub fn index_ids(&self) -> &IndexIds {
        &self.numbers.index_ids
    }

    /// That of the earlier attempt.
    pub fn first_oid(&self) -> Option<Oid> {
        self.resumed.as_ref().map(|own| own.numbers.oids.start)
    }

    /// Reserves ids for the new indexes of `change`, whose key locks must not be held yet. Returns whether the statement must be
    /// planned again. An index that gets no reserved id is built without checkpoints.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn reserve(&mut self, server: &Server, change: &SchemaChange) -> SqlResult<bool> {
        let counts = change.new_index_counts();
        if counts.is_empty() || std::mem::replace(&mut self.has_tried_reserving, true) {
            return Ok(false);
        }
        let make = |newest: &Catalog| {
            // It creates nothing, so it needs no database, owner or search path.
            let mut change = CatalogChange::new(newest, 0, BOOTSTRAP_ROLE, &[]);
            let ids = IndexIds::reserve(&mut change, &counts);
            Ok((change.finish(), ids))
        };
        let txn = records::begin(&*server.kv).await?;
        let writing = server.change_catalog(&*txn, make);
        if let Ok(written) = tokio::time::timeout(RESERVING_MAX, writing).await {
            let (_, ids) = written?;
            txn.commit().await?;
            self.numbers.index_ids = ids;
        }
        Ok(true)
    }

    /// Discards a checkpoint that does not fit the change, which has these locks and needs so many `oids`. Returns whether it has,
    /// so that the statement must be planned again.
    ///
    /// # Errors
    /// Those of the store.
    pub async fn discard_if_stale(
        &mut self,
        session: &Session,
        (is_online, keys, oids): (bool, &SchemaLocks, u32),
        newest: &Catalog,
    ) -> SqlResult<bool> {
        let Some((resumed, job)) = self.resumed.as_ref().zip(session.job.as_ref()) else {
            return Ok(false);
        };
        if is_online
            && resumed.numbers.oids.len() == oids as usize
            && is_undisturbed(&*session.server.catalog.at(resumed.at).await?, newest, keys)
        {
            return Ok(false);
        }
        job.discard_checkpoint().await?;
        *self = Self::default();
        Ok(true)
    }

    /// Has `change` stage its work for `job`.
    pub fn stage(self, change: &mut SchemaChange, job: Arc<Run<Server>>) {
        let numbers = Numbers { oids: change.oids(), ..self.numbers };
        change.stage(Staging { store: Arc::new(JobStore(job)), numbers, resumed: self.resumed });
    }
}

/// A proxy repeats the statement itself, and no other session has this one's temporary objects.
pub(super) fn can_move(session: &Session, ctx: &ExecContext) -> bool {
    session.exported.is_none() && ctx.catalog.temporary_version() == 0
}

#[async_trait]
impl CheckpointStore for JobStore {
    async fn save(&self, txn: &dyn KvTransaction, checkpoint: ChangeCheckpoint) -> SqlResult<()> {
        self.0.save_checkpoint(txn, checkpoint).await
    }
}
