//! The error of every SQL crate. It reaches the client with all its fields, through whichever layers it passes.
//!
//! ```text
//! absent.rs    what PostgreSQL's catalogs list and Shanghai lacks
//! blocker.rs   how health reports an error that stalls background work
//! common.rs    the errors that many places raise
//! error.rs     SqlError and Notice; the errors of the key-value core in PostgreSQL's words
//! sqlstate.rs  the names of the codes
//! ```

pub mod absent;
mod blocker;
mod common;
mod error;
pub mod sqlstate;

pub use error::{
    About, Fields, Loss, LostRace, Notice, READ_WRITE_DEPENDENCIES, Severity, SqlError, SqlResult,
};
