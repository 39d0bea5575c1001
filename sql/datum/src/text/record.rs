//! The text input of composite types.

use crate::blanks::is_blank;
use crate::types::defined::Composite;
use crate::{Datum, Result, TypeContext, text};
use sql_error::{SqlError, sqlstate};

/// Reads `(1,"a b",)`: an empty field is NULL, and quotes and backslashes protect any character.
pub(super) fn parse_fields(
    composite: &Composite,
    input: &str,
    ctx: &TypeContext,
) -> Result<Vec<Datum>> {
    let malformed = |detail: &str| {
        SqlError::new(
            sqlstate::INVALID_TEXT_REPRESENTATION,
            format!("malformed record literal: \"{input}\""),
        )
        .with_detail(detail)
    };
    let body = input.trim_start_matches(is_blank).strip_prefix('(');
    let mut rest = body.ok_or_else(|| malformed("Missing left parenthesis."))?;
    let mut fields = Vec::with_capacity(composite.fields.len());
    for ty in &composite.fields {
        if !fields.is_empty() {
            rest = rest.strip_prefix(',').ok_or_else(|| malformed("Too few columns."))?;
        }
        fields.push(if rest.starts_with([',', ')']) {
            Datum::Null
        } else {
            let field = take_field(&mut rest);
            text::parse(ty, &field.ok_or_else(|| malformed("Unexpected end of input."))?, ctx)?
        });
    }
    let after = rest.strip_prefix(')').ok_or_else(|| malformed("Too many columns."))?;
    if !after.chars().all(is_blank) {
        return Err(malformed("Junk after right parenthesis."));
    }
    Ok(fields)
}

/// Leaves `rest` at the comma or parenthesis that ends the field. `None` if there is none.
fn take_field(rest: &mut &str) -> Option<String> {
    let (mut field, mut is_quoted) = (String::new(), false);
    let mut chars = rest.char_indices().peekable();
    loop {
        match chars.next()? {
            (at, ',' | ')') if !is_quoted => {
                *rest = &rest[at..];
                return Some(field);
            }
            (_, '\\') => field.push(chars.next()?.1),
            (_, '"') if is_quoted && chars.next_if(|(_, c)| *c == '"').is_some() => field.push('"'),
            (_, '"') => is_quoted = !is_quoted,
            (_, c) => field.push(c),
        }
    }
}
