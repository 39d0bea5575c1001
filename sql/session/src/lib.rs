//! Sessions, and the server state that the sessions of one node share.
//!
//! ```text
//! moves/               sessions that a proxy moves between nodes
//! connect/             opens and closes sessions, for clients and for background work
//! worker/              takes part in the distributed queries of other nodes
//! statement/           runs a plan: dispatch, retries, the short paths, measurement
//! commands/            SET, SHOW, cursors and other statements that need no executor
//! ddl/                 the locks and steps of a schema change
//! routines/            functions, procedures, triggers and DO
//! transaction/         BEGIN to COMMIT: snapshots, table locks, checks at commit
//! planning/            text to plan, through the plan cache
//! state/               `Session` and its parts: transaction, portals, prepared statements, ...
//! facts/               answers what the executor and SQL functions ask of a session
//! server/              `Server`: caches, peers, logins, the registered services
//! prepared/            a planned statement
//! moments.rs           the text of AS OF SYSTEM TIME
//! session_core/        the part of a session that other tasks see: settings, identity, cancellation
//! notify/              the queue of LISTEN and NOTIFY
//! monitor/             metrics, statement statistics and kept traces
//! conflict_details.rs  names the table and the row of a conflict
//! reg_names.rs         the text of OID alias types
//! ```
//!
//! A module imports only those below it. Statements nest, however: a routine, EXECUTE or a deferred trigger runs
//! another statement. Such calls go back up through methods of [`Session`], such as `execute_plan` and `lending`.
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
//! No service is named here except through a trait of [`server::services`].

#![recursion_limit = "256"]

mod commands;
mod conflict_details;
mod connect;
mod ddl;
mod facts;
pub mod moments;
pub mod monitor;
mod moves;
mod notify;
mod planning;
mod prepared;
mod reg_names;
mod routines;
pub mod server;
mod session_core;
mod state;
mod statement;
mod transaction;
mod worker;

#[cfg(test)]
#[path = "../../../crates/query/tests/it/support/mod.rs"]
mod in_process_cluster;

pub use connect::{InternalRole, InternalSession};
pub use monitor::TraceSink;
pub use monitor::metrics::{Metrics, Totals};
pub use moves::arrival::{Arrival, Sequel};
pub use moves::tickets::{ProxiedLogin, Reopened};
pub use notify::{Notification, QueuePlace};
pub use prepared::short_paths::Answer;
pub use prepared::{Prepared, Statement};
pub use reg_names::reg_name_in;
pub use server::catalog_copy::CatalogCopy;
pub use server::edge_schema::EdgeSchema;
pub use server::guarantees::{StatementCount, WaitCount};
pub use server::login_rules::RuledLogin;
pub use server::{ClusterView, NoCluster, Server, ServerConfig, TRANSACTION_BYTES_DEFAULT};
pub use session_core::identity::require_replication;
pub use session_core::proxied::{Announcement, Change, Permits, SessionAddress};
pub use session_core::seals::Sealed;
pub use session_core::{Activity, ConnectParams, SessionCore, shown_state};
pub use state::exported::{Mobility, Rehearsal};
pub use state::named::PreparedStatements;
pub use state::portals::{Portal, Portals, Run};
pub use state::transaction::{Block, Loss, Transaction, failed_block, lost_transaction};
pub use state::{Session, TransactionStatus};
pub use statement::measure::{Measurement, Start};
pub use statement::pipeline::PipelineStart;
