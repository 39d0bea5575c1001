//! What every crate that runs SQL needs. From the top down:
//!
//! ```text
//! records.rs        records in the system range
//! peer_messages.rs  the encoding of questions between nodes
//! disk_space.rs     holds writers to the disk limits of roles and databases
//! spill.rs          temporary files, their limit and their encryption
//! sharing.rs        which holder of a shared value counts it
//! memory.rs         the memory budget of a node's statements
//! latch.rs          a mutex whose users no weight holds back
//! cpu.rs            keeps long computations from starving the runtime
//! resources/        what roles and databases use, and their limits
//! limits.rs         the time limits of a statement
//! ```
//!
//! Invariants: nothing here knows plans or sessions, and nothing here depends on DataFusion.

pub mod cpu;
pub mod disk_space;
pub mod latch;
pub mod limits;
pub mod memory;
pub mod peer_messages;
pub mod records;
pub mod resources;
pub mod sharing;
pub mod spill;

pub use memory::Row;
