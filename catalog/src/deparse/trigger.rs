//! Triggers as SQL text: pg_get_triggerdef and its parts.

use super::{Names, qualified, quote_literal};
use crate::descriptor::definitions::{Context, Definition};
use crate::descriptor::routine::FunctionRef;
use crate::descriptor::trigger::TriggerDescriptor;
use crate::extension::Extension;
use crate::{Catalog, Oid};
use datum::keywords::quote_identifier;
use syntax::schema::TriggerEvent;

/// pg_get_triggerdef.
pub fn definition(catalog: &Catalog, names: Names<'_>, oid: Oid, pretty: bool) -> Option<String> {
    let (on, trigger) = catalog.trigger(oid)?;
    let relation = catalog.relation_by_oid(on)?;
    let relation = match pretty {
        true => names.relation(catalog, on)?,
        false => qualified(catalog, relation.schema(), relation.name()),
    };
    let mut clauses = vec![format!(
        "CREATE {}TRIGGER {} {} {} ON {relation}",
        if trigger.constraint.is_some() { "CONSTRAINT " } else { "" },
        quote_identifier(&trigger.name),
        trigger.timing.sql(),
        events(catalog, on, trigger)
    )];
    if let Some(constraint) = trigger.constraint {
        let from = constraint.referenced_table.and_then(|table| names.relation(catalog, table));
        clauses.extend(from.map(|table| format!("FROM {table}")));
        clauses.push(format!(
            "{}DEFERRABLE INITIALLY {}",
            if constraint.deferrable { "" } else { "NOT " },
            if constraint.initially_deferred { "DEFERRED" } else { "IMMEDIATE" }
        ));
    }
    if trigger.old_table.is_some() || trigger.new_table.is_some() {
        clauses.push("REFERENCING".to_owned());
    }
    for (word, table) in [("OLD", &trigger.old_table), ("NEW", &trigger.new_table)] {
        clauses
            .extend(table.iter().map(|name| format!("{word} TABLE AS {}", quote_identifier(name))));
    }
    clauses.push(format!("FOR EACH {}", orientation(trigger)));
    clauses
        .extend(condition(catalog, names, on, trigger, pretty).map(|sql| format!("WHEN ({sql})")));
    clauses.push(action(catalog, names, trigger)?);
    Some(clauses.join(" "))
}

pub fn orientation(trigger: &TriggerDescriptor) -> &'static str {
    if trigger.for_each_row { "ROW" } else { "STATEMENT" }
}

/// The expression after WHEN. On a view only statement triggers have one, and it names no column.
pub fn condition(
    catalog: &Catalog,
    names: Names<'_>,
    on: Oid,
    trigger: &TriggerDescriptor,
    pretty: bool,
) -> Option<String> {
    let context = catalog.table(on).map_or(Context::Row(None), |table| Context::Trigger(table));
    Some(names.print(catalog, Definition { sql: trigger.when.as_ref()?, context }, pretty))
}

/// `EXECUTE FUNCTION name('argument')`.
pub fn action(catalog: &Catalog, names: Names<'_>, trigger: &TriggerDescriptor) -> Option<String> {
    let function = match &trigger.function {
        FunctionRef::Routine(oid) => names.routine(catalog, catalog.routine(*oid)?),
        FunctionRef::BuiltIn(name) => {
            let extension = Extension::with_function(name)
                .and_then(|own| catalog.extension_named(names.database, own.name));
            let is_in_path = |schema| {
                names.search_path.iter().any(|own| catalog.schema_name(schema) == Some(own))
            };
            match extension.filter(|own| !is_in_path(own.schema)) {
                Some(extension) => super::qualified(catalog, extension.schema, name),
                None => name.clone(),
            }
        }
    };
    let arguments: Vec<String> = trigger.arguments.iter().map(|own| quote_literal(own)).collect();
    Some(format!("EXECUTE FUNCTION {function}({})", arguments.join(", ")))
}

fn events(catalog: &Catalog, on: Oid, trigger: &TriggerDescriptor) -> String {
    let mut events = trigger.events.clone();
    events.sort();
    let events = events.into_iter().map(|event| match event {
        TriggerEvent::Update if !trigger.update_columns.is_empty() => {
            let columns = update_columns(catalog, on, trigger);
            format!(
                "UPDATE OF {}",
                Vec::from_iter(columns.iter().map(|name| quote_identifier(name))).join(", ")
            )
        }
        _ => event.sql().to_owned(),
    });
    Vec::from_iter(events).join(" OR ")
}

/// The names after UPDATE OF.
pub fn update_columns(catalog: &Catalog, on: Oid, trigger: &TriggerDescriptor) -> Vec<String> {
    let Some(relation) = catalog.relation_by_oid(on) else { return Vec::new() };
    let columns = relation.columns();
    let named =
        trigger.update_columns.iter().filter_map(|id| columns.iter().find(|(own, _)| own == id));
    named.map(|(_, name)| (*name).to_owned()).collect()
}
