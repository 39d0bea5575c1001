//! The syntax of SQL.

pub mod schema;
