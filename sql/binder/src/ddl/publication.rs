//! CREATE, ALTER and DROP PUBLICATION.

use crate::bind::Binder;
use crate::bind::alter::ddl;
use crate::bind::scope::Clause;
use crate::bind::table::row_of;
use catalog::{Oid, Relation};
use plan::{DdlPlan, Planned};
use schema_changes::{NewListing, PublicationChange, PublicationObjects};
use std::collections::HashMap;
use syntax::ast::{
    Ident, PublicationAction, PublicationObject, PublicationStmt, StoredText, TableRef,
};
use syntax::{PlanError, Result};

impl Binder<'_> {
    pub(super) fn publication_statement(&mut self, stmt: &PublicationStmt) -> Result<Planned> {
        use PublicationChange as C;
        let (change, tag) = match stmt {
            PublicationStmt::Create { name, has_all_tables, objects, options } => {
                let (name, objects, options) =
                    (name.name.clone(), self.publication_objects(objects)?, options.clone());
                (
                    C::Create { name, has_all_tables: *has_all_tables, objects, options },
                    "CREATE PUBLICATION",
                )
            }
            PublicationStmt::Alter { name, action } => {
                let oid = self.publication(name)?;
                let change = match action {
                    PublicationAction::Objects(edit, objects) => {
                        C::Objects(oid, *edit, self.publication_objects(objects)?)
                    }
                    PublicationAction::Options(options) => C::Options(oid, options.clone()),
                    PublicationAction::Rename(to) => C::Rename(oid, to.name.clone()),
                    PublicationAction::Owner(to) => C::Owner(oid, self.role(to)?),
                };
                (change, "ALTER PUBLICATION")
            }
            PublicationStmt::Drop { names, if_exists } => {
                let (mut publications, mut missing) = (Vec::new(), Vec::new());
                for name in names {
                    match self.publication(name) {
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

    pub(super) fn publication(&self, name: &Ident) -> Result<Oid> {
        Ok(self.context.catalog.publication_named(self.context.database, &name.name)?.oid)
    }

    fn publication_objects(&mut self, objects: &[PublicationObject]) -> Result<PublicationObjects> {
        let (mut bound, mut is_plain_by_table) = (PublicationObjects::default(), HashMap::new());
        for object in objects {
            match object {
                PublicationObject::Schema(Some(name)) => {
                    bound.schemas.extend([self.schema(&name.name, name.pos)?])
                }
                PublicationObject::Schema(None) => {
                    let mut path = self.search_path.iter();
                    let first = path.find_map(|name| {
                        self.context.catalog.schema_oid(self.context.database, name)
                    });
                    bound.schemas.insert(first.ok_or_else(|| {
                        PlanError::new("3F000", "no schema has been selected for CURRENT_SCHEMA")
                    })?);
                }
                PublicationObject::Table { table, columns, filter } => {
                    let is_plain = columns.is_empty() && filter.is_none();
                    for listing in self.listings(table, columns, filter.as_ref())? {
                        match is_plain_by_table.insert(listing.table, is_plain) {
                            None => bound.tables.push(listing),
                            Some(true) if is_plain => {}
                            Some(_) => {
                                let message = format!(
                                    "conflicting or redundant WHERE clauses or column lists for table \"{}\"",
                                    table.name
                                );
                                return Err(PlanError::new("42710", message));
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
        &mut self,
        named: &TableRef,
        columns: &[Ident],
        filter: Option<&StoredText>,
    ) -> Result<Vec<NewListing>> {
        let tables = match self.relation(&named.name)? {
            Relation::Table(table)
                if table.is_publishable() && (named.only || table.is_partitioned()) =>
            {
                vec![table]
            }
            Relation::Table(table) if table.is_publishable() => {
                self.context.catalog.table_tree(table.oid)
            }
            other => {
                return Err(PlanError::new(
                    "22023",
                    format!("cannot add relation \"{}\" to publication", other.name()),
                ));
            }
        };
        let listings = tables.into_iter().filter(|table| table.is_publishable()).map(|table| {
            let filter = filter.map(|text| {
                self.over_row(text, &table.name, &row_of(table), Clause::PublicationFilter)
            });
            let columns = columns.iter().map(|column| column.name.clone()).collect();
            Ok(NewListing { table: table.oid, columns, filter: filter.transpose()? })
        });
        listings.collect()
    }
}
