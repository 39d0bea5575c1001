//! What the tree needs from its caller: stored records and the positions of rows.

use crate::Point;
use async_trait::async_trait;
use bytes::Bytes;
use sql_error::sqlstate;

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

    /// The values of [`records`](crate::records), in the order of `keys`.
    async fn records(&self, keys: Vec<Vec<u8>>) -> Result<Vec<Option<Bytes>>, Self::Error>;

    /// In the order of `rows`. `None` for one that is gone, or that the index leaves out.
    async fn positions(&self, rows: &[Vec<u8>]) -> Result<Vec<Option<Position>>, Self::Error>;

    /// Called between the steps of an edit. An error ends it.
    fn checkpoint(&self) -> Result<(), Self::Error>;
}

/// A record is missing or malformed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Damaged;

impl From<Damaged> for sql_error::SqlError {
    fn from(_: Damaged) -> Self {
        Self::new(sqlstate::INDEX_CORRUPTED, "a vector index is damaged")
            .with_hint("Drop the index, and create it again.")
    }
}
