//! What surrounds the write of a row: triggers, policies and the choice of a partition.
//!
//! ```text
//! route ─▶ BEFORE triggers ─▶ policies ─▶ partition constraint ─▶ Writer ─▶ queue AFTER triggers
//! ```
//!
//! Statements, COPY and cascades all write through a [`Modifier`]. Its rows have the columns of the table that the
//! statement names, the *root*. A *leaf* stores them: a partition, or the root itself.
//!
//! A BEFORE trigger or a volatile routine must see the earlier rows of its statement, so callers then pass one row at a
//! time. Its statements may change a row of which the outer statement holds an older copy. Writing from that copy
//! would lose their change and leave stale index entries, so the [`Writer`] refuses it (27000).

mod change;
mod insert;

use super::postponed::Postponed;
use super::triggers::{Triggers, precedes_rows};
use super::writer::ReadMark;
use super::{CHUNK_ROWS, Effects, Rules, Writer, needs, routing, violation};
use crate::deferred::Event;
use crate::execution::ExecContext;
use crate::row_subqueries::RowEvaluator;
use crate::table_code::{TableCode, TableParts};
use catalog::rows::Externals;
use catalog::{Oid, TableDescriptor};
use core_domain::Key;
use core_domain::hash::HashSet;
use datum::Datum;
use expr::Needs;
use plan::{PolicyChecks, RowCheck, WritePlan};
use sql_base::Row;
use sql_base::memory::batch_bytes_max;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::sync::Arc;
use syntax::schema::{TriggerEvent, TriggerTiming};

pub(super) use insert::Group;

pub struct Modifier<'a> {
    pub(super) ctx: &'a Arc<ExecContext>,
    pub(super) root: Arc<TableCode>,
    pub(super) effects: &'a mut Effects,
    /// The root is a view with INSTEAD OF triggers.
    pub instead: bool,
    /// COPY's line for each row of the batch.
    pub lines: &'a [u64],
    rules: Rules<'a>,
    /// In the order in which their BEFORE statement triggers fire.
    operations: &'a [TriggerEvent],
    policies: Option<(&'a PolicyChecks, RowEvaluator<'a>)>,
    /// For UPDATE OF.
    assigned: Vec<String>,
    /// An enabled trigger of the root or of a partition may fire.
    pub(super) has_triggers: bool,
    is_row_by_row: bool,
    /// See [`Writer::read_at_mark`].
    pub(super) read_at_mark: Option<ReadMark>,
    postponed: BTreeMap<Oid, (Arc<TableCode>, Postponed)>,
    /// The new keys of a partitioned table's updated rows, which are not to be updated again.
    moved_to: HashSet<Key>,
}

/// A row as it was written, with the root's columns.
pub struct Stored {
    pub row: Row,
    pub leaf: Oid,
    /// If the leaf has no primary key.
    pub row_id: Option<i64>,
    pub was_updated: bool,
    /// What ON CONFLICT has replaced, if RETURNING reads it.
    pub old: Option<Row>,
}

impl<'a> Modifier<'a> {
    pub fn new(
        ctx: &'a Arc<ExecContext>,
        root: Arc<TableCode>,
        rules: Rules<'a>,
        operations: &'a [TriggerEvent],
        effects: &'a mut Effects,
    ) -> Self {
        let mut modifier = Self {
            ctx,
            root: root.clone(),
            effects,
            instead: false,
            lines: &[],
            rules,
            operations,
            policies: None,
            assigned: Vec::new(),
            has_triggers: false,
            is_row_by_row: false,
            read_at_mark: None,
            postponed: BTreeMap::new(),
            moved_to: HashSet::default(),
        };
        if root.table.covers_others() {
            for table in &*root.tables_with_triggers(&ctx.catalog) {
                modifier.note_triggers(table);
            }
        } else {
            modifier.note_triggers(&root.table);
        }
        if ctx.calls_routines || modifier.has_triggers {
            modifier.read_at_mark = Some(ReadMark::now(ctx));
            modifier.is_row_by_row |=
                rules.checks.iter().any(|check| super::volatile::may_write(&check.expr));
        }
        modifier
    }

    pub(super) fn of_plan(
        plan: &'a WritePlan,
        ctx: &'a Arc<ExecContext>,
        operations: &'a [TriggerEvent],
        effects: &'a mut Effects,
    ) -> SqlResult<Self> {
        let rules = Rules { checks: &plan.checks, generated: &plan.generated };
        let mut modifier = Self::new(ctx, ctx.code(&plan.table)?, rules, operations, effects);
        let evaluator = RowEvaluator::new(plan, ctx);
        modifier.policies = plan.policies.is_active.then_some((&plan.policies, evaluator));
        modifier.instead = plan.instead;
        // A batch of mixed operations, or of several leaves, would queue its triggers out of order.
        let is_mixed = operations.len() > 1
            || plan.table.is_partitioned()
                && matches!(&plan.op, plan::WriteOp::Insert(op) if op.on_conflict.is_some());
        modifier.is_row_by_row |= plan.instead || is_mixed && modifier.has_triggers;
        if ctx.calls_routines {
            modifier.is_row_by_row |= super::volatile::runs_between_rows(plan);
            // A routine may have run already, in a subquery or in another part of a WITH.
            if let Some(pinned) = ctx.txn.statement().pinned
                && let Some(mark) = &mut modifier.read_at_mark
            {
                mark.place = pinned.0;
            }
        }
        if modifier.has_triggers {
            modifier.assigns(&plan.table, super::assignments(plan).into_iter().map(|(at, _)| *at));
        }
        Ok(modifier)
    }

    fn note_triggers(&mut self, table: &TableDescriptor) {
        if table.triggers.is_empty() {
            return;
        }
        let is_replica = self.ctx.host.effective().is_replica;
        let may_move =
            self.root.table.is_partitioned() && self.operations.contains(&TriggerEvent::Update);
        // The actions of foreign keys and the AFTER triggers alternate in the queue, row by row.
        let has_actions = self.operations != [TriggerEvent::Insert]
            && super::referential::is_referenced(self.ctx, table);
        for trigger in table.triggers.iter().filter(|trigger| trigger.enabled.fires(is_replica)) {
            if may_move || trigger.events.iter().any(|event| self.operations.contains(event)) {
                self.has_triggers = true;
                self.is_row_by_row |= precedes_rows(trigger) || trigger.for_each_row && has_actions;
            }
        }
    }

    /// Says which columns of `table`, the root or a leaf, its updates assign.
    pub(super) fn assigns(
        &mut self,
        table: &TableDescriptor,
        ordinals: impl Iterator<Item = usize>,
    ) {
        self.assigned = ordinals.map(|at| table.columns[at].name.clone()).collect();
    }

    /// How many rows one call may write. Only the row of a batch of one can be skipped by a trigger.
    pub fn batch_rows(&self) -> usize {
        if self.is_row_by_row { 1 } else { CHUNK_ROWS }
    }

    pub(super) fn batches<T>(&self, rows: Vec<T>) -> impl Iterator<Item = Vec<T>> + use<T> {
        let (size, mut rows) = (self.batch_rows(), rows.into_iter());
        std::iter::from_fn(move || match rows.len() {
            0 => None,
            left if left <= size => Some(std::mem::take(&mut rows).collect()),
            _ => Some(rows.by_ref().take(size).collect()),
        })
    }

    /// The same for stored rows. A batch also ends when their large values, which may have to be fetched, fill it.
    pub(super) fn batches_of_locked<T>(
        &self,
        rows: Vec<T>,
        externals: fn(&T) -> &Externals,
    ) -> impl Iterator<Item = Vec<T>> + use<T> {
        let (size, mut rows) = (self.batch_rows(), rows.into_iter());
        std::iter::from_fn(move || {
            let mut bytes = 0;
            let fits = |row: &&T| {
                let has_room = bytes < batch_bytes_max();
                bytes +=
                    externals(row).iter().map(|(_, pointer)| pointer.bytes as usize).sum::<usize>();
                has_room
            };
            match rows.as_slice().iter().take(size).take_while(fits).count() {
                0 => None,
                count if count == rows.len() => Some(std::mem::take(&mut rows).collect()),
                count => Some(rows.by_ref().take(count).collect()),
            }
        })
    }

    /// Fetches what triggers and the partition constraint read of `rows`, which have the root's columns.
    async fn fetch_around(&self, leaf: &TableCode, rows: &mut [&mut Row]) -> SqlResult<()> {
        let needs = needs::around_row(self.ctx, &self.root, leaf, self.has_triggers)?;
        self.ctx.locked_values().fetch(rows, || needs).await
    }

    /// Fires the BEFORE statement triggers.
    pub async fn begin(&mut self) -> SqlResult<()> {
        if self.has_triggers {
            let triggers = Triggers {
                ctx: self.ctx,
                code: &self.root,
                assigned: &self.assigned,
                is_in_action: self.effects.is_in_action,
            };
            for operation in self.operations {
                Box::pin(triggers.begin(*operation, self.effects)).await?;
            }
        }
        Ok(())
    }

    /// Checks DEFERRABLE keys, and queues the AFTER statement triggers.
    pub async fn end(&mut self) -> SqlResult<()> {
        self.put_postponed().await?;
        if self.has_triggers {
            let triggers = Triggers {
                ctx: self.ctx,
                code: &self.root,
                assigned: &self.assigned,
                is_in_action: self.effects.is_in_action,
            };
            for operation in self.operations.iter().rev() {
                Box::pin(triggers.end(*operation, self.effects)).await?;
            }
        }
        Ok(())
    }

    pub(super) async fn put_postponed(&mut self) -> SqlResult<()> {
        while let Some((_, (leaf, postponed))) = self.postponed.pop_first() {
            Box::pin(postponed.put_rest(&self.writer(&leaf))).await?;
        }
        Ok(())
    }

    /// No row needs more than the root's [`Writer`].
    fn is_plain(&self) -> bool {
        let table = &self.root.table;
        !self.has_triggers
            && !self.instead
            && self.policies.is_none()
            && !table.covers_others()
            && table.parent().is_none()
    }

    pub(super) fn writer(&self, leaf: &Arc<TableCode>) -> Writer<'a> {
        Writer {
            lines: self.lines,
            root: self.root.table.is_partitioned().then(|| self.root.clone()),
            read_at_mark: self.read_at_mark,
            ..Writer::new(self.ctx, leaf.clone())
        }
    }

    /// All checks and generated columns of `leaf`, where those of the plan do not suffice.
    pub(super) fn rules_of(&self, leaf: &TableCode) -> SqlResult<LeafRules<'a>> {
        let needs_all =
            self.root.table.covers_others() || super::triggers::may_replace_updates(&leaf.table);
        Ok(match needs_all {
            true => LeafRules::All(leaf.parts(&self.ctx.catalog)?),
            false => LeafRules::Planned(self.rules),
        })
    }

    pub(super) fn stored(
        &self,
        leaf: &TableCode,
        (row, row_id): (Row, Option<i64>),
        was_updated: bool,
    ) -> Stored {
        let row = routing::convert(row, leaf, &self.root);
        Stored { row, leaf: leaf.table.oid, row_id, was_updated, old: None }
    }

    /// Fires the BEFORE or INSTEAD OF triggers of a row of `leaf`. `false`: one has skipped it.
    async fn before(&self, leaf: &Arc<TableCode>, event: &mut Event) -> SqlResult<bool> {
        let timing = if self.instead { TriggerTiming::InsteadOf } else { TriggerTiming::Before };
        let triggers = Triggers {
            ctx: self.ctx,
            code: leaf,
            assigned: &self.assigned,
            is_in_action: self.effects.is_in_action,
        };
        Ok(!self.has_triggers || triggers.fire_for_row(timing, event).await?)
    }

    /// Fires the INSTEAD OF triggers of a view's row. Returns the row for RETURNING, unless one has skipped it.
    pub(super) async fn fire_instead(&self, mut event: Event) -> SqlResult<Option<Stored>> {
        let is_done = self.before(&self.root, &mut event).await?;
        Ok(event
            .new
            .or(event.old)
            .filter(|_| is_done)
            .map(|row| self.stored(&self.root, (row, None), false)))
    }

    /// A row of `leaf` has been written, which has queued so many foreign key `actions`.
    pub(super) async fn after(
        &mut self,
        leaf: &Arc<TableCode>,
        event: Event,
        actions: usize,
    ) -> SqlResult<()> {
        self.effects.capture(&self.root.table, &leaf.table, &event)?;
        self.queue(leaf, event, actions).await
    }

    async fn queue(
        &mut self,
        leaf: &Arc<TableCode>,
        event: Event,
        actions: usize,
    ) -> SqlResult<()> {
        let triggers = Triggers {
            ctx: self.ctx,
            code: leaf,
            assigned: &self.assigned,
            is_in_action: self.effects.is_in_action,
        };
        triggers.queue(event, actions, self.effects).await
    }

    pub(super) fn has_policies(&self, of: Policies) -> bool {
        self.policies.as_ref().is_some_and(|(policies, _)| !of(policies).is_empty())
    }

    /// The first of some policies that a row of the root violates.
    pub(super) async fn violated_policy(
        &self,
        of: Policies,
        row: &[Datum],
    ) -> SqlResult<Option<&'a RowCheck>> {
        match &self.policies {
            Some((policies, evaluator)) => {
                Box::pin(evaluator.first_violated(of(policies), &row[..self.root.width()])).await
            }
            None => Ok(None),
        }
    }

    /// # Errors
    /// 42501 if a stored row of the root violates USING. The message calls it a `kind` row.
    pub(super) async fn check_existing(
        &self,
        of: Policies,
        kind: &str,
        row: &[Datum],
    ) -> SqlResult<()> {
        match self.violated_policy(of, row).await? {
            Some(policy) => Err(violation::using(&self.root, kind, &policy.name)),
            None => Ok(()),
        }
    }

    /// # Errors
    /// 42501 if a new row of `leaf` violates WITH CHECK.
    async fn check_policies(&self, of: Policies, leaf: &TableCode, row: &[Datum]) -> SqlResult<()> {
        if self.policies.is_none() {
            return Ok(());
        }
        let (mut row, rules) = (row.to_vec(), self.rules_of(leaf)?);
        let needs =
            || Needs::of(rules.get().generated.iter().map(|(_, expr)| expr)).without_parts();
        self.ctx.locked_values().fetch_row(&mut row, needs).await?;
        rules.get().generate(&mut row, &self.ctx.eval())?;
        match self.violated_policy(of, &routing::convert(row, leaf, &self.root)).await? {
            Some(policy) => Err(violation::with_check(&self.root, &policy.name)),
            None => Ok(()),
        }
    }
}

/// Selects the policies for one kind of row.
type Policies = fn(&PolicyChecks) -> &[RowCheck];

pub(super) enum LeafRules<'a> {
    Planned(Rules<'a>),
    All(Arc<TableParts>),
}

impl LeafRules<'_> {
    pub fn get(&self) -> Rules<'_> {
        match self {
            Self::Planned(rules) => *rules,
            Self::All(parts) => Rules { checks: &parts.checks, generated: &parts.generated },
        }
    }
}
