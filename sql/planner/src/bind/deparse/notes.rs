//! What the binder records for the printer: the types of expressions, and what names stand for.

use crate::ast::{Expr as Ast, ExprKind, Ident, Pos};
use crate::bind::Binder;
use crate::bind::scope::ScopeTable;
use catalog::Oid;
use datum::ColumnType;
use expr::Expr;
use std::collections::HashMap;
use std::mem::{Discriminant, discriminant};

/// Positions are those of the text, since the binder copies parts of the tree.
#[derive(Default)]
pub(in crate::bind) struct Notes {
    exprs: HashMap<NodeKey, Note>,
    pub relations: HashMap<Pos, Oid>,
    /// With the type that each argument is converted to.
    pub routines: HashMap<Pos, (Oid, Vec<datum::SqlType>)>,
    pub collations: HashMap<Pos, Oid>,
    pub types: HashMap<Pos, ColumnType>,
    /// The columns behind each `*`. Missing if their names do not tell them apart.
    pub(super) stars: HashMap<Pos, Vec<ColumnSource>>,
    /// Some `*` is not in `stars`, so the positions of output columns are not known.
    pub(super) has_open_star: bool,
    /// The columns that each join merges.
    pub merged: HashMap<Pos, Vec<String>>,
}

/// `a::x::y` has two casts at one position; the last number counts those inside.
type NodeKey = (Pos, Discriminant<ExprKind>, usize);

pub(super) struct Note {
    /// Before any conversion that the expression around it asks for.
    pub ty: ColumnType,
    /// Of a literal that has a type of its own.
    pub value: Option<datum::Datum>,
    pub column: Option<ColumnSource>,
    /// Of a whole row.
    pub table: Option<Qualifier>,
    pub reads_columns: bool,
}

#[derive(Clone)]
pub(super) struct ColumnSource {
    /// `None` for a column that only its bare name finds.
    pub qualifier: Option<Qualifier>,
    pub name: String,
    /// Its relation and ordinal.
    pub origin: Option<(Oid, usize)>,
}

#[derive(Clone)]
pub(super) enum Qualifier {
    Alias(String),
    Relation(Oid),
}

impl Notes {
    pub(super) fn of(&self, ast: &Ast) -> Option<&Note> {
        self.exprs.get(&key(ast))
    }

    pub(super) fn column_at(&self, pos: Pos) -> Option<&ColumnSource> {
        self.exprs.get(&(pos, discriminant(&ExprKind::Column(Vec::new())), 0))?.column.as_ref()
    }

    /// For `(record).*` of an anonymous record.
    pub(in crate::bind) fn add_open_star(&mut self) {
        self.has_open_star = true;
    }
}

fn key(ast: &Ast) -> NodeKey {
    let inside = std::iter::successors(first_operand(ast), |inner| first_operand(inner));
    (ast.pos, discriminant(&ast.kind), inside.take_while(|inner| inner.pos == ast.pos).count())
}

/// The operand that a construct may share its position with.
fn first_operand(ast: &Ast) -> Option<&Ast> {
    match &ast.kind {
        ExprKind::Field(first, _)
        | ExprKind::Subscript(first, _)
        | ExprKind::Binary(_, first, _)
        | ExprKind::IsNull(first, _)
        | ExprKind::IsBool(first, ..)
        | ExprKind::IsDistinct(first, ..)
        | ExprKind::Between { expr: first, .. }
        | ExprKind::InList { expr: first, .. }
        | ExprKind::InQuery { expr: first, .. }
        | ExprKind::Like { expr: first, .. }
        | ExprKind::Quantified { left: first, .. }
        | ExprKind::Cast(first, _)
        | ExprKind::Collate(first, _) => Some(first),
        ExprKind::And(terms) | ExprKind::Or(terms) => terms.first(),
        _ => None,
    }
}

impl Binder<'_> {
    pub(in crate::bind) fn note(&self, record: impl FnOnce(&mut Notes)) {
        if let Some(notes) = self.notes.borrow_mut().as_mut() {
            record(notes);
        }
    }

    pub(in crate::bind) fn note_expr(&self, ast: &Ast, bound: &Expr) {
        self.note(|notes| {
            let (column, table) = match &ast.kind {
                ExprKind::Column(parts) => (self.column_source(parts), self.table_source(parts)),
                ExprKind::Star(parts) => (None, self.table_source(parts)),
                _ => (None, None),
            };
            let (ty, value) = (bound.ty().clone(), bound.as_const().cloned());
            let reads_columns = !bound.is_row_independent();
            notes.exprs.insert(key(ast), Note { ty, value, column, table, reads_columns });
        });
    }

    /// `columns` are positions in the scope of `level`.
    pub(in crate::bind) fn note_star(&self, pos: Pos, level: usize, columns: &[usize]) {
        self.note(|notes| {
            let scope = &self.levels[level].scope;
            let source = |column: &usize| {
                let table = scope.tables.iter().find(|table| table.columns.contains(column));
                let is_twin =
                    |other: usize| scope.columns[other].name == scope.columns[*column].name;
                let twins = match table {
                    Some(table) => table.columns.iter().filter(|other| is_twin(**other)).count(),
                    None => (0..scope.columns.len())
                        .filter(|at| scope.columns[*at].bare && is_twin(*at))
                        .count(),
                };
                (twins == 1).then(|| self.source(level, *column, table))
            };
            match columns.iter().map(source).collect() {
                Some(sources) => _ = notes.stars.insert(pos, sources),
                None => notes.has_open_star = true,
            }
        });
    }

    fn visible_levels(&self) -> impl Iterator<Item = usize> {
        (0..self.levels.len()).rev().filter(|level| !self.levels[*level].hidden)
    }

    fn column_source(&self, parts: &[Ident]) -> Option<ColumnSource> {
        let (name, qualifier) = parts.split_last()?;
        self.visible_levels().find_map(|level| {
            let scope = &self.levels[level].scope;
            let is_named = |column: &usize| scope.columns[*column].name == name.name;
            if qualifier.is_empty() {
                let column =
                    (0..scope.columns.len()).find(|at| scope.columns[*at].bare && is_named(at))?;
                let table = scope.tables.iter().find(|table| table.columns.contains(&column));
                return Some(self.source(level, column, table));
            }
            let table = scope.table_named(qualifier)?;
            Some(self.source(level, table.columns.iter().copied().find(is_named)?, Some(table)))
        })
    }

    fn table_source(&self, parts: &[Ident]) -> Option<Qualifier> {
        let table =
            self.visible_levels().find_map(|level| self.levels[level].scope.table_named(parts))?;
        Some(self.qualifier(table))
    }

    fn source(&self, level: usize, column: usize, table: Option<&ScopeTable>) -> ColumnSource {
        let is_shadowed = |table: &&ScopeTable| {
            let inner = self.visible_levels().take_while(|inner| *inner > level);
            let mut inner = inner.flat_map(|inner| &self.levels[inner].scope.tables);
            table.schema.is_none()
                && inner.any(|other| other.alias == table.alias && other.schema.is_none())
        };
        // A column that USING has merged is that of one side, except in a full join or after a cast.
        let scope = &self.levels[level].scope;
        let own = &scope.columns[column];
        let is_same = |other: &usize| {
            scope.columns[*other].name == own.name && scope.columns[*other].expr == own.expr
        };
        let table =
            table.or_else(|| scope.tables.iter().find(|table| table.columns.iter().any(is_same)));
        let qualifier =
            table.filter(|table| !is_shadowed(table)).map(|table| self.qualifier(table));
        let column = &self.levels[level].scope.columns[column];
        ColumnSource { qualifier, name: column.name.clone(), origin: column.origin }
    }

    fn qualifier(&self, table: &ScopeTable) -> Qualifier {
        let (catalog, database) = (self.context.catalog, self.context.database);
        let schema =
            table.schema.as_deref().and_then(|schema| catalog.schema_oid(database, schema));
        match schema.and_then(|schema| catalog.relation(schema, &table.alias)) {
            Some(relation) => Qualifier::Relation(relation.oid()),
            None => Qualifier::Alias(table.alias.clone()),
        }
    }
}
