//! Fills in the [`Notes`] about columns and expressions while a definition is bound.

use crate::notes::{ColumnSource, Note, Notes, Qualifier, StarPart, key};
use crate::scope::ScopeTable;
use crate::state::Binder;
use expr::Expr;
use syntax::ast::{Expr as Ast, ExprKind, Ident, Pos};

pub(crate) fn note_expr(binder: &Binder<'_>, ast: &Ast, bound: &Expr) {
    binder.note(|notes| {
        let (column, table) = match &ast.kind {
            ExprKind::Column(parts) => match column_source(binder, parts, notes) {
                None => (None, table_source(binder, parts)),
                column => (column, None),
            },
            ExprKind::Star(parts) => (None, table_source(binder, parts)),
            _ => (None, None),
        };
        let parameter = match &ast.kind {
            ExprKind::Param(number) => Some(*number as usize),
            ExprKind::Column(_) | ExprKind::Star(_) if column.is_none() && table.is_none() => {
                notes.variables.get(&ast.pos).map(|(variable, ..)| variable + 1)
            }
            _ => None,
        };
        notes.first_parameter = notes.first_parameter.or(parameter);
        let literal = matches!(ast.kind, ExprKind::Str(_)).then(|| binder.at(ast.pos)).flatten();
        let (ty, value) = (bound.ty().clone(), bound.as_const().cloned());
        let reads_columns = !bound.is_row_independent();
        notes.exprs.insert(key(ast), Note { ty, value, column, table, reads_columns, literal });
    });
}

/// `columns` are positions in the scope of `level`.
pub(crate) fn note_star(binder: &Binder<'_>, pos: Pos, level: usize, columns: &[usize]) {
    binder.note(|notes| {
        let scope = &binder.levels[level].scope;
        let has_twin = |column: usize, among: &mut dyn Iterator<Item = usize>| {
            let name = &scope.columns[column].name;
            among.filter(|other| scope.columns[*other].name == *name).count() > 1
        };
        let (mut parts, mut rest) = (Vec::new(), columns);
        while let [column, others @ ..] = rest {
            let table = scope.tables.iter().find(|table| table.columns.contains(column));
            let is_unclear = |own: &ScopeTable, column: usize| {
                has_twin(column, &mut own.columns.iter().copied())
            };
            if let Some(table) = table.filter(|own| rest.starts_with(&own.columns))
                && table.columns.iter().any(|column| is_unclear(table, *column))
            {
                parts.push(StarPart::All(qualifier_of(binder, table)));
                rest = &rest[table.columns.len()..];
                continue;
            }
            if table.is_some_and(|table| is_unclear(table, *column)) {
                return notes.add_open_star();
            }
            let source = source_of(binder, level, *column, table, notes);
            let mut bare = (0..scope.columns.len()).filter(|at| scope.columns[*at].bare);
            if let Some(Qualifier::Merged(join)) = source.qualifier
                && has_twin(*column, &mut bare)
            {
                notes.ambiguous_joins.insert(join);
            }
            parts.push(StarPart::Column(source));
            rest = others;
        }
        let column = |part: &StarPart| match part {
            StarPart::Column(source) => Some(source.clone()),
            StarPart::All(_) => None,
        };
        if let Some(sources) = parts.iter().map(column).collect() {
            notes.stars.insert(pos, sources);
        } else {
            notes.open_stars.insert(pos, parts);
            notes.add_open_star();
        }
    });
}

fn visible_levels(binder: &Binder<'_>) -> impl Iterator<Item = usize> {
    (0..binder.levels.len()).rev().filter(|level| !binder.levels[*level].hidden)
}

fn column_source(binder: &Binder<'_>, parts: &[Ident], notes: &mut Notes) -> Option<ColumnSource> {
    let (name, qualifier) = parts.split_last()?;
    for level in visible_levels(binder) {
        let scope = &binder.levels[level].scope;
        let is_named = |column: &usize| scope.columns[*column].name == name.name;
        if qualifier.is_empty() {
            let mut bare = (0..scope.columns.len()).filter(|at| scope.columns[*at].bare);
            let Some(column) = bare.find(is_named) else { continue };
            let table = scope.tables.iter().find(|table| table.columns.contains(&column));
            return Some(source_of(binder, level, column, table, notes));
        }
        let Some(table) = scope.table_named(qualifier) else { continue };
        return match table.columns.iter().copied().find(is_named) {
            Some(column) => Some(source_of(binder, level, column, Some(table), notes)),
            None => {
                matches!(&*name.name, "tableoid" | "xmax" | "xmin" | "ctid").then(|| ColumnSource {
                    qualifier: Some(qualifier_of(binder, table)),
                    name: name.name.clone(),
                    relation: None,
                })
            }
        };
    }
    None
}

fn table_source(binder: &Binder<'_>, parts: &[Ident]) -> Option<Qualifier> {
    let table =
        visible_levels(binder).find_map(|level| binder.levels[level].scope.table_named(parts))?;
    Some(qualifier_of(binder, table))
}

fn source_of(
    binder: &Binder<'_>,
    level: usize,
    column: usize,
    table: Option<&ScopeTable>,
    notes: &mut Notes,
) -> ColumnSource {
    // A column that USING has merged is that of one side, except in a full join or after a cast.
    let scope = &binder.levels[level].scope;
    let own = &scope.columns[column];
    let is_same = |other: &usize| {
        scope.columns[*other].name == own.name && scope.columns[*other].expr == own.expr
    };
    let table =
        table.or_else(|| scope.tables.iter().find(|table| table.columns.iter().any(is_same)));
    let name = own.name.clone();
    let Some(table) = table else {
        let join = scope.merged.iter().find(|(at, _)| *at == column).map(|(_, join)| *join);
        if let Some(join) = join {
            notes.bare.entry(join).or_default().insert(name.clone());
        }
        return ColumnSource { qualifier: join.map(Qualifier::Merged), name, relation: None };
    };
    let inner = visible_levels(binder).take_while(|inner| *inner > level);
    let inner = inner.flat_map(|inner| &binder.levels[inner].scope.tables);
    let hiding = inner.filter(|other| {
        other.alias == table.alias && other.schema.is_none() && table.schema.is_none()
    });
    notes.hiding.extend(hiding.filter_map(|other| Some((other.pos?, other.alias.clone()))));
    let origin = own.origin.filter(|_| table.rowless != Some("a join"));
    let relation = origin.map(|(relation, _)| relation);
    ColumnSource { qualifier: Some(qualifier_of(binder, table)), name, relation }
}

fn qualifier_of(binder: &Binder<'_>, table: &ScopeTable) -> Qualifier {
    let (catalog, database) = (binder.context.catalog, binder.context.database);
    let schema = table.schema.as_deref().and_then(|schema| catalog.schema_oid(database, schema));
    match schema.and_then(|schema| catalog.relation(schema, &table.alias)) {
        Some(relation) => Qualifier::Relation(relation.oid(), table.pos),
        None => Qualifier::Alias(table.alias.clone(), table.pos),
    }
}
