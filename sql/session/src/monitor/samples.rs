//! For each heavy statement, the slowest execution that was traced lately, with what it takes to explain it.

use super::statements::StatementKey;
use catalog::Oid;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::Arc;
use std::time::{Duration, Instant};
use telemetry::trace::Trace;

const SAMPLES_MAX: usize = 200;
/// After so long, a faster execution replaces a sample.
const SAMPLE_AGE_MAX: Duration = Duration::from_secs(600);

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Sample {
    pub trace: Arc<Trace>,
    /// `None` if the statement has no plan, or is too large to keep.
    pub example: Option<Example>,
}

/// A statement with its values.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Example {
    pub text: Arc<str>,
    pub user: Arc<str>,
    pub search_path: Arc<str>,
    /// The OID of each parameter's type, and its value as text.
    pub params: Vec<(u32, Option<String>)>,
}

struct Kept {
    sample: Sample,
    since: Instant,
    /// Of its statement, when that was last traced.
    weight: Duration,
}

#[derive(Default)]
pub struct Samples(Mutex<HashMap<StatementKey, Kept>>);

impl Samples {
    /// Keeps `trace` unless a recent one was slower, or the other recent samples are all heavier than `weight`.
    pub(crate) fn offer(
        &self,
        key: StatementKey,
        weight: Duration,
        trace: &Arc<Trace>,
        example: impl FnOnce() -> Option<Example>,
    ) {
        let mut all = self.0.lock();
        let is_recent = |kept: &Kept| kept.since.elapsed() < SAMPLE_AGE_MAX;
        if let Some(kept) = all.get_mut(&key) {
            kept.weight = weight;
            if is_recent(kept) && kept.sample.trace.duration() > trace.duration() {
                return;
            }
        } else if all.len() >= SAMPLES_MAX {
            let worth = |kept: &Kept| if is_recent(kept) { kept.weight } else { Duration::ZERO };
            let lightest = all.iter().min_by_key(|(_, kept)| worth(kept));
            match lightest.filter(|(_, kept)| worth(kept) < weight).map(|(key, _)| *key) {
                Some(lightest) => all.remove(&lightest),
                None => return,
            };
        }
        let sample = Sample { trace: trace.clone(), example: example() };
        all.insert(key, Kept { sample, since: Instant::now(), weight });
    }

    pub fn get(&self, key: &StatementKey) -> Option<Sample> {
        self.0.lock().get(key).map(|kept| kept.sample.clone())
    }

    /// The examples of one database, each with the time that it took.
    pub(crate) fn examples_in(&self, database: Oid) -> Vec<(StatementKey, Duration, Example)> {
        let all = self.0.lock();
        let own = all.iter().filter(|(key, _)| key.database == database);
        own.filter_map(|(key, Kept { sample, .. })| {
            Some((*key, sample.trace.duration(), sample.example.clone()?))
        })
        .collect()
    }

    pub fn reset(&self, pattern: &StatementKey) {
        self.0.lock().retain(|key, _| !key.matches(pattern));
    }
}
