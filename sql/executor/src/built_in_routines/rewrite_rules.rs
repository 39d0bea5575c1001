//! `ts_rewrite` with the rules that a query returns.

use crate::nested::Nested;
use datum::{Datum, SqlType, TsQuery};
use expr::query_rewrite::Rewriter;
use sql_error::{SqlError, SqlResult, sqlstate};

/// Each row of `sql` is a target and its substitute. They apply in their order.
pub(super) async fn apply(query: &Datum, sql: &str, host: &mut dyn Nested) -> SqlResult<Datum> {
    let mut query = match query {
        Datum::Tsquery(own) if own.root().is_some() => TsQuery::clone(own),
        empty => return Ok(empty.clone()),
    };
    let (rules, types) = super::query(sql, host).await?;
    if types.len() != 2 || types.iter().any(|own| own.ty != SqlType::Tsquery) {
        let message = "ts_rewrite query must return two tsquery columns";
        return Err(SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message));
    }
    let ctx = host.eval();
    let rewriter = Rewriter { ctx: &ctx, is_released: false };
    for rule in &rules.rows {
        if let [Datum::Tsquery(target), Datum::Tsquery(substitute)] = &rule[..] {
            query = rewriter.replace(&query, target, substitute)?;
        }
    }
    Ok(rewriter.normalize(&query)?.into())
}
