//! Lines of fields, each a list of words with commas between them.

use crate::{Error, Result, Role, invalid, unsupported};
use regex::{Regex, RegexBuilder};
use std::collections::BTreeMap;

const TEXT_BYTES_MAX: usize = 64 << 10;
const PATTERN_BYTES_MAX: usize = 256 << 10;

#[derive(Default)]
pub(crate) struct Word {
    pub text: String,
    /// It begins with a quote, so it is no keyword.
    is_quoted: bool,
}

impl Word {
    pub fn is(&self, keyword: &str) -> bool {
        !self.is_quoted && self.text == keyword
    }
}

pub(crate) struct Line {
    pub number: usize,
    fields: std::vec::IntoIter<Vec<Word>>,
}

/// Calls `parse` for each line that has a field.
pub(crate) fn parse_lines<T>(text: &str, parse: fn(Line) -> Result<T>) -> Result<Vec<T>> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(invalid(format_args!("it is longer than {TEXT_BYTES_MAX} bytes")));
    }
    let (mut lines, mut parsed) =
        ((1..).zip(text.trim_start_matches('\u{feff}').lines()), Vec::new());
    while let Some((number, first)) = lines.next() {
        let mut joined = first.to_owned();
        while joined.ends_with('\\') {
            joined.pop();
            joined.extend(lines.next().map(|(_, line)| line));
        }
        let locate = |error: Error| Error { message: format!("line {number}: {error}"), ..error };
        let fields = split(&joined).map_err(locate)?;
        if !fields.is_empty() {
            parsed.push(parse(Line { number, fields: fields.into_iter() }).map_err(locate)?);
        }
    }
    Ok(parsed)
}

fn split(line: &str) -> Result<Vec<Vec<Word>>> {
    let (mut fields, mut field, mut word) = (Vec::new(), Vec::new(), None::<Word>);
    let (mut chars, mut in_quotes) = (line.chars().peekable(), false);
    while let Some(next) = chars.next() {
        match next {
            '"' if !in_quotes || chars.next_if_eq(&'"').is_none() => {
                in_quotes = !in_quotes;
                word.get_or_insert(Word { text: String::new(), is_quoted: true });
            }
            '#' if !in_quotes => break,
            ',' if !in_quotes => field.extend(word.take()),
            ' ' | '\t' | '\r' if !in_quotes => {
                if let Some(last) = word.take() {
                    field.push(last);
                    fields.push(std::mem::take(&mut field));
                }
            }
            _ => word.get_or_insert_default().text.push(next),
        }
    }
    field.extend(word);
    fields.extend((!field.is_empty()).then_some(field));
    if in_quotes { Err(invalid("a quote is not closed")) } else { Ok(fields) }
}

impl Line {
    pub fn list(&mut self, what: &str) -> Result<Vec<Word>> {
        self.fields.next().ok_or_else(|| invalid(format_args!("the {what} is missing")))
    }

    pub fn word(&mut self, what: &str) -> Result<Word> {
        let [word] = self
            .list(what)?
            .try_into()
            .map_err(|_| invalid(format_args!("the {what} cannot be a list")))?;
        Ok(word)
    }

    /// The remaining fields.
    pub fn options(self) -> Result<Options> {
        let pair = |word: Word| {
            word.text.split_once('=').map(|(name, value)| (name.to_owned(), value.to_owned()))
        };
        let mut options = BTreeMap::new();
        for word in self.fields.flatten() {
            let (name, value) =
                pair(word).ok_or_else(|| invalid("a word at its end is not name=value"))?;
            if options.insert(name, value).is_some() {
                return Err(invalid("an option is repeated: a value with commas needs quotes"));
            }
        }
        Ok(Options(options))
    }
}

pub(crate) struct Options(BTreeMap<String, String>);

impl Options {
    pub fn take(&mut self, name: &str) -> Option<String> {
        self.0.remove(name)
    }

    pub fn require(&mut self, name: &str) -> Result<String> {
        self.take(name).ok_or_else(|| invalid(format_args!("the option \"{name}\" is missing")))
    }

    /// Refuses the options that were not taken.
    pub fn finish(self) -> Result<()> {
        self.0.keys().next().map_or(Ok(()), |name| {
            Err(unsupported(format_args!("the option \"{name}\" in this place")))
        })
    }
}

pub(crate) enum Name {
    Exact(String),
    Pattern(Regex),
}

impl Name {
    pub fn parse(word: Word) -> Result<Self> {
        match word.text.split_at_checked(1) {
            Some(("/", pattern)) => RegexBuilder::new(pattern)
                .size_limit(PATTERN_BYTES_MAX)
                .dot_matches_new_line(true)
                .build()
                .map(Self::Pattern)
                .map_err(invalid),
            Some(("@", _)) if !word.is_quoted => Err(unsupported("a file of names")),
            _ => Ok(Self::Exact(word.text)),
        }
    }

    pub fn matches(&self, name: &str) -> bool {
        match self {
            Self::Exact(own) => own == name,
            Self::Pattern(pattern) => pattern.is_match(name),
        }
    }
}

pub(crate) enum Users {
    All,
    MembersOf(String),
    Named(Name),
}

impl Users {
    pub fn parse(word: Word) -> Result<Self> {
        match word.text.strip_prefix('+') {
            Some(group) if !word.is_quoted => Ok(Self::MembersOf(group.to_owned())),
            _ if word.is("all") => Ok(Self::All),
            _ => Name::parse(word).map(Self::Named),
        }
    }

    pub fn include(&self, role: &Role) -> bool {
        match self {
            Self::All => true,
            Self::MembersOf(group) => role.groups.contains(group),
            Self::Named(name) => name.matches(&role.name),
        }
    }
}
