//! Reads of keys at a timestamp, under rule 1.

use super::Reader;
use super::checks::{check_after_read, check_before_read};
use crate::context::proposal::Obstacle;
use crate::request::{RangeError, RangeResponse, check_keys};
use crate::state::gate::Admission;
use crate::state::hidden::fates;
use core_domain::{Key, Timestamp, TxnId};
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
            let found = match self.read_versions(&admission, keys, at, own, &take) {
                Ok(found) => found,
                Err(obstacle) => {
                    Box::pin(self.pass(obstacle)).await?;
                    continue;
                }
            };
            if self.still(&admission).await? {
                return Ok(found);
            }
        }
    }

    /// One attempt of `read_keys`.
    pub(super) fn read_versions<T>(
        &self,
        admission: &Admission,
        keys: &[Key],
        at: Timestamp,
        own: Option<TxnId>,
        take: impl Fn(Option<Version>) -> T,
    ) -> Result<Vec<T>, Obstacle> {
        let (concluded, view) = {
            let mut state = self.gate.state.lock();
            let concluded = state.concluded(keys.iter());
            check_before_read(&mut state, admission, keys, at, &concluded)?;
            (concluded, state.view(own))
        };
        let reading = view.reading(at);
        let mut reader = PointReader::new(self.engine(), keys.len()).cached().with(fates(&reading));
        let versions = reader.at_each(keys, at)?.into_iter().zip(keys);
        let found: Vec<T> = versions
            .map(|(version, key)| take(concluded.newer(key, at, version.as_ref()).or(version)))
            .collect();
        check_after_read(self.engine(), reading.as_ref(), keys, at)?;
        if let Some(own) = own {
            self.gate.state.lock().check_not_rolled_back(own)?;
        }
        Ok(found)
    }
}
