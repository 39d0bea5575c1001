//! Replaces a thread's clocks, random numbers and blocking, so that what runs on it follows from a seed.
//!
//! ```text
//! system.rs    replaces the C library's clocks and random bytes
//! fiber.rs     stacks for tasks that block
//! scripted.rs  runs one hand-written test in this way
//! ```
//!
//! Only the simulator and tests link it, with `export_getrandom.rs` as their build script.

pub mod fiber;
mod scripted;
pub mod system;

pub use macro_rules_attribute::apply;
pub use scripted::run;
