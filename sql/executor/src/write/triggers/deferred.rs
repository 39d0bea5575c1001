//! Constraint triggers that wait for COMMIT or SET CONSTRAINTS ... IMMEDIATE.
//!
//! A trigger fires as the role that queued it, as in PostgreSQL 18: the role at COMMIT may be a stronger one.

use super::Triggers;
use crate::deferred::{DeferredEvent, Event};
use crate::execution::ExecContext;
use catalog::Oid;
use settings::{Delegate, Restriction};
use sql_error::SqlResult;
use std::sync::Arc;

/// Fires the pending triggers of `constraints` (`None`: of all), and those that they defer in turn.
pub async fn fire_deferred(ctx: &ExecContext, constraints: Option<&[Oid]>) -> SqlResult<()> {
    let take = |from| ctx.host.deferred().lock().triggers.take(from, constraints);
    let mut from = 0;
    while let Some((at, DeferredEvent { table, constraint, event, queued_by, made_by })) =
        take(from)
    {
        from = at + 1;
        // The transaction may have dropped the trigger since.
        let Some(table) = ctx.catalog.table(table) else { continue };
        let mut all = table.triggers.iter();
        if let Some(trigger) =
            all.find(|own| own.constraint.is_some_and(|own| own.oid == constraint))
        {
            let code = ctx.code(table)?;
            let as_queued = context_for(queued_by, ctx);
            let ctx = as_queued.as_deref().unwrap_or(ctx);
            let triggers = Triggers { ctx, code: &code, assigned: &[], is_in_action: false };
            triggers.call_with_rows_of(made_by, trigger, Event::clone(&event), Vec::new()).await?;
        }
    }
    Ok(())
}

/// `None` if the trigger gains nothing by running in `ctx`.
fn context_for(queued_by: Delegate, ctx: &ExecContext) -> Option<Arc<ExecContext>> {
    let is_trusted = queued_by.restriction == Restriction::None
        && (queued_by.role == ctx.role() || ctx.is_all_powerful(queued_by.role));
    let restriction = queued_by.restriction.max(Restriction::AllowsDeferral);
    (!is_trusted).then(|| ctx.acting_for(Delegate { restriction, ..queued_by }))
}
