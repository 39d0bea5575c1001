//! The rows of one run of a subquery, and what they mean for a row of the query around it.

use super::keys::{self, KeySet};
use crate::execution::{ALL, Demand, Input, QueryContext};
use datum::{ColumnType, Datum};
use expr::work::STEP;
use expr::{EvalContext, Expr};
use plan::ApplyKind;
use plan::physical::Apply;
use sql_base::Row;
use sql_base::memory::{Kept, row_bytes};
use sql_error::{SqlError, SqlResult, sqlstate};

/// ANY and ALL over fewer rows compare them one by one.
const HASHED_ROWS_MIN: usize = 8;

#[derive(Default)]
pub struct Answer {
    /// As far as they are needed. If it is hashed, those with a NULL in their key come first.
    rows: Vec<Row>,
    hashed: Option<Hashed>,
    /// Of all rows that the subquery gave.
    pub bytes: usize,
    kept: Kept,
}

/// The keys that ANY or ALL compares.
struct Hashed {
    /// Those without a NULL.
    keys: KeySet,
    /// How many of the rows have a NULL in theirs.
    partial_rows: usize,
}

impl Answer {
    /// Whether a left row passes the guard. If the guard fails, so does the expression that it is taken from, where that is asked for.
    pub fn is_needed(plan: &Apply, row: &[Datum], context: &QueryContext) -> SqlResult<bool> {
        match plan.guard.as_ref().map_or(Ok(true), |guard| guard.holds(row, &context.eval.borrow()))
        {
            Ok(true) => Ok(true),
            Err(error) if error.sqlstate == sql_error::sqlstate::OUT_OF_MEMORY => Err(error),
            Ok(false) | Err(_) => context.exec.check_cancel().map(|()| false),
        }
    }

    /// Runs the subquery with these values of its correlation variables.
    pub async fn run(plan: &Apply, bound: Vec<Datum>, context: &QueryContext) -> SqlResult<Self> {
        Self::read(plan, &mut Self::open(plan), &context.bound(bound.into())).await
    }

    /// The operators of the subquery.
    pub(super) fn open(plan: &Apply) -> Input {
        let is_exists = matches!(plan.kind, ApplyKind::Exists);
        Input::open(&plan.right, if is_exists { Demand::Part } else { Demand::All })
    }

    /// Runs those with the correlation variables of `context`.
    pub(super) async fn read(
        plan: &Apply,
        right: &mut Input,
        context: &QueryContext,
    ) -> SqlResult<Self> {
        let wanted = match plan.kind {
            ApplyKind::Exists => 1,
            ApplyKind::Scalar | ApplyKind::ScalarRow => 2,
            _ => ALL,
        };
        let kept = Kept::new();
        let rows = right.first(context, wanted, &kept).await?;
        let bytes = rows.iter().map(|row| row_bytes(row)).sum();
        let mut answer = Self { rows, hashed: None, bytes, kept };
        if !plan.hashed.is_empty() && answer.rows.len() >= HASHED_ROWS_MIN {
            answer.hash(plan, &context.eval.borrow())?;
        }
        Ok(answer)
    }

    /// Of some rows that are not counted yet.
    pub(super) fn of(rows: Vec<Row>) -> Self {
        Self { rows, ..Self::default() }
    }

    /// Neither may be hashed.
    pub(super) fn append(&mut self, mut more: Self) -> SqlResult<()> {
        self.kept.rows_once(&more.rows)?;
        self.rows.append(&mut more.rows);
        Ok(())
    }

    fn hash(&mut self, plan: &Apply, eval: &EvalContext<'_>) -> SqlResult<()> {
        let (mut known, mut key) = (KeySet::default(), Vec::new());
        let (mut partial, mut whole) = (Vec::new(), Vec::new());
        for row in std::mem::take(&mut self.rows) {
            match keys::of_exprs(plan.hashed.iter().map(|(_, right)| right), &row, eval, &mut key)?
            {
                false => partial.push(row),
                true if known.insert(key.clone()) => {
                    self.kept.bytes(key.len())?;
                    whole.push(row);
                }
                true => {}
            }
        }
        // One value compares with a NULL as any other does.
        if plan.hashed.len() == 1 {
            partial.truncate(1);
            whole.truncate(1);
        }
        self.hashed = Some(Hashed { keys: known, partial_rows: partial.len() });
        self.rows = partial.into_iter().chain(whole).collect();
        Ok(())
    }

    /// Adds the subquery's result to a left row.
    pub fn extend(&self, plan: &Apply, row: &mut Row, eval: &EvalContext<'_>) -> SqlResult<()> {
        match (&plan.kind, self.rows.as_slice()) {
            (ApplyKind::Exists, rows) => row.push(Datum::Bool(!rows.is_empty())),
            (ApplyKind::Array, rows) => {
                let items = rows.iter().map(|own| own[0].clone()).collect();
                row.push(array_of(items, &plan.right.fields[0].ty, eval)?);
            }
            (ApplyKind::Any { .. } | ApplyKind::All { .. }, _) => {
                row.push(self.verdict(plan, row, eval)?)
            }
            (ApplyKind::ScalarRow, []) => {
                row.resize(row.len() + plan.right.fields.len(), Datum::Null)
            }
            (_, []) => row.push(Datum::Null),
            (_, [only]) => row.extend_from_slice(only),
            (_, _) => {
                let message = "more than one row returned by a subquery used as an expression";
                return Err(SqlError::new(sqlstate::CARDINALITY_VIOLATION, message));
            }
        }
        Ok(())
    }

    /// ANY is true if one test is, ALL is false if one is; else NULL if one was NULL.
    pub fn verdict(&self, plan: &Apply, row: &[Datum], eval: &EvalContext<'_>) -> SqlResult<Datum> {
        let test = plan.kind.test().ok_or_else(|| SqlError::internal("a subquery has no test"))?;
        let (any, mut rows) = (matches!(plan.kind, ApplyKind::Any { .. }), &self.rows[..]);
        if let Some(Hashed { keys: known, partial_rows }) = &self.hashed {
            let mut key = Vec::new();
            match keys::of_exprs(plan.hashed.iter().map(|(left, _)| left), row, eval, &mut key)? {
                true if known.contains(&key) => return Ok(Datum::Bool(any)),
                true => rows = &rows[..*partial_rows],
                false => {}
            }
        }
        let (mut is_unknown, mut pair) =
            (false, if rows.is_empty() { Vec::new() } else { row.to_vec() });
        for right in rows {
            eval.charge(STEP)?;
            pair.truncate(row.len());
            pair.extend_from_slice(right);
            match test.eval(&pair, eval)?.as_bool() {
                Some(verdict) if verdict == any => return Ok(Datum::Bool(any)),
                Some(_) => {}
                // The hash table has shown that no row decides.
                None if self.hashed.is_some() => return Ok(Datum::Null),
                None => is_unknown = true,
            }
        }
        Ok(if is_unknown { Datum::Null } else { Datum::Bool(!any) })
    }
}

/// ARRAY(subquery). Arrays become the slices of one with a dimension more.
fn array_of(items: Vec<Datum>, ty: &ColumnType, eval: &EvalContext<'_>) -> SqlResult<Datum> {
    if !ty.ty.is_array() {
        return Ok(Datum::array(ty.ty.clone(), items));
    }
    let slice = |item: Datum| match &item {
        Datum::Array(array) if array.is_empty() => {
            Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "cannot accumulate empty arrays"))
        }
        Datum::Array(_) => Ok(Expr::Const(item, ty.clone())),
        _ => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "cannot accumulate null arrays")),
    };
    let elements = items.into_iter().map(slice).collect::<SqlResult<_>>()?;
    Expr::Array { elements, ty: ty.clone() }.eval(&[], eval)
}
