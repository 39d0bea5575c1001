//! Unicode: normalization, case folding, and which characters are assigned.

use crate::args::text;
use datum::{Datum, letters};
use expr::limits::check_bytes;
use expr::registry::Registry;
use expr::work::STEP;
use expr::{Ctype, Invocation, Result};
use sql_error::SqlError;
use unicode_normalization::UnicodeNormalization as _;
use unicode_properties::{GeneralCategory, UNICODE_VERSION, UnicodeGeneralCategory as _};

pub(crate) fn register(r: &mut Registry) {
    r.strict("normalize(text, text=NFC) text", |args, call| Ok(normalized(args, call)?.into()));
    r.strict("is_normalized(text, text=NFC) bool", |args, call| {
        Ok(Datum::Bool(normalized(args, call)? == text(args, 0)?))
    });
}

pub(crate) fn register_late(r: &mut Registry) {
    r.strict("unicode_version() text", |_, _| {
        Ok(format!("{}.{}", UNICODE_VERSION.0, UNICODE_VERSION.1).into())
    });
    r.strict("unicode_assigned(text) bool", |args, _| {
        let is_assigned = |c: char| c.general_category() != GeneralCategory::Unassigned;
        Ok(text(args, 0)?.chars().all(is_assigned).into())
    });
    r.strict("casefold(text) text", |args, call| {
        let (value, ctype) = (text(args, 0)?, call.bound.ctype);
        // The C library has no case folding, so its collations use lower case.
        let lower = ctype.to_lower(value);
        if matches!(ctype, Ctype::Ascii | Ctype::Unicode) {
            return Ok(lower.into());
        }
        let mut out = String::with_capacity(lower.len());
        for c in lower.chars() {
            call.ctx.charge(STEP)?;
            push_folded(c, &mut out);
            check_bytes(out.len())?;
        }
        Ok(out.into())
    });
}

/// The full case folding of a character in lower case: `ß` becomes `ss`.
fn push_folded(c: char, out: &mut String) {
    match c {
        'ı' => out.push(c),
        // Cherokee folds to upper case.
        '\u{13f8}'..='\u{13fd}' | '\u{ab70}'..='\u{abbf}' => out.extend(letters::full_upper(c)),
        _ => out.extend(letters::full_upper(c).map(letters::lower)),
    }
}

fn normalized(args: &[Datum], call: &Invocation<'_>) -> Result<String> {
    let (value, form) = (text(args, 0)?, text(args, 1)?);
    // A run of combining marks is buffered whole.
    let chars = value.chars().inspect(|_| metering::step());
    let characters: &mut dyn Iterator<Item = char> = match form.to_ascii_uppercase().as_str() {
        "NFC" => &mut chars.nfc(),
        "NFD" => &mut chars.nfd(),
        "NFKC" => &mut chars.nfkc(),
        "NFKD" => &mut chars.nfkd(),
        _ => {
            let message = format!("invalid normalization form: {form}");
            return Err(SqlError::invalid_parameter(message));
        }
    };
    if value.is_ascii() {
        return Ok(value.to_owned());
    }
    let mut out = String::with_capacity(value.len());
    for c in characters {
        call.ctx.charge(STEP)?;
        out.push(c);
        check_bytes(out.len())?;
    }
    Ok(out)
}
