//! SQL text in, rows out: sessions, transactions, plans executed on the key-value interface.
//!
//! ```text
//! server/    what the sessions of one process share
//! session/   one client's settings, transaction and statements
//! locks/     table locks, advisory locks, and the views of all locks
//! handoff/   applies provisional writes to their tables, and resolves conflicts
//! jobs/      long work that outlives its statement and its node
//! backups/   backup and restore, as jobs
//! online_index/  CREATE and DROP INDEX CONCURRENTLY, as jobs
//! feeds/     replication slots and their streams
//! subscriptions/  applies the streams of other servers, as jobs
//! expiry/    deletes rows that have expired, as jobs
//! notify/    LISTEN and NOTIFY, events of the cluster
//! monitor/   metrics, statement statistics and kept traces
//! ```
//!
//! How `wire` drives a session:
//!
//! ```text
//! connect            let mut s = server.connect(params).await?       s.backend_key(), s.parameters()
//! simple query       let list = s.split(sql)?                        empty list: EmptyQueryResponse
//!                    if list.len() > 1 { s.begin_implicit() }        one statement commits by itself
//!                    for each: let p = s.plan(&statement).await?
//!                              match s.execute_simple(&p, vec![]).await? { Outcome::.. }   drain its rows
//!                    s.end_implicit().await?     commits, or rolls back after an error;
//!                                                before the last CommandComplete leaves
//! extended           Parse:   s.prepare(sql, &oids).await?           s.store_prepared(name, p)
//!                    Execute: unless this is the only Execute and Sync is already in the buffer:
//!                             s.begin_implicit() first (idempotent)
//!                    Sync:    s.end_implicit().await
//! COPY FROM STDIN    s.copy_write(&mut copy, chunk).await, s.copy_finish(copy).await -> tag,
//!                    s.copy_fail(copy, reason).await -> the error to send
//! ReadyForQuery      s.status(); before it s.take_parameter_changes(), s.take_notices(), and if idle
//!                    s.next_notification() until there is none
//! an error           whatever method failed, the session has already noted it (25P02 from now on in
//!                    a transaction block); for errors of wire's own (a bad Bind), call s.fail()
//! ```
//!
//! Execute a second time on the same portal = `RowStream::next` again: the stream is the portal.
//!
//! Invariants, as absences: nothing here knows ranges, replicas or its clients' sockets; no statement is retried
//! after a row or a notice of it has left; no plan outlives the catalog version that it was made for.

mod backups;
mod expiry;
mod feeds;
mod handoff;
#[cfg(test)]
#[path = "../../crates/query/tests/it/support/mod.rs"]
mod in_process_cluster;
mod jobs;
mod locks;
mod monitor;
mod notify;
mod online_index;
pub mod server;
pub mod session;
mod subscriptions;

pub use backup::Bucket;
pub use backups::schedule::BackupStatus;
pub use encryption::Keys;
pub use executor::copy::{CopyFormat, CopyIn, CopyOut};
pub use executor::statement::Outcome;
pub use executor::stored_row::{Field, StoredRow};
pub use executor::stream::{ColumnDesc, RowSource, RowStream};
pub use feeds::stream::ChangeStream;
pub use feeds::upkeep::FeedStatus;
pub use monitor::{Metrics, Totals, TraceSink};
pub use notify::Notification;
pub use pgstream::Dialer;
pub use server::catalog_copy::CatalogCopy;
pub use server::guarantees::{StatementCount, WaitCount};
pub use server::{
    ClusterView, ConnectParams, NoCluster, RuledLogin, Server, ServerConfig,
    TRANSACTION_BYTES_DEFAULT,
};
pub use session::prepared::{Prepared, Statement};
pub use session::replication::Reply;
pub use session::{Answer, Measurement, Session, Start, TransactionStatus};
pub use sql_base::Row;
pub use sql_base::cpu::{release_worker, supervised};
pub use sql_base::memory::QUERY_BYTES_DEFAULT;
pub use sql_base::spill::{DiskGuard, FilePurpose, SpillSpace};
pub use sql_base::{Notice, Severity, SqlError, SqlResult};
pub use system_tables::KeyUsage;
pub use vectorized::column_cache::COLUMN_BYTES_DEFAULT;
