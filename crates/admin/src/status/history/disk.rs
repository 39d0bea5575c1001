//! The history in the engine's local family. It is not replicated, so it is recorded and shown without a quorum too.
//!
//! ```text
//! 0xff, "history/", node, tier, time (u64 BE each)  ─▶  an `Entry` record
//! ```
//!
//! They sort after the records that a start must be able to read. The previous release ignores them.

use super::{EntryId, History};
use core_domain::record;
use storage::{Cf, Engine, IterOptions, StorageResult, WriteBatch};

const PREFIX: &[u8] = b"\xffhistory/";
const END: &[u8] = b"\xffhistory0";

/// Records that cannot be decoded are skipped.
pub(in crate::status) fn load(engine: &dyn Engine) -> StorageResult<History> {
    let options = IterOptions {
        lower: Some(PREFIX.to_vec()),
        upper: Some(END.to_vec()),
        ..IterOptions::default()
    };
    let (mut history, mut cursor) = (History::default(), engine.iter(Cf::Local, options));
    cursor.seek_to_first();
    while cursor.valid() {
        history.add(record::decode("a sample of the history", cursor.value()).ok());
        cursor.next();
    }
    history.unsaved.clear();
    cursor.status().map(|()| history)
}

/// The writes that bring the engine up to date.
pub(in crate::status) fn take_changes(history: &mut History) -> WriteBatch {
    let mut batch = WriteBatch::new();
    for id @ (node, tier, at) in std::mem::take(&mut history.unsaved) {
        match history.entries.get(&node).and_then(|tiers| tiers[tier].get(&at)) {
            Some(entry) => batch.put(Cf::Local, key(id), record::encode(entry)),
            None => batch.delete(Cf::Local, key(id)),
        }
    }
    batch
}

fn key((node, tier, at): EntryId) -> Vec<u8> {
    [PREFIX, [node, tier as u64, at].map(u64::to_be_bytes).as_flattened()].concat()
}
