//! Puts a server together with its services.

use crate::advice::Advisor;
use crate::backups::export::BackupJob;
use crate::backups::restore::RestoreJob;
use crate::backups::{BackupSchedule, Backups};
use crate::change_jobs::{ChangeJob, IndexJob};
use crate::expiry::{ExpiryJob, ExpirySchedule};
use crate::feeds::{Feeds, upkeep};
use crate::handoff::mark_expiry::expire_marks;
use crate::handoff::service::Merges;
use crate::standby::{StandbyJob, Standbys, status};
use crate::subscriptions::SubscriptionJob;
use crate::subscriptions::statements::Subscriptions;
use crate::undo::UndoSchedule;
use core_domain::KvStore;
use core_domain::services::Service;
use futures::future::BoxFuture;
use jobs::{JobSchedule, Kinds, run_jobs};
use session::server::services::Services;
use session::{Server, ServerConfig};
use std::sync::Arc;

static JOB_KINDS: Kinds<Server> = Kinds {
    backup: &BackupJob,
    restore: &RestoreJob,
    index: &IndexJob,
    change: &ChangeJob,
    expiry: &ExpiryJob,
    subscription: &SubscriptionJob,
    standby: &StandbyJob,
};

/// Starts the SQL layer of one node. Jobs wait for [`Server::start_jobs`], or for the first statement that creates one.
pub fn start(kv: Arc<dyn KvStore>, config: ServerConfig) -> Arc<Server> {
    functions::install();
    let mut services = Services::default();
    services.advice.register(Box::new(Advisor));
    services.backups.register(Box::new(Backups::default()));
    services.feeds.register(Box::new(Feeds::default()));
    services.subscriptions.register(Box::new(Subscriptions));
    services.standbys.register(Box::new(Standbys::default()));
    services.hand_off.register(Box::new(Merges));
    services.job_tasks.push(job_runner);
    services.job_tasks.push(mark_expiry);
    services.job_tasks.push(slot_upkeep);
    services.job_tasks.push(session::server::sites::upkeep);
    services.job_tasks.push(session::server::sequence_reserves::upkeep);
    services.edge_tasks.push(session::server::sequence_reserves::upkeep_on_edge);
    services.job_tasks.push(standby_watch);
    Server::new(kv, config, &optimizer::CostBased, services)
}

fn job_runner(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    let schedules: Vec<Box<dyn JobSchedule<Server>>> = vec![
        Box::new(BackupSchedule),
        Box::new(ExpirySchedule::default()),
        Box::new(UndoSchedule::default()),
    ];
    Box::pin(Service::Jobs.task(move |tracker| run_jobs(server, &JOB_KINDS, schedules, tracker)))
}

fn mark_expiry(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::Expiry.task(move |tracker| expire_marks(server, tracker)))
}

fn standby_watch(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::ClusterMetadata.task(move |tracker| status::watch(server, tracker)))
}

fn slot_upkeep(server: &Arc<Server>) -> BoxFuture<'static, ()> {
    let server = Arc::downgrade(server);
    Box::pin(Service::Slots.task(move |tracker| upkeep::follow(server, tracker)))
}
