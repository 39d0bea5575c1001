//! pg_trigger, pg_event_trigger, and the standard's views of triggers. Foreign keys have no triggers here, so none is internal.

use crate::VirtualContext;
use crate::context::sought::stored;
use crate::routines::function_oid;
use crate::row::{Row, Rows, database, vector};
use catalog::deparse::trigger::{action, condition, orientation, update_columns};
use catalog::trigger::TriggerDescriptor;
use catalog::{Catalog, Oid, Privileges, Relation, VirtualTable};
use datum::{ArrayValue, Datum, SqlType};
use syntax::schema::{TriggerEnabled, TriggerEvent, TriggerTiming};

pub(crate) fn rows_of(name: &str) -> Option<Rows> {
    Some(match name {
        "pg_trigger" => pg_trigger,
        "pg_event_trigger" => pg_event_trigger,
        "triggers" => triggers,
        "triggered_update_columns" => triggered_update_columns,
        _ => return None,
    })
}

/// The triggers of this database, with their relations.
pub(crate) fn all<'c>(
    catalog: &'c Catalog,
    context: &VirtualContext,
) -> impl Iterator<Item = (Relation<'c>, &'c TriggerDescriptor)> {
    stored(catalog, context)
        .flat_map(|on| catalog.triggers_on(on.oid()).iter().map(move |own| (on.clone(), own)))
}

/// `pg_class.relhastriggers`. PostgreSQL enforces foreign keys and deferrable constraints by triggers. psql looks for
/// foreign keys only if this is set.
pub(crate) fn has_triggers(catalog: &Catalog, relation: Oid) -> bool {
    let has_internal = catalog.table(relation).is_some_and(|table| {
        let mut targets = std::iter::once(table).chain(catalog.ancestors(relation));
        table.constraints.iter().any(|own| own.deferrable)
            || table.foreign_keys().next().is_some()
            || targets.any(|own| catalog.referenced_by(own.oid).next().is_some())
    });
    has_internal || !catalog.triggers_on(relation).is_empty()
}

fn letter(enabled: TriggerEnabled) -> u8 {
    match enabled {
        TriggerEnabled::Origin => b'O',
        TriggerEnabled::Replica => b'R',
        TriggerEnabled::Always => b'A',
        TriggerEnabled::Disabled => b'D',
    }
}

fn pg_event_trigger(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = catalog.event_triggers_of(context.database).iter().map(|own| {
        let tags = ArrayValue::new(SqlType::Text, own.tags.iter().map(Datum::text).collect());
        Row::new(table)
            .put("oid", own.oid)
            .put("evtname", &own.name)
            .put("evtevent", own.event.name())
            .put("evtowner", own.owner)
            .put("evtfoid", own.function)
            .put("evtenabled", letter(own.enabled))
            .put(
                "evttags",
                if own.tags.is_empty() { Datum::Null } else { Datum::Array(tags.into()) },
            )
            .done()
    });
    rows.collect()
}

fn pg_trigger(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let rows = all(catalog, context).map(|(on, trigger)| {
        let enabled = letter(trigger.enabled);
        let constraint = trigger.constraint.unwrap_or_default();
        let columns = trigger.update_columns.iter().map(|id| Datum::Int2(id.0 as i16));
        let arguments: Vec<u8> =
            trigger.arguments.iter().flat_map(|own| own.bytes().chain([0])).collect();
        Row::new(table)
            .put("oid", trigger.oid)
            .put("tgrelid", on.oid())
            .put("tgparentid", trigger.parent.unwrap_or(0))
            .put("tgname", &trigger.name)
            .put("tgfoid", function_oid(&trigger.function, &[], context))
            .put("tgtype", type_bits(trigger))
            .put("tgenabled", enabled)
            .put("tgisinternal", false)
            .put("tgconstrrelid", constraint.referenced_table.unwrap_or(0))
            .put("tgconstrindid", 0u32)
            .put("tgconstraint", constraint.oid)
            .put("tgdeferrable", constraint.deferrable)
            .put("tginitdeferred", constraint.initially_deferred)
            .put("tgnargs", trigger.arguments.len() as i16)
            .put("tgattr", vector(SqlType::Int2, columns.collect()))
            .put("tgargs", Datum::Bytea(arguments.into()))
            .put("tgqual", trigger.when.as_ref())
            .put("tgoldtable", trigger.old_table.as_ref())
            .put("tgnewtable", trigger.new_table.as_ref())
            .done()
    });
    rows.collect()
}

fn type_bits(trigger: &TriggerDescriptor) -> i16 {
    let timing = match trigger.timing {
        TriggerTiming::After => 0,
        TriggerTiming::Before => 2,
        TriggerTiming::InsteadOf => 64,
    };
    let events = trigger.events.iter().map(|event| match event {
        TriggerEvent::Insert => 4,
        TriggerEvent::Delete => 8,
        TriggerEvent::Update => 16,
        TriggerEvent::Truncate => 32,
    });
    events.fold(timing | i16::from(trigger.for_each_row), |bits, event| bits | event)
}

/// The standard hides a trigger from a role that may only read its table.
fn is_shown(on: &Relation<'_>, catalog: &Catalog, context: &VirtualContext) -> bool {
    let held = context.rights.privileges_on_any_column(on.oid(), catalog);
    context.rights.inherits(on.owner()) || !held.difference(Privileges::SELECT).is_empty()
}

fn named<'t>(
    table: &'t VirtualTable,
    on: &Relation<'_>,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Row<'t> {
    Row::new(table)
        .all(&["trigger_catalog", "event_object_catalog"], database(catalog, context))
        .all(&["trigger_schema", "event_object_schema"], catalog.schema_name(on.schema()))
        .put("event_object_table", on.name())
}

/// A row for each event but TRUNCATE, which the standard lacks.
fn triggers(table: &VirtualTable, catalog: &Catalog, context: &VirtualContext) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (on, trigger) in all(catalog, context).filter(|(on, _)| is_shown(on, catalog, context)) {
        let when = condition(catalog, context.names(), on.oid(), trigger, false);
        for event in trigger.events.iter().filter(|event| **event != TriggerEvent::Truncate) {
            let earlier =
                catalog.triggers_on(on.oid()).iter().take_while(|own| own.oid != trigger.oid);
            let earlier = earlier.filter(|own| {
                (own.timing, own.for_each_row) == (trigger.timing, trigger.for_each_row)
                    && own.events.contains(event)
            });
            let row = named(table, &on, catalog, context)
                .put("trigger_name", &trigger.name)
                .put("event_manipulation", event.sql())
                .put("action_order", earlier.count() as i32 + 1)
                .put(
                    "action_condition",
                    when.as_ref().filter(|_| context.rights.inherits(on.owner())),
                )
                .put("action_statement", action(catalog, context.names(), trigger))
                .put("action_orientation", orientation(trigger))
                .put("action_timing", trigger.timing.sql())
                .put("action_reference_old_table", trigger.old_table.as_ref())
                .put("action_reference_new_table", trigger.new_table.as_ref());
            rows.push(row.done());
        }
    }
    rows
}

fn triggered_update_columns(
    table: &VirtualTable,
    catalog: &Catalog,
    context: &VirtualContext,
) -> Vec<Vec<Datum>> {
    let mut rows = Vec::new();
    for (on, trigger) in all(catalog, context).filter(|(on, _)| is_shown(on, catalog, context)) {
        rows.extend(update_columns(catalog, on.oid(), trigger).into_iter().map(|column| {
            let row = named(table, &on, catalog, context).put("trigger_name", &trigger.name);
            row.put("event_object_column", column).done()
        }));
    }
    rows
}
