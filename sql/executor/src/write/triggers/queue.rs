//! AFTER triggers, which wait for the end of their statement in one queue with the actions of foreign keys.
//!
//! A cascade adds its own events to the end of that queue. All writes of one statement that have the same table and
//! operation form one [`Command`]: they fire its statement triggers once, and share its transition tables. Once a
//! trigger has seen those tables, further writes start a new command.

use super::Triggers;
use crate::deferred::Event;
use crate::execution::ExecContext;
use crate::partitions::reordered;
use crate::table_code::TableCode;
use crate::write::referential::{Effects, Step};
use catalog::trigger::TriggerDescriptor;
use catalog::{Oid, TableDescriptor};
use settings::{Delegate, Restriction};
use sql_base::Row;
use sql_base::memory::row_bytes;
use sql_error::SqlResult;
use std::sync::Arc;
use syntax::schema::{TriggerEvent, TriggerTiming};

/// PostgreSQL enforces foreign keys by triggers whose names begin so. Users' triggers sort before or after them.
const FOREIGN_KEY_TRIGGERS: &str = "RI_ConstraintTrigger";

pub struct Command {
    table: Oid,
    operation: TriggerEvent,
    /// The transition tables; `None` if no trigger names one.
    old: Option<Arc<Vec<Row>>>,
    new: Option<Arc<Vec<Row>>>,
    is_closed: bool,
    /// How often its AFTER statement triggers have been queued. Only the last ones fire.
    round: u64,
}

/// A trigger that is due.
pub struct Firing {
    code: Arc<TableCode>,
    /// Its position among the table's triggers.
    position: usize,
    event: Arc<Event>,
    /// A position in `Effects::commands`, and that command's round.
    command: Option<(usize, u64)>,
    /// `None`: it runs as the statement does.
    delegate: Option<Delegate>,
}

impl Firing {
    fn trigger(&self) -> &TriggerDescriptor {
        &self.code.table.triggers[self.position]
    }

    pub fn follows_foreign_keys(&self) -> bool {
        !self.event.is_of_row() || self.trigger().name.as_str() > FOREIGN_KEY_TRIGGERS
    }
}

impl Triggers<'_> {
    /// Starts a command and fires its BEFORE statement triggers, unless it is under way.
    pub async fn begin(&self, operation: TriggerEvent, effects: &mut Effects) -> SqlResult<()> {
        let table = &self.code.table;
        if effects.open_command(table.oid, operation).is_some() {
            return Ok(());
        }
        let own = || table.triggers.iter().filter(|trigger| trigger.events.contains(&operation));
        effects.commands.push(Command {
            table: table.oid,
            operation,
            old: own().any(|trigger| trigger.old_table.is_some()).then(Arc::default),
            new: own().any(|trigger| trigger.new_table.is_some()).then(Arc::default),
            is_closed: false,
            round: 0,
        });
        self.fire_for_statement(TriggerTiming::Before, operation).await
    }

    /// Queues the AFTER statement triggers.
    pub async fn end(&self, operation: TriggerEvent, effects: &mut Effects) -> SqlResult<()> {
        if let Some(at) = effects.open_command(self.code.table.oid, operation) {
            effects.commands[at].round += 1;
        }
        self.queue(Event::of_statement(operation), 0, effects).await
    }

    /// Queues the AFTER triggers of `event`. The last `actions` steps of the queue are the same row's foreign keys.
    pub async fn queue(
        &self,
        event: Event,
        mut actions: usize,
        effects: &mut Effects,
    ) -> SqlResult<()> {
        let command = effects.open_command(self.code.table.oid, event.operation);
        let command = command.map(|at| (at, effects.commands[at].round));
        let event = Arc::new(event);
        for position in 0..self.code.table.triggers.len() {
            if self.applies(position, TriggerTiming::After, &event).await? {
                let firing = Firing {
                    code: self.code.clone(),
                    position,
                    event: event.clone(),
                    command,
                    delegate: effects.stranger,
                };
                if firing.follows_foreign_keys() {
                    actions = 0;
                }
                effects.queue.insert(effects.queue.len() - actions, Step::Trigger(firing));
            }
        }
        match Arc::strong_count(&event) - 1 {
            0 => Ok(()),
            queued => effects.kept.bytes(event.bytes() + queued * size_of::<Step>()),
        }
    }
}

impl Effects {
    fn open_command(&self, table: Oid, operation: TriggerEvent) -> Option<usize> {
        let last =
            self.commands.iter().rposition(|own| own.table == table && own.operation == operation);
        last.filter(|at| !self.commands[*at].is_closed)
    }

    /// Adds rows of `leaf` to the transition tables of `table`, which the statement names.
    ///
    /// # Errors
    /// 53200.
    pub fn capture(
        &mut self,
        table: &TableDescriptor,
        leaf: &TableDescriptor,
        event: &Event,
    ) -> SqlResult<()> {
        let Some(at) = self.open_command(table.oid, event.operation) else { return Ok(()) };
        let Command { old, new, .. } = &mut self.commands[at];
        for (rows, row) in [(old, &event.old), (new, &event.new)] {
            if let (Some(rows), Some(row)) = (rows, row) {
                self.kept.bytes(row_bytes(row))?;
                Arc::make_mut(rows).push(reordered(row, leaf, table));
            }
        }
        Ok(())
    }

    /// Calls the trigger, or leaves it to the transaction's end.
    pub async fn fire(&mut self, firing: Firing, ctx: &ExecContext) -> SqlResult<()> {
        let Firing { code, position, event, command, delegate } = firing;
        let as_delegate = delegate.map(|delegate| ctx.acting_for(delegate));
        let ctx = as_delegate.as_deref().unwrap_or(ctx);
        let trigger = &code.table.triggers[position];
        if let Some(constraint) = &trigger.constraint {
            let deferred = ctx.host.deferred();
            if deferred.lock().timing.defers_trigger(constraint) {
                ctx.refuse_if_restricted(Restriction::Full, "fire deferred trigger")?;
                // The function may be altered before it fires, so SECURITY DEFINER does not count here.
                let weakened = ctx.for_trigger(&code.table, trigger)?;
                let ctx = weakened.as_deref().unwrap_or(ctx);
                let (role, restriction) = (ctx.role(), ctx.host.restriction());
                let by = Delegate { role, restriction, schema: Some(code.table.schema) };
                return deferred.lock().triggers.push(
                    code.table.oid,
                    constraint.oid,
                    event,
                    by,
                    ctx.catalog.clone(),
                );
            }
        }
        let mut tables = Vec::new();
        if let Some((at, round)) = command {
            let command = &mut self.commands[at];
            if !trigger.for_each_row && round != command.round {
                return Ok(());
            }
            tables.extend(trigger.old_table.clone().zip(command.old.clone()));
            tables.extend(trigger.new_table.clone().zip(command.new.clone()));
            command.is_closed |= !tables.is_empty();
        }
        let triggers = Triggers { ctx, code: &code, assigned: &[], is_in_action: false };
        triggers.call(trigger, Arc::unwrap_or_clone(event), tables).await.map(drop)
    }
}
