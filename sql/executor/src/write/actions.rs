//! What a foreign key does about a parent that has gone or changed: it refuses, or changes the children.
//!
//! A change of children runs their table's triggers, checks, defaults and index expressions, as the table's owner.

use super::children::Children;
use super::referential::{Changed, assigned, counterpart, keeps_key, parent_key, same};
use super::{Change, Doomed, Effects, Modifier, Rules, routing, violation};
use crate::access::Found;
use crate::deferred::Reference;
use crate::execution::ExecContext;
use sql_error::SqlResult;

use crate::table_code::TableCode;
use catalog::{ConstraintDescriptor, ForeignKey, TableDescriptor};
use core_domain::{LockMode, ReadAt};
use datum::{Datum, PgVersion};
use settings::{Delegate, Restriction};
use std::sync::Arc;
use syntax::schema::{ForeignKeyAction, TriggerEvent};

impl Effects {
    /// Applies one foreign key of `table`, which stores children.
    pub(super) async fn follow(
        &mut self,
        changed: &Changed,
        table: &Arc<TableDescriptor>,
        constraint: &ConstraintDescriptor,
        key: &ForeignKey,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<()> {
        let parent = &changed.code;
        let referenced = parent.table.ordinals(key.referenced_columns.iter().copied());
        if referenced.iter().any(|o| changed.old[*o].is_null()) {
            return Ok(());
        }
        if let Some(new) = &changed.new
            && keeps_key(key, &parent.table, &referenced, &changed.old, new)
        {
            return Ok(());
        }
        let child = ctx.code(table)?;
        let columns = table.ordinals(key.columns.iter().copied());
        let wanted = referenced.iter().zip(&columns).map(|(from, to)| {
            let (from_ty, to_ty) = (&parent.table.columns[*from].ty, &table.columns[*to].ty);
            counterpart(&changed.old[*from], from_ty, to_ty, ctx)
        });
        // No child can have what its type cannot hold.
        let Some(wanted) = wanted.collect::<Option<Vec<Datum>>>() else { return Ok(()) };
        if key.has_period {
            let (name, old) = (&constraint.name, &changed.old);
            let gone =
                violation::still_referenced(parent, &child, name, &referenced, old, &ctx.types);
            let reference = Reference { table: table.oid, values: wanted, gone: Some(gone) };
            return self.note_period(ctx, table, constraint, key, reference);
        }
        let children = Children::new(&child, &columns, &wanted);
        let found = children.find(ctx).await?;
        let root = declaring_table(ctx, table, constraint);
        // An action fires statement triggers even if it changes no row.
        if found.is_empty() && root.triggers.iter().all(|trigger| trigger.for_each_row) {
            return Ok(());
        }
        let root = ctx.code(root)?;
        let refusal = || {
            violation::still_referenced(
                parent,
                &root,
                &constraint.name,
                &referenced,
                &changed.old,
                &ctx.types,
            )
        };
        let action = match &changed.new {
            _ if self.without_actions => ForeignKeyAction::NoAction,
            Some(_) => key.on_update,
            None => key.on_delete,
        };
        match action {
            ForeignKeyAction::NoAction | ForeignKeyAction::Restrict if found.is_empty() => Ok(()),
            ForeignKeyAction::NoAction | ForeignKeyAction::Restrict => {
                let still_there = action == ForeignKeyAction::NoAction
                    && parent_exists(ctx, key, parent, &referenced, &changed.old).await?;
                if still_there {
                    return Ok(());
                }
                let waits = action == ForeignKeyAction::NoAction && self.waits(ctx, constraint);
                // Another transaction may be deleting or updating the referencing rows. One that remains is a violation.
                if !waits && children.lock(found, LockMode::KeyShare, 1, ctx).await?.is_empty() {
                    return Ok(());
                }
                let (row, error) = (&changed.old, refusal());
                let parent_key = parent_key(ctx, key, &parent.table, &referenced, parent, row)?;
                match parent_key {
                    Some(parent) if waits => {
                        let reference =
                            Reference { table: table.oid, values: wanted, gone: Some(error) };
                        ctx.host.deferred().lock().put_off(constraint.oid, parent, reference)
                    }
                    _ if action == ForeignKeyAction::Restrict
                        && ctx.types.version == PgVersion::V18 =>
                    {
                        Err(violation::restricted(error, parent, &root, &constraint.name))
                    }
                    _ => Err(error),
                }
            }
            ForeignKeyAction::Cascade if changed.new.is_none() => {
                let ctx = &self.as_owner_of_children(&root.table, changed, ctx);
                self.is_in_action = true;
                let deleted = self.delete_children(&root, &children, found, ctx).await;
                self.is_in_action = false;
                deleted
            }
            ForeignKeyAction::Cascade
            | ForeignKeyAction::SetNull
            | ForeignKeyAction::SetDefault => {
                let ctx = &self.as_owner_of_children(&root.table, changed, ctx);
                let parts = root.parts(&ctx.catalog)?;
                let in_root = table.ordinals_in(&root.table);
                let value = |at: usize| match (action, &changed.new) {
                    (ForeignKeyAction::Cascade, Some(new)) => {
                        let (from, to) = (referenced[at], columns[at]);
                        assigned(
                            &new[from],
                            &parent.table.columns[from].ty,
                            &table.columns[to].ty,
                            ctx,
                        )
                    }
                    (ForeignKeyAction::SetDefault, _) => {
                        Ok(parts.defaults[in_root[columns[at]]].eval(&[], &ctx.eval())?)
                    }
                    _ => Ok(Datum::Null),
                };
                let set = match changed.new {
                    None if !key.set_on_delete.is_empty() => key.set_on_delete.clone(),
                    _ => (0..columns.len()).collect(),
                };
                self.is_in_action = true;
                let updated =
                    self.update_children(&root, &children, found, &set, &value, ctx).await;
                self.is_in_action = false;
                let some_stay = updated?;
                // A default that is the very key that goes changes nothing, so no other check would notice.
                if action == ForeignKeyAction::SetDefault
                    && some_stay
                    && !parent_exists(ctx, key, parent, &referenced, &changed.old).await?
                {
                    return Err(refusal());
                }
                Ok(())
            }
        }
    }

    /// The context for changing the rows of `table` that refer to `changed`.
    ///
    /// A role that writes a table trusts its owner, whose triggers run as that role. Any other owner needed only
    /// REFERENCES to get here, so its code is restricted, and its AFTER triggers run as that owner too.
    fn as_owner_of_children(
        &mut self,
        table: &TableDescriptor,
        changed: &Changed,
        ctx: &Arc<ExecContext>,
    ) -> Arc<ExecContext> {
        let owner = ctx.owner_of(table);
        if owner.role == ctx.role() {
            return ctx.clone();
        }
        let owns_parent = !changed.is_by_stranger && owner.role == changed.code.table.owner;
        if owns_parent || ctx.is_all_powerful(owner.role) {
            return ctx.acting_for(Delegate { restriction: Restriction::None, ..owner });
        }
        self.stranger = Some(owner);
        ctx.acting_for(owner)
    }

    async fn delete_children(
        &mut self,
        root: &Arc<TableCode>,
        children: &Children<'_>,
        found: Vec<Found>,
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<()> {
        let rules = Rules { checks: &[], generated: &[] };
        let mut modifier = Modifier::new(ctx, root.clone(), rules, &[TriggerEvent::Delete], self);
        modifier.begin().await?;
        let wanted = modifier.read_by_delete(children.code);
        let rows =
            children.lock_decoding(found, LockMode::Exclusive, usize::MAX, wanted, ctx).await?;
        let rows = rows.into_iter().map(|(found, _, externals)| Doomed {
            key: found.key,
            row: routing::convert(found.row, children.code, root),
            externals,
        });
        for batch in modifier.batches_of_locked(rows.collect(), |doomed| &doomed.externals) {
            modifier.delete(children.code, batch).await?;
        }
        modifier.end().await
    }

    /// Gives the foreign key's columns at the positions `set` the `value` of their position. Returns whether a child keeps its key.
    async fn update_children(
        &mut self,
        root: &Arc<TableCode>,
        children: &Children<'_>,
        found: Vec<Found>,
        set: &[usize],
        value: &(dyn Fn(usize) -> SqlResult<Datum> + Sync),
        ctx: &Arc<ExecContext>,
    ) -> SqlResult<bool> {
        let Children { code: leaf, columns, .. } = children;
        let parts = root.parts(&ctx.catalog)?;
        let rules = Rules { checks: &parts.checks, generated: &parts.generated };
        let mut modifier = Modifier::new(ctx, root.clone(), rules, &[TriggerEvent::Update], self);
        modifier.assigns(&leaf.table, set.iter().map(|at| columns[*at]));
        modifier.begin().await?;
        let keys = leaf.table.key_ordinals();
        let mode = match set.iter().any(|at| keys.contains(&columns[*at])) {
            true => LockMode::Exclusive,
            false => LockMode::NoKeyExclusive,
        };
        let rows = children.lock(found, mode, usize::MAX, ctx).await?;
        let mut some_stay = false;
        for batch in modifier.batches_of_locked(rows, |(.., externals)| externals) {
            let mut changes = Vec::with_capacity(batch.len());
            for (found, lineage, externals) in batch {
                let mut new = found.row.clone();
                for at in set {
                    new[columns[*at]] = value(*at)?;
                }
                some_stay |= same(&leaf.table, columns, &found.row, &new);
                let [old, new] = [found.row, new].map(|row| routing::convert(row, leaf, root));
                changes.push(Change { key: found.key, old, lineage, externals, new });
            }
            modifier.update(leaf, changes).await?;
        }
        modifier.end().await?;
        Ok(some_stay)
    }
}

/// The table that `constraint` was declared on: `table`, or the ancestor that it is cloned from.
fn declaring_table<'c>(
    ctx: &'c ExecContext,
    mut table: &'c Arc<TableDescriptor>,
    constraint: &ConstraintDescriptor,
) -> &'c Arc<TableDescriptor> {
    let mut original = constraint.parent;
    while let Some(oid) = original
        && let Some(parent) = table.parent().and_then(|parent| ctx.catalog.table(parent))
    {
        (table, original) = (parent, parent.constraint(oid).and_then(|own| own.parent));
    }
    table
}

/// NO ACTION: another row may have taken over the key.
async fn parent_exists(
    ctx: &ExecContext,
    key: &ForeignKey,
    parent: &TableCode,
    referenced: &[usize],
    old: &[Datum],
) -> SqlResult<bool> {
    let table = &parent.table;
    match parent_key(ctx, key, table, referenced, parent, old)? {
        Some(key) => Ok(ctx.txn.get(&key, ReadAt::Latest).await?.is_some()),
        None => Ok(false),
    }
}
