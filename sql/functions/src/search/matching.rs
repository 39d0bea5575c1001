//! `@@`: whether a document satisfies a query.
//!
//! Outside phrases the operators are Boolean. Within one, each operand yields the set of positions at which it ends:
//! `a <-> b` intersects those of `b` with those of `a` plus one, and `!a` is the complement of those of `a`.

use super::queries::Parser;
use super::{Config, to_tsvector};
use crate::args::{text, tsquery, tsvector};
use datum::search::{Node, Operator, Term};
use datum::{TsQuery, TsVector};
use expr::registry::{Registry, reads_setting};
use expr::work::STEP;
use expr::{EvalContext, EvalResult, Result};

pub(super) fn register(r: &mut Registry) {
    for signature in ["tsvector @@ tsquery bool", "tsvector @@@ tsquery bool"] {
        r.operator(signature, |args, call| {
            Ok(matches(tsvector(args, 0)?, tsquery(args, 1)?, call.ctx)?.into())
        });
    }
    for signature in ["tsquery @@ tsvector bool", "tsquery @@@ tsvector bool"] {
        r.operator(signature, |args, call| {
            Ok(matches(tsvector(args, 1)?, tsquery(args, 0)?, call.ctx)?.into())
        });
    }
    r.operator_function("ts_match_vq(tsvector, tsquery) bool", "@@");
    r.operator_function("ts_match_qv(tsquery, tsvector) bool", "@@");
    reads_setting(r.operator("text @@ tsquery bool", |args, call| {
        text_matches(text(args, 0)?, tsquery(args, 1)?, call.ctx)
    }));
    reads_setting(r.operator("text @@ text bool", |args, call| {
        let parser = Parser { config: &Config::of_session(call.ctx)?, ctx: call.ctx };
        text_matches(text(args, 0)?, &parser.plain(text(args, 1)?)?, call.ctx)
    }));
}

pub(super) fn matches(
    document: &(impl Document + ?Sized),
    query: &TsQuery,
    ctx: &EvalContext<'_>,
) -> Result<bool> {
    query.root().map_or(Ok(false), |root| holds(document, root, ctx))
}

/// A whole vector, or a window of occurrences.
pub(super) trait Document {
    fn contains(&self, term: &Term) -> bool;
    /// In any order; `None` if a lexeme of the term is stripped.
    fn positions(&self, term: &Term) -> Option<Vec<u64>>;
    /// The units of work to look up one term.
    fn cost(&self) -> usize;
}

impl Document for TsVector {
    fn contains(&self, term: &Term) -> bool {
        self.matching(term).any(|lexeme| {
            lexeme.is_stripped() || lexeme.positions().any(|own| term.admits(own.weight))
        })
    }

    fn positions(&self, term: &Term) -> Option<Vec<u64>> {
        let mut all = Vec::new();
        for lexeme in self.matching(term) {
            if lexeme.is_stripped() {
                return None;
            }
            all.extend(
                lexeme
                    .positions()
                    .filter(|own| term.admits(own.weight))
                    .map(|own| u64::from(own.at)),
            );
        }
        Some(all)
    }

    fn cost(&self) -> usize {
        STEP + self.stored().len()
    }
}

#[derive(PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Occurrence<'a> {
    pub at: u16,
    /// `None` satisfies a term with any weights.
    pub weight: Option<u8>,
    pub word: &'a str,
}

impl Occurrence<'_> {
    pub fn is_of(&self, term: &Term) -> bool {
        term.names(self.word.as_bytes()) && self.weight.is_none_or(|weight| term.admits(weight))
    }
}

impl Document for [Occurrence<'_>] {
    fn contains(&self, term: &Term) -> bool {
        self.iter().any(|own| own.is_of(term))
    }

    fn positions(&self, term: &Term) -> Option<Vec<u64>> {
        Some(self.iter().filter(|own| own.is_of(term)).map(|own| own.at.into()).collect())
    }

    fn cost(&self) -> usize {
        STEP * self.len()
    }
}

fn text_matches(text: &str, query: &TsQuery, ctx: &EvalContext<'_>) -> EvalResult {
    let vector = [to_tsvector(&Config::of_session(ctx)?, &[text], ctx)?];
    Ok(matches(tsvector(&vector, 0)?, query, ctx)?.into())
}

fn holds(document: &(impl Document + ?Sized), node: &Node, ctx: &EvalContext<'_>) -> Result<bool> {
    let operand = |node| holds(document, node, ctx);
    Ok(match node {
        Node::Term(term) => {
            ctx.charge(document.cost())?;
            document.contains(term)
        }
        Node::Not(inner) => !operand(inner)?,
        Node::Binary(Operator::And, left, right) => operand(left)? && operand(right)?,
        Node::Binary(Operator::Or, left, right) => operand(left)? || operand(right)?,
        Node::Binary(Operator::Phrase(_), ..) => {
            ends(document, node, ctx)?.is_some_and(|own| !own.is_empty())
        }
    })
}

/// The positions at which a part of a phrase ends.
#[derive(Default)]
struct Ends {
    /// Ascending.
    listed: Vec<u64>,
    /// The set is all positions except the listed ones.
    is_complement: bool,
    /// From the part's first word to its last.
    width: u64,
}

/// `None` if stripped lexemes leave it unknown.
fn ends(
    document: &(impl Document + ?Sized),
    node: &Node,
    ctx: &EvalContext<'_>,
) -> Result<Option<Ends>> {
    ctx.charge(document.cost())?;
    Ok(match node {
        Node::Term(term) => document.positions(term).map(|listed| Ends::new(listed, false, 0)),
        Node::Not(inner) => {
            ends(document, inner, ctx)?.map(|own| Ends { is_complement: !own.is_complement, ..own })
        }
        Node::Binary(operator, left, right) => {
            let (left, right) = (ends(document, left, ctx)?, ends(document, right, ctx)?);
            if *operator != Operator::Or && left.iter().chain(&right).any(Ends::is_empty) {
                return Ok(Some(Ends::default()));
            }
            left.zip(right).map(|(left, right)| left.combine(*operator, right))
        }
    })
}

impl Ends {
    fn new(mut listed: Vec<u64>, is_complement: bool, width: u64) -> Self {
        listed.sort_unstable();
        listed.dedup();
        Self { listed, is_complement, width }
    }

    fn is_empty(&self) -> bool {
        self.listed.is_empty() && !self.is_complement
    }

    fn contains(&self, at: u64) -> bool {
        self.listed.binary_search(&at).is_ok() != self.is_complement
    }

    /// The operands of `&` and `|` begin at the same position, and count as equally wide.
    fn combine(mut self, operator: Operator, mut right: Self) -> Self {
        let [left_width, right_width] =
            [&self, &right].map(|own| if own.is_empty() { 0 } else { own.width });
        let (width, right_shift) = match operator {
            Operator::Phrase(distance) => (left_width + u64::from(distance) + right_width, 0),
            _ => (left_width.max(right_width), left_width.saturating_sub(right_width)),
        };
        self.listed.iter_mut().for_each(|at| *at += width - left_width);
        right.listed.iter_mut().for_each(|at| *at += right_shift);
        let apply = |a, b| if operator == Operator::Or { a || b } else { a && b };
        let is_complement = apply(self.is_complement, right.is_complement);
        let is_listed = |at: &u64| apply(self.contains(*at), right.contains(*at)) != is_complement;
        let listed = self.listed.iter().chain(&right.listed).copied().filter(is_listed).collect();
        Self::new(listed, is_complement, width)
    }
}
