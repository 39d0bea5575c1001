//! Computes a replica's checksum when it applies a checksum entry (rule 17). `store/checksum.rs` compares the results.

use crate::command::ChecksumRequest;
use crate::error::{ReplicationError, Result, storage_error};
use crate::records::RangeRecords;
use core_domain::blocking::spawn_thread;
use core_domain::history::Export;
use core_domain::{Span, Timestamp, TxnId};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use storage::hidden::{Fate, Fates, Mark};
use storage::{Cf, Engine, EngineReader, IterOptions, keyspace};
use tokio::sync::watch;

/// Computations that a replica keeps. Starting one more abandons the oldest.
const KEPT_MAX: usize = 4;

/// A replica answers within this time that it is still computing.
pub(crate) const ANSWER_WAIT: Duration = Duration::from_secs(1);

/// A paced computation sleeps so many times as long as it works.
const PAUSE_FACTOR: u32 = 9;

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checksum {
    pub crc32: u32,
    pub bytes: u64,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum ChecksumState {
    NotStarted,
    Running,
    Done(Checksum),
    Failed(String),
}

/// The computations of one replica.
#[derive(Default)]
pub(crate) struct Checksums {
    started: Mutex<VecDeque<(u64, watch::Receiver<ChecksumState>)>>,
    is_stopped: Arc<AtomicBool>,
}

impl Checksums {
    /// Call it when the entry is applied, and no later one.
    pub fn start(
        &self,
        request: ChecksumRequest,
        engine: &Arc<dyn Engine>,
        records: &'static dyn RangeRecords,
        span: Span,
    ) {
        let (result, receiver) = watch::channel(ChecksumState::Running);
        let mut started = self.started.lock();
        if started.len() == KEPT_MAX {
            started.pop_front();
        }
        started.push_back((request.id, receiver));
        let (engine, pinned, is_stopped) =
            (engine.clone(), engine.snapshot(), self.is_stopped.clone());
        // Not one of the runtime's blocking threads, which a shutdown would wait for.
        let spawned = spawn_thread("checksum", move || {
            let is_wanted = || !result.is_closed() && !is_stopped.load(Ordering::Acquire);
            let state = match compute(&*pinned, records, span, request, is_wanted) {
                _ if engine.garbage().threshold() > request.at => {
                    ChecksumState::Failed("garbage collection has overtaken the check".into())
                }
                Ok(checksum) => ChecksumState::Done(checksum),
                Err(error) => ChecksumState::Failed(error.to_string()),
            };
            drop((pinned, engine));
            result.send_replace(state);
        });
        if let Err(error) = spawned {
            tracing::warn!(%error, "failed to start computing a checksum");
        }
    }

    /// Ends the computations, which hold snapshots of the engine.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Release);
    }

    pub async fn state(&self, id: u64) -> ChecksumState {
        let found =
            self.started.lock().iter().find(|(own, _)| *own == id).map(|(_, state)| state.clone());
        let Some(mut state) = found else { return ChecksumState::NotStarted };
        let ended = state.wait_for(|state| !matches!(state, ChecksumState::Running));
        match tokio::time::timeout(ANSWER_WAIT, ended).await {
            Ok(Ok(state)) => state.clone(),
            Ok(Err(_)) => ChecksumState::Failed("the computation has stopped".into()),
            Err(_) => ChecksumState::Running,
        }
    }
}

fn compute(
    reader: &dyn EngineReader,
    records: &dyn RangeRecords,
    span: Span,
    request: ChecksumRequest,
    is_wanted: impl Fn() -> bool,
) -> Result<Checksum> {
    let large = records
        .committed(reader, &span.start)
        .map_err(|error| ReplicationError::Damaged(error.to_string()))?;
    let large = Commits(large.into_iter().collect());
    let (mut hasher, mut bytes) = (crc32fast::Hasher::new(), 0);
    let (lower, upper) = keyspace::span_bounds(&span);
    let mut rest = Some(Export::new(span, None, request.at));
    while let Some(export) = rest {
        if !is_wanted() {
            return Err(ReplicationError::Refused("the check was abandoned".into()));
        }
        let began = std::time::Instant::now();
        let (page, _) =
            storage::export(reader, &export, Some(&large), None).map_err(storage_error)?;
        hasher.update(&page.versions);
        bytes += page.versions.len() as u64;
        rest = page.rest;
        if request.is_paced && rest.is_some() {
            std::thread::sleep((began.elapsed() * PAUSE_FACTOR).min(ANSWER_WAIT));
        }
    }
    let mut intents = reader.iter(
        Cf::Lock,
        IterOptions { lower: Some(lower), upper, bulk: true, ..IterOptions::default() },
    );
    intents.seek_to_first();
    while let Some((key, value)) = intents.entry() {
        hasher.update(key);
        hasher.update(value);
        intents.next();
    }
    intents.status().map_err(storage_error)?;
    Ok(Checksum { crc32: hasher.finalize(), bytes })
}

/// The large transactions whose commit a replica has applied.
struct Commits(HashMap<TxnId, Timestamp>);

impl Fates for Commits {
    fn of(&self, mark: &Mark) -> Fate {
        self.committed(mark.start).map_or(Fate::Unseen, Fate::Committed)
    }

    fn committed(&self, start: TxnId) -> Option<Timestamp> {
        self.0.get(&start).copied()
    }
}
