//! Subqueries that refer to the row outside: the right side runs once per distinct set of outer
//! values that it reads, with these put in as constants.

use super::Unlocked;
use crate::error::{SqlError, SqlResult};
use crate::exec::outcome::Row;
use crate::exec::relational::lower::Lowering;
use datum::{Datum, codec};
use expr::{Comparison, Expr, number_key};
use planner::plan::{ApplyKind, Rel};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;
use std::sync::OnceLock;

/// The depth by which the right side of an Apply names its own left row.
const NEAREST: usize = 0;

pub async fn apply(
    lowering: &mut Lowering,
    kind: &ApplyKind,
    left: &Rel,
    right: &Rel,
    guard: Option<&Expr>,
) -> SqlResult<Vec<Row>> {
    let outer = lowering.rows(left).await?;
    let reads = outer_reads(right);
    // A volatile right side must run for each row.
    let mut memo: HashMap<Vec<u8>, Arc<Inner>> = HashMap::new();
    let memoise = reads.is_empty() || !is_volatile(right);
    let mut out = Vec::new();
    for mut row in outer {
        lowering.context.exec.check_cancel()?;
        if let Some(guard) = guard
            // If it fails, so does what it is taken from, where that is asked for.
            && !guard
                .eval(&row, &lowering.context.eval.borrow())
                .is_ok_and(|holds| holds.as_bool() == Some(true))
        {
            let added = if matches!(kind, ApplyKind::ScalarRow) { right.width() } else { 1 };
            row.extend(std::iter::repeat_n(Datum::Null, added));
            lowering.kept.rows(std::slice::from_ref(&row))?;
            out.push(row);
            continue;
        }
        let key = memoise.then(|| exact_key(reads.iter().map(|&index| &row[index])));
        let inner = match key.as_ref().and_then(|key| memo.get(key)) {
            Some(rows) => rows.clone(),
            None => {
                let rows = if reads.is_empty() {
                    inner_rows(lowering, kind, right).await?
                } else {
                    let mut bound = right.clone();
                    bind(&mut bound, &row);
                    inner_rows(lowering, kind, &bound).await?
                };
                let rows = Arc::new(Inner { rows, numbers: OnceLock::new() });
                if let Some(key) = key {
                    memo.insert(key, rows.clone());
                }
                rows
            }
        };
        let before = out.len();
        combine(kind, row, &inner, right, lowering, &mut out)?;
        lowering.kept.rows(&out[before..])?;
    }
    // A guard that was interrupted has counted as false.
    lowering.context.exec.check_cancel()?;
    Ok(out)
}

/// Bytes that are equal only for identical values. SQL's equality would not do: `'1 month'` equals `'30 days'`, and
/// 9.9 equals 9.90, yet a subquery can tell them apart.
fn exact_key<'a>(values: impl Iterator<Item = &'a Datum>) -> Vec<u8> {
    let mut key = Vec::new();
    for value in values {
        let start = key.len();
        codec::write_datum(value, &mut key);
        let length = if value.is_null() { usize::MAX } else { key.len() - start };
        key.extend(length.to_le_bytes());
    }
    key
}

/// As many rows of the right side as `kind` needs at least: EXISTS locks one. With LIMIT 1 there may be a shorter way.
async fn inner_rows(lowering: &mut Lowering, kind: &ApplyKind, right: &Rel) -> SqlResult<Vec<Row>> {
    if matches!(kind, ApplyKind::Exists)
        && let Some(mut unlocked) = Unlocked::of(right, lowering)?
        && unlocked.rows_max() > 1
    {
        return unlocked.next(lowering, 1).await;
    }
    lowering.rows(right).await
}

/// The right side's rows.
struct Inner {
    rows: Vec<Row>,
    /// Those of the column that ANY or ALL compares.
    numbers: OnceLock<Numbers>,
}

/// To be looked up instead of compared one by one.
#[derive(Default)]
struct Numbers {
    /// All of one kind; `None`: they are not.
    keys: Option<HashSet<(u8, u128)>>,
    kind: u8,
    has_null: bool,
}

impl Inner {
    fn numbers(&self, column: usize) -> &Numbers {
        self.numbers.get_or_init(|| {
            let values = self.rows.iter().map(|row| &row[column]);
            let has_null = values.clone().any(Datum::is_null);
            let keys = values.filter(|value| !value.is_null()).map(number_key);
            let keys: Option<HashSet<(u8, u128)>> = keys.collect();
            let kind = keys.iter().flatten().next().map_or(0, |key| key.0);
            let keys = keys.filter(|keys| keys.iter().all(|key| key.0 == kind));
            Numbers { keys, kind, has_null }
        })
    }
}

/// What one left row and the right side's rows give.
fn combine(
    kind: &ApplyKind,
    mut row: Row,
    rows: &Inner,
    right: &Rel,
    lowering: &Lowering,
    out: &mut Vec<Row>,
) -> SqlResult<()> {
    let width = right.fields.len();
    let inner = &rows.rows;
    let at_most_one = || {
        if inner.len() > 1 {
            let message = "more than one row returned by a subquery used as an expression";
            return Err(SqlError::new("21000", message));
        }
        Ok(())
    };
    match kind {
        ApplyKind::Scalar | ApplyKind::ScalarRow => {
            at_most_one()?;
            match inner.first() {
                Some(values) => row.extend(values.iter().cloned()),
                None => row.extend(std::iter::repeat_n(Datum::Null, width)),
            }
            out.push(row);
        }
        ApplyKind::Exists => {
            row.push(Datum::Bool(!inner.is_empty()));
            out.push(row);
        }
        ApplyKind::Array => {
            let items = inner.iter().map(|values| values[0].clone()).collect();
            row.push(Datum::array(right.fields[0].ty.ty.clone(), items));
            out.push(row);
        }
        ApplyKind::Any { test } | ApplyKind::All { test } => {
            let any = matches!(kind, ApplyKind::Any { .. });
            let verdict = quantified(test, &row, rows, any, lowering)?;
            row.push(verdict);
            out.push(row);
        }
        ApplyKind::Lateral => {
            for values in inner {
                out.push(row.iter().chain(values).cloned().collect());
            }
        }
        ApplyKind::LateralLeft { on } => {
            let mut matched = false;
            for values in inner {
                let joined: Row = row.iter().chain(values).cloned().collect();
                let holds = match on {
                    None => true,
                    Some(on) => {
                        on.eval(&joined, &lowering.context.eval.borrow())?.as_bool() == Some(true)
                    }
                };
                if holds {
                    matched = true;
                    out.push(joined);
                }
            }
            if !matched {
                row.extend(std::iter::repeat_n(Datum::Null, width));
                out.push(row);
            }
        }
    }
    Ok(())
}

/// ANY is true if one test is, ALL is false if one is; else NULL if one was NULL.
fn quantified(
    test: &Expr,
    row: &Row,
    inner: &Inner,
    any: bool,
    lowering: &Lowering,
) -> SqlResult<Datum> {
    let eval = lowering.context.eval.borrow();
    let mut unknown = false;
    // `x = ANY`, `x <> ALL`: one that is equal decides.
    let decides = if any { Comparison::Eq } else { Comparison::Ne };
    if let Some((comparison, left, Expr::Column { index, .. })) = test.as_comparison()
        && comparison == decides
        && *index >= row.len()
        && left.columns().iter().all(|index| *index < row.len())
        && !left.is_volatile()
        && !inner.rows.is_empty()
        && let value = left.eval(row, &eval)?
        && let numbers = inner.numbers(*index - row.len())
        && let Some(keys) = &numbers.keys
        && (value.is_null() || number_key(&value).is_some_and(|key| key.0 == numbers.kind))
    {
        let Some(key) = number_key(&value) else { return Ok(Datum::Null) };
        return Ok(match keys.contains(&key) {
            true => Datum::Bool(any),
            false if numbers.has_null => Datum::Null,
            false => Datum::Bool(!any),
        });
    }
    for values in &inner.rows {
        let joined: Row = row.iter().chain(values).cloned().collect();
        match test.eval(&joined, &eval)?.as_bool() {
            Some(verdict) if verdict == any => return Ok(Datum::Bool(any)),
            Some(_) => {}
            None => unknown = true,
        }
    }
    Ok(if unknown { Datum::Null } else { Datum::Bool(!any) })
}

/// Columns of the left row that the right side reads, ascending.
fn outer_reads(right: &Rel) -> Vec<usize> {
    let mut reads = Vec::new();
    let mut copy = right.clone();
    copy.walk_exprs_mut(NEAREST, &mut |expr, nearest| {
        expr.transform(&mut |node| {
            if let Expr::OuterColumn { depth, index, .. } = node
                && *depth == nearest
            {
                reads.push(*index);
            }
        });
    });
    reads.sort_unstable();
    reads.dedup();
    reads
}

fn is_volatile(right: &Rel) -> bool {
    let mut volatile = false;
    right.clone().walk_exprs_mut(NEAREST, &mut |expr, _| volatile |= expr.is_volatile());
    volatile
}

/// Puts the left row's values in place of the columns that name it.
fn bind(right: &mut Rel, row: &[Datum]) {
    right.walk_exprs_mut(NEAREST, &mut |expr, nearest| {
        expr.transform(&mut |node| {
            if let Expr::OuterColumn { depth, index, ty } = node
                && *depth == nearest
            {
                *node = Expr::Const(row[*index].clone(), ty.clone());
            }
        });
    });
}
