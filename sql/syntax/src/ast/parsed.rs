//! SQL text in, plans out: what a statement means, decided once, before anything runs.
//!
//! ```text
//! text ── parse ──▶ Statement ── bind(catalog, search path, parameter types) ──▶ Planned ── executors
//!         parse/                 bind/, authorize/                               plan/
//!
//! a query's Rel ── optimize(statistics, parameter values) ──▶ physical::Node
//!                  optimize/, access/                         plan/physical.rs
//! ```
//!
//! Worked example: `parse("select a from t where id = $1")` gives one `Statement`; binding it
//! against a catalog where `t` has the primary key `id int4` gives
//! `Planned { params: [Int4], columns: [a], plan: Oltp { access: PkGet { key: [$1] }, project: [#1] } }`.
//!
//! Invariants, as absences: nothing here performs I/O, waits, or reads a clock; nothing here knows
//! DataFusion or key-value transactions; no name or text is left in a plan to be resolved while it
//! runs; a feature that is missing is an error that names it, never a plan that ignores it.

pub mod access;
mod ast;
mod authorize;
mod bind;
pub mod error;
mod limits;
pub mod optimize;
mod parse;
pub mod plan;
mod position;
pub mod stack;
mod variables;

pub use bind::deparse::{
    Borrower, bind_trigger_condition, check_definition, check_expiration, domain_check,
    may_have_effects, objects_used, objects_within, print_definition, respell_definition,
    row_filter, view_shape,
};
pub use bind::{
    bind, body_statements, bound_routine, column_type, constant, conversion, hides_built_in,
    partition_constraint, partition_tree, type_named,
};
pub use error::{PlanError, Result};
pub use parse::lexer::{Tok, Token, tokenize};
pub use parse::{Fingerprint, parse, parse_interruptible, parse_one};
pub use plan::*;
pub use variables::{VariableConflict, VariableName, VariableType, Variables};

use std::sync::Arc;

/// One parsed statement.
#[derive(Clone, Debug)]
pub struct Statement {
    /// Its own text, without its neighbours and the semicolon.
    pub text: Arc<str>,
    /// Characters of the whole query string before `text`: added to positions of errors.
    pub offset: u32,
    pub fingerprint: Fingerprint,
    pub(crate) ast: Arc<ast::Stmt>,
    /// AS OF SYSTEM TIME, if it stands in it.
    pub(crate) as_of: Option<Arc<str>>,
    /// Warnings about options that the parser has dropped.
    pub(crate) ignored: Vec<String>,
    pub(crate) scope: Option<variables::RoutineScope>,
}

datum::thread_safe!(Statement);

/// The text of a warning about an option that has no effect.
pub fn ignored_text(what: impl std::fmt::Display, why: &str) -> String {
    format!("{what} is ignored: {why}")
}

impl Statement {
    /// Whether it is heard in a transaction block that has failed.
    pub fn ends_failed_block(&self) -> bool {
        use plan::TxnPlan;
        let ends = |txn: &TxnPlan| {
            matches!(
                txn,
                TxnPlan::Commit { .. }
                    | TxnPlan::Rollback { .. }
                    | TxnPlan::RollbackTo(_)
                    | TxnPlan::Prepare(_)
            )
        };
        matches!(&*self.ast, ast::Stmt::Txn(txn) if ends(txn))
    }
}

/// Called now and then while a statement is parsed or bound; its error ends that.
pub type Interrupt<'a> = &'a (dyn Fn() -> Result<()> + Sync);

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
    pub interrupt: Interrupt<'a>,
}
