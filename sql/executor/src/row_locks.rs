//! Locks on rows: what could not be had, in PostgreSQL's words, and what turned out to be none.
//!
//! A lock is on a key, and answers what is there by now. Whether that is still the row which was found, its
//! [`Lineage`] tells:
//!
//! ```text
//! A  DELETE FROM t WHERE id = 1; INSERT INTO t VALUES (1, …)         origin: A
//! B  UPDATE t … WHERE id = 1                                         waits, then UPDATE 0
//!
//! A  SELECT … WHERE id = 1 FOR UPDATE; UPDATE t SET n = …            rekeyed: A
//! B  SELECT … WHERE id = 1 FOR KEY SHARE, by an older snapshot       40001, or the new version
//! ```

use crate::execution::ExecContext;
use crate::partitions::refuse_moved;
use crate::table_code::TableCode;
use catalog::TableDescriptor;
use catalog::rows::Lineage;
use core_domain::{IsolationLevel, Key, KvError, LockMode, LockedValue, ReadAt, Unlock, Value};
use datum::Datum;
use plan::RowLock;
use sql_error::{SqlError, SqlResult};
use std::slice::from_ref;

/// Locks rows that a query has found, and lets those go that are deleted.
pub async fn lock(
    ctx: &ExecContext,
    code: &TableCode,
    keys: &[Key],
    RowLock { mode, wait }: RowLock,
) -> SqlResult<Vec<LockedValue>> {
    if mode == LockMode::KeyShare {
        Box::pin(refuse_without_a_wait(ctx, code, keys)).await?;
    }
    let mut locked = match ctx.txn.lock(keys, mode, ctx.wait_policy(wait)).await {
        Ok(locked) => locked,
        Err(error) => return Err(Box::pin(refused(ctx, &code.table, false, error)).await),
    };
    let_go(ctx, &code.table, keys, &mut locked).await?;
    if mode == LockMode::KeyShare {
        refuse_changed_keys(ctx, code, keys, &locked).await?;
    }
    Ok(locked)
}

/// Of `rows` that are `locked` FOR KEY SHARE: their leaders know whether they are there, not what has become of them.
///
/// # Errors
/// 40001 if their keys have changed since a snapshot that is kept.
pub(crate) async fn refuse_changed_keys(
    ctx: &ExecContext,
    code: &TableCode,
    rows: &[Key],
    locked: &[LockedValue],
) -> SqlResult<()> {
    if !ctx.txn.options().isolation.keeps_snapshot() {
        return Ok(());
    }
    for (row, locked) in rows.iter().zip(locked) {
        if let Some(newest) = newer_value(ctx, locked)
            && (!code.indexes.is_empty() || Lineage::of(newest)? != Lineage::default())
            && let Some(shown) =
                ctx.txn.multi_get(from_ref(row), ReadAt::Untracked).await?.pop().flatten()
            && !has_same_keys(code, &shown, newest)?
        {
            refuse(ctx, row).await?;
        }
    }
    Ok(())
}

/// As [`refuse_changed_keys`], before `rows` are locked: who has them now need not be waited for. Not under
/// SERIALIZABLE, where this look at whole rows would count.
pub(crate) async fn refuse_without_a_wait(
    ctx: &ExecContext,
    code: &TableCode,
    rows: &[Key],
) -> SqlResult<()> {
    if ctx.txn.options().isolation != IsolationLevel::RepeatableRead {
        return Ok(());
    }
    let newest = ctx.txn.multi_get(rows, ReadAt::Latest).await?;
    for (row, versions) in
        rows.iter().zip(ctx.txn.multi_get(rows, ReadAt::Untracked).await?.into_iter().zip(newest))
    {
        if let (Some(shown), Some(newest)) = versions
            && !has_same_keys(code, &shown, &newest)?
        {
            refuse(ctx, row).await?;
        }
    }
    Ok(())
}

/// 40001 for any change of `row` since the snapshot, and it says whose that was.
async fn refuse(ctx: &ExecContext, row: &Key) -> SqlResult<()> {
    ctx.txn.lock(from_ref(row), LockMode::Unchanged, ctx.wait()).await?;
    Ok(())
}

/// What to tell of rows of `table` that could not be locked; `to_write`: for UPDATE or DELETE.
pub async fn refused(
    ctx: &ExecContext,
    table: &TableDescriptor,
    to_write: bool,
    error: KvError,
) -> SqlError {
    match &error {
        KvError::LockNotAvailable { .. } => SqlError::new(
            "55P03",
            format!("could not obtain lock on row in relation \"{}\"", table.name),
        ),
        KvError::Conflict { key, .. } if to_write => {
            let is_replaced = ctx.is_displaced(key) && ctx.txn.has_written(key, 0);
            let gone = is_replaced || is_gone(ctx, key).await.unwrap_or(false);
            let mut error = SqlError::from(error);
            if gone {
                error.message = "could not serialize access due to concurrent delete".to_owned();
            }
            error
        }
        _ => error.into(),
    }
}

/// Whether the row that the snapshot shows under `key` has been deleted.
async fn is_gone(ctx: &ExecContext, key: &Key) -> SqlResult<bool> {
    let Some(newest) = ctx.txn.get(key, ReadAt::Latest).await? else { return Ok(true) };
    let Some(shown) = ctx.txn.multi_get(from_ref(key), ReadAt::Untracked).await?.pop().flatten()
    else {
        return Ok(false);
    };
    Ok(Lineage::of(&shown)?.origin != Lineage::of(&newest)?.origin)
}

/// Frees those of the `keys` just `locked` whose rows were deleted since the snapshot: whoever inserts such a row anew
/// need not wait. If somebody has done so already, that is not the row which was found: it is answered as none.
pub(crate) async fn let_go(
    ctx: &ExecContext,
    table: &TableDescriptor,
    keys: &[Key],
    locked: &mut [LockedValue],
) -> SqlResult<()> {
    // Who keeps a snapshot is refused instead; provisional writes are of whatever row has the key.
    if !ctx.txn.options().isolation.keeps_snapshot() && !ctx.is_provisional {
        let mut reborn = Vec::new();
        for (at, locked) in locked.iter().enumerate() {
            if let Some(value) = newer_value(ctx, locked)
                && let origin @ 1.. = Lineage::of(value)?.origin
            {
                reborn.push((at, origin));
            }
        }
        if !reborn.is_empty() {
            Box::pin(forget_successors(ctx, keys, locked, &reborn)).await?;
        }
    }
    let is_none = |locked: &LockedValue| matches!(locked, LockedValue::Locked { value: None, .. });
    let gone = keys.iter().zip(locked).filter(|(_, locked)| is_none(locked));
    let gone: Vec<Key> = gone.map(|(key, _)| key.clone()).collect();
    if gone.is_empty() {
        return Ok(());
    }
    ctx.txn.unlock(&gone, Unlock::LastRequest).await?;
    if table.parent().is_some() {
        Box::pin(refuse_moved(ctx, table, &gone)).await?;
    }
    Ok(())
}

/// `reborn`: places in `keys`, and the origins of the rows that are `locked` there.
async fn forget_successors(
    ctx: &ExecContext,
    keys: &[Key],
    locked: &mut [LockedValue],
    reborn: &[(usize, u64)],
) -> SqlResult<()> {
    let keys: Vec<Key> = reborn.iter().map(|(at, _)| keys[*at].clone()).collect();
    for ((at, origin), shown) in reborn.iter().zip(ctx.txn.multi_get(&keys, ctx.read_at).await?) {
        if let (Some(shown), LockedValue::Locked { value, .. }) = (shown, &mut locked[*at])
            && Lineage::of(&shown)?.origin != *origin
        {
            *value = None;
        }
    }
    Ok(())
}

/// Whether a row that is locked FOR KEY SHARE is answered as the snapshot shows it, though there is a `newest` version:
/// who only keeps its key from changing is in nobody's way who changes the rest, nor they in its.
pub async fn keeps_snapshot(
    ctx: &ExecContext,
    code: &TableCode,
    key: &Key,
    newest: &[u8],
) -> SqlResult<bool> {
    if ctx.txn.options().isolation.keeps_snapshot() {
        return Ok(true);
    }
    let shown = ctx.txn.get(key, ctx.read_at).await?;
    shown.map_or(Ok(false), |shown| has_same_keys(code, &shown, newest))
}

/// The row that is `locked`, if it has changed since the snapshot.
fn newer_value<'l>(ctx: &ExecContext, locked: &'l LockedValue) -> Option<&'l Value> {
    match locked {
        LockedValue::Locked { value, committed_at, .. } => {
            value.as_ref().filter(|_| *committed_at > ctx.snapshot)
        }
        LockedValue::Skipped => None,
    }
}

/// Whether two versions are of one row, and nobody came between them whom FOR KEY SHARE would have kept away.
fn has_same_keys(code: &TableCode, a: &[u8], b: &[u8]) -> SqlResult<bool> {
    // What provisional writes have changed, only the values tell.
    let keys = code.table.key_ordinals();
    let is_same = |(a, b): (&Datum, &Datum)| match a.is_external() || b.is_external() {
        true => expr::is_identical(a, b),
        false => a == b,
    };
    Ok(Lineage::of(a)? == Lineage::of(b)?
        && code.decode(a, &keys)?.iter().zip(&code.decode(b, &keys)?).all(is_same))
}
