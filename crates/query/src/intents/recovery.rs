//! Decides an asynchronous commit whose coordinator is gone: it has committed if all of its prewrites are there.
//!
//! The primary's intent lists the other keys. Asking for one that is missing leaves a marker, so it cannot arrive later (rule 4).

use crate::intents::resolver::IntentResolver;
use crate::routing::sender::surprise;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::probes::CodeProbe;
use core_domain::{Key, KvError, KvResult, Timestamp, TxnId, TxnStatus};
use transactions::{RangeError, RangeRequest, RangeResponse, kv_error};

impl IntentResolver {
    /// Decides an abandoned transaction by what its prewrites left.
    pub(crate) async fn recover_async(
        &self,
        txn: TxnId,
        primary: &Key,
        secondaries: Vec<Key>,
        min_commit: Timestamp,
    ) -> KvResult<TxnStatus> {
        let request = match self.settle_secondaries(txn, secondaries, min_commit).await? {
            Some(commit) => {
                CodeProbe::AsyncCommitRecovered.reach();
                let (primary, keys) = (primary.clone(), Vec::new());
                RangeRequest::CommitPrimary { txn, primary, commit, keys }
            }
            None => {
                CodeProbe::AsyncCommitRolledBack.reach();
                RangeRequest::Rollback { txn, primary: primary.clone() }
            }
        };
        match self.sender.at_key(primary, request).await {
            Ok(RangeResponse::Committed(at)) => Ok(TxnStatus::Committed(at)),
            Ok(RangeResponse::Status(status)) => Ok(status),
            Ok(other) => Err(surprise("a recovery", &other)),
            Err(KvError::Aborted { .. }) => Ok(TxnStatus::RolledBack),
            Err(error) => Err(error),
        }
    }

    /// The commit timestamp, if every intent is or was there; `None`: the primary must roll back.
    async fn settle_secondaries(
        &self,
        txn: TxnId,
        secondaries: Vec<Key>,
        min_commit: Timestamp,
    ) -> KvResult<Option<Timestamp>> {
        let mut commit = min_commit;
        let mut left = secondaries;
        while !left.is_empty() {
            let descriptor = self.sender.locate(&left[0]).await?;
            let (here, elsewhere): (Vec<Key>, Vec<Key>) =
                left.into_iter().partition(|key| descriptor.span.contains(key));
            let request = RangeRequest::SettleSecondaries { txn, keys: here.clone() };
            left = elsewhere;
            match self.sender.send(&descriptor, request).await {
                Ok((RangeResponse::Prewritten { min_commit }, _)) => {
                    if !is_planted(PlantedBug::RecoveryIgnoresSecondaries) {
                        commit = commit.max(min_commit);
                    }
                }
                // One part was concluded already: all had been prewritten.
                Ok((RangeResponse::Status(TxnStatus::Committed(at)), _)) => return Ok(Some(at)),
                Ok((RangeResponse::Status(_), _)) => return Ok(None),
                Ok((other, _)) => {
                    return Err(surprise("a settling", &other));
                }
                Err(RangeError::WrongRange { .. }) => left.extend(here),
                Err(error) => {
                    return Err(kv_error(descriptor.range, error));
                }
            }
        }
        Ok(Some(commit))
    }
}
