//! Parents that new children refer to: found as they are now, and held FOR KEY SHARE.
//!
//! ```text
//! not there, or only being inserted     missing, without a wait
//! being changed or deleted              waited for; missing if it is gone then, also if another row has its values
//! not in a snapshot that is kept        missing; 40001 if it is there only, or its keys have changed since
//! ```

use super::{lock_refused, routing};
use crate::execution::ExecContext;
use crate::row_locks::{refuse_changed_keys, refuse_without_a_wait};
use crate::table_code::TableCode;
use catalog::rows::Lineage;
use core_domain::{Key, KvError, LockMode, LockedValue, ReadAt, TxnId, WaitPolicy};
use sql_error::{SqlError, SqlResult};
use std::slice::from_ref;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Parent {
    Held,
    Missing,
    /// It went while it was waited for, and another row has its values.
    Replaced,
}

/// What `table` has under `keys`, which are all of one index or of its clones in partitions.
pub(super) async fn hold(
    ctx: &ExecContext,
    table: &TableCode,
    keys: &[Key],
) -> SqlResult<Vec<Parent>> {
    if !table.table.is_partitioned() {
        return hold_in_leaf(ctx, table, keys).await;
    }
    let mut parents = Vec::with_capacity(keys.len());
    for keys in keys.chunk_by(|a, b| a.table() == b.table()) {
        let leaf = routing::leaf_at(ctx, &keys[0])?;
        parents.extend(hold_in_leaf(ctx, &leaf, keys).await?);
    }
    Ok(parents)
}

async fn hold_in_leaf(
    ctx: &ExecContext,
    table: &TableCode,
    keys: &[Key],
) -> SqlResult<Vec<Parent>> {
    let mut parents = Vec::with_capacity(keys.len());
    // As a rule nobody is in the way. Else each is looked for when its turn has come.
    let mut together = keys.len();
    while parents.len() < keys.len() {
        let left = &keys[parents.len()..];
        let next = &left[..together.min(left.len())];
        match (hold_by(ctx, table, next, WaitPolicy::NoWait).await, next) {
            (Err(error), [key]) if is_about_others(&error) => {
                parents.push(Box::pin(wait_for(ctx, table, key)).await?);
            }
            (Err(error), _) if is_about_others(&error) => {
                together = 1;
                continue;
            }
            (held, _) => parents.extend(held?),
        }
        together *= 2;
    }
    Ok(parents)
}

/// Somebody is at a row, or has been since the snapshot.
fn is_about_others(error: &SqlError) -> bool {
    error.is_row_locked() || error.sqlstate == "40001"
}

async fn wait_for(ctx: &ExecContext, table: &TableCode, key: &Key) -> SqlResult<Parent> {
    if ctx.txn.options().isolation.keeps_snapshot() {
        let Some(shown) =
            ctx.txn.multi_get(from_ref(key), ReadAt::Untracked).await?.pop().flatten()
        else {
            return Ok(Parent::Missing);
        };
        refuse_without_a_wait(ctx, table, &[table.row_key(key, &shown)?]).await?;
        return Ok(hold_by(ctx, table, from_ref(key), ctx.wait()).await?[0]);
    }
    let Some(before) = newest_row(ctx, table, key).await? else { return Ok(Parent::Missing) };
    let parent = hold_by(ctx, table, from_ref(key), ctx.wait()).await?[0];
    let is_another =
        |(key, now): (Key, Lineage)| before.1.moved(&before.0, &key).origin != now.origin;
    match parent == Parent::Held && newest_row(ctx, table, key).await?.is_some_and(is_another) {
        true => Ok(Parent::Replaced),
        false => Ok(parent),
    }
}

/// The row that `key` is or leads to now.
async fn newest_row(
    ctx: &ExecContext,
    table: &TableCode,
    key: &Key,
) -> SqlResult<Option<(Key, Lineage)>> {
    // At one moment, or the row might have left the key that its entry names.
    let now = ctx.read_at_now().await?;
    let Some(found) = ctx.txn.get(key, now).await? else { return Ok(None) };
    let row = table.row_key(key, &found)?;
    let value = if row == *key { Some(found) } else { ctx.txn.get(&row, now).await? };
    Ok(value.as_deref().map(Lineage::of).transpose()?.map(|lineage| (row, lineage)))
}

async fn hold_by(
    ctx: &ExecContext,
    table: &TableCode,
    keys: &[Key],
    wait: WaitPolicy,
) -> SqlResult<Vec<Parent>> {
    let keeps_snapshot = ctx.txn.options().isolation.keeps_snapshot();
    // Places in `keys` of those that may be there; the rows first, as whoever changes them does, then their entries.
    let (places, wanted) = match keys.first().and_then(|key| table.index_of(key)) {
        None => ((0..keys.len()).collect(), keys.to_vec()),
        Some(index) => {
            let (mut places, mut rows, mut gone) = (Vec::new(), Vec::new(), Vec::new());
            for (at, entry) in ctx.txn.multi_get(keys, ReadAt::Latest).await?.iter().enumerate() {
                match entry {
                    Some(entry) => {
                        places.push(at);
                        rows.push(index.keys.row_key(&keys[at], entry)?);
                    }
                    None => gone.push(keys[at].clone()),
                }
            }
            if keeps_snapshot {
                refuse_shown(ctx, &gone).await?;
            }
            rows.extend(places.iter().map(|at| keys[*at].clone()));
            (places, rows)
        }
    };
    let locked = ctx.txn.lock(&wanted, LockMode::KeyShare, wait).await?;
    refuse_changed_keys(ctx, table, &wanted[..places.len()], &locked).await?;
    let (mut parents, mut late) = (vec![Parent::Missing; keys.len()], Vec::new());
    for (at, locked) in places.iter().zip(&locked[wanted.len() - places.len()..]) {
        match locked {
            LockedValue::Locked { value: None, .. } => {}
            LockedValue::Locked { there_since, .. }
                if keeps_snapshot && *there_since > ctx.snapshot =>
            {
                late.push(*at);
            }
            LockedValue::Locked { .. } => parents[*at] = Parent::Held,
            LockedValue::Skipped => return Err(lock_refused()),
        }
    }
    if !late.is_empty() {
        let wanted: Vec<Key> = late.iter().map(|at| keys[*at].clone()).collect();
        let shown = late.into_iter().zip(ctx.txn.multi_get(&wanted, ReadAt::Untracked).await?);
        shown.filter(|(_, shown)| shown.is_some()).for_each(|(at, _)| parents[at] = Parent::Held);
    }
    Ok(parents)
}

/// 40001 if the snapshot shows one of the entries that are `gone`.
async fn refuse_shown(ctx: &ExecContext, gone: &[Key]) -> SqlResult<()> {
    let shown = ctx.txn.multi_get(gone, ReadAt::Snapshot).await?;
    match shown.iter().position(Option::is_some) {
        Some(at) => Err(KvError::Conflict { key: gone[at].clone(), other: TxnId(0) }.into()),
        None => Ok(()),
    }
}
