//! The functions of the extension `hypopg`.
//!
//! An estimate for an index draws on the statistics of all rows and of any column. So a role must be able to read the whole table,
//! without policies, to imagine an index or to learn its size.

use super::Facts;
use crate::session_core::hypothetical::Imagined;
use catalog::builtin::virtual_tables;
use catalog::index_method::method_oid;
use catalog::table::ROWS_INDEX;
use catalog::{Oid, Privileges, Rights, Securable};
use datum::Datum;
use expr::SessionFacts;
use expr::session_facts::HypopgCall;
use plan::{DdlPlan, Plan};
use schema_changes::NewIndex;
use schema_changes::hypothetical::Hypothetical;
use sql_base::Row;
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;
use syntax::ast::{CreateIndexStmt, Stmt};

/// The length of an identifier.
const NAME_BYTES_MAX: usize = 63;
/// The columns of `hypopg()` after `indrelid`, except the first and the last, as `pg_index` has them.
const PG_INDEX_COLUMNS: [&str; 7] =
    ["indisunique", "indkey", "indcollation", "indclass", "indoption", "indexprs", "indpred"];

pub(super) fn call(facts: &Facts, call: HypopgCall<'_>) -> SqlResult<Vec<Row>> {
    use HypopgCall as C;
    let (state, one) = (&facts.core.hypothetical, |value: Datum| vec![vec![value]]);
    if matches!(call, C::Create(_) | C::Drop(_) | C::Hide(_) | C::Unhide(_)) {
        // A second attempt would find the effect of the first.
        facts.core.forbid_retry();
    }
    let find = |oid: Oid| state.lock().all.get(&oid).cloned();
    Ok(match call {
        C::Create(sql) => create(facts, sql)?,
        C::Drop(oid) => one(state.lock().remove(oid)?.into()),
        C::Reset => {
            state.lock().remove_all();
            Vec::new()
        }
        C::List => {
            let all = Vec::from_iter(state.lock().all.values().cloned());
            all.iter().map(|index| listed(facts, index)).collect::<SqlResult<_>>()?
        }
        C::Size(oid) => one(size(facts, oid, find(oid))?),
        C::Definition(oid) => one(find(oid).map_or(Datum::Null, |own| {
            Datum::text(current(facts, &own).map_or("<invalidated>".into(), |own| own.definition))
        })),
        C::Hide(oid) => one(hide(facts, oid)?.into()),
        C::Unhide(oid) => one(state.lock().hidden.remove(&oid).into()),
        C::UnhideAll => {
            state.lock().hidden.clear();
            Vec::new()
        }
        C::ListHidden => state.lock().hidden.iter().map(|oid| vec![Datum::Oid(*oid)]).collect(),
    })
}

/// The index as of the statement's catalog.
fn current(facts: &Facts, index: &Imagined) -> SqlResult<Hypothetical> {
    index.in_catalog(&facts.scope.catalog, facts.scope.spelling())
}

fn create(facts: &Facts, sql: &str) -> SqlResult<Vec<Row>> {
    let interrupt = || facts.check_cancel();
    let statements = syntax::parse_interruptible(sql, catalog::TABLE_OPTIONS, &interrupt);
    let mut rows = Vec::new();
    for (statement, number) in statements.map_err(without_position)?.iter().zip(1..) {
        let Stmt::CreateIndex(written) = &*statement.ast else {
            facts.warn(&format!("hypopg: SQL order #{number} is not a CREATE INDEX statement"));
            continue;
        };
        let new = bind(facts, statement).map_err(without_position)?;
        authorize(facts, new.table)?;
        let oid = facts.core.hypothetical.lock().free_oid()?;
        let name = name_of(oid, written, &new);
        let index = Imagined { oid, name: name.clone(), new, text_bytes: statement.text.len() };
        current(facts, &index)?;
        facts.core.hypothetical.lock().add(index)?;
        rows.push(vec![Datum::Oid(oid), Datum::text(name)]);
    }
    Ok(rows)
}

/// It would point into the function's argument, and not into the client's statement.
fn without_position(mut error: SqlError) -> SqlError {
    error.position = None;
    error
}

/// Unlike a real index, it needs no ownership of its table.
fn bind(facts: &Facts, statement: &syntax::Statement) -> SqlResult<NewIndex> {
    let (scope, effective) = (&facts.scope, facts.core.effective());
    let context = binder::BindContext {
        catalog: &scope.catalog,
        database: scope.database,
        search_path: &scope.authority.schemas,
        param_types: &[],
        types: &effective.types,
        user: &effective.identity.user,
        session_user: &effective.identity.session_user,
        rights: &Rights::unrestricted(scope.authority.rights.role()),
        row_security: true,
        privilege_rules: effective.types.version,
        optimizer: None,
        interrupt: &|| facts.check_cancel(),
    };
    match &binder::bind(statement, &context)?.plan {
        Plan::Ddl(plan) if let DdlPlan::CreateIndex { index, .. } = &**plan => Ok(index.clone()),
        _ => Err(SqlError::internal("CREATE INDEX creates no index")),
    }
}

/// # Errors
/// 42501 unless the statement's role may read every row and column of `table`.
fn authorize(facts: &Facts, table: Oid) -> SqlResult<()> {
    let scope = &facts.scope;
    let Some(stored) = scope.catalog.table(table) else {
        return Err(SqlError::no_relation(&table.to_string()));
    };
    scope.require(Privileges::USAGE, Securable::Schema(stored.schema))?;
    scope.require(Privileges::SELECT, Securable::Relation(table))?;
    if scope.authority.rights.is_bound_by_policies(stored, &scope.catalog) {
        let message = format!(
            "hypopg: cannot use hypothetical indexes on table \"{}\" with row-level security",
            stored.name
        );
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    Ok(())
}

/// `<14000>btree_public_orders_user_id`. It has the schema only if the statement has.
fn name_of(oid: Oid, written: &CreateIndexStmt, new: &NewIndex) -> String {
    let keys =
        new.columns.iter().map(|key| if key.expression.is_some() { "expr" } else { &key.name });
    let mut parts = vec![new.method.as_str()];
    parts.extend(written.table.schema());
    parts.push(written.table.name());
    parts.extend(keys.chain(new.include.iter().map(String::as_str)));
    let mut name = format!("<{oid}>{}", parts.join("_"));
    name.truncate(name.floor_char_boundary(NAME_BYTES_MAX));
    name
}

/// A row of `hypopg()`.
fn listed(facts: &Facts, index: &Imagined) -> SqlResult<Row> {
    facts.check_cancel()?;
    let pg_index = virtual_tables::lookup("pg_catalog", "pg_index");
    let pg_index = pg_index.ok_or_else(|| SqlError::internal("pg_index is missing"))?;
    let valid = current(facts, index).ok().zip(facts.scope.catalog.table(index.new.table));
    let described =
        valid.map(|(own, table)| system_tables::index_row(pg_index, table, own.index()));
    let column = |name: &str| Some(described.as_ref()?[pg_index.column_index(name)?].clone());
    let mut row = vec![
        described.is_none().into(),
        Datum::text(&index.name),
        Datum::Oid(index.oid),
        Datum::Oid(index.new.table),
        Datum::Int4((index.new.columns.len() + index.new.include.len()) as i32),
    ];
    row.extend(PG_INDEX_COLUMNS.map(|name| column(name).unwrap_or_default()));
    row.push(Datum::Oid(method_oid(&index.new.method)));
    Ok(row)
}

/// NULL if the index no longer fits its table.
fn size(facts: &Facts, oid: Oid, index: Option<Arc<Imagined>>) -> SqlResult<Datum> {
    let index = index.ok_or_else(|| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("oid {oid} is not a hypothetical index"))
    })?;
    let Ok(index) = current(facts, &index) else { return Ok(Datum::Null) };
    authorize(facts, index.table())?;
    let advisor = facts.server.services.advice.get()?;
    Ok(Datum::Int8(advisor.index_bytes(&facts.server, &facts.scope.catalog, &index).cast_signed()))
}

/// False if there is no such index, or if it is hidden already.
fn hide(facts: &Facts, oid: Oid) -> SqlResult<bool> {
    let real = facts.scope.catalog.index(oid);
    if real.is_some_and(|(_, index)| index.id == ROWS_INDEX) {
        return Err(SqlError::unsupported("hiding a primary key that holds the rows of its table"));
    }
    let mut state = facts.core.hypothetical.lock();
    Ok((real.is_some() || state.all.contains_key(&oid)) && state.hidden.insert(oid))
}
