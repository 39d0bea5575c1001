//! Unicode normalization: `normalize(text, NFC)` and `text IS NFC NORMALIZED`.

use crate::args::text;
use crate::error::{ExprError, Result, check_bytes};
use crate::registry::{Invocation, Registry};
use crate::work::STEP;
use datum::Datum;
use unicode_normalization::UnicodeNormalization as _;

pub(super) fn register(r: &mut Registry) {
    r.strict("normalize(text, text=NFC) text", |args, call| Ok(normalized(args, call)?.into()));
    r.strict("is_normalized(text, text=NFC) bool", |args, call| {
        Ok(Datum::Bool(normalized(args, call)? == text(args, 0)?))
    });
}

fn normalized(args: &[Datum], call: &Invocation<'_>) -> Result<String> {
    let (value, form) = (text(args, 0)?, text(args, 1)?);
    let characters: &mut dyn Iterator<Item = char> = match form.to_ascii_uppercase().as_str() {
        "NFC" => &mut value.nfc(),
        "NFD" => &mut value.nfd(),
        "NFKC" => &mut value.nfkc(),
        "NFKD" => &mut value.nfkd(),
        _ => {
            let message = format!("invalid normalization form: {form}");
            return Err(ExprError::invalid_parameter(message));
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
