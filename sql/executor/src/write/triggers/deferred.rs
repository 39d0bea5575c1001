//! Constraint triggers that wait for COMMIT or SET CONSTRAINTS ... IMMEDIATE.
//!
//! An event stays in the list after it has fired, because a rollback to an earlier savepoint makes it pending again.
//!
//! A trigger fires as the role that queued it, as in PostgreSQL 18: the role at COMMIT may be a stronger one.

use super::{Event, Triggers};
use crate::context::ExecContext;
use crate::relational::Kept;
use catalog::{Catalog, Oid};
use settings::{Delegate, Restriction};
use sql_base::SqlResult;
use std::collections::BTreeSet;
use std::sync::Arc;

#[derive(Default)]
pub struct DeferredTriggers {
    events: Vec<DeferredEvent>,
    /// Positions in `events`.
    pending: BTreeSet<usize>,
    /// The other positions, in the order in which they fired.
    fired: Vec<usize>,
    kept: Kept,
}

#[derive(Clone)]
struct DeferredEvent {
    table: Oid,
    constraint: Oid,
    event: Arc<Event>,
    queued_by: Delegate,
    made_by: Arc<Catalog>,
}

/// The state at a savepoint.
pub struct Mark {
    events: usize,
    fired: usize,
}

impl DeferredTriggers {
    pub(super) fn push(
        &mut self,
        table: Oid,
        constraint: Oid,
        event: Arc<Event>,
        queued_by: Delegate,
        made_by: Arc<Catalog>,
    ) -> SqlResult<()> {
        self.kept.bytes(size_of::<DeferredEvent>() + event.bytes())?;
        self.pending.insert(self.events.len());
        self.events.push(DeferredEvent { table, constraint, event, queued_by, made_by });
        Ok(())
    }

    pub fn is_empty(&self) -> bool {
        self.pending.is_empty()
    }

    pub fn has_events_of(&self, table: Oid) -> bool {
        self.pending.iter().any(|at| self.events[*at].table == table)
    }

    pub fn mark(&self) -> Mark {
        Mark { events: self.events.len(), fired: self.fired.len() }
    }

    pub fn rollback_to(&mut self, mark: &Mark) {
        self.pending.extend(self.fired.drain(mark.fired..));
        self.pending.split_off(&mark.events);
        self.events.truncate(mark.events);
    }

    /// The first pending event at or after position `from`, which then counts as fired.
    fn take(&mut self, from: usize, constraints: Option<&[Oid]>) -> Option<(usize, DeferredEvent)> {
        let is_wanted =
            |at: &usize| constraints.is_none_or(|some| some.contains(&self.events[*at].constraint));
        let at = self.pending.range(from..).copied().find(is_wanted)?;
        self.pending.remove(&at);
        self.fired.push(at);
        Some((at, self.events[at].clone()))
    }
}

/// Fires the pending triggers of `constraints` (`None`: of all), and those that they defer in turn.
pub async fn fire_deferred(ctx: &ExecContext, constraints: Option<&[Oid]>) -> SqlResult<()> {
    let take = |from| ctx.host.deferred().lock().triggers.take(from, constraints);
    let mut from = 0;
    while let Some((at, DeferredEvent { table, constraint, event, queued_by, made_by })) =
        take(from)
    {
        from = at + 1;
        // The transaction may have dropped the trigger since.
        let Some(table) = ctx.catalog.table(table) else { continue };
        let mut all = table.triggers.iter();
        if let Some(trigger) =
            all.find(|own| own.constraint.is_some_and(|own| own.oid == constraint))
        {
            let code = ctx.code(table)?;
            let as_queued = context_for(queued_by, ctx);
            let ctx = as_queued.as_deref().unwrap_or(ctx);
            let triggers = Triggers { ctx, code: &code, assigned: &[] };
            triggers.call_with_rows_of(made_by, trigger, Event::clone(&event), Vec::new()).await?;
        }
    }
    Ok(())
}

/// `None` if the trigger gains nothing by running in `ctx`.
fn context_for(queued_by: Delegate, ctx: &ExecContext) -> Option<Arc<ExecContext>> {
    let is_trusted = queued_by.restriction == Restriction::None
        && (queued_by.role == ctx.role() || ctx.is_all_powerful(queued_by.role));
    let restriction = queued_by.restriction.max(Restriction::AllowsDeferral);
    (!is_trusted).then(|| ctx.acting_for(Delegate { restriction, ..queued_by }))
}
