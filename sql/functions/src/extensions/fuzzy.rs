//! The functions of the extension `fuzzystrmatch`. <https://www.postgresql.org/docs/18/fuzzystrmatch.html>

use crate::args::{int4, int4_or, text};
use datum::Datum;
use expr::registry::Registry;
use expr::{EvalResult, Invocation, Result};
use metering::Metered;
use sql_error::{SqlError, sqlstate};

/// Of the arguments of `levenshtein` and `metaphone`.
const CHARS_MAX: usize = 255;
/// For the letters from A to Z. Zero is none.
const SOUNDEX_DIGITS: &[u8; 26] = b"01230120022455012623010202";
const SOUNDEX_LENGTH: usize = 4;

pub(crate) fn register(r: &mut Registry) {
    for signature in ["soundex(text) text", "text_soundex(text) text"] {
        r.strict(signature, |args, _| Ok(soundex(text(args, 0)?).into()));
    }
    r.strict("difference(text, text) int4", |args, _| {
        let (a, b) = (soundex(text(args, 0)?), soundex(text(args, 1)?));
        let agreeing =
            (0..SOUNDEX_LENGTH).filter(|at| a.as_bytes().get(*at) == b.as_bytes().get(*at));
        Ok((agreeing.count() as i32).into())
    });
    r.strict("levenshtein(text, text) int4", levenshtein);
    r.strict("levenshtein(text, text, int4, int4, int4) int4", levenshtein);
    r.strict("levenshtein_less_equal(text, text, int4) int4", levenshtein_up_to);
    r.strict("levenshtein_less_equal(text, text, int4, int4, int4, int4) int4", levenshtein_up_to);
    r.strict("metaphone(text, int4) text", |args, _| {
        let (word, length) = (text(args, 0)?, int4(args, 1)?);
        match length {
            _ if word.is_empty() => Ok("".into()),
            _ if word.len() > CHARS_MAX || length > CHARS_MAX as i32 => Err(too_long("metaphone")),
            ..=0 => Err(SqlError::new(
                sqlstate::ZERO_LENGTH_CHARACTER_STRING,
                "output cannot be empty string",
            )),
            _ => Ok(metaphone(word, length as usize).into()),
        }
    });
}

fn too_long(function: &str) -> SqlError {
    SqlError::invalid_parameter(format!(
        "{function} argument exceeds maximum length of {CHARS_MAX} characters"
    ))
}

fn soundex(word: &str) -> String {
    let digit = |own: u8| {
        if own.is_ascii_uppercase() { SOUNDEX_DIGITS[usize::from(own - b'A')] } else { own }
    };
    let word = word
        .trim_start_matches(|c: char| !c.is_ascii_alphabetic())
        .to_ascii_uppercase()
        .into_bytes();
    let Some(first) = word.first() else { return String::new() };
    let changes = word
        .windows(2)
        .filter(|pair| pair[1].is_ascii_uppercase() && digit(pair[0]) != digit(pair[1]));
    let digits = changes.map(|pair| digit(pair[1])).filter(|own| *own != b'0');
    [*first]
        .into_iter()
        .chain(digits)
        .chain(std::iter::repeat(b'0'))
        .take(SOUNDEX_LENGTH)
        .map(char::from)
        .collect()
}

fn levenshtein(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    expr::cast::integer(edit_distance(args, call)?, &datum::SqlType::Int4)
}

/// Beyond the last argument, it gives that plus one.
fn levenshtein_up_to(args: &[Datum], call: &Invocation<'_>) -> EvalResult {
    let last = args.len() - 1;
    let (distance, most) = (edit_distance(&args[..last], call)?, i64::from(int4(args, last)?));
    expr::cast::integer(
        if most < 0 { distance } else { distance.min(most + 1) },
        &datum::SqlType::Int4,
    )
}

/// The arguments are two texts, and optionally the costs of an insertion, a deletion and a substitution.
fn edit_distance(args: &[Datum], call: &Invocation<'_>) -> Result<i64> {
    let [from, to] =
        [text(args, 0)?, text(args, 1)?].map(|own| Vec::from_iter(own.chars().metered()));
    let cost = |index| int4_or(args, index, 1).map(i64::from);
    let (insertion, deletion, substitution) = (cost(2)?, cost(3)?, cost(4)?);
    if from.len().min(to.len()) > 0 && from.len().max(to.len()) > CHARS_MAX {
        return Err(too_long("levenshtein"));
    }
    call.ctx.charge(from.len() * to.len())?;
    // The costs of turning each beginning of `from` into the characters of `to` so far.
    let mut row = Vec::from_iter((0..=from.len() as i64).map(|count| count * deletion).metered());
    for wanted in to {
        let mut diagonal = row[0];
        row[0] += insertion;
        for (at, own) in from.iter().enumerate() {
            let replaced = diagonal + if *own == wanted { 0 } else { substitution };
            diagonal = row[at + 1];
            row[at + 1] = replaced.min(diagonal + insertion).min(row[at] + deletion);
        }
    }
    Ok(row[from.len()])
}

/// Lawrence Philips, "Hanging on the Metaphone", with the variations that PostgreSQL has.
fn metaphone(word: &str, length_max: usize) -> String {
    let word = word
        .trim_start_matches(|c: char| !c.is_ascii_alphabetic())
        .to_ascii_uppercase()
        .into_bytes();
    let (first, mut at): (&[u8], usize) = match word[..] {
        [b'A', b'E', ..] | [b'G' | b'K' | b'P', b'N', ..] | [b'W', b'R', ..] => (&word[1..2], 2),
        [b'W', next, ..] if next == b'H' || is_vowel(next) => (b"W", 2),
        [b'X', ..] => (b"S", 1),
        [own, ..] if is_vowel(own) => (&word[..1], 1),
        _ => (b"", 0),
    };
    let mut code = String::from_iter(first.iter().copied().map(char::from));
    while at < word.len() && code.len() < length_max {
        let (sound, letters) = sound_at(&word, at);
        code.push_str(sound);
        at += letters;
    }
    code.truncate(length_max);
    code
}

fn is_vowel(letter: u8) -> bool {
    b"AEIOU".contains(&letter)
}

/// The code of the letters from `at` on, and how many of them it stands for.
fn sound_at(word: &[u8], at: usize) -> (&'static str, usize) {
    let near =
        |by: isize| at.checked_add_signed(by).and_then(|at| word.get(at)).copied().unwrap_or(0);
    let (last, own, next, after) = (near(-1), near(0), near(1), near(2));
    let is_soft = |letter: u8| b"EIY".contains(&letter);
    let sound = match (own, next, after) {
        _ if own == last && own != b'C' => "",
        (b'B', ..) if last == b'M' && next == 0 => "",
        (b'B', ..) => "B",
        (b'C', b'I', b'A') => return ("X", 2),
        (b'C', ..) if is_soft(next) => return (if last == b'S' { "" } else { "S" }, 2),
        (b'C', b'H', _) => return (if after == b'R' || last == b'S' { "K" } else { "X" }, 2),
        (b'K', ..) if last == b'C' => "",
        (b'C' | b'K' | b'Q', ..) => "K",
        (b'D', b'G', _) if is_soft(after) => return ("J", 2),
        (b'G', b'H', _) if b"BDH".contains(&near(-3)) || near(-4) == b'H' => "",
        (b'G', b'H', _) => return ("F", 2),
        (b'G', b'N', _) if !after.is_ascii_alphabetic() || (after, near(3)) == (b'E', b'D') => "",
        (b'G', ..) => {
            if is_soft(next) {
                "J"
            } else {
                "K"
            }
        }
        (b'H', ..) if is_vowel(next) && !b"CGPST".contains(&last) => "H",
        (b'P', b'H', _) | (b'F' | b'V', ..) => "F",
        (b'S' | b'T', b'I', b'O' | b'A') => "X",
        (b'S', b'H', _) => return ("X", 2),
        (b'S', b'C', b'H') if near(3) == b'W' => return ("X", 3),
        (b'S' | b'Z', ..) => "S",
        (b'T', b'H', _) => return ("0", 2),
        (b'T', b'C', b'H') => "",
        (b'D' | b'T', ..) => "T",
        (b'W', ..) if is_vowel(next) => "W",
        (b'Y', ..) if is_vowel(next) => "Y",
        (b'X', ..) => "KS",
        (b'J', ..) => "J",
        (b'L', ..) => "L",
        (b'M', ..) => "M",
        (b'N', ..) => "N",
        (b'P', ..) => "P",
        (b'R', ..) => "R",
        _ => "",
    };
    (sound, 1)
}
