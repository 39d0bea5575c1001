//! Optional conditions and orders, as applications write them to have one statement for a whole search form.
//!
//! ```text
//! $1 IS NULL OR user_id = $1        CASE WHEN $1 THEN user_id = $2 ELSE true END
//! user_id = coalesce($1, user_id)   ORDER BY CASE WHEN $1 = 'new' THEN created END
//! user_id IS NOT DISTINCT FROM $1   at > $1 OR (at = $2 AND id > $3), where $1 and $2 are one value
//! ```
//!
//! No index answers these for all values. So a part that reads only parameters and constants is decided while planning, and the
//! plan is kept together with that [`Switch`]: it serves only the executions that decide it the same way. So does a plan in which
//! [a parameter's value](crate::index_constants) has let an index serve, or has not.

use crate::index_constants::{Requirement, parameters, value_of};
use crate::plain_conditions::plain;
use datum::{ColumnType, Datum, memcmp};
use expr::{Comparison, EvalContext, Expr, is_identical};
use plan::conditions::{as_null_safe_equality, is_switch, reads};
use plan::keys::key_column;
use plan::stack::with_stack;
use std::cell::RefCell;
use std::sync::Arc;

/// One for each column of a page's order.
const KEYSET_BRANCHES_MAX: usize = 8;

/// Something about the parameters that was so when the query was planned.
pub(crate) enum Switch {
    /// `None` for NULL.
    Decided { condition: Expr, value: Option<bool> },
    /// The plan has this value in the parameter's place.
    Replaced { parameter: Expr, value: Datum },
    /// Whether two parameters have one value. If so, the plan has the first in place of the second.
    Repeated { parameters: [Expr; 2], is_same: bool },
    /// Whether the values in `expr` have let an index serve.
    Tried { expr: Expr, requirement: Arc<Requirement>, is_met: bool },
}

impl Switch {
    pub fn holds(&self, eval: &EvalContext<'_>) -> bool {
        match self {
            Self::Decided { condition, value } => {
                condition.eval(&[], eval).is_ok_and(|own| own.as_bool() == *value)
            }
            Self::Replaced { parameter, value } => {
                value_of(parameter, eval).is_some_and(|own| is_identical(&own, value))
            }
            Self::Repeated { parameters, is_same } => {
                have_one_value(parameters, eval) == Some(*is_same)
            }
            Self::Tried { expr, requirement, is_met } => {
                requirement.met_with_values(expr, eval).is_some() == *is_met
            }
        }
    }
}

/// Simplifies expressions for one execution, and collects the switches on which that depends.
pub(crate) struct Decider<'a> {
    eval: &'a EvalContext<'a>,
    switches: RefCell<Vec<Switch>>,
    /// Those of the tables so far.
    pub requirements: Vec<Arc<Requirement>>,
}

impl<'a> Decider<'a> {
    pub fn new(eval: &'a EvalContext<'a>) -> Self {
        Self { eval, switches: RefCell::default(), requirements: Vec::new() }
    }

    pub fn into_switches(self) -> Vec<Switch> {
        self.switches.into_inner()
    }

    /// What is left of the conditions that a row must meet.
    pub fn conjuncts(&self, mut conjuncts: Vec<Expr>) -> Vec<Expr> {
        conjuncts.iter_mut().for_each(|conjunct| self.conjunct(conjunct));
        let mut conjuncts: Vec<Expr> =
            conjuncts.into_iter().map(plain).flat_map(Expr::into_conjuncts).collect();
        conjuncts.iter_mut().for_each(|conjunct| self.meet_requirements(conjunct, true));
        conjuncts.into_iter().flat_map(Expr::into_conjuncts).collect()
    }

    /// Replaces parameters by their values where that lets an index serve. `is_conjunct`: `expr` holds for every wanted row.
    pub fn meet_requirements(&self, expr: &mut Expr, is_conjunct: bool) {
        if self.requirements.is_empty() {
            return;
        }
        for operand in expr.children_mut() {
            with_stack(|| self.meet_requirements(operand, false));
        }
        for requirement in &self.requirements {
            if !requirement.is_open_for(expr, is_conjunct) {
                continue;
            }
            let mut switches = self.switches.borrow_mut();
            let tried = |is_met| Switch::Tried {
                expr: expr.clone(),
                requirement: requirement.clone(),
                is_met,
            };
            match (requirement.met_with_values(expr, self.eval), requirement.wide_predicate()) {
                (None, _) => switches.push(tried(false)),
                (Some(_), Some(predicate)) => {
                    switches.push(tried(true));
                    *expr = Expr::And(vec![expr.clone(), predicate.clone()]);
                }
                (Some(bound), None) => {
                    let replaced = |parameter| {
                        Some(Switch::Replaced {
                            value: value_of(&parameter, self.eval)?,
                            parameter,
                        })
                    };
                    switches.extend(parameters(expr).into_iter().filter_map(replaced));
                    *expr = bound;
                }
            }
        }
    }

    fn conjunct(&self, conjunct: &mut Expr) {
        self.all_parts(conjunct);
        self.keyset(conjunct);
        if let Some(decided) = self.null_safe_equality(conjunct) {
            *conjunct = decided;
        }
        // This is what a NULL leaves of `a = coalesce($1, a)`. The estimate would take it to be selective.
        if let Some((Comparison::Eq, a, b)) = conjunct.as_comparison()
            && a == b
            && key_column(a).is_some()
            && memcmp::is_indexable(a.sql_type())
            && !a.sql_type().is_record()
        {
            *conjunct = Expr::IsNull { arg: Box::new(a.clone()), negated: true };
        }
    }

    /// A page's condition bounds an index only if its branches name one value. Drivers with `?`, and templates, send it twice.
    fn keyset(&self, conjunct: &mut Expr) {
        for parameters in keyset_parameters(conjunct) {
            let Some(is_same) = have_one_value(&parameters, self.eval) else { continue };
            if is_same {
                conjunct.transform(&mut |part| {
                    if *part == parameters[1] {
                        part.clone_from(&parameters[0]);
                    }
                });
            }
            self.switches.borrow_mut().push(Switch::Repeated { parameters, is_same });
        }
    }

    /// `=` or IS NULL in the place of IS NOT DISTINCT FROM. Only for a conjunct, since `=` may be NULL where that is false.
    fn null_safe_equality(&self, conjunct: &Expr) -> Option<Expr> {
        let Expr::IsDistinct { equal, left, right, .. } = conjunct else { return None };
        let (column, value) = as_null_safe_equality(conjunct)?;
        let is_null = |arg: &Expr| Expr::IsNull { arg: Box::new(arg.clone()), negated: false };
        let wants_null = self.value(value)?.is_null();
        if value.as_const().is_none() {
            self.rely_on(is_null(value), Some(wants_null));
        }
        if wants_null {
            return Some(is_null(column));
        }
        let args = vec![(**left).clone(), (**right).clone()];
        Some(Expr::Call { func: equal.clone(), args, position: Default::default() })
    }

    /// For conditions and sort keys. In a select list this would only multiply the plans.
    pub fn all_parts(&self, expr: &mut Expr) {
        expr.transform(&mut |part| match part {
            Expr::Or(_) | Expr::And(_) => self.junction(part),
            Expr::Case { .. } if reads(part, |_| true) => self.case(part),
            Expr::Coalesce { .. } if reads(part, |_| true) => self.coalesce(part),
            _ => {}
        });
    }

    /// Removes the branches of an OR, or the terms of an AND, that the parameters decide.
    pub fn junction(&self, expr: &mut Expr) {
        let (parts, decisive) = match expr {
            Expr::Or(parts) => (std::mem::take(parts), true),
            Expr::And(parts) => (std::mem::take(parts), false),
            _ => return,
        };
        let (mut open, mut is_decided) = (Vec::new(), false);
        for part in parts {
            match self.value(&part).and_then(|value| value.as_bool()) {
                Some(value) => {
                    is_decided |= value == decisive;
                    self.rely_on(part, Some(value));
                }
                None => open.push(part),
            }
        }
        // Parts with effects must still run.
        if is_decided && open.iter().any(Expr::is_volatile) {
            open.push(Expr::bool(decisive));
        } else if is_decided {
            open = vec![Expr::bool(decisive)];
        }
        *expr = match open.len() {
            0 | 1 => open.pop().unwrap_or_else(|| Expr::bool(!decisive)),
            _ if decisive => Expr::Or(open),
            _ => Expr::And(open),
        };
    }

    fn case(&self, expr: &mut Expr) {
        let Expr::Case { branches, otherwise, ty } = expr else { return };
        for (when, then) in std::mem::take(branches) {
            let Some(value) = self.value(&when).map(|value| value.as_bool()) else {
                branches.push((when, then));
                continue;
            };
            self.rely_on(when, value);
            if value == Some(true) {
                *otherwise = Some(Box::new(then));
                break;
            }
        }
        if branches.is_empty() {
            let only = otherwise.take().map_or_else(|| Expr::null(ty.clone()), |only| *only);
            *expr = as_type(only, ty.clone());
        }
    }

    fn coalesce(&self, expr: &mut Expr) {
        let Expr::Coalesce { args, ty } = expr else { return };
        // A record also IS NULL if all its fields are.
        while args.len() > 1
            && !ty.ty.is_record()
            && let Some(value) = self.value(&args[0])
        {
            let is_null = Expr::IsNull { arg: Box::new(args[0].clone()), negated: false };
            self.rely_on(is_null, Some(value.is_null()));
            if value.is_null() {
                args.remove(0);
            } else {
                args.truncate(1);
            }
        }
        if let [only] = &args[..] {
            *expr = as_type(only.clone(), ty.clone());
        }
    }

    /// `None` if it is no switch, or fails.
    fn value(&self, expr: &Expr) -> Option<Datum> {
        is_switch(expr).then(|| expr.eval(&[], self.eval).ok()).flatten()
    }

    fn rely_on(&self, condition: Expr, value: Option<bool>) {
        if condition.as_const().is_none() {
            self.switches.borrow_mut().push(Switch::Decided { condition, value });
        }
    }
}

/// `$1` and `$2` of `a > $1 OR (a = $2 AND ...)`: one pair for each such branch.
pub(crate) fn keyset_parameters(conjunct: &Expr) -> Vec<[Expr; 2]> {
    fn compared(term: &Expr) -> Option<(Comparison, &Expr, &Expr)> {
        let (op, key, value, _) = term.as_collated_comparison()?;
        (key_column(key).is_some() && matches!(value, Expr::Param { .. }))
            .then_some((op, key, value))
    }
    let Expr::Or(branches) = conjunct else { return Vec::new() };
    let mut bounds = branches.iter().filter_map(compared);
    let bound = bounds.find(|(op, ..)| matches!(op, Comparison::Lt | Comparison::Gt));
    let Some((_, key, first)) = bound.filter(|_| branches.len() <= KEYSET_BRANCHES_MAX) else {
        return Vec::new();
    };
    let pair = |branch: &Expr| {
        let Expr::And(terms) = branch else { return None };
        let mut all = terms.iter().filter_map(compared);
        let (.., second) = all.find(|(op, own, _)| *op == Comparison::Eq && *own == key)?;
        (second != first && second.ty() == first.ty()).then(|| [first.clone(), second.clone()])
    };
    branches.iter().filter_map(pair).collect()
}

/// `None` if a value is unknown.
fn have_one_value([a, b]: &[Expr; 2], eval: &EvalContext<'_>) -> Option<bool> {
    Some(is_identical(&value_of(a, eval)?, &value_of(b, eval)?))
}

/// `expr` in the place of one with the type `ty`, which may be another label for the same values.
fn as_type(expr: Expr, ty: ColumnType) -> Expr {
    if *expr.sql_type() == ty.ty { expr } else { Expr::Coalesce { args: vec![expr], ty } }
}
