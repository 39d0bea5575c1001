//! A running transaction, from its first read until it commits.
//!
//! ```text
//! coordinator.rs    KvStore: begins transactions and sends their heartbeats
//! transaction.rs    KvTransaction: snapshot, write buffer, savepoints
//! reads.rs          committed rows, gathered from their ranges
//! point_read.rs     one key read without a transaction
//! export.rs         committed versions, for backups
//! held_locks.rs     the locks that a transaction holds at leaders
//! duplicate_locks.rs  lock requests that may arrive again
//! advisory.rs       renewing advisory locks, and proving that they are held
//! intents.rs        resolving other transactions' intents
//! orphans.rs        transactions whose node has died
//! outcome.rs        the status of a transaction, for `txid_status`
//! schema_change.rs  fences that keep writers out during a schema change
//! ```
//!
//! May import every other folder of this crate.

pub(crate) mod advisory;
pub(crate) mod coordinator;
pub(crate) mod duplicate_locks;
pub(crate) mod export;
pub(crate) mod held_locks;
pub(crate) mod intents;
pub(crate) mod orphans;
pub(crate) mod outcome;
pub(crate) mod point_read;
pub(crate) mod reads;
pub(crate) mod schema_change;
pub(crate) mod transaction;
