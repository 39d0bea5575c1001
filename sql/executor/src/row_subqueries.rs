//! Subqueries that the writer evaluates for each row: those of policies, of views WITH CHECK OPTION, of RETURNING and
//! of ON CONFLICT. Like every query of a statement, they do not see that statement's writes.

use crate::execution::ExecContext;
use crate::rows;
use datum::Datum;
use plan::{RowCheck, Subqueries, WritePlan};
use sql_base::Row;
use sql_error::{SqlError, SqlResult};
use std::sync::Arc;

#[derive(Clone, Copy)]
pub struct RowEvaluator<'a> {
    ctx: &'a ExecContext,
}

impl<'a> RowEvaluator<'a> {
    /// Must be called before the first write of `plan`.
    pub fn new(plan: &WritePlan, ctx: &'a ExecContext) -> Self {
        if plan.has_row_subqueries() {
            ctx.txn.pin_statement();
        }
        Self { ctx }
    }

    pub async fn first_violated<'c>(
        &self,
        checks: &'c [RowCheck],
        row: &[Datum],
    ) -> SqlResult<Option<&'c RowCheck>> {
        for check in checks {
            let extended = match &check.subqueries {
                Some(subqueries) => Some(self.extended(subqueries, row).await?),
                None => None,
            };
            let value = self.ctx.evaluate(&check.expr, extended.as_deref().unwrap_or(row)).await?;
            if value.as_bool() != Some(true) {
                return Ok(Some(check));
            }
        }
        Ok(None)
    }

    /// `row` with the values of `subqueries`.
    pub async fn extended(&self, subqueries: &Subqueries, row: &[Datum]) -> SqlResult<Row> {
        let mut row = row.to_vec();
        row.resize(subqueries.start, Datum::Null);
        let ctx = Arc::new(self.ctx.with_cte_rows(Subqueries::INPUT, vec![row]));
        let node = rows::plan(&subqueries.rel, &subqueries.plans, &ctx)?;
        let rows = Box::pin(async { rows::stream(&node, &ctx).await?.next(1).await }).await?;
        rows.and_then(|mut rows| rows.pop())
            .ok_or_else(|| SqlError::internal("subqueries have lost their row"))
    }
}
