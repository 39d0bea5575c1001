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
mod tree;

pub use descent::Measure;
pub use editor::{Editor, MEMBERS_MAX};
pub use search::Search;
pub use space::{Point, Space};
pub use tree::{Cache, Tree};

use async_trait::async_trait;
use bytes::Bytes;

/// Where a row belongs.
#[derive(Clone, Debug)]
pub enum Position {
    At(Point),
    /// Its distance from any vector is NaN.
    Undefined,
    Null,
}

/// One snapshot of the tree's records and of the rows.
#[async_trait]
pub trait Store: Send + Sync {
    type Error: From<Damaged> + Send;

    /// The values of [`records`], in the order of `keys`.
    async fn records(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Option<Bytes>>, Self::Error>;

    /// In the order of `rows`. `None` for one that is gone, or that the index leaves out.
    async fn positions(&self, rows: &[Vec<u8>]) -> Result<Vec<Option<Position>>, Self::Error>;

    /// Called between the steps of an edit. An error ends it.
    fn checkpoint(&self) -> Result<(), Self::Error>;
}

/// A record is missing or malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged;
