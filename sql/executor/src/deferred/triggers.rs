//! The events whose constraint triggers have yet to fire.
//!
//! An event stays in the list after it has fired, because a rollback to an earlier savepoint makes it pending again.

use catalog::{Catalog, Oid};
use settings::Delegate;
use sql_base::Row;
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::collections::BTreeSet;
use std::sync::Arc;
use syntax::schema::TriggerEvent;

/// What has happened, or is about to. The event of a statement has no rows.
#[derive(Clone)]
pub struct Event {
    pub operation: TriggerEvent,
    pub old: Option<Row>,
    pub new: Option<Row>,
    /// If a trigger may read it.
    pub old_xmin: Option<u32>,
}

impl Event {
    pub fn of_row(old: Option<Row>, new: Option<Row>) -> Self {
        let operation = match (&old, &new) {
            (None, _) => TriggerEvent::Insert,
            (Some(_), Some(_)) => TriggerEvent::Update,
            (Some(_), None) => TriggerEvent::Delete,
        };
        Self { operation, old, new, old_xmin: None }
    }

    #[must_use]
    pub(crate) fn with_xmin(self, old_xmin: Option<u32>) -> Self {
        Self { old_xmin, ..self }
    }

    pub(crate) fn of_statement(operation: TriggerEvent) -> Self {
        Self { operation, old: None, new: None, old_xmin: None }
    }

    pub(crate) fn is_of_row(&self) -> bool {
        self.old.is_some() || self.new.is_some()
    }

    pub(crate) fn bytes(&self) -> usize {
        let rows = self.old.iter().chain(&self.new);
        size_of::<Self>() + rows.map(|row| sql_base::memory::row_bytes(row)).sum::<usize>()
    }
}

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
pub(crate) struct DeferredEvent {
    pub table: Oid,
    pub constraint: Oid,
    pub event: Arc<Event>,
    pub queued_by: Delegate,
    pub made_by: Arc<Catalog>,
}

/// The state at a savepoint.
pub struct Mark {
    events: usize,
    fired: usize,
}

impl DeferredTriggers {
    pub(crate) fn push(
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
    pub(crate) fn take(
        &mut self,
        from: usize,
        constraints: Option<&[Oid]>,
    ) -> Option<(usize, DeferredEvent)> {
        let is_wanted =
            |at: &usize| constraints.is_none_or(|some| some.contains(&self.events[*at].constraint));
        let at = self.pending.range(from..).copied().find(is_wanted)?;
        self.pending.remove(&at);
        self.fired.push(at);
        Some((at, self.events[at].clone()))
    }
}
