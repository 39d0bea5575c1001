//! What names stand for in expressions: columns, whole rows, fields, parameters, and `*` in a list.

use super::{Printer, Style, Tree};
use crate::notes::{ColumnSource, Qualifier};
use datum::SqlType;
use datum::keywords::quote_identifier;
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, Ident, Pos};

/// In a list of values, it stands for several.
pub(super) fn is_star(ast: &Ast) -> bool {
    matches!(ast.kind, ExprKind::Star(_) | ExprKind::FieldStar(_))
}

impl Printer<'_> {
    /// A column, a whole row, or a parameter. A row is `t.*`, which no column can capture.
    pub(super) fn reference(&self, ast: &Ast, parts: &[Ident]) -> String {
        let note = self.notes.of(ast);
        if let Some(column) = note.and_then(|note| note.column.as_ref()) {
            return self.column(column);
        }
        if let Some(table) = note.and_then(|note| note.table.as_ref()) {
            return format!("{}.*", self.qualifier(table));
        }
        match self.notes.variables.get(&ast.pos) {
            Some((variable, _, None)) => self.parameter(variable + 1),
            Some((variable, ty, Some(field))) => {
                self.field_of(&self.parameter(variable + 1), &ty.ty, field)
            }
            None => {
                let star = if matches!(ast.kind, ExprKind::Star(_)) { ".*" } else { "" };
                Vec::from_iter(parts.iter().map(|part| quote_identifier(&part.name))).join(".")
                    + star
            }
        }
    }

    pub(super) fn column(&self, column: &ColumnSource) -> String {
        let name = quote_identifier(&self.column_name(column)).into_owned();
        let qualifier = column.qualifier.as_ref().filter(|_| self.qualifies_columns);
        match qualifier.map(|own| self.qualifier(own)).filter(|own| !own.is_empty()) {
            Some(qualifier) => format!("{qualifier}.{name}"),
            None if matches!(self.tree, Tree::OverValue(_)) => "VALUE".to_owned(),
            None => name,
        }
    }

    /// `$number`, or for people the parameter's name where no column can capture it.
    pub(super) fn parameter(&self, number: usize) -> String {
        let named = || {
            let (Tree::Returned(_, routine) | Tree::Statement(_, routine)) = self.tree else {
                return None;
            };
            let name =
                quote_identifier(routine.inputs().nth(number.checked_sub(1)?)?.name.as_ref()?);
            if !self.has_tables {
                return Some(name.into_owned());
            }
            let is_free = !self.taken.contains_key(&routine.name);
            is_free.then(|| format!("{}.{name}", quote_identifier(&routine.name)))
        };
        named().filter(|_| self.style != Style::Stored).unwrap_or_else(|| format!("${number}"))
    }

    /// `(record).name`.
    pub(super) fn field(&mut self, record: &Ast, name: &str) -> Result<String> {
        let ty = self.type_of(record);
        if let Some(table) = self.whole_row(record) {
            let relation = ty.composite().map(|_| ty.oid());
            let column =
                ColumnSource { qualifier: Some(table.clone()), name: name.to_owned(), relation };
            if self.is_column(&column) && (relation.is_some() || ty == SqlType::Record) {
                return Ok(self.column(&column));
            }
        }
        let record = self.single(record)?;
        Ok(self.field_of(&record, &ty, name))
    }

    /// `ast` where a bare `t.*` cannot stand.
    pub(super) fn single(&mut self, ast: &Ast) -> Result<String> {
        let sql = self.expr(ast)?.sql;
        Ok(self.kept_whole(ast, sql))
    }

    fn whole_row(&self, ast: &Ast) -> Option<&Qualifier> {
        self.notes.of(ast)?.table.as_ref()
    }

    fn field_of(&self, record: &str, ty: &SqlType, name: &str) -> String {
        format!("({record}).{}", quote_identifier(&self.renamed(ty.oid(), name)))
    }

    /// The name and the text of each field of `record`, if its type is composite.
    fn fields_of(&self, record: &str, ty: &SqlType) -> Option<Vec<(String, String)>> {
        let names = ty.composite()?.names.iter();
        Some(names.map(|name| (name.to_string(), self.field_of(record, ty, name))).collect())
    }

    /// The same for `(record).*`.
    pub(super) fn record_fields(&mut self, record: &Ast) -> Result<Option<Vec<(String, String)>>> {
        let sql = self.single(record)?;
        Ok(self.fields_of(&sql, &self.type_of(record)))
    }

    /// The same for `parameter.*` at `pos`.
    pub(super) fn variable_fields(&self, pos: Pos) -> Option<Vec<(String, String)>> {
        let (variable, ty, None) = self.notes.variables.get(&pos)? else { return None };
        self.fields_of(&self.parameter(variable + 1), &ty.ty)
    }

    /// The values of a list in which `x.*` stands for the fields of `x`. `each` prints the others, given their position.
    pub(super) fn items(
        &mut self,
        list: &[Ast],
        mut each: impl FnMut(&mut Self, usize, &Ast) -> Result<String>,
    ) -> Result<Vec<String>> {
        let mut texts = Vec::with_capacity(list.len());
        for ast in list {
            let fields = match &ast.kind {
                ExprKind::Star(_) if let Some(columns) = self.notes.stars.get(&ast.pos) => {
                    texts.extend(columns.iter().map(|column| self.column(column)));
                    continue;
                }
                ExprKind::Star(_) if self.notes.of(ast).is_none() => self.variable_fields(ast.pos),
                ExprKind::FieldStar(record) => self.record_fields(record)?,
                _ => None,
            };
            if let Some(fields) = fields {
                texts.extend(fields.into_iter().map(|(_, sql)| sql));
            } else {
                let sql = each(self, texts.len(), ast)?;
                texts.push(self.kept_whole(ast, sql));
            }
        }
        Ok(texts)
    }

    /// `sql`, the text of `ast`, as one item of such a list. Without a cast, a whole row would stand for its columns.
    pub(super) fn kept_whole(&self, ast: &Ast, sql: String) -> String {
        match self.notes.of(ast) {
            Some(note) if sql.ends_with(".*") => format!("{sql}::{}", self.type_name(&note.ty)),
            _ => sql,
        }
    }
}
