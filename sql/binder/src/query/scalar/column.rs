//! References to columns and whole rows.

use super::row_expr::name_in_definition;
use super::spelling::suggest_column;
use crate::query::from::system_columns::system_column;
use crate::scope::{Presence, ScopeTable, Witnesses, make_outer};
use crate::state::Binder;
use expr::Expr;
use plan::Collation;
use sql_error::sqlstate;
use std::sync::Arc;
use syntax::Result;
use syntax::ast::{Ident, Pos};

/// `a`, `t.a`, `s.t.a`, or a whole row.
pub(super) fn bind_column(binder: &mut Binder<'_>, parts: &[Ident]) -> Result<Expr> {
    let pos = parts.first().map_or(0, |p| p.pos);
    match parts {
        [name] => {
            if let Some(found) = bare_column(binder, name)? {
                return Ok(found);
            }
            if let Some(row) = whole_row(binder, parts) {
                return Ok(row);
            }
            if let Some(system) = system_column(binder, &[], name)? {
                return Ok(system);
            }
            if let Some(value) = name_in_definition(binder, name)? {
                return Ok(value);
            }
            let message = format!("column \"{}\" does not exist", name.name);
            Err(suggest_column(
                binder,
                binder.error(sqlstate::UNDEFINED_COLUMN, message, pos),
                None,
                &name.name,
            ))
        }
        [qualifier @ .., name] => {
            if let Some(found) = qualified_column(binder, qualifier, name)? {
                return Ok(found);
            }
            if binder.levels.first().is_some_and(|own| own.clause == crate::scope::Clause::Default)
            {
                name_in_definition(binder, name)?;
            }
            Err(no_table(binder, qualifier))
        }
        [] => Err(binder.error(sqlstate::SYNTAX_ERROR, "a name without parts", pos)),
    }
}

fn bare_column(binder: &mut Binder<'_>, name: &Ident) -> Result<Option<Expr>> {
    for index in (0..binder.levels.len()).rev() {
        if binder.levels[index].hidden {
            continue;
        }
        let scope = &binder.levels[index].scope;
        let mut hits = scope
            .columns
            .iter()
            .enumerate()
            .filter(|(_, c)| c.bare && c.name == name.name)
            .map(|(at, _)| at);
        let Some(first) = hits.next() else { continue };
        if hits.next().is_some() {
            let message = format!("column reference \"{}\" is ambiguous", name.name);
            return Err(binder.error(sqlstate::AMBIGUOUS_COLUMN, message, name.pos));
        }
        return Ok(Some(read_column(binder, index, first, name.pos)));
    }
    Ok(None)
}

fn qualified_column(
    binder: &mut Binder<'_>,
    qualifier: &[Ident],
    name: &Ident,
) -> Result<Option<Expr>> {
    for index in (0..binder.levels.len()).rev() {
        if binder.levels[index].hidden {
            continue;
        }
        let scope = &binder.levels[index].scope;
        let Some(table) = scope.table_named(qualifier) else { continue };
        if table.blocked {
            return Err(blocked(binder, qualifier));
        }
        let own = table.columns.iter().chain(&table.unexpanded).copied();
        let mut hits = own.filter(|c| scope.columns[*c].name == name.name);
        let Some(first) = hits.next() else {
            if let Some(system) = system_column(binder, qualifier, name)? {
                return Ok(Some(system));
            }
            let table = binder.levels[index].scope.table_named(qualifier);
            let alias = table.map_or("", |t| t.alias.as_str());
            let message = format!("column {alias}.{} does not exist", name.name);
            let error = binder.error(sqlstate::UNDEFINED_COLUMN, message, qualifier[0].pos);
            return Err(suggest_column(binder, error, Some(alias), &name.name));
        };
        if hits.next().is_some() {
            let message = format!("column reference \"{}\" is ambiguous", name.name);
            return Err(binder.error(sqlstate::AMBIGUOUS_COLUMN, message, qualifier[0].pos));
        }
        return Ok(Some(read_column(binder, index, first, qualifier[0].pos)));
    }
    Ok(None)
}

/// 42P01 for a qualifier that names no table of the query.
pub(crate) fn no_table(binder: &Binder<'_>, qualifier: &[Ident]) -> sql_error::SqlError {
    let name = qualifier.last().map_or("", |p| p.name.as_str());
    let pos = qualifier.first().map_or(0, |p| p.pos);
    let mut tables = binder.levels.iter().rev().flat_map(|level| &level.scope.tables);
    let is_renamed = |table: &&ScopeTable| {
        table.alias != name && table.stored.as_ref().is_some_and(|(own, _)| own.name == name)
    };
    if let Some(ScopeTable { alias, .. }) = tables.find(is_renamed) {
        let message = format!("invalid reference to FROM-clause entry for table \"{name}\"");
        return binder
            .error(sqlstate::UNDEFINED_TABLE, message, pos)
            .with_hint(format!("Perhaps you meant to reference the table alias \"{alias}\"."));
    }
    binder.error(
        sqlstate::UNDEFINED_TABLE,
        format!("missing FROM-clause entry for table \"{name}\""),
        pos,
    )
}

fn blocked(binder: &Binder<'_>, qualifier: &[Ident]) -> sql_error::SqlError {
    let name = qualifier.last().map_or("", |p| p.name.as_str());
    let message = format!("invalid reference to FROM-clause entry for table \"{name}\"");
    binder
        .error(sqlstate::INVALID_COLUMN_REFERENCE, message, qualifier[0].pos)
        .with_detail("The combining JOIN type must be INNER or LEFT for a LATERAL reference.")
}

/// The expression for a column of a level, as seen from the innermost one.
pub(crate) fn read_column(binder: &mut Binder<'_>, level: usize, column: usize, pos: Pos) -> Expr {
    let depth = binder.levels.len() - 1 - level;
    let found = &binder.levels[level].scope.columns[column];
    let mut expr = found.expr.clone();
    let origin = found.origin;
    binder.add_collation(found.collation.implicit());
    if let Some((relation, ordinal)) = origin {
        binder.note_read(relation, Some(ordinal));
    }
    for index in expr.columns() {
        binder.levels[level].mentions.entry(index).or_insert(pos);
    }
    make_outer(&mut expr, depth);
    expr
}

/// `t` as a value: the row of table `t`.
pub(super) fn whole_row(binder: &mut Binder<'_>, parts: &[Ident]) -> Option<Expr> {
    let (mut fields, level, table) = table_fields(binder, parts)?;
    if table.scalar && fields.len() == 1 {
        binder.collation =
            binder.levels[level].scope.columns[table.columns[0]].collation.implicit();
        return fields.pop();
    }
    let columns = &binder.levels[level].scope.columns;
    let names = names_of(table.columns.iter().map(|c| columns[*c].name.as_str()));
    let row_type = table.relation.and_then(|oid| binder.context.catalog.column_type(oid));
    // A view's text cannot name columns that were added after it, but the table's row has them.
    if let (Some((stored, _)), Some(first)) = (&table.stored, table.columns.first())
        && let Some((_, ordinal)) = columns[*first].origin
        && stored.columns.len() != fields.len()
    {
        let pos = parts.first().map_or(0, |part| part.pos);
        fields = (0..stored.columns.len())
            .map(|at| read_column(binder, level, first - ordinal + at, pos))
            .collect();
    }
    let row = match &row_type {
        Some(_) => binder.resolver.row(fields).ok()?,
        None => binder.resolver.named_row(fields, names),
    };
    let typed = row_type.and_then(|ty| {
        binder.resolver.coerce(row.clone(), &ty, expr::CoercionContext::Implicit).ok()
    });
    unless_absent(binder, level, table.presence, typed.unwrap_or(row))
}

/// `row`, or NULL where an outer join has no row of the table that it describes.
pub(crate) fn unless_absent(
    binder: &mut Binder<'_>,
    level: usize,
    presence: Presence,
    row: Expr,
) -> Option<Expr> {
    let mut witness = match presence {
        Presence::Witness(index, ty) => Expr::column(index, ty),
        Presence::Always => return Some(row),
        Presence::Unknown => {
            binder.witnesses = Witnesses::Missed;
            return Some(row);
        }
    };
    make_outer(&mut witness, binder.levels.len() - 1 - level);
    let is_absent = binder.resolver.is_null_value(witness, false).ok()?;
    let ty = row.ty().clone();
    let branches = vec![(is_absent, Expr::null(ty.clone()))];
    Some(Expr::Case { branches, otherwise: Some(Box::new(row)), ty })
}

/// The columns of table `t`, its level, and the table.
pub(super) fn table_fields(
    binder: &mut Binder<'_>,
    parts: &[Ident],
) -> Option<(Vec<Expr>, usize, ScopeTable)> {
    let mut visible = binder.levels.iter().enumerate().rev().filter(|(_, level)| !level.hidden);
    let (level, table) =
        visible.find_map(|(at, level)| Some((at, level.scope.table_named(parts)?.clone())))?;
    let pos = parts.first().map_or(0, |p| p.pos);
    let around = std::mem::take(&mut binder.collation);
    let fields = table.columns.iter().map(|c| read_column(binder, level, *c, pos)).collect();
    let columns = &binder.levels[level].scope.columns;
    let row =
        Collation::record(table.columns.iter().map(|c| columns[*c].collation.implicit()).collect());
    binder.collation = around.merge(row);
    Some((fields, level, table))
}

/// Shared column names, for records.
fn names_of<'n>(names: impl Iterator<Item = &'n str>) -> Vec<Arc<str>> {
    names.map(Arc::from).collect()
}
