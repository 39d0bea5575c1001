//! The definition of each kind of object, as plain data.
//!
//! A descriptor refers to other objects by OID and cannot look them up: no function here takes a catalog. A table's descriptor
//! contains its columns, indexes, constraints, triggers, policies and statistics objects.

pub mod acl;
pub(crate) mod bound_sql;
pub mod collation;
pub mod database;
pub mod definitions;
pub mod event_trigger;
pub mod expiry;
pub mod extension;
pub mod index_method;
pub mod inheritance;
pub mod not_null;
pub(crate) mod object_key;
pub mod operator;
pub mod partition;
pub mod policy;
pub mod publication;
pub mod relation;
pub mod routine;
pub mod shards;
pub mod statistics_object;
pub mod table;
pub(crate) mod table_options;
pub mod text_search;
pub mod trigger;
pub mod types;
