//! CREATE, ALTER and DROP TRIGGER. The row triggers of a partitioned table are cloned to its partitions.

use super::partition;
use crate::dependency::Object;
use crate::{CatalogChange, DropBehavior, describe, removal};
use catalog::snapshot::references;
use catalog::trigger::TriggerDescriptor;
use catalog::{Oid, Relation, Result, Rights, Securable};
use sql_error::{SqlError, sqlstate};
use syntax::schema::{TriggerEnabled, TriggerEvent, TriggerSelector, TriggerTiming};

/// # Errors
/// 42809, 42P17 or 0A000 for a trigger that the relation cannot have; 42710 if the name is taken.
pub fn create_trigger(
    change: &mut CatalogChange,
    relation: Oid,
    mut new: TriggerDescriptor,
    or_replace: bool,
) -> Result<Oid> {
    let found = change.catalog.relation_by_oid(relation);
    let found = found.ok_or_else(|| SqlError::no_relation(&relation.to_string()))?;
    check_relation(&found, &new)?;
    check_form(&new)?;
    let is_by_owner = Rights::of(change.role, change.database, &change.catalog)
        .may_become(found.owner(), &change.catalog);
    if !is_by_owner && new.parent.is_none() && !change.has_older_nodes {
        new.attached_by.get_or_insert(change.role);
    }
    check_transition_tables(&found, &new)?;
    let function = new.function.routine().and_then(|oid| change.catalog.routine(oid));
    if let Some(function) = function.filter(|own| !own.returns_trigger()) {
        let message = format!("function {} must return type trigger", function.name);
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let taken = |why| Err(trigger_clash(change, relation, &new.name, why));
    let oid = match trigger_named(change, relation, &new.name).ok() {
        None => change.allocate_oid(),
        Some(_) if !or_replace => return taken("already exists"),
        Some(old) if old.constraint.is_some() => return taken("is a constraint trigger"),
        Some(old) if old.parent.is_some() && new.parent.is_none() => {
            return taken("is an internal or a child trigger");
        }
        Some(old) => old.oid,
    };
    new.oid = oid;
    new.events.sort_unstable();
    if let Some(constraint) = &mut new.constraint {
        constraint.oid = change.allocate_oid();
    }
    change.edit_triggers(relation, |all| {
        all.retain(|own| own.oid != oid);
        all.push(new.clone());
    })?;
    for partition in partition::partition_oids(change, relation) {
        clone_trigger(change, relation, &new, partition, or_replace)?;
    }
    Ok(oid)
}

/// # Errors
/// 42704 if there is no such trigger, 42710 if the name is taken, 0A000 for a partition's clone.
pub fn rename_trigger(
    change: &mut CatalogChange,
    relation: Oid,
    from: &str,
    to: &str,
) -> Result<()> {
    let TriggerDescriptor { oid, parent, for_each_row, .. } =
        *trigger_named(change, relation, from)?;
    if let Some((above, _)) =
        parent.filter(|_| !change.is_recursing).and_then(|oid| change.catalog.trigger(oid))
    {
        let (table, above) =
            (describe::relation_name(change, relation), describe::relation_name(change, above));
        let message = format!("cannot rename trigger \"{from}\" on table \"{table}\"");
        let hint = format!("Rename the trigger on the partitioned table \"{above}\" instead.");
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint(hint));
    }
    if from != to && trigger_named(change, relation, to).is_ok() {
        return Err(trigger_clash(change, relation, to, "already exists"));
    }
    change.edit_triggers(relation, |all| {
        all.iter_mut().filter(|own| own.oid == oid).for_each(|own| own.name = to.to_owned());
    })?;
    if for_each_row {
        partition::in_partitions(change, relation, |change, own| {
            rename_trigger(change, own, from, to)
        })?;
    }
    Ok(())
}

/// # Errors
/// 42704 if there is no such trigger, 2BP01 for a partition's clone.
pub fn drop_trigger(
    change: &mut CatalogChange,
    relation: Oid,
    name: &str,
    if_exists: bool,
) -> Result<()> {
    let found = trigger_named(change, relation, name);
    if found.is_err() && if_exists {
        let relation = describe::relation_name(change, relation);
        change.notice(format!(
            "trigger \"{name}\" for relation \"{relation}\" does not exist, skipping"
        ));
        return Ok(());
    }
    let TriggerDescriptor { oid, parent, .. } = *found?;
    let object = Object::Trigger(relation, oid);
    if let Some((above, parent)) = parent.and_then(|oid| change.catalog.trigger(oid)) {
        return Err(describe::required_by(change, object, Object::Trigger(above, parent.oid)));
    }
    removal::drop_objects(change, &[object], DropBehavior::Restrict)
}

/// # Errors
/// 42704 if there is no trigger of the given name.
pub fn enable_triggers(
    change: &mut CatalogChange,
    table: Oid,
    which: &TriggerSelector,
    enabled: TriggerEnabled,
) -> Result<()> {
    let mut oids: Vec<Oid> = match which {
        TriggerSelector::Named(name) => vec![trigger_named(change, table, name)?.oid],
        _ => change.catalog.triggers_on(table).iter().map(|own| own.oid).collect(),
    };
    for table in if change.is_only { vec![table] } else { change.tree_oids(table) } {
        let mut table = change.edit_table(table)?;
        if *which == TriggerSelector::All {
            table.foreign_keys_disabled = enabled == TriggerEnabled::Disabled;
        }
        for trigger in &mut table.triggers {
            if oids.iter().any(|oid| *oid == trigger.oid || Some(*oid) == trigger.parent) {
                trigger.enabled = enabled;
                oids.push(trigger.oid);
            }
        }
        change.put_table(table);
    }
    Ok(())
}

/// Makes `to` the creator of the triggers that `role` has attached to the relations that the acting role may alter.
pub(crate) fn reassign_triggers(change: &mut CatalogChange, role: Oid, to: Oid) -> Result<()> {
    let before = change.catalog.clone();
    let rights = Rights::of(change.role, change.database, &before);
    for (relation, trigger) in references::all_holders(&before, change.database).triggers() {
        if trigger.attached_by == Some(role)
            && rights.may_become(to, &before)
            && rights.owns(Securable::Relation(relation), &before)
        {
            change.edit_triggers(relation, |all| {
                for own in all.iter_mut().filter(|own| own.oid == trigger.oid) {
                    own.attached_by = Some(to);
                }
            })?;
        }
    }
    Ok(())
}

pub(super) fn clone_trigger(
    change: &mut CatalogChange,
    parent: Oid,
    trigger: &TriggerDescriptor,
    partition: Oid,
    or_replace: bool,
) -> Result<()> {
    if !trigger.for_each_row {
        // It may have replaced a row trigger.
        return drop_trigger_clones(change, partition, |parent| parent == trigger.oid);
    }
    let (from, to) = (change.table(parent)?, change.table(partition)?);
    let mut clone = TriggerDescriptor { parent: Some(trigger.oid), ..trigger.clone() };
    clone.update_columns.iter_mut().for_each(|id| *id = from.column_in(*id, &to));
    create_trigger(change, partition, clone, or_replace).map(drop)
}

/// Drops the clones of the triggers for which `is_meant` holds.
pub(super) fn drop_trigger_clones(
    change: &mut CatalogChange,
    partition: Oid,
    is_meant: impl Fn(Oid) -> bool,
) -> Result<()> {
    let clones = change
        .catalog
        .triggers_on(partition)
        .iter()
        .filter(|own| own.parent.is_some_and(&is_meant));
    let clones: Vec<_> = clones.map(|own| Object::Trigger(partition, own.oid)).collect();
    removal::drop_objects(change, &clones, DropBehavior::Restrict)
}

fn trigger_named<'c>(
    change: &'c CatalogChange,
    relation: Oid,
    name: &str,
) -> Result<&'c TriggerDescriptor> {
    change.catalog.triggers_on(relation).iter().find(|own| own.name == name).ok_or_else(|| {
        let table = describe::relation_name(change, relation);
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("trigger \"{name}\" for table \"{table}\" does not exist"),
        )
    })
}

fn trigger_clash(change: &CatalogChange, relation: Oid, name: &str, why: &str) -> SqlError {
    let relation = describe::relation_name(change, relation);
    SqlError::new(
        sqlstate::DUPLICATE_OBJECT,
        format!("trigger \"{name}\" for relation \"{relation}\" {why}"),
    )
}

fn check_relation(relation: &Relation<'_>, new: &TriggerDescriptor) -> Result<()> {
    let name = relation.name();
    let is_instead = new.timing == TriggerTiming::InsteadOf;
    let has_tables = new.old_table.is_some() || new.new_table.is_some();
    let (kind, detail) = match relation.relkind() {
        _ if matches!(relation, Relation::Virtual(_)) => return super::unreachable_system(),
        b'r' | b'p' if is_instead => ("table", "Tables cannot have INSTEAD OF triggers."),
        b'v' if new.for_each_row && !is_instead => {
            ("view", "Views cannot have row-level BEFORE or AFTER triggers.")
        }
        b'v' if new.events.contains(&TriggerEvent::Truncate) => {
            ("view", "Views cannot have TRUNCATE triggers.")
        }
        b'v' if has_tables => ("view", "Triggers on views cannot have transition tables."),
        b'r' | b'p' | b'v' => return Ok(()),
        _ => {
            return Err(SqlError::new(
                sqlstate::WRONG_OBJECT_TYPE,
                format!("relation \"{name}\" cannot have triggers"),
            ));
        }
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{name}\" is a {kind}"))
        .with_detail(detail))
}

fn check_form(new: &TriggerDescriptor) -> Result<()> {
    let message = if new.for_each_row && new.events.contains(&TriggerEvent::Truncate) {
        "TRUNCATE FOR EACH ROW triggers are not supported"
    } else if new.timing != TriggerTiming::InsteadOf {
        return Ok(());
    } else if !new.for_each_row {
        "INSTEAD OF triggers must be FOR EACH ROW"
    } else if new.when.is_some() {
        "INSTEAD OF triggers cannot have WHEN conditions"
    } else if !new.update_columns.is_empty() {
        "INSTEAD OF triggers cannot have column lists"
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message))
}

fn check_transition_tables(relation: &Relation<'_>, new: &TriggerDescriptor) -> Result<()> {
    let Relation::Table(table) = relation else { return Ok(()) };
    let (sqlstate, message) = if new.old_table.is_none() && new.new_table.is_none() {
        return Ok(());
    } else if new.for_each_row && table.is_partitioned() {
        let detail = "ROW triggers with transition tables are not supported on partitioned tables.";
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("\"{}\" is a partitioned table", table.name),
        )
        .with_detail(detail));
    } else if new.for_each_row && table.parent().is_some() {
        (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "ROW triggers with transition tables are not supported on partitions",
        )
    } else if new.for_each_row && !table.inheritance.parents.is_empty() {
        (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "ROW triggers with transition tables are not supported on inheritance children",
        )
    } else if new.timing != TriggerTiming::After {
        (
            sqlstate::INVALID_OBJECT_DEFINITION,
            "transition table name can only be specified for an AFTER trigger",
        )
    } else if new.events.contains(&TriggerEvent::Truncate) {
        (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "TRUNCATE triggers with transition tables are not supported",
        )
    } else if new.events.len() != 1 {
        (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "transition tables cannot be specified for triggers with more than one event",
        )
    } else if !new.update_columns.is_empty() {
        (
            sqlstate::FEATURE_NOT_SUPPORTED,
            "transition tables cannot be specified for triggers with column lists",
        )
    } else if new.new_table.is_some() && new.events == [TriggerEvent::Delete] {
        (
            sqlstate::INVALID_OBJECT_DEFINITION,
            "NEW TABLE can only be specified for an INSERT or UPDATE trigger",
        )
    } else if new.old_table.is_some() && new.events == [TriggerEvent::Insert] {
        (
            sqlstate::INVALID_OBJECT_DEFINITION,
            "OLD TABLE can only be specified for a DELETE or UPDATE trigger",
        )
    } else if new.old_table == new.new_table {
        (
            sqlstate::INVALID_OBJECT_DEFINITION,
            "OLD TABLE name and NEW TABLE name cannot be the same",
        )
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate, message))
}
