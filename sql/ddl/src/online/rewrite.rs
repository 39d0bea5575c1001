//! The copy of a rewritten table follows the changed rows of the original.

use super::changes::{Batch, RowChange};
use super::round::Follower;
use crate::rewrite::{KeyRule, Rewriting};
use catalog::chunks;
use catalog::rows::externals_of;
use core_domain::{Key, Value};
use executor::execution::ExecContext;
use executor::hits::Hits;
use expr::Needs;
use sql_error::{SqlError, SqlResult};
use std::collections::BTreeMap;

/// Returns the changes of the copy.
pub(super) async fn follow(
    rewriting: &Rewriting,
    changes: &[RowChange],
    follower: &mut Follower,
) -> SqlResult<Batch> {
    let (ctx, Rewriting { from, to, .. }) = (follower.ctx.clone(), rewriting);
    let copies = find_copies(rewriting, changes, follower).await?;
    let mut changed: BTreeMap<Key, [Option<Value>; 2]> = BTreeMap::new();
    for (key, stored) in copies.iter().flatten() {
        ctx.txn.delete(key.clone())?;
        changed.insert(key.clone(), [Some(stored.clone()), None]);
    }
    let (as_owner, values) = (ctx.maintaining(to.table.oid), ctx.values_at(ctx.newest()));
    let (mut converter, mut rows) = (rewriting.converter(), Vec::new());
    for (change, copy) in changes.iter().zip(&copies) {
        let Some(stored) = &change.new else { continue };
        let mut hits = Hits::of_rows([(change.key.clone(), stored.clone())]);
        hits.prepare(from, None, values, Needs::all).await?;
        let hit = hits.take(from)?.ok_or_else(|| SqlError::internal("a changed row is gone"))?;
        let added = &rewriting.added;
        let mut previous = copy.as_ref().map(|(_, old)| to.decode(old, added)).transpose()?;
        values.fetch(previous.as_mut_slice(), Needs::all).await?;
        let (mut key, mut value) = (Vec::new(), Vec::new());
        let converting =
            converter.convert(&hit, previous.as_deref(), (&ctx, &as_owner), &mut value);
        if let Err(error) = converting.await {
            return Err(follower.blame(error, from, stored).await);
        }
        let row_id = match copy.as_ref().and_then(|(key, _)| to.row_keys.row_id(key)) {
            Some(id) => Some(id),
            None => rewriting.new_row_ids(1, &ctx).await?.next(),
        };
        converter.write_key(&hit, row_id, &mut key)?;
        if rewriting.key_rule == KeyRule::Recorded {
            ctx.txn.put(rewriting.record_key(change.key.as_slice()).into(), key.clone().into())?;
        }
        rows.push((Key::from(key), Value::from(value)));
    }
    for (key, value) in follower.put_unique(rows).await? {
        changed.entry(key).or_default()[1] = Some(value);
    }
    let rows = changed.into_iter().map(|(key, [old, new])| RowChange { key, old, new });
    Ok(Batch { table: to.table.id, rows: rows.collect() })
}

/// Deletes the large values of the rows that `batch` has replaced in a copy.
pub(super) fn delete_old_values(batch: &Batch, ctx: &ExecContext) -> SqlResult<()> {
    for old in batch.rows.iter().filter_map(|row| row.old.as_ref()) {
        for (_, pointer) in externals_of(old)? {
            chunks::keys(batch.table, pointer).try_for_each(|key| ctx.txn.delete(key))?;
        }
    }
    Ok(())
}

/// For each change, the key and the value that its old row has in the copy.
async fn find_copies(
    rewriting: &Rewriting,
    changes: &[RowChange],
    follower: &Follower,
) -> SqlResult<Vec<Option<(Key, Value)>>> {
    let (ctx, mut keys) = (&*follower.ctx, Vec::new());
    for change in changes {
        let Some(old) = &change.old else { continue };
        keys.push(match rewriting.key_rule {
            KeyRule::Recorded => rewriting.record_key(change.key.as_slice()).into(),
            KeyRule::SameRowId | KeyRule::Computed => {
                rewriting.key_of(&change.key, old, follower.before(&rewriting.from)).await?
            }
        });
    }
    let lost = || SqlError::internal("a rewritten table lacks a row of its original");
    if rewriting.key_rule == KeyRule::Recorded {
        let recorded = ctx.txn.multi_get(&keys, ctx.newest()).await?.into_iter();
        keys = recorded.map(|key| key.map(Key::from).ok_or_else(lost)).collect::<SqlResult<_>>()?;
    }
    let values = ctx.txn.multi_get(&keys, ctx.newest()).await?;
    let mut copies = keys.into_iter().zip(values).map(|(key, value)| Some((key, value?)));
    let copy = |change: &RowChange| {
        change.old.as_ref().map(|_| copies.next().flatten().ok_or_else(lost)).transpose()
    };
    changes.iter().map(copy).collect()
}
