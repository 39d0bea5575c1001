//! `ts_rank` and `ts_rank_cd`.
//!
//! Applications compare ranks with constants, so the formulas round to `f32` at the same steps as PostgreSQL's.
//! <https://www.postgresql.org/docs/15/textsearch-controls.html#TEXTSEARCH-RANKING>

use super::matching::{Document, Occurrence, matches};
use crate::args::{int4_or, tsquery, tsvector};
use datum::search::{Lexeme, Node, Operator, Position, Term};
use datum::{ArrayValue, Datum, TsQuery, TsVector};
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalContext, Result};
use sql_error::{SqlError, sqlstate};
use std::collections::BTreeSet;
use std::ops::RangeInclusive;

/// Of D, C, B and A.
const DEFAULT_WEIGHTS: [f32; 4] = [0.1, 0.2, 0.4, 1.0];

/// The sum of 1/n² over all n.
const INVERSE_SQUARES: f64 = 1.644_934_066_85;

// The bits of the normalization argument: what the rank is divided by.
const BY_LOG_LENGTH: i32 = 1;
const BY_LENGTH: i32 = 2;
const BY_COVER_DISTANCE: i32 = 4;
const BY_LEXEMES: i32 = 8;
const BY_LOG_LEXEMES: i32 = 16;
const BY_ITSELF_PLUS_ONE: i32 = 32;

pub(super) fn register(r: &mut Registry) {
    for (first, last) in [("", ""), ("", ", int4"), ("float4[], ", ""), ("float4[], ", ", int4")] {
        r.strict(format!("ts_rank({first}tsvector, tsquery{last}) float4").leak(), |args, call| {
            Ok(Ranking::new(args, call.ctx)?.standard()?.into())
        });
        r.strict(
            format!("ts_rank_cd({first}tsvector, tsquery{last}) float4").leak(),
            |args, call| Ok(Ranking::new(args, call.ctx)?.cover_density()?.into()),
        );
    }
}

struct Ranking<'a> {
    weights: [f32; 4],
    vector: &'a TsVector,
    query: &'a TsQuery,
    normalization: i32,
    ctx: &'a EvalContext<'a>,
}

impl<'a> Ranking<'a> {
    fn new(args: &'a [Datum], ctx: &'a EvalContext<'a>) -> Result<Self> {
        let (weights, args) = match args {
            [Datum::Array(given), rest @ ..] => (weights(given)?, rest),
            _ => (DEFAULT_WEIGHTS, args),
        };
        let (vector, query) = (tsvector(args, 0)?, tsquery(args, 1)?);
        Ok(Self { weights, vector, query, normalization: int4_or(args, 2, 0)?, ctx })
    }

    fn standard(&self) -> Result<f32> {
        let mut terms: Vec<&Term> = self.query.terms().collect();
        terms.sort_by_key(|term| &term.word);
        terms.dedup_by_key(|term| &term.word);
        if terms.is_empty() || self.vector.stored().is_empty() {
            return Ok(0.0);
        }
        let rank = match self.query.root() {
            Some(Node::Binary(Operator::And | Operator::Phrase(_), ..)) if terms.len() > 1 => {
                self.proximity(&terms)?
            }
            _ => self.frequency(&terms)?,
        };
        let rank =
            self.divisors(f64::log2, 1.0).fold(rank, |rank, by| (f64::from(rank) / by) as f32);
        Ok(if self.normalization & BY_ITSELF_PLUS_ONE == 0 { rank } else { rank / (rank + 1.0) })
    }

    /// The n-th occurrence of a lexeme counts 1/n² of its weight, except that the heaviest counts in full.
    fn frequency(&self, terms: &[&Term]) -> Result<f32> {
        let mut rank = 0f32;
        for term in terms {
            self.ctx.charge(self.vector.cost())?;
            for lexeme in self.vector.matching(term) {
                let (mut sum, mut heaviest, mut its_share) = (0.0, -1.0, 0.0);
                for (n, (_, weight)) in (1u32..).zip(self.weighted(lexeme)) {
                    let share = weight / (n * n) as f32;
                    sum += share;
                    if weight > heaviest {
                        (heaviest, its_share) = (weight, share);
                    }
                }
                rank = (f64::from(rank) + f64::from(heaviest + sum - its_share) / INVERSE_SQUARES)
                    as f32;
            }
        }
        Ok(rank / terms.len() as f32)
    }

    /// Each pair of occurrences of two terms has a score. Scores combine like independent probabilities.
    fn proximity(&self, terms: &[&Term]) -> Result<f32> {
        let either = |a: f32, b: f32| (1.0 - (1.0 - f64::from(a)) * (1.0 - f64::from(b))) as f32;
        let (mut rank, mut earlier) = (None, Vec::<Lexeme<'_>>::new());
        for term in terms {
            self.ctx.charge(self.vector.cost())?;
            let mut last = None;
            for lexeme in self.vector.matching(term) {
                for other in &earlier {
                    self.ctx
                        .charge(STEP * (1 + lexeme.positions().len() * other.positions().len()))?;
                    rank = rank.into_iter().chain(self.pair_scores(lexeme, *other)).reduce(either);
                }
                last = Some(lexeme);
            }
            earlier.extend(last);
        }
        Ok(rank.unwrap_or(1e-20))
    }

    fn pair_scores(&self, a: Lexeme<'_>, b: Lexeme<'_>) -> impl Iterator<Item = f32> {
        let pairs =
            self.weighted(a).flat_map(move |own| self.weighted(b).map(move |other| (own, other)));
        pairs.filter_map(move |((at, weight), (other_at, other_weight))| {
            let closeness = match at.abs_diff(other_at) {
                0 if !a.is_stripped() && !b.is_stripped() => return None,
                distance @ 1..=100 => {
                    (1.0 / (1.005 + 0.05 * (f64::from(distance) / 1.5 - 2.0).exp())) as f32
                }
                _ => 1e-30,
            };
            Some((weight * other_weight * closeness).sqrt())
        })
    }

    /// Positions and their weights. A stripped lexeme counts once, at the end.
    fn weighted(&self, lexeme: Lexeme<'_>) -> impl Iterator<Item = (u16, f32)> {
        lexeme.occurrences().map(|(_, position)| {
            let Position { at, weight } =
                position.unwrap_or(Position { at: Position::MAX, weight: 0 });
            (at, self.weights[usize::from(weight)])
        })
    }

    /// Clarke, Cormack and Tudhope, "Relevance ranking for one to three term queries" (2000).
    fn cover_density(&self) -> Result<f32> {
        let all = self.occurrences()?;
        let (mut rank, mut centers, mut from) = (0.0, Vec::new(), 0);
        while let Some(range) = self.next_cover(&all, from)? {
            from = range.start() + 1;
            let (first, last) = (all[*range.start()].at, all[*range.end()].at);
            let cover = &all[range];
            let inverse = |own: &Occurrence<'_>| {
                1.0 / f64::from(self.weights[usize::from(own.weight.unwrap_or(0))])
            };
            let harmonic_mean = cover.len() as f64 / cover.iter().map(inverse).sum::<f64>();
            let steps = cover.len() - 1;
            let other_words = usize::from(last - first).checked_sub(steps).unwrap_or(steps / 2);
            rank += harmonic_mean / (1 + other_words) as f64;
            centers.push(f64::from(first + last) / 2.0);
        }
        if centers.is_empty() {
            return Ok(0.0);
        }
        let gaps = centers.windows(2).map(|pair| pair[1] - pair[0]).filter(|gap| *gap > 0.0);
        let closeness: f64 = gaps.map(f64::recip).sum();
        let distance = if closeness > 0.0 { centers.len() as f64 / closeness } else { 1.0 };
        let rank = self.divisors(f64::ln, distance).fold(rank, |rank, by| rank / by);
        Ok(if self.normalization & BY_ITSELF_PLUS_ONE == 0 { rank } else { rank / (rank + 1.0) }
            as f32)
    }

    /// Those of the query's terms, in the order of the document.
    fn occurrences(&self) -> Result<Vec<Occurrence<'a>>> {
        let mut all = BTreeSet::new();
        for term in self.query.terms() {
            self.ctx.charge(self.vector.cost())?;
            for lexeme in self.vector.matching(term) {
                let admitted = lexeme.positions().filter(|own| term.admits(own.weight));
                all.extend(admitted.map(|own| Occurrence {
                    at: own.at,
                    weight: Some(own.weight),
                    word: lexeme.word,
                }));
            }
        }
        Ok(all.into_iter().collect())
    }

    /// A cover is a shortest window that satisfies the query.
    fn next_cover(
        &self,
        all: &[Occurrence<'_>],
        from: usize,
    ) -> Result<Option<RangeInclusive<usize>>> {
        for end in from..all.len() {
            if matches(&all[from..=end], self.query, self.ctx)? {
                let mut start = end;
                while !matches(&all[start..=end], self.query, self.ctx)? {
                    start -= 1;
                }
                return Ok(Some(start..=end));
            }
        }
        Ok(None)
    }

    /// The two functions take different logarithms of the length.
    fn divisors(&self, log: fn(f64) -> f64, cover_distance: f64) -> impl Iterator<Item = f64> {
        let length = || self.vector.lexemes().flat_map(Lexeme::occurrences).count() as f64;
        let lexemes = || self.vector.lexemes().count() as f64;
        let asks = |bit| self.normalization & bit != 0;
        let divisors = [
            asks(BY_LOG_LENGTH).then(|| log(length() + 1.0)),
            asks(BY_LENGTH).then(length),
            asks(BY_COVER_DISTANCE).then_some(cover_distance),
            asks(BY_LEXEMES).then(lexemes),
            asks(BY_LOG_LEXEMES).then(|| (lexemes() + 1.0).log2()),
        ];
        divisors.into_iter().flatten()
    }
}

/// A negative weight stands for the default.
fn weights(given: &ArrayValue) -> Result<[f32; 4]> {
    let mut weights = DEFAULT_WEIGHTS;
    if given.dims.len() != 1 {
        return Err(SqlError::new(
            sqlstate::ARRAY_SUBSCRIPT_ERROR,
            "array of weight must be one-dimensional",
        ));
    }
    if given.len() < weights.len() {
        return Err(SqlError::new(sqlstate::ARRAY_SUBSCRIPT_ERROR, "array of weight is too short"));
    }
    for (weight, item) in weights.iter_mut().zip(&given.items) {
        match *item {
            Datum::Null => {
                return Err(SqlError::new(
                    sqlstate::NULL_VALUE_NOT_ALLOWED,
                    "array of weight must not contain nulls",
                ));
            }
            Datum::Float4(own) if own > 1.0 => {
                return Err(SqlError::invalid_parameter("weight out of range"));
            }
            Datum::Float4(own) if own >= 0.0 => *weight = own,
            _ => {}
        }
    }
    Ok(weights)
}
