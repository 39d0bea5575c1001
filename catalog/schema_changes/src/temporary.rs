//! Changes of temporary objects, and the rules that keep shared objects from depending on them.

use crate::dependency::Object;
use crate::table::{self, inheritance};
use crate::{CatalogChange, DropBehavior, removal};
use catalog::conflict::RESOLUTION;
use catalog::definitions::Place;
use catalog::snapshot::session_layer;
use catalog::temporary::{TEMPORARY_SCHEMA, is_temporary};
use catalog::{
    Catalog, Dependency, ObjectKey, Oid, Result, SchemaDescriptor, TableDescriptor, ViewDescriptor,
    options, placement, usage,
};
use core_domain::TableId;
use datum::ColumnType;
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::schema::OnCommit;

/// Drops the tables with ON COMMIT DROP. Empties those with ON COMMIT DELETE ROWS if `is_written` holds for one.
///
/// # Errors
/// 0A000 if a table that keeps its rows refers to one that does not.
pub fn run_on_commit(
    change: &mut CatalogChange,
    is_written: impl Fn(TableId) -> bool,
) -> Result<()> {
    removal::drop_relations(
        change,
        &session_layer::tables_with(&change.catalog, OnCommit::Drop),
        DropBehavior::Cascade,
    )?;
    let mut emptied = session_layer::tables_with(&change.catalog, OnCommit::DeleteRows);
    // Each partition has its own ON COMMIT.
    emptied.retain(|oid| change.catalog.table(*oid).is_some_and(|own| !own.is_partitioned()));
    let mut keys = emptied.iter().flat_map(|oid| change.catalog.referenced_by(*oid));
    let is_referenced = keys.any(|(holder, _, key)| {
        !key.not_enforced && !holder.is_partitioned() && !emptied.contains(&holder.oid)
    });
    drop(keys);
    let mut tables = emptied.iter().filter_map(|oid| change.catalog.table(*oid));
    if !is_referenced && !tables.any(|table| is_written(table.id)) {
        return Ok(());
    }
    table::truncate(change, &emptied, false, false).map_err(|mut error| {
        error.message = "unsupported ON COMMIT and foreign key combination".to_owned();
        error.hint = None;
        error
    })
}

/// Drops the temporary triggers and routines whose functions, types or schemas another session has dropped.
fn drop_temporary_orphans(change: &mut CatalogChange) -> Result<()> {
    let catalog = &change.catalog;
    let is_gone = |oid| catalog.routine(oid).is_none() && catalog.type_place(0, oid).is_none();
    let routines = session_layer::temporary_routines(catalog).filter(|own| {
        own.types().filter_map(ColumnType::defined_oid).chain(own.routines_used()).any(is_gone)
            || catalog.schema_name(own.schema).is_none()
    });
    let mut orphans: Vec<_> = routines.map(|own| Object::Routine(own.oid)).collect();
    for relation in session_layer::temporary_relations(catalog) {
        let triggers = catalog
            .triggers_on(relation)
            .iter()
            .filter(|own| own.function.routine().is_some_and(is_gone));
        orphans.extend(triggers.map(|own| Object::Trigger(relation, own.oid)));
    }
    removal::drop_objects(change, &orphans, DropBehavior::Cascade)
}

/// Call it last, before [`finish`](CatalogChange::finish).
///
/// # Errors
/// 42P16 or 0A000 if a changed object would tie the shared catalog to this session.
pub fn check_persistence(change: &CatalogChange) -> Result<()> {
    for key in &change.touched {
        match *key {
            ObjectKey::Table(oid) => {
                let Some(table) = change.catalog.table(oid) else { continue };
                check_table(table)?;
                check_older_merges(change, table)?;
                inheritance::check_inherited_columns(change, table)?;
            }
            ObjectKey::View(oid) => {
                let Some(view) = change.catalog.view(oid) else { continue };
                check_place(oid, view.schema)?;
                check_types(oid, view.columns.iter().map(|column| &column.ty))?;
                if !is_temporary(oid) && uses_temporary(&view.dependencies) {
                    return Err(SqlError::unsupported("a permanent view of temporary relations"));
                }
                check_view_defaults(change, view)?;
            }
            ObjectKey::Sequence(oid) => {
                let Some(sequence) = change.catalog.sequence(oid) else { continue };
                check_place(oid, sequence.schema)?;
                sequence.owned_by.map_or(Ok(()), |(table, _)| check_place(oid, table))?;
            }
            ObjectKey::Routine(oid) => {
                let Some(routine) = change.catalog.routine(oid) else { continue };
                if is_temporary(oid) != routine.belongs_to_session() {
                    check_place(oid, routine.schema)?;
                }
                if is_temporary(oid) && !is_temporary(routine.schema) && routine.is_syntax() {
                    let what = "an operator or a cast for the row type of a temporary relation";
                    return Err(SqlError::unsupported(what));
                }
                check_types(oid, routine.types())?;
            }
            ObjectKey::Type(oid) => change
                .catalog
                .defined_type(oid)
                .map_or(Ok(()), |ty| check_types(oid, ty.parts()))?,
            _ => {}
        }
        if change.catalog.layer.is_some()
            && !key.is_temporary()
            && named_by(change, *key).into_iter().any(is_temporary)
        {
            return Err(SqlError::unsupported(
                "a temporary function or relation in the definition of a permanent object",
            ));
        }
        if change.is_local && !key.is_temporary() {
            return Err(SqlError::unsupported(
                "changing temporary and permanent objects in this statement",
            ));
        }
    }
    Ok(())
}

/// The shared `catalog` with the temporary objects of `other`. Another session may have dropped or reshaped a type
/// since: the relations that used it are left out, and their names returned.
///
/// # Errors
/// XX001 if `other` is not consistent.
pub fn with_temporary_of(
    catalog: &Catalog,
    other: &Catalog,
) -> Result<(Arc<Catalog>, Vec<String>)> {
    let mut merged = catalog.clone();
    let Some(schema) = other.schema(TEMPORARY_SCHEMA) else {
        return Ok((Arc::new(merged), Vec::new()));
    };
    let broken = session_layer::adopt_temporary(&mut merged, other);
    let names = broken.iter().filter_map(|oid| merged.relation_by_oid(*oid));
    let names = names.map(|relation| relation.name().to_owned()).collect();
    let SchemaDescriptor { database, owner, .. } = **schema;
    let mut change = CatalogChange::new(&merged, database, owner, &[]);
    change.keep_in_session(None);
    removal::drop_relations(&mut change, &broken, DropBehavior::Cascade)?;
    drop_temporary_orphans(&mut change)?;
    Ok((change.finish().catalog, names))
}

/// The routines that an object calls, and the relations that its triggers, policies or body name.
fn named_by(change: &CatalogChange, key: ObjectKey) -> Vec<Oid> {
    let (ObjectKey::Table(oid)
    | ObjectKey::View(oid)
    | ObjectKey::Type(oid)
    | ObjectKey::Routine(oid)) = key
    else {
        return Vec::new();
    };
    let (catalog, mut named, mut texts) = (&change.catalog, Vec::new(), Vec::new());
    texts.extend(catalog.view(oid).into_iter().flat_map(|own| own.definitions()));
    texts.extend(catalog.defined_type(oid).into_iter().flat_map(|own| own.definitions()));
    if let Some(table) = catalog.table(oid) {
        texts.extend(table.definitions());
        let read = table.row_security.policies.iter().flat_map(|own| own.dependencies());
        named.extend(read.map(|used| used.relation));
    }
    if let Some(routine) = catalog.routine(oid) {
        texts.extend(routine.definitions());
        let read = routine.standard_body.iter().flat_map(|body| &body.dependencies);
        named.extend(read.map(|used| used.relation).chain(routine.routines_used()));
    }
    for trigger in catalog.triggers_on(oid) {
        named.extend(trigger.function.routine());
        named.extend(trigger.constraint.and_then(|own| own.referenced_table));
    }
    for (_, text) in texts {
        named.extend(usage::routines_called(catalog, change.database, text, None));
    }
    named
}

/// A node of the previous release may merge any provisional write, and would refuse these.
fn check_older_merges(change: &CatalogChange, table: &TableDescriptor) -> Result<()> {
    let is_plain = table.triggers.is_empty()
        && !table.row_security.enabled
        && !table.is_partitioned()
        && table.parent().is_none();
    if is_plain || table.options.iter().all(|(name, _)| name != RESOLUTION) {
        return Ok(());
    }
    change.require_upgraded(
        "tables with both conflict_resolution and triggers, row-level security or partitioning",
    )
}

fn check_table(table: &TableDescriptor) -> Result<()> {
    let is_own = is_temporary(table.oid);
    check_place(table.oid, table.schema)?;
    check_types(table.oid, table.types())?;
    options::check_combinations(table)?;
    if table.foreign_keys().any(|(_, key)| is_temporary(key.referenced_table) != is_own) {
        let kind = if is_own { "temporary" } else { "permanent" };
        return Err(SqlError::new(
            sqlstate::INVALID_TABLE_DEFINITION,
            format!("constraints on {kind} tables may reference only {kind} tables"),
        ));
    }
    if table.materialized.as_ref().is_some_and(|view| is_own || uses_temporary(&view.dependencies))
    {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "materialized views must not use temporary tables or views",
        ));
    }
    if is_own && table.options.iter().any(|(name, _)| name == RESOLUTION) {
        return Err(SqlError::unsupported("conflict_resolution on a temporary table"));
    }
    if is_own && table.options.iter().any(|(name, _)| placement::is_placement(name)) {
        return Err(SqlError::unsupported("a placement rule on a temporary table"));
    }
    if !is_own
        && table
            .columns
            .iter()
            .flat_map(|column| &column.default_sequences)
            .any(|oid| is_temporary(*oid))
    {
        return Err(SqlError::unsupported(
            "a temporary sequence in the default of a permanent table",
        ));
    }
    Ok(())
}

fn check_view_defaults(change: &CatalogChange, view: &ViewDescriptor) -> Result<()> {
    let defaults =
        view.definitions().into_iter().filter(|(place, _)| matches!(place, Place::Default(_)));
    let mut used = defaults.flat_map(|(_, text)| {
        usage::objects_used(&change.catalog, change.database, text, change.call_finder)
    });
    match !is_temporary(view.oid) && used.any(is_temporary) {
        true => Err(SqlError::unsupported("a temporary object in the default of a permanent view")),
        false => Ok(()),
    }
}

/// `container` is the relation's schema or owning table.
fn check_place(relation: Oid, container: Oid) -> Result<()> {
    match is_temporary(relation) == is_temporary(container) {
        true => Ok(()),
        false => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot move objects into or out of temporary schemas",
        )),
    }
}

fn check_types<'a>(user: Oid, mut types: impl Iterator<Item = &'a ColumnType>) -> Result<()> {
    match !is_temporary(user) && types.any(|ty| ty.defined_oid().is_some_and(is_temporary)) {
        true => {
            Err(SqlError::unsupported("the row type of a temporary relation in a permanent object"))
        }
        false => Ok(()),
    }
}

fn uses_temporary(dependencies: &[Dependency]) -> bool {
    dependencies.iter().any(|used| is_temporary(used.relation))
}
