//! SASLprep (RFC 4013): the form of a password that clients hash.
//!
//! It must give exactly what libpq gives, which differs from the `stringprep` crate in two ways. libpq looks for prohibited
//! characters before it normalizes, not after. And it takes the direction of a character from Unicode 3.2, as the RFC says.

use std::borrow::Cow;
use stringprep::tables;
use unicode_normalization::UnicodeNormalization;

/// As PostgreSQL prepares it. A password that SASLprep prohibits is used as it is.
pub(super) fn prepared(password: &str) -> Cow<'_, str> {
    if password.is_ascii() {
        return password.into();
    }
    let mapped: String = password
        .chars()
        .map(|c| if tables::non_ascii_space_character(c) { ' ' } else { c })
        .filter(|c| !tables::commonly_mapped_to_nothing(*c))
        .collect();
    if mapped.is_empty() || mapped.contains(is_prohibited) || mixes_directions(&mapped) {
        return password.into();
    }
    mapped.nfkc().collect::<String>().into()
}

/// As the `stringprep` crate prepares it. Verifiers of data formats before 8 were made from this.
pub(super) fn prepared_formerly(password: &str) -> Cow<'_, str> {
    stringprep::saslprep(password)
        .ok()
        .filter(|prepared| !prepared.is_empty())
        .unwrap_or(password.into())
}

/// Tables C.2 to C.9 and A.1 of RFC 3454.
fn is_prohibited(c: char) -> bool {
    tables::ascii_control_character(c)
        || tables::non_ascii_control_character(c)
        || tables::private_use(c)
        || tables::non_character_code_point(c)
        || tables::inappropriate_for_plain_text(c)
        || tables::inappropriate_for_canonical_representation(c)
        || tables::change_display_properties_or_deprecated(c)
        || tables::tagging_character(c)
        || tables::unassigned_code_point(c)
}

/// Section 6 of RFC 3454. The only right-to-left characters that have changed since Unicode 3.2 are prohibited anyway.
fn mixes_directions(text: &str) -> bool {
    let right_to_left = tables::bidi_r_or_al;
    text.contains(right_to_left)
        && (text.contains(is_left_to_right)
            || !text.starts_with(right_to_left)
            || !text.ends_with(right_to_left))
}

/// Table D.2 of RFC 3454. The crate has today's classes, so those that have changed are listed.
fn is_left_to_right(c: char) -> bool {
    match u32::from(c) {
        0x17b4 | 0x17b5 | 0x1885 | 0x1886 => true,
        // The mathematical variants of nabla and of the partial differential.
        0x1d6c1 | 0x1d6db | 0x1d6fb | 0x1d715 | 0x1d735 => true,
        0x1d74f | 0x1d76f | 0x1d789 | 0x1d7a9 | 0x1d7c3 => true,
        0x0cbf | 0x0cc6 | 0x1734 | 0x2132 | 0x2800..=0x28ff | 0x302e | 0x302f => false,
        _ => tables::bidi_l(c),
    }
}
