//! Keeps the meaning of stored SQL text through schema changes: renames, added and dropped columns, and new overloads.

use crate::{CatalogChange, routine};
use catalog::definitions::{Context, Definition};
use catalog::extension::Extension;
use catalog::snapshot::references::{self, Holders};
use catalog::snapshot::session_layer;
use catalog::types::{TypeDescriptor, TypeKind};
use catalog::{BoundSql, Catalog, ObjectKey, Oid, Result, difference};
use datum::ColumnType;
use sql_error::SqlError;
use std::collections::{BTreeSet, HashMap, HashSet};
use std::sync::Arc;

/// `respell` gets each definition that the change may affect as it was in `before`, the catalog that this change
/// started from, then as it is now, and the catalog as it is now. It returns the text that keeps the definition's
/// meaning, unless the present text does. `renames` says whether the change renames or moves something.
///
/// # Errors
/// 0A000 if a definition no longer `binds`.
pub fn respell_definitions(
    change: &mut CatalogChange,
    before: &Catalog,
    renames: bool,
    respell: impl Fn([Definition<'_>; 2], &Catalog) -> Option<BoundSql>,
    binds: impl Fn(Definition<'_>, &Catalog) -> bool,
) -> Result<()> {
    let keys: Vec<ObjectKey> = difference::changed_objects(before, &change.catalog).collect();
    let reached =
        references::containing(&change.catalog, keys.iter().filter_map(|key| key.holder()));
    let changed = match renames {
        false => Some(changed_names(before, &change.catalog, &reached, change.database)),
        // Temporary objects catch up with any number of changes at once.
        true if change.is_local => None,
        true => renamed_names(before, &change.catalog, &reached),
    };
    if changed.as_ref().is_some_and(HashSet::is_empty) {
        return Ok(());
    }
    let holders = exposed_holders(change, before, &keys, &reached);
    change.link_types()?;
    let after = change.catalog.clone();
    let present = references::holders(&after, holders.clone()).definitions().into_iter();
    let present: HashMap<_, _> = present.map(|(oid, place, own)| ((oid, place), own)).collect();
    let mut sound = HashSet::new();
    for (oid, place, old) in references::holders(before, holders.clone()).definitions() {
        let Some(&new) = present.get(&(oid, place)) else { continue };
        // A definition that the statement itself has replaced is left alone.
        let is_affected = |names| (renames || old.sql == new.sql) && may_name(old, names);
        if !changed.as_ref().is_none_or(is_affected) || !binds(old, before) {
            continue;
        }
        sound.insert((oid, place));
        let Some(sql) = respell([old, new], &after) else { continue };
        if after.routine(oid).is_some() {
            routine::alter_routine(change, oid, |own| {
                own.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql))
            })?;
        } else if after.table(oid).is_some() {
            let mut table = change.edit_table(oid)?;
            table.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql));
            change.put_table(table);
        } else if after.view(oid).is_some() {
            let mut view = change.edit_view(oid)?;
            view.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql));
            change.put_view(view);
        } else {
            let mut ty = change.edit_type(oid)?;
            ty.definition_mut(place).into_iter().for_each(|text| text.clone_from(&sql));
            change.put_type(ty);
        }
    }
    let mut all = references::holders(&change.catalog, holders).definitions().into_iter();
    match all.find(|(oid, place, text)| {
        sound.contains(&(*oid, *place)) && !binds(*text, &change.catalog)
    }) {
        Some((oid, ..)) => {
            let name =
                change.catalog.type_place(change.database, oid).map_or("", |place| place.name);
            let name = change.catalog.routine(oid).map_or(name, |routine| &routine.name);
            Err(SqlError::unsupported(format_args!(
                "this change, which would break the definition of \"{name}\","
            )))
        }
        None => Ok(()),
    }
}

/// The holders of the definitions that a change of the objects `keys` can affect. `reached` has those objects, and
/// all that contain their types. A definition meets one of these by belonging to it, or by naming it.
fn exposed_holders(
    change: &CatalogChange,
    before: &Catalog,
    keys: &[ObjectKey],
    reached: &Holders<'_>,
) -> BTreeSet<Oid> {
    if change.is_local {
        let routines = session_layer::temporary_routines(&change.catalog).map(|own| own.oid);
        return session_layer::temporary_relations(&change.catalog).chain(routines).collect();
    }
    let mut oids = Vec::from_iter(reached.oids.iter().copied());
    for key in keys {
        match key {
            ObjectKey::Schema(_)
            | ObjectKey::Collation(_)
            | ObjectKey::TextSearch(_)
            | ObjectKey::Extension(_) => {
                return references::all_holders(before, change.database).oids;
            }
            ObjectKey::Sequence(oid) => oids.push(*oid),
            _ => {}
        }
    }
    let mut names: HashSet<&str> = HashSet::new();
    for (catalog, &oid) in oids.iter().flat_map(|oid| [(before, oid), (&change.catalog, oid)]) {
        names.extend(catalog.type_place(change.database, oid).map(|place| place.name));
        names.extend(catalog.routine(oid).map(|own| &*own.name));
        names.extend(catalog.sequence(oid).map(|own| &*own.name));
        let indexes = catalog.table(oid).into_iter().flat_map(|own| &own.indexes);
        names.extend(indexes.map(|own| &*own.name));
    }
    &references::mentioning(before, change.database, names).oids | &reached.oids
}

/// The old and the new name of the column, table, view or routine that a statement has renamed. `None` if it has renamed or
/// moved something else, which a definition may depend on without naming it.
fn renamed_names(
    before: &Catalog,
    after: &Catalog,
    reached: &Holders<'_>,
) -> Option<HashSet<String>> {
    let mut names = HashSet::new();
    let mut compare = |old: &str, new: &str| {
        if old != new {
            names.extend([old.to_owned(), new.to_owned()]);
        }
    };
    let mut renamed_rows = Vec::new();
    let tables = reached.tables().map(|own| own.oid);
    for oid in tables.chain(reached.views().map(|own| own.oid)) {
        let Some((old, new)) = before.relation_by_oid(oid).zip(after.relation_by_oid(oid)) else {
            continue;
        };
        compare(old.name(), new.name());
        renamed_rows.extend((old.name() != new.name()).then_some(oid));
        old.columns().iter().zip(new.columns()).for_each(|(old, new)| compare(old.1, new.1));
    }
    for new in reached.routines() {
        before.routine(new.oid).into_iter().for_each(|old| compare(&old.name, &new.name));
    }
    // The mark of an overload depends on the names of its types.
    let is_renamed =
        |ty: &ColumnType| ty.defined_oid().is_some_and(|oid| renamed_rows.contains(&oid));
    let takers = reached.routines().filter(|own| own.types().any(is_renamed));
    names.extend(takers.map(|own| own.name.clone()));
    (!names.is_empty()).then_some(names)
}

/// The names through which a definition can meet a change other than a rename: those of the rows that have gained or lost
/// a column, of the relations and routines that have such rows, and of the routines that have a new overload.
fn changed_names(
    before: &Catalog,
    after: &Catalog,
    reached: &Holders<'_>,
    database: Oid,
) -> HashSet<String> {
    let tables = reached.tables().filter(|new| {
        before.table(new.oid).filter(|old| !Arc::ptr_eq(old, new)).is_some_and(|old| {
            // ON CONFLICT may name a constraint.
            let mut constraints = old.constraints.iter();
            !old.columns.iter().map(|own| own.id).eq(new.columns.iter().map(|own| own.id))
                || constraints.any(|was| {
                    new.constraints.iter().any(|own| own.oid == was.oid && own.name != was.name)
                })
        })
    });
    let views = reached.views().filter(|new| {
        before.view(new.oid).is_some_and(|old| old.columns.len() != new.columns.len())
    });
    let types = reached
        .types()
        .filter(|new| before.defined_type(new.oid).is_some_and(|old| width(old) != width(new)));
    let rows = tables.map(|own| (own.oid, &own.name));
    let rows = rows.chain(views.map(|own| (own.oid, &own.name)));
    let rows: HashMap<Oid, &String> = rows.chain(types.map(|own| (own.oid, &own.name))).collect();
    let is_changed = |ty: &ColumnType| ty.defined_oid().is_some_and(|oid| rows.contains_key(&oid));
    let mut names: HashSet<String> = rows.values().map(|name| (*name).clone()).collect();
    if !rows.is_empty() {
        let holders = reached.tables();
        let holders = holders.filter(|table| table.columns.iter().any(|own| is_changed(&own.ty)));
        names.extend(holders.map(|table| table.name.clone()));
    }
    let routines = reached.routines().filter(|new| {
        let is_overload = || {
            let schema = after.schema_name(new.schema);
            after.resolve_routines(database, &[], schema, &new.name).len() > 1
                || Extension::with_function(&new.name).is_some()
                || after.is_range_constructor(new.schema, &new.name)
        };
        let is_new = before.routine(new.oid).is_none_or(|old| old.parameters != new.parameters);
        is_new && is_overload() || new.types().any(is_changed)
    });
    names.extend(routines.map(|own| own.name.clone()));
    names
}

/// The number of fields of a composite type.
fn width(ty: &TypeDescriptor) -> usize {
    match &ty.kind {
        TypeKind::Composite(fields) => fields.len(),
        _ => 0,
    }
}

/// Whether the text, or the parameter or column that it belongs to, may have one of `names`.
fn may_name(definition: Definition<'_>, names: &HashSet<String>) -> bool {
    let is_word = |c: char| c.is_ascii_alphanumeric() || c == '_';
    let has = |name: &String| {
        let mut words = definition.sql.split(|c| !is_word(c));
        !name.chars().all(is_word) || words.any(|word| word.eq_ignore_ascii_case(name))
    };
    match definition.context {
        Context::Body(routine) if names.contains(&routine.name) => true,
        Context::Default(ty) if ty.ty.composite().is_some() => true,
        _ => names.iter().any(has),
    }
}
