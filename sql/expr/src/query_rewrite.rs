//! `ts_rewrite`: replaces a part of a `tsquery`. Chains of `&` or `|` are compared as sets, so `a & c` is in `a & b & c`.

use crate::context::EvalContext;
use crate::error::Result;
use crate::work::STEP;
use datum::TsQuery;
use datum::search::{Node, Operator, Term};
use std::cmp::Ordering;

pub struct Rewriter<'a> {
    pub ctx: &'a EvalContext<'a>,
    /// Operands are ordered as in release 0.3, which sorted no substitute, and phrases by their distance first.
    pub is_released: bool,
}

/// Operands are listed from right to left, and those of `&` and `|` are sorted.
enum Sorted<'a> {
    Term(&'a Term),
    Not(Box<Self>),
    Operation(Operator, Vec<Self>),
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Chains {
    /// `a & b & c` is one node.
    Flat,
    Nested,
}

struct Rule<'a> {
    target: Sorted<'a>,
    substitute: &'a TsQuery,
}

impl Rewriter<'_> {
    /// # Errors
    /// 54000 or 54001 if the result gets too large.
    pub fn replace(
        &self,
        query: &TsQuery,
        target: &TsQuery,
        substitute: &TsQuery,
    ) -> Result<TsQuery> {
        let (Some(root), Some(target)) = (query.root(), target.root()) else {
            return Ok(query.clone());
        };
        let rule = Rule { target: self.sorted(target, Chains::Flat), substitute };
        self.apply(&self.sorted(root, Chains::Flat), Some(&rule))
    }

    /// The same query with its operands in order.
    ///
    /// # Errors
    /// As [`replace`](Self::replace).
    pub fn normalize(&self, query: &TsQuery) -> Result<TsQuery> {
        let Some(root) = query.root() else { return Ok(query.clone()) };
        self.apply(&self.sorted(root, Chains::Flat), None)
    }

    fn sorted<'q>(&self, node: &'q Node, chains: Chains) -> Sorted<'q> {
        let (operator, left, right) = match node {
            Node::Term(term) => return Sorted::Term(term),
            Node::Not(inner) => return Sorted::Not(self.sorted(inner, chains).into()),
            Node::Binary(operator, left, right) => (*operator, &**left, &**right),
        };
        let is_phrase = matches!(operator, Operator::Phrase(_));
        let (mut pending, mut operands) = (vec![left, right], Vec::new());
        while let Some(node) = pending.pop() {
            match node {
                Node::Binary(own, left, right)
                    if *own == operator && !is_phrase && chains == Chains::Flat =>
                {
                    pending.extend([&**left, &**right]);
                }
                other => operands.push(self.sorted(other, chains)),
            }
        }
        if !is_phrase {
            operands.sort_by(|a, b| self.compare(a, b));
        }
        Sorted::Operation(operator, operands)
    }

    /// Ignores weights and prefix marks.
    fn compare(&self, a: &Sorted<'_>, b: &Sorted<'_>) -> Ordering {
        let parts = || match (a, b) {
            (Sorted::Term(a), Sorted::Term(b)) => a.sort_key().cmp(b.sort_key()),
            (Sorted::Not(a), Sorted::Not(b)) => self.compare(a, b),
            (Sorted::Operation(_, a), Sorted::Operation(_, b)) => {
                a.iter().zip(b).fold(b.len().cmp(&a.len()), |order, (a, b)| {
                    order.then_with(|| self.compare(a, b))
                })
            }
            _ => Ordering::Equal,
        };
        let distances = b.distance().cmp(&a.distance());
        a.rank().cmp(&b.rank()).then_with(|| match self.is_released {
            true => distances.then_with(parts),
            false => parts().then(distances),
        })
    }

    fn apply(&self, query: &Sorted<'_>, rule: Option<&Rule<'_>>) -> Result<TsQuery> {
        self.ctx.charge(STEP * (1 + rule.map_or(0, |own| own.substitute.node_count())))?;
        if let Some(rule) = rule.filter(|own| self.compare(query, &own.target).is_eq()) {
            return Ok(rule.substitute.clone());
        }
        let (operator, operands) = match query {
            Sorted::Term(term) => return TsQuery::term(Term::clone(term)),
            Sorted::Not(inner) => return self.apply(inner, rule)?.negated(),
            Sorted::Operation(operator, operands) => (*operator, operands),
        };
        let others = rule.and_then(|own| self.without(&own.target, operator, operands));
        let substitute = rule.filter(|_| others.is_some()).map(|own| own.substitute);
        let others = others.unwrap_or_else(|| operands.iter().collect());
        let mut parts: Vec<TsQuery> =
            others.iter().map(|own| self.apply(own, rule)).collect::<Result<_>>()?;
        if let Some((substitute, root)) = substitute.zip(substitute.and_then(TsQuery::root)) {
            let sorted =
                self.sorted(root, if self.is_released { Chains::Flat } else { Chains::Nested });
            let at = others.partition_point(|own| self.compare(own, &sorted).is_le());
            let part =
                if self.is_released { substitute.clone() } else { self.apply(&sorted, None)? };
            parts.insert(at, part);
        }
        // PostgreSQL prints a chain in this order.
        if let Some(later) = parts.get_mut(2..) {
            later.reverse();
        }
        parts.into_iter().try_fold(TsQuery::default(), |right, left| left.join(operator, right))
    }

    /// The other operands, if `target` is a part of this chain.
    fn without<'s, 'q>(
        &self,
        target: &Sorted<'_>,
        operator: Operator,
        operands: &'s [Sorted<'q>],
    ) -> Option<Vec<&'s Sorted<'q>>> {
        let mut wanted = match target {
            Sorted::Operation(own, wanted) if *own == operator => wanted.iter().peekable(),
            _ => return None,
        };
        let is_other =
            |own: &&Sorted<'q>| wanted.next_if(|next| self.compare(next, own).is_eq()).is_none();
        let others = operands.iter().filter(is_other).collect();
        wanted.peek().is_none().then_some(others)
    }
}

impl Sorted<'_> {
    fn rank(&self) -> u8 {
        match self {
            Self::Operation(Operator::Phrase(_), _) => 0,
            Self::Operation(Operator::Or, _) => 1,
            Self::Operation(Operator::And, _) => 2,
            Self::Not(_) => 3,
            Self::Term(_) => 4,
        }
    }

    fn distance(&self) -> u16 {
        match self {
            Self::Operation(Operator::Phrase(distance), _) => *distance,
            _ => 0,
        }
    }
}
