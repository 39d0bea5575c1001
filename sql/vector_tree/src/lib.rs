//! A tree of k-means partitions in a key-value store, which finds the rows near a point.
//!
//! ```text
//! level 1        root: a centroid, and a code for each child's centroid
//!               ╱    ╲
//! level 0    leaf    leaf: a centroid, and a code for each row
//!
//! space.rs     turns vectors into points       records.rs  keys and values
//! kernels.rs   the loops that take the time    tree.rs     one snapshot of the tree, and the cache behind it
//! list.rs      the members of a partition      descent.rs  finds the nearest partitions
//! kmeans.rs    divides points into groups      search.rs   proposes rows, the likeliest first
//! store.rs     the records and rows, which the caller provides
//! editor.rs    adds and removes rows, splits and merges partitions
//! ```
//!
//! Splits and merges follow Xu et al., "SPFresh" (SOSP 2023). The codes follow Gao and Long, "RaBitQ" (SIGMOD 2024).
//!
//! The tree holds no whole vector of a row: its caller ranks the proposed rows. It knows nothing of SQL, transactions or time, and
//! makes no random choice. The caller lets only one [`Editor`] commit on each version.

mod descent;
mod editor;
mod kernels;
mod kmeans;
mod list;
pub mod records;
mod search;
mod space;
mod store;
mod tree;

pub use editor::{Editor, MEMBERS_MAX};
pub use search::Search;
pub use space::{Measure, Point, Space};
pub use store::{Damaged, Position, Store};
pub use tree::{Cache, Tree};
