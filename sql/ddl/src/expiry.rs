//! What a schema change must preserve of the tables whose rows expire.

use binder::check_expiration;
use catalog::expiry::EXPRESSION;
use catalog::expiry_effects::check_levels;
use catalog::{Catalog, Oid, difference};
use plan::{AlterTable, DdlPlan};
use sql_error::{SqlError, SqlResult, sqlstate};

/// Checks the result of the whole statement, which may drop a column and replace the expression together.
///
/// # Errors
/// 42703 if an expression has lost a column, even if a new column has its name.
pub(super) fn refuse_dropped_columns(
    plan: &DdlPlan,
    before: &Catalog,
    after: &Catalog,
) -> SqlResult<()> {
    for (old, new) in
        difference::changed_tables(before, after).filter_map(|(old, new)| old.zip(new))
    {
        if new.expiration().is_none() || sets_expiration(plan, new.oid) {
            continue;
        }
        for dropped in old.columns.iter().filter(|own| new.column(own.id).is_none()) {
            if check_expiration(before, old)?.contains(&dropped.id) {
                let (table, column) = (&old.name, &dropped.name);
                let message =
                    format!("{EXPRESSION} of table \"{table}\" needs column \"{column}\"");
                return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message)
                    .with_hint("Reset the option, or set it anew."));
            }
        }
    }
    Ok(())
}

/// # Errors
/// Those of [`check_levels`] and [`check_expiration`].
pub(super) fn check_changed(before: &Catalog, after: &Catalog) -> SqlResult<()> {
    let changed = difference::changed_tables(before, after).filter_map(|(_, new)| new);
    for table in changed.filter(|table| table.has_expiry_options()) {
        check_levels(table, after)?;
        check_expiration(after, table)?;
    }
    Ok(())
}

fn sets_expiration(plan: &DdlPlan, oid: Oid) -> bool {
    let sets =
        |action: &AlterTable| matches!(action, AlterTable::SetOptions { expiration: Some(_), .. });
    matches!(plan, DdlPlan::AlterTable { table, actions, .. } if *table == oid && actions.iter().any(sets))
}
