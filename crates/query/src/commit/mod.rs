//! The commit protocols, on the side of the coordinator.
//!
//! ```text
//! phases.rs        one-phase and two-phase commit; unknown outcomes
//! async_commit.rs  several ranges in one round of consensus
//! bulk.rs          large transactions, which write ahead of their commit
//! checks.rs        what a transaction relies on outside its keys
//! outcome_wait.rs  how long a request with an unknown outcome is repeated
//! primary.rs       which range decides a transaction
//! validate.rs      SERIALIZABLE's check that no read has changed
//! ```
//!
//! Imports `txn` and `routing`.

pub(crate) mod async_commit;
pub(crate) mod bulk;
pub(crate) mod checks;
mod outcome_wait;
pub(crate) mod phases;
mod primary;
pub(crate) mod validate;
