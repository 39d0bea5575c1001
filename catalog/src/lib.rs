//! The definitions of all objects, the immutable snapshot that holds them, and how rows become keys and values.
//!
//! The crate `schema_changes` derives new snapshots, and `system_tables` presents one as rows.
//!
//! From the top down; a module imports only those after it:
//!
//! ```text
//! shadowing        when a user's object may take the place of a built-in one
//! sequence_reserves  which sequences nodes keep values of, and how many
//! privileges       what a role may do
//! older_dumps      whether a dump for PostgreSQL 15 would lose anything
//! usage            the objects that a stored definition uses
//! sql_text         names inside stored SQL text
//! deparse          objects as SQL text: pg_get_indexdef, pg_get_constraintdef, ...
//! bootstrap        what a new cluster contains
//! persistence      the records under /system/catalog
//! marks            when rows were deleted or merged, in tables that edge nodes copy
//! difference       what differs between two snapshots
//! options          checks of a table's WITH (...)
//! conflict         how a table resolves conflicting provisional writes
//! keys, rows       row keys and index entries; row values
//! chunks           values that are stored outside their rows
//! large_objects    their pages and owners
//! xmin             the system column that tells a row's versions apart
//! statistics       the results of ANALYZE, and their stored form
//! view_shape       which writes a view takes
//! derived_oids     OIDs of defaults, rules and NOT NULL constraints
//! expiry_effects   how row expiry reaches other tables
//! index_checks     what each access method supports
//! placement_rules  the placement rule of each span
//! publishing       which publications carry a table's changes
//! snapshot         Catalog: one version of all descriptors, its look-ups and its reverse index
//! descriptor       tables, views, types, routines, roles, ... as plain data; exported at the crate's root
//! placement        the options that make up a placement rule
//! temporary        the OIDs and storage of temporary objects
//! feeds            the records of slots and subscriptions
//! builtin          system schemas and relations, built-in types and roles, class OIDs
//! naming           generated names
//! ```
//!
//! Invariants:
//!
//! - Nothing here performs I/O, waits, or reads a clock.
//! - Nothing here parses SQL. Defaults, checks and view bodies are stored as the text that the binder prints.
//! - A published `Catalog` never changes.
//! - Column ids, table ids and the OIDs of permanent objects are never reused.

pub mod bootstrap;
pub mod builtin;
pub mod chunks;
pub mod conflict;
pub mod deparse;
pub mod derived_oids;
mod descriptor;
pub mod difference;
pub mod expiry_effects;
pub mod feeds;
pub mod index_checks;
pub mod keys;
pub mod large_objects;
pub mod marks;
pub mod naming;
pub mod older_dumps;
pub mod options;
pub mod persistence;
pub mod placement;
pub mod placement_rules;
pub mod privileges;
pub mod publishing;
pub mod rows;
pub mod sequence_reserves;
pub mod shadowing;
pub mod snapshot;
pub mod sql_text;
pub mod statistics;
pub mod temporary;
pub mod usage;
pub mod view_shape;
pub mod xmin;

pub use builtin::virtual_tables::{VirtualColumn, VirtualTable};
pub use builtin::{SYSTEM_COLUMNS, SystemSchema};
pub use conflict::Resolution;
pub use descriptor::acl::{self, Privileges, Securable};
pub use descriptor::bound_sql::{BoundSql, RoutineBody};
pub use descriptor::database::{
    self, CommentKey, DatabaseDescriptor, FunctionResults, RoleDescriptor, RoleMembership,
    SchemaDescriptor,
};
pub use descriptor::index_method::{self, IndexKind};
pub use descriptor::not_null::{NotNull, NotNullScope};
pub use descriptor::object_key::ObjectKey;
pub use descriptor::relation::{
    self, Dependency, Materialized, Relation, SequenceDescriptor, ViewColumn, ViewDescriptor,
};
pub use descriptor::table::{
    self, CheckConstraint, ColumnDescriptor, ColumnId, ConstraintDescriptor, ConstraintKind,
    ExclusionOperator, ForeignKey, Generated, Identity, IndexColumn, IndexDescriptor,
    IndexExpression, IndexId, IndexState, OfType, RowKey, TableDescriptor, TemporalKey,
};
pub use descriptor::table_options::TableOptions;
pub use descriptor::{
    collation, definitions, event_trigger, expiry, extension, inheritance, operator, partition,
    policy, publication, routine, shards, statistics_object, text_search, trigger, types,
};
pub use options::{TABLE_OPTIONS, has_effect};
pub use privileges::Rights;
pub use snapshot::Catalog;

/// A PostgreSQL object identifier. Ours start at [`FIRST_NORMAL_OID`]; below are PostgreSQL's own.
pub type Oid = u32;

pub const FIRST_NORMAL_OID: Oid = 16384;

pub use privileges::permission_denied;
pub use sql_error::SqlResult as Result;
