//! Text input of `tsvector` and `tsquery`, which quote their words alike.

use super::{Operator, Position, QueryBuilder, Term, TsQuery, TsVector, weight_of};
use crate::Result;
use crate::blanks::is_wide_blank;
use sql_error::{SqlError, sqlstate};
use std::rc::Rc;

/// Reads the syntax of `tsquery`. `operand` says what each term becomes: the empty query for a stop word.
///
/// # Errors
/// 42601 for bad syntax, and those of [`TsQuery::join`].
pub fn parse_query_with<E: From<SqlError>>(
    input: &str,
    mut operand: impl FnMut(Term) -> Result<TsQuery, E>,
) -> Result<TsQuery, E> {
    let mut s = Scanner { input, rest: input, type_name: "tsquery" };
    let (mut builder, mut open) = (QueryBuilder::default(), 0usize);
    if !s.has_more() {
        return Ok(TsQuery::default());
    }
    while s.has_more() {
        if s.eat("!") {
            builder.negate_next()?;
        } else if s.eat("(") {
            open += 1;
            builder.open()?;
        } else {
            builder.operand(operand(s.term()?)?)?;
            while s.has_more() && open > 0 && s.eat(")") {
                open -= 1;
                builder.close()?;
            }
            if open == 0 && !s.has_more() {
                return Ok(builder.finish()?);
            }
            builder.operator(s.operator()?)?;
        }
    }
    Err(s.error("no operand").into())
}

impl TsVector {
    pub(crate) fn parse(input: &str) -> Result<Self> {
        let mut s = Scanner { input, rest: input, type_name: "tsvector" };
        let mut all = Vec::new();
        while s.has_more() {
            let word: Rc<str> = s.word("")?.into();
            if !s.eat(":") {
                all.push((word, None));
                continue;
            }
            all.push((word.clone(), Some(s.position()?)));
            while s.eat(",") {
                all.push((word.clone(), Some(s.position()?)));
            }
            if s.rest.starts_with(|c| !is_wide_blank(c)) {
                return Err(s.syntax_error());
            }
        }
        Self::new(all)
    }
}

pub(super) fn quote(word: &str, out: &mut String) {
    metering::step();
    out.push('\'');
    for c in word.chars() {
        out.extend(matches!(c, '\'' | '\\').then_some(c));
        out.push(c);
    }
    out.push('\'');
}

struct Scanner<'a> {
    input: &'a str,
    rest: &'a str,
    type_name: &'static str,
}

impl Scanner<'_> {
    /// Skips spaces.
    fn has_more(&mut self) -> bool {
        self.rest = self.rest.trim_start_matches(is_wide_blank);
        !self.rest.is_empty()
    }

    fn eat(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    /// Consumes the next character if `read` makes something of it.
    fn take<T>(&mut self, read: impl Fn(char) -> Option<T>) -> Option<T> {
        let mut chars = self.rest.chars();
        let value = read(chars.next()?)?;
        self.rest = chars.as_str();
        Some(value)
    }

    fn number(&mut self) -> Option<u16> {
        let digits = std::iter::from_fn(|| self.take(|c| c.to_digit(10)));
        digits
            .map(|digit| digit as u16)
            .reduce(|sum, digit| sum.saturating_mul(10).saturating_add(digit))
    }

    fn word(&mut self, delimiters: &str) -> Result<String> {
        metering::step();
        let (is_quoted, mut word) = (self.eat("'"), String::new());
        loop {
            let ends = |c: char| {
                is_wide_blank(c) || delimiters.contains(c) || (c == ':' && !word.is_empty())
            };
            match self.take(|c| (is_quoted || !ends(c)).then_some(c)) {
                Some('\\') => word.push(self.take(Some).ok_or_else(|| {
                    let message = format!("there is no escaped character: \"{}\"", self.input);
                    SqlError::new(sqlstate::SYNTAX_ERROR, message)
                })?),
                Some('\'') if is_quoted && !self.eat("'") => break,
                Some(c) => word.push(c),
                None if is_quoted => return Err(self.syntax_error()),
                None => break,
            }
        }
        if word.is_empty() { Err(self.syntax_error()) } else { Ok(word) }
    }

    fn position(&mut self) -> Result<Position> {
        metering::step();
        let at = self.number().ok_or_else(|| self.syntax_error())?;
        if at == 0 {
            return Err(self.error("wrong position info"));
        }
        // D is the default weight, so another letter may follow it.
        let mut weight = 0;
        while weight == 0
            && let Some(next) = self.take(|c| weight_of(if c == '*' { 'A' } else { c }))
        {
            weight = next;
        }
        Ok(Position::new(at.into(), weight))
    }

    fn term(&mut self) -> Result<Term> {
        if self.eat(":") {
            return Err(self.syntax_error());
        }
        let mut term = Term { word: self.word("!&|()<")?.into(), ..Term::default() };
        if !self.eat(":") {
            return Ok(term);
        }
        loop {
            match self.take(weight_of) {
                Some(weight) => term.weights |= 1 << weight,
                None if self.eat("*") => term.is_prefix = true,
                None => return Ok(term),
            }
        }
    }

    fn operator(&mut self) -> Result<Operator> {
        if self.eat("&") {
            return Ok(Operator::And);
        }
        if self.eat("|") {
            return Ok(Operator::Or);
        }
        let distance =
            if self.eat("<-") { Some(1) } else { self.eat("<").then(|| self.number()).flatten() };
        let operator = distance.map(|distance| Operator::phrase(distance.into())).transpose()?;
        operator
            .filter(|_| self.eat(">") && !self.rest.is_empty())
            .ok_or_else(|| self.syntax_error())
    }

    fn syntax_error(&self) -> SqlError {
        self.error("syntax error")
    }

    fn error(&self, problem: &str) -> SqlError {
        SqlError::new(
            sqlstate::SYNTAX_ERROR,
            format!("{problem} in {}: \"{}\"", self.type_name, self.input),
        )
    }
}
