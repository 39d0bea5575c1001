//! Triggers: which ones an event fires, and the call of each (PostgreSQL's manual, 39.1).
//!
//! ```text
//! BEFORE statement ─▶ for each row: BEFORE or INSTEAD OF ─▶ write ─▶ queue AFTER
//!                  ─▶ queue AFTER statement ─▶ run the queue (queue.rs) ─▶ at COMMIT (deferred.rs)
//! ```
//!
//! Triggers of one kind fire in the order of their names. WHEN is tested at the event, also for a trigger that fires
//! later.

mod built_in;
pub(super) mod deferred;
pub(super) mod queue;

use crate::deferred::Event;
use crate::execution::{ExecContext, TriggerCall};
use crate::table_code::TableCode;
use catalog::routine::FunctionRef;
use catalog::trigger::TriggerDescriptor;
use catalog::{Catalog, TableDescriptor};
use datum::Datum;
use sql_base::Row;
use sql_error::SqlResult;
use std::sync::Arc;
use syntax::schema::{TriggerEvent, TriggerTiming};

/// Fires the BEFORE or AFTER TRUNCATE triggers of one table.
pub async fn fire_truncate(
    ctx: &Arc<ExecContext>,
    table: &Arc<TableDescriptor>,
    timing: TriggerTiming,
) -> SqlResult<()> {
    if table.triggers.is_empty() {
        return Ok(());
    }
    let code = ctx.code(table)?;
    let triggers = Triggers { ctx, code: &code, assigned: &[], is_in_action: false };
    triggers.fire_for_statement(timing, TriggerEvent::Truncate).await
}

/// The triggers of one table or view, under one statement.
#[derive(Clone, Copy)]
pub(super) struct Triggers<'a> {
    pub ctx: &'a ExecContext,
    pub code: &'a Arc<TableCode>,
    /// The names of the columns that the statement assigns.
    pub assigned: &'a [String],
    /// The action of a foreign key makes the change.
    pub is_in_action: bool,
}

impl Triggers<'_> {
    pub async fn fire_for_statement(
        &self,
        timing: TriggerTiming,
        operation: TriggerEvent,
    ) -> SqlResult<()> {
        let (table, event) = (&self.code.table, Event::of_statement(operation));
        for (at, trigger) in table.triggers.iter().enumerate() {
            if self.applies(at, timing, &event).await? {
                self.call(trigger, event.clone(), Vec::new()).await?;
            }
        }
        Ok(())
    }

    /// Fires BEFORE or INSTEAD OF triggers, each of which may replace the new row. `false`: one has skipped the row.
    pub async fn fire_for_row(&self, timing: TriggerTiming, event: &mut Event) -> SqlResult<bool> {
        let table = &self.code.table;
        for (at, trigger) in table.triggers.iter().enumerate() {
            if !self.applies(at, timing, event).await? {
                continue;
            }
            let Some(row) = self.call(trigger, event.clone(), Vec::new()).await? else {
                return Ok(false);
            };
            let Some(new) = &mut event.new else { continue };
            *new = row;
            let is_routed = trigger.parent.is_some() && event.operation == TriggerEvent::Insert;
            if is_routed && !super::routing::admits(self.ctx, self.code, new)? {
                return Err(super::violation::moved_by_trigger(self.code, &trigger.name));
            }
        }
        Ok(true)
    }

    async fn call(
        &self,
        trigger: &TriggerDescriptor,
        event: Event,
        transition_tables: Vec<(String, Arc<Vec<Row>>)>,
    ) -> SqlResult<Option<Row>> {
        let weakened = self.function_context(trigger)?;
        let triggers = Triggers { ctx: weakened.as_deref().unwrap_or(self.ctx), ..*self };
        triggers
            .call_with_rows_of(self.ctx.catalog.clone(), trigger, event, transition_tables)
            .await
    }

    /// [`ExecContext::for_trigger`], if the function uses the privileges of its caller.
    fn function_context(&self, trigger: &TriggerDescriptor) -> SqlResult<Option<Arc<ExecContext>>> {
        match trigger.function.routine().and_then(|oid| self.ctx.catalog.routine(oid)) {
            Some(own) if !own.security_definer => self.ctx.for_trigger(&self.code.table, trigger),
            _ => Ok(None),
        }
    }

    async fn call_with_rows_of(
        &self,
        made_by: Arc<Catalog>,
        trigger: &TriggerDescriptor,
        event: Event,
        transition_tables: Vec<(String, Arc<Vec<Row>>)>,
    ) -> SqlResult<Option<Row>> {
        self.ctx.check_cancel()?;
        let function = match &trigger.function {
            FunctionRef::Routine(oid) => *oid,
            FunctionRef::BuiltIn(name) if name == "lo_manage" => {
                return Box::pin(built_in::unlink_replaced(self, trigger, event)).await;
            }
            FunctionRef::BuiltIn(name) => return built_in::call(name, self, trigger, event),
        };
        let call = TriggerCall {
            function,
            name: trigger.name.as_str().into(),
            arguments: trigger.arguments.as_slice().into(),
            relation: self.code.table.oid,
            timing: trigger.timing.sql(),
            operation: event.operation.sql(),
            is_for_row: trigger.for_each_row,
            depth: 1 + u32::from(self.is_in_action),
            made_by,
            xmins: [event.old_xmin, event.new.as_ref().map(|_| self.ctx.xmin())],
            old: event.old,
            new: event.new,
            transition_tables,
        };
        self.ctx.call_trigger(call).await
    }

    /// Whether `event` fires the trigger at this position.
    async fn applies(&self, at: usize, timing: TriggerTiming, event: &Event) -> SqlResult<bool> {
        let trigger = &self.code.table.triggers[at];
        if trigger.timing != timing
            || trigger.for_each_row != event.is_of_row()
            || !trigger.events.contains(&event.operation)
            || event.operation == TriggerEvent::Update && !self.assigns_column_of(trigger)
            || !trigger.enabled.fires(self.ctx.host.effective().is_replica)
        {
            return Ok(false);
        }
        if trigger.when.is_none() {
            return Ok(true);
        }
        let conditions = self.code.trigger_conditions(&self.ctx.catalog)?;
        let mut both = event.old.clone().unwrap_or_default();
        both.resize(self.code.width(), Datum::Null);
        both.extend(event.new.iter().flatten().cloned());
        let weakened = match &conditions[at] {
            Some(own) => self.ctx.for_trigger_condition(&self.code.table, trigger, own)?,
            None => None,
        };
        super::holds(conditions[at].as_ref(), &both, weakened.as_deref().unwrap_or(self.ctx)).await
    }

    /// UPDATE OF. A generated column counts if the statement computes it again.
    fn assigns_column_of(&self, trigger: &TriggerDescriptor) -> bool {
        let table = &self.code.table;
        let is_assigned = |id: &catalog::ColumnId| {
            table.column(*id).is_some_and(|column| self.assigned.contains(&column.name))
        };
        let is_computed = |id: &catalog::ColumnId| {
            let generated = table.column(*id).and_then(|column| column.generated.as_ref());
            generated.is_some_and(|generated| {
                generated.uses.iter().any(is_assigned) || may_replace_updates(table)
            })
        };
        trigger.update_columns.is_empty()
            || trigger.update_columns.iter().any(|id| is_assigned(id) || is_computed(id))
    }
}

/// Whether a trigger may change columns that an UPDATE does not assign.
pub(super) fn may_replace_updates(table: &TableDescriptor) -> bool {
    table
        .triggers
        .iter()
        .any(|trigger| precedes_rows(trigger) && trigger.events.contains(&TriggerEvent::Update))
}

/// Whether it runs between the writes of a statement's rows.
pub(super) fn precedes_rows(trigger: &TriggerDescriptor) -> bool {
    trigger.for_each_row && trigger.timing != TriggerTiming::After
}

/// Whether the function of a row trigger of `table` has the word `xmin` in it.
pub(super) fn may_read_xmin(table: &catalog::TableDescriptor, catalog: &catalog::Catalog) -> bool {
    table.triggers.iter().filter(|trigger| trigger.for_each_row).any(|trigger| {
        let FunctionRef::Routine(oid) = &trigger.function else { return false };
        catalog.routine(*oid).is_some_and(|routine| {
            routine.body.as_bytes().windows(4).any(|own| own.eq_ignore_ascii_case(b"xmin"))
        })
    })
}
