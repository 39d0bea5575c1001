//! Holds keep versions for the next incremental backup, a replication slot, a standby or a schema change (`core_domain::history`).

use crate::gc::collector::GarbageCollector;
use core_domain::history::{decode_hold, holds, job_holds, slot_hold_key};
use core_domain::standby::standby_hold_key;
use core_domain::{
    IsolationLevel, Key, KvReads, KvResult, KvTransaction, LockMode, ScanOptions, Span,
    StatementMode, Timestamp, TxnOptions, WaitPolicy,
};

/// The oldest hold at the snapshot of `txn`, or `Timestamp::MAX`.
pub(crate) async fn oldest_hold(txn: &dyn KvTransaction) -> KvResult<Timestamp> {
    Ok(read(txn).await?.into_iter().map(|(_, at)| at).min().unwrap_or(Timestamp::MAX))
}

async fn read(txn: &dyn KvReads) -> KvResult<Vec<(Key, Timestamp)>> {
    let (mut all, mut rest) = (Vec::new(), Some(holds()));
    while let Some(span) = rest {
        let page = txn.scan(&span, ScanOptions::default()).await?;
        for (key, value) in page.rows {
            all.push((key, decode_hold(&value)?));
        }
        rest = page.rest;
    }
    Ok(all)
}

impl GarbageCollector {
    /// Deletes the holds below the limit of their kind, and returns the oldest of the others. A hold that is placed later lies above every
    /// timestamp that was allocated before this call.
    pub(crate) async fn expire_holds(
        &self,
        of_backups: Timestamp,
        of_slots: Timestamp,
    ) -> KvResult<Timestamp> {
        let slots = Span::prefix(slot_hold_key(""));
        let limit = |hold: &Key| if slots.contains(hold) { of_slots } else { of_backups };
        // A hold that is moved meanwhile is a conflict, and is looked at again in the next round.
        let options =
            TxnOptions { isolation: IsolationLevel::RepeatableRead, ..TxnOptions::default() };
        let txn = self.coordinator.begin(options).await?;
        txn.begin_statement(StatementMode::Strong).await?;
        let (expired, kept): (Vec<_>, Vec<_>) =
            read(&*txn).await?.into_iter().partition(|(hold, at)| *at < limit(hold));
        let expired: Vec<Key> = expired.into_iter().map(|(key, _)| key).collect();
        if !expired.is_empty() {
            txn.lock(&expired, LockMode::Exclusive, WaitPolicy::NoWait).await?;
            expired.iter().try_for_each(|key| txn.delete(key.clone()))?;
            txn.commit().await?;
        }
        for hold in expired {
            if slots.contains(&hold) {
                tracing::warn!(%hold, "a replication slot is lost, because it lags and a disk is nearly full");
                continue;
            }
            if Span::prefix(standby_hold_key("")).contains(&hold) {
                tracing::warn!(%hold, "a standby cluster is lost, because backup_gc_wait_max has passed or a disk is nearly full");
                continue;
            }
            if job_holds().contains(&hold) {
                tracing::warn!(%hold, "a schema change has lost its checkpoint, because backup_gc_wait_max has passed or a disk is nearly full");
                continue;
            }
            tracing::warn!(
                %hold,
                "a backup chain has ended, because backup_gc_wait_max has passed or a disk is nearly full: the next backup will be full"
            );
        }
        Ok(kept.into_iter().map(|(_, at)| at).min().unwrap_or(Timestamp::MAX))
    }
}
