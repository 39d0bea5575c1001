//! `dmetaphone` and `dmetaphone_alt` of the extension `fuzzystrmatch`: Lawrence Philips's Double Metaphone.
//!
//! Each line of `double_metaphone.txt` is a rule, and at each position in the word the first rule that fits applies:
//!
//! ```text
//! C 0:CZ !-2:WICZ > S X 2     letter, conditions > primary code, alternate code (`-` for none), bytes to advance
//! ```
//!
//! | Condition | Holds if |
//! |---|---|
//! | `-2:AB,C` | AB or C begins two bytes earlier. `_` is a space, as all bytes after the word are; `*` is a vowel. |
//! | `^:AB` | The word begins with AB |
//! | `$:AB` | The word ends with AB |
//! | `@2`, `#2` | The position is 2 bytes after the first, or before the last |
//! | `slavic` | The word has W, K or CZ |
//! | `!…` | The condition does not hold |

use crate::args::text;
use datum::Datum;
use expr::registry::Registry;
use expr::work::STEP;
use expr::{EvalResult, Invocation};
use std::sync::LazyLock;

const CODE_LENGTH: usize = 4;

struct Rule {
    letter: u8,
    conditions: Vec<&'static str>,
    /// The primary one and the alternate one.
    codes: [&'static str; 2],
    advance: usize,
}

static RULES: LazyLock<Vec<Rule>> = LazyLock::new(|| {
    let rule = |line: &'static str| {
        let words: Vec<&'static str> = line.split(' ').collect();
        let [letter, conditions @ .., ">", primary, alternate, advance] = words.as_slice() else {
            unreachable!("a rule has a letter, two codes and a length: {line}")
        };
        Rule {
            // PostgreSQL takes two bytes for the letters Ç and Ñ of Latin-1, whatever the encoding is.
            letter: letter.chars().next().map_or(0, |c| u32::from(c) as u8),
            conditions: conditions.to_vec(),
            codes: [*primary, *alternate].map(|code| code.trim_matches('-')),
            advance: advance.parse().expect("a rule ends with a number"),
        }
    };
    include_str!("double_metaphone.txt").lines().map(rule).collect()
});

pub(crate) fn register(r: &mut Registry) {
    r.strict("dmetaphone(text) text", |args, call| encode(args, 0, call));
    r.strict("dmetaphone_alt(text) text", |args, call| encode(args, 1, call));
}

fn encode(args: &[Datum], which: usize, call: &Invocation<'_>) -> EvalResult {
    let upper = text(args, 0)?.to_ascii_uppercase();
    let is_slavic = upper.contains(['W', 'K']) || upper.contains("CZ");
    let mut word = Word { bytes: upper.as_bytes(), at: 0, is_slavic };
    word.at = usize::from(word.holds("^:GN,KN,PN,WR,PS"));
    let mut code = String::new();
    while code.len() < CODE_LENGTH
        && let Some(&letter) = word.bytes.get(word.at)
    {
        call.ctx.charge(8 * STEP)?;
        let fits = |rule: &&Rule| {
            rule.letter == letter && rule.conditions.iter().all(|own| word.holds(own))
        };
        let rule = RULES.iter().find(fits);
        code.push_str(rule.map_or("", |rule| rule.codes[which]));
        word.at += rule.map_or(1, |rule| rule.advance);
    }
    code.truncate(CODE_LENGTH);
    Ok(code.into())
}

struct Word<'a> {
    bytes: &'a [u8],
    at: usize,
    is_slavic: bool,
}

impl Word<'_> {
    fn holds(&self, condition: &str) -> bool {
        if let Some(negated) = condition.strip_prefix('!') {
            return !self.holds(negated);
        }
        if let Some((place, choices)) = condition.split_once(':') {
            return choices.split(',').any(|choice| {
                let start = match place {
                    "^" => Some(0),
                    "$" => self.bytes.len().checked_sub(choice.len()),
                    offset => offset.parse().ok().and_then(|by| self.at.checked_add_signed(by)),
                };
                start.is_some_and(|start| self.has(start, choice))
            });
        }
        match condition.split_at(1) {
            ("@", count) => count.parse::<usize>() == Ok(self.at),
            ("#", count) => count.parse::<usize>() == Ok(self.bytes.len() - 1 - self.at),
            _ => self.is_slavic,
        }
    }

    fn has(&self, start: usize, pattern: &str) -> bool {
        pattern.bytes().zip(start..).all(|(wanted, at)| {
            match (wanted, self.bytes.get(at).copied().unwrap_or(b' ')) {
                (b'*', found) => b"AEIOUY".contains(&found),
                (b'_', found) => found == b' ',
                (_, found) => found == wanted,
            }
        })
    }
}
