//! Constants, casts, and the conversions that operators and functions ask of their operands.

use super::expr::{Parent, Shape, Text};
use super::{Printer, Style};
use datum::defined::ARRAY_OID_OFFSET;
use datum::{Category, ColumnType, Datum, SqlType, TypeContext, codec};
use sql_error::{SqlError, sqlstate};
use syntax::Result;
use syntax::ast::{Expr as Ast, ExprKind, TypeName};

impl Printer<'_> {
    /// The type that the binder found, before any conversion.
    pub(super) fn type_of(&self, ast: &Ast) -> SqlType {
        if let Some((_, to)) = self.notes.cast_of(ast) {
            return to.clone();
        }
        match (self.notes.of(ast), &ast.kind) {
            (Some(note), _) => note.ty.ty.clone(),
            (None, ExprKind::Row(_)) => SqlType::Record,
            (None, _) => SqlType::Unknown,
        }
    }

    pub(super) fn type_named(&self, name: &TypeName) -> Result<ColumnType> {
        let noted = self.notes.types.get(&name.pos).cloned();
        noted.ok_or_else(|| {
            SqlError::new(sqlstate::INTERNAL_ERROR, format!("type {} was not bound", name.name))
        })
    }

    pub(super) fn type_name(&self, ty: &ColumnType) -> String {
        self.names.type_name(self.catalog, ty)
    }

    /// A whole default or check. PostgreSQL hides the conversion to the column's type.
    pub(super) fn assigned(&mut self, ast: &Ast, to: Option<&ColumnType>) -> Result<String> {
        let is_literal = matches!(ast.kind, ExprKind::Str(_) | ExprKind::Null);
        match (&ast.kind, to) {
            // The column's fields say what the numbers of an interval mean.
            (ExprKind::Str(text), Some(to)) if to.ty == SqlType::Interval => {
                Ok(self.literal(text, &ColumnType::new(SqlType::Interval, to.typmod), false))
            }
            (ExprKind::Row(fields), Some(to)) if to.ty.composite().is_some() => {
                self.row(fields, &to.ty)
            }
            _ => Ok(self.converted(ast, to.map(|to| &to.ty).filter(|_| is_literal))?.sql),
        }
    }

    /// `ast` as an operand of type `to`.
    pub(super) fn converted(&mut self, ast: &Ast, to: Option<&SqlType>) -> Result<Text> {
        let Some(to) = to.filter(|to| **to != SqlType::Unknown && **to != SqlType::Record) else {
            return self.expr(ast);
        };
        let (from, target) = (self.type_of(ast), ColumnType::plain(to.clone()));
        let is_domain = self.notes.of(ast).is_some_and(|note| note.ty.own_domain().is_some());
        match &ast.kind {
            ExprKind::Str(text) => Ok(Text::atom(self.literal(text, &target, false))),
            ExprKind::Row(fields) if to.composite().is_some() => {
                let row = Text::atom(self.row(fields, to)?);
                Ok(if self.style == Style::Stored { row } else { self.cast_of(row, &target) })
            }
            _ if self.style == Style::Stored => self.expr(ast),
            ExprKind::Null => Ok(Text::atom(format!("NULL::{}", self.type_name(&target)))),
            _ if from == SqlType::Unknown || (from == *to && !is_domain) => self.expr(ast),
            _ => {
                let inner = self.expr(ast)?;
                Ok(self.cast_of(inner, &target))
            }
        }
    }

    pub(super) fn cast_of(&self, inner: Text, to: &ColumnType) -> Text {
        let inner = match self.style {
            Style::Pretty => self.within(inner, Parent::Cast),
            Style::Stored | Style::Shown => format!("({})", inner.sql),
        };
        Text::atom(format!("{inner}::{}", self.type_name(to)))
    }

    pub(super) fn cast(&mut self, arg: &Ast, ty: &TypeName) -> Result<Text> {
        let to = self.type_named(ty)?;
        let is_stored = self.style == Style::Stored;
        match &arg.kind {
            ExprKind::Str(text) => Ok(self.typed_literal(text, &to)),
            ExprKind::Null => Ok(Text::atom(format!("NULL::{}", self.type_name(&to)))),
            ExprKind::Array(elements) if to.ty.is_array() => {
                let is_plain = to.typmod < 0 && to.domain.is_none();
                let is_nested = |element: &Ast| self.type_of(element).is_array();
                let element = to.ty.element_type().filter(|_| !elements.iter().any(is_nested));
                let list =
                    self.list(elements, |p, own| Ok(p.converted(own, element.as_ref())?.sql))?;
                Ok(Text::atom(
                    match is_stored || !is_plain || element.is_none() || elements.is_empty() {
                        true => format!("ARRAY[{list}]::{}", self.type_name(&to)),
                        false => format!("ARRAY[{list}]"),
                    },
                ))
            }
            ExprKind::Row(fields) if to.ty.composite().is_some() => {
                Ok(Text::atom(format!("{}::{}", self.row(fields, &to.ty)?, self.type_name(&to))))
            }
            _ => {
                let inner = self.expr(arg)?;
                let changes_nothing = self.notes.of(arg).is_some_and(|note| note.ty == to);
                Ok(if changes_nothing && !is_stored { inner } else { self.cast_of(inner, &to) })
            }
        }
    }

    /// `ROW(fields)` as a value of type `to`. It has NULL for the fields that a composite type has gained since.
    pub(super) fn row(&mut self, fields: &[Ast], to: &SqlType) -> Result<String> {
        let types = to.composite().map_or(&[][..], |own| &own.fields[..]);
        let mut texts = self.items(fields, |p, at, ast| {
            Ok(p.converted(ast, types.get(at).map(|own| &own.ty))?.sql)
        })?;
        if to.composite().is_some() && texts.len() == types.len() {
            let field = |at: Option<usize>| at.map_or("NULL", |at| &texts[at]).to_owned();
            texts = self.present_columns(to.oid()).into_iter().map(|(_, at)| field(at)).collect();
        }
        Ok(format!("ROW({})", texts.join(", ")))
    }

    /// A quoted literal whose type is not told by the expression around it, as in UNION or INSERT.
    pub(super) fn bare_literal(&self, ast: &Ast, text: &str) -> String {
        let key = self.notes.of(ast).and_then(|note| note.literal);
        match key.and_then(|key| self.notes.literal_types.get(&key)) {
            Some(to) if to.ty != SqlType::Text => self.literal(text, to, false),
            _ => quoted(text),
        }
    }

    /// `'text'::ty`.
    pub(super) fn typed_literal(&self, text: &str, to: &ColumnType) -> Text {
        if to.domain.is_none() {
            return Text::atom(self.literal(text, to, true));
        }
        let base = self.literal(text, &ColumnType::new(to.ty.clone(), to.typmod), true);
        self.cast_of(Text { sql: base, shape: Shape::Atom }, to)
    }

    /// A quoted literal that is read as a `to`. It stays as it was written if it is none.
    fn literal(&self, text: &str, to: &ColumnType, is_cast: bool) -> String {
        // An empty list has no `=`, and names no role.
        if to.ty.contains_aclitem() && text.contains('=') {
            self.notes.has_acl_constant.set(true);
        }
        let input =
            if to.ty == SqlType::Interval { to.clone() } else { ColumnType::plain(to.ty.clone()) };
        let element = to.ty.element_type();
        let names_objects = element.as_ref().unwrap_or(&to.ty).is_oid_like()
            || ColumnType::plain(to.ty.clone()).defined_oid().is_some();
        let output = if self.keeps_values && !names_objects {
            Some(text.to_owned())
        } else {
            ::expr::work::exempt(|| {
                let value = ::expr::cast::parse_input(&input, text, self.resolver.ctx).ok();
                value.and_then(|value| self.output(&value, &to.ty))
            })
        };
        let Some(output) = output else {
            return if is_cast { self.labelled(text, to) } else { quoted(text) };
        };
        // A built-in text search configuration is stored as released versions did, since copies of an index are compared by text.
        let is_built_in = to.ty.names_search_object() && !output.contains('.');
        let needs_type = element.as_ref().unwrap_or(&to.ty).is_reg() && !is_built_in
            || element.as_ref().unwrap_or(&to.ty).category() == Category::DateTime;
        match self.style {
            Style::Stored if is_cast || needs_type => self.labelled(&output, to),
            Style::Stored => quoted(&output),
            Style::Shown | Style::Pretty => self.constant(&output, to),
        }
    }

    /// A value's text. The stored form reads the same under any settings; the others follow the session's.
    pub(super) fn output(&self, value: &Datum, ty: &SqlType) -> Option<String> {
        let fixed = TypeContext::default();
        let types = if self.style == Style::Stored { &fixed } else { self.resolver.ctx.types };
        if let Datum::Oid(oid) = value
            && ty.is_reg()
        {
            let is_array = *ty == SqlType::Regtype && *oid >= ARRAY_OID_OFFSET;
            self.notes.named.borrow_mut().insert(if is_array {
                oid - ARRAY_OID_OFFSET
            } else {
                *oid
            });
        }
        match (ty, value) {
            (SqlType::Regclass, Datum::Oid(oid)) => self.names.relation(self.catalog, *oid),
            (SqlType::Regtype, Datum::Oid(oid)) => {
                Some(self.names.format_type(self.catalog, *oid, None))
            }
            (SqlType::Regnamespace, Datum::Oid(oid)) => Some(
                datum::keywords::quote_identifier(self.catalog.schema_name(*oid)?).into_owned(),
            ),
            (SqlType::Regproc | SqlType::Regprocedure, Datum::Oid(oid)) => {
                self.names.regproc(self.catalog, *oid, *ty == SqlType::Regprocedure)
            }
            (SqlType::Regoper | SqlType::Regoperator, Datum::Oid(oid)) => {
                let defined =
                    self.names.regoper(self.catalog, ty, *oid, expr::regoper::is_built_in);
                defined.or_else(|| expr::regoper::name(ty, *oid))
            }
            (SqlType::Regconfig | SqlType::Regdictionary, Datum::Oid(oid)) => {
                self.names.regsearch(self.catalog, ty, *oid)
            }
            (_, Datum::Array(_) | Datum::Record(_))
                if self.style != Style::Stored && ty.contains_reg() =>
            {
                let lookup = |ty: &SqlType, oid: u32| self.output(&Datum::Oid(oid), ty);
                Some(datum::text::to_string(&datum::reg::with_names(value, ty, &lookup), ty, types))
            }
            (_, Datum::Array(array))
                if let Some(element) = ty.element_type().filter(SqlType::is_oid_like) =>
            {
                let mut names = (**array).clone();
                names.element = SqlType::Text;
                for own in names.items.iter_mut().filter(|own| !own.is_null()) {
                    *own = self.output(own, &element)?.into();
                }
                let names = Datum::Array(names.into());
                Some(datum::text::to_string(&names, &SqlType::array_of(SqlType::Text), types))
            }
            _ if ty.element_type().as_ref().unwrap_or(ty).is_oid_like() => None,
            // Labels may have other names by now, but their keys are the same.
            _ if ColumnType::plain(ty.clone()).defined_oid().is_some() => {
                let now = self.catalog.column_type(ty.oid())?.ty;
                Some(datum::text::to_string(&self.present_value(value, ty, &now)?, &now, types))
            }
            _ => Some(datum::text::to_string(value, ty, types)),
        }
    }

    /// A value of type `was`, with the labels and fields that the type has `now`.
    fn present_value(&self, value: &Datum, was: &SqlType, now: &SqlType) -> Option<Datum> {
        Some(match value {
            Datum::Record(record)
                if let Some((old, new)) = was.composite().zip(now.composite()) =>
            {
                let fields = self.present_columns(was.oid()).into_iter().zip(&new.fields);
                let fields = fields.map(|((_, at), field)| match at {
                    Some(at) => {
                        self.present_value(record.fields.get(at)?, &old.fields[at].ty, &field.ty)
                    }
                    None => Some(Datum::Null),
                });
                now.defined()?.record(fields.collect::<Option<_>>()?)
            }
            Datum::Array(array) => {
                let (was, element) = (was.element_type()?, now.element_type()?);
                let items = array.items.iter().map(|item| self.present_value(item, &was, &element));
                let (items, dims) = (items.collect::<Option<_>>()?, array.dims.clone());
                Datum::Array(datum::ArrayValue { element, dims, items }.into())
            }
            _ if value.is_null() || now.defined().is_none() => value.clone(),
            _ => {
                let mut bytes = Vec::new();
                codec::write_datum(value, &mut bytes);
                codec::read_datum(now, &bytes).ok()?
            }
        })
    }

    /// With a cast, unless the bare spelling reads back with the same type.
    pub(super) fn constant(&self, text: &str, ty: &ColumnType) -> String {
        let is_unsigned = text.starts_with(|c: char| c.is_ascii_digit());
        match ty.ty {
            SqlType::Bool => (text == "t").to_string(),
            SqlType::Int4 if is_unsigned => text.to_owned(),
            SqlType::Numeric if is_unsigned && text.contains('.') && ty.typmod < 0 => {
                text.to_owned()
            }
            SqlType::Numeric if is_unsigned && text.contains('.') => {
                format!("{text}::{}", ty.name())
            }
            _ => self.labelled(text, ty),
        }
    }

    fn labelled(&self, text: &str, ty: &ColumnType) -> String {
        format!("{}::{}", quoted(text), self.type_name(ty))
    }
}

pub(super) fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}
