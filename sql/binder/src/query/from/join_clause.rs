//! JOIN: conditions, USING and NATURAL with their merged columns.

use super::outer_join::outer_join_on;
use super::{Source, beside, check_aliases, filter, from_item, join, lateral_apply};
use crate::noting::note_star;
use crate::query::locking::mark_rows;
use crate::query::scalar::bind_condition;
use crate::query::scalar::defined_operators::refuse_implied_operators;
use crate::query::scalar::equality::compare_by_keys;
use crate::query::scalar::subquery::place_subqueries;
use crate::scope::{Clause, Presence, Scope, ScopeColumn, ScopeTable, Witnesses};
use crate::simplify::equal_pair;
use crate::state::Binder;
use expr::{Expr, Position};
use plan::{ApplyKind, JoinKind, Rel, RelNode};
use syntax::Result;
use syntax::ast::{Expr as Ast, FromItem, Ident, JoinCondition, JoinType, Pos, TableAlias};

/// One column of USING: where it is on both sides.
struct Merged {
    name: String,
    left: usize,
    right: usize,
}

pub(super) fn join_item(
    binder: &mut Binder<'_>,
    kind: JoinType,
    left: &FromItem,
    right: &FromItem,
    condition: &JoinCondition,
    alias: Option<&TableAlias>,
    pos: Pos,
) -> Result<Source> {
    let mut left = from_item(binder, left)?;
    let (mut right, lateral) = beside(binder, &left.scope, right)?;
    if lateral && matches!(kind, JoinType::Right | JoinType::Full) {
        let message = "invalid reference to FROM-clause entry";
        return Err(binder.error("42P10", message, pos).with_detail(
            "The combining JOIN type must be INNER or LEFT for a LATERAL reference.",
        ));
    }
    check_aliases(&left.scope, &right.scope)?;
    if matches!(kind, JoinType::Right | JoinType::Full) {
        make_nullable(binder, &mut left);
    }
    if matches!(kind, JoinType::Left | JoinType::Full) {
        make_nullable(binder, &mut right);
    }
    let mut source = combine(binder, kind, left, right, lateral, condition, pos)?;
    if let Some(alias) = alias {
        source.scope = join_alias(binder, source.scope, alias)?;
    }
    Ok(source)
}

/// Notes how to tell the rows in which an outer join has filled `side` with NULLs.
fn make_nullable(binder: &Binder<'_>, side: &mut Source) {
    let mut added = None;
    // As in PostgreSQL 15, the alias of a join is always a row of its columns.
    let tables = side.scope.tables.iter_mut().filter(|t| t.rowless != Some("a join"));
    for table in tables.filter(|t| t.presence == Presence::Always) {
        // A column of the primary key if there is one: GROUP BY may have it already.
        // A child may have dropped NOT NULL.
        let stored = table.stored.as_ref().filter(|(stored, _)| !stored.has_children());
        let own = stored.and_then(|(stored, start)| {
            let not_null = stored.columns.iter().position(|column| column.not_null);
            let ordinal = stored.primary_key_ordinals().first().copied().or(not_null)?;
            Some(Presence::Witness(start + ordinal, stored.columns[ordinal].ty.clone()))
        });
        table.presence = match own {
            Some(witness) => witness,
            None if binder.witnesses == Witnesses::Added => {
                let index = *added.get_or_insert_with(|| {
                    mark_rows(&mut side.rel);
                    side.rel.width() - 1
                });
                Presence::Witness(index, side.rel.fields[index].ty.clone())
            }
            None => Presence::Unknown,
        };
    }
}

pub(crate) fn combine(
    binder: &mut Binder<'_>,
    kind: JoinType,
    left: Source,
    right: Source,
    lateral: bool,
    condition: &JoinCondition,
    pos: Pos,
) -> Result<Source> {
    let left_width = left.rel.width();
    let left_columns = left.scope.columns.len();
    let mut scope = left.scope;
    let mut right_scope = Scope::default();
    right_scope.append(right.scope, 0);
    let merged = merged_columns(binder, &scope, &right_scope, condition)?;
    binder.note(|notes| {
        let names = merged.iter().map(|m| m.name.clone()).collect();
        notes.add_join(pos, names, [&scope, &right_scope]);
    });
    for m in &merged {
        let sides = [scope.columns[m.left].origin, right_scope.columns[m.right].origin];
        for (relation, ordinal) in sides.into_iter().flatten() {
            binder.note_read(relation, Some(ordinal));
        }
    }
    scope.append(right_scope, left_width);
    scope.parts.iter_mut().for_each(|part| part.in_full_join |= kind == JoinType::Full);

    let mut terms = Vec::new();
    let mut pending = false;
    match condition {
        JoinCondition::On(ast) => {
            binder.push_level(scope.clone(), Clause::JoinOn);
            let bound = bind_condition(binder, ast, "argument of JOIN/ON");
            let level = binder.pop_level();
            let bound = bound?;
            if level.subqueries.is_empty() {
                terms = bound.into_conjuncts();
            } else {
                pending = true;
            }
        }
        JoinCondition::Using { .. } | JoinCondition::Natural => {
            for m in &merged {
                let (l, r) = (&scope.columns[m.left], &scope.columns[left_columns + m.right]);
                let collation = l.collation.implicit().merge(r.collation.implicit());
                let (l, r, at) = (l.expr.clone(), r.expr.clone(), Position(binder.at(pos)));
                let mut test = binder.resolver.resolve_operator("=", Some(l), r, at)?;
                refuse_implied_operators(binder, &test)?;
                compare_by_keys(binder, &mut test, &collation)?;
                terms.push(test);
            }
        }
        JoinCondition::None => {}
    }
    let rel = match (lateral, pending, condition) {
        (_, true, JoinCondition::On(ast)) => {
            join_with_subqueries(binder, kind, left.rel, right.rel, lateral, &scope, ast)?
        }
        (true, ..) => lateral_join(kind, left.rel, right.rel, terms),
        (false, ..) => plain_join(kind, left.rel, right.rel, terms)?,
    };
    if !merged.is_empty() {
        add_merged_columns(binder, kind, &mut scope, &merged, left_columns)?;
        let start = scope.columns.len() - merged.len();
        scope.merged.extend((start..scope.columns.len()).map(|column| (column, pos)));
        if let JoinCondition::Using { alias: Some(alias), .. } = condition {
            let columns = (start..scope.columns.len()).collect();
            let mut table = ScopeTable::item(alias, columns);
            table.rowless = Some("a join");
            scope.tables.push(table);
        }
    }
    Ok(Source { rel, scope })
}

pub(super) fn plain_join(kind: JoinType, left: Rel, right: Rel, terms: Vec<Expr>) -> Result<Rel> {
    let left_width = left.width();
    let mut joined = join(join_kind(kind), left, right);
    let RelNode::Join { on, filter, .. } = &mut joined.node else { return Ok(joined) };
    let mut rest = Vec::new();
    for term in terms {
        match equal_pair(&term, left_width) {
            Some(pair) => on.push(pair),
            None => rest.push(term),
        }
    }
    if !rest.is_empty() {
        *filter = Some(Expr::conjunction(rest));
    }
    Ok(joined)
}

/// ON with subqueries. An inner join tests it afterwards.
fn join_with_subqueries(
    binder: &mut Binder<'_>,
    kind: JoinType,
    left: Rel,
    right: Rel,
    lateral: bool,
    scope: &Scope,
    ast: &Ast,
) -> Result<Rel> {
    binder.push_level(scope.clone(), Clause::JoinOn);
    let result = (|| {
        let mut predicate = bind_condition(binder, ast, "argument of JOIN/ON")?;
        let joined = match (kind, lateral) {
            (JoinType::Inner, true) => lateral_apply(ApplyKind::Lateral, left, right),
            (JoinType::Inner, false) => join(JoinKind::Inner, left, right),
            _ => return outer_join_on(binder, kind, [left, right], lateral, predicate),
        };
        let rel = place_subqueries(binder, joined, &mut [&mut predicate], &|e| Some(e.clone()))?;
        Ok(filter(rel, predicate))
    })();
    binder.pop_level();
    result
}

fn merged_columns(
    binder: &Binder<'_>,
    left: &Scope,
    right: &Scope,
    condition: &JoinCondition,
) -> Result<Vec<Merged>> {
    let names: Vec<Ident> = match condition {
        JoinCondition::Using { columns, .. } => columns.clone(),
        JoinCondition::Natural => left
            .star
            .iter()
            .map(|c| &left.columns[*c].name)
            .filter(|name| right.star.iter().any(|r| right.columns[*r].name == **name))
            .map(|name| Ident { name: name.clone(), pos: 0 })
            .collect(),
        JoinCondition::None | JoinCondition::On(_) => return Ok(Vec::new()),
    };
    names
        .into_iter()
        .map(|name| {
            let left = using_side(binder, left, &name, "left")?;
            let right = using_side(binder, right, &name, "right")?;
            Ok(Merged { name: name.name, left, right })
        })
        .collect()
}

fn using_side(binder: &Binder<'_>, scope: &Scope, name: &Ident, side: &str) -> Result<usize> {
    let mut hits = scope.star.iter().copied().filter(|c| scope.columns[*c].name == name.name);
    let Some(found) = hits.next() else {
        let message = format!(
            "column \"{}\" specified in USING clause does not exist in {side} table",
            name.name
        );
        return Err(binder.error("42703", message, name.pos));
    };
    if hits.next().is_some() {
        let message =
            format!("common column name \"{}\" appears more than once in {side} table", name.name);
        return Err(binder.error("42702", message, name.pos));
    }
    Ok(found)
}

/// Adds the merged columns in front of what `*` shows; their sides are then found by `t.c` only.
fn add_merged_columns(
    binder: &mut Binder<'_>,
    kind: JoinType,
    scope: &mut Scope,
    merged: &[Merged],
    left_columns: usize,
) -> Result<()> {
    let mut star = Vec::new();
    for m in merged {
        let right_at = left_columns + m.right;
        let left = scope.columns[m.left].clone();
        let right = scope.columns[right_at].clone();
        let both = vec![left.expr.clone(), right.expr.clone()];
        let (mut both, _) = binder.resolver.unify("JOIN/USING", both)?;
        // An inner join shows the side that needs no cast.
        let shows_right = kind == JoinType::Right
            || kind == JoinType::Inner && both[0] != left.expr && both[1] == right.expr;
        let expr = match kind {
            JoinType::Full => binder.resolver.coalesce(both)?,
            _ => both.remove(usize::from(shows_right)),
        };
        for side in [m.left, right_at] {
            scope.columns[side].bare = false;
            scope.star.retain(|c| *c != side);
        }
        star.push(scope.columns.len());
        scope.columns.push(ScopeColumn {
            name: m.name.clone(),
            expr,
            bare: true,
            origin: if shows_right { right.origin } else { left.origin },
            collation: left.collation.implicit().merge(right.collation.implicit()),
        });
    }
    star.append(&mut scope.star);
    scope.star = star;
    Ok(())
}

/// `(a JOIN b ...) AS j (x, y)`: one table of all columns; a and b are no longer visible.
fn join_alias(binder: &mut Binder<'_>, scope: Scope, alias: &TableAlias) -> Result<Scope> {
    if alias.columns.len() > scope.star.len() {
        let message = format!(
            "table \"{}\" has {} columns available but {} columns specified",
            alias.name.name,
            scope.star.len(),
            alias.columns.len()
        );
        return Err(binder.error("42P10", message, alias.name.pos));
    }
    // An alias finds its column by position, so a definition depends on the columns that have one.
    for column in &scope.star[..alias.columns.len()] {
        if let Some((relation, ordinal)) = scope.columns[*column].origin {
            binder.found.note_use(relation, Some(ordinal));
        }
    }
    let star = scope.star.clone();
    binder.push_level(scope, Clause::From);
    note_star(binder, alias.name.pos, binder.levels.len() - 1, &star);
    let scope = binder.pop_level().scope;
    let mut columns: Vec<ScopeColumn> =
        scope.star.iter().map(|c| scope.columns[*c].clone()).collect();
    for (i, column) in columns.iter_mut().enumerate() {
        column.bare = true;
        if let Some(given) = alias.columns.get(i) {
            column.name.clone_from(&given.name);
        }
    }
    let all: Vec<usize> = (0..columns.len()).collect();
    let mut table = ScopeTable::item(&alias.name, all.clone());
    table.rowless = Some("a join");
    Ok(Scope { columns, tables: vec![table], star: all, parts: scope.parts, ..Scope::default() })
}

fn join_kind(kind: JoinType) -> JoinKind {
    match kind {
        JoinType::Cross | JoinType::Inner => JoinKind::Inner,
        JoinType::Left => JoinKind::Left,
        JoinType::Right => JoinKind::Right,
        JoinType::Full => JoinKind::Full,
    }
}

fn lateral_join(kind: JoinType, left: Rel, right: Rel, terms: Vec<Expr>) -> Rel {
    let condition = (!terms.is_empty()).then(|| Expr::conjunction(terms));
    if kind == JoinType::Left {
        return lateral_apply(ApplyKind::LateralLeft { on: condition }, left, right);
    }
    let rel = lateral_apply(ApplyKind::Lateral, left, right);
    match condition {
        Some(condition) => filter(rel, condition),
        None => rel,
    }
}
