//! The roles that can influence what a trigger runs.

use crate::builtin::roles;
use crate::descriptor::definitions::{Context, Definition};
use crate::descriptor::trigger::TriggerDescriptor;
use crate::sql_text::mentions;
use crate::{Catalog, Oid, Privileges, Rights, Securable, TableDescriptor, usage};

/// The roles that may have chosen what a trigger of `table` runs.
///
/// Older formats and dumps do not say which role has attached it. So the owner of a routine or domain in it counts too,
/// if that role may create triggers on the table. With `suspects_all`, every role that may create them does.
pub fn trigger_authors(
    catalog: &Catalog,
    table: &TableDescriptor,
    trigger: &TriggerDescriptor,
    suspects_all: bool,
) -> Vec<Oid> {
    if let Some(role) = trigger.attached_by {
        return vec![role];
    }
    if let Some((parent, original)) = trigger.parent.and_then(|oid| catalog.trigger(oid))
        && let Some(parent) = catalog.table(parent)
    {
        return trigger_authors(catalog, parent, original, suspects_all);
    }
    let may_attach = |role: &Oid| {
        let rights = Rights::of(*role, table.database, catalog);
        rights.has(Privileges::TRIGGER, Securable::Relation(table.oid), catalog)
    };
    let others = catalog.roles().take_while(|_| suspects_all).map(|role| role.oid);
    owners_in_trigger(catalog, table, trigger)
        .into_iter()
        .chain(others.filter(|role| !roles::is_predefined(*role)))
        .filter(may_attach)
        .chain([table.owner])
        .collect()
}

/// The owners of the routines and domains that a trigger names.
pub fn owners_in_trigger(
    catalog: &Catalog,
    table: &TableDescriptor,
    trigger: &TriggerDescriptor,
) -> Vec<Oid> {
    let in_condition = trigger.when.iter().flat_map(|sql| {
        let definition = Definition { sql, context: Context::Trigger(table) };
        usage::routines_called(catalog, table.database, definition, None)
    });
    let called = in_condition.chain(trigger.function.routine());
    let owners = called.filter_map(|oid| Some(catalog.routine(oid)?.owner));
    let named = trigger.when.iter().flat_map(|sql| {
        catalog.types_of(table.database).filter(move |ty| {
            ty.domain().is_some()
                && catalog
                    .schema_name(ty.schema)
                    .is_some_and(|schema| mentions(sql, schema, &ty.name))
        })
    });
    owners.chain(named.map(|ty| ty.owner)).collect()
}
