//! Dispatches on the kind of statement, and binds those that are neither queries nor DDL. EXPLAIN and COPY contain another one.

mod copy;
mod jobs;
pub(crate) mod session;
mod split;

use crate::ddl::ddl_statement;
use crate::planned::planned;
use crate::query::query_statement;
use crate::query::scalar::routine_call::{call_statement, do_statement};
use crate::query::write::insert::insert_statement;
use crate::query::write::merge::merge_statement;
use crate::query::write::update::{delete_statement, update_statement};
use crate::state::Binder;
use copy::bind_copy;
use plan::{Plan, Planned, Tag};
use session::session_statement;
use syntax::Result;
use syntax::ast::Stmt;

pub(crate) fn bind_statement(binder: &mut Binder<'_>, stmt: &Stmt) -> Result<Planned> {
    match stmt {
        Stmt::Empty => Ok(planned(Plan::Empty, Tag(""))),
        Stmt::Query(query) => query_statement(binder, query),
        Stmt::Insert(insert) => insert_statement(binder, insert),
        Stmt::Update(update) => update_statement(binder, update),
        Stmt::Delete(delete) => delete_statement(binder, delete),
        Stmt::Merge(merge) => merge_statement(binder, merge),
        Stmt::Copy(copy) => bind_copy(binder, copy),
        Stmt::Call(call) => call_statement(binder, call),
        Stmt::Do { language, body } => do_statement(binder, language.as_deref(), body),
        other => match session_statement(binder, other)? {
            Some(planned) => Ok(planned),
            None => ddl_statement(binder, other),
        },
    }
}
