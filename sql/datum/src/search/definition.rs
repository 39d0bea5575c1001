//! What a text search configuration or a dictionary does, in a form that needs no catalog.

use super::{Config, Dictionary, TokenKind};
use crate::Result;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, sqlstate};

/// The languages for which PostgreSQL has a file of stop words.
const STOP_WORD_LISTS: &str = "danish dutch english finnish french german hungarian italian nepali norwegian \
                               portuguese russian spanish swedish turkish";

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Definition {
    /// The mappings of one kind of token are in the order in which they are tried.
    Configuration(Vec<Mapping>),
    Dictionary(Lexizer),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mapping {
    pub token: TokenKind,
    pub dictionary: u32,
    pub lexizer: Lexizer,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Template {
    Simple,
    Snowball,
    Unaccent,
}

/// A template with its options. Languages and lists of stop words go by the names of the built-in configurations.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Lexizer {
    Simple {
        stop_words: Option<&'static str>,
        /// If not, it passes all but stop words to the next dictionary.
        accepts: bool,
    },
    Snowball {
        language: &'static str,
        stop_words: Option<&'static str>,
    },
    Unaccent,
}

impl Template {
    pub const ALL: [Self; 3] = [Self::Simple, Self::Snowball, Self::Unaccent];

    pub fn name(self) -> &'static str {
        match self {
            Self::Simple => "simple",
            Self::Snowball => "snowball",
            Self::Unaccent => "unaccent",
        }
    }

    pub fn oid(self) -> u32 {
        match self {
            Self::Simple => 3727,
            Self::Snowball => 13_150,
            Self::Unaccent => 13_149,
        }
    }

    /// # Errors
    /// 22023 for an option that the template lacks or needs; 42704 or F0000 for an unknown language or file.
    pub fn lexizer(self, options: &[(String, String)]) -> Result<Lexizer> {
        let known: &[&str] = match self {
            Self::Simple => &["stopwords", "accept"],
            Self::Snowball => &["stopwords", "language"],
            Self::Unaccent => &["rules"],
        };
        for (at, (name, _)) in options.iter().enumerate() {
            let problem = match known.contains(&name.as_str()) {
                false => "unrecognized",
                true if options[..at].iter().any(|(other, _)| other == name) => "repeated",
                true => continue,
            };
            let message = format!("{problem} {} dictionary parameter: \"{name}\"", self.name());
            return Err(SqlError::invalid_parameter(message));
        }
        let value =
            |name: &str| options.iter().find(|(own, _)| own == name).map(|(_, own)| own.as_str());
        let required = |name: &str| {
            value(name)
                .ok_or_else(|| SqlError::invalid_parameter(format!("missing {name} parameter")))
        };
        let stop_words = value("stopwords").map(stop_word_list).transpose()?;
        Ok(match self {
            Self::Simple => {
                Lexizer::Simple { stop_words, accepts: value("accept").map_or(Ok(true), boolean)? }
            }
            Self::Snowball => {
                Lexizer::Snowball { language: language(required("language")?)?, stop_words }
            }
            Self::Unaccent => match required("rules")? {
                "unaccent" => Lexizer::Unaccent,
                other => return Err(no_file("unaccent", other)),
            },
        })
    }
}

impl Dictionary {
    pub fn lexizer(self) -> Lexizer {
        match self {
            Self::Simple => Lexizer::Simple { stop_words: None, accepts: true },
            Self::Stem(own) => Lexizer::Snowball { language: own.name, stop_words: Some(own.name) },
            Self::Unaccent => Lexizer::Unaccent,
        }
    }

    /// What CREATE TEXT SEARCH DICTIONARY would say of it.
    pub fn declaration(self) -> (Template, Vec<(String, String)>) {
        let option = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        match self {
            Self::Simple => (Template::Simple, Vec::new()),
            Self::Stem(own) => {
                let stop_words =
                    stop_word_list(own.name).ok().map(|list| option("stopwords", list));
                (
                    Template::Snowball,
                    [option("language", own.name)].into_iter().chain(stop_words).collect(),
                )
            }
            Self::Unaccent => (Template::Unaccent, vec![option("rules", "unaccent")]),
        }
    }
}

fn stop_word_list(name: &str) -> Result<&'static str> {
    STOP_WORD_LISTS.split(' ').find(|own| *own == name).ok_or_else(|| no_file("stop-word", name))
}

fn language(name: &str) -> Result<&'static str> {
    if name.eq_ignore_ascii_case("porter") {
        return Err(SqlError::unsupported("the Snowball stemmer \"porter\""));
    }
    let found = Config::all().skip(1).find(|own| own.name.eq_ignore_ascii_case(name));
    found.map(|own| own.name).ok_or_else(|| {
        let message =
            format!("no Snowball stemmer available for language \"{name}\" and encoding \"UTF8\"");
        SqlError::new(sqlstate::UNDEFINED_OBJECT, message)
    })
}

fn boolean(value: &str) -> Result<bool> {
    match &*value.to_ascii_lowercase() {
        "true" | "on" | "1" => Ok(true),
        "false" | "off" | "0" => Ok(false),
        _ => Err(SqlError::syntax("accept requires a Boolean value")),
    }
}

fn no_file(kind: &str, name: &str) -> SqlError {
    SqlError::new(sqlstate::CONFIG_FILE_ERROR, format!("could not open {kind} file \"{name}\""))
        .with_hint("Only the files that come with PostgreSQL are built in.")
}
