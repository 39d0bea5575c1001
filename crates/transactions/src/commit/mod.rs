//! The commit protocols, on the side of the leader.
//!
//! ```text
//! one_phase.rs     Commit within one range (rules 1, 3 and 4)
//! two_phase.rs     Prewrite, CommitPrimary, Resolve, Rollback, QueryTxn
//! async_commit.rs  PrewriteAsync, ConcludeAsync, SettleSecondaries
//! one_log.rs       commits over several ranges of a lone node
//! bulk.rs          large transactions, which write ahead of their commit
//! validate.rs      CommitValidated, Validate, PushTxn (rule 5)
//! ```
//!
//! Imports `state`, `lock` and `propose`.

pub(super) mod async_commit;
pub(super) mod bulk;
pub(super) mod one_log;
pub(super) mod one_phase;
pub(super) mod two_phase;
pub(super) mod validate;
