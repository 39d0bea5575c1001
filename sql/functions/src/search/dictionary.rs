//! Tokens to lexemes: lower case, no stop words, Snowball stems.

use super::TokenKind;
use super::tokenizer::tokenize;
use crate::extensions::unaccent::unaccent;
use datum::search::{Config, Dictionary, WORD_BYTES_MAX};
use expr::{Ctype, EvalContext, Result};
use pagefind_stem::{Algorithm, Stemmer};
use std::collections::{HashMap, HashSet};
use std::sync::LazyLock;

/// A longer token is no word of any language, and is not stemmed.
const STEMMED_BYTES_MAX: usize = 1000;

/// Calls `emit` with the lexeme of each word in `text`, or with `None` for a stop word.
pub(super) fn lexemes(
    config: Config,
    text: &str,
    ctx: &EvalContext<'_>,
    mut emit: impl FnMut(Option<String>) -> Result<()>,
) -> Result<()> {
    tokenize(text, ctx, |kind, token| match dictionary_for(config, kind, token) {
        Some(dictionary) => emit(lexize(dictionary, token)),
        None => Ok(()),
    })
}

/// `None` for a token that takes no position.
pub(super) fn dictionary_for(config: Config, kind: TokenKind, token: &str) -> Option<Dictionary> {
    kind.dictionary(config).filter(|_| token.len() <= WORD_BYTES_MAX)
}

/// `None` for a stop word.
pub(super) fn lexize(dictionary: Dictionary, token: &str) -> Option<String> {
    let language = match dictionary {
        Dictionary::Unaccent => return Some(unaccent(token)),
        Dictionary::Stem(config) if token.len() <= STEMMED_BYTES_MAX => LANGUAGES.get(config.name),
        Dictionary::Stem(_) | Dictionary::Simple => None,
    };
    let word = Some(Ctype::Unicode.to_lower(token)).filter(|word| !word.is_empty())?;
    let Some(language) = language else { return Some(word) };
    if language.stop_words.contains(&*word) {
        return None;
    }
    let stem = language.stemmer.stem(&word);
    Some(if stem.is_empty() || stem == word { word } else { stem.into_owned() })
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
