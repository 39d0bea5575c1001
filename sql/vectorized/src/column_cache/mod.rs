//! The column cache: the columns that scans of whole tables have read, kept compressed on each node.
//!
//! ```text
//! scan.rs      reads a span through the cache: validates, patches and builds segments
//! upkeep.rs    the background task that patches, rebuilds and folds them between scans
//! load.rs      reads the rows that both need from the row store
//! fold.rs      merges the changed rows of a segment into its columns
//! cache.rs     the segments of all tables, within a memory budget
//! segment.rs   some thousand neighboring rows as columns
//! delta.rs     the rows of a segment that have changed since
//! select.rs    the rows of a segment that pass a filter, as Arrow arrays in key order
//! filter.rs    the tests of a stored filter, a column at a time
//! column.rs    one column of a segment
//! integers.rs  a column of integers, as narrow offsets from their minimum
//! keys.rs      the keys of a segment
//! ```
//!
//! Invariant: a segment equals the committed rows of its span at every timestamp of its `valid` interval. Writers do not know of
//! the cache, so any part of it can be dropped at any time.

mod cache;
mod column;
mod delta;
mod filter;
mod fold;
mod integers;
mod keys;
mod load;
mod scan;
mod segment;
mod select;
mod upkeep;

pub use cache::{COLUMN_BYTES_DEFAULT, ColumnCache};
pub(crate) use scan::CachedScan;
pub(crate) use select::Columns;
pub use upkeep::Upkeep;
