//! Refuses the entries and snapshots for which this node's disk has no room. Their leaders send them again.

use super::Store;
use crate::descriptor::SYSTEM_RANGE;
use crate::network::message::Message;
use crate::snapshot;
use core_domain::RangeId;
use std::time::Duration;
use storage::Claim;
use tokio::time::Instant;

/// A snapshot does not announce its size, so each attempt takes room until it is refused.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Such a snapshot is no larger than an entry, and may be that of a range whose tables were dropped.
const SMALL_BYTES_MAX: u64 = 2 << 20;

/// A snapshot of which chunks come.
pub(super) struct Arrival {
    pub id: u64,
    pub staged_bytes: u64,
    /// When its chunks were discarded for lack of room.
    pub refused: Option<Instant>,
}

impl Store {
    pub(crate) fn has_room_for(&self, range: RangeId, message: &Message) -> bool {
        match message {
            // No space comes back without it.
            _ if range == SYSTEM_RANGE => true,
            Message::Append(request) => {
                request.entries.is_empty() || self.engine().has_room(Claim::LogEntry, 0)
            }
            Message::SnapshotChunk { id, chunk, .. } => {
                self.has_room_for_chunk(range, *id, chunk.len() as u64)
            }
            _ => true,
        }
    }

    /// An installation cannot be refused, and writes all chunks once more. So that room must be there too.
    fn has_room_for_chunk(&self, range: RangeId, id: u64, bytes: u64) -> bool {
        let mut arriving = self.arriving.lock();
        if let Some(Arrival { id: known, refused: Some(at), .. }) = arriving.get(&range)
            && (*known == id || at.elapsed() < SNAPSHOT_RETRY_INTERVAL)
        {
            return false;
        }
        let staged: u64 = arriving.values().map(|arrival| arrival.staged_bytes).sum();
        let claim =
            if staged + bytes <= SMALL_BYTES_MAX { Claim::LogEntry } else { Claim::Deletion };
        if self.engine().has_room(claim, staged + 2 * bytes) {
            return true;
        }
        let refusal = Arrival { id, staged_bytes: 0, refused: Some(Instant::now()) };
        let before = arriving.insert(range, refusal);
        drop(arriving);
        tracing::warn!(%range, "the disk has no room for a Raft snapshot");
        if let Some(before) = before.filter(|before| before.refused.is_none())
            && let Err(error) = snapshot::forget_staged(&**self.engine(), range, before.id)
        {
            tracing::warn!(%range, %error, "failed to discard the chunks of a Raft snapshot");
        }
        false
    }
}
