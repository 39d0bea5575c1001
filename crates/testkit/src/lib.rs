//! What tests share: real processes, SQL scripts, workloads and the checkers of their histories.
//!
//! ```text
//! overtime.rs       lets a load run on until it has done enough
//! node_process.rs   one Shanghai node as a child process
//! disk.rs           a disk that hangs when a test says so
//! network.rs        a machine for each node, and a switch between them that cuts, delays and loses
//! postgres.rs       a PostgreSQL of Debian's, as the reference
//! client.rs         psql and pgbench as child processes
//! pki.rs            a certificate authority made with openssl
//! http.rs           an HTTP client that can send any header
//! browser.rs        headless Chromium
//! slt.rs            .slt scripts against either server
//! workload/         random transactions over a KvStore, recorded
//! check/            what was recorded, judged: cycles, linearizability, totals
//! random.rs         random numbers that a seed decides
//! conversation.rs   several sessions interleaved by a script or a seed, against either server
//! protocol.rs       the client's side of PostgreSQL's protocol
//! simple_client.rs  a session that keeps command tags
//! session.rs        the same, with errors by SQLSTATE, retries and polling
//! ```
//!
//! Invariants, as absences: nothing here is linked into the binary; nothing listens beyond
//! loopback but in namespaces of its own; no process outlives the value that started it.

pub mod browser;
pub mod check;
pub mod client;
pub mod conversation;
pub mod disk;
pub mod http;
pub mod network;
pub mod node_process;
pub mod overtime;
pub mod pki;
pub mod postgres;
pub mod protocol;
pub mod random;
pub mod session;
pub mod simple_client;
pub mod slt;
pub mod workload;

pub use client::{Server, output_of, pgbench, psql, psql_file};
pub use disk::{AMPLE_BYTES, Disk};
pub use network::{Link, Network};
pub use node_process::NodeProcess;
pub use postgres::{Major, Postgres};
