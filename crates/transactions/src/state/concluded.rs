//! What conclusions on their way are about to write (async_commit.rs). Their transactions are committed, so who locks,
//! reads or prewrites such a key goes on at once.
//!
//! ```text
//! conclusion of a: v@C ── lingers ─ ─ ─ ─ ─ ─ ─ ─ ─ ─▶ applied
//!     b locks the key: v, committed at C    b prewrites: in the same entry, or in a later one once this is applied
//! ```
//!
//! Should the conclusion be lost with its leader, the intents are still there, and the same version comes of them. What was
//! evaluated on top of it is not proposed then (pipeline.rs).

use super::gate::GateState;
use crate::propose::flight::Flight;
use crate::record::Intents;
use crate::request::ForeignIntent;
use core_domain::hash::HashMap;
use core_domain::{Key, Timestamp, TxnId};
use std::sync::Arc;
use storage::mvcc::Version;

/// By key: whose conclusion, and what it writes there; some have only held the key.
#[derive(Default)]
pub(crate) struct Concluded(HashMap<Key, (Arc<Flight>, Option<Version>)>);

impl GateState {
    pub fn concluded<'k>(&self, keys: impl Iterator<Item = &'k Key>) -> Concluded {
        if self.flights.is_empty() {
            return Concluded::default();
        }
        Concluded(keys.filter_map(|key| Some((key.clone(), self.concluded_on(key)?))).collect())
    }

    fn concluded_on(&self, key: &Key) -> Option<(Arc<Flight>, Option<Version>)> {
        let is_certain = |flight: &&Arc<Flight>| flight.applied.get() != Some(&false);
        let flight = self.flights.on(key).filter(|flight| flight.lingers()).filter(is_certain)?;
        let written = self.intents.write_on(key).filter(|write| write.txn == flight.txn);
        let version = written.map(|write| Version {
            commit: flight.min_commit,
            start: flight.txn,
            value: write.value.clone(),
        });
        Some((flight.clone(), version))
    }
}

impl Concluded {
    /// What `txn` itself has concluded is waited for: a late copy of its request must find that applied.
    pub fn but_of(mut self, txn: TxnId) -> Self {
        self.0.retain(|_, (flight, _)| flight.txn != txn);
        self
    }

    /// Whether the flight on `key` need not be waited for.
    pub fn covers(&self, key: &Key) -> bool {
        self.0.contains_key(key)
    }

    /// The version of `key` at or below `at` that is newer than `found`, the one on the disk.
    pub fn newer(&self, key: &Key, at: Timestamp, found: Option<&Version>) -> Option<Version> {
        let (_, version) = self.0.get(key)?;
        let found = found.map_or(Timestamp::ZERO, |found| found.commit);
        version.clone().filter(|version| found < version.commit && version.commit <= at)
    }

    /// Nobody has to find out about intents that are being concluded.
    pub fn forgive(&self, foreign: &mut Vec<ForeignIntent>) {
        let is_concluded = |intent: &ForeignIntent| {
            self.0.get(&intent.key).is_some_and(|(flight, _)| flight.txn == intent.txn)
        };
        foreign.retain(|intent| !is_concluded(intent));
    }

    /// What will be left of `intents`, which are on `key`.
    pub fn leave(&self, key: &Key, intents: &mut Intents) {
        if let Some((flight, _)) = self.0.get(key) {
            intents.remove(flight.txn);
        }
    }

    /// The conclusions, each once.
    pub fn flights(self) -> Vec<Arc<Flight>> {
        Flight::distinct(self.0.into_values().map(|(flight, _)| flight).collect())
    }
}
