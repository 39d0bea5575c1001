//! Conversions: parsing literals, inferring parameters, inserting casts.

use super::Resolver;
use crate::cast::{self, CoercionContext};
use crate::error::Result;
use crate::tree::{BoundCast, Expr, Position};
use datum::blanks::TrimBlanks;
use datum::defined::Composite;
use datum::{ColumnType, Datum, SqlType};
use sql_error::SqlError;
use std::sync::Arc;

impl Resolver<'_> {
    /// `expr` as a value of `to`, type modifier included: `CAST(expr AS to)` with `CoercionContext::Explicit`.
    ///
    /// # Errors
    /// 42846 `cannot cast type x to y`, or what the input function says about a literal, at its position.
    pub fn coerce(&self, expr: Expr, to: &ColumnType, context: CoercionContext) -> Result<Expr> {
        match expr {
            Expr::Unknown { text, position } => self.literal(text, position, to, context),
            Expr::Param { index, ty, position } if ty.ty == SqlType::Unknown => {
                if to.ty == SqlType::Unknown {
                    return Ok(Expr::Param { index, ty, position });
                }
                self.params.infer(index, &to.ty, position.0)?;
                let plain = ColumnType::plain(to.ty.clone());
                self.fit(Expr::Param { index, ty: plain, position }, to, context)
            }
            Expr::Array { elements, .. } if self.can_retype_array(&elements, to, context) => {
                let element =
                    ColumnType::new(to.ty.element_type().unwrap_or(SqlType::Unknown), to.typmod);
                let elements = elements
                    .into_iter()
                    .map(|part| match part {
                        nested @ Expr::Array { .. } => self.coerce(nested, to, context),
                        part => self.coerce(part, &element, context),
                    })
                    .collect::<Result<_>>()?;
                Ok(Expr::Array { elements, ty: to.clone() })
            }
            Expr::Row { fields, .. }
                if let Some(composite) = to.ty.composite()
                    && self.can_retype_row(&fields, composite, context) =>
            {
                let fields = fields.into_iter().zip(&composite.fields);
                let fields = fields.map(|(field, to)| self.coerce(untyped(field), to, context));
                let row = self.row(fields.collect::<Result<_>>()?)?;
                self.insert_cast(row, to, context)
            }
            Expr::Const(Datum::Null, from) if self.can_coerce(&from.ty, &to.ty, context) => {
                Ok(Expr::Const(Datum::Null, to.clone()))
            }
            expr if expr.ty().ty == to.ty => self.fit(expr, to, context),
            expr => self.insert_cast(expr, to, context),
        }
    }

    fn insert_cast(&self, expr: Expr, to: &ColumnType, context: CoercionContext) -> Result<Expr> {
        let position = expr.position();
        let cast = BoundCast::find(expr.ty(), to, context)
            .ok_or_else(|| cannot_cast(expr.sql_type(), &to.ty).at(position))?;
        Ok(Expr::Cast { cast: Arc::new(cast), arg: Box::new(expr), position: Position(position) })
    }

    fn can_retype_row(&self, fields: &[Expr], to: &Composite, context: CoercionContext) -> bool {
        let mut pairs = fields.iter().zip(&to.fields);
        fields.len() == to.fields.len()
            && pairs.all(|(field, to)| {
                is_text_literal(field) || self.can_coerce(field.sql_type(), &to.ty, context)
            })
    }

    /// The same for an argument of a kernel: conversions that change only the label are left out.
    pub(super) fn coerce_argument(&self, expr: Expr, to: &SqlType) -> Result<Expr> {
        let from = expr.sql_type();
        if from == to || (*from != SqlType::Unknown && cast::is_relabel(from, to)) {
            return Ok(expr);
        }
        let context = match (from, to) {
            // `choose_built_in` allows these.
            (SqlType::PgLsn, SqlType::Text)
            | (SqlType::Text | SqlType::Varchar, SqlType::PgLsn) => CoercionContext::Explicit,
            // `bind_operator` allows this.
            (SqlType::Text, SqlType::Aclitem) => CoercionContext::Explicit,
            _ => CoercionContext::Implicit,
        };
        self.coerce(expr, &ColumnType::plain(to.clone()), context)
    }

    /// Whether `coerce` would find a way (literals may still turn out invalid).
    pub fn can_coerce(&self, from: &SqlType, to: &SqlType, context: CoercionContext) -> bool {
        from == to
            || *from == SqlType::Unknown
            || cast::allowed(from, to).is_some_and(|least| least <= context)
    }

    /// A value for a boolean context: WHERE, ON, AND. `construct` is "argument of WHERE".
    ///
    /// # Errors
    /// 42804 `argument of WHERE must be type boolean, not type integer`.
    pub fn coerce_to_boolean(&self, expr: Expr, construct: &str) -> Result<Expr> {
        match expr.sql_type() {
            SqlType::Bool => Ok(expr),
            SqlType::Unknown => {
                self.coerce(expr, &ColumnType::plain(SqlType::Bool), CoercionContext::Implicit)
            }
            other => Err(SqlError::datatype_mismatch(format!(
                "{construct} must be type boolean, not type {}",
                other.name()
            ))
            .at(expr.position())),
        }
    }

    /// LIMIT and OFFSET, frame offsets: `argument of LIMIT must be type bigint, not type text`.
    pub fn coerce_to_bigint(&self, expr: Expr, construct: &str) -> Result<Expr> {
        if !self.can_coerce(expr.sql_type(), &SqlType::Int8, CoercionContext::Assignment) {
            return Err(SqlError::datatype_mismatch(format!(
                "{construct} must be type bigint, not type {}",
                expr.sql_type().name()
            ))
            .at(expr.position()));
        }
        self.coerce(expr, &ColumnType::plain(SqlType::Int8), CoercionContext::Assignment)
    }

    /// What is left of type unknown in a select list becomes text.
    pub fn default_unknown(&self, expr: Expr) -> Result<Expr> {
        if expr.is_unknown() {
            self.coerce(expr, &ColumnType::plain(SqlType::Text), CoercionContext::Implicit)
        } else {
            Ok(expr)
        }
    }

    fn can_retype_array(
        &self,
        elements: &[Expr],
        to: &ColumnType,
        context: CoercionContext,
    ) -> bool {
        let Some(element) = to.ty.element_type() else { return false };
        to.ty.is_array()
            && elements.iter().all(|part| match part {
                Expr::Array { elements, .. } => self.can_retype_array(elements, to, context),
                part => {
                    !part.sql_type().is_array()
                        && self.can_coerce(part.sql_type(), &element, context)
                }
            })
    }

    /// Applies the type modifier where it may change the value.
    fn fit(&self, expr: Expr, to: &ColumnType, context: CoercionContext) -> Result<Expr> {
        if to.typmod < 0 || expr.ty().typmod == to.typmod {
            return Ok(expr);
        }
        let explicit = context == CoercionContext::Explicit;
        let position = expr.position();
        // Cutting to length is execution, not parsing: its errors have no position.
        if let Expr::Const(value, _) = expr {
            return Ok(Expr::Const(datum::typmod::apply(value, to, explicit)?, to.clone()));
        }
        if let Some(index) = parameter_of_type(&expr, &to.ty) {
            let modifier = super::ParamModifier { index, to: to.clone(), is_explicit: explicit };
            self.params.modifiers.borrow_mut().push(modifier);
        }
        let cast = BoundCast::length(expr.ty(), to, explicit);
        Ok(Expr::Cast { cast: Arc::new(cast), arg: Box::new(expr), position: Position(position) })
    }

    fn literal(
        &self,
        text: Option<Arc<str>>,
        position: Position,
        to: &ColumnType,
        context: CoercionContext,
    ) -> Result<Expr> {
        let Some(text) = text else { return Ok(Expr::Const(Datum::Null, to.clone())) };
        if to.ty == SqlType::Unknown {
            return Ok(Expr::Unknown { text: Some(text), position });
        }
        // Input functions run without the modifier, save that of interval, whose fields decide how to read.
        let input_type = match to.ty {
            SqlType::Interval => to.clone(),
            _ => ColumnType::plain(to.ty.clone()),
        };
        let at = |error: SqlError| error.at(position.0);
        let value = cast::parse_input(&input_type, &text, self.ctx).map_err(at)?;
        let value = if to.typmod >= 0 {
            datum::typmod::apply(value, to, context == CoercionContext::Explicit)?
        } else {
            value
        };
        self.note_literal_type(position, &input_type);
        if depends_on_session(&to.ty, &text) {
            self.note_session_dependence(position, &value, &to.ty);
        }
        Ok(Expr::Const(value, to.clone()))
    }
}

/// The parameter that `expr` is, apart from casts to other modifiers of `ty`.
fn parameter_of_type(expr: &Expr, ty: &SqlType) -> Option<usize> {
    match expr {
        _ if expr.sql_type() != ty => None,
        Expr::Param { index, .. } => Some(*index),
        Expr::Cast { arg, .. } => parameter_of_type(arg, ty),
        _ => None,
    }
}

fn is_text_literal(field: &Expr) -> bool {
    matches!(field, Expr::Const(_, ty) if ty.ty == SqlType::Text)
}

/// ROW(...) has made its bare literals text, before their field's type was known.
fn untyped(field: Expr) -> Expr {
    match field.as_const() {
        Some(value) if is_text_literal(&field) => {
            Expr::Unknown { text: value.as_str().map(Arc::from), position: Position(None) }
        }
        _ => field,
    }
}

fn cannot_cast(from: &SqlType, to: &SqlType) -> SqlError {
    SqlError::new("42846", format!("cannot cast type {} to {}", from.name(), to.name()))
}

fn depends_on_session(ty: &SqlType, text: &str) -> bool {
    let named_time = || {
        let lower = text.to_ascii_lowercase();
        ["now", "today", "tomorrow", "yesterday"].iter().any(|word| lower.contains(word))
    };
    match ty.element_type().as_ref().unwrap_or(ty) {
        SqlType::Timestamptz | SqlType::Timetz => true,
        // Reading also depends on the date style, unless the year comes first.
        SqlType::Date | SqlType::Timestamp | SqlType::Time => {
            named_time() || !text.trim_start_blanks().chars().take(4).all(|c| c.is_ascii_digit())
        }
        SqlType::Xml => true,
        SqlType::Range(range) | SqlType::Multirange(range) => text
            .split(['[', '(', ','])
            .any(|bound| !bound.is_empty() && depends_on_session(&range.element(), bound)),
        // A change of a text search object outdates all plans.
        other => other.contains_reg() && !other.names_search_object(),
    }
}
