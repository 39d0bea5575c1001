//! CREATE, ALTER and DROP PUBLICATION.

use super::role::resolve_role;
use super::table::over_row;
use crate::planned::ddl;
use crate::query::scalar::row_expr::row_of;
use crate::scope::Clause;
use crate::state::Binder;
use catalog::{Oid, Relation};
use plan::{DdlPlan, Planned};
use schema_changes::{NewListing, PublicationChange, PublicationObjects};
use sql_error::{SqlError, sqlstate};
use std::collections::HashMap;
use syntax::Result;
use syntax::ast::{
    Ident, PublicationAction, PublicationObject, PublicationStmt, StoredText, TableRef,
};

pub(super) fn publication_statement(
    binder: &mut Binder<'_>,
    stmt: &PublicationStmt,
) -> Result<Planned> {
    use PublicationChange as C;
    let (change, tag) = match stmt {
        PublicationStmt::Create { name, has_all_tables, objects, options } => {
            let (name, objects, options) =
                (name.name.clone(), publication_objects(binder, objects)?, options.clone());
            (
                C::Create { name, has_all_tables: *has_all_tables, objects, options },
                "CREATE PUBLICATION",
            )
        }
        PublicationStmt::Alter { name, action } => {
            let oid = publication_oid(binder, name)?;
            let change = match action {
                PublicationAction::Objects(edit, objects) => {
                    C::Objects(oid, *edit, publication_objects(binder, objects)?)
                }
                PublicationAction::Options(options) => C::Options(oid, options.clone()),
                PublicationAction::Rename(to) => C::Rename(oid, to.name.clone()),
                PublicationAction::Owner(to) => C::Owner(oid, resolve_role(binder, to)?),
            };
            (change, "ALTER PUBLICATION")
        }
        PublicationStmt::Drop { names, if_exists } => {
            let (mut publications, mut missing) = (Vec::new(), Vec::new());
            for name in names {
                match publication_oid(binder, name) {
                    Ok(oid) => publications.push(oid),
                    Err(error) if *if_exists => missing.push(error.message.clone()),
                    Err(error) => return Err(error),
                }
            }
            (C::Drop { publications, missing }, "DROP PUBLICATION")
        }
    };
    Ok(ddl(DdlPlan::Publication(change), tag))
}

pub(super) fn publication_oid(binder: &Binder<'_>, name: &Ident) -> Result<Oid> {
    Ok(binder.context.catalog.publication_named(binder.context.database, &name.name)?.oid)
}

fn publication_objects(
    binder: &mut Binder<'_>,
    objects: &[PublicationObject],
) -> Result<PublicationObjects> {
    let (mut bound, mut is_plain_by_table) = (PublicationObjects::default(), HashMap::new());
    for object in objects {
        match object {
            PublicationObject::Schema(Some(name)) => {
                bound.schemas.extend([binder.schema(&name.name, name.pos)?])
            }
            PublicationObject::Schema(None) => {
                let mut path = binder.search_path.iter();
                let first = path.find_map(|name| {
                    binder.context.catalog.schema_oid(binder.context.database, name)
                });
                bound.schemas.insert(first.ok_or_else(|| {
                    SqlError::new(
                        sqlstate::INVALID_SCHEMA_NAME,
                        "no schema has been selected for CURRENT_SCHEMA",
                    )
                })?);
            }
            PublicationObject::Table { table, columns, filter } => {
                let is_plain = columns.is_empty() && filter.is_none();
                for listing in listings(binder, table, columns, filter.as_ref())? {
                    match is_plain_by_table.insert(listing.table, is_plain) {
                        None => bound.tables.push(listing),
                        Some(true) if is_plain => {}
                        Some(_) => {
                            let message = format!(
                                "conflicting or redundant WHERE clauses or column lists for table \"{}\"",
                                table.name
                            );
                            return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, message));
                        }
                    }
                }
            }
        }
    }
    Ok(bound)
}

/// Of the table, and of the tables that inherit from it. Partitions follow their parent without a listing.
fn listings(
    binder: &mut Binder<'_>,
    named: &TableRef,
    columns: &[Ident],
    filter: Option<&StoredText>,
) -> Result<Vec<NewListing>> {
    let tables = match binder.relation(&named.name)? {
        Relation::Table(table)
            if table.is_publishable() && (named.only || table.is_partitioned()) =>
        {
            vec![table]
        }
        Relation::Table(table) if table.is_publishable() => {
            binder.context.catalog.table_tree(table.oid)
        }
        other => {
            return Err(SqlError::new(
                sqlstate::INVALID_PARAMETER_VALUE,
                format!("cannot add relation \"{}\" to publication", other.name()),
            ));
        }
    };
    let listings = tables.into_iter().filter(|table| table.is_publishable()).map(|table| {
        let filter = filter.map(|text| {
            over_row(binder, text, &table.name, &row_of(table), Clause::PublicationFilter)
        });
        let columns = columns.iter().map(|column| column.name.clone()).collect();
        Ok(NewListing { table: table.oid, columns, filter: filter.transpose()? })
    });
    listings.collect()
}
