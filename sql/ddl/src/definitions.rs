//! Checks and renews the SQL text that the catalog stores, after a change.

use catalog::{Catalog, TableDescriptor};
use executor::execution::ExecContext;
use executor::table_code::{IndexCode, TableCode};
use schema_changes::{CatalogChange, respell};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

/// Prints the definitions anew that would no longer mean what they meant in `before`.
///
/// # Errors
/// 0A000 if one no longer binds. The others are renewed all the same.
pub fn respell(
    change: &mut CatalogChange,
    before: &Catalog,
    database: u32,
    renames: bool,
) -> SqlResult<()> {
    respell::respell_definitions(
        change,
        before,
        renames,
        |definition, after| binder::respell_definition(before, after, database, definition),
        |definition, after| binder::check_definition(after, database, definition).is_ok(),
    )
}

/// # Errors
/// 42P17 if a column's new type makes an indexed expression or predicate depend on the session.
pub(crate) fn check_immutable(old: &TableCode, new: &TableCode) -> SqlResult<()> {
    let is_immutable = |index: &IndexCode| {
        index.predicate.iter().chain(&index.expressions).all(expr::Expr::counts_as_immutable)
    };
    let was_immutable = |oid| {
        old.indexes.iter().chain(&old.inverted).any(|own| own.index.oid == oid && is_immutable(own))
    };
    match new
        .indexes
        .iter()
        .chain(&new.inverted)
        .any(|own| !is_immutable(own) && was_immutable(own.index.oid))
    {
        true => Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "functions in index expression must be marked IMMUTABLE",
        )),
        false => Ok(()),
    }
}

/// Fails if the binder can no longer resolve an expression that `table` stores as text. No statement could use such a table.
pub fn check_texts(table: &Arc<TableDescriptor>, catalog: &Catalog) -> SqlResult<()> {
    let code = TableCode::new(table, catalog)?;
    // The transactions that maintain such an index have no session.
    if let Some(own) = code.inverted.iter().find(|own| own.vector.is_some() && own.calls_routine())
    {
        let error = SqlError::unsupported(format!(
            "calling a routine in vector index \"{}\"",
            own.index.name
        ));
        return Err(error.with_hint("Index a stored generated column instead."));
    }
    code.parts(catalog).map(drop)
}

pub(crate) fn code_of(table: u32, ctx: &ExecContext) -> SqlResult<Arc<TableCode>> {
    let table = ctx.catalog.table(table).ok_or_else(|| {
        SqlError::internal(format!("table {table} is not in its own new catalog"))
    })?;
    ctx.code(table)
}

/// Differs once the definition of `table` has changed.
pub fn digest(table: &TableDescriptor) -> Vec<u8> {
    // A job that reserves index ids changes only this counter.
    let table = TableDescriptor { next_index: 0, ..table.clone() };
    <sha2::Sha256 as sha2::Digest>::digest(core_domain::record::encode(&table)).to_vec()
}
