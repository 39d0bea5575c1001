//! Updates and deletions of locked rows.
//!
//! An update that takes a row out of its partition deletes it there and inserts it through the root. Row triggers see
//! that deletion and insertion; transition tables and the root's foreign keys see an update.

use super::{LeafRules, Modifier, Stored};
use crate::deferred::Event;
use crate::partitions::mark_moved;
use crate::table_code::TableCode;
use crate::write::postponed::Postponed;
use crate::write::routing::{self, convert};
use crate::write::triggers::{may_read_xmin, may_replace_updates};
use crate::write::unique::Occupied;
use crate::write::{Change, Doomed, Effects, stored_xmin};
use core_domain::{Key, LockMode};
use datum::Datum;
use expr::Needs;
use plan::Check;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::schema::TriggerEvent;

impl<'a> Modifier<'a> {
    /// Deletes rows that `leaf` stores. Returns how many no trigger has skipped.
    pub async fn delete(
        &mut self,
        leaf: &Arc<TableCode>,
        mut rows: Vec<Doomed>,
    ) -> SqlResult<usize> {
        if !self.is_plain() {
            return Box::pin(self.delete_from_leaf(leaf, rows)).await;
        }
        self.writer(leaf).delete(&mut rows, self.effects).await?;
        Ok(rows.len())
    }

    /// The columns that [`delete`](Self::delete) reads of the rows of `leaf`. `None`: it may read any.
    pub(in crate::write) fn read_by_delete(&self, leaf: &Arc<TableCode>) -> Option<Vec<usize>> {
        if self.is_plain() { self.writer(leaf).read_by_delete() } else { None }
    }

    async fn delete_from_leaf(
        &mut self,
        leaf: &Arc<TableCode>,
        rows: Vec<Doomed>,
    ) -> SqlResult<usize> {
        let writer = self.writer(leaf);
        let (mut doomed, mut xmins) = (Vec::with_capacity(rows.len()), Vec::new());
        for Doomed { key, mut row, externals } in rows {
            writer.refuse_stale(&key, "updated")?;
            if self.has_triggers && !externals.is_empty() {
                Box::pin(self.fetch_around(leaf, &mut [&mut row])).await?;
            }
            let xmin = self.xmin_for_triggers(leaf, &key).await?;
            let mut event =
                Event::of_row(Some(convert(row, &self.root, leaf)), None).with_xmin(xmin);
            if let (true, Some(row)) = (self.before(leaf, &mut event).await?, event.old) {
                doomed.push(Doomed { key, row, externals });
                xmins.push(xmin);
            }
        }
        let queued = self.effects.queue.len();
        writer.delete(&mut doomed, self.effects).await?;
        let (count, actions) = (doomed.len(), self.effects.queue.len() - queued);
        if self.has_triggers {
            for (Doomed { row, .. }, xmin) in doomed.into_iter().zip(xmins) {
                self.after(leaf, Event::of_row(Some(row), None).with_xmin(xmin), actions).await?;
            }
        }
        Ok(count)
    }

    /// Of the locked row at `key`, if a trigger of `leaf` may read `OLD.xmin`.
    async fn xmin_for_triggers(&self, leaf: &TableCode, key: &Key) -> SqlResult<Option<u32>> {
        if !may_read_xmin(&leaf.table, &self.ctx.catalog) {
            return Ok(None);
        }
        Box::pin(stored_xmin(self.ctx, leaf, key)).await.map(Some)
    }

    /// Updates rows that `leaf` stores. Returns the new versions that no trigger has skipped, in their order.
    pub async fn update(
        &mut self,
        leaf: &Arc<TableCode>,
        changes: Vec<Change>,
    ) -> SqlResult<Vec<Stored>> {
        match self.is_plain() {
            true => self.replace(leaf, changes, None).await,
            false => Box::pin(self.update_in_leaf(leaf, changes)).await,
        }
    }

    async fn update_in_leaf(
        &mut self,
        leaf: &Arc<TableCode>,
        changes: Vec<Change>,
    ) -> SqlResult<Vec<Stored>> {
        let (mut stored, mut staying) = (Vec::with_capacity(changes.len()), Vec::new());
        for change in changes {
            let Some(change) = self.before_update(leaf, change).await? else { continue };
            if routing::admits(self.ctx, leaf, &change.new)? {
                self.check_policies(|policies| &policies.update, leaf, &change.new).await?;
                self.note_moved(&change.key, leaf, &change.new)?;
                staying.push(change);
            } else {
                stored.extend(self.replace(leaf, std::mem::take(&mut staying), None).await?);
                stored.extend(Box::pin(self.move_row(leaf, change)).await?);
            }
        }
        stored.extend(self.replace(leaf, staying, None).await?);
        Ok(stored)
    }

    /// The update of ON CONFLICT, which has its own `checks` and goes on by what is in `occupied`.
    pub(in crate::write) async fn update_conflicting(
        &mut self,
        leaf: &Arc<TableCode>,
        change: Change,
        checks: &'a [Check],
        occupied: &mut Occupied,
    ) -> SqlResult<Option<Stored>> {
        let Some(change) = self.before_update(leaf, change).await? else { return Ok(None) };
        if !routing::admits(self.ctx, leaf, &change.new)? {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "invalid ON UPDATE specification",
            )
            .with_detail(
                "The result tuple would appear in a different partition than the original tuple.",
            ));
        }
        self.check_policies(|policies| &policies.update, leaf, &change.new).await?;
        Ok(self.replace(leaf, vec![change], Some((checks, occupied))).await?.pop())
    }

    /// Whether this statement has moved a row to `key`, where it had found one that was deleted meanwhile.
    pub fn has_moved_to(&self, key: &Key) -> bool {
        self.moved_to.contains(key)
    }

    fn note_moved(&mut self, from: &Key, leaf: &TableCode, new: &[Datum]) -> SqlResult<()> {
        // A key that cannot be encoded is the writer's to report.
        if self.root.table.covers_others()
            && !leaf.row_keys.is_hidden()
            && let Ok(key) = leaf.row_keys.of_row(new)
            && key != *from
        {
            self.effects.kept.bytes(2 * size_of::<Key>() + key.len())?;
            self.moved_to.insert(key);
        }
        Ok(())
    }

    /// The change with the columns of `leaf`, as its triggers leave it. `None`: one has skipped it.
    async fn before_update(
        &self,
        leaf: &Arc<TableCode>,
        change: Change,
    ) -> SqlResult<Option<Change>> {
        let Change { key, mut old, mut lineage, externals, mut new } = change;
        self.writer(leaf).refuse_stale(&key, "updated")?;
        if !externals.is_empty() {
            Box::pin(self.fetch_around(leaf, &mut [&mut old, &mut new])).await?;
        }
        lineage.xmin = self.xmin_for_triggers(leaf, &key).await?;
        let [old, mut new] = [old, new].map(|row| convert(row, &self.root, leaf));
        if may_replace_updates(&leaf.table) {
            // Generated columns get their values after the triggers.
            let columns = leaf.table.columns.iter().zip(&mut new);
            columns
                .filter(|(column, _)| column.generated.is_some())
                .for_each(|(_, value)| *value = Datum::Null);
        }
        let mut event = Event::of_row(Some(old), Some(new)).with_xmin(lineage.xmin);
        let goes_on = self.before(leaf, &mut event).await?;
        Ok(event.old.zip(event.new).filter(|_| goes_on).map(|(old, new)| Change {
            key,
            old,
            lineage,
            externals,
            new,
        }))
    }

    /// Writes rows of `leaf` that stay in it.
    async fn replace(
        &mut self,
        leaf: &Arc<TableCode>,
        mut changes: Vec<Change>,
        conflict: Option<(&'a [Check], &mut Occupied)>,
    ) -> SqlResult<Vec<Stored>> {
        if changes.is_empty() {
            return Ok(Vec::new());
        }
        let (writer, mut rules) = (self.writer(leaf), self.rules_of(leaf)?);
        if let (LeafRules::Planned(rules), Some((checks, _))) = (&mut rules, &conflict) {
            rules.checks = checks;
        }
        let postpones = conflict.is_none() && leaf.indexes.iter().any(|index| index.is_deferrable);
        let mut postponed = postpones.then(|| {
            &mut self
                .postponed
                .entry(leaf.table.oid)
                .or_insert_with(|| (leaf.clone(), Postponed::default()))
                .1
        });
        let mut unknown = Occupied::default();
        let occupied = conflict.map_or(&mut unknown, |(_, occupied)| occupied);
        let queued = self.effects.queue.len();
        writer
            .update(&mut changes, &rules.get(), self.effects, occupied, postponed.as_deref_mut())
            .await?;
        if let Some(postponed) = postponed {
            Box::pin(postponed.put_free(&writer)).await?;
        }
        let actions = self.effects.queue.len() - queued;
        let mut stored = Vec::with_capacity(changes.len());
        for Change { key, old, lineage, new, .. } in changes {
            if self.has_triggers {
                let event = Event::of_row(Some(old), Some(new.clone())).with_xmin(lineage.xmin);
                Box::pin(self.after(leaf, event, actions)).await?;
            }
            stored.push(self.stored(leaf, (new, leaf.row_keys.row_id(&key)), true));
        }
        Ok(stored)
    }

    /// Moves a row that `from` no longer admits. `None`: a trigger has skipped the deletion or the insertion.
    async fn move_row(
        &mut self,
        from: &Arc<TableCode>,
        change: Change,
    ) -> SqlResult<Option<Stored>> {
        let (Change { key, mut old, lineage, externals, mut new }, ctx) = (change, self.ctx);
        ctx.locked_values().fetch(&mut [&mut old, &mut new], Needs::all).await?;
        let new = convert(new, from, &self.root);
        routing::require_admitted(ctx, &self.root, &new)?;
        ctx.txn.lock(std::slice::from_ref(&key), LockMode::Exclusive, ctx.wait()).await?;
        let mut deletion = Event::of_row(Some(old.clone()), None).with_xmin(lineage.xmin);
        if !self.before(from, &mut deletion).await? {
            return Ok(None);
        }
        let writer = self.writer(from);
        // What becomes of the rows that refer to it depends on the insertion.
        let doomed = Doomed { key: key.clone(), row: old.clone(), externals };
        writer.delete(&mut [doomed], &mut Effects::default()).await?;
        mark_moved(ctx, &from.table, &key)?;
        self.after_move(from, deletion).await?;
        let Some((to, new)) = self.admit(new, |policies| &policies.update).await? else {
            return self.effects.row_changed(&writer, &old, None).map(|()| None);
        };
        let rules = self.rules_of(&to)?;
        let inserted = self.writer(&to).insert(vec![new], &rules.get(), self.effects).await?.next();
        let (new, row_id) = inserted.ok_or_else(|| SqlError::internal("a moved row is gone"))?;
        self.note_moved(&key, &to, &new)?;
        self.effects.row_moved(&writer, &old, &to, &new)?;
        self.after_move(&to, Event::of_row(None, Some(new.clone()))).await?;
        Ok(Some(self.stored(&to, (new, row_id), true)))
    }

    async fn after_move(&mut self, leaf: &Arc<TableCode>, half: Event) -> SqlResult<()> {
        if !self.has_triggers {
            return Ok(());
        }
        let as_update = Event { operation: TriggerEvent::Update, ..half.clone() };
        self.effects.capture(&self.root.table, &leaf.table, &as_update)?;
        self.queue(leaf, half, 0).await
    }
}
