//! Matches the keys of GROUP BY, ORDER BY and DISTINCT ON with other expressions of their query.
//!
//! Each subquery, window call and set-returning call has a placeholder of its own, even if it repeats another. So two
//! expressions are the same if they differ only in placeholders that stand for the same thing:
//!
//! ```text
//! SELECT DISTINCT unnest(tags) FROM post ORDER BY unnest(tags)        Set(0) and Set(1) are one key
//! ```

use crate::query::cte::is_volatile;
use crate::scope::{Level, Placeholder, placeholders};
use crate::state::Binder;
use expr::{Expr, Volatility};
use std::mem::discriminant;
use syntax::Result;

/// Binds a key with `bind`. If it repeats one of `known`, it becomes that expression.
pub(super) fn key_among<'a, 'e>(
    binder: &mut Binder<'a>,
    known: impl IntoIterator<Item = &'e Expr>,
    bind: impl FnOnce(&mut Binder<'a>) -> Result<Expr>,
) -> Result<Expr> {
    let level = binder.level();
    let (sets, windows) = (level.sets.len(), level.windows.len());
    let key = bind(binder)?;
    let level = binder.level();
    let Some(same) = known.into_iter().find(|own| level.is_same(own, &key)) else {
        return Ok(key);
    };
    level.sets.truncate(sets);
    level.windows.truncate(windows);
    Ok(same.clone())
}

/// An expression that is not found to repeat `key` is computed again. That changes the result only if the key may
/// have another value the second time.
pub(super) fn note_key(binder: &mut Binder<'_>, key: &Expr) {
    if !binder.level().is_repeatable(key) {
        depend_on_literals(binder);
    }
}

/// Sets [`Planned::depends_on_literals`](plan::Planned::depends_on_literals), unless the text is a view's.
pub(crate) fn depend_on_literals(binder: &mut Binder<'_>) {
    binder.found.depends_on_literals |= binder.view_depth == 0;
}

impl Level {
    pub(crate) fn is_same(&mut self, a: &Expr, b: &Expr) -> bool {
        if a == b {
            return true;
        }
        if discriminant(a) != discriminant(b) || a.ty() != b.ty() {
            return false;
        }
        let (ours, theirs) = (placeholders(a), placeholders(b));
        if ours.is_empty() || ours.len() != theirs.len() {
            return false;
        }
        let [a, b] = [a, b].map(|expr| {
            let mut erased = expr.clone();
            erased.map_columns(&|at| if Placeholder::of(at).is_some() { usize::MAX } else { at });
            erased
        });
        a == b && ours.into_iter().zip(theirs).all(|(a, b)| a == b || self.is_same_value(a, b))
    }

    fn is_same_value(&mut self, a: Placeholder, b: Placeholder) -> bool {
        use Placeholder::{Aggregate, Grouping, Set, Subquery, Window};
        let has_same_form = match (a, b) {
            (Aggregate(a), Aggregate(b)) => self.aggregates[a].has_form_of(&self.aggregates[b]),
            (Grouping(_), Grouping(_)) => true,
            (Window(a), Window(b)) => self.windows[a].has_form_of(&self.windows[b]),
            (Set(a), Set(b)) => self.sets[a].function == self.sets[b].function,
            (Subquery(a, a_part), Subquery(b, b_part)) if a_part == b_part => {
                self.subqueries.get_disjoint_mut([a, b]).is_ok_and(|[a, b]| {
                    discriminant(&a.kind) == discriminant(&b.kind)
                        && a.right.is_same_query(&mut b.right)
                })
            }
            _ => false,
        };
        has_same_form && {
            let (a, b) = (self.operands(a), self.operands(b));
            a.len() == b.len() && a.iter().zip(&b).all(|(a, b)| self.is_same(a, b))
        }
    }

    /// The expressions of this level that the value is computed from.
    pub(crate) fn operands(&mut self, value: Placeholder) -> Vec<Expr> {
        let operands = match value {
            Placeholder::Aggregate(n) => self.aggregates[n].exprs_mut(),
            Placeholder::Grouping(n) => self.groupings[n].iter_mut().collect(),
            Placeholder::Window(n) => self.windows[n].exprs_mut(),
            Placeholder::Set(n) => self.sets[n].args.iter_mut().collect(),
            Placeholder::Subquery(n, _) => self.subqueries[n].kind.test_mut().into_iter().collect(),
        };
        operands.into_iter().map(|operand| operand.clone()).collect()
    }

    fn is_repeatable(&mut self, expr: &Expr) -> bool {
        !expr.is_volatile()
            && placeholders(expr).into_iter().all(|value| {
                let varies = match value {
                    Placeholder::Set(_) => true,
                    Placeholder::Subquery(n, _) => is_volatile(&mut self.subqueries[n].right),
                    Placeholder::Aggregate(n) => {
                        self.aggregates[n].function.volatility() == Volatility::Volatile
                    }
                    Placeholder::Grouping(_) | Placeholder::Window(_) => false,
                };
                !varies && self.operands(value).iter().all(|operand| self.is_repeatable(operand))
            })
    }

    /// Replaces each part of `expr` that repeats one of `keys` by that key, and adds the part to `replaced`.
    pub(crate) fn use_keys(&mut self, expr: &mut Expr, keys: &[Expr], replaced: &mut Vec<Expr>) {
        if keys.contains(expr) {
            return;
        }
        match keys.iter().find(|key| self.is_same(key, expr)) {
            Some(key) => replaced.push(std::mem::replace(expr, key.clone())),
            None => {
                for child in expr.children_mut() {
                    plan::stack::with_stack(|| self.use_keys(child, keys, replaced));
                }
            }
        }
    }
}
