//! What the binder needs to know of the session.

use plan::optimize::Optimizer;
use syntax::Interrupt;

/// What names and types mean to the session that asks.
#[derive(Clone, Copy)]
pub struct BindContext<'a> {
    pub catalog: &'a catalog::Catalog,
    pub database: catalog::Oid,
    /// `"$user"` already replaced.
    pub search_path: &'a [String],
    /// Types given by Parse or PREPARE; `Unknown` or missing: inferred.
    pub param_types: &'a [datum::SqlType],
    /// For literals: zone, date order, ...
    pub types: &'a datum::TypeContext,
    /// current_user, for CREATE SCHEMA AUTHORIZATION CURRENT_USER and the like.
    pub user: &'a str,
    pub session_user: &'a str,
    /// What `user` may do. `search_path` must hold only schemas that it may use.
    pub rights: &'a catalog::Rights,
    /// The setting `row_security`. If it is off, a policy that would apply is an error.
    pub row_security: bool,
    /// The cluster's `postgresql_version`, which decides what CREATEROLE and LOCK allow. The session's must not, since any role
    /// can choose that.
    pub privilege_rules: datum::PgVersion,
    /// Chooses the index for a statement over one table. `None` where only the expressions of stored text are wanted: the plan
    /// then reads each table whole.
    pub optimizer: Option<&'a dyn Optimizer>,
    pub interrupt: Interrupt<'a>,
}
