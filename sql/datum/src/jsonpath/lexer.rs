//! The tokens of a path. Strings and their escapes follow JavaScript.

use crate::{Numeric, Result};
use sql_error::{SqlError, sqlstate};

#[derive(Debug, PartialEq)]
pub(super) enum Token {
    /// A keyword or an unquoted key.
    Word(String),
    String(String),
    Variable(String),
    Number(Numeric),
    Symbol(&'static str),
    End,
}

/// An exponent lets a few bytes of text stand for a number of many digits.
const DIGITS_MAX: i64 = 1 << 20;

/// A symbol comes before those that are its prefix.
const SYMBOLS: [&str; 32] = [
    "&&", "||", "**", "<=", ">=", "==", "<>", "!=", "?", "%", "$", ".", "[", "]", "{", "}", "(",
    ")", "|", "&", "!", "=", "<", ">", "@", "#", ",", "*", ":", "-", "+", "/",
];

fn is_blank(c: char) -> bool {
    c.is_ascii_whitespace()
}

fn is_word_part(c: char) -> bool {
    !is_blank(c) && !"?%$.[]{}()|&!=<>@#,*:-+/\\\"".contains(c)
}

pub(super) struct Lexer<'a> {
    rest: &'a str,
    /// The input from the start of the latest token.
    token_start: &'a str,
    /// Digits before the point in all numbers so far.
    digits: i64,
}

impl<'a> Lexer<'a> {
    pub fn new(input: &'a str) -> Self {
        Self { rest: input, token_start: input, digits: 0 }
    }

    /// The latest token as it was written.
    pub fn token_text(&self) -> &'a str {
        &self.token_start[..self.token_start.len() - self.rest.len()]
    }

    /// A syntax error at the latest token.
    pub fn error(&self, what: &str) -> SqlError {
        let message = match self.token_text() {
            "" => format!("{what} at end of jsonpath input"),
            token => format!("{what} at or near \"{token}\" of jsonpath input"),
        };
        SqlError::new(sqlstate::SYNTAX_ERROR, message)
    }

    pub fn next_token(&mut self) -> Result<Token> {
        metering::step();
        self.skip_blanks_and_comments()?;
        let mut chars = self.rest.chars();
        Ok(match (chars.next(), chars.next()) {
            (None, _) => Token::End,
            (Some('"'), _) => Token::String(self.quoted()?),
            (Some('$'), Some(next)) if next == '"' || is_word_part(next) => {
                self.accept("$");
                Token::Variable(match next {
                    '"' => self.quoted()?,
                    _ => self.take_while(is_word_part).to_owned(),
                })
            }
            (Some('0'..='9'), _) | (Some('.'), Some('0'..='9')) => self.number()?,
            (Some(c), _) if c == '\\' || is_word_part(c) => Token::Word(self.text(is_word_part)?),
            _ => match SYMBOLS.into_iter().find(|symbol| self.accept(symbol)) {
                Some("<>") => Token::Symbol("!="),
                Some(symbol) => Token::Symbol(symbol),
                None => return Err(self.error("syntax error")),
            },
        })
    }

    fn skip_blanks_and_comments(&mut self) -> Result<()> {
        loop {
            self.take_while(is_blank);
            self.token_start = self.rest;
            if !self.accept("/*") {
                return Ok(());
            }
            match self.rest.split_once("*/") {
                Some((_, rest)) => self.rest = rest,
                None => return Err(self.error_at_end("unexpected end of comment")),
            }
        }
    }

    fn error_at_end(&mut self, what: &str) -> SqlError {
        (self.token_start, self.rest) = ("", "");
        self.error(what)
    }

    fn accept(&mut self, prefix: &str) -> bool {
        self.rest.strip_prefix(prefix).map(|rest| self.rest = rest).is_some()
    }

    fn take_while(&mut self, belongs: impl Fn(char) -> bool) -> &'a str {
        let end = self.rest.find(|c| !belongs(c)).unwrap_or(self.rest.len());
        let (taken, rest) = self.rest.split_at(end);
        self.rest = rest;
        taken
    }

    fn next_char(&mut self) -> Option<char> {
        let c = self.rest.chars().next()?;
        self.rest = &self.rest[c.len_utf8()..];
        Some(c)
    }

    /// Digits, with single underscores between them. False if there is none.
    fn take_digits(&mut self, radix: u32) -> bool {
        let is_digit = |c: char| c.is_digit(radix);
        if self.take_while(is_digit).is_empty() {
            return false;
        }
        while self.rest.strip_prefix('_').is_some_and(|rest| rest.starts_with(is_digit)) {
            self.next_char();
            self.take_while(is_digit);
        }
        true
    }

    fn number(&mut self) -> Result<Token> {
        let prefixes = [("0x", 16), ("0X", 16), ("0o", 8), ("0O", 8), ("0b", 2), ("0B", 2)];
        let prefix = prefixes.into_iter().find(|(prefix, _)| self.accept(prefix));
        if let Some((_, radix)) = prefix {
            if !self.take_digits(radix) {
                return Err(self.error("trailing junk after numeric literal"));
            }
        } else {
            _ = self.accept("0") || self.take_digits(10);
            _ = self.accept(".") && self.take_digits(10);
            if let [b'e' | b'E', b'0'..=b'9' | b'+' | b'-', ..] = self.rest.as_bytes() {
                self.next_char();
                _ = self.accept("+") || self.accept("-");
                if !self.take_digits(10) {
                    return Err(self.error("invalid numeric literal"));
                }
            }
        }
        if self.rest.starts_with(is_word_part) {
            self.next_char();
            return Err(self.error("trailing junk after numeric literal"));
        }
        let digits = self.token_text().replace('_', "");
        let number = match prefix {
            Some((_, radix)) => Numeric::from_radix(&digits[2..], radix)
                .ok_or_else(|| SqlError::value_out_of_range("numeric", self.token_text()))?,
            None => digits.parse()?,
        };
        self.digits += number.digits_before_point().max(0);
        if self.digits > DIGITS_MAX {
            let message = format!("the numbers in a jsonpath have more than {DIGITS_MAX} digits");
            return Err(SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, message));
        }
        Ok(Token::Number(number))
    }

    fn quoted(&mut self) -> Result<String> {
        self.accept("\"");
        let text = self.text(|c| c != '"')?;
        if self.accept("\"") {
            Ok(text)
        } else {
            Err(self.error_at_end("unexpected end of quoted string"))
        }
    }

    /// Escapes and the characters that `belong`.
    fn text(&mut self, belongs: fn(char) -> bool) -> Result<String> {
        let mut text = String::new();
        loop {
            text.push_str(self.take_while(|c| c != '\\' && belongs(c)));
            if !self.accept("\\") {
                return Ok(text);
            }
            text.push(self.escape()?);
        }
    }

    /// The character that the text after a backslash stands for.
    fn escape(&mut self) -> Result<char> {
        let code = match self.next_char() {
            None => return Err(self.error("unexpected end after backslash")),
            Some('b') => 0x08,
            Some('f') => 0x0c,
            Some('n') => 0x0a,
            Some('r') => 0x0d,
            Some('t') => 0x09,
            Some('v') => 0x0b,
            Some('x') => self.hex(2).ok_or_else(|| self.error("invalid hex character sequence"))?,
            Some('u') => self.code_point()?,
            Some(other) => other.into(),
        };
        match char::from_u32(code) {
            Some('\0') => {
                let message = "unsupported Unicode escape sequence";
                Err(SqlError::new(sqlstate::UNTRANSLATABLE_CHARACTER, message)
                    .with_detail("\\u0000 cannot be converted to text."))
            }
            Some(c) => Ok(c),
            None => Err(SqlError::new(sqlstate::SYNTAX_ERROR, "invalid Unicode code point")),
        }
    }

    /// One `\u` escape, or two that form a surrogate pair.
    fn code_point(&mut self) -> Result<u32> {
        let invalid = |detail: &str| {
            let message = "invalid input syntax for type jsonpath";
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
        };
        let unpaired = || invalid("Unicode low surrogate must follow a high surrogate.");
        match self.code_unit()? {
            high @ 0xd800..0xdc00 if self.accept("\\u") => match self.code_unit()? {
                low @ 0xdc00..0xe000 => Ok(0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00)),
                0xd800..0xdc00 => {
                    Err(invalid("Unicode high surrogate must not follow a high surrogate."))
                }
                _ => Err(unpaired()),
            },
            0xd800..0xe000 => Err(unpaired()),
            code => Ok(code),
        }
    }

    /// Four hexadecimal digits, or up to six in braces.
    fn code_unit(&mut self) -> Result<u32> {
        let code = if self.accept("{") {
            let digits = self.rest.bytes().take(6).take_while(u8::is_ascii_hexdigit).count();
            self.hex(digits).filter(|_| self.accept("}"))
        } else {
            self.hex(4)
        };
        code.ok_or_else(|| self.error("invalid unicode sequence"))
    }

    fn hex(&mut self, length: usize) -> Option<u32> {
        let (digits, rest) = self.rest.split_at_checked(length)?;
        let code = u32::from_str_radix(digits, 16).ok().filter(|_| !digits.starts_with('+'))?;
        self.rest = rest;
        Some(code)
    }
}
