//! Starts and cancels jobs, and gives them what they need of this node.

use super::Server;
use super::peers::Question;
use core_domain::{DomainEvent, KvStore, NodeId};
use jobs::{JobHost, Jobs, Task, store};
use settings::system::SystemSettings;
use sql_base::records;
use sql_error::SqlResult;
use std::sync::Arc;

impl Server {
    /// From now on this node runs jobs, scheduled backups and the upkeep of slots, until it shuts down. An edge node runs none of them.
    pub fn start_jobs(self: &Arc<Self>) {
        if self.jobs.start() {
            let tasks = match self.kv.edge() {
                Some(_) => &self.services.edge_tasks,
                None => &self.services.job_tasks,
            };
            for task in tasks {
                self.background_tasks.lock().spawn(task(self));
            }
        }
    }

    /// Returns the job's id.
    pub async fn create_job(
        self: &Arc<Self>,
        task: Task,
        description: String,
        role: String,
    ) -> SqlResult<u64> {
        let txn = records::begin(&*self.kv).await?;
        let id = store::create(&*txn, task, description, Some(role), &**self).await?;
        txn.commit().await?;
        self.look_for_jobs();
        Ok(id)
    }

    /// Call it after a new job has been committed.
    pub(crate) fn look_for_jobs(self: &Arc<Self>) {
        self.start_jobs();
        self.jobs.wake();
    }

    /// Asks the job to stop. It commits nothing more, and its node then cleans up.
    ///
    /// # Errors
    /// 42704 if there is no such job, 55000 if it has ended.
    pub async fn cancel_job(&self, id: u64) -> SqlResult<()> {
        let txn = records::begin(&*self.kv).await?;
        store::cancel(&*txn, id).await?;
        txn.commit().await?;
        self.jobs.wake();
        Ok(())
    }
}

impl JobHost for Server {
    fn jobs(&self) -> &Jobs {
        &self.jobs
    }

    fn kv(&self) -> &dyn KvStore {
        &*self.kv
    }

    fn node(&self) -> NodeId {
        self.config.node
    }

    fn recovery(&self) -> u64 {
        self.config.cluster_view.recovery()
    }

    fn settings(&self) -> Arc<SystemSettings> {
        self.settings.current()
    }

    fn publish(&self, event: DomainEvent) {
        self.config.events.publish(event);
    }

    async fn statements_in_cluster(&self) -> u64 {
        let (others, _) = self.ask_all::<u64>(&Question::StatementCount).await;
        self.statement_count() + others.iter().sum::<u64>()
    }
}
