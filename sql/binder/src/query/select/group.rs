//! GROUP BY and aggregation: from expressions over the input to expressions over groups.

use super::Output;
use super::keys::{depend_on_literals, key_among, note_key};
use super::set_calls::{SetCalls, project_sets};
use crate::query::output_ordinal;
use crate::query::scalar::collation::collated;
use crate::query::scalar::equality::{equality_order, not_supported_for};
use crate::query::scalar::subquery::{RIGHT_BASE, place_subqueries};
use crate::query::scalar::typed_expr;
use crate::scope::{Placeholder, placeholders};
use crate::state::Binder;
use datum::{ColumnType, SqlType};
use expr::Expr;
use plan::{Field, Rel, RelNode, WindowCall};
use sql_error::SqlError;
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, GroupItem, Select};

/// The GROUP BY clause, bound.
#[derive(Clone, Debug, Default)]
pub(crate) struct Grouping {
    pub groups: Vec<Expr>,
    /// `None`: plain GROUP BY.
    pub sets: Option<Vec<Vec<usize>>>,
    /// For each group that the clause names, its order if that is nondeterministic.
    pub orders: Vec<Option<datum::TextOrder>>,
    /// For each group, the item of the select list that it stands for.
    outputs: Vec<Option<usize>>,
}

impl Grouping {
    /// The number of a key, which is added if it is new. `named`: the output that GROUP BY has named.
    ///
    /// Where there are grouping sets, two outputs of one expression are two keys, since a set may
    /// hold only one of them. Keys are found by their expression, so the later output is wrapped in a
    /// COALESCE, which leaves its value as it is.
    fn key(&mut self, expr: Expr, named: Option<usize>, outputs: &mut [Output]) -> usize {
        let output = named.or_else(|| outputs.iter().position(|output| output.expr == expr));
        let mut own = expr.clone();
        if let Some(known) = self.groups.iter().position(|group| *group == expr) {
            let pair = output.zip(self.outputs[known]).filter(|_| self.sets.is_some());
            let Some((new, old)) = pair.filter(|(new, old)| new != old) else { return known };
            let mut wrapped = expr;
            while self.groups.contains(&wrapped) {
                wrapped = Expr::Coalesce { ty: wrapped.ty().clone(), args: vec![wrapped] };
            }
            outputs[new.max(old)].expr = wrapped.clone();
            *(if new > old { &mut own } else { &mut self.groups[known] }) = wrapped;
        }
        self.groups.push(own);
        self.outputs.push(output);
        self.groups.len() - 1
    }
}

/// PostgreSQL's bound on CUBE and its kin.
const SETS_MAX: usize = 4096;

fn check_sets(count: usize) -> Result<()> {
    match count > SETS_MAX {
        true => Err(SqlError::new("54001", "too many grouping sets present (maximum 4096)")),
        false => Ok(()),
    }
}

fn is_input_column(expr: &Expr) -> bool {
    matches!(expr, Expr::Column { index, .. } if Placeholder::of(*index).is_none())
}

pub(super) fn grouping_clause(
    binder: &mut Binder<'_>,
    select: &Select,
    outputs: &mut [Output],
) -> Result<Grouping> {
    let mut grouping = Grouping::default();
    let simple =
        select.group.iter().all(|item| matches!(item, GroupItem::Expr(_) | GroupItem::List(_)));
    grouping.sets = (!simple).then(Vec::new);
    let mut sets: Vec<Vec<usize>> = vec![Vec::new()];
    for item in &select.group {
        let own = group_sets(binder, item, outputs, &mut grouping)?;
        check_sets(sets.len().saturating_mul(own.len()))?;
        sets = sets
            .iter()
            .flat_map(|before| {
                own.iter().map(move |set| {
                    let mut all = before.clone();
                    all.extend(set.iter().filter(|g| !before.contains(g)));
                    all
                })
            })
            .collect();
    }
    if simple {
        // Grouping by `ROW(a, b)` fixes `a` and `b`, so the select list may use them.
        let keys = grouping.groups.iter().zip(&grouping.orders);
        let by_bytes = keys.filter(|(_, order)| order.is_none()).map(|(key, _)| key);
        let rows = by_bytes.filter(|key| matches!(key, Expr::Row { .. }));
        let fields = rows.flat_map(Expr::children).filter(|field| is_input_column(field));
        for field in fields.cloned().collect::<Vec<Expr>>() {
            grouping.key(field, None, outputs);
        }
    } else {
        if select.group_distinct {
            let mut seen = std::collections::BTreeSet::new();
            sets.retain(|set| {
                let mut key = set.clone();
                key.sort_unstable();
                seen.insert(key)
            });
        }
        grouping.sets = Some(sets);
        // An expression that repeats a key is NULL in the sets without that key. One that differs from the key
        // in a literal is computed from the other keys.
        if grouping.groups.iter().any(|key| !is_input_column(key)) {
            depend_on_literals(binder);
        }
    }
    grouping.groups.iter().for_each(|key| note_key(binder, key));
    Ok(grouping)
}

fn group_sets(
    binder: &mut Binder<'_>,
    item: &GroupItem,
    outputs: &mut [Output],
    groups: &mut Grouping,
) -> Result<Vec<Vec<usize>>> {
    let mut lists = |b: &mut Binder<'_>, lists: &[Vec<Ast>]| -> Result<Vec<Vec<usize>>> {
        lists.iter().map(|list| group_list(b, list, outputs, groups)).collect()
    };
    Ok(match item {
        GroupItem::Expr(ast) => {
            vec![group_list(binder, std::slice::from_ref(ast), outputs, groups)?]
        }
        GroupItem::List(list) => vec![group_list(binder, list, outputs, groups)?],
        GroupItem::Empty => vec![Vec::new()],
        GroupItem::Rollup(parts) => {
            let parts = lists(binder, parts)?;
            (0..=parts.len()).rev().map(|n| parts[..n].concat()).collect()
        }
        GroupItem::Cube(parts) => {
            let parts = lists(binder, parts)?;
            if parts.len() > 12 {
                return Err(SqlError::new("54011", "CUBE is limited to 12 elements"));
            }
            (0..1usize << parts.len())
                .rev()
                .map(|mask| {
                    let bit = |i: usize| mask >> (parts.len() - 1 - i) & 1 == 1;
                    (0..parts.len()).filter(|i| bit(*i)).flat_map(|i| parts[i].clone()).collect()
                })
                .collect()
        }
        GroupItem::Sets(items) => {
            let mut all = Vec::new();
            for item in items {
                all.extend(group_sets(binder, item, outputs, groups)?);
                check_sets(all.len())?;
            }
            all
        }
    })
}

fn group_list(
    binder: &mut Binder<'_>,
    list: &[Ast],
    outputs: &mut [Output],
    groups: &mut Grouping,
) -> Result<Vec<usize>> {
    list.iter()
        .map(|ast| {
            let ((expr, output), collation) =
                collated(binder, |b| group_expr(b, ast, outputs, &groups.groups))?;
            let collation = output.map_or(collation, |at| outputs[at].collation.clone());
            let order = equality_order(binder, &collation, expr.sql_type())?;
            let at = groups.key(expr, output, outputs);
            match groups.orders.get(at) {
                None => groups.orders.push(order),
                Some(known) if *known == order => {}
                Some(_) => {
                    let what = "grouping by one expression in two collations";
                    return Err(not_supported_for(what));
                }
            }
            Ok(at)
        })
        .collect()
}

/// An input column, an output's name or ordinal, or an expression; in this order. Also answers
/// which output was named.
fn group_expr(
    binder: &mut Binder<'_>,
    ast: &Ast,
    outputs: &[Output],
    earlier: &[Expr],
) -> Result<(Expr, Option<usize>)> {
    let mut found = output_ordinal(binder, ast, outputs.len(), "GROUP BY")?;
    if let ExprKind::Column(parts) = &ast.kind
        && let [name] = parts.as_slice()
    {
        let scope = &binder.levels[binder.levels.len() - 1].scope;
        let is_input = scope.columns.iter().any(|c| c.bare && c.name == name.name);
        if !is_input {
            let mut hits = outputs.iter().enumerate().filter(|(_, o)| o.name == name.name);
            found = hits.next().map(|(i, _)| i);
            if let Some(first) = found
                && hits.any(|(_, o)| !binder.level().is_same(&o.expr, &outputs[first].expr))
            {
                let message = format!("GROUP BY \"{}\" is ambiguous", name.name);
                return Err(binder.error("42702", message, name.pos));
            }
        }
    }
    let expr = match found {
        Some(at) => outputs[at].expr.clone(),
        None => {
            let known = outputs.iter().map(|output| &output.expr).chain(earlier);
            key_among(binder, known, |b| typed_expr(b, ast))?
        }
    };
    let expr = binder.resolver.default_unknown(expr)?;
    let mut open = placeholders(&expr);
    while let Some(placeholder) = open.pop() {
        let what = match placeholder {
            Placeholder::Aggregate(_) | Placeholder::Grouping(_) => "aggregate functions",
            Placeholder::Window(_) => "window functions",
            Placeholder::Set(_) | Placeholder::Subquery(..) => {
                open.extend(binder.level().operands(placeholder).iter().flat_map(placeholders));
                continue;
            }
        };
        let sqlstate = if what == "window functions" { "42P20" } else { "42803" };
        let message = format!("{what} are not allowed in GROUP BY");
        return Err(binder.error(sqlstate, message, ast.pos));
    }
    if !expr.sql_type().has_equality() {
        let message =
            format!("could not identify an equality operator for type {}", expr.sql_type());
        return Err(binder.error("42883", message, ast.pos));
    }
    Ok((expr, found))
}

/// Where `exprs` or the level's calls repeat a grouping key that has placeholders, makes them use the key's own.
/// Answers the set-returning calls of the keys, and the others.
pub(super) fn use_group_keys<'e>(
    binder: &mut Binder<'_>,
    keys: &[Expr],
    exprs: impl Iterator<Item = &'e mut Expr>,
) -> (SetCalls, SetCalls) {
    let keys: Vec<Expr> =
        keys.iter().filter(|key| !placeholders(key).is_empty()).cloned().collect();
    let (level, mut replaced) = (binder.level(), Vec::new());
    let below = level.set_calls_in(&keys);
    if !keys.is_empty() {
        exprs.for_each(|expr| level.use_keys(expr, &keys, &mut replaced));
        let (mut windows, mut groupings) = (level.windows.clone(), level.groupings.clone());
        let mut sets = level.sets.clone();
        let above = sets.iter_mut().enumerate().filter(|(number, _)| !below.contains(number));
        let operands = (above.flat_map(|(_, set)| &mut set.args))
            .chain(windows.iter_mut().flat_map(WindowCall::exprs_mut))
            .chain(groupings.iter_mut().flatten());
        operands.for_each(|expr| level.use_keys(expr, &keys, &mut replaced));
        (level.windows, level.groupings, level.sets) = (windows, groupings, sets);
    }
    let unused = level.set_calls_in(&replaced);
    let sets = std::mem::take(&mut level.sets).into_iter().enumerate();
    sets.filter(|(number, _)| below.contains(number) || !unused.contains(number))
        .partition(|(number, _)| below.contains(number))
}

/// Puts the Aggregate on `rel` and rewrites `exprs` (all that is computed above it). `sets` are the set-returning
/// calls in the keys.
pub(super) fn aggregated(
    binder: &mut Binder<'_>,
    mut rel: Rel,
    mut grouping: Grouping,
    mut sets: SetCalls,
    exprs: &mut [&mut Expr],
) -> Result<Rel> {
    let mut calls = std::mem::take(&mut binder.level().aggregates);
    let mut groupings = std::mem::take(&mut binder.level().groupings);
    // Subqueries within groups and arguments run below.
    {
        let mut below: Vec<&mut Expr> = Vec::new();
        for call in &mut calls {
            below.extend(&mut call.args);
            below.extend(call.order.iter_mut().map(|key| &mut key.expr));
            below.extend(&mut call.filter);
        }
        let originals: Vec<Expr> = grouping.groups.clone();
        let mut groups = originals.clone();
        below.extend(&mut groups);
        below.extend(sets.values_mut().flat_map(|set| &mut set.args));
        rel = place_subqueries(binder, rel, &mut below, &|e| Some(e.clone()))?;
        rel = project_sets(rel, sets, &mut groups);
        // An expression above that is grouped by has the same subquery in it: it is placed now.
        for expr in exprs.iter_mut().map(|expr| &mut **expr).chain(groupings.iter_mut().flatten()) {
            expr.transform(&mut |part| {
                if let Some(at) = originals.iter().position(|original| original == part) {
                    *part = groups[at].clone();
                }
            });
        }
        grouping.groups = groups;
    }
    let groupings: Result<Vec<Vec<usize>>> = groupings
        .iter()
        .map(|args| {
            args.iter()
                .map(|arg| {
                    grouping.groups.iter().position(|g| g == arg).ok_or_else(|| {
                        SqlError::new(
                            "42803",
                            "arguments to GROUPING must be grouping expressions of the associated query level",
                        )
                    })
                })
                .collect()
        })
        .collect();
    let groupings = groupings?;
    add_dependent_columns(binder, &mut grouping, exprs);
    let above = Above {
        groups: &grouping.groups,
        calls_start: grouping.groups.len(),
        groupings_start: grouping.groups.len() + calls.len(),
    };
    for expr in exprs.iter_mut() {
        **expr = above.rewrite(expr).map_err(|column| ungrouped(binder, &rel, column))?;
    }
    let mut fields: Vec<Field> = grouping
        .groups
        .iter()
        .map(|g| match g {
            Expr::Column { index, .. } => rel.fields[*index].clone(),
            other => Field::new("?column?", other.ty().clone()),
        })
        .collect();
    fields.extend(calls.iter().map(|c| Field::new(c.function.def.name, c.ty.clone())));
    fields
        .extend(groupings.iter().map(|_| Field::new("grouping", ColumnType::plain(SqlType::Int4))));
    let sets = grouping.sets;
    let node = RelNode::Aggregate {
        input: Box::new(rel),
        groups: grouping.groups,
        sets,
        calls,
        groupings,
    };
    Ok(Rel::new(node, fields))
}

/// A table's other columns come along when its whole primary key is in every grouping set.
fn add_dependent_columns(
    binder: &mut Binder<'_>,
    grouping: &mut Grouping,
    exprs: &mut [&mut Expr],
) {
    let Grouping { groups, sets, orders, .. } = grouping;
    let catalog = binder.context.catalog;
    let mut dependent: Vec<(usize, ColumnType, catalog::Oid)> = Vec::new();
    let level = &mut binder.levels.last_mut().expect("aggregation happens at some level");
    for table in &level.scope.tables {
        let Some((table, start)) = &table.stored else { continue };
        let key = table.primary_key_ordinals();
        let grouped = |ordinal: &usize| {
            let is_it =
                |g: &Expr| matches!(g, Expr::Column { index, .. } if *index == start + ordinal);
            // In another nondeterministic collation than its own, the key is not unique.
            let own = catalog.column_equality(&table.columns[*ordinal]);
            let order = |key: usize| orders.get(key).and_then(Option::as_ref);
            let key = groups.iter().position(is_it);
            let key = key.filter(|key| order(*key).is_none_or(|it| it.collator() == own));
            key.is_some_and(|key| sets.iter().flatten().all(|set| set.contains(&key)))
        };
        // A deferrable key may hold duplicates for a while, unless the rows are stored by it.
        let is_unique = table.primary_index().is_some_and(|index| {
            index.id == catalog::table::ROWS_INDEX
                || table.constraint_of_index(index.oid).is_none_or(|own| !own.deferrable)
        });
        if is_unique && key.iter().all(grouped) {
            let columns = table.columns.iter().enumerate();
            dependent.extend(columns.map(|(i, c)| (start + i, c.ty.clone(), table.oid)));
        }
    }
    if dependent.is_empty() {
        return;
    }
    let mut used: Vec<usize> = Vec::new();
    for expr in exprs.iter() {
        used.extend(expr.columns());
    }
    for pending in &mut level.subqueries {
        if !pending.placed {
            pending.right.walk_outer_mut(&mut |depth, index| {
                if *depth == 0 {
                    used.push(*index);
                }
            });
            if let plan::ApplyKind::Any { test } | plan::ApplyKind::All { test } = &pending.kind {
                used.extend(test.columns());
            }
        }
    }
    for (index, ty, table) in dependent {
        let column = Expr::column(index, ty);
        if used.contains(&index) && !groups.contains(&column) {
            sets.iter_mut().flatten().for_each(|set| set.push(groups.len()));
            groups.push(column);
            binder.note(|notes| {
                let table = binder.context.catalog.table(table);
                let key = table.and_then(|own| own.constraint_of_index(own.primary_index()?.oid));
                notes.constraints.extend(key.map(|own| own.oid));
            });
        }
    }
}

fn ungrouped(binder: &Binder<'_>, rel: &Rel, column: usize) -> SqlError {
    let field = rel.fields.get(column);
    let name = field.map_or_else(String::new, |f| match &f.qualifier {
        Some(qualifier) => format!("{qualifier}.{}", f.name),
        None => f.name.clone(),
    });
    let message = format!(
        "column \"{name}\" must appear in the GROUP BY clause or be used in an aggregate function"
    );
    let pos = binder.levels.last().and_then(|l| l.mentions.get(&column).copied());
    SqlError::new("42803", message).at(pos.and_then(|pos| binder.at(pos)))
}

/// Where things are in the Aggregate's output.
pub(crate) struct Above<'g> {
    pub groups: &'g [Expr],
    pub calls_start: usize,
    pub groupings_start: usize,
}

impl Above<'_> {
    /// An expression over the input as one over the Aggregate; or the column that is not grouped.
    pub(crate) fn rewrite(&self, expr: &Expr) -> std::result::Result<Expr, usize> {
        if let Some(at) = self.groups.iter().position(|g| g == expr) {
            return Ok(Expr::column(at, expr.ty().clone()));
        }
        if let Expr::Column { index, ty } = expr {
            return match Placeholder::of(*index) {
                Some(Placeholder::Aggregate(n)) => {
                    Ok(Expr::column(self.calls_start + n, ty.clone()))
                }
                Some(Placeholder::Grouping(n)) => {
                    Ok(Expr::column(self.groupings_start + n, ty.clone()))
                }
                Some(Placeholder::Window(_) | Placeholder::Set(_) | Placeholder::Subquery(..)) => {
                    Ok(expr.clone())
                }
                None if (RIGHT_BASE..1 << 40).contains(index) => Ok(expr.clone()),
                None => Err(*index),
            };
        }
        let mut result = expr.clone();
        for child in result.children_mut() {
            *child = self.rewrite(child)?;
        }
        Ok(result)
    }
}
