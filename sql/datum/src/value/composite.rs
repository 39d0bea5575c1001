//! Values of composite types, and their text input.

use super::{Composite, DefinedType};
use crate::blanks::is_blank;
use crate::{Datum, DatumError, RecordValue, Result, SqlType, TypeContext, text};
use std::sync::Arc;

impl DefinedType {
    /// A value of this composite type. Fields that were added after `fields` was stored are NULL.
    pub fn record(self: &Arc<Self>, mut fields: Vec<Datum>) -> Datum {
        let Some(composite) = self.composite() else { return Datum::Null };
        fields.resize(composite.fields.len(), Datum::Null);
        Datum::Record(Arc::new(RecordValue {
            names: Some(composite.names.clone()),
            types: composite.types.clone(),
            fields,
            of: Some(self.clone()),
        }))
    }
}

impl RecordValue {
    /// The field that `ty` has at `index`. If the type is altered while a routine runs, a plan and a value can have different
    /// definitions of it. A field that this value lacks is NULL.
    ///
    /// # Errors
    /// 42804 if it has another type there.
    pub fn field(&self, ty: &SqlType, index: usize) -> Result<Datum> {
        let at = match self.other_definition(ty) {
            Some((own, wanted)) => own.find_field(wanted, index)?,
            None => Some(index),
        };
        Ok(at.and_then(|at| self.fields.get(at)).cloned().unwrap_or_default())
    }

    /// Its own definition and that of `ty`, if they are of one type and may differ.
    fn other_definition<'a>(&'a self, ty: &'a SqlType) -> Option<(&'a Composite, &'a Composite)> {
        let (own, wanted) = (self.of.as_ref()?, ty.defined()?);
        let may_differ = own.oid == wanted.oid && !Arc::ptr_eq(own, wanted);
        own.composite().zip(wanted.composite()).filter(|_| may_differ)
    }
}

impl SqlType {
    /// Whether both are one composite type, or arrays of it, but with other fields at some depth.
    pub fn is_altered_from(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(own), Self::Array(other)) => own.is_altered_from(other),
            (Self::Defined(own), Self::Defined(other))
                if own.oid == other.oid && !Arc::ptr_eq(own, other) =>
            {
                own.composite().zip(other.composite()).is_some_and(|(own, other)| {
                    own.identity != other.identity
                        || own.names != other.names
                        || own.fields != other.fields
                        || own.types.iter().zip(&*other.types).any(|(a, b)| a.is_altered_from(b))
                })
            }
            _ => false,
        }
    }
}

impl Composite {
    /// The position here of the field that `other`, another definition of the type, has at `index`.
    pub fn position_of(&self, other: &Self, index: usize) -> Option<usize> {
        let name = other.names.get(index)?;
        match (&self.identity, &other.identity) {
            (Some(own), Some(theirs)) if own.numbering == theirs.numbering => {
                position_near(&own.ids, &theirs.ids[index], index)
            }
            (Some(own), Some(theirs)) if own.layout == theirs.layout => {
                (index < self.fields.len()).then_some(index)
            }
            (Some(_), Some(_)) => position_near(&self.names, name, index),
            // Without ids, a new name with the same position and type counts as a rename.
            _ => position_near(&self.names, name, index).or_else(|| {
                let is_new = self.names.get(index).is_some_and(|own| !other.names.contains(own));
                (is_new && self.types[index] == other.types[index]).then_some(index)
            }),
        }
    }

    /// As [`position_of`](Self::position_of), for a field that must have kept its type.
    fn find_field(&self, other: &Self, index: usize) -> Result<Option<usize>> {
        let Some(at) = self.position_of(other, index) else { return Ok(None) };
        let name = &other.names[index];
        match self.types[at] == other.types[index] {
            true => Ok(Some(at)),
            false => Err(DatumError::new("42804", format!("attribute \"{name}\" has wrong type"))
                .with_detail(format!(
                    "The value has type {}, but the query expects {}.",
                    self.types[at], other.types[index]
                ))),
        }
    }
}

/// Looks at `likely` first, because most fields have not moved.
fn position_near<T: PartialEq>(items: &[T], wanted: &T, likely: usize) -> Option<usize> {
    if items.get(likely) == Some(wanted) {
        return Some(likely);
    }
    items.iter().position(|item| item == wanted)
}

/// Reads `(1,"a b",)`: an empty field is NULL, and quotes and backslashes protect any character.
pub(crate) fn parse_fields(
    composite: &Composite,
    input: &str,
    ctx: &TypeContext,
) -> Result<Vec<Datum>> {
    let malformed = |detail: &str| {
        DatumError::new("22P02", format!("malformed record literal: \"{input}\""))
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
