//! A uniform sample of the keys that a busy range is asked for, from which a split by load picks its key.
//!
//! Sampling is off until [`Sampler::start`], and costs a request one atomic load until then.

use crate::request::{LockedKey, RangeRequest, Write};
use core_domain::{Key, Span};
use parking_lot::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};

const SAMPLES_MAX: usize = 512;

#[derive(Default)]
pub(crate) struct Sampler {
    is_on: AtomicBool,
    reservoir: Mutex<Reservoir>,
}

/// Reservoir sampling (Vitter's algorithm R).
#[derive(Default)]
struct Reservoir {
    seen: usize,
    /// Each from the first key of a request to its last.
    samples: Vec<Span>,
}

impl Sampler {
    /// Starts a new sample.
    pub fn start(&self) {
        *self.reservoir.lock() = Reservoir::default();
        self.is_on.store(true, Ordering::Relaxed);
    }

    /// Ends the sample, and returns it.
    pub fn stop(&self) -> Vec<Span> {
        self.is_on.store(false, Ordering::Relaxed);
        std::mem::take(&mut *self.reservoir.lock()).samples
    }

    pub fn note_key(&self, key: &Key) {
        self.note(|| covering([key].into_iter()));
    }

    pub fn note_keys(&self, keys: &[Key]) {
        self.note(|| covering(keys.iter()));
    }

    pub fn note_spans(&self, spans: &[Span]) {
        self.note(|| covering_spans(spans));
    }

    pub fn note_request(&self, request: &RangeRequest) {
        self.note(|| span_of(request));
    }

    fn note(&self, span: impl FnOnce() -> Option<Span>) {
        if !self.is_on.load(Ordering::Relaxed) {
            return;
        }
        let Some(span) = span() else { return };
        let mut reservoir = self.reservoir.lock();
        reservoir.seen += 1;
        if reservoir.samples.len() < SAMPLES_MAX {
            reservoir.samples.push(span);
        } else {
            let slot = core_domain::random_range(0..reservoir.seen);
            if let Some(replaced) = reservoir.samples.get_mut(slot) {
                *replaced = span;
            }
        }
    }
}

/// `None` for requests that clean up after others, or name no keys.
fn span_of(request: &RangeRequest) -> Option<Span> {
    let of_commit = |writes: &[Write], locked: &[LockedKey]| {
        covering(writes.iter().map(|write| &write.key).chain(locked.iter().map(|held| &held.key)))
    };
    match request {
        RangeRequest::Get { keys, .. }
        | RangeRequest::OwnGet { keys, .. }
        | RangeRequest::Lock { keys, .. } => covering(keys.iter()),
        RangeRequest::GetVersion { key, .. } => covering([key].into_iter()),
        RangeRequest::Scan(scan) | RangeRequest::OwnScan { scan, .. } => {
            covering_spans(&scan.spans)
        }
        RangeRequest::Commit { writes, locked, .. }
        | RangeRequest::Prewrite { writes, locked, .. } => of_commit(writes, locked),
        RangeRequest::CommitValidated(commit) => of_commit(&commit.writes, &commit.locked),
        RangeRequest::PrewriteAsync(prewrite) => of_commit(&prewrite.writes, &prewrite.locked),
        _ => None,
    }
}

/// `spans` are in scan order.
fn covering_spans(spans: &[Span]) -> Option<Span> {
    let (first, last) = (spans.first()?, spans.last()?);
    let (low, high) = if first.start <= last.start { (first, last) } else { (last, first) };
    Some(Span::new(low.start.as_slice().into(), high.end.as_slice().into()))
}

fn covering<'k>(keys: impl Iterator<Item = &'k Key> + Clone) -> Option<Span> {
    // A copy: a key may share its allocation with a whole message.
    Some(Span::new(keys.clone().min()?.as_slice().into(), keys.max()?.next()))
}
