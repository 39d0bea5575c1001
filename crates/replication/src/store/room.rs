//! Refuses the entries and snapshots for which this node's disk has no room. Their leaders send them again.

use super::Store;
use crate::descriptor::SYSTEM_RANGE;
use crate::log::group::cost;
use crate::network::message::Message;
use crate::replica::Replica;
use crate::snapshot;
use core_domain::RangeId;
use std::collections::HashMap;
use std::time::Duration;
use storage::Claim;
use tokio::time::Instant;

/// A snapshot does not announce its size, so each attempt takes room until it is refused.
const SNAPSHOT_RETRY_INTERVAL: Duration = Duration::from_secs(10);
/// Such a snapshot is no larger than an entry, and may be that of a range whose tables were dropped.
const SMALL_BYTES_MAX: u64 = 2 << 20;
/// A sender does not say that it has given up. After this long without a chunk, no room is kept for the installation, and a
/// nearly full disk discards the chunks.
const SILENT_AFTER: Duration = Duration::from_mins(1);
/// Any other disk waits longer, because a sender with a low rate limit and many snapshots pauses between chunks.
const DISCARDED_AFTER: Duration = Duration::from_mins(10);

/// A snapshot of which chunks come.
pub(super) struct Arrival {
    pub id: u64,
    pub staged_bytes: u64,
    /// When its chunks were discarded for lack of room.
    pub refused: Option<Instant>,
    pub last_chunk: Instant,
}

impl Arrival {
    pub fn new(id: u64) -> Self {
        Self { id, staged_bytes: 0, refused: None, last_chunk: Instant::now() }
    }
}

impl Store {
    pub(crate) fn has_room_for(&self, replica: &Replica, message: &Message) -> bool {
        let range = replica.range();
        match message {
            // No space comes back without it.
            _ if range == SYSTEM_RANGE => true,
            Message::Append(request) if !request.entries.is_empty() => {
                let bytes: u64 = request.entries.iter().map(|entry| cost(entry) as u64).sum();
                let unapplied = replica.apply_backlog() * (bytes / request.entries.len() as u64);
                // An entry and its rows each go to the write-ahead log, and then to a table file.
                self.engine().has_room(Claim::LogEntry, 4 * bytes + 2 * unapplied)
            }
            Message::SnapshotChunk { id, chunk, .. } => {
                self.has_room_for_chunk(range, *id, chunk.len() as u64)
            }
            _ => true,
        }
    }

    /// Frees the chunks of the snapshots whose senders have fallen silent. Their later chunks are refused.
    pub(super) fn discard_broken_off_snapshots(&self) {
        let timeout = if self.engine().is_nearly_full() { SILENT_AFTER } else { DISCARDED_AFTER };
        let mut broken_off: Vec<(RangeId, u64)> = Vec::new();
        self.arriving.lock().retain(|range, arrival| {
            let is_arriving = arrival.last_chunk.elapsed() < timeout;
            broken_off.extend((!is_arriving).then_some((*range, arrival.id)));
            is_arriving
        });
        for (range, id) in broken_off {
            if let Err(error) = snapshot::forget_staged(&**self.engine(), range, id) {
                tracing::warn!(%range, %error, "failed to discard the chunks of a Raft snapshot");
            }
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
        let staged = bytes_to_install(&arriving, range, id, Instant::now());
        let claim =
            if staged + bytes <= SMALL_BYTES_MAX { Claim::LogEntry } else { Claim::Deletion };
        if self.engine().has_room(claim, staged + 2 * bytes) {
            return true;
        }
        let refusal = Arrival { refused: Some(Instant::now()), ..Arrival::new(id) };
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

/// The staged bytes that may still be installed, when a chunk of snapshot `id` comes for `range`.
fn bytes_to_install(
    arriving: &HashMap<RangeId, Arrival>,
    range: RangeId,
    id: u64,
    now: Instant,
) -> u64 {
    let bytes = arriving.iter().map(|(own, arrival)| {
        let goes_on = if *own == range {
            arrival.id == id
        } else {
            now.saturating_duration_since(arrival.last_chunk) < SILENT_AFTER
        };
        if goes_on { arrival.staged_bytes } else { 0 }
    });
    bytes.sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_room_is_kept_for_a_snapshot_that_was_replaced_or_has_broken_off() {
        let staged = |id, staged_bytes| Arrival { staged_bytes, ..Arrival::new(id) };
        let arriving = HashMap::from([(RangeId(7), staged(1, 100)), (RangeId(8), staged(2, 10))]);
        let now = Instant::now();
        assert_eq!(bytes_to_install(&arriving, RangeId(7), 1, now), 110);
        assert_eq!(bytes_to_install(&arriving, RangeId(7), 3, now), 10);
        assert_eq!(bytes_to_install(&arriving, RangeId(7), 1, now + SILENT_AFTER), 100);
    }
}
