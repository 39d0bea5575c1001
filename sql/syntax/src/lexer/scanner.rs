//! Finds the boundaries of tokens with sqlparser's tokenizer.
//!
//! The tokenizer reads in *runs*. A run ends after [`RUN_TOKENS_MAX`] tokens, which bounds memory, or at
//! a token that PostgreSQL would end elsewhere. The next run starts at PostgreSQL's boundary:
//!
//! ```text
//! a |/* c */ b     run 1: `a`, `|/` corrected to `|`     run 2: the comment, `b`
//! ```
//!
//! Operators come out in pieces and strings in parts. `lexer.rs` joins them and decodes escapes.

use super::numbers::number_length;
use crate::error::{Interrupt, Result};
use sqlparser::dialect::{Dialect, PostgreSqlDialect};
use sqlparser::tokenizer::{Location, Token, TokenWithSpan, Tokenizer, Whitespace};
use std::any::TypeId;
use std::cell::Cell;
use std::collections::VecDeque;
use std::panic::{self, AssertUnwindSafe};

/// The tokenizer buffers every token of a run, including one for each blank.
const RUN_TOKENS_MAX: usize = 4096;

/// A piece of the text other than blanks and comments, with its byte offsets.
pub(super) struct Lexeme {
    pub kind: Kind,
    pub start: usize,
    pub end: usize,
}

pub(super) enum Kind {
    /// As written. The prefix of a string, such as the `E` of `E'a'`, is a word of its own.
    Word(String),
    QuotedIdentifier(String),
    /// `'it''s'`. After `E`, the value is meaningless and the source text must be decoded.
    String(String),
    /// A string on a later line that continues the previous one.
    Continuation(String),
    DollarString(String),
    Number,
    Parameter,
    /// One or more operator characters.
    OperatorPiece,
    /// Punctuation, or a character that starts no token.
    Symbol,
    /// Quotes or a comment that reach the end of the text.
    Unterminated,
    /// A `Continuation` that reaches the end of the text.
    UnterminatedContinuation,
    End,
}

pub(super) struct Scanner<'a> {
    sql: &'a str,
    interrupt: Interrupt<'a>,
    /// The byte offset of the first text that is not scanned yet.
    at: usize,
    scanned: VecDeque<Lexeme>,
    gap: Gap,
    /// Whether the latest lexeme is the prefix `E` or a part of its string.
    in_escape_string: bool,
}

/// What lies between the latest string and the scanner's position.
#[derive(Clone, Copy, PartialEq)]
enum Gap {
    Blanks,
    /// Blanks and `--` comments with a line end: a quote here continues the string.
    LineEnd,
    Other,
}

/// The payload that unwinds out of the tokenizer.
struct EndOfRun;

impl<'a> Scanner<'a> {
    pub(super) fn new(sql: &'a str, interrupt: Interrupt<'a>) -> Self {
        let scanned = VecDeque::with_capacity((sql.len() / 4 + 2).min(RUN_TOKENS_MAX));
        Self { sql, interrupt, at: 0, scanned, gap: Gap::Other, in_escape_string: false }
    }

    pub(super) fn next(&mut self) -> Result<Lexeme> {
        // Functions such as `to_regtype` parse their argument.
        metering::step();
        self.peek()?;
        Ok(self.scanned.pop_front().expect("peek has scanned a lexeme"))
    }

    pub(super) fn peek(&mut self) -> Result<&Lexeme> {
        while self.scanned.is_empty() {
            if self.at == self.sql.len() {
                self.push(Kind::End, 0);
            } else if let Some((kind, length)) = irregular_dollar(self.rest()) {
                self.push(kind, length);
            } else {
                if self.at > 0 {
                    (self.interrupt)()?;
                }
                self.run();
            }
        }
        Ok(&self.scanned[0])
    }

    fn rest(&self) -> &'a str {
        &self.sql[self.at..]
    }

    fn run(&mut self) {
        let text = self.rest();
        let dialect = Postgres { backslash_escapes: Cell::new(self.expects_escapes()) };
        let mut buffer = Vec::with_capacity((text.len() / 2 + 2).min(RUN_TOKENS_MAX + 1));
        buffer.push(placeholder());
        let mut count = 0;
        let on_token = |TokenWithSpan { token, span }| {
            let length = byte_length(self.rest(), span.start, span.end);
            let boundary = self.at + length;
            self.accept(token, length);
            count += 1;
            if self.at != boundary
                || count == RUN_TOKENS_MAX
                || irregular_dollar(self.rest()).is_some()
            {
                // The callback has no other way to stop the tokenizer. This skips the panic hook.
                panic::resume_unwind(Box::new(EndOfRun));
            }
            dialect.backslash_escapes.set(self.expects_escapes());
            placeholder()
        };
        let outcome = panic::catch_unwind(AssertUnwindSafe(|| {
            Tokenizer::new(&dialect, text)
                .tokenize_with_location_into_buf_with_mapper(&mut buffer, on_token)
        }));
        match outcome {
            Ok(Ok(())) => {}
            Ok(Err(_)) => self.accept_unterminated(),
            Err(payload) if payload.is::<EndOfRun>() => {}
            Err(payload) => panic::resume_unwind(payload),
        }
    }

    /// Takes the tokenizer's next token, or as much text as PostgreSQL would take in its place.
    fn accept(&mut self, token: Token, length: usize) {
        let rest = self.rest();
        let (text, after) = rest.split_at(length);
        match token {
            Token::Whitespace(Whitespace::MultiLineComment(_)) => {
                self.gap = Gap::Other;
                self.in_escape_string = false;
                self.at += length;
            }
            Token::Whitespace(_) => {
                if self.gap == Gap::Blanks && text.ends_with(['\n', '\r']) {
                    self.gap = Gap::LineEnd;
                }
                self.at += length;
            }
            Token::Word(word) if word.quote_style.is_some() => {
                self.push(Kind::QuotedIdentifier(word.value), length);
            }
            Token::Word(word) => self.push(Kind::Word(word.value), length),
            Token::SingleQuotedString(value) if self.gap == Gap::LineEnd => {
                self.push(Kind::Continuation(value), length);
            }
            Token::SingleQuotedString(value) => self.push(Kind::String(value), length),
            Token::DollarQuotedString(string) => {
                self.push(Kind::DollarString(string.value), length)
            }
            Token::HexStringLiteral(_) if text.starts_with('0') => {
                self.push(Kind::Number, number_length(rest));
            }
            // PostgreSQL has no backslash escapes in `X'..'` and no `B".."`.
            Token::HexStringLiteral(_) if text.contains('\\') => self.push_letter(),
            Token::DoubleQuotedByteStringLiteral(_) => self.push_letter(),
            Token::HexStringLiteral(value)
            | Token::SingleQuotedByteStringLiteral(value)
            | Token::NationalStringLiteral(value) => {
                self.push_letter();
                self.push(Kind::String(value), length - 1);
            }
            Token::Number(..) => self.push(Kind::Number, number_length(rest)),
            Token::Period if after.starts_with('.') => self.push(Kind::Symbol, 2),
            Token::Placeholder(_) => match text.as_bytes() {
                [b'$', b'0'..=b'9', ..] => self.push(Kind::Parameter, length),
                [b'$', ..] => self.push(Kind::Symbol, 1),
                _ => self.push(Kind::OperatorPiece, 1), // the `?` of `?1`
            },
            _ if is_operator(text.as_bytes()[0]) => {
                // In `|/*` and `#--`, the piece's last character starts a comment.
                let comment = matches!(rest.get(length - 1..=length), Some("/*" | "--"));
                self.push(Kind::OperatorPiece, length - usize::from(comment));
            }
            _ => self.push(Kind::Symbol, length),
        }
    }

    /// The tokenizer failed at the current position. In this dialect, only open quotes and comments fail.
    fn accept_unterminated(&mut self) {
        let rest = self.rest();
        if rest.starts_with(|c: char| c.is_ascii_alphabetic()) {
            self.push_letter();
        } else if rest.starts_with('\'') && self.gap == Gap::LineEnd {
            self.push(Kind::UnterminatedContinuation, rest.len());
        } else {
            self.push(Kind::Unterminated, rest.len());
        }
    }

    /// Takes the letter before a quote as a word.
    fn push_letter(&mut self) {
        self.push(Kind::Word(self.rest()[..1].to_owned()), 1);
    }

    fn push(&mut self, kind: Kind, length: usize) {
        let start = self.at;
        self.at += length;
        if matches!(kind, Kind::String(_) | Kind::Continuation(_)) {
            self.in_escape_string &= self.gap != Gap::Blanks;
            self.gap = Gap::Blanks;
        } else {
            self.gap = Gap::Other;
            self.in_escape_string =
                length == 1 && matches!(self.sql.as_bytes()[start..], [b'e' | b'E', b'\'', ..]);
        }
        self.scanned.push_back(Lexeme { kind, start, end: self.at });
    }

    /// Whether an `E` string or its continuation starts at the current position.
    fn expects_escapes(&self) -> bool {
        self.in_escape_string && self.gap != Gap::Blanks && self.rest().starts_with('\'')
    }
}

/// sqlparser's PostgreSQL dialect without the parts that disagree with PostgreSQL 15. Its `E'..'` and
/// `U&'..'` reject surrogate pairs, bytes above 127 and UESCAPE; its operators swallow signs and comments.
/// `numbers.rs` finds the ends of numbers.
#[derive(Debug)]
struct Postgres {
    /// Set before each token, so that `\'` does not end an `E` string.
    backslash_escapes: Cell<bool>,
}

impl Dialect for Postgres {
    fn dialect(&self) -> TypeId {
        PostgreSqlDialect {}.dialect()
    }

    fn is_identifier_start(&self, ch: char) -> bool {
        PostgreSqlDialect {}.is_identifier_start(ch)
    }

    fn is_identifier_part(&self, ch: char) -> bool {
        PostgreSqlDialect {}.is_identifier_part(ch)
    }

    fn is_delimited_identifier_start(&self, ch: char) -> bool {
        PostgreSqlDialect {}.is_delimited_identifier_start(ch)
    }

    fn supports_nested_comments(&self) -> bool {
        PostgreSqlDialect {}.supports_nested_comments()
    }

    fn supports_string_literal_backslash_escape(&self) -> bool {
        self.backslash_escapes.get()
    }
}

/// What the tokenizer's buffer gets in place of each token. It is a word because the tokenizer accepts
/// `._a` only after a word, and PostgreSQL accepts it anywhere.
fn placeholder() -> TokenWithSpan {
    TokenWithSpan::wrap(Token::make_word("", Some('"')))
}

/// The length in bytes of the token at the start of `text`. Columns count characters, and only LF ends a line.
fn byte_length(text: &str, start: Location, end: Location) -> usize {
    let mut rest = text;
    for _ in start.line..end.line {
        rest = rest.split_once('\n').map_or("", |(_, next_line)| next_line);
    }
    let columns = end.column - if start.line == end.line { start.column } else { 1 };
    let mut chars = rest.chars();
    if let Some(last) = (columns as usize).checked_sub(1) {
        chars.nth(last);
    }
    text.len() - chars.as_str().len()
}

/// The lexeme at the start of `text`, if it is one of the two kinds that the tokenizer must not see: a
/// parameter before a word character (it reads `$1$` as a tag), or a tag with a non-ASCII symbol (`$€$`).
fn irregular_dollar(text: &str) -> Option<(Kind, usize)> {
    let name = text.strip_prefix('$')?;
    let digits = name.bytes().take_while(u8::is_ascii_digit).count();
    if digits > 0 {
        let next = *name.as_bytes().get(digits)?;
        return continues_word(next).then_some((Kind::Parameter, 1 + digits));
    }
    let name = &name[..name.bytes().take_while(|b| continues_word(*b) && *b != b'$').count()];
    if name.chars().all(|c| c.is_alphanumeric() || c == '_') {
        return None;
    }
    let Some(tag) = text.get(..name.len() + 2).filter(|tag| tag.ends_with('$')) else {
        return Some((Kind::Symbol, 1));
    };
    Some(match text[tag.len()..].split_once(tag) {
        Some((body, _)) => (Kind::DollarString(body.to_owned()), body.len() + 2 * tag.len()),
        None => (Kind::Unterminated, text.len()),
    })
}

pub(super) fn starts_word(byte: u8) -> bool {
    byte.is_ascii_alphabetic() || byte == b'_' || byte >= 0x80
}

pub(super) fn continues_word(byte: u8) -> bool {
    starts_word(byte) || byte.is_ascii_digit() || byte == b'$'
}

fn is_operator(byte: u8) -> bool {
    b"~!@#^&|`?+-*/%<>=".contains(&byte)
}
