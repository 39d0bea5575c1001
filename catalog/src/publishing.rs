//! Which publications carry a table's changes, and as changes of which relation.

use crate::descriptor::publication::{Action, Listing, Publication};
use crate::{Catalog, ColumnDescriptor, Oid, Result, TableDescriptor};
use sql_error::{SqlError, sqlstate};
use std::sync::Arc;
use syntax::schema::ReplicaIdentity;

/// How one publication sends the changes of one table.
#[derive(Clone, Copy)]
pub struct Route<'a> {
    pub publication: &'a Publication,
    /// The table that consumers are told of: the table itself, or an ancestor.
    pub relation: &'a TableDescriptor,
    /// That of `relation`, unless the publication has its whole schema.
    pub listing: Option<&'a Listing>,
}

impl Publication {
    /// `None` if it does not have the table, which must be of its database.
    pub fn route<'a>(
        &'a self,
        table: &'a TableDescriptor,
        catalog: &'a Catalog,
    ) -> Option<Route<'a>> {
        let has_schema_of = |own: &TableDescriptor| {
            !table.publishing.is_unlogged
                && (self.has_all_tables || self.schemas.iter().any(|it| it.schema == own.schema))
        };
        let ancestors = table.parent().into_iter().flat_map(|_| catalog.ancestors(table.oid));
        let upwards = [table].into_iter().chain(ancestors.map(Arc::as_ref));
        let topmost =
            upwards.filter(|own| has_schema_of(own) || own.listing(self.oid).is_some()).last()?;
        let relation = if self.via_root { topmost } else { table };
        let listing = relation.listing(self.oid).filter(|_| !has_schema_of(relation));
        table.is_publishable().then_some(Route { publication: self, relation, listing })
    }
}

impl<'a> Route<'a> {
    /// `column` is one of `relation`.
    pub fn sends(&self, column: &ColumnDescriptor) -> bool {
        match self.listing.filter(|listing| !listing.columns.is_empty()) {
            Some(listing) => listing.columns.contains(&column.id),
            None => {
                column.generated.is_none()
                    || self.publication.has_generated_columns && !column.is_virtual()
            }
        }
    }

    pub fn columns(self) -> impl Iterator<Item = &'a ColumnDescriptor> {
        self.relation.columns.iter().filter(move |column| self.sends(column))
    }

    pub fn filter(&self) -> Option<&'a str> {
        self.listing?.filter.as_deref()
    }

    /// Why a consumer could not apply the updates and deletions of `table`, whose replica identity is in the columns `identity`.
    fn flaw(&self, table: &TableDescriptor, identity: &[usize]) -> Option<&'static str> {
        let is_identity = |column: &ColumnDescriptor| {
            identity.iter().any(|at| table.columns[*at].name == column.name)
        };
        let filtered = self.listing.into_iter().flat_map(|listing| &listing.filter_columns);
        if !filtered.filter_map(|id| self.relation.column(*id)).all(is_identity) {
            return Some(
                "Column used in the publication WHERE expression is not part of the replica identity.",
            );
        }
        let mut unsent = self.relation.columns.iter().filter(|column| !self.sends(column));
        // All other columns determine a generated one.
        let is_full = table.publishing.identity == ReplicaIdentity::Full;
        let lacking = unsent
            .find(|column| is_identity(column) && !(is_full && column.generated.is_some()))?;
        Some(match lacking.generated {
            Some(_) => "Replica identity must not contain unpublished generated columns.",
            None => "Column list used by the publication does not cover the replica identity.",
        })
    }
}

/// One for each publication that has the table.
pub fn routes<'a>(
    catalog: &'a Catalog,
    table: &'a TableDescriptor,
) -> impl Iterator<Item = Route<'a>> {
    catalog.publications_of(table.database).iter().filter_map(move |own| own.route(table, catalog))
}

/// The relations that a consumer of all these `publications` is told of, once for each publication that has them.
pub fn published_relations<'a>(
    catalog: &'a Catalog,
    database: Oid,
    publications: &[&'a Publication],
) -> Vec<Route<'a>> {
    let mut all = Vec::new();
    for table in catalog.tables_of(database) {
        let routes: Vec<_> =
            publications.iter().filter_map(|own| own.route(table, catalog)).collect();
        if routes.iter().all(|route| route.relation.oid == table.oid) {
            all.extend(
                routes
                    .into_iter()
                    .filter(|route| route.publication.via_root || !table.is_partitioned()),
            );
        }
    }
    all
}

/// Whether a publication has this action on the rows of `table`.
///
/// # Errors
/// 55000 or 42P10 if a consumer could not tell which row an update or a deletion means.
pub fn publishes(catalog: &Catalog, table: &TableDescriptor, action: Action) -> Result<bool> {
    let mut routes = routes(catalog, table)
        .filter(|route| route.publication.actions.contains(&action))
        .peekable();
    let (verb, doing) = match (routes.peek(), action) {
        (Some(_), Action::Update) => ("update", "updating"),
        (Some(_), Action::Delete) => ("delete from", "deleting from"),
        (route, _) => return Ok(route.is_some()),
    };
    let (identity, name) = (table.replica_identity_ordinals(), &table.name);
    if let Some(flaw) =
        routes.find_map(|route| route.flaw(table, identity.as_deref().unwrap_or_default()))
    {
        return Err(SqlError::new(
            sqlstate::INVALID_COLUMN_REFERENCE,
            format!("cannot {verb} table \"{name}\""),
        )
        .with_detail(flaw));
    }
    if identity.is_none() {
        let message = format!(
            "cannot {verb} table \"{name}\" because it does not have a replica identity and publishes {}s",
            action.word()
        );
        let hint = format!("To enable {doing} the table, set REPLICA IDENTITY using ALTER TABLE.");
        return Err(
            SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message).with_hint(hint)
        );
    }
    Ok(true)
}
