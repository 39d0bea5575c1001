//! DDL as pure functions of the catalog.
//!
//! A statement starts a [`CatalogChange`] and passes it to functions such as [`table::create_table`].
//! [`CatalogChange::finish`] returns the new catalog, the writes that store it, and the work that remains to be done on rows.
//! The session's own transaction writes the records, so DDL commits and rolls back with everything else.
//!
//! From the top down; a module imports only those after it:
//!
//! ```text
//! hypothetical indexes that exist only in a copy of the catalog
//! checkpoint   what a job stores so that another node can continue its change
//! private      a transaction's uncommitted changes, their locks, and their rebase
//! template     CREATE DATABASE ... TEMPLATE
//! restore      objects from a backup's catalog
//! role         roles, memberships, REASSIGN OWNED and DROP OWNED
//! temporary    ON COMMIT, and what keeps shared objects from depending on temporary ones
//! type_usage   the privilege USAGE on the types that a change begins to use
//! respell      keeps the meaning of stored SQL text through renames
//! collation    CREATE, ALTER and DROP COLLATION
//! text_search  configurations and dictionaries, and the indexes that use them
//! table        columns, constraints, indexes, triggers, partitions, inheritance
//! removal      DROP, with RESTRICT or CASCADE
//! view, extension, types, routine
//!              one module for each kind of object
//! describe     how messages name objects
//! publication, event_trigger, namespace, sequence, policy, statistics, grant
//!              one module for each kind of object
//! dependency   which objects depend on an object
//! definition   what the binder supplies for a new relation
//! change       CatalogChange: the working copy, its changed records, new OIDs
//! ```
//!
//! Invariants:
//!
//! - Nothing here reads or writes a row, performs I/O or waits.
//! - No change alters the catalog that it started from.
//! - No change is usable after a function has failed on it; the caller drops it.

mod change;
pub mod checkpoint;
pub mod collation;
mod definition;
mod dependency;
mod describe;
pub mod event_trigger;
pub mod extension;
pub mod function_results;
pub mod grant;
pub mod hypothetical;
pub mod namespace;
pub mod policy;
pub mod private;
pub mod publication;
pub mod removal;
pub mod respell;
pub mod restore;
pub mod role;
pub mod routine;
pub mod sequence;
pub mod statistics;
pub mod table;
pub mod template;
pub mod temporary;
pub mod text_search;
pub mod type_usage;
pub mod types;
pub mod undo;
pub mod view;

pub use change::{CatalogChange, CatalogNotice, CatalogUpdate, Rewrite, Validation};
pub use collation::CollationChange;
pub use definition::{
    AutoIncrement, Like, NewCheck, NewColumn, NewExclusion, NewForeignKey, NewIndex,
    NewIndexColumn, NewInheritance, NewKeyConstraint, NewNotNull, NewPartitionKey, NewSequence,
    NewTable, NewView, SequenceOptions,
};
pub use dependency::Address;
pub use grant::Grant;
pub use publication::{NewListing, PublicationChange, PublicationObjects};
pub use removal::{DropBehavior, DropKind};
pub use role::membership::{MembershipRules, RoleGrant};
pub use statistics::{AlterStatistics, NewStatistics, StatisticsChange};
pub use table::constraint::PrimaryKeyPlacement;
pub use template::DatabaseCopy;
pub use types::range::NewRange;
pub use types::{NewType, NewTypeKind, TypeChange};
