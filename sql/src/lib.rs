//! The SQL layer as `wire`, `node` and `admin` use it, and the services that work through sessions.
//!
//! [`start`] makes a [`Server`], and registers the services and their kinds of jobs. The `session` crate explains
//! how to drive a [`Session`].
//!
//! ```text
//! assembly.rs     puts a server together
//! console/        what the dashboard shows and does
//! advice.rs       gathers the workload for the index advisor
//! backups/        backup and restore, as jobs
//! standby/        follows another cluster, and takes its place
//! subscriptions/  applies the streams of other servers, as jobs
//! feeds/          replication slots and their streams
//! undo.rs         lets go of dropped tables when their time is over
//! change_jobs.rs  schema changes whose sessions are gone
//! expiry/         deletes rows that have expired, as jobs
//! handoff/        applies provisional writes to their tables, and resolves conflicts
//! ```
//!
//! Invariants: no other crate of the SQL layer depends on this one. A service runs SQL only in an internal session.

mod advice;
mod assembly;
mod backups;
mod change_jobs;
pub mod console;
mod expiry;
mod feeds;
mod handoff;
mod standby;
mod subscriptions;
mod undo;

pub use assembly::start;
pub use backup::Bucket;
pub use backups::chains::broken_chains_found;
pub use backups::schedule::{BackupStatus, backup_status};
pub use encryption::Keys;
pub use executor::copy::{CopyFormat, CopyIn, CopyOut};
pub use executor::statement::Outcome;
pub use executor::stored_row::{Field, StoredRow};
pub use executor::stream::{ColumnDesc, RowSource, RowStream};
pub use feeds::commands::{Reply, replication_command};
pub use feeds::stream::ChangeStream;
pub use feeds::upkeep::{FeedStatus, feed_statuses};
pub use handoff::drain::drain_hand_off;
pub use handoff::gateway::EdgeMerges;
pub use pgstream::Dialer;
pub use session::server::sites::edge_infos;
pub use session::{
    Announcement, Arrival, Change, Loss, Mobility, Permits, ProxiedLogin, QueuePlace, Rehearsal,
    Reopened, Sealed, Sequel, SessionAddress, lost_transaction,
};
pub use session::{
    Answer, CatalogCopy, ClusterView, ConnectParams, EdgeSchema, Measurement, Metrics, NoCluster,
    Notification, PipelineStart, Portal, Prepared, RuledLogin, Run, Server, ServerConfig, Session,
    SessionCore, Start, Statement, StatementCount, TRANSACTION_BYTES_DEFAULT, Totals, TraceSink,
    TransactionStatus, WaitCount,
};
pub use sql_base::Row;
pub use sql_base::cpu::{await_client, release_worker, supervised_connection};
pub use sql_base::memory::QUERY_BYTES_DEFAULT;
pub use sql_base::spill::{DiskGuard, FilePurpose, SpillSpace};
pub use sql_error::{Notice, Severity, SqlError, SqlResult};
pub use standby::status::{StandbyStatus, standby_position, standby_status};
pub use system_tables::{EdgeInfo, EdgeState, KeyUsage, TlsInfo};
pub use vectorized::column_cache::COLUMN_BYTES_DEFAULT;
