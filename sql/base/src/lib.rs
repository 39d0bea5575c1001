//! What every crate that runs SQL needs.

mod conversions;
pub mod cpu;
mod error;

pub use conversions::VERIFY_HINT;
pub use error::{
    About, Fields, Loss, LostRace, Notice, READ_WRITE_DEPENDENCIES, Severity, SqlError, SqlResult,
};
