//! What a schema change does to rows: copy tables, check constraints.
//!
//! All of it reads the newest rows, the transaction's own included: nobody writes to the table, but for VALIDATE.

use super::code_of;
use crate::error::{SqlError, SqlResult};
use crate::exec::access::Cursor;
use crate::exec::context::ExecContext;
use crate::exec::outcome::Row;
use crate::exec::statistics::activity::Changes;
use crate::exec::table_code::{TableCode, TableParts};
use crate::exec::write::{check_old_rows, check_partition_rows, violation};
use catalog::change::Validation;
use catalog::{Catalog, ConstraintKind, Rewrite};
use core_domain::{Key, ReadAt, Value};
use datum::Datum;
use expr::Expr;
use planner::Check;
use std::collections::HashMap;
use std::sync::Arc;

/// Writes what must be new. A duplicate may be found late, at the latest by a call without rows.
pub(super) async fn insert(
    code: &TableCode,
    new: Vec<(Key, Value)>,
    ctx: &ExecContext,
) -> SqlResult<()> {
    if let Some(key) = ctx.txn.insert(new, ctx.wait()).await? {
        return Err(violation::duplicate_in_new(code, &key, &ctx.types)?);
    }
    Ok(ctx.txn.spill().await?)
}

/// The entries of rows in all indexes. All are new: so are the indexes.
fn entries(
    code: &TableCode,
    rows: &[(Key, Row)],
    ctx: &ExecContext,
) -> SqlResult<Vec<(Key, Value)>> {
    let mut new = Vec::new();
    for index in &code.indexes {
        let eval = ctx.eval();
        for (key, row) in rows {
            new.extend(index.entry(row, key, &eval)?.map(|entry| (entry.key, entry.value)));
        }
    }
    Ok(new)
}

/// Copies a table's rows to its new storage, converted to its new columns.
pub(super) async fn rewrite(
    rewrite: &Rewrite,
    old: &Arc<Catalog>,
    conversions: &HashMap<u32, Vec<(String, Expr)>>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let code = code_of(rewrite.table, ctx)?;
    let old_table = old.table(rewrite.table).ok_or_else(|| {
        SqlError::internal(format!("table {} was not there before", rewrite.table))
    })?;
    // Not through the cache: it holds one version per table, the new one.
    let from = Arc::new(TableCode::new(old_table, old)?);
    let parts = code.parts(&ctx.catalog)?;
    let as_added = parts_as_added(rewrite, &ctx.catalog)?;
    let defaults = &as_added.as_ref().unwrap_or(&parts).defaults;
    // Those that held before.
    let holds = |check: &&Check| {
        // Those of domains have no name.
        code.table.constraint_named(&check.name).is_none_or(|constraint| constraint.validated)
    };
    let checks: Vec<&Check> = parts.checks.iter().filter(holds).collect();
    // Per new column: where its value comes from.
    let sources: Vec<Option<usize>> =
        code.table.columns.iter().map(|column| old_table.ordinal(column.id)).collect();
    let mut converted: HashMap<usize, &Expr> = HashMap::new();
    for (name, expr) in conversions.get(&rewrite.table).into_iter().flatten() {
        if let Some((ordinal, _)) = code.table.column_named(name) {
            converted.insert(ordinal, expr);
        }
    }
    // The statement has chosen the conversions and the new defaults, and the table's owner all other expressions.
    let as_owner = ctx.maintaining(rewrite.table);
    let all: Vec<usize> = (0..from.width()).collect();
    let mut cursor = Cursor::by_key_prefix(&from, &[], ReadAt::Latest)?;
    while let Some(page) = cursor.next(ctx, &all, usize::MAX).await? {
        ctx.check_cancel()?;
        let hidden = match code.row_keys.is_hidden() {
            true => ctx.host.shared().numbers.row_ids(page.len(), code.table.row_id_min).await?,
            false => 0..0,
        };
        let mut hidden = hidden.into_iter();
        let mut rows = Vec::with_capacity(page.len());
        {
            let (eval, by_owner) = (ctx.eval(), as_owner.eval());
            for found in page {
                let mut row = Vec::with_capacity(sources.len());
                for (ordinal, source) in sources.iter().enumerate() {
                    row.push(match (converted.get(&ordinal), source) {
                        (Some(expr), _) => expr.eval(&found.row, &eval)?,
                        (None, Some(source)) => found.row[*source].clone(),
                        (None, None) => defaults[ordinal].eval(&[], &eval)?,
                    });
                }
                for (ordinal, expr) in &parts.generated {
                    row[*ordinal] = expr.eval(&row, &by_owner)?;
                }
                let mut columns = code.table.columns.iter().zip(&row);
                if let Some(ordinal) = columns.position(|(c, value)| c.not_null && value.is_null())
                {
                    return Err(contains_nulls(&code, ordinal));
                }
                for check in &checks {
                    if matches!(check.expr.eval(&row, &by_owner)?, Datum::Bool(false)) {
                        return Err(violated(&code, &check.name));
                    }
                }
                let key = match hidden.next() {
                    Some(id) => code.row_keys.hidden(id),
                    None => code.row_keys.of_row(&row)?,
                };
                rows.push((key, row));
            }
        }
        ctx.count_changes(&code, Changes::inserted(rows.len()));
        let mut new = entries(&code, &rows, &as_owner)?;
        new.extend(rows.into_iter().map(|(key, row)| (key, code.encoder.encode(&row))));
        insert(&code, new, ctx).await?;
    }
    insert(&code, Vec::new(), ctx).await?;
    super::index_build::fill_inverted(rewrite.table, &as_owner).await
}

/// The table's expressions with the defaults that its new columns were added with. `None` if they still have those.
fn parts_as_added(rewrite: &Rewrite, catalog: &Catalog) -> SqlResult<Option<Arc<TableParts>>> {
    let Some(catalog) = catalog.with_added_defaults(rewrite) else { return Ok(None) };
    let table = catalog.table(rewrite.table);
    table.map(|table| TableCode::new(table, &catalog)?.parts(&catalog)).transpose()
}

fn contains_nulls(code: &TableCode, ordinal: usize) -> SqlError {
    let column = &code.table.columns[ordinal].name;
    SqlError::new(
        "23502",
        format!("column \"{column}\" of relation \"{}\" contains null values", code.table.name),
    )
    .with_table(&code.schema_name, &code.table.name)
    .with_column(column)
}

/// Checks what a new constraint says about rows that are there.
pub(crate) async fn validate(validation: &Validation, ctx: &Arc<ExecContext>) -> SqlResult<()> {
    match *validation {
        Validation::NotNull { table, column } => {
            let code = code_of(table, ctx)?;
            let Some(ordinal) = code.table.ordinal(column) else { return Ok(()) };
            let mut cursor = Cursor::by_key_prefix(&code, &[], ReadAt::Latest)?;
            while let Some(page) = cursor.next(ctx, &[ordinal], usize::MAX).await? {
                ctx.check_cancel()?;
                if page.iter().any(|found| found.row[ordinal].is_null()) {
                    return Err(contains_nulls(&code, ordinal));
                }
            }
            Ok(())
        }
        Validation::Domain { table, column, domain, check } => {
            let code = code_of(table, ctx)?;
            let Some(ordinal) = code.table.ordinal(column) else { return Ok(()) };
            validate_domain(&code, ordinal, domain, check, ctx).await
        }
        Validation::Partition { table, is_default } => {
            validate_partition(&*code_of(table, ctx)?, is_default, ctx).await
        }
        Validation::Constraint { table, constraint } => {
            let code = code_of(table, ctx)?;
            let Some(found) = code.table.constraint(constraint).cloned() else { return Ok(()) };
            match &found.kind {
                ConstraintKind::PrimaryKey { .. }
                | ConstraintKind::Unique { .. }
                | ConstraintKind::Exclusion { .. } => Ok(()),
                ConstraintKind::Check(_) => validate_check(&code, &found.name, ctx).await,
                ConstraintKind::ForeignKey(key) => check_old_rows(ctx, &code, &found, key).await,
            }
        }
    }
}

async fn validate_partition(
    code: &TableCode,
    is_default: bool,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    if check_partition_rows(ctx, &code.table).await? {
        return Ok(());
    }
    let table = &code.table.name;
    let message = match is_default {
        true => format!(
            "updated partition constraint for default partition \"{table}\" would be violated by some row"
        ),
        false => format!("partition constraint of relation \"{table}\" is violated by some row"),
    };
    Err(SqlError::new("23514", message).with_table(&code.schema_name, table))
}

/// Tests a column against one check of its domain, or else against NOT NULL.
async fn validate_domain(
    code: &Arc<TableCode>,
    ordinal: usize,
    domain: u32,
    check: Option<u32>,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let (table, column) = (&code.table.name, &code.table.columns[ordinal].name);
    let (sqlstate, what) = if check.is_some() {
        ("23514", "values that violate the new constraint")
    } else {
        ("23502", "null values")
    };
    let check =
        check.map(|check| planner::domain_check(&ctx.catalog, domain, check)).transpose()?;
    let mut cursor = Cursor::by_key_prefix(code, &[], ReadAt::Latest)?;
    while let Some(page) = cursor.next(ctx, &[ordinal], usize::MAX).await? {
        ctx.check_cancel()?;
        let eval = ctx.eval();
        for found in &page {
            let value = &found.row[ordinal..=ordinal];
            let is_valid = match &check {
                Some(check) => check.eval(value, &eval)?.as_bool() != Some(false),
                None => !value[0].is_null(),
            };
            if !is_valid {
                let message = format!("column \"{column}\" of table \"{table}\" contains {what}");
                return Err(SqlError::new(sqlstate, message)
                    .with_table(&code.schema_name, table)
                    .with_column(column));
            }
        }
    }
    Ok(())
}

/// VALIDATE CONSTRAINT has writers beside it: a row that moves while the table is read must not be missed.
async fn now(ctx: &ExecContext) -> SqlResult<ReadAt> {
    Ok(ctx.read_at_now().await?)
}

fn violated(code: &TableCode, check: &str) -> SqlError {
    let table = &code.table.name;
    let message =
        format!("check constraint \"{check}\" of relation \"{table}\" is violated by some row");
    SqlError::new("23514", message).with_table(&code.schema_name, table).with_constraint(check)
}

async fn validate_check(
    code: &Arc<TableCode>,
    name: &str,
    ctx: &Arc<ExecContext>,
) -> SqlResult<()> {
    let parts = code.parts(&ctx.catalog)?;
    let Some(check) = parts.checks.iter().find(|check| check.name == name) else {
        return Err(SqlError::internal(format!("check {name} is not in its table's plan")));
    };
    let wanted = check.expr.columns();
    let mut cursor = Cursor::by_key_prefix(code, &[], now(ctx).await?)?;
    while let Some(page) = cursor.next(ctx, &wanted, usize::MAX).await? {
        ctx.check_cancel()?;
        let eval = ctx.eval();
        for found in page {
            if matches!(check.expr.eval(&found.row, &eval)?, Datum::Bool(false)) {
                return Err(violated(code, name));
            }
        }
    }
    Ok(())
}
