//! Splits text into the tokens that PostgreSQL's default parser finds.
//!
//! At each offset the rules are tried in a fixed order, and the first that matches wins. A rule takes a byte offset
//! and returns where its match ends. A URL or a hyphenated word is followed by its parts: `up-to` yields `up-to`,
//! `up`, `-` and `to`. <https://www.postgresql.org/docs/15/textsearch-parsers.html>

use super::TokenKind as Kind;
use expr::ctype::{is_alphanumeric, is_letter};
use expr::work::STEP;
use expr::{EvalContext, Result};
use std::cell::Cell;
use unicode_normalization::char::is_combining_mark;

/// A token's kind and the offset of its end.
type Match = (Kind, usize);

/// How far a chain like `a@b.cc@d.ee` is followed to decide which part of it is an address.
const ADDRESSES_MAX: usize = 8;

pub(super) fn tokenize<'a>(
    text: &'a str,
    ctx: &EvalContext<'_>,
    mut emit: impl FnMut(Kind, &'a str) -> Result<()>,
) -> Result<()> {
    let mut rules = Rules { text, is_in_script: false, scanned: Cell::new(0) };
    let mut at = 0;
    while at < text.len() {
        metering::step();
        let (kind, end) = rules.token(at);
        let token = &text[at..end];
        ctx.charge(STEP + rules.scanned.take())?;
        emit(kind, token)?;
        at = end;
        if kind == Kind::Url {
            let (host, path) = token.split_at(token.find('/').unwrap_or(0));
            emit(Kind::Host, host)?;
            emit(Kind::UrlPath, path)?;
        } else if kind.is_compound() {
            for (index, part) in token.split('-').enumerate() {
                ctx.charge(STEP)?;
                if index > 0 {
                    emit(Kind::Blank, "-")?;
                }
                emit(by_letters(part, [Kind::AsciiPart, Kind::Part, Kind::NumPart]), part)?;
            }
            // The hyphen before the number in `up-to-7` is not a sign.
            if rules.literal(at, "-").and_then(|next| rules.one(next, is_in_word)).is_some() {
                emit(Kind::Blank, "-")?;
                at += 1;
            }
        }
    }
    Ok(())
}

fn by_letters(token: &str, [ascii, any, with_digits]: [Kind; 3]) -> Kind {
    if token.contains(is_digit) {
        with_digits
    } else if token.is_ascii() {
        ascii
    } else {
        any
    }
}

fn is_digit(c: char) -> bool {
    c.is_ascii_digit()
}

fn is_in_word(c: char) -> bool {
    is_alphanumeric(c) || (!c.is_ascii() && is_combining_mark(c))
}

struct Rules<'a> {
    text: &'a str,
    /// Within a `script` or `style` element, all but tags is blank.
    is_in_script: bool,
    /// Bytes that rules have looked at, also those that failed.
    scanned: Cell<usize>,
}

impl Rules<'_> {
    fn token(&mut self, at: usize) -> Match {
        let first = self.peek(at).unwrap_or_default();
        let found = match first {
            '<' => self.tag(at + 1).map(|end| (Kind::Tag, end)),
            _ if self.is_in_script => None,
            '-' | '+' => self.signed(at + 1),
            '&' => self.entity(at + 1).map(|end| (Kind::Entity, end)),
            '.' if !matches!(self.peek(at + 1), Some('.' | '/')) => None,
            '~' | '/' | '.' => self.path(at, PathState::Start),
            c if is_alphanumeric(c) => Some(self.alphanumeric(at, 0)),
            _ => None,
        };
        let is_blank = |c| {
            c != '<'
                && (self.is_in_script
                    || !(is_alphanumeric(c) || matches!(c, '-' | '+' | '&' | '/')))
        };
        found.unwrap_or_else(|| (Kind::Blank, self.any(at + first.len_utf8(), is_blank)))
    }

    /// `addresses` counts the `@` signs directly before.
    fn alphanumeric(&self, at: usize, addresses: usize) -> Match {
        let (digits_end, end) = (self.some(at, is_digit), self.any(at, is_in_word));
        if let Some(end) = digits_end.and_then(|end| self.exponent(end)) {
            return (Kind::Scientific, end);
        }
        let kind = match digits_end == Some(end) {
            true => Kind::Unsigned,
            false => by_letters(&self.text[at..end], [Kind::AsciiWord, Kind::Word, Kind::NumWord]),
        };
        let Some(next @ ('.' | '-' | '_' | '@' | ':' | '/')) = self.peek(end) else {
            return (kind, end);
        };
        let longer = self.host(at, addresses).or_else(|| match (kind, next) {
            (Kind::Unsigned, '.') => self.fraction(end),
            (Kind::Unsigned, '-') => None,
            (_, '-') => self.hyphenated(at, end),
            (Kind::Word, _) => None,
            (_, '.' | '/') => self.path(end, PathState::Name),
            (_, '@') if !self.text[at..end].is_ascii() => self.email(end, addresses),
            (Kind::AsciiWord, _) => self.literal(end, "://").map(|end| (Kind::Protocol, end)),
            _ => None,
        });
        longer.unwrap_or((kind, end))
    }

    /// Parts after the first need a letter.
    fn hyphenated(&self, at: usize, first_end: usize) -> Option<Match> {
        let part = |end: &usize| {
            let start = self.literal(*end, "-")?;
            self.one(start, is_alphanumeric)?;
            self.some(self.any(start, is_digit), is_in_word)
        };
        let end = std::iter::successors(part(&first_end), part).last()?;
        let kinds = [Kind::AsciiHyphenated, Kind::Hyphenated, Kind::NumHyphenated];
        Some((by_letters(&self.text[at..end], kinds), end))
    }

    fn signed(&self, at: usize) -> Option<Match> {
        let end = self.some(at, is_digit)?;
        Some(match self.fraction(end) {
            // A version has no sign.
            Some((Kind::Version, _)) => (Kind::Blank, at),
            Some(found) => found,
            None => self.exponent(end).map_or((Kind::Signed, end), |end| (Kind::Scientific, end)),
        })
    }

    fn fraction(&self, at: usize) -> Option<Match> {
        let group = |at: &usize| self.some(self.literal(*at, ".")?, is_digit);
        let end = group(&at)?;
        Some(match std::iter::successors(group(&end), group).last() {
            Some(end) => (Kind::Version, end),
            None => self.exponent(end).map_or((Kind::Decimal, end), |end| (Kind::Scientific, end)),
        })
    }

    fn exponent(&self, at: usize) -> Option<usize> {
        let at = self.one_of(at, "eE")?;
        self.some(self.one_of(at, "+-").unwrap_or(at), is_digit)
    }

    /// A host, a URL or an email address. A host ends with a dot and two or more letters.
    fn host(&self, at: usize, addresses: usize) -> Option<Match> {
        let label = |at| self.some(at, |c| c.is_ascii_alphanumeric());
        let (mut end, mut host_end) = (label(at)?, None);
        while let Some(next) = self.one_of(end, ".-_").and_then(label) {
            let domain = self.text[end..next].strip_prefix('.');
            if domain.is_some_and(|domain| domain.len() > 1 && !domain.contains(is_digit)) {
                host_end = Some(next);
            }
            end = next;
        }
        if let Some(email) = self.email(end, addresses) {
            return Some(email);
        }
        let end =
            self.literal(host_end?, ":").and_then(|at| self.some(at, is_digit)).or(host_end)?;
        let is_in_url = |c: char| c.is_ascii_graphic() && !"\"<>\\^`{|}".contains(c);
        let path = self.literal(end, "/").filter(|_| addresses == 0);
        Some(
            path.and_then(|at| self.some(at, is_in_url))
                .map_or((Kind::Host, end), |end| (Kind::Url, end)),
        )
    }

    fn email(&self, at: usize, addresses: usize) -> Option<Match> {
        let at = self.literal(at, "@").filter(|_| addresses < ADDRESSES_MAX)?;
        let (kind, end) = self.alphanumeric(at, addresses + 1);
        (kind == Kind::Host).then_some((Kind::Email, end))
    }

    /// The longest path that ends with a name or with `..`.
    fn path(&self, mut at: usize, mut state: PathState) -> Option<Match> {
        let mut found = None;
        while let Some(next) = self.peek(at).and_then(|c| state.after(c)) {
            (state, at) = (next, at + 1);
            self.scanned.update(|bytes| bytes + 1);
            let is_delimited = || self.peek(at).is_none_or(|c| c == '/' || c.is_whitespace());
            if state == PathState::Name || (state == PathState::Parent && is_delimited()) {
                found = Some((Kind::File, at));
            }
        }
        found
    }

    fn entity(&self, at: usize) -> Option<usize> {
        let end = match self.literal(at, "#").map(|at| (at, self.one_of(at, "xX"))) {
            Some((_, Some(at))) => self.some(at, |c| c.is_ascii_hexdigit()),
            Some((at, None)) => self.some(at, is_digit),
            None => self.xml_name(at),
        };
        self.literal(end?, ";")
    }

    fn tag(&mut self, at: usize) -> Option<usize> {
        if let Some(at) = self.literal(at, "!--") {
            let length = self.text[at..].find("-->");
            self.scanned.update(|bytes| bytes + length.unwrap_or(self.text.len() - at));
            return Some(at + length? + "-->".len());
        }
        if let Some(at) = ["!D", "!d", "?x"].iter().find_map(|start| self.literal(at, start)) {
            return self.attributes(at);
        }
        let closing = self.literal(at, "/").filter(|at| self.one(*at, is_letter).is_some());
        let start = closing.unwrap_or(at);
        let end = self.xml_name(start)?;
        if self.one(end, |c| c == '>' || c.is_whitespace()).is_none() {
            return self.literal(end, "/>");
        }
        if ["script", "style"].iter().any(|name| self.text[start..end].eq_ignore_ascii_case(name)) {
            self.is_in_script = closing.is_none();
        }
        self.attributes(end)
    }

    fn attributes(&self, mut at: usize) -> Option<usize> {
        loop {
            at = self.any(at, |c| {
                c.is_ascii_alphanumeric() || c.is_whitespace() || "=-_#/:.&?%~".contains(c)
            });
            let Some(quote @ ('"' | '\'')) = self.peek(at) else { return self.literal(at, ">") };
            let is_plain = |c| c != quote && c != '\\';
            at = self.any(at + 1, is_plain);
            while self.peek(at)? != quote {
                at = self.any(self.one(at + 1, |_| true)?, is_plain);
            }
            at += 1;
        }
    }

    fn xml_name(&self, at: usize) -> Option<usize> {
        let at = self.one(at, |c| c.is_ascii_alphabetic() || ":_".contains(c))?;
        Some(self.any(at, |c| is_alphanumeric(c) || ":_.-".contains(c)))
    }

    fn peek(&self, at: usize) -> Option<char> {
        self.text[at..].chars().next()
    }

    fn literal(&self, at: usize, literal: &str) -> Option<usize> {
        self.text[at..].starts_with(literal).then_some(at + literal.len())
    }

    fn one(&self, at: usize, accepts: impl Fn(char) -> bool) -> Option<usize> {
        self.peek(at).filter(|c| accepts(*c)).map(|c| at + c.len_utf8())
    }

    fn one_of(&self, at: usize, characters: &str) -> Option<usize> {
        self.one(at, |c| characters.contains(c))
    }

    /// Zero or more characters.
    fn any(&self, at: usize, accepts: impl Fn(char) -> bool) -> usize {
        let end = self.text.len() - self.text[at..].trim_start_matches(accepts).len();
        self.scanned.update(|bytes| bytes + 1 + end - at);
        end
    }

    /// One or more characters.
    fn some(&self, at: usize, accepts: impl Fn(char) -> bool) -> Option<usize> {
        Some(self.any(at, accepts)).filter(|end| *end > at)
    }
}

/// What a file path has ended with so far.
#[derive(Clone, Copy, PartialEq)]
enum PathState {
    Start,
    Slash,
    Tilde,
    /// `.` at the start of a component.
    Current,
    /// `..`
    Parent,
    Name,
    /// The dot before an extension.
    NameDot,
}

impl PathState {
    fn after(self, c: char) -> Option<Self> {
        match (self, c) {
            (Self::Slash | Self::NameDot, '/') => None,
            (_, '/') => Some(Self::Slash),
            (Self::Start | Self::Slash, '~') => Some(Self::Tilde),
            (Self::Start | Self::Slash, '.') => Some(Self::Current),
            (Self::Current, '.') => Some(Self::Parent),
            (Self::Name, '.') => Some(Self::NameDot),
            (Self::Name, '-') => Some(Self::Name),
            (Self::Parent, _) => None,
            _ => (c.is_ascii_alphanumeric() || c == '_').then_some(Self::Name),
        }
    }
}
