//! From the name of a locale to ICU's collator for it.
//! <https://www.unicode.org/reports/tr35/tr35-collation.html#Setting_Options>

use crate::Result;
use icu_collator::options::{AlternateHandling, CaseLevel, CollatorOptions, MaxVariable, Strength};
use icu_collator::{CollatorBorrowed, CollatorPreferences};
use icu_locale_core::Locale;
use sql_error::{SqlError, sqlstate};

/// ICU's own limit.
const NAME_BYTES_MAX: usize = 157;

/// Keywords of the older form, and their keys in a language tag.
const OLDER_KEYS: [(&str, &str); 10] = [
    ("colalternate", "ka"),
    ("colbackwards", "kb"),
    ("colcasefirst", "kf"),
    ("colcaselevel", "kc"),
    ("collation", "co"),
    ("colnormalization", "kk"),
    ("colnumeric", "kn"),
    ("colreorder", "kr"),
    ("colstrength", "ks"),
    ("maxvariable", "kv"),
];

const OLDER_VALUES: [(&str, &str); 11] = [
    ("dictionary", "dict"),
    ("identical", "identic"),
    ("no", "false"),
    ("non-ignorable", "noignore"),
    ("phonebook", "phonebk"),
    ("primary", "level1"),
    ("quaternary", "level4"),
    ("secondary", "level2"),
    ("tertiary", "level3"),
    ("traditional", "trad"),
    ("yes", "true"),
];

/// The canonical language tag, and the collator.
pub(super) fn open(name: &str) -> Result<(String, CollatorBorrowed<'static>)> {
    let invalid = || {
        SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("could not open collator for locale \"{name}\""),
        )
    };
    let tag = (name.len() <= NAME_BYTES_MAX).then(|| as_tag(name)).flatten();
    let locale = tag.and_then(|tag| Locale::try_from_str(&tag).ok()).ok_or_else(invalid)?;
    let mut options = CollatorOptions::default();
    for (key, value) in locale.extensions.unicode.keywords.iter() {
        // A key alone means "true".
        match (key.as_str(), value.to_string().as_str()) {
            ("ks", "level1") => options.strength = Some(Strength::Primary),
            ("ks", "level2") => options.strength = Some(Strength::Secondary),
            ("ks", "level3") => options.strength = Some(Strength::Tertiary),
            ("ks", "level4") => options.strength = Some(Strength::Quaternary),
            ("ks", "identic") => options.strength = Some(Strength::Identical),
            ("ka", "noignore") => {
                options.alternate_handling = Some(AlternateHandling::NonIgnorable)
            }
            ("ka", "shifted") => options.alternate_handling = Some(AlternateHandling::Shifted),
            ("kv", "space") => options.max_variable = Some(MaxVariable::Space),
            ("kv", "punct") => options.max_variable = Some(MaxVariable::Punctuation),
            ("kv", "symbol") => options.max_variable = Some(MaxVariable::Symbol),
            ("kv", "currency") => options.max_variable = Some(MaxVariable::Currency),
            ("kc", "" | "true") => options.case_level = Some(CaseLevel::On),
            ("kc", "false") => options.case_level = Some(CaseLevel::Off),
            // The preferences take the first two, and the library always normalizes.
            ("kf", "upper" | "lower" | "false") | ("kn" | "kk", "" | "true" | "false") => {}
            ("ks" | "ka" | "kv" | "kc" | "kf" | "kn" | "kk", _) => return Err(invalid()),
            ("kb" | "kr" | "vt", _) => return Err(missing(key.as_str())),
            ("co", kind @ ("search" | "searchjl")) => return Err(missing(&format!("co-{kind}"))),
            _ => {}
        }
    }
    let collator = CollatorBorrowed::try_new(CollatorPreferences::from(&locale), options);
    Ok((locale.to_string(), collator.map_err(|_| invalid())?))
}

/// Rewrites `de_DE.UTF-8` and `de@collation=phonebook`; a language tag stays what it is.
fn as_tag(name: &str) -> Option<String> {
    let name = name.to_ascii_lowercase().replace('_', "-");
    let (base, keywords) = name.split_once('@').unwrap_or((&name, ""));
    let mut tag = match base.split('.').next()? {
        "" | "root" => "und".to_owned(),
        "en-us-u-va-posix" => "en-us-posix".to_owned(),
        base => base.to_owned(),
    };
    let renamed = |table: &[(&str, &'static str)], old: &str| {
        table.iter().find(|(own, _)| *own == old).map(|(_, new)| *new)
    };
    for (at, keyword) in keywords.split_terminator(';').enumerate() {
        let (key, value) = keyword.split_once('=')?;
        let (key, value) =
            (renamed(&OLDER_KEYS, key)?, renamed(&OLDER_VALUES, value).unwrap_or(value));
        tag = format!("{tag}{}-{key}-{value}", if at == 0 { "-u" } else { "" });
    }
    Some(tag)
}

fn missing(keyword: &str) -> SqlError {
    let message = format!("the collation keyword \"{keyword}\" is not supported");
    SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message)
}
