//! The text form of ranges: `empty`, `[1,5)`, `("2024-01-01 10:00:00",)`.

use crate::blanks::{is_blank, trim};
use crate::{ColumnType, Cut, Datum, Range, RangeType, Result, TypeContext, text};
use sql_error::{SqlError, sqlstate};

impl Range {
    pub(crate) fn parse(ty: &RangeType, input: &str, ctx: &TypeContext) -> Result<Self> {
        let bounds = split(trim(input)).map_err(|detail| {
            let message = format!("malformed range literal: \"{input}\"");
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
        })?;
        let Some([lower, upper]) = bounds else { return Ok(Self::empty(ty.clone())) };
        let element = ColumnType::plain(ty.element());
        let value = |bound: &Bound| match &bound.text {
            Some(text) => text::parse(&element, text, ctx),
            None => Ok(Datum::Null),
        };
        let lower = Cut::lower(value(&lower)?, lower.inclusive);
        Self::new(ty.clone(), lower, Cut::upper(value(&upper)?, upper.inclusive))
    }

    pub(crate) fn format(&self, ctx: &TypeContext, out: &mut String) {
        let Some((lower, upper)) = self.cuts() else { return out.push_str("empty") };
        let push_value = |cut: &Cut, out: &mut String| {
            let Some(value) = cut.value() else { return };
            let text = text::to_string(value, &self.ty().element(), ctx);
            if !text.is_empty() && !text.contains(|c| is_blank(c) || "\"\\()[],".contains(c)) {
                return out.push_str(&text);
            }
            out.extend(["\"", &text.replace('\\', "\\\\").replace('"', "\"\""), "\""]);
        };
        out.push(if matches!(lower, Cut::Before(_)) { '[' } else { '(' });
        push_value(lower, out);
        out.push(',');
        push_value(upper, out);
        out.push(if matches!(upper, Cut::After(_)) { ']' } else { ')' });
    }
}

struct Bound {
    /// `None` if the range is unbounded on this side.
    text: Option<String>,
    inclusive: bool,
}

/// The two bounds, or `None` for `empty`. The error is the detail of the message.
fn split(input: &str) -> Result<Option<[Bound; 2]>, &'static str> {
    if input.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("empty")) {
        return if input.len() == 5 { Ok(None) } else { Err("Junk after \"empty\" key word.") };
    }
    let mut chars =
        input.strip_prefix(['[', '(']).ok_or("Missing left parenthesis or bracket.")?.chars();
    let (lower, ',') = bound_text(&mut chars)? else {
        return Err("Missing comma after lower bound.");
    };
    let (upper, close @ (']' | ')')) = bound_text(&mut chars)? else {
        return Err("Too many commas.");
    };
    if chars.next().is_some() {
        return Err("Junk after right parenthesis or bracket.");
    }
    Ok(Some([
        Bound { text: lower, inclusive: input.starts_with('[') },
        Bound { text: upper, inclusive: close == ']' },
    ]))
}

/// A bound without its quotes and escapes, and the character that ends it.
fn bound_text(chars: &mut std::str::Chars<'_>) -> Result<(Option<String>, char), &'static str> {
    const ENDED: &str = "Unexpected end of input.";
    let (mut text, mut is_quoted) = (None, false);
    loop {
        let c = chars.next().ok_or(ENDED)?;
        if !is_quoted && matches!(c, ',' | ')' | ']') {
            return Ok((text, c));
        }
        let text = text.get_or_insert_with(String::new);
        match c {
            '\\' => text.push(chars.next().ok_or(ENDED)?),
            '"' if is_quoted && chars.as_str().starts_with('"') => text.extend(chars.next()),
            '"' => is_quoted = !is_quoted,
            c => text.push(c),
        }
    }
}
