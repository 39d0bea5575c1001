//! ICU's sort keys in linear time, also for texts with long runs of combining marks.
//!
//! ICU takes time with the square of a run's length, and cannot be interrupted. So a long run is cut into its collation
//! units, with U+034F COMBINING GRAPHEME JOINER between them. That character has no weight, and ends a run.
//!
//! A unit may be a contraction of characters that are not adjacent (UTS #10, step S2.1), which are then moved together. In
//! Swedish, a ring makes an `a` the letter `å`, whichever marks of a lower combining class stand between them:
//!
//! ```text
//! a 0316 0316 … 030A   ──▶   a 030A 034F 0316 034F 0316 …
//! ```
//!
//! The key is the one that ICU gives for the whole text: indexes have stored it.

use icu_collator::CollatorBorrowed;
use icu_collator::options::Strength;
use icu_normalizer::DecomposingNormalizerBorrowed;
use icu_normalizer::properties::CanonicalCombiningClassMapBorrowed;
use metering::Metered;
use std::collections::HashMap;

const JOINER: char = '\u{34f}';

/// REJANG VIRAMA has a primary weight and a low combining class, and is part of no contraction.
const PASSED_MARK: &str = "\u{a953}";
const PASSED_CLASS: u8 = 9;

/// A run of so many marks is long.
const LONG_RUN: usize = 32;

/// The search for a long run looks at one character in so many bytes.
const SEARCH_STEP_BYTES: usize = 128;

/// No contraction has more characters before its first mark.
const BASE_CHARS_MAX: usize = 8;

/// Ends each level of a key but the last, and occurs in none.
const LEVEL_SEPARATOR: u8 = 1;

/// Whether ICU might be slow for `text`. It may miss a run of less than a hundred marks.
pub(super) fn has_long_run(text: &str) -> bool {
    (SEARCH_STEP_BYTES..text.len()).step_by(SEARCH_STEP_BYTES).any(|at| {
        let rest = text[text.floor_char_boundary(at)..].chars();
        rest.take(LONG_RUN).take_while(|c| is_mark(*c)).count() == LONG_RUN
    })
}

pub(super) fn sort_key(icu: &CollatorBorrowed<'_>, text: &str) -> Vec<u8> {
    if !has_long_run(text) {
        return whole_key(icu, text);
    }
    let text: Vec<char> =
        DecomposingNormalizerBorrowed::new_nfd().normalize_iter(text.chars()).metered().collect();
    let mut units = Units { icu, out: String::new(), contractions: HashMap::new() };
    for run in text.chunk_by(|a, b| is_mark(*a) == is_mark(*b)) {
        match run.len() >= LONG_RUN && is_mark(run[0]) {
            true => units.add_run(run),
            false => units.out.extend(run),
        }
    }
    let mut key = weights(icu, &units.out);
    if has_identical_level(icu) {
        push_identical_level(icu, &text, &mut key);
    }
    key
}

fn whole_key(icu: &CollatorBorrowed<'_>, text: &str) -> Vec<u8> {
    let mut key = Vec::with_capacity(2 * text.len() + 8);
    let Ok(()) = icu.write_sort_key_to(text, &mut key);
    key
}

fn has_identical_level(icu: &CollatorBorrowed<'_>) -> bool {
    icu.resolved_options().strength == Strength::Identical
}

/// The levels of the key that joiners do not change.
fn weights(icu: &CollatorBorrowed<'_>, text: &str) -> Vec<u8> {
    let mut key = whole_key(icu, text);
    if has_identical_level(icu) {
        key.truncate(key.len() - last_level(&key).len());
    }
    key
}

/// This level encodes each character by its distance from the one before, and must not show the joiners.
fn push_identical_level(icu: &CollatorBorrowed<'_>, text: &[char], key: &mut Vec<u8>) {
    let key_of = |part: &[char]| whole_key(icu, &String::from_iter(part));
    for start in (0..text.len()).step_by(LONG_RUN) {
        let (before, end) = (start.saturating_sub(1), text.len().min(start + LONG_RUN));
        let known = last_level(&key_of(&text[before..start])).len();
        key.extend(&last_level(&key_of(&text[before..end]))[known..]);
    }
}

fn last_level(key: &[u8]) -> &[u8] {
    key.rsplit(|byte| *byte == LEVEL_SEPARATOR).next().unwrap_or_default()
}

fn class(c: char) -> u8 {
    CanonicalCombiningClassMapBorrowed::new().get_u8(c)
}

/// Three Tibetan vowel signs have no combining class, but decompose into marks.
fn is_mark(c: char) -> bool {
    !c.is_ascii() && (class(c) != 0 || matches!(c, '\u{f73}' | '\u{f75}' | '\u{f81}'))
}

/// Rewrites a text that is in canonical order.
struct Units<'a> {
    icu: &'a CollatorBorrowed<'a>,
    out: String,
    /// Whether the last character of a text contracts with those before it.
    contractions: HashMap<String, bool>,
}

impl Units<'_> {
    fn add_run(&mut self, run: &[char]) {
        // Only the first mark that is left of each combining class can join a unit.
        let mut classes: Vec<&[char]> = run.chunk_by(|a, b| class(*a) == class(*b)).collect();
        let base = self.out.char_indices().rev().take(BASE_CHARS_MAX).last();
        let mut unit = self.out.split_off(base.map_or(0, |(at, _)| at));
        self.extend(&mut unit, &mut classes);
        self.out.push_str(&unit);
        for at in 0..classes.len() {
            while let Some(first) = classes[at].split_off_first() {
                unit.clear();
                unit.push(*first);
                self.extend(&mut unit, &mut classes[at..]);
                self.out.push(JOINER);
                self.out.push_str(&unit);
                // Copies of a mark that has contracted with nothing will not do so either.
                if unit.len() == first.len_utf8() {
                    let same = classes[at].iter().take(LONG_RUN).take_while(|next| *next == first);
                    // The last copy is followed by another mark.
                    let (copies, rest) = classes[at].split_at(same.count().saturating_sub(1));
                    self.out.extend(copies);
                    classes[at] = rest;
                }
            }
        }
    }

    /// Moves the marks to `unit` that contract with it.
    fn extend(&mut self, unit: &mut String, classes: &mut [&[char]]) {
        for marks in classes {
            while marks.first().is_some_and(|mark| self.try_extend(unit, *mark)) {
                marks.split_off_first();
            }
        }
    }

    /// Appends `mark` to `unit` if they contract.
    fn try_extend(&mut self, unit: &mut String, mark: char) -> bool {
        let length = unit.len();
        unit.push(mark);
        let contracts = self.contractions.get(unit).copied().unwrap_or_else(|| {
            let contracts = self.contracts(&unit[..length], mark);
            self.contractions.insert(unit.clone(), contracts);
            contracts
        });
        if !contracts {
            unit.truncate(length);
        }
        contracts
    }

    /// A contraction may have the same weights as its characters. It then shows only by passing another mark.
    fn contracts(&self, unit: &str, mark: char) -> bool {
        ["", PASSED_MARK].into_iter().any(|between| {
            weights(self.icu, &format!("{unit}{between}{mark}"))
                != weights(self.icu, &format!("{unit}{between}{JOINER}{mark}"))
                && (between.is_empty() || class(mark) > PASSED_CLASS)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use icu_collator::options::CollatorOptions;

    const LOCALES: &str =
        "und sv da lt vi ru bo dz si my ja hu cs ar hi th el ko fr-CA ln yo en-u-kn";
    const BASES: &str = "a A o u ä ệ i I z и ྲ ླ ཀ ཷ か カ ー dzs ch ا ෙ ො က 각 1 - α เก";
    const MARKS: &str = "\u{300}\u{301}\u{302}\u{303}\u{304}\u{306}\u{307}\u{308}\u{30a}\u{30c}\u{316}\u{31b}\
        \u{323}\u{327}\u{328}\u{334}\u{344}\u{345}\u{5b0}\u{653}\u{654}\u{655}\u{93c}\u{94d}\u{dca}\u{e48}\u{f71}\
        \u{f72}\u{f73}\u{f74}\u{f80}\u{f81}\u{f84}\u{1037}\u{1039}\u{103a}\u{20d0}\u{3099}\u{1d165}";

    #[test]
    fn keys_of_long_runs_are_those_of_icu() {
        let (bases, marks) = (Vec::from_iter(BASES.split(' ')), Vec::from_iter(MARKS.chars()));
        let mut state = 1_usize;
        let mut below = |end: usize| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % end
        };
        for tag in LOCALES.split(' ') {
            for strength in [Strength::Primary, Strength::Tertiary, Strength::Identical] {
                let locale = icu_locale_core::Locale::try_from_str(tag).unwrap();
                let mut options = CollatorOptions::default();
                options.strength = Some(strength);
                let icu = CollatorBorrowed::try_new((&locale).into(), options).unwrap();
                for _ in 0..30 {
                    let mut text = String::new();
                    for length in [below(3), 100, below(50), 0] {
                        let few: Vec<char> =
                            (0..=below(5)).map(|_| marks[below(marks.len())]).collect();
                        text.push_str(bases[below(bases.len())]);
                        text.extend((0..length).map(|_| few[below(few.len())]));
                    }
                    assert!(has_long_run(&text), "{text:?}");
                    assert_eq!(
                        sort_key(&icu, &text),
                        whole_key(&icu, &text),
                        "{tag} {strength:?} {text:?}"
                    );
                }
            }
        }
    }
}
