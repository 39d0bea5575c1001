//! CREATE, ALTER and DROP PUBLICATION, REPLICA IDENTITY, and the storage of a database's change log.

use crate::{CatalogChange, namespace};
use catalog::builtin::class;
use catalog::definitions::{Context, Definition};
use catalog::publication::{Action, Listing, Publication, PublishedSchema};
use catalog::{BoundSql, Catalog, ColumnId, Oid, Result, TableDescriptor, temporary, usage};
use core_domain::{Key, Span};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;
use syntax::schema::{ListEdit, ReplicaIdentity};

/// Existing publications are named by their OIDs.
#[derive(Clone, Debug)]
pub enum PublicationChange {
    Create {
        name: String,
        has_all_tables: bool,
        objects: PublicationObjects,
        options: Vec<(String, String)>,
    },
    Objects(Oid, ListEdit, PublicationObjects),
    Options(Oid, Vec<(String, String)>),
    Rename(Oid, String),
    Owner(Oid, Oid),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop {
        publications: Vec<Oid>,
        missing: Vec<String>,
    },
}

#[derive(Clone, Debug, Default)]
pub struct PublicationObjects {
    /// Each at most once.
    pub tables: Vec<NewListing>,
    pub schemas: BTreeSet<Oid>,
}

#[derive(Clone, Debug)]
pub struct NewListing {
    pub table: Oid,
    pub columns: Vec<String>,
    /// Its stored text, and the columns that it reads.
    pub filter: Option<(BoundSql, Vec<String>)>,
}

impl PublicationChange {
    /// The tables whose descriptors it changes.
    pub fn tables(&self, catalog: &Catalog) -> Vec<Oid> {
        let (emptied, named): (&[Oid], &[NewListing]) = match self {
            Self::Objects(oid, ListEdit::Set, objects) => {
                (std::slice::from_ref(oid), &objects.tables)
            }
            Self::Create { objects, .. } | Self::Objects(_, _, objects) => (&[], &objects.tables),
            Self::Drop { publications, .. } => (publications, &[]),
            Self::Options(..) | Self::Rename(..) | Self::Owner(..) => (&[], &[]),
        };
        emptied
            .iter()
            .flat_map(|oid| listed_tables(catalog, *oid))
            .chain(named.iter().map(|own| own.table))
            .collect()
    }
}

/// # Errors
/// PostgreSQL's.
pub fn change_publication(change: &mut CatalogChange, action: &PublicationChange) -> Result<()> {
    let changed = match action {
        PublicationChange::Create { name, has_all_tables, objects, options } => {
            let empty = Publication {
                oid: change.allocate_oid(),
                name: free_publication_name(change, name)?,
                owner: change.role,
                has_all_tables: *has_all_tables,
                schemas: Vec::new(),
                actions: Action::ALL.into(),
                via_root: false,
                has_generated_columns: false,
                omits_unchanged_values: false,
            };
            add_objects(change, with_options(empty, options)?, objects)?
        }
        PublicationChange::Objects(oid, edit, objects) => {
            edit_objects(change, publication(change, *oid)?, *edit, objects)?
        }
        PublicationChange::Options(oid, options) => {
            with_options(publication(change, *oid)?, options)?
        }
        PublicationChange::Rename(oid, name) => {
            Publication { name: free_publication_name(change, name)?, ..publication(change, *oid)? }
        }
        PublicationChange::Owner(oid, owner) => {
            Publication { owner: *owner, ..publication(change, *oid)? }
        }
        PublicationChange::Drop { publications, missing } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            return publications.iter().try_for_each(|oid| remove_publication(change, *oid));
        }
    };
    if changed.omits_unchanged_values {
        change.require_upgraded("publications without unchanged values")?;
    }
    check_listings(change, &changed)?;
    namespace::alter_database(change, change.database, |database| {
        database.publications.retain(|own| own.oid != changed.oid);
        database.publications.push(changed);
        database.publications.sort_by_key(|own| own.oid);
    })
}

/// # Errors
/// 42704, 42809 or 0A000 for an index that does not tell all rows apart.
pub fn set_replica_identity(
    change: &mut CatalogChange,
    table: Oid,
    identity: &ReplicaIdentity<String>,
) -> Result<()> {
    let mut table = change.edit_table(table)?;
    table.publishing.identity = match identity {
        ReplicaIdentity::Default => ReplicaIdentity::Default,
        ReplicaIdentity::Nothing => ReplicaIdentity::Nothing,
        ReplicaIdentity::Full => ReplicaIdentity::Full,
        ReplicaIdentity::Index(name) => ReplicaIdentity::Index(identity_index(&table, name)?),
    };
    change.put_table(table);
    Ok(())
}

/// Has no effect on a partitioned or temporary table, or while older nodes would still publish the table.
///
/// # Errors
/// 42P01.
pub fn set_unlogged(change: &mut CatalogChange, table: Oid, is_unlogged: bool) -> Result<()> {
    let mut table = change.edit_table(table)?;
    if table.is_publishable() && !table.is_partitioned() && !change.has_older_nodes {
        table.publishing.is_unlogged = is_unlogged;
        change.put_table(table);
    }
    Ok(())
}

/// Gives the database a change log in new storage, or drops the one that it has.
///
/// # Errors
/// 3D000.
pub fn set_change_log(change: &mut CatalogChange, is_wanted: bool) -> Result<()> {
    let new = match (
        change.catalog.database(change.database).and_then(|own| own.change_log),
        is_wanted,
    ) {
        (None, true) => Some(change.allocate_storage(change.database, 0)?),
        (Some(old), false) => {
            change.update.dropped_spans.push(Span::prefix(Key::table_prefix(old)));
            None
        }
        (unchanged, _) => unchanged,
    };
    namespace::alter_database(change, change.database, |database| database.change_log = new)
}

pub(crate) fn remove_publication(change: &mut CatalogChange, oid: Oid) -> Result<()> {
    listed_tables(&change.catalog, oid)
        .into_iter()
        .for_each(|table| remove_listing(change, table, oid));
    change.drop_comments(class::PUBLICATION, oid, None);
    namespace::alter_database(change, change.database, |database| {
        database.publications.retain(|own| own.oid != oid)
    })
}

pub(crate) fn remove_listing(change: &mut CatalogChange, table: Oid, publication: Oid) {
    let Ok(mut table) = change.edit_table(table) else { return };
    table.publishing.listings.retain(|own| own.publication != publication);
    change.put_table(table);
}

/// For a schema that is dropped.
pub(crate) fn unpublish_schema(change: &mut CatalogChange, schema: Oid) -> Result<()> {
    let publications = change.catalog.publications_of(change.database);
    if publications.iter().flat_map(|own| &own.schemas).all(|own| own.schema != schema) {
        return Ok(());
    }
    namespace::alter_database(change, change.database, |database| {
        database
            .publications
            .iter_mut()
            .for_each(|own| own.schemas.retain(|it| it.schema != schema));
    })
}

pub(crate) fn publication(change: &CatalogChange, oid: Oid) -> Result<Publication> {
    let found = change.catalog.publications_of(change.database).iter().find(|own| own.oid == oid);
    found.cloned().ok_or_else(|| {
        SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("publication with OID {oid} does not exist"),
        )
    })
}

fn free_publication_name(change: &CatalogChange, name: &str) -> Result<String> {
    match change.catalog.publication_named(change.database, name) {
        Ok(_) => Err(SqlError::new(
            sqlstate::DUPLICATE_OBJECT,
            format!("publication \"{name}\" already exists"),
        )),
        Err(_) => Ok(name.to_owned()),
    }
}

fn edit_objects(
    change: &mut CatalogChange,
    mut publication: Publication,
    edit: ListEdit,
    objects: &PublicationObjects,
) -> Result<Publication> {
    if publication.has_all_tables {
        let message = format!("publication \"{}\" is defined as FOR ALL TABLES", publication.name);
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    match edit {
        ListEdit::Add => add_objects(change, publication, objects),
        ListEdit::Set => {
            publication.schemas.clear();
            for table in listed_tables(&change.catalog, publication.oid) {
                remove_listing(change, table, publication.oid);
            }
            add_objects(change, publication, objects)
        }
        ListEdit::Drop => remove_objects(change, publication, objects),
    }
}

fn add_objects(
    change: &mut CatalogChange,
    mut publication: Publication,
    objects: &PublicationObjects,
) -> Result<Publication> {
    let duplicate = |kind: &str, name: &str| {
        let message =
            format!("{kind} \"{name}\" is already member of publication \"{}\"", publication.name);
        Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message))
    };
    for new in &objects.tables {
        let mut table = change.edit_table(new.table)?;
        if table.listing(publication.oid).is_some() {
            return duplicate("relation", &table.name);
        }
        let (filter, read) = new.filter.clone().unzip();
        filter.iter().try_for_each(|sql| refuse_routines(change, &table, sql))?;
        let (columns, filter_columns) =
            (column_ids(&table, &new.columns)?, column_ids(&table, &read.unwrap_or_default())?);
        let oid = change.allocate_oid();
        table.publishing.listings.push(Listing {
            oid,
            publication: publication.oid,
            columns,
            filter,
            filter_columns,
        });
        change.put_table(table);
    }
    for &schema in &objects.schemas {
        let name = change.catalog.schema_name(schema).unwrap_or_default();
        if change.catalog.schema(schema).is_none() || temporary::is_temporary(schema) {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("cannot add schema \"{name}\" to publication"),
            ));
        }
        if publication.schemas.iter().any(|own| own.schema == schema) {
            return duplicate("schema", name);
        }
        publication.schemas.push(PublishedSchema { oid: change.allocate_oid(), schema });
    }
    Ok(publication)
}

fn remove_objects(
    change: &mut CatalogChange,
    mut publication: Publication,
    objects: &PublicationObjects,
) -> Result<Publication> {
    for old in &objects.tables {
        if old.filter.is_some() || !old.columns.is_empty() {
            let message = "cannot use a WHERE clause or a column list when removing a table from a publication";
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, message));
        }
        let table = change.table(old.table)?;
        if table.listing(publication.oid).is_none() {
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("relation \"{}\" is not part of the publication", table.name),
            ));
        }
        remove_listing(change, old.table, publication.oid);
    }
    for &schema in &objects.schemas {
        let Some(at) = publication.schemas.iter().position(|own| own.schema == schema) else {
            let name = change.catalog.schema_name(schema).unwrap_or_default();
            return Err(SqlError::new(
                sqlstate::UNDEFINED_OBJECT,
                format!("tables from schema \"{name}\" are not part of the publication"),
            ));
        };
        publication.schemas.remove(at);
    }
    Ok(publication)
}

/// A filter runs in the session of the slot's reader, which must not run the code of the table's owner.
fn refuse_routines(change: &CatalogChange, table: &TableDescriptor, sql: &str) -> Result<()> {
    let definition = Definition { sql, context: Context::Row(Some(table)) };
    let used = usage::objects_used(&change.catalog, table.database, definition, change.call_finder);
    if used.iter().any(|oid| change.catalog.routine(*oid).is_some()) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "invalid publication WHERE expression",
        )
        .with_detail("User-defined or built-in mutable functions are not allowed."));
    }
    Ok(())
}

/// Refuses the filters and column lists that would have no effect.
fn check_listings(change: &CatalogChange, publication: &Publication) -> Result<()> {
    for table in change.catalog.tables_of(change.database) {
        let Some(listing) = table.listing(publication.oid) else { continue };
        let has_list = !listing.columns.is_empty();
        let why = if table.is_partitioned()
            && !publication.via_root
            && (has_list || listing.filter.is_some())
        {
            "A partitioned table can have one only with publish_via_partition_root."
        } else if has_list && !publication.schemas.is_empty() {
            "Column lists cannot be specified in publications containing FOR TABLES IN SCHEMA elements."
        } else {
            continue;
        };
        let what = if has_list { "column list" } else { "publication WHERE clause" };
        return Err(SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("cannot use {what} for relation \"{}\"", table.name),
        )
        .with_detail(why));
    }
    Ok(())
}

/// The value of an option of a publication, a subscription or a stream.
///
/// # Errors
/// 42601.
pub fn boolean_option(name: &str, value: &str) -> Result<bool> {
    match value.to_ascii_lowercase().as_str() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(SqlError::new(sqlstate::SYNTAX_ERROR, format!("{name} requires a Boolean value"))),
    }
}

fn listed_tables(catalog: &Catalog, publication: Oid) -> Vec<Oid> {
    catalog
        .tables()
        .filter(|table| table.listing(publication).is_some())
        .map(|table| table.oid)
        .collect()
}

fn with_options(mut publication: Publication, options: &[(String, String)]) -> Result<Publication> {
    for (name, value) in options {
        let invalid = |value: &str| {
            SqlError::new(
                sqlstate::SYNTAX_ERROR,
                format!("unrecognized value for publication option \"{name}\": \"{value}\""),
            )
        };
        match (name.as_str(), value.to_ascii_lowercase().as_str()) {
            ("publish", list) => {
                let words: Vec<&str> = list.split_terminator(',').map(str::trim).collect();
                if let Some(word) =
                    words.iter().find(|word| Action::ALL.iter().all(|own| own.word() != **word))
                {
                    return Err(invalid(word));
                }
                publication.actions =
                    Action::ALL.into_iter().filter(|own| words.contains(&own.word())).collect();
            }
            ("publish_via_partition_root", _) => {
                publication.via_root = boolean_option(name, value)?
            }
            ("publish_generated_columns", kind @ ("none" | "stored")) => {
                publication.has_generated_columns = kind == "stored"
            }
            ("publish_generated_columns", _) => return Err(invalid(value)),
            ("publish_unchanged_values", _) => {
                publication.omits_unchanged_values = !boolean_option(name, value)?
            }
            _ => {
                return Err(SqlError::new(
                    sqlstate::SYNTAX_ERROR,
                    format!("unrecognized publication parameter: \"{name}\""),
                ));
            }
        }
    }
    Ok(publication)
}

fn column_ids(table: &TableDescriptor, names: &[String]) -> Result<Vec<ColumnId>> {
    let mut ids = BTreeSet::new();
    for name in names {
        let (_, column) =
            table.column_named(name).ok_or_else(|| SqlError::no_column(name, &table.name))?;
        if column.is_virtual() {
            return Err(SqlError::new(
                sqlstate::INVALID_COLUMN_REFERENCE,
                format!("cannot use virtual generated column \"{name}\" in a publication"),
            ));
        }
        if !ids.insert(column.id) {
            return Err(SqlError::new(
                sqlstate::DUPLICATE_OBJECT,
                format!("duplicate column \"{name}\" in publication column list"),
            ));
        }
    }
    Ok(ids.into_iter().collect())
}

fn identity_index(table: &TableDescriptor, name: &str) -> Result<Oid> {
    let Some(index) = table.indexes.iter().find(|own| own.name == name) else {
        return Err(SqlError::new(
            sqlstate::UNDEFINED_OBJECT,
            format!("index \"{name}\" for table \"{}\" does not exist", table.name),
        ));
    };
    let flaws = [
        (!index.is_declared_unique(), sqlstate::WRONG_OBJECT_TYPE, "non-unique"),
        (table.is_deferrable(index), sqlstate::FEATURE_NOT_SUPPORTED, "non-immediate"),
        (!index.expressions.is_empty(), sqlstate::FEATURE_NOT_SUPPORTED, "expression"),
        (index.predicate.is_some(), sqlstate::FEATURE_NOT_SUPPORTED, "partial"),
        (!index.is_valid(), sqlstate::FEATURE_NOT_SUPPORTED, "invalid"),
    ];
    if let Some((_, sqlstate, kind)) = flaws.into_iter().find(|(applies, ..)| *applies) {
        return Err(SqlError::new(
            sqlstate,
            format!("cannot use {kind} index \"{name}\" as replica identity"),
        ));
    }
    match index.key_columns().filter_map(|id| table.column(id)).find(|column| !column.not_null) {
        Some(column) => Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!(
                "index \"{name}\" cannot be used as replica identity because column \"{}\" is nullable",
                column.name
            ),
        )),
        None => Ok(index.oid),
    }
}
