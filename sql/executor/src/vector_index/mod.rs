//! Vector indexes: a queue of changed rows in front of a [`vector_tree`].
//!
//! ```text
//! writers ── one blind write for each row ──▶ queue ── background transactions ──▶ tree
//!                                               └──────▶ a search reads both ◀──────┘
//!
//! code.rs      keys, and a row's position          queue.rs    entries, and how a read avoids their tombstones
//! snapshot.rs  reads records and rows              scan.rs     the search
//! edit.rs      builds a tree, and drains a queue   backlog.rs  which queues a node should drain
//! ```
//!
//! At every snapshot, each row is in the queue or at its right place in the tree. Writers never read or lock the tree, and a
//! background transaction locks only its head. So neither conflicts with the other. docs/design/vector-indexes.md has the reasons.

mod backlog;
mod code;
mod edit;
mod queue;
mod scan;
mod snapshot;

pub use backlog::{Backlog, QueueState};
pub use code::VectorCode;
pub use edit::build;
pub use scan::{Scan, is_searchable};
pub use snapshot::Snapshot;
