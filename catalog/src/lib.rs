//! What tables are, and how rows become keys.
//!
//! ```text
//! database.rs     DatabaseDescriptor, SchemaDescriptor, RoleDescriptor, settings, comments
//! table.rs        TableDescriptor: columns, indexes, constraints
//! relation.rs     SequenceDescriptor, ViewDescriptor, Relation (what a name in FROM may mean)
//! types/          enums, domains, composite types and row types        extension.rs  extensions
//! routine.rs      functions, procedures and aggregates      trigger.rs, policy.rs  parts of tables
//! partition/      partition keys and bounds, and the routing of rows
//! publication.rs  what change feeds carry                  feeds.rs  the records of slots and subscriptions
//! definitions.rs  the SQL text that descriptors keep       bound_sql.rs  its type
//! snapshot.rs     Catalog: one immutable version of everything, with its look-ups and reverse index
//! maps.rs         the persistent maps of the look-ups      difference.rs  what differs between two catalogs
//! bootstrap.rs    what a new cluster contains
//! persistence.rs  /system/catalog/... keys and their values
//! change/         CatalogChange: DDL as pure functions: a catalog in, a catalog and key writes out
//! private/        a transaction's uncommitted changes, their locks, and their rebase on what others commit
//! conflict/       what tables do with changes that did not know of each other
//! privileges/     access control lists, and what a role may do
//! index_method.rs access methods and operator classes
//! options.rs      WITH (...)
//! keys.rs         row keys and index entries        rows.rs   row values
//! statistics.rs   what ANALYZE finds out about a table, its stored form, and statistics objects
//! deparse.rs      pg_get_indexdef, pg_get_constraintdef, ... as functions of a catalog
//! virtual_tables/ pg_catalog, information_schema, shanghai
//! ```
//!
//! A DDL statement: the session holds `Arc<Catalog>`; it starts `catalog.change()`, calls
//! `create_table(...)`, and `finish()` answers a new `Arc<Catalog>` together with the writes that
//! make it durable. The session's own key-value transaction writes the changed records, so DDL
//! commits and rolls back with everything else.
//!
//! Invariants, as absences: nothing here performs I/O, waits, or reads a clock; nothing here
//! parses SQL text (defaults, checks and view bodies are stored as the text the binder hands
//! over); a published `Catalog` never changes; column ids, table ids and the OIDs of
//! permanent objects are never reused.

pub mod bootstrap;
mod bound_sql;
pub mod change;
pub mod collation;
pub mod conflict;
pub mod database;
pub mod definitions;
pub mod deparse;
pub mod difference;
pub mod error;
pub mod expiry;
pub mod extension;
pub mod feeds;
pub mod index_method;
pub mod inheritance;
pub mod keys;
mod maps;
pub mod operator;
mod options;
pub mod partition;
pub mod persistence;
pub mod placement;
pub mod policy;
pub mod private;
pub mod privileges;
pub mod publication;
pub mod relation;
pub mod routine;
pub mod rows;
pub mod search_guard;
pub mod shadowing;
pub mod snapshot;
pub mod statistics;
pub mod table;
pub mod temporary;
pub mod trigger;
pub mod types;
pub mod view_shape;
pub mod virtual_tables;
pub mod xmin;

pub use bound_sql::{BoundSql, RoutineBody};
pub use change::{
    AutoIncrement, CatalogChange, CatalogNotice, CatalogUpdate, DropBehavior, DropKind, Grant,
    MembershipRules, NewCheck, NewColumn, NewExclusion, NewForeignKey, NewIndex, NewIndexColumn,
    NewInheritance, NewKeyConstraint, NewPartitionKey, NewSequence, NewTable, NewView,
    PrimaryKeyPlacement, Rewrite, RoleGrant, SequenceOptions, Validation,
};
pub use conflict::Resolution;
pub use database::{
    CommentKey, DatabaseDescriptor, MembershipOptions, RoleDescriptor, RoleMembership,
    SchemaDescriptor,
};
pub use error::CatalogError;
pub use index_method::IndexKind;
pub use options::{TABLE_OPTIONS, TableOptions, has_effect};
pub use privileges::{Privileges, Rights, Securable, SecurableKind};
pub use relation::{
    CheckOption, Dependency, Materialized, Relation, SequenceDescriptor, ViewColumn,
    ViewDescriptor, ViewOptions,
};
pub use snapshot::Catalog;
pub use table::{
    CheckConstraint, ColumnDescriptor, ColumnId, ConstraintDescriptor, ConstraintKind,
    ExclusionOperator, ForeignKey, ForeignKeyAction, ForeignKeyMatch, Generated, Identity,
    IndexColumn, IndexDescriptor, IndexExpression, IndexId, IndexState, RowKey, TableDescriptor,
    TemporalKey,
};
pub use virtual_tables::{SystemSchema, VirtualColumn, VirtualContext, VirtualTable};

/// A PostgreSQL object identifier. Ours start at [`FIRST_NORMAL_OID`]; below are PostgreSQL's own.
pub type Oid = u32;

pub const FIRST_NORMAL_OID: Oid = 16384;

pub type Result<T> = std::result::Result<T, CatalogError>;
