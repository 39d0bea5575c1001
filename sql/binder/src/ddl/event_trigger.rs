//! CREATE, ALTER and DROP EVENT TRIGGER.

use super::role::resolve_role;
use super::trigger::trigger_function;
use crate::planned::ddl;
use crate::state::Binder;
use catalog::Oid;
use catalog::event_trigger::{DdlEvent, EventTrigger, fires_for};
use plan::{DdlPlan, Planned};
use schema_changes::event_trigger::EventTriggerChange;
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{EventTriggerStmt, Ident, ObjectName};
use syntax::schema::TriggerEnabled;

pub(super) fn event_trigger_statement(
    binder: &Binder<'_>,
    stmt: &EventTriggerStmt,
) -> Result<Planned> {
    let altered = match stmt {
        EventTriggerStmt::Create { name, event, tags, function } => {
            let new = EventTrigger {
                oid: 0,
                name: name.name.clone(),
                owner: 0,
                event: event_named(&event.name)?,
                tags: tags.iter().map(|tag| checked_tag(tag)).collect::<Result<_>>()?,
                function: function_named(binder, function)?,
                enabled: TriggerEnabled::Origin,
            };
            let change = EventTriggerChange::Create(new);
            return Ok(ddl(DdlPlan::EventTrigger(change), "CREATE EVENT TRIGGER"));
        }
        EventTriggerStmt::Drop { names, if_exists } => {
            let (mut triggers, mut missing) = (Vec::new(), Vec::new());
            for name in names {
                match event_trigger_named(binder, name) {
                    Ok(own) => triggers.push(own.oid),
                    Err(error) if *if_exists => missing.push(error.message.clone()),
                    Err(error) => return Err(error),
                }
            }
            let change = EventTriggerChange::Drop { triggers, missing };
            return Ok(ddl(DdlPlan::EventTrigger(change), "DROP EVENT TRIGGER"));
        }
        EventTriggerStmt::Enable(name, enabled) => {
            EventTrigger { enabled: *enabled, ..event_trigger_named(binder, name)? }
        }
        EventTriggerStmt::Rename(name, to) => {
            EventTrigger { name: to.name.clone(), ..event_trigger_named(binder, name)? }
        }
        EventTriggerStmt::Owner(name, to) => {
            EventTrigger { owner: resolve_role(binder, to)?, ..event_trigger_named(binder, name)? }
        }
    };
    Ok(ddl(DdlPlan::EventTrigger(EventTriggerChange::Alter(altered)), "ALTER EVENT TRIGGER"))
}

pub(super) fn event_trigger_named(binder: &Binder<'_>, name: &Ident) -> Result<EventTrigger> {
    let all = binder.context.catalog.event_triggers_of(binder.context.database);
    all.iter().find(|own| own.name == name.name).cloned().ok_or_else(|| {
        let message = format!("event trigger \"{}\" does not exist", name.name);
        SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
    })
}

fn event_named(name: &str) -> Result<DdlEvent> {
    DdlEvent::ALL.into_iter().find(|own| own.name() == name).ok_or_else(|| match name {
        "login" | "table_rewrite" => SqlError::unsupported(format!("an event trigger on {name}")),
        _ => SqlError::syntax(format!("unrecognized event name \"{name}\"")),
    })
}

fn checked_tag(tag: &str) -> Result<String> {
    if fires_for(tag) {
        Ok(tag.to_owned())
    } else if ["DATABASE", "ROLE", "TABLESPACE", "EVENT TRIGGER"]
        .iter()
        .any(|own| tag.ends_with(own))
    {
        let message = format!("event triggers are not supported for {tag}");
        Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
    } else {
        let message = format!("filter value \"{tag}\" not recognized for filter variable \"tag\"");
        Err(SqlError::syntax(message))
    }
}

fn function_named(binder: &Binder<'_>, name: &ObjectName) -> Result<Oid> {
    let found = trigger_function(binder, name)?.routine();
    match found.and_then(|oid| binder.context.catalog.routine(oid)) {
        Some(own) if catalog::temporary::is_temporary(own.oid) => {
            Err(SqlError::unsupported("a temporary function in an event trigger"))
        }
        Some(own) if own.returns_event_trigger() => Ok(own.oid),
        _ => {
            let message = format!("function {name} must return type event_trigger");
            Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message))
        }
    }
}
