//! The built-in configurations and dictionaries. Their names need no catalog.

use crate::Result;
use sql_error::{SqlError, sqlstate};

/// Rows store OIDs, which follow from the positions here: only append.
#[rustfmt::skip]
const LANGUAGES: [&str; 28] = [
    "arabic", "armenian", "basque", "catalan", "danish", "dutch", "english", "finnish", "french", "german",
    "greek", "hindi", "hungarian", "indonesian", "irish", "italian", "lithuanian", "nepali", "norwegian",
    "portuguese", "romanian", "russian", "serbian", "spanish", "swedish", "tamil", "turkish", "yiddish",
];

/// Each language has two OIDs: its dictionary's, then its configuration's.
const FIRST_LANGUAGE_OID: u32 = 13_152;

/// A built-in configuration: `simple` or a language.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Config {
    pub oid: u32,
    pub name: &'static str,
}

/// Turns a token into a lexeme.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dictionary {
    Simple,
    /// The Snowball stemmer of a configuration's language.
    Stem(Config),
    Unaccent,
}

impl Config {
    pub const SIMPLE: Self = Self { oid: 3748, name: "simple" };

    pub fn all() -> impl Iterator<Item = Self> {
        let languages = (FIRST_LANGUAGE_OID..).step_by(2).zip(LANGUAGES);
        [Self::SIMPLE].into_iter().chain(languages.map(|(oid, name)| Self { oid, name }))
    }

    /// # Errors
    /// 42704 if no configuration has this name, which may be quoted and qualified.
    pub fn parse(input: &str) -> Result<Self> {
        let name = folded(input);
        let own = name.strip_prefix("pg_catalog.").unwrap_or(&name);
        Self::all().find(|config| config.name == own).ok_or_else(|| missing("configuration", &name))
    }

    /// # Errors
    /// 42704 if no configuration has it.
    pub fn from_oid(oid: u32) -> Result<Self> {
        Self::all()
            .find(|own| own.oid == oid)
            .ok_or_else(|| missing("configuration", &oid.to_string()))
    }

    /// The dictionary for words without digits. Russian and Hindi text takes ASCII words for English.
    pub fn dictionary(self, is_ascii: bool) -> Dictionary {
        match self.name {
            "simple" => Dictionary::Simple,
            "russian" | "hindi" if is_ascii => {
                Dictionary::Stem(Self::all().find(|own| own.name == "english").unwrap_or(self))
            }
            _ => Dictionary::Stem(self),
        }
    }
}

impl Dictionary {
    pub fn all() -> impl Iterator<Item = Self> {
        Config::all().map(|config| config.dictionary(false)).chain([Self::Unaccent])
    }

    /// `unaccent` is found in any schema, since its extension can be in any.
    ///
    /// # Errors
    /// 42704 if no dictionary has this name.
    pub fn parse(input: &str) -> Result<Self> {
        let name = folded(input);
        if name.rsplit('.').next() == Some("unaccent") {
            return Ok(Self::Unaccent);
        }
        let own = name.strip_prefix("pg_catalog.").unwrap_or(&name);
        Self::all().find(|found| found.name() == own).ok_or_else(|| missing("dictionary", &name))
    }

    /// # Errors
    /// 42704 if no dictionary has it.
    pub fn from_oid(oid: u32) -> Result<Self> {
        Self::all()
            .find(|own| own.oid() == oid)
            .ok_or_else(|| missing("dictionary", &oid.to_string()))
    }

    pub fn oid(self) -> u32 {
        match self {
            Self::Simple => 3765,
            Self::Stem(config) => config.oid - 1,
            Self::Unaccent => 8916,
        }
    }

    pub fn name(self) -> String {
        match self {
            Self::Simple => "simple".to_owned(),
            Self::Stem(config) => format!("{}_stem", config.name),
            Self::Unaccent => "unaccent".to_owned(),
        }
    }
}

/// A qualified name without its quotes, in lower case where it had none.
fn folded(input: &str) -> String {
    let fold = |part: &str| match part.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) {
        Some(quoted) => quoted.to_owned(),
        None => part.to_ascii_lowercase(),
    };
    input.splitn(3, '.').map(str::trim).map(fold).collect::<Vec<_>>().join(".")
}

fn missing(kind: &str, name: &str) -> SqlError {
    SqlError::new(
        sqlstate::UNDEFINED_OBJECT,
        format!("text search {kind} \"{name}\" does not exist"),
    )
}
