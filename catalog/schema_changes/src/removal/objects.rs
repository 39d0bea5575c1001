//! Removes one object from the catalog. The caller has dealt with its dependents.

use crate::dependency::Object;
use crate::{
    CatalogChange, TypeChange, extension, grant, policy, publication, routine, statistics, types,
};
use catalog::builtin::class;
use catalog::conflict::rename_merge;
use catalog::table::ROWS_INDEX;
use catalog::types::TypeKind;
use catalog::{ColumnId, ObjectKey, Oid, Result, Securable, TableDescriptor};
use core_domain::{Key, Span};

pub(super) fn remove(change: &mut CatalogChange, object: Object) -> Result<()> {
    match object {
        Object::Schema(oid) => {
            publication::unpublish_schema(change, oid)?;
            change.catalog.remove_schema(oid);
            change.touched.insert(ObjectKey::Schema(oid));
            change.drop_comments(class::NAMESPACE, oid, None);
            grant::drop_acls(change, Securable::Schema(oid));
        }
        Object::Relation(oid) => {
            touch_relatives(change, oid);
            unlink_from_parents(change, oid)?;
            remove_relation(change, oid);
        }
        Object::Routine(oid) => routine::remove_routine(change, oid),
        Object::Trigger(relation, oid) => remove_trigger(change, relation, oid)?,
        Object::Policy(table, oid) => policy::remove_policy(change, table, oid),
        Object::Statistics(_, oid) => statistics::remove_statistics(change, oid)?,
        Object::Listing(table, publication) => {
            publication::remove_listing(change, table, publication)
        }
        Object::Expiration(table) if change.catalog.table(table).is_none() => {}
        Object::Expiration(table) => {
            let mut table = change.edit_table(table)?;
            table.options.expiration = None;
            change.put_table(table);
        }
        Object::EventTrigger(oid) => crate::event_trigger::remove(change, oid)?,
        Object::Type(oid) => types::remove_type(change, oid),
        Object::Extension(oid) => extension::remove_extension(change, oid),
        Object::Collation(oid) => remove_collation(change, oid),
        Object::TextSearch(oid) => change.remove_search_object(oid),
        Object::Attribute(oid, _) | Object::DomainCheck(oid, _)
            if change.catalog.defined_type(oid).is_none() => {}
        Object::Attribute(oid, at) => {
            let mut ty = change.edit_type(oid)?;
            if let TypeKind::Composite(attributes) = &mut ty.kind {
                types::remove_attribute(change, oid, attributes, at)?;
                ty.raise_layout(Some(at));
            }
            change.put_type(ty);
        }
        Object::DomainCheck(oid, check) => {
            let name = change
                .catalog
                .domain_check(check)
                .map_or_else(String::new, |(_, own)| own.name.clone());
            types::alter_type(change, oid, &TypeChange::DropCheck { name, if_exists: false })?;
        }
        Object::Index(oid) => {
            if let Some((table, _)) = change.catalog.index(oid) {
                let mut table = change.edit_table(table.oid)?;
                remove_index(change, &mut table, oid)?;
                change.put_table(table);
            }
        }
        Object::Column(table, column) => remove_column(change, table, column)?,
        Object::Default(view, column) if change.catalog.view(view).is_some() => {
            crate::view::set_view_default(change, view, column, None)?
        }
        Object::Default(table, column) => {
            if change.catalog.table(table).is_some() {
                let mut table = change.edit_table(table)?;
                if let Some(at) = table.ordinal(column) {
                    table.columns[at].default = None;
                    table.columns[at].default_sequences.clear();
                }
                change.put_table(table);
            }
        }
        Object::Constraint(table, constraint) => {
            if change.catalog.table(table).is_some() {
                let mut table = change.edit_table(table)?;
                if let Some(index) = table.constraint(constraint).and_then(|c| c.index()) {
                    remove_index(change, &mut table, index)?;
                }
                table.constraints.retain(|c| c.oid != constraint);
                change.put_table(table);
                change.drop_comments(class::CONSTRAINT, constraint, None);
            }
        }
    }
    Ok(())
}

/// Forgets a table, view or sequence, and with a table its storage.
pub(super) fn remove_relation(change: &mut CatalogChange, oid: Oid) {
    for trigger in change.catalog.triggers_on(oid).iter().map(|own| own.oid).collect::<Vec<_>>() {
        change.drop_comments(class::TRIGGER, trigger, None);
    }
    if let Some(table) = change.catalog.remove_table(oid) {
        for policy in &table.row_security.policies {
            change.drop_comments(class::POLICY, policy.oid, None);
        }
        change.touched.insert(ObjectKey::Table(oid));
        change.update.dropped_spans.push(Span::prefix(Key::table_prefix(table.id)));
        change.update.new_indexes.retain(|(table, _)| *table != oid);
        change.update.rewrites.retain(|r| r.table != oid);
        for index in &table.indexes {
            change.drop_comments(class::RELATION, index.oid, None);
        }
        change.drop_comments(class::CONSTRAINT, oid, None);
        for constraint in &table.constraints {
            change.drop_comments(class::CONSTRAINT, constraint.oid, None);
        }
    }
    if change.catalog.remove_view(oid).is_some() {
        change.touched.insert(ObjectKey::View(oid));
    }
    if change.catalog.remove_sequence(oid).is_some() {
        change.touched.insert(ObjectKey::Sequence(oid));
        change.update.dropped_sequences.push(oid);
    }
    change.drop_comments(class::RELATION, oid, None);
    grant::drop_acls(change, Securable::Relation(oid));
}

pub(crate) fn remove_index(
    change: &mut CatalogChange,
    table: &mut TableDescriptor,
    oid: Oid,
) -> Result<()> {
    let Some(at) = table.indexes.iter().position(|i| i.oid == oid) else { return Ok(()) };
    let index = table.indexes.remove(at);
    change.drop_comments(class::RELATION, oid, None);
    if index.id == ROWS_INDEX {
        // Rows are keyed by it: they need a hidden row id instead, in new storage.
        return change.rewrite(table);
    }
    change.update.new_indexes.retain(|(of, id)| (*of, *id) != (table.oid, index.id));
    change.update.dropped_spans.push(Span::prefix(Key::index_prefix(table.id, index.id)));
    Ok(())
}

pub(super) fn remove_collation(change: &mut CatalogChange, oid: Oid) {
    change.catalog.collations.remove(&oid);
    change.touched.insert(ObjectKey::Collation(oid));
    change.drop_comments(class::COLLATION, oid, None);
}

/// Raises the version of each table that routes or accepts other rows when `partition` comes or goes, so that no
/// writer goes on with its old descriptor.
pub(crate) fn touch_relatives(change: &mut CatalogChange, partition: Oid) {
    let mut all: Vec<Oid> = change.catalog.ancestors(partition).map(|own| own.oid).collect();
    let Some(&parent) = all.first() else { return };
    for root in change.catalog.default_partition(parent).into_iter().chain([partition]) {
        all.extend(change.tree_oids(root));
    }
    for oid in all {
        change.edit_table(oid).into_iter().for_each(|table| change.put_table(table));
    }
}

fn remove_column(change: &mut CatalogChange, oid: Oid, column: ColumnId) -> Result<()> {
    if change.catalog.table(oid).is_none() {
        return Ok(());
    }
    let mut table = change.edit_table(oid)?;
    if let Some(name) = table.column(column).map(|dropped| dropped.name.clone()) {
        rename_merge(&mut table, &name, None);
    }
    table.columns.retain(|c| c.id != column);
    table.statistics.retain(|own| !own.columns.contains(&column));
    change.put_table(table);
    for class in [class::RELATION, class::CONSTRAINT] {
        change.drop_comments(class, oid, Some(i32::from(column.0)));
    }
    grant::drop_acls(change, Securable::Column(oid, column));
    Ok(())
}

fn remove_trigger(change: &mut CatalogChange, relation: Oid, oid: Oid) -> Result<()> {
    if change.catalog.triggers_on(relation).is_empty() {
        return Ok(());
    }
    change.drop_comments(class::TRIGGER, oid, None);
    change.edit_triggers(relation, |all| all.retain(|own| own.oid != oid))
}

/// For a table that is being dropped. Its parents may be gone already.
fn unlink_from_parents(change: &mut CatalogChange, table: Oid) -> Result<()> {
    let Some(own) = change.catalog.table(table).cloned() else { return Ok(()) };
    for parent in &own.inheritance.parents {
        if change.catalog.table(*parent).is_some() {
            change.edit_links(*parent, |links| links.children.retain(|child| *child != table))?;
        }
    }
    Ok(())
}
