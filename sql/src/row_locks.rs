//! Locks on rows: what could not be had, in PostgreSQL's words, and what turned out to be none.

use crate::context::ExecContext;
use crate::error::{SqlError, SqlResult};
use crate::table_code::TableCode;
use catalog::TableDescriptor;
use core_domain::{Key, KvError, KvResult, LockMode, LockedValue, ReadAt, WaitPolicy};
use datum::Datum;
use planner::RowLock;

/// Locks rows that a query has found, and lets those go that are deleted. Answers, too, for which of them FOR KEY SHARE
/// had to wait.
pub(crate) async fn lock(
    ctx: &ExecContext,
    code: &TableCode,
    keys: &[Key],
    wanted: RowLock,
) -> SqlResult<Vec<(LockedValue, bool)>> {
    let locked = match lock_in_turn(ctx, keys, wanted).await {
        Ok(locked) => locked,
        Err(error) => return Err(Box::pin(refused(ctx, &code.table, false, error)).await),
    };
    if wanted.mode == LockMode::KeyShare {
        let values: Vec<LockedValue> = locked.iter().map(|(value, _)| value.clone()).collect();
        refuse_changed_keys(ctx, code, keys, &values).await?;
    }
    Ok(locked)
}

async fn lock_in_turn(
    ctx: &ExecContext,
    keys: &[Key],
    RowLock { mode, wait }: RowLock,
) -> KvResult<Vec<(LockedValue, bool)>> {
    let wait = ctx.wait_policy(wait);
    let tells_waits = mode == LockMode::KeyShare && matches!(wait, WaitPolicy::Wait(_));
    let at_first = if tells_waits { WaitPolicy::NoWait } else { wait };
    let mut answers = Vec::with_capacity(keys.len());
    while answers.len() < keys.len() {
        let left = &keys[answers.len()..];
        let (locked, busy) = match ctx.txn.lock(left, mode, at_first).await {
            Err(KvError::LockNotAvailable { key }) if tells_waits => {
                ctx.txn.give_up(left).await?;
                let busy = left.iter().position(|wanted| *wanted == key).unwrap_or(0);
                (ctx.txn.lock(&left[..=busy], mode, wait).await?, Some(busy))
            }
            locked => (locked?, None),
        };
        let_go(ctx, left, &locked).await?;
        answers.extend(locked.into_iter().zip((0..).map(|at| Some(at) == busy)));
    }
    Ok(answers)
}

/// Of `rows` that are `locked` FOR KEY SHARE: their leaders know whether they are there, not what is unique about them.
///
/// # Errors
/// 40001 if that has changed since a snapshot that is kept.
pub(crate) async fn refuse_changed_keys(
    ctx: &ExecContext,
    code: &TableCode,
    rows: &[Key],
    locked: &[LockedValue],
) -> SqlResult<()> {
    if !ctx.txn.options().isolation.keeps_snapshot() || code.indexes.is_empty() {
        return Ok(());
    }
    for (row, locked) in rows.chunks(1).zip(locked) {
        if let LockedValue::Locked { value: Some(newest), committed_at, .. } = locked
            && *committed_at > ctx.snapshot
            && let Some(shown) = ctx.txn.peek(row).await?.pop().flatten()
            && !have_same_keys(&code.table, &code.decode_all(&shown)?, &code.decode_all(newest)?)
        {
            // Refused for any change, and says whose it was.
            ctx.txn.lock(row, LockMode::Unchanged, ctx.wait()).await?;
        }
    }
    Ok(())
}

/// What to tell of rows of `table` that could not be locked; `to_write`: for UPDATE or DELETE.
pub(crate) async fn refused(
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
            let gone = is_replaced || matches!(ctx.txn.get(key, ReadAt::Latest).await, Ok(None));
            let mut error = SqlError::from(error);
            if gone {
                error.message = "could not serialize access due to concurrent delete".to_owned();
            }
            error
        }
        _ => error.into(),
    }
}

/// Frees those of the `keys` just `locked` whose rows were deleted since the snapshot: whoever inserts such a row anew
/// need not wait.
pub(crate) async fn let_go(
    ctx: &ExecContext,
    keys: &[Key],
    locked: &[LockedValue],
) -> KvResult<()> {
    let is_gone = |locked: &LockedValue| matches!(locked, LockedValue::Locked { value: None, .. });
    let gone = keys.iter().zip(locked).filter(|(_, locked)| is_gone(locked));
    let gone: Vec<Key> = gone.map(|(key, _)| key.clone()).collect();
    match gone.is_empty() {
        true => Ok(()),
        false => ctx.txn.give_up(&gone).await,
    }
}

/// Whether a row that is locked FOR KEY SHARE is answered as the snapshot has `shown` it, though there is a newer
/// version: who only keeps its key from changing is in nobody's way who changes the rest, nor they in its.
/// `has_waited`: somebody was.
pub(crate) fn keeps_snapshot(
    ctx: &ExecContext,
    table: &TableDescriptor,
    has_waited: bool,
    shown: &[Datum],
    newest: &[Datum],
) -> bool {
    ctx.txn.options().isolation.keeps_snapshot()
        || !has_waited && have_same_keys(table, shown, newest)
}

fn have_same_keys(table: &TableDescriptor, a: &[Datum], b: &[Datum]) -> bool {
    table.key_ordinals().into_iter().all(|at| a[at] == b[at])
}
