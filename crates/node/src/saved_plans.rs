//! Keeps a node's history of plans in the engine's local family, so that it survives a restart.
//!
//! ```text
//! 0xff, "plans/", role (u32), database (u32), query id (i64), all big-endian  ─▶  a `StatementHistory` record
//! ```
//!
//! The records sort after those that a start must be able to read. The previous release ignores them.

use core_domain::blocking::spawn_blocking;
use core_domain::record;
use core_domain::services::{Blocker, Service};
use plan_history::{History, StatementKey};
use std::sync::Arc;
use std::time::Duration;
use storage::{Cf, Engine, IterOptions, StorageResult, WriteBatch};
use transactions::Evaluator;

const PREFIX: &[u8] = b"\xffplans/";
const END: &[u8] = b"\xffplans0";
/// How soon new plans and findings are saved.
const SAVE_INTERVAL: Duration = Duration::from_secs(5);
/// Times alone are saved in one of so many rounds.
const TIMES_ROUNDS: u64 = 12;

/// Loads the history, and saves it from now on. Call it before the node takes clients.
pub fn start(history: Arc<History>, engine: Arc<dyn Engine>, evaluator: Arc<Evaluator>) {
    if let Err(error) = load(&history, &*engine) {
        tracing::warn!(%error, "failed to read the history of plans");
    }
    Service::PlanHistory.spawn(|tracker| async move {
        for round in 1..=u64::MAX {
            tokio::time::sleep(SAVE_INTERVAL).await;
            // The space is needed for more important things. The history stays in memory meanwhile.
            if evaluator.is_disk_nearly_full() {
                continue;
            }
            tracker.begin_step();
            let (history, engine) = (history.clone(), engine.clone());
            let saved = spawn_blocking(move || save(&history, &*engine, round % TIMES_ROUNDS == 0));
            let has_failed = !matches!(saved.await, Ok(true));
            tracker.end_attempt(has_failed.then_some(Blocker::Error(None)));
        }
    });
}

/// Returns whether it succeeded. It does not sync: the history is no promise.
pub fn save(history: &History, engine: &dyn Engine, has_times: bool) -> bool {
    let changes = history.take_changes(has_times);
    if changes.is_empty() {
        return true;
    }
    let mut batch = WriteBatch::new();
    for (key, statement) in changes {
        match statement {
            Some(statement) => batch.put(Cf::Local, encode_key(&key), record::encode(&statement)),
            None => batch.delete(Cf::Local, encode_key(&key)),
        }
    }
    let written = engine.write(batch, false);
    written
        .inspect_err(|error| tracing::warn!(%error, "failed to save the history of plans"))
        .is_ok()
}

/// Records that cannot be decoded are skipped.
fn load(history: &History, engine: &dyn Engine) -> StorageResult<()> {
    let (lower, upper) = (Some(PREFIX.to_vec()), Some(END.to_vec()));
    let mut cursor = engine.iter(Cf::Local, IterOptions { lower, upper, ..IterOptions::default() });
    cursor.seek_to_first();
    while cursor.valid() {
        let statement = record::decode("the plans of a statement", cursor.value()).ok();
        if let Some((key, statement)) = decode_key(cursor.key()).zip(statement) {
            history.load(key, statement);
        }
        cursor.next();
    }
    cursor.status()
}

fn encode_key(key: &StatementKey) -> Vec<u8> {
    [PREFIX, &key.role.to_be_bytes(), &key.database.to_be_bytes(), &key.id.to_be_bytes()].concat()
}

fn decode_key(key: &[u8]) -> Option<StatementKey> {
    let (role, rest) = key.strip_prefix(PREFIX)?.split_first_chunk()?;
    let (database, id) = rest.split_first_chunk()?;
    Some(StatementKey {
        role: u32::from_be_bytes(*role),
        database: u32::from_be_bytes(*database),
        id: i64::from_be_bytes(id.try_into().ok()?),
    })
}
