//! The entries of a new index follow the changed rows of its table.

use super::changes::RowChange;
use super::round::Follower;
use catalog::keys::IndexEntry;
use core_domain::hash::HashSet;
use executor::table_code::{IndexCode, TableCode};
use expr::Needs;
use sql_base::Row;
use sql_error::SqlResult;

pub(super) async fn follow(
    code: &TableCode,
    index: &IndexCode,
    changes: &[RowChange],
    follower: &mut Follower,
) -> SqlResult<()> {
    let (ctx, mut unique) = (follower.ctx.clone(), Vec::new());
    let (columns, needs) = (Vec::from_iter(index.columns()), Needs::all());
    for change in changes {
        let Some([old, new]) = follower.versions(code, change, (&columns, &needs)).await? else {
            continue;
        };
        let entries = |row: &Option<Row>| -> SqlResult<Vec<IndexEntry>> {
            let Some(row) = row else { return Ok(Vec::new()) };
            Ok(index.entries(code, row, &change.key, ctx.txn.id(), &ctx.eval())?.collect())
        };
        let (before, after) = match (entries(&old)?, entries(&new), &change.new) {
            (_, Err(error), Some(stored)) => return Err(follower.blame(error, code, stored).await),
            (before, after, _) => (before, after?),
        };
        if index.vector.is_some() {
            // The row joins the queue, whatever has happened to it.
            for entry in before.into_iter().chain(after) {
                ctx.txn.put(entry.key, entry.value)?;
            }
            continue;
        }
        let mut gone = HashSet::from_iter(before.into_iter().map(|own| (own.key, own.value)));
        let mut added = after;
        added.retain(|own| !gone.remove(&(own.key.clone(), own.value.clone())));
        gone.into_iter().try_for_each(|(key, _)| ctx.txn.delete(key))?;
        for IndexEntry { key, value, exclusive } in added {
            match exclusive {
                true => unique.push((key, value)),
                false => ctx.txn.put(key, value)?,
            }
        }
        if new.is_some() && !index.index.exclusion.is_empty() {
            follower.check_exclusion_later(&change.key)?;
        }
        // One row can have thousands of terms.
        ctx.txn.spill().await?;
    }
    follower.put_unique(unique).await.map(drop)
}
