//! The record in which a node keeps its reserves of sequence values. It is not replicated, and only SQL decodes it.

use crate::error::KvResult;
use crate::key::Value;
use async_trait::async_trait;

/// The record's key in the engine's `local` family.
pub const RESERVES_KEY: &[u8] = b"sequence-reserves";

#[async_trait]
pub trait ReserveDisk: Send + Sync {
    /// `None` if there is no record. A node that has lost synced writes has deleted it.
    ///
    /// # Errors
    /// Of the disk.
    fn load_reserves(&self) -> KvResult<Option<Value>>;

    /// Durable when it returns. A call that was cancelled never overwrites the record of a later call.
    ///
    /// # Errors
    /// Of the disk.
    async fn save_reserves(&self, record: Vec<u8>) -> KvResult<()>;
}
