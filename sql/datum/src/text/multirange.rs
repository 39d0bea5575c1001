//! The text form of multiranges: `{}`, `{[1,3),[5,7)}`.

use crate::blanks::TrimBlanks;
use crate::{Multirange, Range, RangeType, Result, TypeContext};
use metering::Metered;
use sql_error::{SqlError, sqlstate};

impl Multirange {
    pub(crate) fn parse(ty: &RangeType, input: &str, ctx: &TypeContext) -> Result<Self> {
        let texts = split(input).map_err(|detail| {
            let message = format!("malformed multirange literal: \"{input}\"");
            SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message).with_detail(detail)
        })?;
        let ranges = texts.into_iter().map(|text| Range::parse(ty, text, ctx));
        Ok(Self::new(ty.clone(), ranges.metered().collect::<Result<_>>()?))
    }

    pub(crate) fn format(&self, ctx: &TypeContext, out: &mut String) {
        out.push('{');
        for (at, range) in self.ranges().iter().enumerate() {
            out.extend((at > 0).then_some(','));
            metering::step();
            range.format(ctx, out);
        }
        out.push('}');
    }
}

/// The texts of the ranges. The error is the detail of the message.
fn split(input: &str) -> Result<Vec<&str>, &'static str> {
    let mut rest = input.trim_start_blanks().strip_prefix('{').ok_or("Missing left brace.")?;
    let mut texts = Vec::new();
    loop {
        rest = rest.trim_start_blanks();
        if !(texts.is_empty() && rest.starts_with('}')) {
            let (text, after) = rest.split_at(range_length(rest)?);
            metering::step();
            texts.push(text);
            rest = after.trim_start_blanks();
        }
        rest = match rest.split_at_checked(1) {
            Some((",", after)) => after,
            Some(("}", after)) if after.trim_blanks().is_empty() => return Ok(texts),
            Some(("}", _)) => return Err("Junk after closing right brace."),
            _ if rest.is_empty() => return Err(ENDED),
            _ => return Err("Expected comma or end of multirange."),
        };
    }
}

const ENDED: &str = "Unexpected end of input.";

/// Of the range that `text` begins with.
fn range_length(text: &str) -> Result<usize, &'static str> {
    if text.get(..5).is_some_and(|word| word.eq_ignore_ascii_case("empty")) {
        return Ok(5);
    }
    if !text.starts_with(['[', '(']) {
        return Err(if text.is_empty() { ENDED } else { "Expected range start." });
    }
    let (mut chars, mut is_quoted) = (text.char_indices(), false);
    while let Some((at, c)) = chars.next() {
        match c {
            '\\' => _ = chars.next(),
            '"' => is_quoted = !is_quoted,
            ']' | ')' if !is_quoted => return Ok(at + 1),
            _ => {}
        }
    }
    Err(ENDED)
}
