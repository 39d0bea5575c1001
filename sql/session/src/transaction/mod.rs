//! Begins and ends transactions, and gives each statement its locks and its snapshot.
//!
//! ```text
//! begin.rs             where a statement begins: transaction, tables, snapshot
//! commit_check.rs      what a commit proves
//! constraints.rs       SET CONSTRAINTS, and what waits for COMMIT
//! control.rs           BEGIN, COMMIT, SAVEPOINT, ...
//! idle.rs              lets garbage collection pass an idle READ COMMITTED transaction
//! lock_table.rs        LOCK TABLE
//! lost_race.rs         40001: begin again, or say why not
//! notifications.rs     LISTEN, UNLISTEN, NOTIFY
//! past.rs              AS OF SYSTEM TIME
//! provisional.rs       writes of eventual sessions, and what their token says of them
//! recent.rs            first attempts that bet on a recent snapshot or a guessed row
//! sequence_checks.rs   that proof for sequences
//! settle.rs            takes the locks that online schema changes have put off
//! statistics.rs        stores the results of ANALYZE at COMMIT
//! steering.rs          a statement's pin and hints
//! suspended.rs         the next rows of a query with volatile functions
//! two_phase.rs         PREPARE TRANSACTION, COMMIT PREPARED, ROLLBACK PREPARED
//! used_definitions.rs  that proof for routines, types and views
//! ```

pub(crate) mod begin;
pub(crate) mod commit_check;
pub(crate) mod constraints;
pub(crate) mod control;
mod idle;
pub(crate) mod lock_table;
pub(crate) mod lost_race;
pub(crate) mod notifications;
pub(crate) mod past;
mod provisional;
pub(crate) mod recent;
mod sequence_checks;
pub(crate) mod settle;
mod statistics;
pub(crate) mod steering;
pub(crate) mod suspended;
pub(crate) mod two_phase;
mod used_definitions;
