//! Jobs: long work that outlives its statement and its node.
//!
//! ```text
//! created ─▶ pending ─▶ a node claims it ─▶ running ─▶ succeeded, failed or cancelled
//!                              ▲               │ no heartbeat for ten seconds
//!                              └───────────────┘
//!
//! runner.rs  decides which jobs this node runs
//! attachment.rs  a job that a client's session runs
//! checkpoints.rs  how far a schema change has durably got
//! run.rs     one node's attempt at one job: claim, heartbeats, retries, the end
//! pacer.rs   leaves room for clients
//! store.rs   the rows of jobs in the system range
//! host.rs    what jobs need of their node
//! job.rs     one row
//! task.rs    what each kind of job stores in it
//! ```
//!
//! A job commits its work in transactions that also lock its row ([`Run::lock`]). A node that has lost its claim therefore
//! commits nothing more. A new kind of job is a variant of [`Task`], and a [`JobKind`] in [`Kinds`].
//!
//! Invariants: this crate carries out no task itself, and opens no session.

mod attachment;
mod checkpoints;
mod host;
mod job;
mod pacer;
mod run;
mod runner;
pub mod store;
mod task;

pub use attachment::Attachment;
pub use host::{JobHost, Jobs};
pub use job::{Job, Progress, Status};
pub use pacer::Pacer;
pub use run::{JobKind, Kinds, PATIENCE, Run, persistently};
pub use runner::{JobSchedule, TAKEOVER_TIMEOUT, run_jobs};
pub use task::{
    BackupTask, ChangeStatement, ChangeTask, Checkpoint, ExpiryTask, Goal, IndexTask, RestoreTask,
    StandbyTask, SubscriptionTask, Task,
};
