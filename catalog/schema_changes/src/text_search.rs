//! CREATE, ALTER and DROP of text search configurations and dictionaries.
//!
//! A writer finds the index entries of a row by computing them again, so they must follow the present definitions. A change of a
//! definition therefore rebuilds the indexes that may use it. The test for that goes by text, and errs on the side of rebuilding.

use crate::dependency::Object;
use crate::table::index_state::rebuild_index;
use crate::{CatalogChange, DropBehavior, removal};
use catalog::definitions::Place;
use catalog::sql_text::{has_in_literal, mentions_column, qualified_calls};
use catalog::text_search::{SearchDescriptor, SearchKind};
use catalog::{Catalog, Oid, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;

#[derive(Clone, Debug)]
pub enum SearchChange {
    Create {
        schema: Oid,
        name: String,
        kind: SearchKind,
    },
    Alter(Oid, AlterSearch),
    /// `missing` has a message for each that IF EXISTS did not find.
    Drop {
        objects: Vec<Oid>,
        missing: Vec<String>,
        behavior: DropBehavior,
    },
}

#[derive(Clone, Debug)]
pub enum AlterSearch {
    Rename(String),
    SetSchema(Oid),
    Owner(Oid),
    /// Other mappings or options.
    Redefine {
        kind: SearchKind,
        notices: Vec<String>,
    },
}

/// # Errors
/// 23505 or 42710 for a name that is taken, 2BP01 if other objects depend on what is dropped, 0A000 for a predefined object,
/// 55000 during an upgrade.
pub fn change_text_search(change: &mut CatalogChange, action: &SearchChange) -> Result<()> {
    match action {
        SearchChange::Create { schema, name, kind } => {
            change.require_upgraded("text search configurations and dictionaries")?;
            let (oid, database, owner) = (change.allocate_oid(), change.database, change.role);
            let new = SearchDescriptor {
                oid,
                database,
                schema: *schema,
                name: name.clone(),
                owner,
                kind: kind.clone(),
            };
            put(change, new, sqlstate::UNIQUE_VIOLATION)
        }
        SearchChange::Alter(oid, action) => alter(change, *oid, action),
        SearchChange::Drop { objects, missing, behavior } => {
            missing.iter().for_each(|message| change.notice(format!("{message}, skipping")));
            objects.iter().try_for_each(|oid| created(change, *oid).map(drop))?;
            removal::drop_objects(
                change,
                &Vec::from_iter(objects.iter().copied().map(Object::TextSearch)),
                *behavior,
            )
        }
    }
}

pub(crate) fn alter(change: &mut CatalogChange, oid: Oid, action: &AlterSearch) -> Result<()> {
    let mut own = created(change, oid)?;
    match action {
        AlterSearch::Rename(name) => own.name.clone_from(name),
        AlterSearch::SetSchema(schema) => own.schema = *schema,
        AlterSearch::Owner(role) => own.owner = *role,
        AlterSearch::Redefine { kind, notices } => {
            notices.iter().for_each(|message| change.notice(message.clone()));
            if own.kind != *kind {
                own.kind = kind.clone();
                rebuild_indexes(change, &own)?;
            }
        }
    }
    put(change, own, sqlstate::DUPLICATE_OBJECT)
}

fn created(change: &CatalogChange, oid: Oid) -> Result<SearchDescriptor> {
    change.catalog.search_object(oid).filter(|own| own.database != 0).cloned().ok_or_else(|| {
        SqlError::unsupported("changing or dropping a predefined text search object")
            .with_hint("Create a copy with CREATE TEXT SEARCH CONFIGURATION name (COPY = english).")
    })
}

fn put(change: &mut CatalogChange, object: SearchDescriptor, if_taken: &str) -> Result<()> {
    let (class, name) = (object.kind.class(), &object.name);
    change.expect_permanent_schema(object.schema, name)?;
    if change
        .catalog
        .search_object_in(class, object.schema, name)
        .is_some_and(|other| other.oid != object.oid)
    {
        return Err(SqlError::new(if_taken, format!("{} \"{name}\" already exists", class.word())));
    }
    change.put_search_object(object);
    Ok(())
}

fn rebuild_indexes(change: &mut CatalogChange, changed: &SearchDescriptor) -> Result<()> {
    let catalog = change.catalog.clone();
    let users = Users::of(&catalog, changed);
    for table in catalog.tables_of(change.database) {
        let mut indexes = BTreeSet::new();
        for (place, definition) in table.definitions() {
            match place {
                Place::IndexKey(index, _) | Place::Predicate(index)
                    if users.has(table, definition.sql) =>
                {
                    indexes.insert(index);
                }
                Place::PartitionKey(_) if users.has(table, definition.sql) => {
                    let what = format!(
                        "changing a text search object that the partition key of \"{}\" uses",
                        table.name
                    );
                    return Err(SqlError::unsupported(what));
                }
                _ => {}
            }
        }
        for index in
            table.indexes.iter().filter(|own| indexes.contains(&own.oid) && !table.is_partitioned())
        {
            if !index.is_valid() {
                let message = format!(
                    "index \"{}\" is being built or dropped, and may use \"{}\"",
                    index.name, changed.name
                );
                return Err(SqlError::new(sqlstate::OBJECT_IN_USE, message));
            }
            change.notice(format!("rebuilding index \"{}\"", index.name));
            rebuild_index(change, index.oid)?;
        }
    }
    Ok(())
}

/// The names through which an expression can reach a text search object.
struct Users<'a> {
    catalog: &'a Catalog,
    /// The object, and the configurations that map to it.
    objects: Vec<&'a SearchDescriptor>,
    routines: BTreeSet<&'a str>,
}

impl<'a> Users<'a> {
    fn of(catalog: &'a Catalog, object: &SearchDescriptor) -> Self {
        let uses = |own: &&SearchDescriptor| {
            own.oid == object.oid || own.dictionaries().any(|oid| oid == object.oid)
        };
        let objects = Vec::from_iter(catalog.search_objects_of(object.database).filter(uses));
        let mut names = Vec::from_iter(objects.iter().map(|own| own.name.to_lowercase()));
        let bodies = Vec::from_iter(
            catalog.routines_of(object.database).map(|own| (&*own.name, own.body.to_lowercase())),
        );
        let mut routines = BTreeSet::new();
        while let Some(name) = names.pop() {
            let callers =
                bodies.iter().filter(|(own, body)| body.contains(&name) && routines.insert(*own));
            names.extend(callers.map(|(own, _)| own.to_lowercase()));
        }
        Self { catalog, objects, routines }
    }

    fn has(&self, table: &TableDescriptor, sql: &str) -> bool {
        let mut columns = table.columns.iter().filter(|own| own.ty.ty.names_search_object());
        let mut casts =
            ["::regconfig", "::regdictionary"].into_iter().flat_map(|cast| sql.match_indices(cast));
        self.objects
            .iter()
            .any(|own| has_in_literal(sql, self.catalog.schema_name(own.schema), &own.name))
            || columns.any(|own| mentions_column(sql, &table.name, &own.name))
            || casts.any(|(at, _)| !sql[..at].ends_with('\''))
            || qualified_calls(sql).iter().any(|(_, name)| self.routines.contains(name.as_str()))
    }
}
