//! Makes a standby a primary, in one transaction.
//!
//! Its nodes may still cache numbers from an earlier time as a primary, which the other cluster has used since. So the
//! transaction voids all blocks of OIDs, row ids and sequences, as a restore does.

use super::batch::Records;
use super::state::{Following, Origin, Position, State};
use super::{overtaken, refusal};
use catalog::{Catalog, ObjectKey, RowKey, TableDescriptor, persistence};
use core_domain::history::encode_hold;
use core_domain::standby::{read_only_key, standby_hold_key};
use core_domain::{KvTransaction, WaitPolicy, record};
use executor::number_blocks;
use executor::sequence::resets::{LockedSequence, Reset};
use session::Server;
use sql_base::records;
use sql_error::SqlResult;

/// Returns the old primary's time up to which this cluster has its data; `None` if the data is this cluster's own.
///
/// With `job`, it promotes only a standby that has not been made to follow anew since that job.
pub(super) async fn promote(server: &Server, job: Option<u64>) -> SqlResult<Option<i64>> {
    let txn = records::begin(&*server.kv).await?;
    let origin = match State::lock(&*txn).await? {
        // The answer to an earlier call may have been lost.
        State::Primary(Some(origin)) => return Ok(Some(origin.taken.time)),
        State::Primary(None) => return Err(refusal("this cluster is not a standby")),
        State::Standby(own) if job.is_some_and(|job| job != own.job) => return Err(overtaken()),
        State::Standby(Following { position: Position::Copying { .. }, .. }) => {
            return Err(refusal("this standby has not finished its first copy"));
        }
        State::Standby(Following { position: Position::Applied(taken), primary, .. }) => {
            // After the lock, so that it is above the last applied interval.
            let (own, hold) = (server.kv.now().await?, standby_hold_key(&primary.cluster));
            records::lock_value(&*txn, &hold).await?;
            txn.put(hold, encode_hold(own))?;
            Some(Origin { primary, taken, own })
        }
        _ if job.is_some() => return Err(overtaken()),
        State::Fencing { origin, .. } => origin,
        State::Fenced { .. } | State::Standby(_) => None,
    };
    records::lock_value(&*txn, &read_only_key()).await?;
    let changed = void_cached_numbers(server, &*txn).await?;
    let state = State::Primary(origin);
    state.commit_role(server, &*txn, changed).await?;
    Ok(state.replay_time())
}

/// `pg_promote`. Failover tools call it on any server in recovery, so it never lifts a fence.
pub(super) async fn end_recovery(server: &Server) -> SqlResult<()> {
    match State::read(server).await? {
        State::Standby(following) => promote(server, Some(following.job)).await.map(drop),
        State::Primary(_) => Err(refusal("recovery is not in progress")),
        State::Fencing { .. } | State::Fenced { .. } => {
            Err(refusal("this cluster is fenced, and its successor may be a primary")
                .with_hint("If the successor is gone for good, call shanghai.standby_promote()."))
        }
    }
}

/// Returns what must change in the catalog, which it has locked.
async fn void_cached_numbers(server: &Server, txn: &dyn KvTransaction) -> SqlResult<Records> {
    let wait = WaitPolicy::Wait(None);
    let known = server.lock_catalog(txn, wait).await?;
    let next_row_id = number_blocks::advance(txn, |next| next).await?;
    let sequences: Vec<_> = known.sequences().cloned().collect();
    for sequence in sequences {
        let locked = LockedSequence::lock(txn, sequence.oid, sequence.key(), wait).await?;
        if let Some(state) = locked.state {
            locked.reset(&sequence, state, Reset::Setval)?;
        }
    }
    Ok(raised_counters(&known, next_row_id))
}

/// Nodes give up their OIDs when the counter moves, and their row ids below a table's minimum.
fn raised_counters(known: &Catalog, next_row_id: i64) -> Records {
    let mut changed = Records::new();
    let next_oid = (known.next_oid() + 1).to_be_bytes();
    changed.insert(persistence::next_oid_key(), Some(next_oid.to_vec().into()));
    for table in known.tables().filter(|table| matches!(table.row_key(), RowKey::Hidden)) {
        let raised = TableDescriptor { row_id_min: next_row_id, ..TableDescriptor::clone(table) };
        changed.insert(ObjectKey::Table(table.oid).key(), Some(record::encode(&raised).into()));
    }
    changed
}
