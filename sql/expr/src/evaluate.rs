//! `Expr` on one row of values. Three-valued logic; subexpressions that need not run do not.

use crate::context::EvalContext;
use crate::error::{EvalResult, Result};
use crate::limits::{DIMENSIONS_MAX, check_length, too_large};
use crate::tree::value_set::ValueSet;
use crate::tree::{
    BoolTest, BoundFunction, Comparison, Expr, IntegerOp, RowPair, Subscript, Volatility,
};
use crate::work::{STEP, weight_of};
use datum::{ArrayDim, ArrayValue, Datum, SqlType};
use metering::ALLOWANCE;
use sql_error::SqlError;
use std::cmp::Ordering;
use std::sync::Arc;

/// Levels of integer operators that are computed at once. After a NULL or an error, each level tries again.
const INTEGER_DEPTH_MAX: u32 = 4;

impl Expr {
    /// The value for `row`, whose fields `Expr::Column` indexes.
    ///
    /// # Errors
    /// What PostgreSQL reports for these values, with a position where the planner gave one to a literal.
    pub fn eval(&self, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
        match self {
            Self::Const(value, _) => Ok(value.clone()),
            Self::Column { index, .. } => row.get(*index).cloned().ok_or_else(|| {
                SqlError::internal(format!("no column {index} in a row of {}", row.len()))
            }),
            Self::Param { index, .. } => ctx.param(*index),
            Self::Call { func, args, .. } => call(func, args, row, ctx),
            Self::Cast { cast, arg, .. } => cast.apply(operand(arg, row, ctx)?, ctx),
            Self::And(terms) => and(terms, row, ctx),
            Self::Or(terms) => or(terms, row, ctx),
            Self::Not(arg) => Ok(not(arg.eval(row, ctx)?)),
            Self::IsNull { arg, negated } => {
                Ok(Datum::Bool(is_null(&arg.eval(row, ctx)?, *negated)))
            }
            Self::IsBool { arg, test, negated } => {
                let value = arg.eval(row, ctx)?;
                let holds = match test {
                    BoolTest::True => value.as_bool() == Some(true),
                    BoolTest::False => value.as_bool() == Some(false),
                    BoolTest::Unknown => value.is_null(),
                };
                Ok(Datum::Bool(holds != *negated))
            }
            Self::IsDistinct { equal, left, right, negated } => {
                let pair = [left.eval(row, ctx)?, right.eval(row, ctx)?];
                let distinct = match (pair[0].is_null(), pair[1].is_null()) {
                    (true, true) => false,
                    (false, false) => equal.call(&pair, ctx)?.as_bool() != Some(true),
                    _ => true,
                };
                Ok(Datum::Bool(distinct != *negated))
            }
            Self::Case { branches, otherwise, .. } => {
                for (when, then) in branches {
                    if when.eval(row, ctx)?.as_bool() == Some(true) {
                        return then.eval(row, ctx);
                    }
                }
                otherwise.as_ref().map_or(Ok(Datum::Null), |expr| expr.eval(row, ctx))
            }
            Self::SimpleCase { operand, tests, branches, otherwise, .. } => {
                let mut pair = [operand.eval(row, ctx)?, Datum::Null];
                for (test, (when, then)) in tests.iter().zip(branches) {
                    pair[1] = when.eval(row, ctx)?;
                    if test.holds(&pair, ctx)? {
                        return then.eval(row, ctx);
                    }
                }
                otherwise.eval(row, ctx)
            }
            Self::Coalesce { args, .. } => {
                for arg in args {
                    let value = arg.eval(row, ctx)?;
                    if !value.is_null() {
                        return Ok(value);
                    }
                }
                Ok(Datum::Null)
            }
            Self::NullIf { equal, left, right, .. } => {
                let value = left.eval(row, ctx)?;
                if value.is_null() {
                    return Ok(value);
                }
                let pair = [value, right.eval(row, ctx)?];
                if pair[1].is_null() || equal.call(&pair, ctx)?.as_bool() != Some(true) {
                    let [value, _] = pair;
                    return Ok(value);
                }
                Ok(Datum::Null)
            }
            Self::Extreme { greatest, order, args, ty } => {
                extreme(*greatest, order.as_ref(), args, &ty.ty, row, ctx)
            }
            Self::InList { equal, arg, list, set, negated } => {
                let found = in_list(equal, arg, list, set.as_deref(), row, ctx)?;
                Ok(if *negated { not(found) } else { found })
            }
            Self::AnyAll { op, left, array, all } => any_all(op, left, array, *all, row, ctx),
            Self::Array { elements, ty } => array(elements, &ty.ty, row, ctx),
            Self::Row { fields, shape } => {
                let fields = eval_all(fields, row, ctx)?;
                let record = Datum::named_record(shape.names.clone(), shape.types.clone(), fields);
                if ctx.record_depth(&record)? > RECORD_DEPTH_MAX {
                    return Err(too_large());
                }
                Ok(record)
            }
            Self::RowCompare { op, pairs } => row_compare(*op, pairs, row, ctx),
            Self::Field { record, index, .. } => match record.eval(row, ctx)? {
                Datum::Record(value) => Ok(value.field(&record.ty().ty, *index)?),
                _ => Ok(Datum::Null),
            },
            Self::Subscript { array, subscripts, .. } => subscript(array, subscripts, row, ctx),
            Self::OuterColumn { depth, index, .. } => ctx
                .outer
                .get(*depth)
                .and_then(|row| row.get(*index))
                .cloned()
                .ok_or_else(|| SqlError::internal(format!("no outer column {depth}.{index}"))),
            Self::Subquery { index, .. } => ctx
                .subqueries
                .get(*index)
                .cloned()
                .ok_or_else(|| SqlError::internal(format!("subquery {index} was not run"))),
            Self::Unknown { text, .. } => Ok(Datum::from(text.clone())),
        }
    }

    /// WHERE, ON, HAVING, FILTER: true, and neither false nor null.
    pub fn holds(&self, row: &[Datum], ctx: &EvalContext<'_>) -> Result<bool> {
        Ok(self.eval(row, ctx)?.as_bool() == Some(true))
    }

    /// Replaces what depends on nothing by its value. Parts that fail are left: they may never be reached at run time.
    pub fn fold(&mut self, ctx: &EvalContext<'_>) {
        for child in self.children_mut() {
            child.fold(ctx);
        }
        // CASE and COALESCE exist to keep parts from running; their parts have been folded.
        if matches!(self, Self::Const(..) | Self::Unknown { .. } | Self::Row { .. })
            || self.children().iter().any(|child| !matches!(child, Self::Const(..)))
        {
            return;
        }
        if !self.is_row_independent()
            || self.volatility() != Volatility::Immutable
            || self.calls_routine()
        {
            return;
        }
        if let Ok(value) = self.eval(&[], ctx) {
            *self = Self::Const(value, self.ty().clone());
        }
    }
}

/// The common arities on the stack.
fn call(func: &BoundFunction, args: &[Expr], row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
    match args {
        [] => func.call(&[], ctx),
        [a] => call_with(func, &[operand(a, row, ctx)?], ctx),
        [a, b] => {
            if let Some(op) = func.def.0.integer_op
                && let Some(value) = compute(op, [a, b], row, ctx, INTEGER_DEPTH_MAX)
            {
                return ctx.charge(STEP).map(|()| op.datum(value));
            }
            if let Some(comparison) = func.def.0.plain_comparison
                && func.order.is_none()
                && let Some((order, weight)) = compare_leaves([a, b], row, ctx)
            {
                return ctx.charge(STEP + weight).map(|()| Datum::Bool(comparison.holds(order)));
            }
            call_with(func, &[operand(a, row, ctx)?, operand(b, row, ctx)?], ctx)
        }
        [a, b, c] => {
            call_with(func, &[a.eval(row, ctx)?, b.eval(row, ctx)?, c.eval(row, ctx)?], ctx)
        }
        args => func.call(&eval_all(args, row, ctx)?, ctx),
    }
}

/// `None` unless both operands are integers, or integer operators on them down to `depth`, and nothing fails.
#[inline(always)]
fn compute(
    op: IntegerOp,
    [a, b]: [&Expr; 2],
    row: &[Datum],
    ctx: &EvalContext<'_>,
    depth: u32,
) -> Option<i64> {
    op.apply(integer(a, row, ctx, depth)?, integer(b, row, ctx, depth)?)
}

#[inline(always)]
fn integer(expr: &Expr, row: &[Datum], ctx: &EvalContext<'_>, depth: u32) -> Option<i64> {
    match leaf(expr, row, ctx) {
        Some(Datum::Int2(value)) => Some(i64::from(*value)),
        Some(Datum::Int4(value)) => Some(i64::from(*value)),
        Some(Datum::Int8(value)) => Some(*value),
        Some(_) => None,
        None => nested_integer(expr, row, ctx, depth.checked_sub(1)?),
    }
}

fn nested_integer(expr: &Expr, row: &[Datum], ctx: &EvalContext<'_>, depth: u32) -> Option<i64> {
    match expr {
        Expr::Call { func, args, .. } => {
            let [a, b] = &args[..] else { return None };
            compute(func.def.0.integer_op?, [a, b], row, ctx, depth)
        }
        Expr::Cast { cast, arg, .. } if cast.widens_integer() => integer(arg, row, ctx, depth),
        _ => None,
    }
}

/// The order of two operands, and the bytes compared. `None` unless both are leaves with values.
fn compare_leaves(
    [a, b]: [&Expr; 2],
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> Option<(Ordering, usize)> {
    Some(match (leaf(unlabeled(a), row, ctx)?, leaf(unlabeled(b), row, ctx)?) {
        (Datum::Text(a), Datum::Text(b)) => (a.as_bytes().cmp(b.as_bytes()), a.len().min(b.len())),
        (Datum::Date(a), Datum::Date(b)) => (a.cmp(b), 0),
        (Datum::Timestamp(a), Datum::Timestamp(b))
        | (Datum::Timestamptz(a), Datum::Timestamptz(b)) => (a.cmp(b), 0),
        (Datum::Uuid(a), Datum::Uuid(b)) => (a.cmp(b), 0),
        _ => return None,
    })
}

/// The argument of a cast that keeps its value, such as from varchar to text; else `expr` itself.
fn unlabeled(expr: &Expr) -> &Expr {
    match expr {
        Expr::Cast { cast, arg, .. } if cast.keeps_value() => arg,
        other => other,
    }
}

#[inline(always)]
fn leaf<'a>(expr: &'a Expr, row: &'a [Datum], ctx: &EvalContext<'a>) -> Option<&'a Datum> {
    match expr {
        Expr::Const(value, _) => Some(value),
        Expr::Column { index, .. } => row.get(*index),
        Expr::Param { index, .. } => ctx.params.get(*index),
        Expr::Subquery { index, .. } => ctx.subqueries.get(*index),
        _ => None,
    }
}

/// As [`Expr::eval`]. Most operands are leaves, for which that call would cost more than their value.
#[inline(always)]
fn operand(expr: &Expr, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
    match leaf(expr, row, ctx) {
        Some(Datum::Int4(value)) => Ok(Datum::Int4(*value)),
        Some(Datum::Int8(value)) => Ok(Datum::Int8(*value)),
        Some(value) => Ok(value.clone()),
        None => expr.eval(row, ctx),
    }
}

#[inline(always)]
fn call_with(func: &BoundFunction, args: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
    match args {
        [Datum::External(value), rest @ ..] if !rest.iter().any(Datum::is_null) => {
            crate::needs::call(func, value, rest, ctx)
        }
        _ => func.call(args, ctx),
    }
}

/// All of them are in memory at once, so together they may not be larger than one value.
fn eval_all(args: &[Expr], row: &[Datum], ctx: &EvalContext<'_>) -> Result<Vec<Datum>> {
    ctx.charge(args.len())?;
    let mut values = Vec::with_capacity(args.len());
    let mut bytes = 0;
    for arg in args {
        let value = arg.eval(row, ctx)?;
        bytes += value.size_bytes();
        check_length(bytes)?;
        values.push(value);
    }
    Ok(values)
}

fn and(terms: &[Expr], row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
    ctx.charge(terms.len())?;
    let mut unknown = false;
    for term in terms {
        match term.eval(row, ctx)? {
            Datum::Bool(true) => {}
            Datum::Bool(false) => return Ok(Datum::Bool(false)),
            _ => unknown = true,
        }
    }
    Ok(if unknown { Datum::Null } else { Datum::Bool(true) })
}

fn or(terms: &[Expr], row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
    ctx.charge(terms.len())?;
    let mut unknown = false;
    for term in terms {
        match term.eval(row, ctx)? {
            Datum::Bool(false) => {}
            Datum::Bool(true) => return Ok(Datum::Bool(true)),
            _ => unknown = true,
        }
    }
    Ok(if unknown { Datum::Null } else { Datum::Bool(false) })
}

fn not(value: Datum) -> Datum {
    match value {
        Datum::Bool(v) => Datum::Bool(!v),
        _ => Datum::Null,
    }
}

/// A row is null if all its fields are, and not null if none is.
fn is_null(value: &Datum, negated: bool) -> bool {
    match value {
        Datum::Record(record) => record.fields.iter().all(|field| field.is_null() != negated),
        value => value.is_null() != negated,
    }
}

fn extreme(
    greatest: bool,
    order: Option<&datum::TextOrder>,
    args: &[Expr],
    ty: &SqlType,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let mut best = Datum::Null;
    for arg in args {
        let value = arg.eval(row, ctx)?;
        if value.is_null() {
            continue;
        }
        let order = datum::compare_in(order, ty, &value, &best);
        if best.is_null() || (if greatest { order.is_gt() } else { order.is_lt() }) {
            best = value;
        }
    }
    Ok(best)
}

fn in_list(
    equal: &BoundFunction,
    arg: &Expr,
    list: &[Expr],
    set: Option<&ValueSet>,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let value = arg.eval(row, ctx)?;
    if value.is_null() {
        return Ok(if list.is_empty() { Datum::Bool(false) } else { Datum::Null });
    }
    if let Some(set) = set {
        return Ok(set.contains(&value));
    }
    ctx.charge(list.len())?;
    let mut pair = [value, Datum::Null];
    let mut unknown = false;
    for item in list {
        if let Expr::Const(item, _) = item
            && let Some(is_equal) = equal_numbers(&pair[0], item)
        {
            match is_equal {
                true => return Ok(Datum::Bool(true)),
                false => continue,
            }
        }
        pair[1] = item.eval(row, ctx)?;
        match equal.call(&pair, ctx)? {
            Datum::Bool(true) => return Ok(Datum::Bool(true)),
            Datum::Bool(false) => {}
            _ => unknown = true,
        }
    }
    Ok(if unknown { Datum::Null } else { Datum::Bool(false) })
}

/// What stands for a number where long lists are searched: those of one kind are equal if these are.
fn number_key(value: &Datum) -> Option<(u8, u128)> {
    Some(match value {
        Datum::Int2(v) => (0, *v as u128),
        Datum::Int4(v) => (0, *v as u128),
        Datum::Int8(v) => (0, *v as u128),
        Datum::Date(v) => (1, *v as u128),
        Datum::Uuid(v) => (2, u128::from_be_bytes(*v)),
        _ => return None,
    })
}

/// Whether two values are equal, if that can be told without their operator.
fn equal_numbers(a: &Datum, b: &Datum) -> Option<bool> {
    let (a, b) = (number_key(a)?, number_key(b)?);
    (a.0 == b.0).then_some(a == b)
}

fn any_all(
    op: &BoundFunction,
    left: &Expr,
    array: &Expr,
    all: bool,
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let value = left.eval(row, ctx)?;
    let Datum::Array(array) = array.eval(row, ctx)? else { return Ok(Datum::Null) };
    if array.is_empty() {
        return Ok(Datum::Bool(all));
    }
    let mut pair = [value, Datum::Null];
    let mut unknown = false;
    ctx.charge(array.len())?;
    let comparison = op.def.comparison();
    let is_equality = matches!(comparison, Some(Comparison::Eq | Comparison::Ne));
    for item in &array.items {
        if is_equality && let Some(is_equal) = equal_numbers(&pair[0], item) {
            let holds = is_equal == (comparison == Some(Comparison::Eq));
            match holds != all {
                true => return Ok(Datum::Bool(holds)),
                false => continue,
            }
        }
        pair[1] = item.clone();
        match op.call(&pair, ctx)? {
            Datum::Bool(holds) if holds != all => return Ok(Datum::Bool(holds)),
            Datum::Bool(_) => {}
            _ => unknown = true,
        }
    }
    Ok(if unknown { Datum::Null } else { Datum::Bool(all) })
}

fn array(elements: &[Expr], ty: &SqlType, row: &[Datum], ctx: &EvalContext<'_>) -> EvalResult {
    let element = ty.element_type().unwrap_or(SqlType::Text);
    let values = eval_all(elements, row, ctx)?;
    let nested = elements.first().is_some_and(|first| first.sql_type().is_array());
    if !nested {
        return Ok(Datum::array(element, values));
    }
    ctx.guarded(weight_of(&values), ALLOWANCE, || stack_arrays(element, values))
}

/// Arrays of equal shape become the slices of one with a dimension more.
pub fn stack_arrays(element: SqlType, values: Vec<Datum>) -> EvalResult {
    let mismatch = || {
        SqlError::new(
            "2202E",
            "multidimensional arrays must have array expressions with matching dimensions",
        )
    };
    let mut inner: Option<Vec<ArrayDim>> = None;
    let mut items = Vec::new();
    let count = values.len();
    for value in values {
        let dims = match &value {
            Datum::Array(array) => {
                items.extend(array.items.iter().cloned());
                array.dims.clone()
            }
            _ => Vec::new(),
        };
        match &inner {
            None => inner = Some(dims),
            Some(known) if *known == dims => {}
            Some(_) => return Err(mismatch()),
        }
    }
    let inner = inner.unwrap_or_default();
    if inner.is_empty() {
        return Ok(Datum::Array(Arc::new(ArrayValue::empty(element))));
    }
    if inner.len() >= DIMENSIONS_MAX {
        return Err(SqlError::new(
            "54000",
            format!(
                "number of array dimensions ({}) exceeds the maximum allowed ({DIMENSIONS_MAX})",
                inner.len() + 1
            ),
        ));
    }
    let mut dims = vec![ArrayDim { length: count as i32, lower: 1 }];
    dims.extend(inner);
    Ok(Datum::Array(Arc::new(ArrayValue { element, dims, items })))
}

fn row_compare(
    op: Comparison,
    pairs: &[RowPair],
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let mut unknown = false;
    for pair in pairs {
        let values = [pair.left.eval(row, ctx)?, pair.right.eval(row, ctx)?];
        let equal = pair.equal.call(&values, ctx)?;
        match (op, equal) {
            (Comparison::Eq, Datum::Bool(false)) => return Ok(Datum::Bool(false)),
            (Comparison::Ne, Datum::Bool(false)) => return Ok(Datum::Bool(true)),
            (_, Datum::Bool(true)) => {}
            // The first fields that differ decide the order.
            (_, Datum::Bool(false)) => {
                let Some(less) = &pair.less else { return Ok(Datum::Null) };
                let less = less.call(&values, ctx)?.as_bool() == Some(true);
                return Ok(Datum::Bool(less == matches!(op, Comparison::Lt | Comparison::Le)));
            }
            (Comparison::Eq | Comparison::Ne, _) => unknown = true,
            _ => return Ok(Datum::Null),
        }
    }
    Ok(if unknown {
        Datum::Null
    } else {
        Datum::Bool(matches!(op, Comparison::Eq | Comparison::Le | Comparison::Ge))
    })
}

fn subscript(
    array: &Expr,
    subscripts: &[Subscript],
    row: &[Datum],
    ctx: &EvalContext<'_>,
) -> EvalResult {
    let Datum::Array(array) = array.eval(row, ctx)? else { return Ok(Datum::Null) };
    if let [Subscript::Index(_), ..] = subscripts {
        let mut at = Vec::with_capacity(subscripts.len());
        for part in subscripts {
            let Subscript::Index(index) = part else { return Ok(Datum::Null) };
            match index.eval(row, ctx)? {
                Datum::Int4(index) => at.push(index),
                _ => return Ok(Datum::Null),
            }
        }
        return Ok(array.get(&at).cloned().unwrap_or_default());
    }
    let mut bounds = Vec::with_capacity(subscripts.len());
    for (part, dim) in subscripts.iter().zip(&array.dims) {
        let Subscript::Slice { lower, upper } = part else { return Ok(Datum::Null) };
        let end = |bound: &Option<Expr>, default: i32| match bound {
            None => Ok(Some(default)),
            Some(bound) => Ok::<_, SqlError>(bound.eval(row, ctx)?.as_i64().map(|v| v as i32)),
        };
        let (Some(from), Some(to)) =
            (end(lower, dim.lower)?, end(upper, dim.lower + dim.length - 1)?)
        else {
            return Ok(Datum::Null);
        };
        bounds.push((from.max(dim.lower), to.min(dim.lower + dim.length - 1)));
    }
    if subscripts.len() > array.dims.len() || bounds.iter().any(|(from, to)| from > to) {
        return Ok(Datum::Array(Arc::new(ArrayValue::empty(array.element.clone()))));
    }
    // Dimensions without a subscript are whole.
    for dim in &array.dims[bounds.len()..] {
        bounds.push((dim.lower, dim.lower + dim.length - 1));
    }
    ctx.guarded(0, 0, || Ok(Datum::Array(Arc::new(slice(&array, &bounds)))))
}

fn slice(array: &ArrayValue, bounds: &[(i32, i32)]) -> ArrayValue {
    let mut items = Vec::new();
    let mut at: Vec<i32> = bounds.iter().map(|(from, _)| *from).collect();
    'all: loop {
        metering::step();
        items.push(array.get(&at).cloned().unwrap_or_default());
        for axis in (0..at.len()).rev() {
            if at[axis] < bounds[axis].1 {
                at[axis] += 1;
                continue 'all;
            }
            at[axis] = bounds[axis].0;
        }
        break;
    }
    let dims =
        bounds.iter().map(|(from, to)| ArrayDim { length: to - from + 1, lower: 1 }).collect();
    ArrayValue { element: array.element.clone(), dims, items }
}

/// Records within records, for ROW. Each level doubles the quotes in the text of the value.
const RECORD_DEPTH_MAX: usize = 24;
