//! Writes the rows that a merge or a resolution has decided on.

use super::locks::Locked;
use super::{Mark, marks};
use core_domain::{Key, Timestamp};
use executor::execution::ExecContext;
use executor::table_code::{IndexCode, TableCode};
use executor::write::Effects;
use executor::write::provisional::{Replacement, merge_rows};
use expr::{Expr, Volatility};
use sql_base::Row;
use sql_error::SqlResult;
use std::collections::BTreeMap;
use std::sync::Arc;

/// A row as it was and as it will be.
pub(super) struct RowChange {
    pub code: Arc<TableCode>,
    pub key: Key,
    pub old: Option<Row>,
    pub new: Option<Row>,
    /// What the key holds, unless a routine may write it first.
    pub locked: Option<Locked>,
    /// The writer of `new`, if that was provisional.
    pub mark: Option<Mark>,
    /// `new` is written even if it is the same as `old`.
    pub is_renewed: bool,
    /// The commit that has already deleted the row, if only its mark changes. Zero for this transaction.
    pub deleted_at: Option<Timestamp>,
}

impl RowChange {
    pub fn is_written(&self) -> bool {
        (self.is_renewed && self.new.is_some())
            || !same(&self.code, self.old.as_ref(), self.new.as_ref())
    }
}

/// Table by table, as if all had changed in one moment. No trigger of these tables fires.
pub(super) async fn write_rows(
    ctx: &Arc<ExecContext>,
    rows: &[&RowChange],
    mut effects: Effects,
) -> SqlResult<()> {
    let mut tables: BTreeMap<u32, Vec<&RowChange>> = BTreeMap::new();
    for row in rows.iter().filter(|row| row.is_written()) {
        tables.entry(row.code.table.oid).or_default().push(row);
    }
    for changed in tables.into_values() {
        let change = |row: &&RowChange| Replacement {
            key: row.key.clone(),
            old: row.old.clone(),
            new: row.new.clone(),
            locked: row.locked.clone(),
        };
        let changes = changed.iter().map(change).collect();
        merge_rows(ctx, changed[0].code.clone(), changes, &mut effects).await?;
    }
    for row in rows.iter().filter(|row| row.is_written() || row.deleted_at.is_some()) {
        if let Some(mark) = &row.mark {
            let deleted_at = row.new.is_none().then(|| row.deleted_at.unwrap_or(Timestamp::ZERO));
            marks::store(ctx, &row.key, mark, deleted_at)?;
        }
    }
    effects.finish(ctx).await
}

/// Gives the columns at `ordinals` their defaults, which run as the table's owner.
pub(super) fn fill_defaults(
    ctx: &Arc<ExecContext>,
    code: &TableCode,
    row: &mut Row,
    ordinals: &[usize],
) -> SqlResult<()> {
    let (parts, as_owner) = (code.parts(&ctx.catalog)?, ctx.acting_for(ctx.owner_of(&code.table)));
    // The write computes the generated ones.
    for at in ordinals.iter().filter(|at| code.table.columns[**at].generated.is_none()) {
        row[*at] = parts.defaults[*at].eval(&[], &as_owner.eval())?;
    }
    Ok(())
}

pub(super) fn copy_columns(from: &Row, to: &mut Row, ordinals: &[usize]) {
    for at in ordinals {
        to[*at].clone_from(&from[*at]);
    }
}

/// Whether writing a row of the table evaluates anything but immutable built-in functions.
pub(super) fn runs_user_code(code: &TableCode, ctx: &ExecContext) -> bool {
    let is_opaque =
        |expr: &Expr| expr.calls_routine() || expr.volatility() != Volatility::Immutable;
    let ancestors = ctx.catalog.ancestors(code.table.oid);
    ancestors.flat_map(|own| own.partition_key_parts()).any(|part| part.expression().is_some())
        || code.indexes.iter().chain(&code.inverted).any(IndexCode::calls_routine)
        || code.parts(&ctx.catalog).is_ok_and(|parts| {
            // The checks of domains have no name, and hide their expressions in a cast.
            parts.checks.iter().any(|check| check.name.is_empty() || is_opaque(&check.expr))
                || parts.generated.iter().any(|(_, expr)| is_opaque(expr))
        })
}

pub(super) fn same(code: &TableCode, a: Option<&Row>, b: Option<&Row>) -> bool {
    match (a, b) {
        (Some(a), Some(b)) => {
            a.iter().zip(b).take(code.width()).all(|(a, b)| expr::is_identical(a, b))
        }
        (None, None) => true,
        (Some(_), None) | (None, Some(_)) => false,
    }
}
