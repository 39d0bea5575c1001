//! Publications: which changes of which tables a change feed carries (manual, 29.1 to 29.6).
//!
//! A publication is part of its database's record. A table that it names has a [`Listing`] in its own record, so the listing
//! follows the table's columns, and goes with it.

use crate::temporary::is_temporary;
use crate::{BoundSql, ColumnId, IndexDescriptor, Oid, TableDescriptor};
use serde::{Deserialize, Serialize};
use syntax::schema::ReplicaIdentity;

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
    /// An update need not send the large values that it leaves alone. From format 9.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub omits_unchanged_values: bool,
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

    pub fn is_deferrable(&self, index: &IndexDescriptor) -> bool {
        self.constraint_of_index(index.oid).is_some_and(|own| own.deferrable)
    }
}
