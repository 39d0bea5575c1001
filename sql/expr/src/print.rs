//! Prints a bound expression as SQL text, in the style of PostgreSQL's `pg_get_expr`.
//!
//! With the columns `[id, name]`, the tree for `id + 1 > 2 AND name LIKE 'a%'` prints as
//! `(((id + 1) > 2) AND (name ~~ 'a%'::text))`. Every operator is parenthesized, so the text does
//! not depend on precedence.
//!
//! The printer keeps its own stack, so the depth of an expression does not matter, and its time is
//! linear in the length of the text. It does not restore the syntax that the user wrote: BETWEEN
//! and the simple form of CASE print as the comparisons that they were bound to.

use crate::cast::output_text;
use crate::context::EvalContext;
use crate::tree::{BoolTest, BoundFunction, Expr, Subscript};
use datum::keywords::quote_identifier;
use datum::{ColumnType, Datum, SqlType};
use std::borrow::Cow;
use std::sync::Arc;

/// Functions that SQL writes without parentheses.
const KEYWORD_FUNCTIONS: [&str; 9] = [
    "current_catalog",
    "current_date",
    "current_role",
    "current_time",
    "current_timestamp",
    "current_user",
    "localtime",
    "localtimestamp",
    "session_user",
];

#[derive(Clone, Copy)]
pub struct Printer<'a> {
    /// Formats constants, as the session would show them.
    pub ctx: EvalContext<'a>,
    /// The SQL text of each `Expr::Column`, already quoted.
    pub columns: &'a [Arc<str>],
    /// The SQL text of each `Expr::Subquery`.
    pub variables: &'a [Arc<str>],
}

impl Printer<'_> {
    pub fn print(&self, expr: &Expr) -> String {
        let mut out = String::new();
        let mut pending = vec![Piece::Expr(expr)];
        while let Some(piece) = pending.pop() {
            match piece {
                Piece::Text(text) => out.push_str(&text),
                Piece::Expr(expr) => {
                    let mut pieces = Pieces::default();
                    self.expand(expr, &mut pieces);
                    pending.extend(pieces.0.into_iter().rev());
                }
            }
        }
        out
    }

    /// `a, b, c`.
    pub fn list<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>) -> String {
        exprs.into_iter().map(|expr| self.print(expr)).collect::<Vec<_>>().join(", ")
    }

    /// Writes the top level of `expr`, and leaves its operands to be expanded.
    fn expand<'e>(&self, expr: &'e Expr, out: &mut Pieces<'e>) {
        let is = |negated: bool| if negated { " IS NOT " } else { " IS " };
        match expr {
            Expr::Const(value, ty) => out.text(self.constant(value, ty)),
            Expr::Unknown { text: Some(text), .. } => out.text(quote_literal(text)),
            Expr::Unknown { text: None, .. } => out.text("NULL"),
            Expr::Column { index, .. } => out.text(name_at(self.columns, *index)),
            Expr::Subquery { index, .. } => out.text(name_at(self.variables, *index)),
            Expr::OuterColumn { depth, index, .. } => {
                out.text(format!("outer{}.column{}", depth + 1, index + 1))
            }
            Expr::Param { index, .. } => out.text(format!("${}", index + 1)),
            Expr::Call { .. } if let (value, Some(order)) = expr.sorted_value() => {
                out.expr(value).text(collate(order))
            }
            Expr::Call { func, args, .. } => out.call(func, args),
            Expr::Cast { cast, arg, .. } if cast.is_relabel() && !cast.explicit => out.expr(arg),
            Expr::Cast { cast, arg, .. } => {
                out.text("(").expr(arg).text(")::").text(type_name(&cast.to))
            }
            Expr::And(terms) => out.text("(").list(terms, " AND ").text(")"),
            Expr::Or(terms) => out.text("(").list(terms, " OR ").text(")"),
            Expr::Not(arg) => out.text("(NOT ").expr(arg).text(")"),
            Expr::IsNull { arg, negated } => {
                out.text("(").expr(arg).text(is(*negated)).text("NULL)")
            }
            Expr::IsBool { arg, test, negated } => {
                out.text("(").expr(arg).text(is(*negated)).text(match test {
                    BoolTest::True => "TRUE)",
                    BoolTest::False => "FALSE)",
                    BoolTest::Unknown => "UNKNOWN)",
                })
            }
            Expr::IsDistinct { left, right, negated, .. } => {
                out.text("(").expr(left).text(is(*negated));
                out.text("DISTINCT FROM ").expr(right).text(")")
            }
            Expr::Case { branches, otherwise, .. } => {
                out.text("CASE").case(branches, otherwise.as_deref())
            }
            Expr::SimpleCase { operand, branches, otherwise, .. } => {
                out.text("CASE ").expr(operand).case(branches, Some(&**otherwise))
            }
            Expr::Coalesce { args, .. } => out.text("COALESCE(").list(args, ", ").text(")"),
            Expr::NullIf { left, right, .. } => {
                out.text("NULLIF(").expr(left).text(", ").expr(right).text(")")
            }
            Expr::Extreme { greatest, args, .. } => {
                out.text(if *greatest { "GREATEST(" } else { "LEAST(" }).list(args, ", ").text(")")
            }
            Expr::InList { arg, list, negated, .. } => {
                out.text("(").expr(arg).text(if *negated { " NOT IN (" } else { " IN (" });
                out.list(list, ", ").text("))")
            }
            Expr::AnyAll { op, left, array, all } => {
                out.text("(").expr(left).text(" ").text(op.name().to_owned());
                out.text(if *all { " ALL (" } else { " ANY (" }).expr(array).text("))")
            }
            Expr::Array { elements, ty } if elements.is_empty() => {
                out.text("ARRAY[]::").text(type_name(ty))
            }
            Expr::Array { elements, .. } => out.text("ARRAY[").list(elements, ", ").text("]"),
            Expr::Row { fields, .. } => out.text("ROW(").list(fields, ", ").text(")"),
            Expr::RowCompare { op, pairs } => {
                out.text("(ROW(").list(pairs.iter().map(|pair| &pair.left), ", ");
                out.text(") ").text(op.symbol()).text(" ROW(");
                out.list(pairs.iter().map(|pair| &pair.right), ", ").text("))")
            }
            Expr::Field { record, index, .. } => {
                let declared = record.sql_type().composite().and_then(|own| own.names.get(*index));
                let name = match record.shape() {
                    _ if let Some(name) = declared => quote_identifier(name).into_owned(),
                    Some(shape) => quote_identifier(&shape.name(*index)).into_owned(),
                    None => format!("f{}", index + 1),
                };
                out.text("(").expr(record).text(").").text(name)
            }
            Expr::Subscript { array, subscripts, .. } => out.subscripts(array, subscripts),
        };
    }

    /// A constant has a cast unless its bare spelling reads back with the same type.
    fn constant(&self, value: &Datum, ty: &ColumnType) -> String {
        match value {
            Datum::Null if ty.ty == SqlType::Unknown => "NULL".to_owned(),
            Datum::Null => format!("NULL::{}", type_name(ty)),
            Datum::Bool(value) => value.to_string(),
            _ => {
                let text =
                    output_text(value, &ty.ty, &self.ctx).unwrap_or_else(|_| "...".to_owned());
                let is_unsigned = text.starts_with(|c: char| c.is_ascii_digit());
                match ty.ty {
                    SqlType::Int4 if is_unsigned => text,
                    SqlType::Numeric if is_unsigned && text.contains('.') && ty.typmod < 0 => text,
                    SqlType::Unknown => quote_literal(&text),
                    _ => format!("{}::{}", quote_literal(&text), type_name(ty)),
                }
            }
        }
    }
}

enum Piece<'e> {
    Text(Cow<'static, str>),
    Expr(&'e Expr),
}

/// The text and the operands of one level of an expression, in reading order.
#[derive(Default)]
struct Pieces<'e>(Vec<Piece<'e>>);

impl<'e> Pieces<'e> {
    fn text(&mut self, text: impl Into<Cow<'static, str>>) -> &mut Self {
        self.0.push(Piece::Text(text.into()));
        self
    }

    fn expr(&mut self, expr: &'e Expr) -> &mut Self {
        self.0.push(Piece::Expr(expr));
        self
    }

    fn list(
        &mut self,
        exprs: impl IntoIterator<Item = &'e Expr>,
        separator: &'static str,
    ) -> &mut Self {
        for (at, expr) in exprs.into_iter().enumerate() {
            if at > 0 {
                self.text(separator);
            }
            self.expr(expr);
        }
        self
    }

    fn call(&mut self, func: &BoundFunction, args: &'e [Expr]) -> &mut Self {
        let name = func.def.name;
        match args {
            [left, right] if func.def.is_operator => {
                self.text("(").expr(left).text(format!(" {name} ")).expr(right);
                self.text(func.order.as_ref().map(collate).unwrap_or_default()).text(")")
            }
            [arg] if func.def.is_operator => self.text(format!("({name} ")).expr(arg).text(")"),
            [] if KEYWORD_FUNCTIONS.contains(&name) => self.text(name.to_ascii_uppercase()),
            [fixed @ .., array] if func.variadic_array => {
                self.text(quote_identifier(name)).text("(").list(fixed, ", ");
                self.text(if fixed.is_empty() { "VARIADIC " } else { ", VARIADIC " });
                self.expr(array).text(")")
            }
            _ => self
                .text(quote_identifier(func.name()).into_owned())
                .text("(")
                .list(args, ", ")
                .text(")"),
        }
    }

    fn case(&mut self, branches: &'e [(Expr, Expr)], otherwise: Option<&'e Expr>) -> &mut Self {
        for (when, then) in branches {
            self.text(" WHEN ").expr(when).text(" THEN ").expr(then);
        }
        if let Some(otherwise) = otherwise {
            self.text(" ELSE ").expr(otherwise);
        }
        self.text(" END")
    }

    fn subscripts(&mut self, array: &'e Expr, subscripts: &'e [Subscript]) -> &mut Self {
        self.text("(").expr(array).text(")");
        for subscript in subscripts {
            self.text("[");
            match subscript {
                Subscript::Index(index) => self.expr(index),
                Subscript::Slice { lower, upper } => self.list(lower, "").text(":").list(upper, ""),
            };
            self.text("]");
        }
        self
    }
}

/// Plans know the locale of a collation, but not its name.
fn collate(order: &datum::TextOrder) -> String {
    order.collator().map_or_else(String::new, |own| format!(" COLLATE \"{}-x-icu\"", own.tag()))
}

fn name_at(names: &[Arc<str>], index: usize) -> String {
    names.get(index).map_or_else(|| format!("column{}", index + 1), |name| name.to_string())
}

/// For `standard_conforming_strings = on`, where a backslash is an ordinary character.
fn quote_literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn type_name(ty: &ColumnType) -> String {
    match &ty.ty {
        // `character` without a length means `character(1)`.
        SqlType::Bpchar if ty.typmod < 0 => "bpchar".to_owned(),
        SqlType::Array(element) if **element == SqlType::Bpchar && ty.typmod < 0 => {
            "bpchar[]".to_owned()
        }
        _ => ty.name(),
    }
}
