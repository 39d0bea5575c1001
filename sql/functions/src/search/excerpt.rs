//! Chooses the parts of a document that a headline shows.
//!
//! A hit is a token that the query names, and a cover is a run of tokens from one hit to another that satisfies the
//! query. Covers are cut or extended to the wanted number of words, and those with the most hits win.

use super::TokenKind as Kind;
use super::matching::{Occurrence, matches};
use datum::TsQuery;
use expr::limits::check_bytes;
use expr::work::STEP;
use expr::{EvalContext, Result};
use std::cmp::Reverse;

pub(super) struct Token<'a> {
    pub kind: Kind,
    pub text: &'a str,
    pub at: u16,
    /// Its lexeme, if the query names it.
    pub hit: Option<String>,
}

#[derive(Clone, Copy)]
pub(super) struct Limits {
    pub words_min: i32,
    pub words_max: i32,
    /// An excerpt avoids ending with a word that is this short.
    pub short_bytes_max: i32,
    /// Zero asks for one passage that begins with its cover.
    pub fragments_max: i32,
    /// As from PostgreSQL 16 on: a cover that contains another one does not count.
    pub has_minimal_covers: bool,
}

pub(super) struct Excerpts<'a> {
    pub tokens: &'a [Token<'a>],
    pub limits: Limits,
    pub ctx: &'a EvalContext<'a>,
}

/// The indexes of the first and the last token.
type Cover = (usize, usize);

/// The tokens from `first` to `last`.
#[derive(Clone, Copy)]
struct Span {
    first: usize,
    last: usize,
    words: i32,
}

impl Excerpts<'_> {
    /// For each token, whether it is shown. Without a cover, the document's first words are.
    pub fn choose(&self, query: &TsQuery) -> Result<Vec<bool>> {
        let (covers, mut shown) = (self.covers(query)?, vec![false; self.tokens.len()]);
        if covers.is_empty() && !shown.is_empty() {
            let start = self.prefix((0, shown.len() - 1), self.limits.words_min);
            shown[..=start.last].fill(true);
        } else if self.limits.fragments_max > 0 {
            self.show_fragments(&covers, &mut shown)?;
        } else if let Some(span) = self.best_passage(&covers)? {
            shown[span.first..=span.last].fill(true);
        }
        Ok(shown)
    }

    /// The shortest one from each hit, unless it is far longer than the headline.
    fn covers(&self, query: &TsQuery) -> Result<Vec<Cover>> {
        let Limits { words_max, fragments_max, .. } = self.limits;
        let tokens_max =
            words_max.saturating_mul(10).max(100).saturating_mul(fragments_max.max(1)) as usize;
        let hits = self.tokens.iter().enumerate().filter_map(|(index, token)| {
            Some((index, Occurrence { at: token.at, weight: None, word: token.hit.as_ref()? }))
        });
        let (indexes, hits): (Vec<_>, Vec<_>) = hits.unzip();
        let mut covers: Vec<Cover> = Vec::new();
        for first in 0..hits.len() {
            for last in
                (first..hits.len()).take_while(|last| indexes[*last] - indexes[first] < tokens_max)
            {
                if matches(&hits[first..=last], query, self.ctx)? {
                    if self.limits.has_minimal_covers {
                        covers.pop_if(|(_, end)| *end == indexes[last]);
                    }
                    covers.push((indexes[first], indexes[last]));
                    break;
                }
            }
        }
        Ok(covers)
    }

    fn best_passage(&self, covers: &[Cover]) -> Result<Option<Span>> {
        let mut best = None;
        for cover in covers {
            let span = self.passage(*cover);
            let merit = (span.last >= cover.1, self.hits(span)?, self.is_good_edge(span.last));
            if best.is_none_or(|(_, other)| merit > other) {
                best = Some((span, merit));
            }
        }
        Ok(best.map(|(span, _)| span))
    }

    fn passage(&self, cover: Cover) -> Span {
        let Limits { words_min, words_max, .. } = self.limits;
        let mut span = self.prefix(cover, words_max);
        if span.words >= words_max {
            let mut edge = cover.1.min(span.last + 1);
            while span.words > words_min && !self.is_good_edge(edge) {
                span.words -= self.words(edge);
                edge -= 1;
                span.last = edge;
            }
            return span;
        }
        let is_done =
            |words, edge| words >= words_max || (words >= words_min && self.is_good_edge(edge));
        self.extend_right(&mut span, |own| !is_done(own.words, own.last));
        if span.words < words_min {
            self.extend_left(&mut span, |own| !is_done(own.words, own.first));
        }
        span
    }

    fn show_fragments(&self, covers: &[Cover], shown: &mut [bool]) -> Result<()> {
        let mut candidates = Vec::new();
        for &(mut from, last) in covers {
            while let Some(first) = (from..=last).find(|index| self.is_hit(*index)) {
                let mut span = self.prefix((first, last), self.limits.words_max);
                let hits = self.hits(span)?;
                span.last = last.min(span.last + 1);
                self.trim_right(&mut span, |index| self.is_hit(index));
                candidates.push((hits, span));
                check_bytes(size_of_val(&candidates[..]))?;
                from = span.last + 1;
            }
        }
        candidates.sort_by_key(|(hits, span)| (Reverse(*hits), span.words));
        let mut wanted = self.limits.fragments_max;
        for (_, span) in candidates {
            if wanted > 0 && !shown[span.first..=span.last].contains(&true) {
                let span = self.centered(span, shown);
                shown[span.first..=span.last].fill(true);
                wanted -= 1;
            }
        }
        Ok(())
    }

    /// Adds context on both sides, up to the fragments that are already shown.
    fn centered(&self, mut span: Span, shown: &[bool]) -> Span {
        let halfway = span.words.midpoint(self.limits.words_max);
        self.extend_left(&mut span, |own| own.words < halfway && !shown[own.first - 1]);
        while !self.is_good_edge(span.first) {
            span.words -= self.words(span.first);
            span.first += 1;
        }
        self.extend_right(&mut span, |own| {
            own.words < self.limits.words_max && !shown[own.last + 1]
        });
        self.trim_right(&mut span, |index| self.is_good_edge(index));
        span
    }

    fn prefix(&self, (first, last): Cover, words_max: i32) -> Span {
        let mut span = Span { first, last: first, words: self.words(first) };
        self.extend_right(&mut span, |own| own.last < last && own.words < words_max);
        span
    }

    fn extend_left(&self, span: &mut Span, goes_on: impl Fn(Span) -> bool) {
        while span.first > 0 && goes_on(*span) {
            span.first -= 1;
            span.words += self.words(span.first);
        }
    }

    fn extend_right(&self, span: &mut Span, goes_on: impl Fn(Span) -> bool) {
        while span.last + 1 < self.tokens.len() && goes_on(*span) {
            span.last += 1;
            span.words += self.words(span.last);
        }
    }

    fn trim_right(&self, span: &mut Span, stays: impl Fn(usize) -> bool) {
        while span.last > span.first && !stays(span.last) {
            span.words -= self.words(span.last);
            span.last -= 1;
        }
    }

    fn hits(&self, span: Span) -> Result<usize> {
        self.ctx.charge(STEP * (1 + span.last - span.first))?;
        Ok((span.first..=span.last).filter(|index| self.is_hit(*index)).count())
    }

    fn is_hit(&self, index: usize) -> bool {
        self.tokens[index].hit.is_some()
    }

    /// One if the token counts as a word, else zero.
    fn words(&self, index: usize) -> i32 {
        let kind = self.tokens[index].kind;
        i32::from(!kind.is_compound() && !matches!(kind, Kind::Blank | Kind::Tag))
    }

    fn is_good_edge(&self, index: usize) -> bool {
        let Token { kind, text, .. } = self.tokens[index];
        let is_number = matches!(
            kind,
            Kind::Scientific | Kind::Version | Kind::Decimal | Kind::Signed | Kind::Unsigned
        );
        let is_prose =
            self.words(index) > 0 && !is_number && !matches!(kind, Kind::Protocol | Kind::Entity);
        self.is_hit(index) || (is_prose && text.len() as i32 > self.limits.short_bytes_max)
    }
}
