//! Uses of the operators that CREATE OPERATOR defines.
//!
//! Such an operator is a call of its function. Only typed text finds one by its symbol: stored text calls it by name
//! (`catalog::operator`). A construct that implies an operator, such as BETWEEN, is refused if that would be one of
//! these.

use super::Binder;
use super::built_in_names::WrittenName;
use super::routine_call::pattern;
use catalog::routine::RoutineDescriptor;
use catalog::snapshot::search_guard::SearchGuard;
use datum::{ColumnType, SqlType};
use expr::{ArgPattern, CoercionContext, Comparison, Expr, Resolver};
use std::sync::Arc;
use syntax::ast::{Expr as Ast, ExprKind, Ident, ObjectName, Operator, Pos};
use syntax::{PlanError, Result};

/// An operator that is not built in, or that needs a cast that is not.
pub(super) struct Chosen<'a> {
    operator: Option<&'a Arc<RoutineDescriptor>>,
    parameters: Vec<ArgPattern>,
}

impl<'a> Binder<'a> {
    /// `op arg`.
    pub(super) fn prefix_operator(&mut self, op: &Operator, ast: &Ast) -> Result<Expr> {
        let arg = self.expr(ast)?;
        match self.chosen_operator(op, &[arg.sql_type().clone()])? {
            Some(chosen) => self.call_operator(op, &chosen, vec![(arg, Some(ast))]),
            None => self.operator(op, None, arg),
        }
    }

    /// `left op right`, with its collation applied.
    pub(super) fn infix_operator(
        &mut self,
        op: &Operator,
        left: &Ast,
        right: &Ast,
        pos: Pos,
    ) -> Result<Expr> {
        let comparison = Comparison::from_symbol(&op.name);
        let has_row = [left, right].iter().any(|side| matches!(side.kind, ExprKind::Row(_)));
        let mut call = if comparison.is_some() && has_row {
            self.expect_built_in(op, "a row comparison")?;
            let test = self.binary(op, left, right)?;
            self.refuse_implied_operators(&test)?;
            test
        } else {
            let (a, b) = (self.expr(left)?, self.expr(right)?);
            if let Some(chosen) =
                self.chosen_operator(op, &[a.sql_type().clone(), b.sql_type().clone()])?
            {
                return self.call_operator(op, &chosen, vec![(a, Some(left)), (b, Some(right))]);
            }
            match comparison {
                Some(comparison) => self.resolver.compare(comparison, a, b, self.at(op.pos))?,
                None => self.operator(op, Some(a), b)?,
            }
        };
        self.refuse_mismatch(&self.collation, pos)?;
        self.apply_collation(&mut call, &self.collation)?;
        Ok(call)
    }

    /// `left op ANY|ALL (array)`.
    pub(super) fn quantified_array(
        &mut self,
        op: &Operator,
        left: Expr,
        array: Expr,
        all: bool,
    ) -> Result<Expr> {
        let at = self.at(op.pos);
        let element = array
            .sql_type()
            .element_type()
            .or_else(|| array.is_unknown().then_some(SqlType::Unknown));
        let types = element.map(|element| [left.sql_type().clone(), element]);
        let chosen =
            types.as_ref().map(|types| self.chosen_operator(op, types)).transpose()?.flatten();
        let (Some(chosen), Some(types)) = (chosen, types) else {
            return Ok(self.resolver.any_all(&op.name, left, array, all, at)?);
        };
        self.refuse_in_definition("an operator or a cast of your own with ANY or ALL")?;
        let left = self.with_implicit_cast(left, &chosen.parameters[0], None)?;
        let wanted = match &chosen.parameters[1] {
            ArgPattern::Exact(ty) => ty.clone(),
            other => Resolver::concrete_type(other, &chosen.parameters, &types)?,
        };
        let array = self.with_defined_cast(
            array,
            &SqlType::array_of(wanted.clone()),
            CoercionContext::Implicit,
            None,
        )?;
        let Some(operator) = chosen.operator else {
            return Ok(self.resolver.any_all(&op.name, left, array, all, at)?);
        };
        let to = ColumnType::plain(SqlType::array_of(wanted.clone()));
        let array = self.resolver.coerce(array, &to, CoercionContext::Implicit)?;
        // The function takes one element at a time, so it is bound to a stand-in and not inlined.
        let call = self
            .without_inlining(|b| b.call_defined(operator, vec![left, Expr::null(wanted)], None))?;
        match call {
            Expr::Call { func, mut args, .. } if func.ty.ty == SqlType::Bool && args.len() == 2 => {
                Ok(Expr::AnyAll {
                    op: func,
                    left: Box::new(args.swap_remove(0)),
                    array: Box::new(array),
                    all,
                })
            }
            _ => Err(self.error(
                "42809",
                "op ANY/ALL (array) requires operator to yield boolean",
                op.pos,
            )),
        }
    }

    /// `arg [NOT] IN (items)` as comparisons; `None` if the built-in operators and casts serve them all.
    pub(super) fn defined_membership(
        &mut self,
        arg: &Expr,
        items: &[(Expr, plan::Collation)],
        negated: bool,
        pos: Pos,
    ) -> Result<Option<Expr>> {
        let op = Operator { name: if negated { "<>" } else { "=" }.to_owned(), schema: None, pos };
        if matches!(arg, Expr::Row { .. }) || !self.may_be_defined(&op)? {
            return Ok(None);
        }
        let choose = |(item, _): &(Expr, _)| {
            self.chosen_operator(&op, &[arg.sql_type().clone(), item.sql_type().clone()])
        };
        let chosen = items.iter().map(choose).collect::<Result<Vec<_>>>()?;
        if chosen.iter().all(Option::is_none) {
            return Ok(None);
        }
        self.refuse_in_definition("an operator or a cast of your own in an IN list")?;
        if items.len() > 1 && arg.is_volatile() {
            let what = "an operator or a cast of your own in the IN list of a volatile expression";
            return Err(PlanError::unsupported(what));
        }
        let mut terms = Vec::with_capacity(items.len());
        for ((item, _), chosen) in items.iter().zip(chosen) {
            let (left, right) = (self.resolver.repeat(arg)?, item.clone());
            terms.push(match chosen {
                Some(chosen) => {
                    self.call_operator(&op, &chosen, vec![(left, None), (right, None)])?
                }
                None => {
                    let mut test = self.operator(&op, Some(left), right)?;
                    self.apply_collation(&mut test, &self.collation)?;
                    test
                }
            });
        }
        Ok(Some(if negated { self.resolver.and(terms)? } else { self.resolver.or(terms)? }))
    }

    /// For a construct that takes only built-in operators, and has found them.
    ///
    /// # Errors
    /// 0A000 if an operator of the catalog fits its operands better.
    pub(super) fn refuse_implied_operators(&self, construct: &Expr) -> Result<()> {
        let refuse = |symbol: &str, left: &Expr, right: &Expr| {
            let written = |operand: &Expr| match operand.sorted_value().0 {
                Expr::Cast { cast, arg, .. } if !cast.explicit => arg.sql_type().clone(),
                other => other.sql_type().clone(),
            };
            self.refuse_defined_operator(symbol, &[written(left), written(right)])
        };
        let each = |test: &Expr| self.refuse_implied_operators(test);
        match construct {
            Expr::And(tests) | Expr::Or(tests) => tests.iter().try_for_each(each),
            Expr::Not(test) => each(test),
            Expr::Case { branches, .. } => branches.iter().try_for_each(|(test, _)| each(test)),
            Expr::SimpleCase { tests, .. } => tests.iter().try_for_each(each),
            Expr::Call { func, args, .. } if func.def.is_operator && args.len() == 2 => {
                refuse(func.def.name, &args[0], &args[1])
            }
            Expr::IsDistinct { left, right, .. } | Expr::NullIf { left, right, .. } => {
                refuse("=", left, right)
            }
            Expr::RowCompare { op, pairs } => {
                pairs.iter().try_for_each(|pair| refuse(op.symbol(), &pair.left, &pair.right))
            }
            _ => Ok(()),
        }
    }

    /// For the operands of such a construct as they were written, before a literal gets the type of the built-in operator.
    ///
    /// # Errors
    /// 0A000 if `symbol` means an operator of the catalog for them, or for a pair of fields of two rows.
    pub(super) fn refuse_operator_for(
        &self,
        symbol: &str,
        left: &Expr,
        right: &Expr,
    ) -> Result<()> {
        let refuse = |a: &Expr, b: &Expr| {
            self.refuse_defined_operator(symbol, &[a.sql_type().clone(), b.sql_type().clone()])
        };
        match (left, right) {
            (Expr::Row { fields: left, .. }, Expr::Row { fields: right, .. }) => {
                left.iter().zip(right).try_for_each(|(a, b)| refuse(a, b))
            }
            _ => refuse(left, right),
        }
    }

    /// # Errors
    /// 0A000 if `symbol` means an operator of the catalog for these operands.
    pub(super) fn refuse_defined_operator(&self, symbol: &str, types: &[SqlType]) -> Result<()> {
        let op = Operator { name: symbol.to_owned(), schema: None, pos: 0 };
        match self.chosen_operator(&op, types)?.and_then(|own| own.operator) {
            Some(own) => {
                let names = catalog::deparse::Names::new(self.context.database, &self.search_path);
                let name = own.description(self.context.catalog, names);
                Err(PlanError::unsupported(format!("{name} in this construct"))
                    .hint("Write the operator between its two operands."))
            }
            None => Ok(()),
        }
    }

    /// # Errors
    /// 0A000 if `OPERATOR(schema.op)` may mean an operator of the catalog.
    pub(super) fn expect_built_in(&self, op: &Operator, construct: &str) -> Result<()> {
        if op.schema.is_some() && !self.operators_named(op)?.is_empty() {
            return Err(PlanError::unsupported(format!("an operator of your own in {construct}")));
        }
        Ok(())
    }

    /// For what has no stored form.
    pub(super) fn refuse_in_definition(&self, what: &str) -> Result<()> {
        match self.notes.borrow().is_some() {
            true => Err(PlanError::unsupported(format!("a stored definition with {what}"))),
            false => Ok(()),
        }
    }

    /// For a definition that is stored as it was typed. There a symbol or `::` would mean what is built in.
    pub(super) fn expect_plain_syntax(&self, notes: &super::deparse::notes::Notes) -> Result<()> {
        let mut used =
            notes.routines_used().into_iter().filter_map(|oid| self.context.catalog.routine(oid));
        if used.any(|own| own.is_syntax()) {
            return Err(PlanError::unsupported(
                "an operator or a cast of your own in this definition",
            ));
        }
        Ok(())
    }

    fn may_be_defined(&self, op: &Operator) -> Result<bool> {
        let has_casts = self.context.catalog.casts_of(self.context.database).next().is_some();
        Ok((has_casts && !self.binds_stored_text()) || !self.operators_named(op)?.is_empty())
    }

    fn operators_named(&self, op: &Operator) -> Result<Vec<&'a Arc<RoutineDescriptor>>> {
        if self.binds_stored_text() {
            return Ok(Vec::new());
        }
        let (context, schema) = (self.context, op.schema.as_deref());
        let mut found =
            context.catalog.resolve_routines(context.database, &self.search_path, schema, &op.name);
        found.retain(|own| own.operator().is_some());
        if let Some(schema) = schema.filter(|_| !found.is_empty()) {
            let parts =
                [schema, op.name.as_str()].map(|name| Ident { name: name.to_owned(), pos: op.pos });
            self.check_usage(&ObjectName { parts: parts.into() })?;
        }
        Ok(found)
    }

    /// `None` if the built-in operators and casts decide alone.
    fn chosen_operator(&self, op: &Operator, types: &[SqlType]) -> Result<Option<Chosen<'a>>> {
        let (mut operators, casts) = (self.operators_named(op)?, self.implicit_casts(types));
        if operators.is_empty() && casts.is_empty() {
            return Ok(None);
        }
        // Under a guard, another role's operator cannot take the place of a built-in operator that fits.
        let guard =
            SearchGuard::in_path(&self.search_path, self.context.database, self.context.catalog);
        let is_untrusted =
            |guard: SearchGuard<'_>| operators.iter().any(|own| !guard.trusts(own.owner));
        if op.schema.is_none() && guard.is_some_and(is_untrusted) {
            if self.resolver.bind_operator(&op.name, types, None).is_ok() {
                return Ok(None);
            }
            let alone = WrittenName::new(self.name_scope(), None, &[]);
            let after_casts =
                Resolver::choose_operator(&op.name, Vec::new(), &alone, types, &casts);
            if !matches!(after_casts, Ok(None)) {
                operators.clear();
            }
        }
        self.resolver.ctx.charge(operators.len() * expr::work::STEP)?;
        let overloads = operators
            .iter()
            .map(|own| own.inputs().map(|input| pattern(&input.ty)).collect())
            .collect();
        let mut name = WrittenName::new(self.name_scope(), op.schema.as_deref(), &operators);
        name.has_extension_operand = types.iter().any(SqlType::is_of_extension);
        let chosen = Resolver::choose_operator(&op.name, overloads, &name, types, &casts);
        let Some(chosen) = chosen.map_err(|error| error.at(self.at(op.pos)))? else {
            return Ok(None);
        };
        let needs_cast =
            types.iter().zip(&chosen.parameters).any(|(ty, to)| self.lacks_built_in_cast(ty, to));
        let operator = chosen.overload.map(|at| operators[at]);
        Ok((operator.is_some() || needs_cast)
            .then_some(Chosen { operator, parameters: chosen.parameters }))
    }

    /// Each operand comes with its text, if it has one of its own.
    fn call_operator(
        &mut self,
        op: &Operator,
        chosen: &Chosen<'_>,
        operands: Vec<(Expr, Option<&Ast>)>,
    ) -> Result<Expr> {
        let mut args = Vec::with_capacity(operands.len());
        for ((operand, ast), to) in operands.into_iter().zip(&chosen.parameters) {
            args.push(self.with_implicit_cast(operand, to, ast)?);
        }
        if let Some(operator) = chosen.operator {
            return self.call_defined(operator, args, Some(op.pos));
        }
        let right = args.pop().expect("an operator has a right operand");
        let mut call = self.operator(op, args.pop(), right)?;
        self.apply_collation(&mut call, &self.collation)?;
        Ok(call)
    }
}

/// Whether the construct compares its operands by an operator that it does not spell.
pub(super) fn implies_operator(ast: &Ast) -> bool {
    match &ast.kind {
        ExprKind::IsDistinct(..) | ExprKind::Between { .. } | ExprKind::Like { .. } => true,
        ExprKind::Case { operand, .. } => operand.is_some(),
        ExprKind::Call(call) => call.name.parts.len() == 1 && call.name.name() == "nullif",
        _ => false,
    }
}
