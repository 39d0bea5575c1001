//! Text into tokens, by the rules of PostgreSQL's manual, 4.1.
//!
//! `select E'a\n' || $1::text -- why` becomes `select`, string, operator `||`, parameter 1, `::`,
//! `text`. Unquoted words are folded to lower case here; whether a word is a keyword is the
//! parser's business.
//!
//! `scanner.rs` cuts the text into lexemes with sqlparser's tokenizer. This file applies the rules that
//! span several lexemes (operators, string prefixes and continuations) and words the errors.

mod escapes;
mod numbers;
mod scanner;
#[cfg(test)]
mod tests;

use crate::error::{Interrupt, Result};
use escapes::{unescape_backslashes, unescape_unicode};
use numbers::{RADIX_DIGITS_MAX, in_decimal};
use scanner::{Kind, Lexeme, Scanner, continues_word, starts_word};
use sql_error::SqlError;

#[derive(Clone, Debug, PartialEq)]
pub enum Tok {
    /// An unquoted word, folded.
    Word(String),
    /// A "quoted" identifier.
    Quoted(String),
    Str(String),
    /// `B'101'` or `X'1F'`, as the input of the type bit: `b101`, `x1F`.
    Bits(String),
    /// Decimal digits only, however the constant was written.
    Int(String),
    /// With a point or an exponent.
    Decimal(String),
    Param(u32),
    Op(String),
    LParen,
    RParen,
    LBracket,
    RBracket,
    Comma,
    Semicolon,
    Dot,
    DotDot,
    Colon,
    /// `::`
    Typecast,
    /// `:=`
    Assign,
    End,
}

#[derive(Clone, Debug)]
pub struct Token {
    pub tok: Tok,
    /// Byte offsets into the text.
    pub start: usize,
    pub end: usize,
}

/// NAMEDATALEN - 1.
const IDENTIFIER_BYTES_MAX: usize = 63;

/// All tokens of `sql`, ended by `Tok::End`. Positions of errors count characters from one.
pub fn tokenize(sql: &str) -> Result<Vec<Token>> {
    tokenize_interruptible(sql, &|| Ok(()))
}

/// As [`tokenize`], for text that may be long.
pub fn tokenize_interruptible(sql: &str, interrupt: Interrupt<'_>) -> Result<Vec<Token>> {
    let tokens = Vec::with_capacity((sql.len() / 4 + 2).min(1 << 16));
    let mut lexer = Lexer { sql, scanner: Scanner::new(sql, interrupt), end: 0, tokens };
    loop {
        let Lexeme { kind, start, end } = lexer.next()?;
        let tok = match kind {
            Kind::End => {
                lexer.tokens.push(Token { tok: Tok::End, start, end });
                return Ok(lexer.tokens);
            }
            Kind::OperatorPiece => {
                lexer.operators(start)?;
                continue;
            }
            Kind::Word(word) => lexer.word(word)?,
            Kind::QuotedIdentifier(name) => {
                Tok::Quoted(truncate_identifier(lexer.nonempty(name, start)?))
            }
            Kind::String(text) | Kind::Continuation(text) => {
                Tok::Str(lexer.continued(text, start)?)
            }
            Kind::DollarString(text) => Tok::Str(text),
            Kind::Number => lexer.number(start)?,
            Kind::Parameter => lexer.parameter(start)?,
            Kind::Symbol => lexer.punctuation(start)?,
            Kind::Unterminated | Kind::UnterminatedContinuation => {
                return Err(lexer.unterminated(start));
            }
        };
        lexer.push(tok, start, lexer.end)?;
    }
}

/// A byte offset as the protocol reports positions.
pub fn char_position(text: &str, byte: usize) -> u32 {
    let prefix = text.get(..byte).unwrap_or(text);
    prefix.chars().count() as u32 + 1
}

/// A hint for a syntax error at `word`, if it contains a character that editors do not show.
pub fn invisible_character(word: &str) -> Option<&'static str> {
    word.chars().find_map(|c| match c {
        '\u{feff}' => Some("The text has a byte order mark. Save it as UTF-8 without one."),
        '\u{a0}' => Some("The text has a no-break space (U+00A0). Use an ordinary space."),
        _ => None,
    })
}

/// Cuts an identifier to what PostgreSQL keeps of it.
pub fn truncate_identifier(mut name: String) -> String {
    if name.len() > IDENTIFIER_BYTES_MAX {
        let mut end = IDENTIFIER_BYTES_MAX;
        while !name.is_char_boundary(end) {
            end -= 1;
        }
        name.truncate(end);
    }
    name
}

struct Lexer<'a> {
    sql: &'a str,
    scanner: Scanner<'a>,
    /// Where the latest lexeme that was taken ends.
    end: usize,
    tokens: Vec<Token>,
}

impl Lexer<'_> {
    fn next(&mut self) -> Result<Lexeme> {
        let lexeme = self.scanner.next()?;
        self.end = lexeme.end;
        Ok(lexeme)
    }

    fn next_if(&mut self, wanted: impl FnOnce(&Lexeme) -> bool) -> Result<Option<Lexeme>> {
        if wanted(self.scanner.peek()?) { self.next().map(Some) } else { Ok(None) }
    }

    fn push(&mut self, tok: Tok, start: usize, end: usize) -> Result<()> {
        self.tokens.push(Token { tok, start, end });
        crate::limits::check_tokens(self.tokens.len())
    }

    /// The bytes after the latest lexeme.
    fn following(&self) -> &[u8] {
        &self.sql.as_bytes()[self.end..]
    }

    fn error(&self, message: &str, start: usize, end: usize) -> SqlError {
        let near = self.sql.get(start..end).unwrap_or("");
        SqlError::syntax(format!("{message} at or near \"{near}\""))
            .at(char_position(self.sql, start))
    }

    fn unterminated(&self, start: usize) -> SqlError {
        let message = match self.sql.as_bytes()[start] {
            b'\'' => "unterminated quoted string",
            b'"' => "unterminated quoted identifier",
            b'$' => "unterminated dollar-quoted string",
            _ => "unterminated /* comment",
        };
        self.error(message, start, self.sql.len())
    }

    fn punctuation(&self, start: usize) -> Result<Tok> {
        Ok(match &self.sql[start..self.end] {
            "(" => Tok::LParen,
            ")" => Tok::RParen,
            "[" => Tok::LBracket,
            "]" => Tok::RBracket,
            "," => Tok::Comma,
            ";" => Tok::Semicolon,
            "." => Tok::Dot,
            ".." => Tok::DotDot,
            ":" => Tok::Colon,
            "::" => Tok::Typecast,
            ":=" => Tok::Assign,
            _ => return Err(self.error("syntax error", start, self.end)),
        })
    }

    /// Joins adjacent pieces into one operator. Trailing signs are tokens of their own (`>=-1`), unless
    /// the operator has a character that no operator of standard SQL has (`@-`).
    fn operators(&mut self, start: usize) -> Result<()> {
        let mut end = self.end;
        while let Some(piece) =
            self.next_if(|next| matches!(next.kind, Kind::OperatorPiece) && next.start == end)?
        {
            end = piece.end;
        }
        let mut operator = &self.sql[start..end];
        if !operator.bytes().any(|b| b"~!@#^&|`?%".contains(&b)) {
            operator = &operator[..operator.trim_end_matches(['+', '-']).len().max(1)];
        }
        let signs = start + operator.len();
        self.push(Tok::Op(if operator == "!=" { "<>" } else { operator }.into()), start, signs)?;
        (signs..end).try_for_each(|at| self.push(Tok::Op(self.sql[at..=at].into()), at, at + 1))
    }

    fn number(&self, start: usize) -> Result<Tok> {
        if self.following().first().is_some_and(|b| starts_word(*b) || b.is_ascii_digit()) {
            let junk = self.following().iter().take_while(|b| continues_word(**b)).count();
            return Err(self.error("trailing junk after numeric literal", start, self.end + junk));
        }
        let text = in_decimal(&self.sql[start..self.end]).ok_or_else(|| {
            let message = format!("a non-decimal constant has more than {RADIX_DIGITS_MAX} digits");
            SqlError::new("54000", message).at(char_position(self.sql, start))
        })?;
        let is_integer = text.bytes().all(|b| b.is_ascii_digit());
        Ok(if is_integer { Tok::Int(text) } else { Tok::Decimal(text) })
    }

    fn parameter(&self, start: usize) -> Result<Tok> {
        if self.following().first().is_some_and(|b| starts_word(*b)) {
            return Err(self.error("trailing junk after parameter", start, self.end + 1));
        }
        Ok(Tok::Param(self.sql[start + 1..self.end].parse().unwrap_or(u32::MAX)))
    }

    /// A word, or the string or identifier that the word is a prefix of.
    fn word(&mut self, mut word: String) -> Result<Tok> {
        word.make_ascii_lowercase();
        match (word.as_bytes(), self.following()) {
            (b"e", [b'\'', ..]) => self.escape_string().map(Tok::Str),
            (b"b" | b"x", [b'\'', ..]) => self.quoted().map(|digits| Tok::Bits(word + &digits)),
            (b"n", [b'\'', ..]) => self.quoted().map(Tok::Str),
            (b"u", [b'&', b'\'', ..]) => self.unicode().map(Tok::Str),
            (b"u", [b'&', b'"', ..]) => self.unicode().map(truncate_identifier).map(Tok::Quoted),
            _ => Ok(Tok::Word(truncate_identifier(word))),
        }
    }

    /// Takes the string or quoted identifier that the caller has seen the opening quote of.
    fn quoted(&mut self) -> Result<String> {
        let Lexeme { kind, start, .. } = self.next()?;
        match kind {
            Kind::String(text) => self.continued(text, start),
            Kind::QuotedIdentifier(name) => self.nonempty(name, start),
            _ => Err(self.unterminated(start)),
        }
    }

    fn nonempty(&self, name: String, start: usize) -> Result<String> {
        if name.is_empty() {
            return Err(self.error("zero-length delimited identifier", start, self.end));
        }
        Ok(name)
    }

    fn continuation(&mut self) -> Result<Option<Lexeme>> {
        self.next_if(|next| {
            matches!(next.kind, Kind::Continuation(_) | Kind::UnterminatedContinuation)
        })
    }

    /// Appends the continuations of the string at `start` to its `text`.
    fn continued(&mut self, mut text: String, start: usize) -> Result<String> {
        while let Some(part) = self.continuation()? {
            let Kind::Continuation(more) = part.kind else { return Err(self.unterminated(start)) };
            text.push_str(&more);
        }
        Ok(text)
    }

    /// The string after `E`, with its continuations.
    fn escape_string(&mut self) -> Result<String> {
        let start = self.end;
        let mut bytes = Vec::new();
        let mut next = Some(self.next()?);
        while let Some(part) = next {
            let closed = matches!(part.kind, Kind::String(_) | Kind::Continuation(_));
            let inside = part.start + 1..part.end - usize::from(closed);
            unescape_backslashes(&self.sql[inside.clone()], &mut bytes).map_err(|at| {
                let end = inside.start + at;
                // Its digits are missing, so `unescape_backslashes` gave up right after the letter.
                match self.sql[..end].ends_with(['u', 'U']) {
                    true => SqlError::new("22025", "invalid Unicode escape")
                        .with_hint("Write \\u with four hexadecimal digits, or \\U with eight.")
                        .at(char_position(self.sql, start)),
                    false => self.error("invalid Unicode escape value", start, end),
                }
            })?;
            if !closed {
                return Err(self.unterminated(start));
            }
            next = self.continuation()?;
        }
        match datum::binary::text_of(&bytes) {
            Ok(text) => Ok(text.to_owned()),
            Err(error) => Err(error.at(char_position(self.sql, start))),
        }
    }

    /// The `&` after `U`, the string or identifier, and its UESCAPE clause if it has one.
    fn unicode(&mut self) -> Result<String> {
        let start = self.next()?.end;
        let text = self.quoted()?;
        self.refuse_open_comment()?;
        let clause = self.next_if(
            |next| matches!(&next.kind, Kind::Word(word) if word.eq_ignore_ascii_case("uescape")),
        )?;
        let escape = if clause.is_some() { self.escape_character()? } else { '\\' };
        unescape_unicode(&text, escape)
            .ok_or_else(|| self.error("invalid Unicode escape", start, self.end))
    }

    /// The string after UESCAPE.
    fn escape_character(&mut self) -> Result<char> {
        self.refuse_open_comment()?;
        let start = self.scanner.peek()?.start;
        if !self.sql[start..].starts_with('\'') {
            let message = "UESCAPE must be followed by a simple string literal";
            return Err(self.error(message, start, start + 1));
        }
        match *self.quoted()?.as_bytes() {
            [b] if !b.is_ascii_hexdigit() && !b.is_ascii_whitespace() && !b"+'\"".contains(&b) => {
                Ok(char::from(b))
            }
            _ => Err(self.error("invalid Unicode escape character", start, self.end)),
        }
    }

    /// A comment without an end may hide a UESCAPE clause, so it is reported before errors in escapes.
    fn refuse_open_comment(&mut self) -> Result<()> {
        let start = self.scanner.peek()?.start;
        if self.sql[start..].starts_with("/*") { Err(self.unterminated(start)) } else { Ok(()) }
    }
}
