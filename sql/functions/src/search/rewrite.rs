//! `ts_rewrite`: replaces a part of a query. Chains of `&` or `|` are compared as sets, so `a & c` is in `a & b & c`.

use crate::args::tsquery;
use datum::TsQuery;
use datum::search::{Node, Operator, Term};
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalContext, Result};
use sql_error::SqlError;
use std::cmp::Ordering;

pub(super) fn register(r: &mut Registry) {
    r.strict("ts_rewrite(tsquery, tsquery, tsquery) tsquery", |args, call| {
        let (Some(query), Some(target)) = (tsquery(args, 0)?.root(), tsquery(args, 1)?.root())
        else {
            return Ok(args[0].clone());
        };
        let rule = Rule { target: Flat::of(target), substitute: tsquery(args, 2)?, ctx: call.ctx };
        Ok(rule.apply(&Flat::of(query))?.into())
    });
    r.strict("ts_rewrite(tsquery, text) tsquery", |_, _| {
        Err(SqlError::not_supported("ts_rewrite with rules from a query"))
    });
}

/// A query whose chains are single nodes. Operands are listed from right to left, and those of a chain are sorted.
enum Flat<'a> {
    Term(&'a Term),
    Not(Box<Self>),
    Operation(Operator, Vec<Self>),
}

impl<'a> Flat<'a> {
    fn of(node: &'a Node) -> Self {
        match node {
            Node::Term(term) => Self::Term(term),
            Node::Not(inner) => Self::Not(Self::of(inner).into()),
            Node::Binary(phrase @ Operator::Phrase(_), left, right) => {
                Self::Operation(*phrase, vec![Self::of(right), Self::of(left)])
            }
            Node::Binary(operator, ..) => {
                let (mut pending, mut operands) = (vec![node], Vec::new());
                while let Some(node) = pending.pop() {
                    match node {
                        Node::Binary(own, left, right) if own == operator => {
                            pending.extend([&**left, &**right])
                        }
                        other => operands.push(Self::of(other)),
                    }
                }
                operands.sort_by(Self::compare);
                Self::Operation(*operator, operands)
            }
        }
    }

    /// Ignores weights and prefix marks.
    fn compare(&self, other: &Self) -> Ordering {
        self.rank().cmp(&other.rank()).then_with(|| match (self, other) {
            (Self::Term(a), Self::Term(b)) => a.sort_key().cmp(b.sort_key()),
            (Self::Not(a), Self::Not(b)) => a.compare(b),
            (Self::Operation(_, a), Self::Operation(_, b)) => a
                .iter()
                .zip(b)
                .fold(b.len().cmp(&a.len()), |order, (a, b)| order.then_with(|| a.compare(b))),
            _ => Ordering::Equal,
        })
    }

    fn rank(&self) -> i32 {
        match self {
            Self::Operation(Operator::Phrase(distance), _) => -i32::from(*distance),
            Self::Operation(Operator::Or, _) => 1,
            Self::Operation(Operator::And, _) => 2,
            Self::Not(_) => 3,
            Self::Term(_) => 4,
        }
    }
}

struct Rule<'a> {
    target: Flat<'a>,
    substitute: &'a TsQuery,
    ctx: &'a EvalContext<'a>,
}

impl Rule<'_> {
    fn apply(&self, query: &Flat<'_>) -> Result<TsQuery> {
        self.ctx.charge(STEP * (1 + self.substitute.node_count()))?;
        match query {
            _ if query.compare(&self.target).is_eq() => Ok(self.substitute.clone()),
            Flat::Term(term) => Ok(TsQuery::term(Term::clone(term))?),
            Flat::Not(inner) => Ok(self.apply(inner)?.negated()?),
            Flat::Operation(operator, operands) => {
                let mut operands = self
                    .without_target(*operator, operands)
                    .unwrap_or_else(|| operands.iter().collect());
                // PostgreSQL prints a chain in this order.
                if let Some(later) = operands.get_mut(2..) {
                    later.reverse();
                }
                let prepend = |right, left| self.apply(left)?.join(*operator, right);
                operands.into_iter().try_fold(TsQuery::default(), prepend)
            }
        }
    }

    /// If the target is a part of this chain: the other operands, and the target as a single one.
    fn without_target<'a>(
        &'a self,
        operator: Operator,
        operands: &'a [Flat<'a>],
    ) -> Option<Vec<&'a Flat<'a>>> {
        let mut wanted = match &self.target {
            Flat::Operation(own, wanted) if *own == operator => wanted.iter().peekable(),
            _ => return None,
        };
        let mut others: Vec<_> = operands
            .iter()
            .filter(|own| wanted.next_if(|next| next.compare(own).is_eq()).is_none())
            .collect();
        if wanted.peek().is_some() {
            return None;
        }
        if let Some(substitute) = self.substitute.root().map(Flat::of) {
            others.insert(
                others.partition_point(|own| own.compare(&substitute).is_le()),
                &self.target,
            );
        }
        Some(others)
    }
}
