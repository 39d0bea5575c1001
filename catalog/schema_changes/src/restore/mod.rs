//! RESTORE: takes objects over from the catalog of a backup.
//!
//! ```text
//! reserve   storage ids that no table has had; the job writes the rows there, where nothing can see them
//! restore   adds the descriptors, which makes the rows visible
//! ```
//!
//! A cluster keeps its OIDs. A database or a table is copied under new ones (`copy.rs`), since its original may still exist.
//!
//! ```text
//! collations.rs, types.rs, routines.rs, sequences.rs   what the copies need
//! constraints.rs, dependents.rs                        what ties them to other objects, and what CASCADE brings back
//! counterparts.rs, identifiers.rs                      which object here stands for one of the backup
//! ```

mod collations;
pub mod constraints;
mod copy;
mod counterparts;
mod dependents;
mod identifiers;
mod routines;
mod sequences;
mod text_search;
mod types;

pub use identifiers::{Conversion, Identifiers};
pub use sequences::NumberedColumn;

use crate::dependency::Object;
use crate::table::index_state;
use crate::{CatalogChange, namespace, role};
use catalog::builtin::BOOTSTRAP_ROLE;
use catalog::database::LargeObjects;
use catalog::large_objects::Storage;
use catalog::usage::CallFinder;
use catalog::{
    Catalog, DatabaseDescriptor, FIRST_NORMAL_OID, Oid, Relation, Result, TableDescriptor,
    persistence, publishing,
};
use copy::Copier;
use core_domain::{Key, Span, TableId};
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a RESTORE statement names.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Selection {
    Cluster,
    Database {
        name: String,
        new_name: Option<String>,
    },
    /// They go into the database of the change. Only a single table can have a new name.
    Tables {
        names: Vec<TableName>,
        new_name: Option<TableName>,
        /// With all that depends on them. The names may then also be those of views and sequences.
        #[serde(default, skip_serializing_if = "std::ops::Not::not")]
        cascade: bool,
    },
    /// Its objects, and all that depends on them, go into the database of the change.
    Schema {
        database: String,
        name: String,
    },
}

/// What remains to be done with data before the change commits.
#[derive(Default)]
pub struct Restored {
    /// The database that has got the objects. Zero for a cluster.
    pub database: Oid,
    pub tables: Vec<Oid>,
    /// The OID in the backup and the OID here of each sequence that was copied.
    pub sequences: Vec<(Oid, Oid)>,
    /// The same for the existing sequences that take the place of others.
    pub substituted_sequences: Vec<(Oid, Oid)>,
    /// The columns whose numbers their sequences skip.
    pub numbered: Vec<NumberedColumn>,
    /// The columns that must not move their sequences, and only cause a warning.
    pub numbered_without_advance: Vec<NumberedColumn>,
    /// A table is restored with `AS`.
    pub has_new_name: bool,
    pub conversions: Vec<Conversion>,
    pub identifiers: Identifiers,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TableName {
    pub database: String,
    pub schema: Option<String>,
    pub name: String,
}

/// A block of table numbers, which the selected tables get in the order of their OIDs.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Reservation {
    first: u32,
    count: u32,
    /// The table group for each one in the backup.
    groups: BTreeMap<u32, u32>,
}

/// A selection, looked up in the catalog of a backup.
pub struct Source<'a> {
    catalog: &'a Catalog,
    selection: &'a Selection,
    databases: Vec<&'a Arc<DatabaseDescriptor>>,
    /// In the order of their OIDs.
    tables: Vec<&'a Arc<TableDescriptor>>,
    /// The relations or the schema that the statement names.
    named: Vec<Object>,
    /// Those, and all that depends on them.
    dependents: Vec<Object>,
    /// The backup is of the cluster that restores it.
    is_same_cluster: bool,
    /// False for a template database.
    pub(super) is_backup: bool,
}

impl Selection {
    /// Whether dependent objects are restored too.
    pub fn cascades(&self) -> bool {
        matches!(self, Self::Schema { .. } | Self::Tables { cascade: true, .. })
    }
}

impl<'a> Source<'a> {
    /// # Errors
    /// 3D000, 3F000, 42P01 or 42809 for a name that the backup lacks.
    pub fn new(
        catalog: &'a Catalog,
        selection: &'a Selection,
        search_path: &[String],
        is_same_cluster: bool,
        finder: CallFinder,
    ) -> Result<Self> {
        let database = |name: &str| {
            let missing = || {
                SqlError::new(
                    sqlstate::INVALID_CATALOG_NAME,
                    format!("database \"{name}\" does not exist in the backup at that time"),
                )
            };
            catalog.database_named(name).ok_or_else(missing)
        };
        let (mut databases, mut tables, mut named) = (Vec::new(), Vec::new(), Vec::new());
        match selection {
            Selection::Cluster => {
                (databases, tables) = (catalog.databases().collect(), catalog.tables().collect())
            }
            Selection::Database { name, .. } => {
                databases.push(database(name)?);
                tables.extend(catalog.tables_of(databases[0].oid));
            }
            Selection::Tables { names, cascade, .. } => {
                for TableName { database: within, schema, name } in names {
                    let within = database(within)?;
                    let found = catalog.resolve(within.oid, search_path, schema.as_deref(), name);
                    let oid = selected(found, name, *cascade)?;
                    tables.extend(catalog.partition_tree(oid));
                    named.push(Object::Relation(oid));
                    databases.push(within);
                }
            }
            Selection::Schema { database: within, name } => {
                databases.push(database(within)?);
                let schema = catalog.schema_named(databases[0].oid, name).ok_or_else(|| {
                    let message =
                        format!("schema \"{name}\" does not exist in the backup at that time");
                    SqlError::new(sqlstate::INVALID_SCHEMA_NAME, message)
                })?;
                named.push(Object::Schema(schema.oid));
            }
        }
        let roots = databases.iter().map(|database| database.oid).zip(named.iter().copied());
        let dependents = dependents::closure(catalog, roots, finder);
        for object in dependents.iter().filter(|_| selection.cascades()) {
            if let Object::Relation(oid) = object {
                tables.extend(catalog.table(*oid));
            }
        }
        if !named.is_empty() {
            tables.sort_by_key(|table| table.oid);
            tables.dedup_by_key(|table| table.oid);
        }
        Ok(Self {
            catalog,
            selection,
            databases,
            tables,
            named,
            dependents,
            is_same_cluster,
            is_backup: true,
        })
    }

    /// Where the rows of each selected table go, and the large objects of each database, by their storage id in the backup.
    pub fn storage(&self, reservation: &Reservation) -> BTreeMap<TableId, TableId> {
        // A reservation of format 8 has no numbers for large objects.
        let numbered = self.stored().zip(reservation.first..reservation.first + reservation.count);
        numbered
            .map(|(id, number)| (id, TableId::new(reservation.groups[&id.group], number)))
            .collect()
    }

    fn stored(&self) -> impl Iterator<Item = TableId> {
        let is_whole = matches!(self.selection, Selection::Cluster | Selection::Database { .. });
        let databases = self.databases.iter().filter(move |_| is_whole);
        self.tables.iter().map(|table| table.id).chain(databases.map(|own| Storage::of(own).0))
    }
}

impl Reservation {
    pub fn groups(&self) -> impl Iterator<Item = u32> {
        self.groups.values().copied()
    }

    /// All that the restore may have written, and nothing else.
    pub fn spans(&self) -> impl Iterator<Item = Span> {
        let start = |group, number| Key::table_prefix(TableId::new(group, number));
        self.groups().filter(|_| self.count > 0).map(move |group| {
            Span::new(start(group, self.first), start(group, self.first + self.count))
        })
    }
}

/// # Errors
/// 3D000 if the database of the change is gone.
pub fn reserve(change: &mut CatalogChange, source: &Source<'_>) -> Result<Reservation> {
    if *source.selection == Selection::Cluster {
        // Nodes give up their leased OIDs when the counter moves. The backup's objects may have those.
        change.catalog.next_oid = (change.catalog.next_oid + 1).max(source.catalog.next_oid);
    }
    let mut groups = BTreeMap::new();
    for database in &source.databases {
        let existing = match source.selection {
            Selection::Cluster => change.catalog.database(database.oid),
            Selection::Database { .. } => None,
            Selection::Tables { .. } | Selection::Schema { .. } => Some(own_database(change)?),
        };
        let group = existing.map(|existing| existing.group);
        groups.insert(database.group, group.unwrap_or_else(|| change.allocate_oid()));
    }
    let (first, count) = (change.catalog.next_oid, source.stored().count() as u32);
    change.skip_oids(count);
    Ok(Reservation { first, count, groups })
}

/// Hidden row ids in the backup are below `next_row_id`.
///
/// # Errors
/// 42P04 or 42P07 for a name that exists, 55000 for a cluster that is not empty.
pub fn restore(
    change: &mut CatalogChange,
    source: &Source<'_>,
    reservation: &Reservation,
    next_row_id: i64,
    are_privileges_enforced: bool,
) -> Result<Restored> {
    let storage = source.storage(reservation);
    let placed = |table: &&Arc<TableDescriptor>| TableDescriptor {
        id: storage[&table.id],
        row_id_min: next_row_id,
        ..TableDescriptor::clone(table)
    };
    let mut tables: Vec<TableDescriptor> = source.tables.iter().map(placed).collect();
    // The restore may be meant to bring back rows that have expired.
    for table in tables.iter_mut().filter(|table| source.is_backup && table.expires_rows()) {
        table.pause_expiry();
        change.notices_push(sqlstate::WARNING, format!("the restored table \"{}\" keeps its expired rows until you reset its option ttl_pause", table.name), None);
    }
    let mut restored = match source.selection {
        Selection::Cluster => restore_cluster(change, source, reservation, tables),
        Selection::Database { name, new_name } => {
            let old = source.databases[0];
            let name = new_name.as_ref().unwrap_or(name).clone();
            let database = DatabaseDescriptor {
                name,
                group: reservation.groups[&old.group],
                large_objects: placed_large_objects(old, &storage),
                ..DatabaseDescriptor::clone(old)
            };
            Copier::new(change, source, are_privileges_enforced).database(database, tables)
        }
        Selection::Tables { .. } | Selection::Schema { .. } => {
            tables.iter().try_for_each(|own| {
                crate::function_results::check_copy(change, source.catalog, own)
            })?;
            Copier::new(change, source, are_privileges_enforced).tables(source, tables)
        }
    }?;
    change.link_types()?;
    for id in source.tables.iter().map(|table| storage[&table.id]) {
        index_state::leave_out_invalid_indexes(change, id)?;
        match change.catalog.table_by_storage(id) {
            Some(table) => restored.tables.push(table.oid),
            // A materialized view that exists, or is left out.
            None => change.update.dropped_spans.push(Span::prefix(Key::table_prefix(id))),
        }
    }
    for table in restored.tables.iter().filter(|_| *source.selection != Selection::Cluster) {
        restored.conversions.extend(identifiers::convert_table(
            change,
            *table,
            &mut restored.identifiers,
        )?);
    }
    restored.tables.iter().for_each(|table| warn_of_unsent_rows(change, *table));
    Ok(restored)
}

fn placed_large_objects(
    old: &DatabaseDescriptor,
    storage: &BTreeMap<TableId, TableId>,
) -> LargeObjects {
    let storage = storage.get(&Storage::of(old).0).map(|id| id.number);
    LargeObjects { storage, ..old.large_objects }
}

/// A table can be restored into a publication of all tables, or of its schema.
fn warn_of_unsent_rows(change: &mut CatalogChange, table: Oid) {
    let catalog = &change.catalog;
    let Some(table) = catalog.table(table) else { return };
    let has_slots = catalog.database(table.database).is_some_and(|own| own.change_log.is_some());
    if has_slots && publishing::routes(catalog, table).next().is_some() {
        let message = format!(
            "change feeds do not send the rows of the restored table \"{}\": their consumers must copy it again",
            table.name
        );
        change.notices_push(sqlstate::WARNING, message, None);
    }
}

fn restore_cluster(
    change: &mut CatalogChange,
    source: &Source<'_>,
    reservation: &Reservation,
    tables: Vec<TableDescriptor>,
) -> Result<Restored> {
    if let Some(object) = first_user_object(&change.catalog) {
        let error = SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "RESTORE CLUSTER needs an empty cluster",
        )
        .with_detail(format!("This one has {object}."));
        return Err(
            error.with_hint("RESTORE DATABASE and RESTORE TABLE add to a cluster that is in use.")
        );
    }
    let before = std::mem::replace(&mut change.catalog, source.catalog.clone());
    (change.catalog.version, change.catalog.next_oid) = (before.version, before.next_oid);
    change.catalog.is_read_only = before.is_read_only;
    // Their slots are lost: no log has the restored rows.
    let logs = before.databases().filter_map(|database| database.change_log);
    change.update.dropped_spans.extend(logs.map(|log| Span::prefix(Key::table_prefix(log))));
    let storage = source.storage(reservation);
    for database in &source.databases {
        namespace::alter_database(change, database.oid, |database| {
            database.large_objects = placed_large_objects(database, &storage);
            (database.group, database.change_log) = (reservation.groups[&database.group], None);
        })?;
    }
    tables.into_iter().for_each(|table| change.put_table(table));
    // The operator has just logged in with it, and may not know the old one.
    if let Some(password) = before.role(BOOTSTRAP_ROLE).and_then(|role| role.password.clone()) {
        role::alter_role(change, BOOTSTRAP_ROLE, |role| role.password = Some(password))?;
    }
    change
        .touched
        .extend(persistence::objects(&before).chain(persistence::objects(&change.catalog)));
    let sequences = change.catalog.sequences().map(|own| (own.oid, own.oid)).collect();
    Ok(Restored { sequences, ..Restored::default() })
}

fn own_database(change: &CatalogChange) -> Result<&Arc<DatabaseDescriptor>> {
    change.catalog.database(change.database).ok_or_else(|| {
        SqlError::new(sqlstate::INVALID_CATALOG_NAME, "the database to restore into was dropped")
    })
}

/// The relation that RESTORE TABLE means by a name. Only with CASCADE may it be a view or a sequence.
fn selected(found: Option<Relation<'_>>, name: &str, cascade: bool) -> Result<Oid> {
    let no_table = || {
        SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("\"{name}\" is not a table in the backup"),
        )
    };
    match found {
        Some(Relation::Table(table)) if table.materialized.is_none() => Ok(table.oid),
        Some(Relation::Index(..) | Relation::Virtual(_)) => Err(no_table()),
        Some(other) if cascade => Ok(other.oid()),
        Some(_) => Err(no_table().with_hint("Add CASCADE to restore a view or a sequence.")),
        None => {
            let message = format!("table \"{name}\" does not exist in the backup at that time");
            Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message))
        }
    }
}

fn first_user_object(catalog: &Catalog) -> Option<String> {
    let databases = catalog.databases().map(|database| ("database", database.oid, &database.name));
    let roles = catalog.roles().map(|role| ("role", role.oid, &role.name));
    let schemas = catalog.schemas().map(|schema| ("schema", schema.oid, &schema.name));
    let tables = catalog.tables().map(|table| ("table", table.oid, &table.name));
    let views = catalog.views().map(|view| ("view", view.oid, &view.name));
    let sequences = catalog.sequences().map(|sequence| ("sequence", sequence.oid, &sequence.name));
    let types = catalog.types().map(|ty| ("type", ty.oid, &ty.name));
    let extensions = catalog.extensions.values().map(|own| ("extension", own.oid, &own.name));
    let all = databases.chain(roles).chain(schemas).chain(tables).chain(views).chain(sequences);
    let collations = catalog.collations.values().map(|own| ("collation", own.oid, &own.name));
    let searching = catalog.databases().flat_map(|own| catalog.search_objects_of(own.oid));
    let all = all.chain(searching.map(|own| (own.kind.class().word(), own.oid, &own.name)));
    let routines = catalog.all_routines().values().map(|own| (own.kind.word(), own.oid, &own.name));
    let mut all = all.chain(types).chain(routines).chain(extensions).chain(collations);
    all.find(|(_, oid, _)| *oid >= FIRST_NORMAL_OID)
        .map(|(kind, _, name)| format!("{kind} \"{name}\""))
}
