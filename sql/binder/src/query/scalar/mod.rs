//! Expressions, bound.

use super::scope::Clause;
use super::{Binder, National};
use datum::{ColumnType, SqlType};
use expr::{BoolTest, Comparison, Expr, Position, Subscript};
use plan::Collation;
use syntax::ast::{
    Expr as Ast, ExprKind, LikeKind, Operator, Pos, Quantified, Subscript as AstSubscript,
};
use syntax::{PlanError, Result};

impl Binder<'_> {
    /// An expression of the current level. A bare literal may stay of type unknown.
    pub(crate) fn expr(&mut self, ast: &Ast) -> Result<Expr> {
        let (mut expr, collation) = self.collated(|b| b.deeper(|b| b.expr_here(ast)))?;
        self.refuse_mismatch(&collation, ast.pos)?;
        if super::defined_operators::implies_operator(ast) {
            self.refuse_implied_operators(&expr)?;
        }
        if let ExprKind::Like { .. } | ExprKind::Quantified { .. } = ast.kind {
            self.apply_collation(&mut expr, &collation)?;
        }
        self.add_collation(collation.of_result(expr.ty()));
        self.note_expr(ast, &expr);
        Ok(expr)
    }

    pub(crate) fn exprs(&mut self, list: &[Ast]) -> Result<Vec<Expr>> {
        list.iter().map(|ast| self.expr(ast)).collect()
    }

    /// The same, with what is still unknown made text.
    pub(crate) fn typed_expr(&mut self, ast: &Ast) -> Result<Expr> {
        let expr = self.expr(ast)?;
        Ok(self.resolver.default_unknown(expr)?)
    }

    /// A condition; `construct` is "argument of WHERE".
    pub(crate) fn condition(&mut self, ast: &Ast, construct: &str) -> Result<Expr> {
        let mut expr = self.expr(ast)?;
        if let Expr::And(terms) = &mut expr {
            // As in PostgreSQL, the cheap conditions spare most calls. A lone built-in call is as cheap as a comparison.
            let is_lone = |term: &Expr| !term.children().into_iter().any(Expr::is_volatile);
            terms.sort_by_cached_key(|term| {
                (self.calls_routines && term.calls_routine(), term.is_volatile() && !is_lone(term))
            });
        }
        let at = self.at(ast.pos);
        self.resolver.coerce_to_boolean(expr, construct).map_err(|e| PlanError::from(e.at(at)))
    }

    fn expr_here(&mut self, ast: &Ast) -> Result<Expr> {
        let at = self.at(ast.pos);
        match &ast.kind {
            ExprKind::Null => Ok(Expr::unknown_null(at)),
            ExprKind::Bool(value) => Ok(Expr::bool(*value)),
            ExprKind::Int(digits) | ExprKind::Decimal(digits) => {
                Ok(Expr::number(digits).map_err(|e| e.at(at))?)
            }
            ExprKind::Str(text) => Ok(Expr::unknown(text.as_str(), at)),
            ExprKind::Bits(digits) => Ok(self.resolver.coerce(
                Expr::unknown(digits.as_str(), at),
                &SqlType::Bit.into(),
                expr::CoercionContext::Implicit,
            )?),
            ExprKind::Param(number) => self.parameter(*number as usize, ast.pos),
            ExprKind::Column(parts) => self.column_or_variable(parts, ast.pos),
            ExprKind::Star(parts) => match self.whole_row(parts) {
                Some(row) => Ok(row),
                None => self.variable(parts)?.ok_or_else(|| self.no_table(parts)),
            },
            ExprKind::Field(inner, name) => {
                let (record, collation) = self.collated(|b| b.expr(inner))?;
                let field = self.resolver.field(record, &name.name, self.at(name.pos))?;
                if let Expr::Field { index, .. } = field {
                    self.add_collation(self.field_collation(&collation, index));
                }
                Ok(field)
            }
            ExprKind::FieldStar(_) => {
                Err(PlanError::unsupported("row expansion via \"*\" here").at(at))
            }
            ExprKind::Subscript(array, subscripts) => self.subscript(array, subscripts, ast.pos),
            ExprKind::Unary(op, arg) => self.prefix_operator(op, arg),
            ExprKind::Binary(op, left, right) => self.infix_operator(op, left, right, ast.pos),
            ExprKind::And(terms) => {
                let terms = self.exprs(terms)?;
                Ok(self.resolver.and(terms).map_err(|e| e.at(at))?)
            }
            ExprKind::Or(terms) => {
                let terms = self.exprs(terms)?;
                Ok(self.resolver.or(terms).map_err(|e| e.at(at))?)
            }
            ExprKind::Not(arg) => {
                let arg = self.expr(arg)?;
                Ok(self.resolver.not(arg).map_err(|e| e.at(at))?)
            }
            ExprKind::IsNull(arg, negated) => {
                let arg = self.expr(arg)?;
                Ok(self.resolver.is_null(arg, *negated)?)
            }
            ExprKind::IsBool(arg, value, negated) => {
                let arg = self.expr(arg)?;
                let test = match value {
                    Some(true) => BoolTest::True,
                    Some(false) => BoolTest::False,
                    None => BoolTest::Unknown,
                };
                Ok(self.resolver.is_bool(arg, test, *negated).map_err(|e| e.at(at))?)
            }
            ExprKind::IsDistinct(left, right, negated) => {
                let (left, right) = match (&left.kind, &right.kind) {
                    (ExprKind::Row(_), ExprKind::Row(_)) => {
                        (self.comparand(left)?, self.comparand(right)?)
                    }
                    _ => (self.expr(left)?, self.expr(right)?),
                };
                let is_null = |side: &Expr| side.as_const().is_some_and(datum::Datum::is_null);
                if !is_null(&left) && !is_null(&right) {
                    self.refuse_operator_for("=", &left, &right)?;
                }
                self.distinctness([left, right], *negated, &self.collation, at)
            }
            ExprKind::Between { expr, low, high, negated, symmetric } => {
                self.between(expr, low, high, *negated, *symmetric, at)
            }
            ExprKind::InList { expr, list, negated } => {
                self.membership(expr, list, *negated, ast.pos)
            }
            ExprKind::InQuery { expr, query, negated } => {
                let op = if *negated { "<>" } else { "=" };
                self.quantified_query(op, expr, query, *negated, ast.pos)
            }
            ExprKind::Like { kind, expr, pattern, escape, negated } => {
                self.like(*kind, expr, pattern, escape.as_deref(), *negated, ast.pos)
            }
            ExprKind::Quantified { op, all, left, right } => match right {
                Quantified::Query(query) => {
                    self.expect_built_in(op, "a comparison with a subquery")?;
                    self.quantified_query(&op.name, left, query, *all, op.pos)
                }
                Quantified::Array(array) => {
                    let (left, array) = (self.expr(left)?, self.expr(array)?);
                    let test = self.quantified_array(op, left, array, *all)?;
                    if let Expr::AnyAll { op, .. } = &test {
                        self.note_since(op.def.since);
                    }
                    Ok(test)
                }
            },
            ExprKind::Cast(arg, ty) if self.is_any_array(ty) => self.cast_to_any_array(arg, ty),
            ExprKind::Cast(arg, ty) => {
                let target = self.ty(ty)?;
                let cast = self.cast(arg, target.clone(), at)?;
                if target.domain.as_ref().is_some_and(|domain| domain.collation.is_some()) {
                    self.collation = Collation::of_column(&target, None);
                }
                self.as_domain(cast, &target)
            }
            ExprKind::TypedLiteral(ty, text) => {
                // Only in N'text' are the type and the text one token.
                match self.national {
                    _ if ty.name.pos() != ast.pos => {}
                    National::Untyped => return Ok(Expr::unknown(text.as_str(), at)),
                    National::Unmet | National::Typed => self.national = National::Typed,
                }
                let ty = self.ty(ty)?;
                let cast = self.resolver.cast(Expr::unknown(text.as_str(), at), &ty, at)?;
                self.as_domain(cast, &ty)
            }
            ExprKind::Case { operand, whens, otherwise } => {
                self.case_expression(operand.as_deref(), whens, otherwise.as_deref(), at)
            }
            ExprKind::Call(call) => {
                self.call(call, ast.pos).and_then(|call| self.with_fields_of_set(call))
            }
            ExprKind::Row(fields) => {
                let fields = self.row_fields(fields)?;
                Ok(self.resolver.row(fields)?)
            }
            ExprKind::Array(elements) => {
                let elements = self.exprs(elements)?;
                Ok(self.resolver.array(elements, at)?)
            }
            ExprKind::ArrayQuery(query) => self.array_query(query, ast.pos),
            ExprKind::Scalar(query) => self.scalar_query(query, ast.pos),
            ExprKind::Exists(query) => self.exists_query(query, ast.pos),
            ExprKind::Collate(arg, name) => {
                let arg = self.expr(arg)?;
                self.collate(arg, name, ast.pos)
            }
            ExprKind::Default => {
                Err(self.error("42601", "DEFAULT is not allowed in this context", ast.pos))
            }
        }
    }

    pub(super) fn row_fields(&mut self, fields: &[Ast]) -> Result<Vec<Expr>> {
        let mut bound = Vec::with_capacity(fields.len());
        let mut collations = Vec::with_capacity(fields.len());
        for field in fields {
            match &field.kind {
                // ROW(t.*) has the table's columns as fields.
                ExprKind::Star(_) | ExprKind::FieldStar(_)
                    if let (Some(fields), row) = self.collated(|b| b.expand_star(field))? =>
                {
                    collations.extend((0..fields.len()).map(|at| self.field_collation(&row, at)));
                    bound.extend(fields);
                }
                _ => {
                    let (expr, collation) = self.collated(|b| b.expr(field))?;
                    bound.push(expr);
                    collations.push(collation);
                }
            }
            syntax::limits::check_columns("ROW expressions", bound.len())?;
        }
        self.add_collation(Collation::record(collations));
        Ok(bound)
    }

    /// A side of a comparison: rows keep their literals untyped until both sides are known.
    pub(crate) fn comparand(&mut self, ast: &Ast) -> Result<Expr> {
        match &ast.kind {
            ExprKind::Row(fields) => {
                let fields = self.row_fields(fields)?;
                Ok(self.resolver.untyped_row(fields))
            }
            _ => self.expr(ast),
        }
    }

    pub(crate) fn operator(
        &mut self,
        op: &Operator,
        left: Option<Expr>,
        right: Expr,
    ) -> Result<Expr> {
        let at = self.at(op.pos);
        let call = self.resolver.resolve_operator(&op.name, left, right, Position(at))?;
        let Expr::Call { func, .. } = &call else { return Ok(call) };
        self.note_since(func.def.since);
        let func = func.clone();
        self.check_row_from_json(call, &func)
    }

    pub(super) fn binary(&mut self, op: &Operator, left: &Ast, right: &Ast) -> Result<Expr> {
        let at = self.at(op.pos);
        let Some(comparison) = Comparison::from_symbol(&op.name) else {
            let (left, right) = (self.expr(left)?, self.expr(right)?);
            return self.operator(op, Some(left), right);
        };
        // (a, b) = (SELECT ...)
        if let (ExprKind::Row(fields), ExprKind::Scalar(query)) = (&left.kind, &right.kind) {
            let fields = self.row_fields(fields)?;
            let row = self.row_query(query, fields.len(), op.pos)?;
            let left = self.resolver.untyped_row(fields);
            let right = self.resolver.untyped_row(row);
            return Ok(self.resolver.compare(comparison, left, right, at)?);
        }
        let (left, right) = (self.comparand(left)?, self.comparand(right)?);
        self.refuse_operator_for(&op.name, &left, &right)?;
        Ok(self.resolver.compare(comparison, left, right, at)?)
    }

    fn between(
        &mut self,
        arg: &Ast,
        low: &Ast,
        high: &Ast,
        negated: bool,
        symmetric: bool,
        at: Option<u32>,
    ) -> Result<Expr> {
        let mut operand = |ast| self.collated(|b| b.comparand(ast));
        let (arg, low, high) = (operand(arg)?, operand(low)?, operand(high)?);
        let (to_low, to_high) = if negated { ("<", ">") } else { (">=", "<=") };
        self.refuse_operator_for(to_low, &arg.0, &low.0)?;
        self.refuse_operator_for(to_high, &arg.0, &high.0)?;
        let resolver = &self.resolver;
        let compare = |op, (bound, collation): &(Expr, Collation)| -> Result<Expr> {
            let mut test =
                resolver.compare(op, resolver.repeat(&arg.0)?, resolver.repeat(bound)?, at)?;
            self.apply_collation(&mut test, &arg.1.clone().merge(collation.clone()))?;
            Ok(test)
        };
        let within = |low, high| -> Result<Expr> {
            Ok(resolver.and(vec![compare(Comparison::Ge, low)?, compare(Comparison::Le, high)?])?)
        };
        let mut result = within(&low, &high)?;
        if symmetric {
            let other = within(&high, &low)?;
            result = self.resolver.or(vec![result, other])?;
        }
        if negated {
            // As good as `a < low OR a > high`: keys can use neither, and NULLs agree.
            result = self.resolver.not(result)?;
        }
        Ok(result)
    }

    fn like(
        &mut self,
        kind: LikeKind,
        arg: &Ast,
        pattern: &Ast,
        escape: Option<&Ast>,
        negated: bool,
        pos: Pos,
    ) -> Result<Expr> {
        let at = self.at(pos);
        let arg = self.expr(arg)?;
        let mut pattern = self.expr(pattern)?;
        let escape = escape.map(|e| self.expr(e)).transpose()?;
        let symbol = match (kind, negated) {
            (LikeKind::Like, false) => "~~",
            (LikeKind::Like, true) => "!~~",
            (LikeKind::ILike, false) => "~~*",
            (LikeKind::ILike, true) => "!~~*",
            (LikeKind::Similar, false) => "~",
            (LikeKind::Similar, true) => "!~",
        };
        if kind == LikeKind::Similar {
            let args = std::iter::once(pattern).chain(escape).collect();
            pattern = self.resolver.resolve_scalar("similar_to_escape", args, at)?;
        } else if let Some(escape) = escape {
            pattern = self.resolver.resolve_scalar("like_escape", vec![pattern, escape], at)?;
        }
        self.refuse_operator_for(symbol, &arg, &pattern)?;
        Ok(self.resolver.resolve_operator(symbol, Some(arg), pattern, Position(at))?)
    }

    fn cast(&mut self, arg: &Ast, target: ColumnType, at: Option<u32>) -> Result<Expr> {
        if let ExprKind::Array(elements) = &arg.kind {
            if elements.is_empty() && target.ty.is_array() {
                return Ok(self.resolver.empty_array(target));
            }
            // ARRAY['1', '2']::int[] converts element by element.
            if target.ty.is_array()
                && elements.iter().all(|e| !matches!(e.kind, ExprKind::Array(_)))
            {
                let element = ColumnType::new(
                    target.ty.element_type().unwrap_or(SqlType::Text),
                    target.typmod,
                );
                let bound: Vec<Expr> = elements
                    .iter()
                    .map(|e| self.explicit_operand(e, &element.ty))
                    .collect::<Result<_>>()?;
                // Elements that are arrays add a dimension.
                let is_nested = bound.iter().any(|own| own.sql_type().is_array());
                let element = if is_nested { &target } else { &element };
                let cast = |(bound, e): (Expr, &Ast)| {
                    Ok(self.resolver.cast(bound, element, self.at(e.pos))?)
                };
                let elements: Result<Vec<Expr>> =
                    bound.into_iter().zip(elements).map(cast).collect();
                return Ok(Expr::Array { elements: elements?, ty: target });
            }
        }
        let arg = self.explicit_operand(arg, &target.ty)?;
        Ok(self.resolver.cast(arg, &target, at)?)
    }

    /// `a[1][2]`, `a[1:2]`: all subscripts of a chain together.
    fn subscript(&mut self, array: &Ast, chain: &[AstSubscript], pos: Pos) -> Result<Expr> {
        let array = self.expr(array)?;
        let mut subscripts = Vec::with_capacity(chain.len());
        for subscript in chain {
            subscripts.push(match subscript {
                AstSubscript::Index(index) => Subscript::Index(self.expr(index)?),
                AstSubscript::Slice(lower, upper) => Subscript::Slice {
                    lower: lower.as_deref().map(|e| self.expr(e)).transpose()?,
                    upper: upper.as_deref().map(|e| self.expr(e)).transpose()?,
                },
            });
        }
        let at = self.at(pos);
        Ok(self.resolver.subscript(array, subscripts, at)?)
    }

    /// Refuses what the current clause cannot hold.
    pub(crate) fn refuse(
        &self,
        what: &str,
        sqlstate: &'static str,
        clause: Clause,
        pos: Pos,
    ) -> PlanError {
        let message = format!("{what} are not allowed in {}", clause.name());
        self.error(sqlstate, message, pos)
    }
}
