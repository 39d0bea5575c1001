//! Ranges and this node's replicas of them.
//!
//! ```text
//! descriptor.rs  a range's span, generation and replicas
//! command.rs     what goes into the log, and its bytes
//! boundary.rs    what keeps a range's start in place
//! merge.rs       the merge protocol, and recovery from an interrupted merge
//! replica.rs     proposals, leadership, leases, membership
//! store.rs       opens, creates, finds and removes replicas
//! observer.rs    leadership changes and splits, for the layer above
//! placement.rs   the membership changes that bring it there
//! rebuild.rs     replicas whose disk lost writes
//! checksum.rs    the replicas of a range compare their contents
//! repair.rs      replaces damaged and diverged replicas
//! recovery.rs    ranges whose majority is gone for good
//! size.rs        the size and the middle of a range
//! probes.rs      whether the disk and the replicas keep up
//! ```

pub mod boundary;
pub mod checksum;
pub mod command;
pub mod descriptor;
pub(crate) mod merge;
pub mod observer;
pub(crate) mod pause;
pub mod placement;
pub(crate) mod probes;
pub mod rebuild;
pub mod records;
pub mod recovery;
pub mod repair;
pub mod replica;
pub(crate) mod size;
pub mod store;
