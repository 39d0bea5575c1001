//! The checkpoint of a schema change. It is part of the job's row, and holds garbage collection back at its timestamp, so that the
//! next attempt can read the same rows.

use crate::host::JobHost;
use crate::run::Run;
use crate::store;
use crate::task::Task;
use core_domain::history::{encode_hold, job_hold_key};
use core_domain::{KvTransaction, Timestamp};
use schema_changes::checkpoint::ChangeCheckpoint;
use sql_base::records;
use sql_error::{SqlError, SqlResult};

impl<H: JobHost> Run<H> {
    /// Returns the checkpoint if garbage collection still keeps its rows, and otherwise discards it.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub async fn load_checkpoint(&self) -> SqlResult<Option<ChangeCheckpoint>> {
        let txn = records::begin(self.server.kv()).await?;
        let Task::Change(change) = self.lock(&*txn).await?.task else { return Ok(None) };
        let hold = records::claim_record::<Timestamp>(&*txn, &job_hold_key(self.id)).await?;
        txn.commit().await?;
        if change.checkpoint.is_some() && hold.is_none() {
            return self.discard_checkpoint().await.map(|()| None);
        }
        Ok(change.checkpoint.map(|own| *own))
    }

    /// # Errors
    /// As [`lock`](Self::lock).
    pub async fn save_checkpoint(
        &self,
        txn: &dyn KvTransaction,
        checkpoint: ChangeCheckpoint,
    ) -> SqlResult<()> {
        let mut job = self.lock(txn).await?;
        let Task::Change(change) = &mut job.task else {
            return Err(SqlError::internal("this kind of job has no checkpoint"));
        };
        // A hold that has expired must stay away.
        if change.checkpoint.is_none() {
            txn.put(job_hold_key(self.id), encode_hold(checkpoint.at))?;
        }
        change.checkpoint = Some(Box::new(checkpoint));
        self.save(txn, job)
    }

    /// Has the staged work erased.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub async fn discard_checkpoint(&self) -> SqlResult<()> {
        let txn = records::begin(self.server.kv()).await?;
        let mut job = self.lock(&*txn).await?;
        store::discard_checkpoint(&*txn, &mut job).await?;
        self.save(&*txn, job)?;
        Ok(txn.commit().await.map(drop)?)
    }

    /// For the transaction of a schema change, which may keep an old snapshot and so cannot [`succeed`](Self::succeed).
    /// `keeps_staged`: its catalog names the storage of the checkpoint.
    ///
    /// # Errors
    /// As [`lock`](Self::lock).
    pub async fn commit_with(&self, txn: &dyn KvTransaction, keeps_staged: bool) -> SqlResult<()> {
        let mut job = self.lock(txn).await?;
        if keeps_staged {
            store::remove_checkpoint(txn, &mut job).await?;
        }
        if let Task::Change(change) = &mut job.task {
            change.has_committed = true;
        }
        self.save(txn, job)
    }
}
