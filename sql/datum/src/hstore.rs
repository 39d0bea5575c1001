//! `hstore`: a map from texts to texts or NULL.
//!
//! The stored form is the wire's: the number of pairs, then each key and value after its length, which is -1 for NULL.
//! All numbers are i32, big endian. <https://www.postgresql.org/docs/15/hstore.html>

use crate::Result;
use crate::reader::{Reader, text_of};
use metering::Metered;
use sql_error::{SqlError, sqlstate};

/// Keys are unique, and sorted by length and then by bytes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Hstore(Vec<(Box<str>, Option<Box<str>>)>);

/// Of pairs with equal keys the first stays.
impl<K: AsRef<str>, V: AsRef<str>> FromIterator<(K, Option<V>)> for Hstore {
    fn from_iter<I: IntoIterator<Item = (K, Option<V>)>>(pairs: I) -> Self {
        let mut own = Self(
            pairs
                .into_iter()
                .map(|(key, value)| (copied(key), value.map(copied)))
                .metered()
                .collect(),
        );
        own.0.sort_by(|(a, _), (b, _)| (a.len(), a).cmp(&(b.len(), b)));
        own.0.dedup_by(|a, b| a.0 == b.0);
        own
    }
}

impl Hstore {
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, Option<&str>)> {
        self.0.iter().map(|(key, value)| (&**key, value.as_deref()))
    }

    /// The pair with this key.
    pub fn get(&self, key: &str) -> Option<(&str, Option<&str>)> {
        let at =
            self.0.binary_search_by_key(&(key.len(), key), |(own, _)| (own.len(), own)).ok()?;
        Some((&self.0[at].0, self.0[at].1.as_deref()))
    }

    /// Keys and values in turn.
    pub fn texts(&self) -> impl Iterator<Item = Option<&str>> {
        self.iter().flat_map(|(key, value)| [Some(key), value])
    }

    pub(crate) fn size_bytes(&self) -> usize {
        self.texts().map(|text| 16 + text.map_or(0, str::len)).sum()
    }

    pub(crate) fn parse(input: &str) -> Result<Self> {
        let (mut s, mut pairs) = (Scanner { input, rest: input }, Vec::new());
        while s.has_more() {
            metering::step();
            let key = s.text('=')?;
            s.expect("=>")?;
            let is_quoted = s.has_more() && s.rest.starts_with('"');
            let value =
                Some(s.text(',')?).filter(|own| is_quoted || !own.eq_ignore_ascii_case("null"));
            pairs.push((key, value));
            if s.has_more() {
                s.expect(",")?;
            }
        }
        Ok(pairs.into_iter().collect())
    }

    pub(crate) fn format(&self, out: &mut String) {
        for (index, (key, value)) in self.iter().enumerate() {
            out.extend((index > 0).then_some(", "));
            quote(key, out);
            out.push_str("=>");
            match value {
                Some(value) => quote(value, out),
                None => out.push_str("NULL"),
            }
        }
    }

    pub(crate) fn write(&self, out: &mut Vec<u8>) {
        out.extend((self.0.len() as i32).to_be_bytes());
        for text in self.texts() {
            metering::reserve(text.map_or(0, str::len));
            out.extend(text.map_or(-1, |text| text.len() as i32).to_be_bytes());
            out.extend(text.unwrap_or_default().as_bytes());
        }
    }

    pub(crate) fn read(r: &mut Reader<'_>) -> Result<Self> {
        let count = r.count()?;
        let mut text = || r.sized()?.map(text_of).transpose();
        (0..count).map(|_| Ok((text()?.ok_or_else(Self::null_key)?, text()?))).collect()
    }

    /// The error for a key that is NULL.
    pub fn null_key() -> SqlError {
        SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, "null value not allowed for hstore key")
    }

    /// Bytes in PostgreSQL's order of values: by all their characters first.
    pub(crate) fn sort_key(&self) -> Vec<u8> {
        metering::reserve(2 * self.size_bytes());
        let mut key: Vec<u8> = self.texts().flatten().flat_map(str::bytes).chain([0]).collect();
        key.extend((self.0.len() as u32).to_be_bytes());
        for text in self.texts() {
            key.extend(text.map_or(1, |text| 2 * text.len() as u32).to_be_bytes());
        }
        key
    }
}

fn copied(text: impl AsRef<str>) -> Box<str> {
    metering::reserve(text.as_ref().len());
    text.as_ref().into()
}

fn quote(text: &str, out: &mut String) {
    metering::reserve(2 * text.len());
    out.push('"');
    for c in text.chars() {
        out.extend(matches!(c, '"' | '\\').then_some('\\'));
        out.push(c);
    }
    out.push('"');
}

struct Scanner<'a> {
    input: &'a str,
    rest: &'a str,
}

impl Scanner<'_> {
    /// Skips spaces.
    fn has_more(&mut self) -> bool {
        self.rest = self.rest.trim_ascii_start();
        !self.rest.is_empty()
    }

    fn expect(&mut self, token: &str) -> Result<()> {
        self.has_more();
        for c in token.chars() {
            self.rest = self.rest.strip_prefix(c).ok_or_else(|| self.error())?;
        }
        Ok(())
    }

    fn advance(&mut self) -> Result<char> {
        let c = self.rest.chars().next().ok_or_else(|| self.error())?;
        self.rest = &self.rest[c.len_utf8()..];
        Ok(c)
    }

    /// A key or a value. Without quotes it ends before a space or `delimiter`, though a value may begin with a comma.
    fn text(&mut self, delimiter: char) -> Result<String> {
        if delimiter == '=' && self.rest.starts_with('=') {
            return Err(self.error());
        }
        let (is_quoted, mut text) = (self.rest.starts_with('"'), String::new());
        self.rest = &self.rest[usize::from(is_quoted)..];
        let continues = |c: char| c != delimiter && !c.is_ascii_whitespace();
        while is_quoted || text.is_empty() || self.rest.starts_with(continues) {
            match self.advance()? {
                '\\' => text.push(self.advance()?),
                '"' if is_quoted => break,
                c => text.push(c),
            }
        }
        Ok(text)
    }

    fn error(&self) -> SqlError {
        let at = self.input.len() - self.rest.len();
        let message = match self.rest.chars().next() {
            Some(c) => format!("syntax error in hstore, near \"{c}\" at position {at}"),
            None => "syntax error in hstore: unexpected end of string".to_owned(),
        };
        SqlError::new(sqlstate::SYNTAX_ERROR, message)
    }
}
