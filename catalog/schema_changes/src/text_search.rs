//! CREATE, ALTER and DROP of text search configurations and dictionaries.

use crate::dependency::Object;
use crate::{CatalogChange, DropBehavior, removal};
use catalog::text_search::{SearchDescriptor, SearchKind};
use catalog::{Oid, Result};
use sql_error::{SqlError, sqlstate};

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
            own.kind = kind.clone();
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
