//! CREATE, ALTER and DROP EVENT TRIGGER. They are stored in the record of their database.

use crate::{CatalogChange, namespace};
use catalog::builtin::class;
use catalog::event_trigger::EventTrigger;
use catalog::{Oid, Result};
use sql_error::{SqlError, sqlstate};

#[derive(Clone, Debug)]
pub enum EventTriggerChange {
    /// It gets its OID and its owner from the change.
    Create(EventTrigger),
    /// It replaces the trigger that has its OID.
    Alter(EventTrigger),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop { triggers: Vec<Oid>, missing: Vec<String> },
}

/// # Errors
/// 42710 for a name that is taken; 55000 during an upgrade.
pub fn change_event_trigger(change: &mut CatalogChange, action: &EventTriggerChange) -> Result<()> {
    match action {
        EventTriggerChange::Create(new) => {
            change.require_upgraded("event triggers")?;
            let (oid, owner) = (change.allocate_oid(), change.role);
            put(change, EventTrigger { oid, owner, ..new.clone() })
        }
        EventTriggerChange::Alter(altered) => put(change, altered.clone()),
        EventTriggerChange::Drop { triggers, missing } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            triggers.iter().try_for_each(|oid| remove(change, *oid))
        }
    }
}

pub(crate) fn put(change: &mut CatalogChange, trigger: EventTrigger) -> Result<()> {
    let others = change.catalog.event_triggers_of(change.database);
    if others.iter().any(|own| own.name == trigger.name && own.oid != trigger.oid) {
        let message = format!("event trigger \"{}\" already exists", trigger.name);
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
    }
    namespace::alter_database(change, change.database, |database| {
        database.event_triggers.retain(|own| own.oid != trigger.oid);
        database.event_triggers.push(trigger);
        database.event_triggers.sort_by(|a, b| a.name.cmp(&b.name));
    })
}

pub(crate) fn remove(change: &mut CatalogChange, oid: Oid) -> Result<()> {
    change.drop_comments(class::EVENT_TRIGGER, oid, None);
    namespace::alter_database(change, change.database, |database| {
        database.event_triggers.retain(|own| own.oid != oid);
    })
}
