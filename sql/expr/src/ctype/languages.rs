//! The case mappings of Greek and Lithuanian, as ICU has them. Indexes store the results, so they must not change.
//!
//! <https://www.unicode.org/Public/UCD/latest/ucd/SpecialCasing.txt>, <https://icu.unicode.org/design/case/greek-upper>

use datum::letters::{self, full_upper, is_cased};
use unicode_normalization::char::{canonical_combining_class, decompose_canonical};

const DOT_ABOVE: char = '\u{307}';
const DIAERESIS: char = '\u{308}';
/// The combining class of the marks above a letter.
const ABOVE: u8 = 230;

/// The marks of a Greek letter. Its breathings and marks of length are dropped.
#[derive(Default)]
struct Marks {
    accent: bool,
    diaeresis: bool,
    iotas_below: usize,
}

impl Marks {
    /// False if `mark` is none of Greek.
    fn add(&mut self, mark: char) -> bool {
        match mark {
            '\u{300}'..='\u{303}' | '\u{311}' | '\u{342}' => self.accent = true,
            DIAERESIS => self.diaeresis = true,
            '\u{344}' => (self.accent, self.diaeresis) = (true, true),
            '\u{345}' => self.iotas_below += 1,
            '\u{304}' | '\u{306}' | '\u{313}' | '\u{314}' | '\u{343}' => {}
            _ => return false,
        }
        true
    }
}

/// Capitals have no accents. Where an accent has kept two vowels apart, a diaeresis now does: `άι` becomes `ΑΪ`.
pub(super) fn greek_upper(text: &str) -> String {
    let (mut out, mut rest) = (String::with_capacity(text.len()), text.chars().peekable());
    let (mut follows_letter, mut follows_accent) = (false, false);
    while let Some(c) = rest.next() {
        if !is_cased(c) || !matches!(c, '\u{370}'..='\u{3ff}' | '\u{1f00}'..='\u{1fff}') {
            out.extend(full_upper(c));
            (follows_letter, follows_accent) =
                (is_cased(c) || follows_letter && canonical_combining_class(c) != 0, false);
            continue;
        }
        let (mut letter, mut marks) = (c, Marks::default());
        decompose_canonical(c, |part| {
            if !marks.add(part) {
                letter = part
            }
        });
        let has_own_accent = marks.accent;
        while rest.next_if(|mark| marks.add(*mark)).is_some() {}
        let letter = full_upper(letter).next().unwrap_or(letter);
        let is_word = !follows_letter && !rest.peek().copied().is_some_and(is_cased);
        match letter {
            // The word "or" keeps its accent.
            'Η' if marks.accent && marks.iotas_below == 0 && is_word => {
                out.push_str(if has_own_accent { "Ή" } else { "Η\u{301}" })
            }
            'Ι' if marks.diaeresis || follows_accent => out.push('Ϊ'),
            'Υ' if marks.diaeresis || follows_accent => out.push('Ϋ'),
            _ => out.extend([letter].into_iter().chain(marks.diaeresis.then_some(DIAERESIS))),
        }
        out.extend(std::iter::repeat_n('Ι', marks.iotas_below));
        (follows_letter, follows_accent) =
            (true, "ΑΕΗΙΟΥΩ".contains(letter) && marks.accent && !marks.diaeresis);
    }
    out
}

/// An `i` or `j` keeps its dot under an accent.
pub(super) fn lithuanian_lower(text: &str) -> String {
    let mut dotted = String::with_capacity(text.len());
    for (at, c) in text.char_indices() {
        let mut marks = text[at + c.len_utf8()..]
            .chars()
            .map(canonical_combining_class)
            .take_while(|class| *class != 0);
        match c {
            'I' | 'J' | 'Į' if marks.any(|class| class == ABOVE) => dotted.extend([c, DOT_ABOVE]),
            'Ì' => dotted.push_str("I\u{307}\u{300}"),
            'Í' => dotted.push_str("I\u{307}\u{301}"),
            'Ĩ' => dotted.push_str("I\u{307}\u{303}"),
            _ => dotted.push(c),
        }
    }
    letters::to_lower(&dotted)
}

/// The reverse: the dot goes.
pub(super) fn lithuanian_upper(text: &str) -> String {
    let mut may_have_dot = false;
    let stays = |c: &char| {
        let is_dropped = may_have_dot && *c == DOT_ABOVE;
        may_have_dot = "ijįɨɉіјḭị".contains(*c)
            || may_have_dot && !matches!(canonical_combining_class(*c), 0 | ABOVE);
        !is_dropped
    };
    text.chars().filter(stays).flat_map(full_upper).collect()
}
