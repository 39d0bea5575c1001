//! Reading tokens: keywords, names, and syntax errors at the current position.

use super::Parser;
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::Tok;

/// Words that cannot name a variable unless they are quoted.
const RESERVED: [&str; 24] = [
    "all", "begin", "by", "case", "declare", "else", "end", "execute", "for", "foreach", "from",
    "if", "in", "into", "loop", "not", "null", "or", "strict", "then", "to", "using", "when",
    "while",
];

impl<'a> Parser<'a> {
    pub(super) fn peek(&self) -> &'a Tok {
        self.peek_at(0)
    }

    pub(super) fn peek_at(&self, ahead: usize) -> &'a Tok {
        &self.tokens[(self.at + ahead).min(self.tokens.len() - 1)].tok
    }

    pub(super) fn advance(&mut self) {
        self.at = (self.at + 1).min(self.tokens.len() - 1);
    }

    /// The line of the current token, from one.
    pub(super) fn line(&self) -> u32 {
        let start = self.tokens[self.at].start;
        self.line_ends.partition_point(|end| *end < start) as u32 + 1
    }

    /// The source from the token with index `first` up to the current one.
    pub(super) fn text_since(&self, first: usize) -> &'a str {
        if first == self.at {
            return "";
        }
        &self.source[self.tokens[first].start..self.tokens[self.at - 1].end]
    }

    /// The current keyword or symbol; empty for any other token.
    pub(super) fn word(&self) -> &'a str {
        spelling(self.peek())
    }

    pub(super) fn accept(&mut self, word: &str) -> bool {
        let is_there = self.word() == word;
        if is_there {
            self.advance();
        }
        is_there
    }

    pub(super) fn expect(&mut self, word: &str) -> SqlResult<()> {
        if self.accept(word) { Ok(()) } else { Err(self.unexpected()) }
    }

    pub(super) fn expect_assignment(&mut self) -> SqlResult<()> {
        if self.accept(":=") { Ok(()) } else { self.expect("=") }
    }

    /// Takes the current keyword if `choices` has it.
    pub(super) fn accept_from<T: Copy>(
        &mut self,
        choices: &[(&'static str, T)],
    ) -> Option<(&'static str, T)> {
        choices.iter().copied().find(|(word, _)| self.accept(word))
    }

    pub(super) fn accept_name(&mut self) -> Option<String> {
        let name = match self.peek() {
            Tok::Word(word) if !RESERVED.contains(&word.as_str()) => word.clone(),
            Tok::Quoted(name) => name.clone(),
            Tok::Param(number) => format!("${number}"),
            _ => return None,
        };
        self.advance();
        Some(name)
    }

    pub(super) fn name(&mut self) -> SqlResult<String> {
        self.accept_name().ok_or_else(|| self.unexpected())
    }

    /// Takes `a.b.c`. The result is empty if no name is next.
    pub(super) fn dotted_name(&mut self) -> Vec<String> {
        let mut parts = Vec::from_iter(self.accept_name());
        while !parts.is_empty()
            && let (Tok::Dot, Tok::Word(part) | Tok::Quoted(part)) = (self.peek(), self.peek_at(1))
        {
            parts.push(part.clone());
            self.at += 2;
        }
        parts
    }

    pub(super) fn separated<T>(
        &mut self,
        separator: &str,
        mut item: impl FnMut(&mut Self) -> SqlResult<T>,
    ) -> SqlResult<Vec<T>> {
        let mut items = vec![item(self)?];
        while self.accept(separator) {
            items.push(item(self)?);
        }
        Ok(items)
    }

    pub(super) fn unexpected(&self) -> SqlError {
        self.error_here("syntax error")
    }

    pub(super) fn error_here(&self, problem: &str) -> SqlError {
        let token = &self.tokens[self.at];
        syntax(match token.tok {
            Tok::End => format!("{problem} at end of input"),
            _ => format!("{problem} at or near \"{}\"", &self.source[token.start..token.end]),
        })
        .with_position(Some(self.source[..token.start].chars().count() as u32 + 1))
    }
}

pub(super) fn syntax(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::SYNTAX_ERROR, message)
}

/// A keyword or symbol as it is written; empty for any other token.
pub(super) fn spelling(token: &Tok) -> &str {
    match token {
        Tok::Word(word) | Tok::Op(word) => word,
        Tok::LParen => "(",
        Tok::RParen => ")",
        Tok::LBracket => "[",
        Tok::RBracket => "]",
        Tok::Comma => ",",
        Tok::Semicolon => ";",
        Tok::Colon => ":",
        Tok::Dot => ".",
        Tok::DotDot => "..",
        Tok::Assign => ":=",
        _ => "",
    }
}
