//! Builds a query from operands and operators in the order of its text, by the shunting-yard algorithm.
//!
//! An empty operand stands for a stop word. It disappears, but phrases keep its place: `cat <-> the <-> hat` becomes
//! `cat <2> hat`.

use super::{Operator, TsQuery};
use crate::Result;

/// The caller checks the syntax. Every method fails as [`TsQuery::join`] does.
#[derive(Default)]
pub struct QueryBuilder {
    operands: Vec<Operand>,
    pending: Vec<Pending>,
}

#[derive(Clone, Copy)]
enum Pending {
    Parenthesis,
    Not,
    Binary(Operator),
}

#[derive(Default)]
struct Operand {
    query: TsQuery,
    /// The widths of stop words that were removed at its start and its end. Both are the whole width if it is empty.
    gaps: (u16, u16),
}

impl QueryBuilder {
    pub fn operand(&mut self, query: TsQuery) -> Result<()> {
        self.operands.push(Operand { query, gaps: (0, 0) });
        self.reduce(u8::MAX)
    }

    pub fn negate_next(&mut self) -> Result<()> {
        self.postpone(Pending::Not)
    }

    pub fn operator(&mut self, operator: Operator) -> Result<()> {
        self.reduce(operator.precedence())?;
        self.postpone(Pending::Binary(operator))
    }

    pub fn finish(mut self) -> Result<TsQuery> {
        self.reduce(0)?;
        Ok(self.operands.pop().unwrap_or_default().query)
    }

    pub(super) fn open(&mut self) -> Result<()> {
        self.postpone(Pending::Parenthesis)
    }

    pub(super) fn close(&mut self) -> Result<()> {
        self.reduce(0)?;
        self.pending.pop();
        Ok(())
    }

    fn postpone(&mut self, pending: Pending) -> Result<()> {
        self.pending.push(pending);
        // A level can take an operator and a parenthesis.
        TsQuery::check_depth(self.pending.len() / 2)
    }

    /// Applies the pending operators that have at least this precedence.
    fn reduce(&mut self, precedence_min: u8) -> Result<()> {
        let is_due = |pending: &mut Pending| match *pending {
            Pending::Parenthesis => false,
            Pending::Not => true,
            Pending::Binary(operator) => operator.precedence() >= precedence_min,
        };
        while let Some(pending) = self.pending.pop_if(is_due) {
            let right = self.operands.pop().unwrap_or_default();
            let result = match pending {
                Pending::Binary(operator) => {
                    join(self.operands.pop().unwrap_or_default(), operator, right)?
                }
                _ => Operand { query: right.query.negated()?, ..right },
            };
            self.operands.push(result);
        }
        Ok(())
    }
}

fn join(left: Operand, mut operator: Operator, right: Operand) -> Result<Operand> {
    let are_empty = (left.query.root().is_none(), right.query.root().is_none());
    let gaps = match (&mut operator, are_empty) {
        (Operator::Phrase(distance), (is_left_empty, is_right_empty)) => {
            *distance = (left.gaps.1 + *distance + right.gaps.0).min(Operator::DISTANCE_MAX);
            let outer = |is_empty: bool, own: u16| if is_empty { *distance } else { own };
            (outer(is_left_empty, left.gaps.0), outer(is_right_empty, right.gaps.1))
        }
        (_, (false, true)) => left.gaps,
        (_, (true, false)) => right.gaps,
        (_, (true, true)) if left.gaps == right.gaps => left.gaps,
        _ => (0, 0),
    };
    Ok(Operand { query: left.query.join(operator, right.query)?, gaps })
}
