//! Letters and their cases in Unicode 17.
//!
//! Indexes store what `lower`, `upper`, `citext`, text search and trigrams make of a text, so these answers must not change.
//! The standard library's answers change with the compiler's version of Unicode. This module undoes the changes.

/// Whether a later version of Unicode added `c` as a letter or a digit.
#[inline]
fn is_later_addition(c: char) -> bool {
    matches!(
        u32::from(c),
        0x558 | 0x58b..=0x58c | 0x5c8..=0x5c9 | 0x208f | 0x209d..=0x209f | 0xa7dd | 0xa7e2
            | 0xab6c..=0xab6d | 0x107bb..=0x107bf | 0x10ecb..=0x10ecd | 0x10ed9..=0x10eee
            | 0x10ef3 | 0x10ef5 | 0x10ef7..=0x10ef8 | 0x11b0a | 0x11df0..=0x11df1 | 0x1246f
            | 0x12475..=0x1247f | 0x12550..=0x12686 | 0x18cd6..=0x18cda | 0x18d1f..=0x18d20
            | 0x18e00..=0x19191 | 0x191a0..=0x191d2 | 0x1b123..=0x1b128 | 0x1b168 | 0x1d6a6
            | 0x1df1f..=0x1df24 | 0x1df2b..=0x1df81 | 0x1df90..=0x1df96 | 0x1dfcd..=0x1dfff
            | 0x2b81e | 0x3d000..=0x3fc3f
    )
}

/// Whether a later version of Unicode gave `c` a case mapping.
#[inline]
fn has_later_case(c: char) -> bool {
    matches!(c, 'ɷ' | 'ɼ' | 'ꭋ' | 'ꭌ') || is_later_addition(c)
}

#[inline]
pub fn is_alphabetic(c: char) -> bool {
    c.is_alphabetic() && !is_later_addition(c)
}

#[inline]
pub fn is_numeric(c: char) -> bool {
    c.is_numeric() && !is_later_addition(c)
}

pub fn is_cased(c: char) -> bool {
    (c.is_lowercase() || c.is_uppercase()) && !is_later_addition(c)
}

/// The simple mapping. Only `İ` has a longer full one: `i` and a combining dot.
#[inline]
pub fn lower(c: char) -> char {
    c.to_lowercase().next().filter(|_| !has_later_case(c)).unwrap_or(c)
}

/// The full mapping: `ß` becomes `SS`.
#[inline]
pub fn full_upper(c: char) -> impl ExactSizeIterator<Item = char> {
    let is_kept = has_later_case(c);
    // Any character without a case stands in for `c`, so that both branches have one type.
    let mapping = if is_kept { ' ' } else { c }.to_uppercase();
    mapping.map(move |upper| if is_kept { c } else { upper })
}

pub fn to_upper(text: &str) -> String {
    text.chars().flat_map(full_upper).collect()
}

/// The full mapping, in which `Σ` at the end of a word becomes `ς`.
pub fn to_lower(text: &str) -> String {
    let (mut out, mut start) = (String::with_capacity(text.len()), 0);
    for (at, kept) in text.match_indices(is_later_addition) {
        out += &text[start..at].to_lowercase();
        out += kept;
        start = at + kept.len();
    }
    out + &text[start..].to_lowercase()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// If a new compiler fails this test, add what its version of Unicode changed to the two lists above.
    #[test]
    fn every_character_is_as_in_unicode_17() {
        let mut hash = 0_u32;
        for c in char::MIN..=char::MAX {
            let text = c.to_string();
            let classes = [is_alphabetic(c), is_numeric(c), is_cased(c)].map(u32::from);
            let cases = format!("{}{}{}", lower(c), to_lower(&text), to_upper(&text));
            for part in cases.chars().map(u32::from).chain(classes) {
                hash = hash.wrapping_mul(31).wrapping_add(part);
            }
        }
        assert_eq!(hash, 3_088_318_119);
    }

    #[test]
    fn a_later_letter_ends_a_word() {
        assert_eq!(to_lower("ΑΣ\u{a7dd}ΑΣΑ"), "ας\u{a7dd}ασα");
    }
}
