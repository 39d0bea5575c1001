//! The four ways from text to a `tsquery`, and the operators on queries.

use super::{Config, configurable, dictionary};
use crate::args::{int4_or, text, tsquery};
use datum::blanks::is_wide_blank;
use datum::search::{Node, Operator, Position, QueryBuilder, Term, parse_query_with};
use datum::{Datum, TsQuery};
use expr::ctype::is_alphanumeric;
use expr::query_rewrite::Rewriter;
use expr::registry::Registry;
use expr::{EvalContext, EvalResult, Invocation, Result};
use std::collections::HashSet;

pub(super) fn register(r: &mut Registry) {
    configurable(r, "to_tsquery(text) tsquery", |args, call| {
        parse(args, call, |parser, text| {
            parse_query_with(text, |term| parser.words(&term.word, &term, Operator::Phrase))
        })
    });
    configurable(r, "plainto_tsquery(text) tsquery", |args, call| {
        parse(args, call, |parser, text| parser.plain(text))
    });
    configurable(r, "phraseto_tsquery(text) tsquery", |args, call| {
        parse(args, call, |parser, text| parser.phrase(text))
    });
    configurable(r, "websearch_to_tsquery(text) tsquery", |args, call| {
        parse(args, call, |parser, text| parser.web(text))
    });
    r.operator("tsquery && tsquery tsquery", |args, _| join(args, Operator::And));
    r.operator("tsquery || tsquery tsquery", |args, _| join(args, Operator::Or));
    r.operator("tsquery <-> tsquery tsquery", followed_by);
    r.operator("!! tsquery tsquery", |args, _| Ok(tsquery(args, 0)?.clone().negated()?.into()));
    r.operator("tsquery @> tsquery bool", |args, _| {
        Ok(words(args, 0)?.is_superset(&words(args, 1)?).into())
    });
    r.operator("tsquery <@ tsquery bool", |args, _| {
        Ok(words(args, 0)?.is_subset(&words(args, 1)?).into())
    });
    r.operator_function("tsquery_and(tsquery, tsquery) tsquery", "&&");
    r.operator_function("tsquery_or(tsquery, tsquery) tsquery", "||");
    r.operator_function("tsquery_not(tsquery) tsquery", "!!");
    r.strict("tsquery_phrase(tsquery, tsquery) tsquery", followed_by);
    r.strict("tsquery_phrase(tsquery, tsquery, int4) tsquery", followed_by);
    r.strict("ts_rewrite(tsquery, tsquery, tsquery) tsquery", |args, call| {
        let rewriter = Rewriter { ctx: call.ctx, is_released: call.bound.gives_released_result };
        Ok(rewriter.replace(tsquery(args, 0)?, tsquery(args, 1)?, tsquery(args, 2)?)?.into())
    });
    r.strict("numnode(tsquery) int4", |args, _| {
        Ok(Datum::Int4(tsquery(args, 0)?.node_count() as i32))
    });
    r.strict("querytree(tsquery) text", |args, _| {
        let Some(root) = tsquery(args, 0)?.root() else { return Ok("".into()) };
        let mut out = String::new();
        indexable(root)?.format(&mut out);
        Ok(if out.is_empty() { "T".into() } else { out.into() })
    });
}

#[derive(Clone, Copy)]
pub(super) struct Parser<'a> {
    pub config: &'a Config,
    pub ctx: &'a EvalContext<'a>,
}

impl Parser<'_> {
    pub fn plain(self, text: &str) -> Result<TsQuery> {
        self.words(text, &Term::default(), |_| Operator::And)
    }

    fn phrase(self, text: &str) -> Result<TsQuery> {
        self.words(text, &Term::default(), Operator::Phrase)
    }

    /// The lexemes of `text`, each with the weights and prefix mark of `like`. `operator` is given their distances.
    fn words(self, text: &str, like: &Term, operator: fn(u16) -> Operator) -> Result<TsQuery> {
        let (mut query, mut distance) = (TsQuery::default(), 0);
        dictionary::lexemes(self.config, text, self.ctx, |lexeme| {
            distance = Position::MAX.min(distance + 1);
            if let Some(word) = lexeme {
                let term = TsQuery::term(Term { word: word.into(), ..*like })?;
                query = std::mem::take(&mut query).join(operator(distance), term)?;
                distance = 0;
            }
            Ok(())
        })?;
        Ok(query)
    }

    /// Words, `"phrases"`, `or` and `-`. No input is a syntax error.
    fn web(self, mut rest: &str) -> Result<TsQuery> {
        let is_ignored = |c: char| is_wide_blank(c) || "!&|()<".contains(c);
        let mut builder = QueryBuilder::default();
        loop {
            rest = rest.trim_start_matches(is_ignored);
            if let Some(negated) = rest.strip_prefix('-') {
                builder.negate_next()?;
                rest = negated;
                continue;
            }
            let (operand, after) = match rest.strip_prefix('"') {
                Some(quoted) => quoted.split_once('"').unwrap_or((quoted, "")),
                None => {
                    let end = rest
                        .char_indices()
                        .skip(1)
                        .find(|(_, c)| is_ignored(*c) || "\":".contains(*c));
                    rest.split_at(end.map_or(rest.len(), |(at, _)| at))
                }
            };
            builder.operand(self.phrase(operand)?)?;
            rest = after.trim_start_matches(is_ignored);
            if rest.is_empty() {
                return builder.finish();
            }
            let alternative = after_or(rest);
            builder.operator(if alternative.is_some() { Operator::Or } else { Operator::And })?;
            rest = alternative.unwrap_or(rest);
        }
    }
}

/// `or` is an operator if it is a whole word and more follows.
fn after_or(text: &str) -> Option<&str> {
    let (_, rest) = text.split_at_checked(2).filter(|(word, _)| word.eq_ignore_ascii_case("or"))?;
    let operand = rest.strip_prefix(|c| !is_alphanumeric(c) && c != '-' && c != '_')?;
    (!operand.chars().all(is_wide_blank)).then_some(rest)
}

fn parse(
    args: &[Datum],
    call: &Invocation<'_>,
    read: fn(Parser<'_>, &str) -> Result<TsQuery>,
) -> EvalResult {
    let (config, args) = Config::of_call(args, call)?;
    Ok(read(Parser { config: &config, ctx: call.ctx }, text(args, 0)?)?.into())
}

fn join(args: &[Datum], operator: Operator) -> EvalResult {
    Ok(tsquery(args, 0)?.clone().join(operator, tsquery(args, 1)?.clone())?.into())
}

fn followed_by(args: &[Datum], _: &Invocation<'_>) -> EvalResult {
    join(args, Operator::phrase(int4_or(args, 2, 1)?)?)
}

fn words(args: &[Datum], index: usize) -> Result<HashSet<&str>> {
    Ok(tsquery(args, index)?.terms().map(|term| &*term.word).collect())
}

/// The query without its negations; empty if that leaves no condition.
fn indexable(node: &Node) -> datum::Result<TsQuery> {
    match node {
        Node::Term(term) => TsQuery::term(term.clone()),
        Node::Not(_) => Ok(TsQuery::default()),
        Node::Binary(operator, left, right) => {
            let (left, right) = (indexable(left)?, indexable(right)?);
            if *operator == Operator::Or && left.root().and(right.root()).is_none() {
                return Ok(TsQuery::default());
            }
            left.join(*operator, right)
        }
    }
}
