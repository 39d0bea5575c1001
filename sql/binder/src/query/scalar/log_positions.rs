//! Log positions in stored definitions. They were text before the type `pg_lsn` existed, and stay text in the definitions of
//! that time: `COALESCE(restart_lsn, 'none')` must still bind, and the columns of a view must keep their types.
//!
//! | Source of the position | How a later definition asks for `pg_lsn` |
//! |---|---|
//! | `pg_current_wal_lsn()`, `pg_lsn(...)` | The call has an overload mark |
//! | A system table, in a view | The view depends on the table's first column of that type |

use crate::query::from::{depends_on, virtual_scan};
use crate::query::policy::view_of_text;
use crate::query::select::project;
use crate::state::Binder;
use catalog::VirtualTable;
use datum::SqlType;
use expr::{CoercionContext, Expr, ResolvedCall};
use plan::Rel;
use syntax::Result;
use syntax::ast::Call;

/// Gives the call of a built-in function the type that it was written for.
pub(super) fn settle_position(
    binder: &Binder<'_>,
    call: &Call,
    resolved: &mut ResolvedCall,
) -> Result<()> {
    let ("pg_current_wal_lsn" | "pg_lsn", ResolvedCall::Scalar(value)) =
        (call.name.name(), resolved)
    else {
        return Ok(());
    };
    if binder.binds_stored_text() && call.overload.is_none() {
        *value = position_as_text(binder, value.clone())?;
    } else {
        binder.note(|notes| _ = notes.log_positions.insert(call.name.pos()));
    }
    Ok(())
}

/// The rows of a system table, with positions of the type that the query was written for.
pub(crate) fn system_rows(binder: &mut Binder<'_>, table: &'static VirtualTable) -> Result<Rel> {
    let scan = virtual_scan(table);
    let Some(first) = table.columns.iter().position(|own| own.ty == SqlType::PgLsn) else {
        return Ok(scan);
    };
    match view_of_text(binder) {
        None => {
            binder.found.note_use(table.oid, Some(first));
            Ok(scan)
        }
        Some(view) if depends_on(view, table, first) => Ok(scan),
        Some(_) => {
            let names = Vec::from_iter(table.columns.iter().map(|own| own.name.to_owned()));
            let columns = table.columns.iter().enumerate();
            let values =
                columns.map(|(at, own)| position_as_text(binder, Expr::column(at, own.ty.clone())));
            Ok(project(scan, values.collect::<Result<_>>()?, &names))
        }
    }
}

fn position_as_text(binder: &Binder<'_>, value: Expr) -> Result<Expr> {
    if *value.sql_type() != SqlType::PgLsn {
        return Ok(value);
    }
    binder.resolver.coerce(value, &SqlType::Text.into(), CoercionContext::Explicit)
}
