//! Publications: which changes of which tables a change feed carries (manual, 29.1 to 29.6).
//!
//! A publication is part of its database's record. A table that it names has a [`Listing`] in its own record, so the listing
//! follows the table's columns, and goes with it.

use crate::BoundSql;
use crate::temporary::is_temporary;
use crate::{Catalog, ColumnDescriptor, ColumnId, IndexDescriptor, Oid, TableDescriptor};
use crate::{CatalogError, Result};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
pub use syntax::schema::ReplicaIdentity;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publication {
    pub oid: Oid,
    pub name: String,
    pub owner: Oid,
    pub has_all_tables: bool,
    pub schemas: Vec<PublishedSchema>,
    pub actions: Vec<Action>,
    /// A partition's changes appear as those of its topmost published ancestor.
    pub via_root: bool,
    /// Without a column list, stored generated columns are sent too.
    pub has_generated_columns: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PublishedSchema {
    pub oid: Oid,
    pub schema: Oid,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    Insert,
    Update,
    Delete,
    Truncate,
}

/// The part of a table's descriptor that concerns change feeds.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Publishing {
    pub identity: ReplicaIdentity,
    pub listings: Vec<Listing>,
    /// Only a publication that names the table or an ancestor has it. Its rows are stored like any others.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_unlogged: bool,
}

/// A table's entry in one publication.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Listing {
    pub oid: Oid,
    pub publication: Oid,
    /// Ascending. Empty: there is no column list.
    pub columns: Vec<ColumnId>,
    /// SQL text over the table's row.
    pub filter: Option<BoundSql>,
    pub filter_columns: Vec<ColumnId>,
}

/// How one publication sends the changes of one table.
#[derive(Clone, Copy)]
pub struct Route<'a> {
    pub publication: &'a Publication,
    /// The table that consumers are told of: the table itself, or an ancestor.
    pub relation: &'a TableDescriptor,
    /// That of `relation`, unless the publication has its whole schema.
    pub listing: Option<&'a Listing>,
}

impl Action {
    pub const ALL: [Self; 4] = [Self::Insert, Self::Update, Self::Delete, Self::Truncate];

    pub fn word(self) -> &'static str {
        match self {
            Self::Insert => "insert",
            Self::Update => "update",
            Self::Delete => "delete",
            Self::Truncate => "truncate",
        }
    }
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

impl TableDescriptor {
    pub fn is_publishable(&self) -> bool {
        self.materialized.is_none() && !is_temporary(self.oid)
    }

    pub fn listing(&self, publication: Oid) -> Option<&Listing> {
        self.publishing.listings.iter().find(|own| own.publication == publication)
    }

    pub fn replica_identity_index(&self) -> Option<&IndexDescriptor> {
        match self.publishing.identity {
            ReplicaIdentity::Default => self
                .indexes
                .iter()
                .find(|own| own.is_declared_primary() && !self.is_deferrable(own)),
            ReplicaIdentity::Index(oid) => self.index(oid),
            ReplicaIdentity::Nothing | ReplicaIdentity::Full => None,
        }
    }

    /// `None` if the table has no replica identity.
    pub fn replica_identity_ordinals(&self) -> Option<Vec<usize>> {
        match self.publishing.identity {
            ReplicaIdentity::Full => Some((0..self.columns.len()).collect()),
            _ => Some(self.index_ordinals(self.replica_identity_index()?)),
        }
    }

    pub(crate) fn is_deferrable(&self, index: &IndexDescriptor) -> bool {
        self.constraint_of_index(index.oid).is_some_and(|own| own.deferrable)
    }
}

impl Catalog {
    pub fn publications_of(&self, database: Oid) -> &[Publication] {
        self.database(database).map_or(&[], |own| &own.publications)
    }

    /// # Errors
    /// 42704.
    pub fn publication_named(&self, database: Oid, name: &str) -> Result<&Publication> {
        let found = self.publications_of(database).iter().find(|own| own.name == name);
        found.ok_or_else(|| {
            CatalogError::new("42704", format!("publication \"{name}\" does not exist"))
        })
    }

    /// One for each publication that has the table.
    pub fn routes<'a>(&'a self, table: &'a TableDescriptor) -> impl Iterator<Item = Route<'a>> {
        self.publications_of(table.database).iter().filter_map(move |own| own.route(table, self))
    }

    /// The relations that a consumer of all these `publications` is told of, once for each publication that has them.
    pub fn published_relations<'a>(
        &'a self,
        database: Oid,
        publications: &[&'a Publication],
    ) -> Vec<Route<'a>> {
        let mut all = Vec::new();
        for table in self.tables_of(database) {
            let routes: Vec<_> =
                publications.iter().filter_map(|own| own.route(table, self)).collect();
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
    pub fn publishes(&self, table: &TableDescriptor, action: Action) -> Result<bool> {
        let mut routes = self
            .routes(table)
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
            return Err(
                CatalogError::new("42P10", format!("cannot {verb} table \"{name}\"")).detail(flaw)
            );
        }
        if identity.is_none() {
            let message = format!(
                "cannot {verb} table \"{name}\" because it does not have a replica identity and publishes {}s",
                action.word()
            );
            let hint =
                format!("To enable {doing} the table, set REPLICA IDENTITY using ALTER TABLE.");
            return Err(CatalogError::new("55000", message).hint(hint));
        }
        Ok(true)
    }
}
