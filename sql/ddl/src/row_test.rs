//! The constraints that one row alone satisfies or violates: NOT NULL, CHECK, a domain's, and a partition's bound.

use catalog::{ColumnId, Oid};
use datum::Datum;
use executor::execution::ExecContext;
use executor::pages::Pages;
use executor::table_code::TableCode;
use executor::write::admits;
use expr::{Expr, Needs};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::sync::Arc;

pub(crate) struct RowTest {
    pub code: Arc<TableCode>,
    /// The ordinals that the rule reads.
    pub columns: Vec<usize>,
    rule: Rule,
    violation: SqlError,
}

enum Rule {
    NotNull(usize),
    Check(Expr),
    /// Over the value of this column alone.
    Domain(usize, Expr),
    Partition,
}

impl RowTest {
    /// `None` if the same statement has dropped the column.
    pub fn not_null(code: Arc<TableCode>, column: ColumnId) -> Option<Self> {
        let at = code.table.ordinal(column)?;
        let violation = contains_nulls(&code, at);
        Some(Self { code, columns: vec![at], rule: Rule::NotNull(at), violation })
    }

    pub fn check(code: Arc<TableCode>, name: &str, ctx: &ExecContext) -> SqlResult<Self> {
        let parts = code.parts(&ctx.catalog)?;
        let Some(check) = parts.checks.iter().find(|check| check.name == name) else {
            return Err(SqlError::internal(format!("check {name} is not in its table's plan")));
        };
        let (columns, violation) = (check.expr.columns(), violated(&code, name));
        Ok(Self { code, columns, rule: Rule::Check(check.expr.clone()), violation })
    }

    /// Tests the column at `ordinal` against one `check` of its domain, or else against NOT NULL.
    pub fn domain(
        code: Arc<TableCode>,
        ordinal: usize,
        (domain, check): (Oid, Option<Oid>),
        ctx: &ExecContext,
    ) -> SqlResult<Self> {
        let (rule, state, what) = match check {
            Some(check) => (
                Rule::Domain(ordinal, binder::domain_check(&ctx.catalog, domain, check)?),
                sqlstate::CHECK_VIOLATION,
                "values that violate the new constraint",
            ),
            None => (Rule::NotNull(ordinal), sqlstate::NOT_NULL_VIOLATION, "null values"),
        };
        let (table, column) = (&code.table.name, &code.table.columns[ordinal].name);
        let message = format!("column \"{column}\" of table \"{table}\" contains {what}");
        let violation =
            SqlError::new(state, message).with_table(&code.schema_name, table).with_column(column);
        Ok(Self { code, columns: vec![ordinal], rule, violation })
    }

    /// `leaf` is `named`, or one of its partitions.
    pub fn partition(leaf: Arc<TableCode>, named: &TableCode, is_default: bool) -> Self {
        let table = &named.table.name;
        let message = match is_default {
            true => format!(
                "updated partition constraint for default partition \"{table}\" would be violated by some row"
            ),
            false => {
                format!("partition constraint of relation \"{table}\" is violated by some row")
            }
        };
        let violation =
            SqlError::new(sqlstate::CHECK_VIOLATION, message).with_table(&named.schema_name, table);
        Self { columns: (0..leaf.width()).collect(), code: leaf, rule: Rule::Partition, violation }
    }

    pub fn calls_routine(&self) -> bool {
        matches!(&self.rule, Rule::Check(expr) | Rule::Domain(_, expr) if expr.calls_routine())
    }

    /// For EXPLAIN.
    pub fn describe(&self) -> String {
        let name = |at: &usize| &self.code.table.columns[*at].name;
        match &self.rule {
            Rule::NotNull(at) => format!("{} IS NOT NULL", name(at)),
            Rule::Check(_) => {
                let columns = Vec::from_iter(self.columns.iter().map(|at| name(at).as_str()));
                format!("CHECK on {}", columns.join(", "))
            }
            Rule::Domain(at, _) => format!("the domain of {}", name(at)),
            Rule::Partition => "the partition's bound".to_owned(),
        }
    }

    /// The large values that the rule reads.
    pub fn needs(&self) -> Needs {
        if matches!(self.rule, Rule::NotNull(_)) { Needs::default() } else { Needs::all() }
    }

    /// VALIDATE CONSTRAINT has writers beside it, so all rows are read at one timestamp: a row that moves must not be missed.
    ///
    /// # Errors
    /// As [`test`](Self::test).
    pub async fn test_all(&self, ctx: &Arc<ExecContext>) -> SqlResult<()> {
        let (code, now) = (&self.code, ctx.read_at_now().await?);
        let mut pages = Pages::of_columns(code, &self.columns, now, ctx)?;
        let mut row = vec![Datum::Null; code.width()];
        while let Some(mut hits) = pages.next().await? {
            ctx.note_work(hits.left(), hits.bytes()).await?;
            while hits.prepare(code, None, ctx.values_at(now), || self.needs()).await? {
                while let Some(hit) = hits.take(code)? {
                    hit.decode(&self.columns, &mut row)?;
                    self.test(&row, ctx)?;
                }
            }
        }
        Ok(())
    }

    /// # Errors
    /// 23502, 23514, and those of the expression.
    pub fn test(&self, row: &[Datum], ctx: &ExecContext) -> SqlResult<()> {
        let holds = |expr: &Expr, row: &[Datum]| -> SqlResult<bool> {
            Ok(expr.eval(row, &ctx.eval())?.as_bool() != Some(false))
        };
        let is_valid = match &self.rule {
            Rule::NotNull(at) => !row[*at].is_null(),
            Rule::Check(expr) => holds(expr, row)?,
            Rule::Domain(at, expr) => holds(expr, &row[*at..=*at])?,
            Rule::Partition => admits(ctx, &self.code, row)?,
        };
        if is_valid { Ok(()) } else { Err(self.violation.clone()) }
    }
}

pub(crate) fn contains_nulls(code: &TableCode, ordinal: usize) -> SqlError {
    let (table, column) = (&code.table.name, &code.table.columns[ordinal].name);
    let message = format!("column \"{column}\" of relation \"{table}\" contains null values");
    SqlError::new(sqlstate::NOT_NULL_VIOLATION, message)
        .with_table(&code.schema_name, table)
        .with_column(column)
}

pub(crate) fn violated(code: &TableCode, check: &str) -> SqlError {
    let table = &code.table.name;
    let message =
        format!("check constraint \"{check}\" of relation \"{table}\" is violated by some row");
    SqlError::new(sqlstate::CHECK_VIOLATION, message)
        .with_table(&code.schema_name, table)
        .with_constraint(check)
}
