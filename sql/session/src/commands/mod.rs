//! The statements that a session carries out without the executor.
//!
//! ```text
//! alter_system.rs   ALTER SYSTEM
//! command.rs        SET, SHOW, PREPARE, DISCARD, ...
//! cursor.rs         DECLARE, FETCH, CLOSE
//! jobs.rs           BACKUP, RESTORE, SHOW BACKUPS, CANCEL JOB
//! portal.rs         FETCH from a portal of the extended protocol, and its start before a write
//! ranges.rs         SPLIT, UNSPLIT, TRANSFER LEADER
//! subscriptions.rs  CREATE, ALTER and DROP SUBSCRIPTION
//! ```

mod alter_system;
pub(crate) mod command;
pub(crate) mod cursor;
pub(crate) mod jobs;
pub(crate) mod portal;
pub(crate) mod ranges;
mod subscriptions;
