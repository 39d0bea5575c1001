//! The foreign keys that a transaction checks at its end. UNIQUE is in `deferred_unique.rs`.
//!
//! Until then a foreign key keeps nobody from anything: who refers to a parent does not lock it, nor children whoever
//! removes their parent.

use super::children::Children;
use super::parents::{self, Parent};
use super::periods::Coverage;
use super::referential::{parent_key, parent_of, row_with};
use super::{CHUNK_ROWS, violation};
use crate::deferred::Reference;
use crate::execution::ExecContext;
use core_domain::{Key, LockMode};
use sql_base::Row;
use sql_error::SqlResult;

use std::sync::Arc;

/// Looks for the parents, by the schema as it is now, and keeps them there.
///
/// # Errors
/// 23503.
pub async fn check(
    ctx: &Arc<ExecContext>,
    (table, constraint): (u32, u32),
    references: Vec<Reference>,
) -> SqlResult<()> {
    let Some(table) = ctx.catalog.table(table) else { return Ok(()) };
    let Some((constraint, key)) =
        table.enforced_foreign_keys().find(|(known, _)| known.oid == constraint)
    else {
        return Ok(());
    };
    let child = ctx.code(table)?;
    if key.has_period {
        return Box::pin(Coverage::new(ctx, &child, constraint, key)?.check(references)).await;
    }
    let parent = parent_of(ctx, key)?;
    let columns = table.ordinals(key.columns.iter().copied());
    let row_of = |values: &Row| row_with(table, &columns, values);
    // Without a key: the parent's type, changed since, cannot hold the value.
    let mut wanted: Vec<(Option<Key>, Reference)> = Vec::with_capacity(references.len());
    for reference in references {
        let row = row_of(&reference.values);
        wanted.push((parent_key(ctx, key, table, &columns, &parent, &row)?, reference));
    }
    wanted.sort_by(|(a, _), (b, _)| a.cmp(b));
    for wanted in wanted.chunks(CHUNK_ROWS) {
        ctx.check_cancel()?;
        let keys: Vec<Key> = wanted.iter().filter_map(|(key, _)| key.clone()).collect();
        let mut there = parents::hold(ctx, &parent, &keys).await?.into_iter();
        for (parent_key, Reference { values, gone, .. }) in wanted {
            if parent_key.is_some() && there.next() == Some(Parent::Held) {
                continue;
            }
            let children = Children::new(&child, &columns, values);
            let found = children.find(ctx).await?;
            // Somebody may be about to delete or move them.
            if !found.is_empty()
                && !children.lock(found, LockMode::KeyShare, 1, ctx).await?.is_empty()
            {
                return Err(gone.clone().unwrap_or_else(|| {
                    let (name, row) = (&constraint.name, row_of(values));
                    violation::no_parent(&child, name, key, &parent.table, &row, &ctx.types)
                }));
            }
        }
    }
    Ok(())
}
