//! Which items of WITH RECURSIVE read which: an item may name a later one, and is bound after it.

use sql_error::{SqlError, sqlstate};
use std::collections::{BTreeSet, HashSet};
use syntax::Result;
use syntax::ast::{
    Assignment, CteBody, Distinct, Expr, ExprKind, FromItem, GroupItem, InsertFrom, JoinCondition,
    MergeAction, Over, Quantified, Query, Select, SelectItem, SetExpr, Subscript, WindowSpec, With,
};

/// The positions of the items in the order to bind them in, each with whether it reads itself.
///
/// # Errors
/// 0A000 if items read each other.
pub(super) fn binding_order(with: &With) -> Result<Vec<(usize, bool)>> {
    let mut open: Vec<usize> = (0..with.ctes.len()).collect();
    if !with.recursive {
        return Ok(open.into_iter().map(|at| (at, false)).collect());
    }
    let name = |at: usize| with.ctes[at].name.name.as_str();
    let read = with.ctes.iter().map(|cte| {
        let mut names = Names::default();
        names.body(&cte.body);
        names.found.into_iter().map(|(name, _)| name).collect()
    });
    let read: Vec<BTreeSet<&str>> = read.collect();
    let mut unbound: HashSet<&str> = open.iter().map(|at| name(*at)).collect();
    let mut order = Vec::new();
    while !open.is_empty() {
        let is_ready =
            |at: &usize| read[*at].iter().all(|own| *own == name(*at) || !unbound.contains(own));
        let Some(next) = open.iter().position(is_ready) else {
            let message = "mutual recursion between WITH items is not implemented";
            return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
        };
        let at = open.remove(next);
        unbound.remove(name(at));
        order.push((at, read[at].contains(name(at))));
    }
    Ok(order)
}

/// How the recursive term `step` misuses its query `name`, as the end of "must not appear". A step sees only the rows of the
/// step before, so a second reference would miss pairs of rows.
pub(super) fn misplaced_reference(step: &SetExpr, name: &str) -> Option<&'static str> {
    let mut names = Names::default();
    names.set_expr(step);
    let mut uses = names.found.iter().filter(|(own, _)| *own == name);
    let place = uses.clone().find_map(|(_, place)| *place);
    place.or_else(|| uses.nth(1).map(|_| "more than once"))
}

/// Collects the unqualified names in FROM clauses that no inner WITH defines.
#[derive(Default)]
struct Names<'q> {
    /// Each with the `place` that it was found in.
    found: Vec<(&'q str, Option<&'static str>)>,
    /// Set where a recursive query must not read itself.
    place: Option<&'static str>,
    defined: Vec<&'q str>,
}

impl<'q> Names<'q> {
    fn body(&mut self, body: &'q CteBody) {
        match body {
            CteBody::Query(query) => self.query(query),
            CteBody::Insert(insert) => self.within(insert.with.as_ref(), |names| {
                if let InsertFrom::Query(query) = &insert.source {
                    names.query(query);
                }
                for (set, filter) in insert.on_conflict.iter().flat_map(|clause| &clause.update) {
                    names.clauses(set, &[], filter.as_ref(), &[]);
                }
                names.clauses(&[], &[], None, &insert.returning.items);
            }),
            CteBody::Update(update) => self.within(update.with.as_ref(), |names| {
                names.clauses(
                    &update.set,
                    &update.from,
                    update.filter.as_ref(),
                    &update.returning.items,
                );
            }),
            CteBody::Delete(delete) => self.within(delete.with.as_ref(), |names| {
                names.clauses(&[], &delete.using, delete.filter.as_ref(), &delete.returning.items);
            }),
            CteBody::Merge(merge) => self.within(merge.with.as_ref(), |names| {
                let source = std::slice::from_ref(&merge.source);
                names.clauses(&[], source, Some(&merge.on), &merge.returning.items);
                for clause in &merge.clauses {
                    names.exprs(&clause.condition);
                    match &clause.action {
                        MergeAction::Update(set) => names.clauses(set, &[], None, &[]),
                        MergeAction::Insert { values, .. } => names.exprs(values),
                        MergeAction::Nothing | MergeAction::Delete => {}
                    }
                }
            }),
        }
    }

    fn within(&mut self, with: Option<&'q With>, inner: impl FnOnce(&mut Self)) {
        let outside = self.defined.len();
        if let Some(with) = with {
            if with.recursive {
                self.defined.extend(with.ctes.iter().map(|cte| cte.name.name.as_str()));
            }
            for cte in &with.ctes {
                plan::stack::with_stack(|| self.body(&cte.body));
                self.defined.push(&cte.name.name);
            }
        }
        inner(self);
        self.defined.truncate(outside);
    }

    fn query(&mut self, query: &'q Query) {
        self.within(query.with.as_ref(), |names| {
            names.set_expr(&query.body);
            let order = query.order.iter().map(|item| &item.expr);
            names.exprs(order.chain(&query.limit).chain(&query.offset));
        });
    }

    fn set_expr(&mut self, body: &'q SetExpr) {
        plan::stack::with_stack(|| match body {
            SetExpr::Select(select) => self.select(select),
            SetExpr::Values(rows) => self.exprs(rows.iter().flatten()),
            SetExpr::SetOp { left, right, .. } => {
                self.set_expr(left);
                self.set_expr(right);
            }
            SetExpr::Nested(query) => self.query(query),
        });
    }

    fn select(&mut self, select: &'q Select) {
        self.clauses(&[], &select.from, select.filter.as_ref(), &select.items);
        self.exprs(&select.having);
        self.exprs(select.windows.iter().flat_map(|(_, window)| window_keys(window)));
        if let Some(Distinct::On(keys)) = &select.distinct {
            self.exprs(keys);
        }
        let mut open: Vec<&GroupItem> = select.group.iter().collect();
        while let Some(item) = open.pop() {
            match item {
                GroupItem::Expr(key) => self.exprs([key]),
                GroupItem::List(keys) => self.exprs(keys),
                GroupItem::Rollup(lists) | GroupItem::Cube(lists) => {
                    self.exprs(lists.iter().flatten());
                }
                GroupItem::Sets(items) => open.extend(items),
                GroupItem::Empty => {}
            }
        }
    }

    fn clauses(
        &mut self,
        set: &'q [Assignment],
        from: &'q [FromItem],
        filter: Option<&'q Expr>,
        outputs: &'q [SelectItem],
    ) {
        self.exprs(set.iter().map(|assignment| &assignment.value).chain(filter));
        self.exprs(outputs.iter().filter_map(|item| match item {
            SelectItem::Expr { expr, .. } => Some(expr),
            SelectItem::Star { .. } => None,
        }));
        let mut open: Vec<&FromItem> = from.iter().collect();
        while let Some(item) = open.pop() {
            match item {
                FromItem::Table { name, sample, .. } => {
                    if name.parts.len() == 1 && !self.defined.contains(&name.name()) {
                        self.found.push((name.name(), self.place));
                    }
                    self.exprs(sample.iter().flat_map(|own| own.args.iter().chain(&own.seed)));
                }
                FromItem::Query { query, .. } => self.query(query),
                FromItem::Function { calls, .. } => self.exprs(calls.iter().map(|(call, _)| call)),
                FromItem::Join { left, right, condition, .. } => {
                    open.extend([&**left, &**right]);
                    if let JoinCondition::On(on) = condition {
                        self.exprs([on]);
                    }
                }
            }
        }
    }

    fn exprs(&mut self, exprs: impl IntoIterator<Item = &'q Expr>) {
        let mut open: Vec<&Expr> = exprs.into_iter().collect();
        while let Some(expr) = open.pop() {
            if let ExprKind::InQuery { query, .. }
            | ExprKind::Quantified { right: Quantified::Query(query), .. }
            | ExprKind::ArrayQuery(query)
            | ExprKind::Scalar(query)
            | ExprKind::Exists(query) = &expr.kind
            {
                let around = self.place.replace("within a subquery");
                self.query(query);
                self.place = around;
            }
            open.extend(operands(&expr.kind));
        }
    }
}

fn operands(kind: &ExprKind) -> Vec<&Expr> {
    use ExprKind as E;
    match kind {
        E::Null
        | E::Bool(_)
        | E::Int(_)
        | E::Decimal(_)
        | E::Str(_)
        | E::Bits(_)
        | E::Param(_)
        | E::Column(_)
        | E::Star(_)
        | E::TypedLiteral(..)
        | E::Default
        | E::ArrayQuery(_)
        | E::Scalar(_)
        | E::Exists(_) => Vec::new(),
        E::Field(arg, _)
        | E::FieldStar(arg)
        | E::Unary(_, arg)
        | E::Not(arg)
        | E::IsNull(arg, _)
        | E::IsBool(arg, ..)
        | E::Cast(arg, _)
        | E::Collate(arg, _)
        | E::InQuery { expr: arg, .. }
        | E::Quantified { left: arg, right: Quantified::Query(_), .. } => vec![arg],
        E::Binary(_, left, right)
        | E::IsDistinct(left, right, _)
        | E::Quantified { left, right: Quantified::Array(right), .. } => vec![left, right],
        E::And(all) | E::Or(all) | E::Row(all) | E::Array(all) => all.iter().collect(),
        E::Between { expr, low, high, .. } => vec![expr, low, high],
        E::InList { expr, list, .. } => list.iter().chain([&**expr]).collect(),
        E::Like { expr, pattern, escape, .. } => {
            [&**expr, &**pattern].into_iter().chain(escape.as_deref()).collect()
        }
        E::Subscript(array, subscripts) => {
            let bounds = subscripts.iter().flat_map(|subscript| match subscript {
                Subscript::Index(index) => [Some(&**index), None],
                Subscript::Slice(lower, upper) => [lower.as_deref(), upper.as_deref()],
            });
            bounds.flatten().chain([&**array]).collect()
        }
        E::Case { operand, whens, otherwise } => {
            let whens = whens.iter().flat_map(|(when, then)| [when, then]);
            whens.chain(operand.as_deref()).chain(otherwise.as_deref()).collect()
        }
        E::Call(call) => {
            let order = call.order.iter().chain(&call.within_group).map(|item| &item.expr);
            let args = call.args.iter().map(|arg| &arg.value);
            let mut all: Vec<&Expr> = args.chain(order).chain(&call.filter).collect();
            if let Some(Over::Spec(window)) = &call.over {
                all.extend(window_keys(window));
            }
            all
        }
    }
}

fn window_keys(window: &WindowSpec) -> impl Iterator<Item = &Expr> {
    window.partition.iter().chain(window.order.iter().map(|item| &item.expr))
}
