//! Tokens to lexemes: lower case, no stop words, Snowball stems.

use super::tokenizer::tokenize;
use super::{Config, TokenKind};
use crate::unaccent::unaccent;
use datum::search::{Lexizer, WORD_BYTES_MAX};
use expr::{Ctype, EvalContext, Result};
use pagefind_stem::{Algorithm, Stemmer};
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

/// A longer token is no word of any language, and is not stemmed.
const STEMMED_BYTES_MAX: usize = 1000;

/// What a dictionary makes of a token.
pub(super) enum Outcome {
    Lexeme(String),
    StopWord,
    /// The next dictionary gets this in place of the token.
    Replaced(String),
    Unknown,
}

/// Calls `emit` with the lexeme of each word in `text`, or with `None` for a stop word.
pub(super) fn lexemes(
    config: &Config,
    text: &str,
    ctx: &EvalContext<'_>,
    mut emit: impl FnMut(Option<String>) -> Result<()>,
) -> Result<()> {
    tokenize(text, ctx, |kind, token| recognize(config, kind, token).map_or(Ok(()), &mut emit))
}

/// The token's lexeme, which a stop word lacks. `None` if no dictionary knows the token, which then takes no position.
pub(super) fn recognize(config: &Config, kind: TokenKind, token: &str) -> Option<Option<String>> {
    let mut token = Cow::Borrowed(Some(token).filter(|own| own.len() <= WORD_BYTES_MAX)?);
    for (_, lexizer) in config.dictionaries(kind) {
        match lexize(lexizer, &token) {
            Outcome::Lexeme(lexeme) => return Some(Some(lexeme)),
            Outcome::StopWord => return Some(None),
            Outcome::Replaced(other) => token = other.into(),
            Outcome::Unknown => {}
        }
    }
    None
}

pub(super) fn lexize(lexizer: Lexizer, token: &str) -> Outcome {
    let (language, stop_words) = match lexizer {
        Lexizer::Unaccent => {
            let plain = unaccent(token);
            return if plain == token { Outcome::Unknown } else { Outcome::Replaced(plain) };
        }
        Lexizer::Snowball { .. } if token.len() > STEMMED_BYTES_MAX => (None, None),
        Lexizer::Snowball { language, stop_words } => (LANGUAGES.get(language), stop_words),
        Lexizer::Simple { stop_words, .. } => (None, stop_words),
    };
    let word = Ctype::Unicode.to_lower(token);
    let list = stop_words.and_then(|name| LANGUAGES.get(name));
    if word.is_empty() || list.is_some_and(|own| own.stop_words.contains(&*word)) {
        return Outcome::StopWord;
    }
    if let Lexizer::Simple { accepts: false, .. } = lexizer {
        return Outcome::Unknown;
    }
    let stem = language
        .map(|own| own.stemmer.stem(&word))
        .filter(|stem| !stem.is_empty() && *stem != word);
    Outcome::Lexeme(stem.map(Cow::into_owned).unwrap_or(word))
}

struct Language {
    stemmer: Stemmer,
    stop_words: HashSet<&'static str>,
}

static LANGUAGES: LazyLock<HashMap<&str, Language>> = LazyLock::new(|| {
    let language = |(name, algorithm, code): (_, _, Option<&str>)| {
        let stop_words = code.map(stop_words_of).unwrap_or_default();
        (name, Language { stemmer: Stemmer::create(algorithm), stop_words })
    };
    HashMap::from(STEMMERS.map(language))
});

/// With the code of the language's stop word list, where PostgreSQL has one.
const STEMMERS: [(&str, Algorithm, Option<&str>); 28] = [
    ("arabic", Algorithm::Arabic, None),
    ("armenian", Algorithm::Armenian, None),
    ("basque", Algorithm::Basque, None),
    ("catalan", Algorithm::Catalan, None),
    ("danish", Algorithm::Danish, Some("da")),
    ("dutch", Algorithm::Dutch, Some("nl")),
    ("english", Algorithm::English, Some("en")),
    ("finnish", Algorithm::Finnish, Some("fi")),
    ("french", Algorithm::French, Some("fr")),
    ("german", Algorithm::German, Some("de")),
    ("greek", Algorithm::Greek, None),
    ("hindi", Algorithm::Hindi, None),
    ("hungarian", Algorithm::Hungarian, Some("hu")),
    ("indonesian", Algorithm::Indonesian, None),
    ("irish", Algorithm::Irish, None),
    ("italian", Algorithm::Italian, Some("it")),
    ("lithuanian", Algorithm::Lithuanian, None),
    ("nepali", Algorithm::Nepali, Some("ne")),
    ("norwegian", Algorithm::Norwegian, Some("no")),
    ("portuguese", Algorithm::Portuguese, Some("pt")),
    ("romanian", Algorithm::Romanian, None),
    ("russian", Algorithm::Russian, Some("ru")),
    ("serbian", Algorithm::Serbian, None),
    ("spanish", Algorithm::Spanish, Some("es")),
    ("swedish", Algorithm::Swedish, Some("sv")),
    ("tamil", Algorithm::Tamil, None),
    ("turkish", Algorithm::Turkish, Some("tr")),
    ("yiddish", Algorithm::Yiddish, None),
];

/// NLTK's list, adjusted to agree with vectors that PostgreSQL has made.
fn stop_words_of(code: &str) -> HashSet<&'static str> {
    let (removed, added) = match code {
        "en" => (
            "ain aren couldn d didn doesn hadn hasn haven isn ll m ma mightn mustn needn o re shan \
             shouldn ve wasn weren won wouldn y",
            "",
        ),
        "de" => ("dass unsere unserem unseren unseres", "unse unsem unsen unses"),
        "es" => ("vosotras vosotros", "vosostras vosostros"),
        "fr" => ("ils les", ""),
        "hu" => ("elsõ elõ elõször elõtt õ õk õket", "első elő először előtt ő ők őket"),
        "pt" => ("estar haver ser é", ""),
        _ => ("", ""),
    };
    let stays = |word: &&str| !word.contains('\'') && !removed.split(' ').any(|own| own == *word);
    stop_words::get(code).iter().copied().filter(stays).chain(added.split_whitespace()).collect()
}
