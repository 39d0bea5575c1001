//! What every crate that runs SQL needs. From the top down:
//!
//! ```text
//! records.rs        records in the system range
//! peer_messages.rs  the encoding of questions between nodes
//! spill.rs          temporary files, their limit and their encryption
//! sharing.rs        which holder of a shared value counts it
//! memory.rs         the memory budget of a node's statements
//! cpu.rs            keeps long computations from starving the runtime
//! limits.rs         the time limits of a statement
//! blocker.rs        how health reports an error
//! conversions.rs    the SQLSTATEs for errors of libraries
//! error.rs          SqlError and Notice
//! ```
//!
//! Invariants: nothing here knows plans or sessions, and nothing here depends on DataFusion.

mod blocker;
mod conversions;
pub mod cpu;
mod error;
pub mod limits;
pub mod memory;
pub mod peer_messages;
pub mod records;
pub mod sharing;
pub mod spill;

pub use conversions::VERIFY_HINT;
pub use error::{
    About, Fields, Loss, LostRace, Notice, READ_WRITE_DEPENDENCIES, Severity, SqlError, SqlResult,
};
pub use memory::Row;
