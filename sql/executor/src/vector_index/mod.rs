//! Vector indexes: a queue of changed rows in front of a [`vector_tree`].
//!
//! ```text
//! writers ── one blind write for each row ──▶ queue ── background transactions ──▶ tree
//!                                               └──────▶ a search reads both ◀──────┘
//!
//! snapshot.rs  reads records and rows     scan.rs  the search     edit.rs  drains a queue
//! ```
//!
//! Writers need only [`vector_queue`](crate::vector_queue), and the keys in [`VectorCode`](crate::table_code::VectorCode).
//!
//! At every snapshot, each row is in the queue or at its right place in the tree. Writers never read or lock the tree, and a
//! background transaction locks only its head. So neither conflicts with the other. docs/design/vector-indexes.md has the reasons.

mod edit;
mod scan;
mod snapshot;

pub use scan::Scan;
pub(crate) use scan::is_searchable;
pub use snapshot::Snapshot;
