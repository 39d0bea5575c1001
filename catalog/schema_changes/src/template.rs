//! CREATE DATABASE ... TEMPLATE of a database with contents: a restore whose source is the catalog itself.

use crate::restore::{self, Restored, Selection, Source};
use crate::{CatalogChange, grant, namespace};
use catalog::builtin::class;
use catalog::snapshot::acls::is_initial_schema;
use catalog::usage::CallFinder;
use catalog::{Catalog, Oid, Result, Securable};
use core_domain::TableId;
use core_domain::planted::{PlantedBug, is_planted};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What remains to be copied before the change commits.
pub struct DatabaseCopy {
    /// For the storage id that each new table got first, that of its original.
    pub originals: BTreeMap<TableId, TableId>,
    pub restored: Restored,
}

/// Whether a database differs from a new one in anything that a copy would get.
pub fn has_contents(catalog: &Catalog, database: Oid) -> bool {
    let schemas = Vec::from_iter(catalog.schemas_of(database));
    let [public] = schemas[..] else { return true };
    !is_initial_schema(public)
        || public.name != "public"
        || catalog.acls.get(&Securable::Schema(public.oid)).is_some()
        || catalog.relations_in(public.oid).next().is_some()
        || catalog.types_of(database).next().is_some()
        || catalog.routines_of(database).next().is_some()
        || catalog.search_objects_of(database).next().is_some()
        || catalog.collations_of(database).next().is_some()
        || catalog.extensions_of(database).next().is_some()
        || !catalog.publications_of(database).is_empty()
        || catalog.default_acls().any(|own| own.database == database)
}

/// The objects keep their owners and privileges. As in PostgreSQL, the settings, privileges and comment of the
/// database itself are not copied. With `past`, the template is copied as that catalog has it.
///
/// # Errors
/// 42P04 if the name is taken.
pub fn copy_database(
    change: &mut CatalogChange,
    (template, past): (Oid, Option<&Arc<Catalog>>),
    (name, owner): (&str, Oid),
    finder: CallFinder,
) -> Result<DatabaseCopy> {
    namespace::expect_free_database(change, name)?;
    let catalog =
        past.cloned().unwrap_or_else(|| Arc::new(change.catalog.clone()).without_temporary());
    let original = catalog.database(template);
    let original = original.ok_or_else(|| SqlError::no_database(&template.to_string()))?;
    let selection =
        Selection::Database { name: original.name.clone(), new_name: Some(name.to_owned()) };
    let mut source = Source::new(&catalog, &selection, &[], true, finder)?;
    source.is_backup = is_planted(PlantedBug::ClonedRowsNeverExpire);
    let reservation = restore::reserve(change, &source)?;
    let row_id_min = catalog.tables_of(template).map(|table| table.row_id_min).max();
    let restored = restore::restore(change, &source, &reservation, row_id_min.unwrap_or(0), true)?;
    let database = restored.database;
    let settings = catalog.settings().filter(|(scope, _)| scope.0 == template);
    for ((_, role), list) in settings {
        list.iter()
            .for_each(|(name, _)| namespace::set_setting(change, database, *role, name, None));
    }
    change.drop_comments(class::DATABASE, database, None);
    grant::set_acl(change, Securable::Database(database), None);
    namespace::alter_database(change, database, |own| own.owner = owner)?;
    if owner != original.owner && catalog.routines_of(template).next().is_some() {
        pause_expiry_of_others(change, &restored.tables, owner)?;
    }
    change.update.new_groups.extend(reservation.groups());
    let originals = source.storage(&reservation).into_iter().map(|(old, new)| (new, old));
    Ok(DatabaseCopy { originals: originals.collect(), restored })
}

/// The copy's `owner` can replace the functions in `public`, which expiry would call as each table's owner. A superuser's job
/// lends them no privileges.
fn pause_expiry_of_others(change: &mut CatalogChange, tables: &[Oid], owner: Oid) -> Result<()> {
    for oid in tables {
        let mut table = change.edit_table(*oid)?;
        let is_superuser = |role| change.catalog.role(role).is_some_and(|own| own.superuser);
        if table.expires_rows()
            && table.owner != owner
            && !is_superuser(owner)
            && !is_superuser(table.owner)
        {
            table.pause_expiry();
            let message = format!(
                "the copy of table \"{}\" keeps its expired rows until its owner resets the option ttl_pause",
                table.name
            );
            change.notices_push(sqlstate::WARNING, message, None);
            change.put_table(table);
        }
    }
    Ok(())
}
