//! Text into tokens, by the rules of PostgreSQL's manual, 4.1.
//!
//! `select E'a\n' || $1::text -- why` becomes `select`, string, operator `||`, parameter 1, `::`,
//! `text`. Unquoted words are folded to lower case here; whether a word is a keyword is the
//! parser's business.

use crate::error::{PlanError, Result};

#[derive(Clone, Debug, PartialEq)]
pub enum Tok {
    /// An unquoted word, folded.
    Word(String),
    /// A "quoted" identifier.
    Quoted(String),
    Str(String),
    /// B'101'
    Bits,
    /// X'1F'
    HexBits,
    /// Digits only.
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
    let mut lexer = Lexer { sql, bytes: sql.as_bytes(), at: 0, signs_end: 0 };
    let mut tokens = Vec::with_capacity((sql.len() / 4 + 2).min(1 << 16));
    loop {
        lexer.skip_blanks()?;
        let start = lexer.at;
        let tok = lexer.token()?;
        let done = tok == Tok::End;
        tokens.push(Token { tok, start, end: lexer.at });
        if done {
            return Ok(tokens);
        }
        crate::limits::check_tokens(tokens.len())?;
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
    bytes: &'a [u8],
    at: usize,
    /// Up to here each `+` and `-` is known to be a token, so that a long run is scanned once.
    signs_end: usize,
}

fn starts_word(b: u8) -> bool {
    b.is_ascii_alphabetic() || b == b'_' || b >= 0x80
}

fn continues_word(b: u8) -> bool {
    starts_word(b) || b.is_ascii_digit() || b == b'$'
}

fn is_operator(b: u8) -> bool {
    b"~!@#^&|`?+-*/%<>=".contains(&b)
}

impl Lexer<'_> {
    fn peek(&self, ahead: usize) -> u8 {
        self.bytes.get(self.at + ahead).copied().unwrap_or(0)
    }

    fn error(&self, message: &str, start: usize, end: usize) -> PlanError {
        let near = self.sql.get(start..end).unwrap_or("");
        PlanError::syntax(format!("{message} at or near \"{near}\""))
            .at(char_position(self.sql, start))
    }

    fn skip_blanks(&mut self) -> Result<()> {
        loop {
            match self.peek(0) {
                b' ' | b'\t' | b'\n' | b'\r' | 0x0b | 0x0c => self.at += 1,
                b'-' if self.peek(1) == b'-' => self.at = self.end_of_line(self.at),
                b'/' if self.peek(1) == b'*' => self.skip_comment()?,
                _ => return Ok(()),
            }
        }
    }

    /// Where a `--` comment ends: at LF or at CR, whichever comes first.
    fn end_of_line(&self, from: usize) -> usize {
        let rest = &self.bytes[from..];
        from + rest.iter().position(|b| matches!(b, b'\n' | b'\r')).unwrap_or(rest.len())
    }

    fn skip_comment(&mut self) -> Result<()> {
        let start = self.at;
        let mut depth = 0;
        while self.at < self.bytes.len() {
            if self.peek(0) == b'/' && self.peek(1) == b'*' {
                depth += 1;
                self.at += 2;
            } else if self.peek(0) == b'*' && self.peek(1) == b'/' {
                depth -= 1;
                self.at += 2;
                if depth == 0 {
                    return Ok(());
                }
            } else {
                self.at += 1;
            }
        }
        Err(self.error("unterminated /* comment", start, self.sql.len()))
    }

    fn token(&mut self) -> Result<Tok> {
        if self.at >= self.bytes.len() {
            return Ok(Tok::End);
        }
        let b = self.peek(0);
        let punctuation = match b {
            b'(' => Some(Tok::LParen),
            b')' => Some(Tok::RParen),
            b'[' => Some(Tok::LBracket),
            b']' => Some(Tok::RBracket),
            b',' => Some(Tok::Comma),
            b';' => Some(Tok::Semicolon),
            _ => None,
        };
        if let Some(tok) = punctuation {
            self.at += 1;
            return Ok(tok);
        }
        match b {
            b'\'' => self.string(),
            b'"' => self.quoted_identifier().map(|name| Tok::Quoted(truncate_identifier(name))),
            b'$' => self.dollar(),
            b'.' if self.peek(1).is_ascii_digit() => self.number(),
            b'.' if self.peek(1) == b'.' => self.punctuation(2, Tok::DotDot),
            b'.' => self.punctuation(1, Tok::Dot),
            b':' if self.peek(1) == b':' => self.punctuation(2, Tok::Typecast),
            b':' if self.peek(1) == b'=' => self.punctuation(2, Tok::Assign),
            b':' => self.punctuation(1, Tok::Colon),
            b'0'..=b'9' => self.number(),
            b if is_operator(b) => Ok(self.operator()),
            b if starts_word(b) => self.word(),
            _ => {
                let end = self.at + self.sql[self.at..].chars().next().map_or(1, char::len_utf8);
                Err(self.error("syntax error", self.at, end))
            }
        }
    }

    fn punctuation(&mut self, bytes: usize, tok: Tok) -> Result<Tok> {
        self.at += bytes;
        Ok(tok)
    }

    fn word(&mut self) -> Result<Tok> {
        let quote_at = |lexer: &Self, n: usize| lexer.peek(n) == b'\'';
        match self.peek(0) {
            b'e' | b'E' if quote_at(self, 1) => {
                self.at += 1;
                return self.escape_string();
            }
            b'b' | b'B' if quote_at(self, 1) => {
                self.at += 1;
                self.plain_string()?;
                return Ok(Tok::Bits);
            }
            b'x' | b'X' if quote_at(self, 1) => {
                self.at += 1;
                self.plain_string()?;
                return Ok(Tok::HexBits);
            }
            b'n' | b'N' if quote_at(self, 1) => {
                self.at += 1;
                return self.string();
            }
            b'u' | b'U' if self.peek(1) == b'&' && quote_at(self, 2) => {
                self.at += 2;
                let start = self.at;
                let text = self.plain_string()?;
                return Ok(Tok::Str(self.unicode(&text, start)?));
            }
            b'u' | b'U' if self.peek(1) == b'&' && self.peek(2) == b'"' => {
                self.at += 2;
                let start = self.at;
                let name = self.quoted_identifier()?;
                return Ok(Tok::Quoted(truncate_identifier(self.unicode(&name, start)?)));
            }
            _ => {}
        }
        let start = self.at;
        while self.at < self.bytes.len() && continues_word(self.peek(0)) {
            self.at += 1;
        }
        Ok(Tok::Word(truncate_identifier(self.sql[start..self.at].to_ascii_lowercase())))
    }

    fn number(&mut self) -> Result<Tok> {
        let start = self.at;
        let mut decimal = false;
        while self.peek(0).is_ascii_digit() {
            self.at += 1;
        }
        // "1..10" is a range, not a decimal.
        if self.peek(0) == b'.' && self.peek(1) != b'.' {
            decimal = true;
            self.at += 1;
            while self.peek(0).is_ascii_digit() {
                self.at += 1;
            }
        }
        if matches!(self.peek(0), b'e' | b'E') {
            let sign = usize::from(matches!(self.peek(1), b'+' | b'-'));
            if self.peek(1 + sign).is_ascii_digit() {
                decimal = true;
                self.at += 1 + sign;
                while self.peek(0).is_ascii_digit() {
                    self.at += 1;
                }
            }
        }
        if starts_word(self.peek(0)) {
            while continues_word(self.peek(0)) {
                self.at += 1;
            }
            return Err(self.error("trailing junk after numeric literal", start, self.at));
        }
        let text = self.sql[start..self.at].to_string();
        Ok(if decimal { Tok::Decimal(text) } else { Tok::Int(text) })
    }

    fn operator(&mut self) -> Tok {
        let start = self.at;
        if start < self.signs_end {
            self.at += 1;
            return Tok::Op(self.sql[start..self.at].to_string());
        }
        let mut end = start;
        while end < self.bytes.len() && is_operator(self.bytes[end]) {
            let comment = matches!(&self.bytes[end..], [b'-', b'-', ..] | [b'/', b'*', ..]);
            if comment && end > start {
                break;
            }
            end += 1;
        }
        // A trailing + or - belongs to what follows, unless the operator has a character that no
        // SQL operator has.
        if !self.bytes[start..end].iter().any(|b| b"~!@#^&|`?%".contains(b)) {
            self.signs_end = end;
            while end > start + 1 && matches!(self.bytes[end - 1], b'+' | b'-') {
                end -= 1;
            }
        }
        self.at = end;
        match &self.sql[start..end] {
            "!=" => Tok::Op("<>".to_string()),
            op => Tok::Op(op.to_string()),
        }
    }

    /// `$1` or `$tag$...$tag$`.
    fn dollar(&mut self) -> Result<Tok> {
        let start = self.at;
        if self.peek(1).is_ascii_digit() {
            self.at += 1;
            while self.peek(0).is_ascii_digit() {
                self.at += 1;
            }
            let number = self.sql[start + 1..self.at].parse().unwrap_or(u32::MAX);
            if starts_word(self.peek(0)) {
                return Err(self.error("trailing junk after parameter", start, self.at + 1));
            }
            return Ok(Tok::Param(number));
        }
        let mut end = start + 1;
        while end < self.bytes.len() && continues_word(self.bytes[end]) && self.bytes[end] != b'$' {
            end += 1;
        }
        if self.bytes.get(end) != Some(&b'$') {
            return Err(self.error("syntax error", start, start + 1));
        }
        let tag = &self.sql[start..=end];
        let body = end + 1;
        match self.sql[body..].find(tag) {
            Some(length) => {
                self.at = body + length + tag.len();
                Ok(Tok::Str(self.sql[body..body + length].to_string()))
            }
            None => Err(self.error("unterminated dollar-quoted string", start, self.sql.len())),
        }
    }

    fn string(&mut self) -> Result<Tok> {
        self.plain_string().map(Tok::Str)
    }

    /// `'it''s'`, and its continuation in quotes on a later line.
    fn plain_string(&mut self) -> Result<String> {
        let start = self.at;
        let mut text = String::new();
        loop {
            self.at += 1;
            let from = self.at;
            while self.at < self.bytes.len() && self.peek(0) != b'\'' {
                self.at += 1;
            }
            if self.at >= self.bytes.len() {
                return Err(self.error("unterminated quoted string", start, self.sql.len()));
            }
            text.push_str(&self.sql[from..self.at]);
            if self.peek(1) == b'\'' {
                text.push('\'');
                self.at += 1;
                continue;
            }
            self.at += 1;
            if !self.continues_string() {
                return Ok(text);
            }
        }
    }

    /// Moves to the opening quote of a continuation. Blanks and `--` comments may come before it,
    /// and must include a line end.
    fn continues_string(&mut self) -> bool {
        let mut end = self.at;
        let mut newline = false;
        while let Some(b) = self.bytes.get(end) {
            match b {
                b'\n' | b'\r' => newline = true,
                b' ' | b'\t' | 0x0b | 0x0c => {}
                b'-' if self.bytes.get(end + 1) == Some(&b'-') => end = self.end_of_line(end) - 1,
                b'\'' if newline => {
                    self.at = end;
                    return true;
                }
                _ => return false,
            }
            end += 1;
        }
        false
    }

    fn escape_string(&mut self) -> Result<Tok> {
        let start = self.at;
        let mut text: Vec<u8> = Vec::new();
        self.at += 1;
        loop {
            if self.at >= self.bytes.len() {
                return Err(self.error("unterminated quoted string", start, self.sql.len()));
            }
            match self.peek(0) {
                b'\'' if self.peek(1) == b'\'' => {
                    text.push(b'\'');
                    self.at += 2;
                }
                b'\'' => {
                    self.at += 1;
                    if !self.continues_string() {
                        break;
                    }
                    self.at += 1;
                }
                b'\\' => self.escape(&mut text, start)?,
                b => {
                    text.push(b);
                    self.at += 1;
                }
            }
        }
        match datum::binary::text_of(&text) {
            Ok(text) => Ok(Tok::Str(text.to_owned())),
            Err(error) => Err(PlanError::from(error).at(char_position(self.sql, start))),
        }
    }

    fn escape(&mut self, text: &mut Vec<u8>, start: usize) -> Result<()> {
        let code = self.peek(1);
        self.at += 2;
        let simple = match code {
            b'b' => Some(8),
            b'f' => Some(12),
            b'n' => Some(b'\n'),
            b'r' => Some(b'\r'),
            b't' => Some(b'\t'),
            b'v' => Some(11),
            _ => None,
        };
        if let Some(b) = simple {
            text.push(b);
            return Ok(());
        }
        match code {
            b'0'..=b'7' => {
                let mut value = u32::from(code - b'0');
                for _ in 0..2 {
                    if matches!(self.peek(0), b'0'..=b'7') {
                        value = value * 8 + u32::from(self.peek(0) - b'0');
                        self.at += 1;
                    }
                }
                text.push(value as u8);
            }
            b'x' if self.peek(0).is_ascii_hexdigit() => {
                let digits = 1 + usize::from(self.peek(1).is_ascii_hexdigit());
                text.push(self.hex(digits).unwrap_or(0) as u8);
            }
            b'u' | b'U' => {
                let mut value = self.hex(if code == b'u' { 4 } else { 8 });
                if let Some(high @ 0xd800..=0xdbff) = value
                    && let (b'\\', code @ (b'u' | b'U')) = (self.peek(0), self.peek(1))
                {
                    self.at += 2;
                    let low = self.hex(if code == b'u' { 4 } else { 8 });
                    value = low.and_then(|low| surrogate_pair(high, low));
                }
                let c = value.and_then(character).ok_or_else(|| {
                    self.error("invalid Unicode escape value", start, self.at.min(self.sql.len()))
                })?;
                text.extend_from_slice(c.encode_utf8(&mut [0; 4]).as_bytes());
            }
            0 if self.at > self.bytes.len() => {
                return Err(self.error("unterminated quoted string", start, self.sql.len()));
            }
            other => text.push(other),
        }
        Ok(())
    }

    fn hex(&mut self, digits: usize) -> Option<u32> {
        let (value, _) = hex_prefix(self.sql.get(self.at..)?, digits)?;
        self.at += digits;
        Some(value)
    }

    fn quoted_identifier(&mut self) -> Result<String> {
        let start = self.at;
        let mut name = String::new();
        self.at += 1;
        loop {
            let from = self.at;
            while self.at < self.bytes.len() && self.peek(0) != b'"' {
                self.at += 1;
            }
            if self.at >= self.bytes.len() {
                return Err(self.error("unterminated quoted identifier", start, self.sql.len()));
            }
            name.push_str(&self.sql[from..self.at]);
            self.at += 1;
            if self.peek(0) != b'"' {
                break;
            }
            name.push('"');
            self.at += 1;
        }
        if name.is_empty() {
            return Err(self.error("zero-length delimited identifier", start, self.at));
        }
        Ok(name)
    }

    /// Replaces `\0041` and `\+000041`; a UESCAPE clause may name another escape character.
    fn unicode(&mut self, text: &str, start: usize) -> Result<String> {
        let mut escape = '\\';
        let save = self.at;
        self.skip_blanks()?;
        let word = self.bytes.get(self.at..self.at + 7).unwrap_or_default();
        if word.eq_ignore_ascii_case(b"uescape") && !continues_word(self.peek(7)) {
            self.at += 7;
            escape = self.escape_character()?;
        } else {
            self.at = save;
        }
        unescape_unicode(text, escape)
            .ok_or_else(|| self.error("invalid Unicode escape", start, self.at))
    }

    /// The string after UESCAPE.
    fn escape_character(&mut self) -> Result<char> {
        self.skip_blanks()?;
        let start = self.at;
        if self.peek(0) != b'\'' {
            let message = "UESCAPE must be followed by a simple string literal";
            return Err(self.error(message, start, start + 1));
        }
        match *self.plain_string()?.as_bytes() {
            [b] if !b.is_ascii_hexdigit() && !b.is_ascii_whitespace() && !b"+'\"".contains(&b) => {
                Ok(char::from(b))
            }
            _ => Err(self.error("invalid Unicode escape character", start, self.at)),
        }
    }
}

fn unescape_unicode(mut text: &str, escape: char) -> Option<String> {
    fn code_point(text: &str) -> Option<(u32, &str)> {
        text.strip_prefix('+').map_or_else(|| hex_prefix(text, 4), |text| hex_prefix(text, 6))
    }
    let mut out = String::with_capacity(text.len());
    while let Some((plain, escaped)) = text.split_once(escape) {
        out.push_str(plain);
        let value;
        (value, text) = match escaped.strip_prefix(escape) {
            Some(rest) => (u32::from(escape), rest),
            None => match code_point(escaped)? {
                (high @ 0xd800..=0xdbff, rest) => {
                    let (low, rest) = code_point(rest.strip_prefix(escape)?)?;
                    (surrogate_pair(high, low)?, rest)
                }
                other => other,
            },
        };
        out.push(character(value)?);
    }
    Some(out + text)
}

/// The value of exactly `digits` hexadecimal digits, and what follows them.
fn hex_prefix(text: &str, digits: usize) -> Option<(u32, &str)> {
    let (hex, rest) = text.split_at_checked(digits)?;
    let value = hex.chars().try_fold(0, |value, c| Some(value << 4 | c.to_digit(16)?))?;
    Some((value, rest))
}

fn surrogate_pair(high: u32, low: u32) -> Option<u32> {
    (0xdc00..=0xdfff).contains(&low).then(|| 0x10000 + ((high - 0xd800) << 10) + (low - 0xdc00))
}

/// Text cannot hold U+0000.
fn character(value: u32) -> Option<char> {
    char::from_u32(value).filter(|c| *c != '\0')
}
