//! openraft, connected to the disk and the network.
//!
//! ```text
//! types.rs     openraft's type configuration
//! log.rs       the logs of all ranges, written by one thread
//! machine.rs   applies entries to the engine
//! snapshot.rs  a range's state, sent in chunks
//! pacer.rs     limits the rate of snapshots
//! network.rs   sends Raft messages
//! service.rs   receives them
//! ```

pub(crate) mod log;
pub(crate) mod machine;
pub(crate) mod network;
pub(crate) mod pacer;
pub(crate) mod service;
pub(crate) mod snapshot;
pub(crate) mod types;
