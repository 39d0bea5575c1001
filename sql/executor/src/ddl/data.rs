//! What a schema change does to rows: write new ones, check constraints.
//!
//! All of it reads the newest rows, the transaction's own included: nobody writes to the table, but for VALIDATE.

use super::code_of;
use crate::access::Cursor;
use crate::execution::ExecContext;
use crate::table_code::TableCode;
use crate::write::{check_old_rows, check_partition_rows, violation};
use catalog::ConstraintKind;
use core_domain::{PackedRows, ReadAt};
use datum::Datum;
use expr::Needs;
use schema_changes::Validation;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

/// Writes what must be new. A duplicate may be found late, at the latest by a call without rows.
pub(super) async fn insert(code: &TableCode, new: PackedRows, ctx: &ExecContext) -> SqlResult<()> {
    if let Some(key) = ctx.txn.insert(new, ctx.wait()).await? {
        return Err(violation::duplicate_in_new(code, &key, &ctx.types)?);
    }
    Ok(ctx.txn.spill().await?)
}

pub(super) fn contains_nulls(code: &TableCode, ordinal: usize) -> SqlError {
    let column = &code.table.columns[ordinal].name;
    SqlError::new(
        "23502",
        format!("column \"{column}\" of relation \"{}\" contains null values", code.table.name),
    )
    .with_table(&code.schema_name, &code.table.name)
    .with_column(column)
}

/// Checks what a new constraint says about rows that are there.
pub async fn validate(validation: &Validation, ctx: &Arc<ExecContext>) -> SqlResult<()> {
    match *validation {
        Validation::NotNull { table, column } => {
            let code = code_of(table, ctx)?;
            let Some(ordinal) = code.table.ordinal(column) else { return Ok(()) };
            let mut cursor = Cursor::by_key_prefix(&code, &[], ReadAt::Latest)?;
            while let Some(page) =
                cursor.next_for(ctx, &[ordinal], usize::MAX, Needs::default).await?
            {
                ctx.check_cancel()?;
                if page.iter().any(|found| found.row[ordinal].is_null()) {
                    return Err(contains_nulls(&code, ordinal));
                }
            }
            Ok(())
        }
        Validation::Index { table, index } => super::index_check::check(table, index, ctx).await,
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
            let Some(found) =
                code.table.constraint(constraint).filter(|own| own.kind.is_enforced()).cloned()
            else {
                return Ok(());
            };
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
    let check = check.map(|check| binder::domain_check(&ctx.catalog, domain, check)).transpose()?;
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

pub(super) fn violated(code: &TableCode, check: &str) -> SqlError {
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
