//! SELECT: from its clauses to a tree.
//!
//! ```text
//! Project (drops sort columns)          what ORDER BY, DISTINCT ON and FOR UPDATE needed besides
//!   Limit
//!     LockRows
//!       Sort / DistinctOn / Distinct
//!         Project                       select list, then those columns
//!           ProjectSet                  set-returning functions
//!             Window
//!               Apply...                subqueries of the select list
//!                 Filter                HAVING
//!                   Aggregate
//!                     Filter            WHERE
//!                       FROM
//! ```

pub(crate) mod failing_constant;
mod group;
pub(super) mod keys;
pub(super) mod set_calls;

use super::from::{Source, bind_from, filter};
use super::locking::{self, Handed, check_locked_names, locked, not_allowed};
use super::scalar::call::{self, column_name};
use super::scalar::collation::{Sorting, collated, field_collation, sorting};
use super::scalar::column::{no_table, read_column};
use super::scalar::equality::{distinct_rows, group_by_keys};
use super::scalar::hypothetical::check_direct_args;
use super::scalar::subquery::{compute_first, compute_operands_first, place_subqueries};
use super::scalar::variables::variable_fields;
use super::scalar::{bind_condition, bind_expr, typed_expr};
use super::{limited, output_ordinal, sorted};
use crate::notes::Notes;
use crate::noting::note_star;
use crate::scope::{Clause, Placeholder, placeholders};
use crate::state::Binder;
use datum::ColumnType;
use expr::Expr;
use failing_constant::note_failing_constant;
use group::{Above, Grouping, aggregated, grouping_clause, use_group_keys};
use keys::{depend_on_literals, key_among, note_key};
use plan::access::nearest::as_distance;
use plan::{Collation, Field, FrameBound, Rel, RelNode, RowSource, SortKey, WindowFunction};
use set_calls::{SetCalls, project_sets};
use sql_error::SqlError;
use std::ops::Range;
use syntax::Result;
use syntax::ast::{
    Distinct, Expr as Ast, ExprKind, Ident, Locking, OrderItem, Pos, Query, Select, SelectItem,
};

/// One item of the select list, stars expanded.
#[derive(Clone, Debug)]
pub(crate) struct Output {
    pub expr: Expr,
    pub name: String,
    pub collation: Collation,
}

/// An ORDER BY or DISTINCT ON item.
#[derive(Clone, Debug)]
enum Key {
    Output(usize),
    /// Computed beside the select list.
    Extra(usize),
}

impl Key {
    /// Among the `visible` outputs and the extras behind them.
    fn position(&self, visible: usize) -> usize {
        match self {
            Key::Output(i) => *i,
            Key::Extra(i) => visible + i,
        }
    }
}

pub(super) fn bind_select(
    binder: &mut Binder<'_>,
    select: &Select,
    query: Option<&Query>,
    keep_unknown: bool,
) -> Result<Rel> {
    let clauses = query.map_or(&[][..], |q| q.locking.as_slice());
    let handed = select_locking(binder, select, query, keep_unknown, clauses, false)?;
    Ok(handed.rel)
}

/// A SELECT in FROM of a query that locks; `clauses` mean its rows.
pub(super) fn select_in_from(
    binder: &mut Binder<'_>,
    select: &Select,
    query: &Query,
    clauses: &[Locking],
) -> Result<Handed> {
    select_locking(binder, select, Some(query), false, clauses, true)
}

/// With `hands_up`, what `clauses` mean is locked by the query around this one.
fn select_locking(
    binder: &mut Binder<'_>,
    select: &Select,
    query: Option<&Query>,
    keep_unknown: bool,
    clauses: &[Locking],
    hands_up: bool,
) -> Result<Handed> {
    if select.into.is_some() {
        if binder.notes.borrow().is_some() {
            return Err(binder.error("0A000", "views must not contain SELECT INTO", select.pos));
        }
        return Err(binder.error("42601", "SELECT ... INTO is not allowed here", select.pos));
    }
    let locking = (hands_up || !clauses.is_empty()).then(|| clauses.to_vec());
    let around = std::mem::replace(&mut binder.locking, locking);
    let source = bind_from(binder, &select.from);
    binder.locking = around;
    let Source { rel, scope } = source?;
    binder.push_level(scope, Clause::Select);
    let result = select_level(binder, select, query, rel, keep_unknown, clauses, hands_up);
    binder.pop_level();
    result
}

fn select_level(
    binder: &mut Binder<'_>,
    select: &Select,
    query: Option<&Query>,
    mut rel: Rel,
    keep_unknown: bool,
    clauses: &[Locking],
    hands_up: bool,
) -> Result<Handed> {
    // What FROM has joined stays in front, whatever is computed beside it.
    let width = if hands_up || !clauses.is_empty() { rel.width() } else { 0 };
    let joined = rel.fields.iter().take(width).enumerate();
    let joined: Vec<Expr> = joined.map(|(i, f)| Expr::column(i, f.ty.clone())).collect();
    for (i, (name, _)) in select.windows.iter().enumerate() {
        if select.windows[..i].iter().any(|(other, _)| other.name == name.name) {
            let message = format!("window \"{}\" is already defined", name.name);
            return Err(binder.error("42P20", message, name.pos));
        }
    }
    binder.level().named_windows = select.windows.clone();
    if let Some(ast) = &select.filter {
        rel = where_clause(binder, rel, ast)?;
    }
    let mut outputs = select_list(binder, &select.items)?;
    if !keep_unknown || select.distinct.is_some() {
        for output in &mut outputs {
            let expr = std::mem::replace(&mut output.expr, Expr::bool(false));
            output.expr = binder.resolver.default_unknown(expr)?;
        }
    }
    let grouping =
        binder.in_clause(Clause::GroupBy, |b| grouping_clause(b, select, &mut outputs))?;
    let having = match &select.having {
        Some(ast) => Some(
            binder.in_clause(Clause::Having, |b| bind_condition(b, ast, "argument of HAVING"))?,
        ),
        None => None,
    };
    let mut extras: Vec<Expr> = Vec::new();
    let order_items = query.map_or(&[][..], |q| q.order.as_slice());
    let order =
        binder.in_clause(Clause::OrderBy, |b| order_keys(b, order_items, &outputs, &mut extras))?;
    let distinct_on = match &select.distinct {
        Some(Distinct::On(list)) => binder.in_clause(Clause::OrderBy, |b| {
            list.iter().map(|ast| sorted_key(b, ast, None, &outputs, &mut extras)).collect()
        })?,
        Some(Distinct::All) | None => Vec::new(),
    };
    if matches!(select.distinct, Some(Distinct::All)) && !extras.is_empty() {
        let message = "for SELECT DISTINCT, ORDER BY expressions must appear in select list";
        let pos = order_items
            .iter()
            .zip(&order)
            .find(|(_, k)| matches!(k.0, Key::Extra(_)))
            .map_or(select.pos, |(item, _)| item.expr.pos);
        return Err(binder.error("42P10", message, pos));
    }
    let grouped = !select.group.is_empty()
        || having.is_some()
        || !binder.level().aggregates.is_empty()
        || !binder.level().groupings.is_empty();
    let merges_rows = locking::merges_rows(binder, select, grouped);
    if let (Some(clause), Some(what)) = (clauses.first(), merges_rows) {
        return Err(not_allowed(clause, what));
    }
    let hands_up = hands_up && merges_rows.is_none();
    let names: Vec<String> = outputs.iter().map(|o| o.name.clone()).collect();
    let collations: Vec<Collation> = outputs.iter().map(|o| o.collation.clone()).collect();
    let mut exprs: Vec<Expr> = outputs.into_iter().map(|o| o.expr).collect();
    let visible = exprs.len();
    exprs.extend(extras);
    // A vector index needs the result of `ORDER BY v <-> (SELECT ...)` before its first row.
    if let Some((key, _)) = order.first().filter(|_| !grouped)
        && as_distance(&exprs[key.position(visible)]).is_some()
    {
        compute_operands_first(binder, &mut exprs[key.position(visible)]);
    }
    let mut having = having;
    let sets;
    (rel, sets) = compute(binder, rel, grouped.then_some(grouping), &mut having, &mut exprs)?;
    // As in PostgreSQL, set-returning functions wait for ORDER BY and DISTINCT ON, if neither needs them.
    let keys = order.iter().chain(&distinct_on).map(|(key, _)| key);
    let keys: Vec<usize> = keys.map(|key| key.position(visible)).collect();
    let is_ordered = !(sets.is_empty() || order.is_empty())
        && !matches!(select.distinct, Some(Distinct::All))
        && keys.iter().all(|at| placeholders(&exprs[*at]).is_empty());
    if is_ordered {
        rel = compute_keys(rel, &mut exprs, &keys);
        let sort_key =
            |(key, sorting): &(Key, Sorting)| sorting.key(exprs[key.position(visible)].clone());
        let [on, sort] = [&distinct_on, &order].map(|keys| keys.iter().map(sort_key).collect());
        rel = if distinct_on.is_empty() {
            sorted(rel, sort)
        } else {
            bind_distinct_on(binder, rel, on, sort, select.pos)?
        };
    }
    if !sets.is_empty() {
        rel = project_sets(rel, sets, &mut exprs);
    }
    refuse_placeholders(&exprs)?;
    let computed = exprs.len();
    let mut parts = Vec::new();
    if hands_up || !clauses.is_empty() {
        clauses.iter().try_for_each(|clause| check_locked_names(binder, clause))?;
        parts.clone_from(&binder.level().scope.parts);
        parts.iter_mut().for_each(|part| part.shift(computed as isize));
        exprs.extend(joined);
    }
    rel = project(rel, exprs, &names);
    rel.fields.iter_mut().zip(collations).for_each(|(field, own)| field.collation = own);
    let sources = match hands_up {
        true => Vec::new(),
        false => locked(clauses, std::mem::take(&mut parts))?,
    };
    rel = match query.filter(|_| is_ordered) {
        Some(query) => {
            let ties = query.with_ties.then(|| projected_keys(&rel, &order, visible));
            limited(binder, rel, query, ties)?
        }
        None => order_and_limit(binder, rel, select, query, visible, order, distinct_on, sources)?,
    };
    let hidden = if hands_up { visible..computed } else { visible..rel.width() };
    parts.iter_mut().for_each(|part| part.shift(-(hidden.len() as isize)));
    Ok(Handed { rel: strip(rel, hidden), visible, parts })
}

fn where_clause(binder: &mut Binder<'_>, rel: Rel, ast: &Ast) -> Result<Rel> {
    let mut predicate =
        binder.in_clause(Clause::Where, |b| bind_condition(b, ast, "argument of WHERE"))?;
    note_failing_constant(binder, ast, [&predicate]);
    compute_first(binder, &mut predicate);
    let rel = place_subqueries(binder, rel, &mut [&mut predicate], &|e| Some(e.clone()))?;
    Ok(filter(rel, predicate))
}

// ---- the select list ----

pub(super) fn select_list(binder: &mut Binder<'_>, items: &[SelectItem]) -> Result<Vec<Output>> {
    let mut outputs = Vec::with_capacity(items.len());
    for item in items {
        syntax::limits::check_columns("target lists", outputs.len())?;
        match item {
            SelectItem::Star { qualifier, pos } => {
                bind_star(binder, qualifier, *pos, &mut outputs)?
            }
            SelectItem::Expr { expr: ast, alias } => {
                if let ExprKind::FieldStar(inner) = &ast.kind {
                    field_star(binder, inner, ast.pos, &mut outputs)?;
                    continue;
                }
                let (expr, collation) = collated(binder, |b| bind_expr(b, ast))?;
                let name = match alias {
                    Some(alias) => alias.name.clone(),
                    None => column_name(ast),
                };
                outputs.push(Output { expr, name, collation });
            }
        }
    }
    syntax::limits::check_columns("target lists", outputs.len())?;
    if let Some(first) = items.first() {
        note_failing_constant(binder, first, outputs.iter().map(|own| &own.expr));
    }
    Ok(outputs)
}

fn bind_star(
    binder: &mut Binder<'_>,
    qualifier: &[Ident],
    pos: Pos,
    outputs: &mut Vec<Output>,
) -> Result<()> {
    let level = binder.levels.len() - 1;
    let (level, columns) = if qualifier.is_empty() {
        let scope = &binder.levels[level].scope;
        if scope.tables.is_empty() && scope.columns.is_empty() {
            let message = "SELECT * with no tables specified is not valid";
            return Err(binder.error("42601", message, pos));
        }
        (level, scope.star.clone())
    } else {
        let found = (0..binder.levels.len()).rev().find_map(|l| {
            let table = binder.levels[l].scope.table_named(qualifier)?;
            Some((l, table.columns.clone()))
        });
        if found.is_none()
            && let (Some(fields), row) = collated(binder, |b| variable_fields(b, qualifier))?
        {
            outputs.extend(fields.into_iter().enumerate().map(|(at, (name, expr))| Output {
                collation: field_collation(binder, &row, at).of_result(expr.ty()),
                expr,
                name,
            }));
            return Ok(());
        }
        found.ok_or_else(|| no_table(binder, qualifier))?
    };
    note_star(binder, pos, level, &columns);
    for column in columns {
        let name = binder.levels[level].scope.columns[column].name.clone();
        let collation = binder.levels[level].scope.columns[column].collation.implicit();
        outputs.push(Output { expr: read_column(binder, level, column, pos), name, collation });
    }
    Ok(())
}

/// `(e).*`: one column per field.
fn field_star(
    binder: &mut Binder<'_>,
    inner: &Ast,
    pos: Pos,
    outputs: &mut Vec<Output>,
) -> Result<()> {
    let (record, of_record) = collated(binder, |b| bind_expr(b, inner))?;
    let collation = |at| field_collation(binder, &of_record, at);
    if record.sql_type().composite().is_none() {
        binder.note(Notes::add_open_star);
    }
    if let Expr::Row { fields, shape } = record {
        let output = |(index, expr)| Output {
            expr,
            name: shape.name(index).into(),
            collation: collation(index),
        };
        outputs.extend(fields.into_iter().enumerate().map(output));
        return Ok(());
    }
    let at = binder.at(pos);
    if let Some(composite) = record.sql_type().composite() {
        for (index, name) in composite.names.iter().enumerate() {
            let expr = binder.resolver.field(binder.resolver.repeat(&record)?, name, at)?;
            outputs.push(Output { expr, name: name.to_string(), collation: collation(index) });
        }
        return Ok(());
    }
    let Some(shape) = record.shape().cloned() else {
        return Err(SqlError::unsupported("(...).* of a record whose fields are not known").at(at));
    };
    for (index, ty) in shape.types.iter().enumerate() {
        let record = Box::new(binder.resolver.repeat(&record)?);
        let expr = Expr::Field { record, index, ty: ColumnType::plain(ty.clone()) };
        outputs.push(Output { expr, name: shape.name(index).into(), collation: collation(index) });
    }
    Ok(())
}

// ---- ORDER BY ----

fn order_keys(
    binder: &mut Binder<'_>,
    items: &[OrderItem],
    outputs: &[Output],
    extras: &mut Vec<Expr>,
) -> Result<Vec<(Key, Sorting)>> {
    items.iter().map(|item| sorted_key(binder, &item.expr, Some(item), outputs, extras)).collect()
}

/// Of an ORDER BY `item`, or else of DISTINCT ON.
fn sorted_key(
    binder: &mut Binder<'_>,
    ast: &Ast,
    item: Option<&OrderItem>,
    outputs: &[Output],
    extras: &mut Vec<Expr>,
) -> Result<(Key, Sorting)> {
    let clause = if item.is_some() { "ORDER BY" } else { "SELECT DISTINCT ON" };
    let (key, collation) = bind_key(binder, ast, outputs, extras, clause)?;
    let expr = match &key {
        Key::Output(i) => &outputs[*i].expr,
        Key::Extra(i) => &extras[*i],
    };
    note_key(binder, expr);
    if item.is_some() {
        call::check_sortable(binder, expr, ast.pos)?;
    }
    Ok((key, sorting(binder, item, expr.sql_type(), &collation)?))
}

/// An output's name first, then its ordinal, then an expression over the input.
fn bind_key(
    binder: &mut Binder<'_>,
    ast: &Ast,
    outputs: &[Output],
    extras: &mut Vec<Expr>,
    clause: &str,
) -> Result<(Key, Collation)> {
    if let ExprKind::Column(parts) = &ast.kind
        && let [name] = parts.as_slice()
    {
        let mut hits = outputs.iter().enumerate().filter(|(_, o)| o.name == name.name);
        if let Some((at, first)) = hits.next() {
            if hits.any(|(_, o)| !binder.level().is_same(&o.expr, &first.expr)) {
                let message = format!("{clause} \"{}\" is ambiguous", name.name);
                return Err(binder.error("42702", message, name.pos));
            }
            return Ok((Key::Output(at), first.collation.clone()));
        }
    }
    if let Some(at) = output_ordinal(binder, ast, outputs.len(), clause)? {
        return Ok((Key::Output(at), outputs[at].collation.clone()));
    }
    let known = outputs.iter().map(|output| &output.expr).chain(&*extras);
    let (expr, collation) = collated(binder, |b| key_among(b, known, |b| typed_expr(b, ast)))?;
    if let Some(at) = outputs.iter().position(|o| o.expr == expr) {
        return Ok((Key::Output(at), collation));
    }
    let known = extras.iter().position(|e| *e == expr);
    let at = known.unwrap_or_else(|| {
        extras.push(expr);
        extras.len() - 1
    });
    Ok((Key::Extra(at), collation))
}

// ---- the computing nodes ----

/// Aggregate, HAVING, subqueries and windows; `exprs` end up over the result, and so do the
/// set-returning calls, which are still to be placed.
fn compute(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    grouping: Option<Grouping>,
    having: &mut Option<Expr>,
    exprs: &mut [Expr],
) -> Result<(Rel, SetCalls)> {
    let keys = grouping.as_ref().map_or(&[][..], |grouping| &grouping.groups);
    let (below, mut sets) = use_group_keys(binder, keys, exprs.iter_mut().chain(having.as_mut()));
    let mut windows = std::mem::take(&mut binder.level().windows);
    // Windows with equal volatile keys see the same values.
    let mut keys = windows
        .iter()
        .flat_map(|window| window.partition.iter().chain(window.order.iter().map(|key| &key.expr)));
    if keys.any(Expr::is_volatile) {
        depend_on_literals(binder);
    }
    let used: Vec<Placeholder> =
        windows.iter_mut().flat_map(window_exprs).flat_map(|expr| placeholders(expr)).collect();
    if used.iter().any(|own| matches!(own, Placeholder::Set(_))) {
        return Err(SqlError::unsupported("a set-returning function in a window function call"));
    }
    let mut above: Option<(Vec<Expr>, usize)> = None;
    if let Some(grouping) = grouping {
        let mut direct_args = std::mem::take(&mut binder.level().direct_args);
        let mut all: Vec<&mut Expr> = exprs.iter_mut().chain(&mut direct_args).collect();
        all.extend(having.as_mut());
        for window in &mut windows {
            all.extend(window_exprs(window));
        }
        all.extend(sets.values_mut().flat_map(|set| &mut set.args));
        let orders = grouping.orders.clone();
        rel = aggregated(binder, rel, grouping, below, &mut all)?;
        if let RelNode::Aggregate { groups, calls, sets, .. } = &rel.node {
            check_direct_args(&direct_args, sets.as_deref().unwrap_or_default())?;
            above = Some((groups.clone(), calls.len()));
        }
        rel = group_by_keys(binder, rel, &orders)?;
    }
    let map = |expr: &Expr| match &above {
        None => Some(expr.clone()),
        Some((groups, calls)) => {
            let start = groups.len();
            let above = Above { groups, calls_start: start, groupings_start: start + calls };
            above.rewrite(expr).ok()
        }
    };
    if let Some(predicate) = having {
        rel = place_subqueries(binder, rel, &mut [predicate], &map)?;
        rel = filter(rel, predicate.clone());
    }
    {
        let mut all: Vec<&mut Expr> = exprs.iter_mut().collect();
        for window in &mut windows {
            all.extend(window_exprs(window));
        }
        all.extend(sets.values_mut().flat_map(|set| &mut set.args));
        rel = place_subqueries(binder, rel, &mut all, &map)?;
    }
    if !windows.is_empty() {
        let start = rel.width();
        let mut fields = rel.fields.clone();
        fields.extend(windows.iter().map(|w| Field::new("window", w.ty.clone())));
        rel = Rel::new(RelNode::Window { input: Box::new(rel), calls: windows }, fields);
        let set_args = sets.values_mut().flat_map(|s| s.args.iter_mut());
        for expr in exprs.iter_mut().chain(set_args) {
            replace(expr, |p| match p {
                Placeholder::Window(n) => Some(start + n),
                _ => None,
            });
        }
    }
    Ok((rel, sets))
}

// ---- what comes after the select list ----

fn order_and_limit(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    select: &Select,
    query: Option<&Query>,
    visible: usize,
    order: Vec<(Key, Sorting)>,
    distinct_on: Vec<(Key, Sorting)>,
    sources: Vec<RowSource>,
) -> Result<Rel> {
    let fields = rel.fields.clone();
    let mut keys = projected_keys(&rel, &order, visible);
    match &select.distinct {
        Some(Distinct::All) => rel = distinct_rows(binder, rel)?,
        Some(Distinct::On(_)) => {
            let on = projected_keys(&rel, &distinct_on, visible);
            rel = bind_distinct_on(binder, rel, on, std::mem::take(&mut keys), select.pos)?;
        }
        None => {}
    }
    let ties = query.filter(|q| q.with_ties).map(|_| keys.clone());
    if !keys.is_empty() {
        rel = sorted(rel, keys);
    }
    if sources.iter().any(|source| source.lock.is_some()) {
        rel = Rel::new(RelNode::LockRows { input: Box::new(rel), sources }, fields);
    }
    match query {
        Some(query) => limited(binder, rel, query, ties),
        None => Ok(rel),
    }
}

/// Over `rel`, which has the `visible` outputs and then the extras.
fn projected_keys(rel: &Rel, keys: &[(Key, Sorting)], visible: usize) -> Vec<SortKey> {
    let projected = |(key, sorting): &(Key, Sorting)| {
        let at = key.position(visible);
        sorting.key(Expr::column(at, rel.fields[at].ty.clone()))
    };
    keys.iter().map(projected).collect()
}

/// The first row by `keys` for each value of `on`, in that order.
fn bind_distinct_on(
    binder: &Binder<'_>,
    rel: Rel,
    on_keys: Vec<SortKey>,
    mut keys: Vec<SortKey>,
    pos: Pos,
) -> Result<Rel> {
    let on: Vec<Expr> = on_keys.iter().map(|key| key.expr.grouped_value().clone()).collect();
    let leading =
        keys.iter().take(on.len()).filter(|k| on.contains(k.expr.grouped_value())).count();
    if leading < keys.len().min(on.len()) {
        let message = "SELECT DISTINCT ON expressions must match initial ORDER BY expressions";
        return Err(binder.error("42P10", message, pos));
    }
    for (expr, key) in on.iter().zip(on_keys) {
        if !keys.iter().any(|k| k.expr.grouped_value() == expr) {
            keys.push(key);
        }
    }
    let fields = rel.fields.clone();
    Ok(Rel::new(RelNode::DistinctOn { input: Box::new(sorted(rel, keys)), keys: on }, fields))
}

/// Adds the expressions at `keys` as columns, and has `exprs` read those.
fn compute_keys(input: Rel, exprs: &mut [Expr], keys: &[usize]) -> Rel {
    let columns = input.fields.iter().enumerate();
    let mut all: Vec<Expr> = columns.map(|(i, f)| Expr::column(i, f.ty.clone())).collect();
    for at in keys {
        if !matches!(exprs[*at], Expr::Column { .. }) {
            let column = Expr::column(all.len(), exprs[*at].ty().clone());
            all.push(std::mem::replace(&mut exprs[*at], column));
        }
    }
    project(input, all, &[])
}

fn refuse_placeholders(exprs: &[Expr]) -> Result<()> {
    if let Some(left) = exprs.iter().flat_map(placeholders).next() {
        return Err(SqlError::unsupported(format!(
            "this use of a {}",
            match left {
                Placeholder::Aggregate(_) | Placeholder::Grouping(_) => "aggregate",
                Placeholder::Window(_) => "window function",
                Placeholder::Set(_) => "set-returning function",
                Placeholder::Subquery(..) => "subquery",
            }
        )));
    }
    Ok(())
}

fn replace(expr: &mut Expr, place: impl Fn(Placeholder) -> Option<usize>) {
    expr.transform(&mut |part| {
        if let Expr::Column { index, .. } = part
            && let Some(at) = Placeholder::of(*index).and_then(&place)
        {
            *index = at;
        }
    });
}

fn window_exprs(window: &mut plan::WindowCall) -> Vec<&mut Expr> {
    let mut all: Vec<&mut Expr> = match &mut window.function {
        WindowFunction::Window { args, .. } => args.iter_mut().collect(),
        WindowFunction::Aggregate(call) => call.args.iter_mut().chain(&mut call.filter).collect(),
    };
    all.extend(&mut window.partition);
    all.extend(window.order.iter_mut().map(|key| &mut key.expr));
    for bound in [&mut window.frame.start, &mut window.frame.end] {
        match bound {
            FrameBound::Preceding(expr) | FrameBound::Following(expr) => all.push(expr),
            FrameBound::UnboundedPreceding
            | FrameBound::CurrentRow
            | FrameBound::UnboundedFollowing => {}
        }
    }
    all
}

/// A projection whose first columns have these names; columns keep their origin.
pub(crate) fn project(input: Rel, exprs: Vec<Expr>, names: &[String]) -> Rel {
    let fields = exprs
        .iter()
        .enumerate()
        .map(|(i, expr)| {
            let origin = match expr {
                Expr::Column { index, .. } => input.fields.get(*index).and_then(|f| f.origin),
                _ => None,
            };
            let name = names.get(i).cloned().unwrap_or_else(|| "?column?".to_string());
            Field { origin, ..Field::new(name, expr.ty().clone()) }
        })
        .collect();
    Rel::new(RelNode::Project { input: Box::new(input), exprs }, fields)
}

/// Leaves out the `hidden` columns.
pub(super) fn strip(rel: Rel, hidden: Range<usize>) -> Rel {
    if hidden.is_empty() {
        return rel;
    }
    let kept = (0..rel.width()).filter(|i| !hidden.contains(i));
    let column = |i: usize| (Expr::column(i, rel.fields[i].ty.clone()), rel.fields[i].clone());
    let (exprs, fields) = kept.map(column).unzip();
    Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields)
}
