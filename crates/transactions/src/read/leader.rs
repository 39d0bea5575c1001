//! Reads of keys at a timestamp, under rule 1.

use super::Reader;
use crate::propose::flight::Flight;
use crate::request::{RangeError, RangeResponse, check_keys};
use crate::state::concluded::Concluded;
use crate::state::hidden::{View, fates};
use crate::state::intents::{foreign_write, refuse};
use core_domain::{Key, Timestamp, TxnId};
use std::sync::Arc;
use storage::mvcc::{PointReader, Version};

impl Reader<'_> {
    pub(crate) async fn get(
        &self,
        keys: &[Key],
        at: Timestamp,
        own: Option<TxnId>,
    ) -> Result<RangeResponse, RangeError> {
        let value = |version: Option<Version>| version.and_then(|version| version.value);
        self.read_keys(keys, at, own, value).await.map(RangeResponse::Values)
    }

    pub(crate) async fn get_version(
        &self,
        key: Key,
        at: Option<Timestamp>,
    ) -> Result<RangeResponse, RangeError> {
        let at = match at {
            Some(at) => at,
            None => {
                // Else a follower would ask the oracle for nothing.
                self.admit().await?;
                self.node.source()?.draw().await?
            }
        };
        let found = |version: Option<Version>| version.map(|found| (found.commit, found.value));
        let mut versions = self.read_keys(std::slice::from_ref(&key), at, None, found).await?;
        let catalog = self.node.source()?.catalog_changed();
        let deleted = self.engine().garbage().threshold().min(at);
        let version =
            versions.pop().flatten().or((deleted > Timestamp::ZERO).then_some((deleted, None)));
        Ok(RangeResponse::Version { at, version, catalog })
    }

    /// What `take` makes of the version that each key has at `at`.
    async fn read_keys<T>(
        &self,
        keys: &[Key],
        at: Timestamp,
        own: Option<TxnId>,
        take: impl Fn(Option<Version>) -> T,
    ) -> Result<Vec<T>, RangeError> {
        loop {
            let admission = self.admit().await?;
            check_keys(&admission.descriptor, keys.iter())?;
            let (flight, concluded, mut met, view) = {
                let mut state = self.gate.state.lock();
                if !state.serves(&admission) {
                    continue;
                }
                state.raise(at);
                let concluded = state.concluded(keys.iter());
                let flight = keys
                    .iter()
                    .filter(|key| !concluded.covers(key))
                    .filter_map(|key| state.flights.on(key))
                    .find(|flight| flight.min_commit <= at)
                    .cloned();
                let written =
                    keys.iter().filter_map(|key| Some((key, state.intents.write_on(key)?)));
                let met = written.filter(|(_, write)| write.min_commit <= at);
                let met: Vec<_> = met.map(|(key, write)| foreign_write(key, write)).collect();
                (flight, concluded, met, state.view(own))
            };
            if let Some(flight) = flight {
                self.landed(&flight).await?;
                continue;
            }
            concluded.forgive(&mut met);
            refuse(met)?;
            let found = self.read_versions(keys, at, &view, &concluded, &take)?;
            self.refuse_old(at)?;
            let found = match found {
                Ok(found) => found,
                Err(flight) => {
                    self.landed(&flight).await?;
                    continue;
                }
            };
            if self.still(&admission).await? {
                return Ok(found);
            }
        }
    }

    /// The error inside: a decision to wait for.
    fn read_versions<T>(
        &self,
        keys: &[Key],
        at: Timestamp,
        view: &View,
        concluded: &Concluded,
        take: impl Fn(Option<Version>) -> T,
    ) -> Result<Result<Vec<T>, Arc<Flight>>, RangeError> {
        let reading = view.reading(at);
        let mut reader = PointReader::new(self.engine(), keys.len()).cached().with(fates(&reading));
        let mut found = Vec::with_capacity(keys.len());
        for key in keys {
            let version = reader.at(key, at)?;
            found.push(take(concluded.newer(key, at, version.as_ref()).or(version)));
        }
        let checked = reading.as_ref().zip(keys.first()).map(|(reading, key)| reading.check(key));
        let met = checked.transpose()?.flatten();
        Ok(met.map_or(Ok(found), Err))
    }
}
