//! Equality under a nondeterministic collation, where texts with different bytes can be equal.
//!
//! The binder replaces such texts by their sort keys wherever they are compared, grouped or made distinct. Equal texts
//! have the same key, so the optimizer and the executors go on comparing bytes:
//!
//! ```text
//! email = 'Bob'          sort_key(email) = sort_key('Bob')
//! GROUP BY email         GROUP BY sort_key(email), and any_value(email) stands for the group
//! a INTERSECT b          a UNION ALL b, grouped, where the group has rows of both sides
//! ```
//!
//! A function that cannot work on keys, such as LIKE, is refused.

use super::Binder;
use super::from::filter;
use super::select::{project, strip};
use datum::{ColumnType, SqlType, TextOrder};
use expr::{BoundFunction, CallOptions, CoercionContext, Expr, Position, ResolvedCall};
use plan::{AggregateCall, Collation, Field, Rel, RelNode, innermost};
use syntax::ast::{Expr as Ast, Pos};
use syntax::options::SetOperator;
use syntax::{PlanError, Result};

impl Binder<'_> {
    /// Whether it is a nondeterministic collation, or has one in a field or in a conflict.
    pub(crate) fn is_nondeterministic(&self, collation: &Collation) -> Result<bool> {
        let catalog = self.context.catalog;
        let width = match collation {
            Collation::Default => return Ok(false),
            Collation::Implicit(oid) | Collation::Explicit(oid) => {
                return Ok(catalog.nondeterministic_collator(*oid).is_some());
            }
            // The record has too many fields to tell their collations.
            Collation::Conflict(0, 0) => return Ok(catalog.has_nondeterministic_collation()),
            Collation::Conflict(a, b) | Collation::Mismatch(a, b) => {
                return Ok([a, b]
                    .iter()
                    .any(|oid| catalog.nondeterministic_collator(**oid).is_some()));
            }
            Collation::Record(fields) => fields.len(),
            Collation::Composite(ty) => ty.composite().map_or(0, |own| own.fields.len()),
        };
        if !catalog.has_nondeterministic_collation() {
            return Ok(false);
        }
        self.resolver.ctx.charge(width * expr::work::STEP)?;
        for at in 0..width {
            let field = self.field_collation(collation, at);
            if plan::stack::with_stack(|| self.is_nondeterministic(&field))? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// The order whose sort keys tell values apart; `None` if their bytes do.
    pub(crate) fn equality_order(
        &self,
        collation: &Collation,
        ty: &SqlType,
    ) -> Result<Option<TextOrder>> {
        if !self.is_nondeterministic(collation)? {
            return Ok(None);
        }
        Ok(self.text_order(collation, ty)?.filter(|order| !order.is_deterministic()))
    }

    /// What to compare in place of `value`.
    pub(crate) fn equality_key(&self, value: Expr, collation: &Collation) -> Result<Expr> {
        let order = self.equality_order(collation, value.sql_type())?;
        Ok(value.sort_key(order.as_ref()))
    }

    /// # Errors
    /// 0A000 that names `what`, if a field has a nondeterministic collation.
    pub(crate) fn expect_deterministic(&self, fields: &[Field], what: &str) -> Result<()> {
        match self.equality_orders(fields)?.iter().any(Option::is_some) {
            true => Err(not_supported_for(what)),
            false => Ok(()),
        }
    }

    // ---- comparisons ----

    /// If the top of `test` compares values for equality, makes it compare their keys. Returns whether it did.
    pub(crate) fn compare_by_keys(&self, test: &mut Expr, collation: &Collation) -> Result<bool> {
        if !self.is_nondeterministic(collation)? {
            return Ok(false);
        }
        match test {
            Expr::Call { func, args, .. } if tests_equality(func) => match args.as_mut_slice() {
                [left, right, ..] => self.replace_by_keys(func, [left, right], collation),
                _ => Ok(false),
            },
            Expr::IsDistinct { equal, left, right, .. } => {
                self.replace_by_keys(equal, [&mut **left, &mut **right], collation)
            }
            Expr::AnyAll { op, left, array, .. } if matches!(op.def.name, "=" | "<>") => {
                let Some(order) = self.equality_order(collation, &op.arg_types[0].ty)? else {
                    return Ok(false);
                };
                **left = self.operand_key(left, &op.arg_types[0].ty, &order)?;
                **array = self.operand_key(
                    array,
                    &SqlType::array_of(op.arg_types[1].ty.clone()),
                    &order,
                )?;
                Ok(true)
            }
            Expr::InList { equal, arg, list, negated, .. } => {
                let Some(order) = self.equality_order(collation, &equal.arg_types[0].ty)? else {
                    return Ok(false);
                };
                let arg = self.operand_key(arg, &equal.arg_types[0].ty, &order)?;
                let keys =
                    list.iter().map(|item| self.operand_key(item, &equal.arg_types[1].ty, &order));
                let (keys, negated) = (keys.collect::<Result<Vec<Expr>>>()?, *negated);
                *test = self.resolver.in_list(arg, keys, negated, None)?;
                Ok(true)
            }
            Expr::NullIf { equal, left, right, ty } => {
                let (mut a, mut b) = (self.resolver.repeat(left)?, Expr::clone(right));
                if !self.replace_by_keys(equal, [&mut a, &mut b], collation)? {
                    return Ok(false);
                }
                if left.is_volatile() {
                    return Err(not_supported_for("NULLIF of a volatile expression"));
                }
                let is_equal =
                    Expr::Call { func: equal.clone(), args: vec![a, b], position: Position(None) };
                let (otherwise, ty) = (Some(left.clone()), ty.clone());
                *test = Expr::Case {
                    branches: vec![(is_equal, Expr::null(ty.clone()))],
                    otherwise,
                    ty,
                };
                Ok(true)
            }
            _ => Ok(false),
        }
    }

    /// `operands` are the first two arguments of `function`. Returns whether it replaced them.
    pub(super) fn replace_by_keys(
        &self,
        function: &BoundFunction,
        operands: [&mut Expr; 2],
        collation: &Collation,
    ) -> Result<bool> {
        let Some(order) = self.equality_order(collation, &function.arg_types[0].ty)? else {
            return Ok(false);
        };
        for (operand, declared) in operands.into_iter().zip(&function.arg_types) {
            *operand = self.operand_key(operand, &declared.ty, &order)?;
        }
        Ok(true)
    }

    /// An operator for `char(n)` also ignores the trailing blanks of an operand of another type.
    fn operand_key(&self, operand: &Expr, declared: &SqlType, order: &TextOrder) -> Result<Expr> {
        let mut operand = operand.clone();
        if *innermost(declared) == SqlType::Bpchar {
            let to = ColumnType::plain(declared.clone());
            operand = self.resolver.coerce(operand, &to, CoercionContext::Implicit)?;
        }
        Ok(operand.sort_key(Some(order)))
    }

    /// `left IS [NOT] DISTINCT FROM right`, whose operands have this collation.
    pub(crate) fn distinctness(
        &self,
        [left, right]: [Expr; 2],
        negated: bool,
        collation: &Collation,
        at: Option<u32>,
    ) -> Result<Expr> {
        match (left, right) {
            (Expr::Row { fields: left, .. }, Expr::Row { fields: right, .. })
                if left.len() == right.len() && self.is_nondeterministic(collation)? =>
            {
                let is_same = |(field, (left, right)): (usize, (Expr, Expr))| {
                    let collation = self.field_collation(collation, field);
                    plan::stack::with_stack(|| {
                        self.distinctness([left, right], true, &collation, at)
                    })
                };
                let tests = left.into_iter().zip(right).enumerate().map(is_same);
                let all = Expr::conjunction(tests.collect::<Result<Vec<Expr>>>()?);
                Ok(if negated { all } else { Expr::Not(Box::new(all)) })
            }
            (left, right) => {
                let mut test = self.resolver.is_distinct(left, right, negated, at)?;
                if let Expr::IsDistinct { right, .. } = &test
                    && !right.as_const().is_some_and(datum::Datum::is_null)
                {
                    self.compare_by_keys(&mut test, collation)?;
                }
                Ok(test)
            }
        }
    }

    /// `arg [NOT] IN (list)`. As in PostgreSQL, the constants share a collation, and each other item has its own.
    pub(super) fn membership(
        &mut self,
        arg: &Ast,
        list: &[Ast],
        negated: bool,
        pos: Pos,
    ) -> Result<Expr> {
        let (at, mut is_by_keys) = (self.at(pos), false);
        let mut bind = |ast: &Ast| -> Result<(Expr, Collation)> {
            let (value, collation) = self.collated(|b| b.comparand(ast))?;
            is_by_keys |= self.is_nondeterministic(&collation)?;
            self.add_collation(collation.clone());
            Ok((value, collation))
        };
        let (arg, of_arg) = bind(arg)?;
        let items = list.iter().map(bind).collect::<Result<Vec<_>>>()?;
        if let Some(test) = self.defined_membership(&arg, &items, negated, pos)? {
            return Ok(test);
        }
        if matches!(arg, Expr::Row { .. }) {
            let symbol = if negated { "<>" } else { "=" };
            items.iter().try_for_each(|(item, _)| self.refuse_operator_for(symbol, &arg, item))?;
        }
        if !is_by_keys {
            let is_row = matches!(arg, Expr::Row { .. });
            let items = items.into_iter().map(|(item, _)| item).collect();
            let test = self.resolver.in_list(arg, items, negated, at)?;
            if is_row {
                self.refuse_implied_operators(&test)?;
            }
            return Ok(test);
        }
        let (constants, others): (Vec<_>, Vec<_>) = items
            .into_iter()
            .partition(|(item, _)| item.is_row_independent() && !matches!(item, Expr::Row { .. }));
        let groups = std::iter::once(constants).chain(others.into_iter().map(|item| vec![item]));
        let mut terms = Vec::new();
        for group in groups.filter(|group| !group.is_empty()) {
            let (items, collations): (Vec<Expr>, Vec<Collation>) = group.into_iter().unzip();
            let collation = collations.into_iter().fold(of_arg.clone(), Collation::merge);
            let tests =
                match self.resolver.in_list(self.resolver.repeat(&arg)?, items, false, at)? {
                    Expr::Or(tests) => tests,
                    test => vec![test],
                };
            for mut test in tests {
                self.apply_collation(&mut test, &collation)?;
                terms.push(test);
            }
        }
        let any = if terms.len() == 1 { terms.remove(0) } else { Expr::Or(terms) };
        Ok(if negated { Expr::Not(Box::new(any)) } else { any })
    }

    /// CASE. Only its results have a say in the collation of its value.
    pub(super) fn case_expression(
        &mut self,
        operand: Option<&Ast>,
        whens: &[(Ast, Ast)],
        otherwise: Option<&Ast>,
        at: Option<u32>,
    ) -> Result<Expr> {
        let (operand, of_operand) =
            operand.map(|ast| self.collated(|b| b.expr(ast))).transpose()?.unzip();
        let (mut branches, mut collations) = (Vec::with_capacity(whens.len()), Vec::new());
        for (when, then) in whens {
            let (when, of_when) = self.collated(|b| b.expr(when))?;
            if let Some(operand) = &operand {
                self.refuse_operator_for("=", operand, &when)?;
            }
            collations.extend(of_operand.clone().map(|own| own.merge(of_when)));
            branches.push((when, self.expr(then)?));
        }
        let otherwise = otherwise.map(|ast| self.expr(ast)).transpose()?;
        let mut case = self.resolver.case(operand, branches, otherwise, at)?;
        let tests: Vec<&mut Expr> = match &mut case {
            Expr::Case { branches, .. } => branches.iter_mut().map(|(when, _)| when).collect(),
            Expr::SimpleCase { tests, .. } => std::sync::Arc::make_mut(tests).iter_mut().collect(),
            _ => Vec::new(),
        };
        for (test, collation) in tests.into_iter().zip(&collations) {
            self.compare_by_keys(test, collation)?;
        }
        Ok(case)
    }

    // ---- groups ----

    /// For an aggregate with DISTINCT, whose arguments have this collation.
    pub(super) fn distinct_by_keys(
        &self,
        call: &mut AggregateCall,
        collation: &Collation,
    ) -> Result<()> {
        if !self.is_nondeterministic(collation)? {
            return Ok(());
        }
        match (call.function.def.name, call.args.as_mut_slice()) {
            ("min" | "max", _) => {}
            ("count", [arg]) => {
                *arg = self.equality_key(arg.clone(), collation)?;
                call.order.clear();
            }
            _ => return Err(not_supported_for(&format!("{}(DISTINCT ...)", call.function.name()))),
        }
        Ok(())
    }

    /// Makes the Aggregate `rel` group by keys where `orders` has one for a group. The result has the same fields.
    pub(super) fn group_by_keys(&self, mut rel: Rel, orders: &[Option<TextOrder>]) -> Result<Rel> {
        // The groups after those of `orders` depend on a primary key, which is not unique across a table's children.
        let tables = self.levels.last().into_iter().flat_map(|level| &level.scope.tables);
        let mut stored = tables.filter_map(|table| table.stored.as_ref());
        let has_parent = stored.any(|(own, _)| own.covers_others() && !own.is_partitioned());
        if !has_parent && orders.iter().all(Option::is_none) {
            return Ok(rel);
        }
        let fields = rel.fields.clone();
        let RelNode::Aggregate { groups, calls, sets, .. } = &mut rel.node else { return Ok(rel) };
        let is_replaced = |at: &usize| orders.get(*at).map_or(has_parent, Option::is_some);
        let replaced: Vec<usize> = (0..groups.len()).filter(is_replaced).collect();
        let (calls_end, added) = (groups.len() + calls.len(), replaced.len());
        let moved = |(at, field): (usize, &Field)| {
            Expr::column(if at < calls_end { at } else { at + added }, field.ty.clone())
        };
        let mut exprs: Vec<Expr> = fields.iter().enumerate().map(moved).collect();
        for at in replaced {
            let (value, place) = (groups[at].clone(), groups.len() + calls.len());
            if value.is_volatile() {
                return Err(not_supported_for("grouping by a volatile expression"));
            }
            let ty = fields[at].ty.clone();
            calls.push(AggregateCall {
                ty: ty.clone(),
                ..self.built_in_aggregate("any_value", value.clone())?
            });
            groups[at] = match orders.get(at) {
                Some(order) => value.sort_key(order.as_ref()),
                None => Expr::bool(true),
            };
            rel.fields[at] = Field::new("?column?", groups[at].ty().clone());
            rel.fields.insert(place, fields[at].clone());
            exprs[at] = Expr::column(place, ty.clone());
            if sets.is_some() {
                // The key is NULL in the sets without this group.
                let key = Expr::column(at, groups[at].ty().clone());
                let branch = (self.resolver.is_null_value(key, true)?, exprs[at].clone());
                let otherwise = Some(Box::new(Expr::null(ty.clone())));
                exprs[at] = Expr::Case { branches: vec![branch], otherwise, ty };
            }
        }
        Ok(Rel::new(RelNode::Project { input: Box::new(rel), exprs }, fields))
    }

    /// SELECT DISTINCT.
    pub(super) fn distinct_rows(&self, input: Rel) -> Result<Rel> {
        let (orders, fields) = (self.equality_orders(&input.fields)?, input.fields.clone());
        if orders.iter().all(Option::is_none) {
            return Ok(Rel::new(RelNode::Distinct { input: Box::new(input) }, fields));
        }
        self.group_by_keys(grouped(input, fields, Vec::new()), &orders)
    }

    /// UNION, INTERSECT or EXCEPT of two sides with the types of `fields`.
    pub(super) fn combined_rows(
        &self,
        (op, all): (SetOperator, bool),
        sides: [Rel; 2],
        fields: Vec<Field>,
    ) -> Result<Rel> {
        let combined = |op: SetOperator, all: bool, [left, right]: [Rel; 2], fields: Vec<Field>| {
            Rel::new(
                RelNode::SetOp { op, all, left: Box::new(left), right: Box::new(right) },
                fields,
            )
        };
        if (op, all) == (SetOperator::Union, true) {
            return Ok(combined(op, all, sides, fields));
        }
        let orders = self.equality_orders(&fields)?;
        if orders.iter().all(Option::is_none) {
            return Ok(combined(op, all, sides, fields));
        }
        if all {
            return Err(not_supported_for("INTERSECT ALL and EXCEPT ALL"));
        }
        if op == SetOperator::Union {
            return self.distinct_rows(combined(op, true, sides, fields));
        }
        // One more column tells whether a row is from the left side.
        let tagged = |side: Rel, is_left: bool| {
            let exprs = columns(&side.fields).into_iter().chain([Expr::bool(is_left)]).collect();
            project(side, exprs, &[])
        };
        let ([left, right], width) = (sides, fields.len());
        let flag = |at: usize| Expr::column(at, ColumnType::plain(SqlType::Bool));
        let mut with_tag = fields.clone();
        with_tag.push(Field::new("?column?", ColumnType::plain(SqlType::Bool)));
        let both = combined(
            SetOperator::Union,
            true,
            [tagged(left, true), tagged(right, false)],
            with_tag,
        );
        let calls = vec![
            self.built_in_aggregate("bool_and", flag(width))?,
            self.built_in_aggregate("bool_or", flag(width))?,
        ];
        let groups = self.group_by_keys(grouped(both, fields, calls), &orders)?;
        let (is_only_left, is_left) = (flag(width), flag(width + 1));
        let predicate = match op {
            SetOperator::Except => is_only_left,
            SetOperator::Intersect | SetOperator::Union => {
                Expr::And(vec![is_left, Expr::Not(Box::new(is_only_left))])
            }
        };
        Ok(strip(filter(groups, predicate), width..width + 2))
    }

    fn equality_orders(&self, fields: &[Field]) -> Result<Vec<Option<TextOrder>>> {
        fields.iter().map(|field| self.equality_order(&field.collation, &field.ty.ty)).collect()
    }

    fn built_in_aggregate(&self, name: &str, arg: Expr) -> Result<AggregateCall> {
        let resolved = self.resolver.resolve_function(name, vec![arg], &CallOptions::default())?;
        let ResolvedCall::Aggregate(call) = resolved else {
            unreachable!("the built-in {name} is an aggregate")
        };
        Ok(AggregateCall {
            ty: call.bound.ty.clone(),
            function: call.bound,
            args: call.args,
            direct: 0,
            distinct: false,
            order: Vec::new(),
            filter: None,
        })
    }
}

/// What a built-in function does that a nondeterministic collation does not define, if anything.
pub(super) fn needs_bytes(function: &BoundFunction) -> Option<&'static str> {
    let takes_pattern = || function.arg_types.get(1).is_some_and(|own| own.ty.is_collatable());
    Some(match function.def.name {
        "~~" | "!~~" => "LIKE",
        "~~*" | "!~~*" => "ILIKE",
        "~" | "~*" | "!~" | "!~*" | "substring_similar" => "regular expressions",
        "substring" if takes_pattern() => "regular expressions",
        name if name.starts_with("regexp_") => "regular expressions",
        "^@" | "position" | "replace" | "split_part" | "starts_with" | "string_to_array"
        | "string_to_table" | "strpos" => "substring searches",
        name @ ("array_remove" | "array_replace" | "hashtext" | "hashtextextended" | "mode") => {
            name
        }
        _ => return None,
    })
}

pub(super) fn not_supported_for(what: &str) -> PlanError {
    PlanError::new("0A000", format!("nondeterministic collations are not supported for {what}"))
}

/// Whether its result depends only on which texts in its first two arguments are equal.
fn tests_equality(function: &BoundFunction) -> bool {
    let takes_array = || function.arg_types.first().is_some_and(|own| own.ty.is_array());
    match function.def.name {
        "=" | "<>" | "array_position" | "array_positions" => true,
        "@>" | "<@" | "&&" => takes_array(),
        _ => false,
    }
}

fn columns(fields: &[Field]) -> Vec<Expr> {
    fields.iter().enumerate().map(|(at, field)| Expr::column(at, field.ty.clone())).collect()
}

/// Groups `input` by its first columns, which are `fields`.
fn grouped(input: Rel, mut fields: Vec<Field>, calls: Vec<AggregateCall>) -> Rel {
    let groups = columns(&fields);
    fields.extend(calls.iter().map(|call| Field::new(call.function.def.name, call.ty.clone())));
    let input = Box::new(input);
    Rel::new(RelNode::Aggregate { input, groups, sets: None, calls, groupings: Vec::new() }, fields)
}
