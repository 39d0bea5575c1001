//! The order of text in a language, by ICU.
//!
//! A deterministic collation orders texts that ICU cannot tell apart by their bytes, so only equal bytes are equal. In
//! a nondeterministic one such texts are equal, and they have the same sort key.
//!
//! Where values are ordered by their bytes, in sorts and in index keys, a text is replaced by its *sort key*. That is a
//! text too, so the value keeps its type:
//!
//! ```text
//! sort key ::= for each byte b of ICU's key the character b + 1 | U+0001 | the text itself
//! nondeterministic ::= the same, with "?" in place of the text
//! of citext ::= ICU's key in hexadecimal digits | U+0001 | the text, both of its lower case
//! ```

mod locale;
mod marks;
#[cfg(test)]
mod tests;

use crate::{ArrayValue, Datum, RecordValue, Result, SqlType, citext};
use icu_collator::CollatorBorrowed;
use metering::Metered;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::cmp::Ordering;
use std::fmt;
use std::sync::Arc;

/// The CLDR release behind the sort keys. Indexes store them, so a release of ICU that changes a key needs a new
/// version here, and a rebuild of the indexes that have recorded this one.
pub const COLLATION_VERSION: &str = "49.0";

/// Ends ICU's part of a sort key, which has no zero byte.
const SEPARATOR: char = '\u{1}';

/// Follows the version in the stored form, so that a release without such collators refuses it.
const NONDETERMINISTIC: &str = " nondeterministic";

/// Stands for the text in the key of a nondeterministic collator. Messages that quote a key show it.
const ANY_SPELLING: &str = "?";

/// ICU's comparison walks back through a common prefix of digits or possible contractions, in quadratic time.
const COMMON_PREFIX_BYTES_MAX: usize = 1024;

/// Orders texts by the rules of one locale. Equal if their language tags and their determinism are.
#[derive(Clone)]
pub struct Collator(Arc<Rules>);

struct Rules {
    tag: String,
    is_deterministic: bool,
    icu: CollatorBorrowed<'static>,
}

/// How the texts within a value are ordered, where that is not by their bytes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TextOrder {
    /// Every text, also in arrays and records.
    All(Collator),
    /// For records and arrays of them: the order of each field.
    Fields(Arc<[Option<TextOrder>]>),
}

impl SqlType {
    /// Whether it is text, or an array of text, and so has a collation.
    pub fn is_collatable(&self) -> bool {
        match self {
            Self::Array(element) => element.is_collatable(),
            other => other.is_text_like() || *other == Self::Citext,
        }
    }
}

impl Collator {
    /// `locale` is a language tag (`de-u-co-phonebk`), or in ICU's older form (`de_DE@collation=phonebook`).
    ///
    /// # Errors
    /// 22023 if it is neither, 0A000 for a keyword that the library lacks.
    pub fn new(locale: &str) -> Result<Self> {
        Self::open(locale, true)
    }

    /// One for which texts are equal if ICU cannot tell them apart.
    ///
    /// # Errors
    /// As [`new`](Self::new).
    pub fn nondeterministic(locale: &str) -> Result<Self> {
        Self::open(locale, false)
    }

    fn open(locale: &str, is_deterministic: bool) -> Result<Self> {
        let (tag, icu) = locale::open(locale)?;
        Ok(Self(Arc::new(Rules { tag, is_deterministic, icu })))
    }

    /// Whether only equal bytes are equal.
    pub fn is_deterministic(&self) -> bool {
        self.0.is_deterministic
    }

    pub fn tag(&self) -> &str {
        &self.0.tag
    }

    pub fn language(&self) -> &str {
        self.tag().split('-').next().unwrap_or_default()
    }

    pub fn compare(&self, a: &str, b: &str) -> Ordering {
        let order = match is_slow_to_compare(a, b) {
            true if a == b => Ordering::Equal,
            true => self.weights(a).cmp(&self.weights(b)),
            false => self.0.icu.compare(a, b),
        };
        if self.is_deterministic() { order.then_with(|| a.cmp(b)) } else { order }
    }

    /// `value` with each text in it replaced by its sort key.
    pub fn key(&self, ty: &SqlType, value: &Datum) -> Datum {
        match value {
            Datum::Text(text) if ty.is_text_like() => {
                Datum::text(self.text_key(significant(ty, text)))
            }
            Datum::Citext(text) => Datum::Citext(self.citext_key(&citext::fold(text)).into()),
            Datum::Array(array) => {
                // An array that is cast to `char[]` keeps the element type in its value.
                let element = ty.element_type().filter(|own| *own == SqlType::Bpchar);
                map_items(array, |item| self.key(element.as_ref().unwrap_or(&array.element), item))
            }
            Datum::Record(record) => map_fields(record, |_, ty, field| self.key(ty, field)),
            other => other.clone(),
        }
    }

    /// The text, or array of texts, whose [`key`](Self::key) this is. `char(n)` has lost its trailing blanks.
    /// The key of a nondeterministic collator does not hold the text.
    pub fn value_of(key: &Datum) -> Datum {
        let text = |key: &str| Arc::from(key.split_once(SEPARATOR).map_or("", |(_, text)| text));
        match key {
            Datum::Text(key) => Datum::Text(text(key)),
            Datum::Citext(key) => Datum::Citext(text(key)),
            Datum::Array(array) => map_items(array, Self::value_of),
            other => other.clone(),
        }
    }

    fn weights(&self, text: &str) -> Vec<u8> {
        // ICU passes no checkpoint. A character may have several weights on each level.
        metering::reserve(text.len() * if text.is_ascii() { 4 } else { 32 });
        marks::sort_key(&self.0.icu, text)
    }

    /// In digits, which stay as they are when the key is folded to lower case.
    fn citext_key(&self, folded: &str) -> String {
        let digits = self.weights(folded).into_iter().flat_map(|byte| [byte >> 4, byte & 15]);
        let digits = digits.filter_map(|digit| char::from_digit(digit.into(), 16));
        digits.chain([SEPARATOR]).chain(self.spelling(folded).chars()).metered().collect()
    }

    fn text_key(&self, text: &str) -> String {
        let weights = self.weights(text);
        metering::reserve(2 * weights.len() + text.len());
        let mut key = String::with_capacity(2 * weights.len() + text.len());
        key.extend(weights.into_iter().filter_map(|byte| char::from_u32(u32::from(byte) + 1)));
        key.push(SEPARATOR);
        key.push_str(self.spelling(text));
        key
    }

    fn spelling<'t>(&self, text: &'t str) -> &'t str {
        if self.is_deterministic() { text } else { ANY_SPELLING }
    }
}

impl TextOrder {
    /// Whether only values with equal bytes have equal keys.
    pub fn is_deterministic(&self) -> bool {
        match self {
            Self::All(collator) => collator.is_deterministic(),
            Self::Fields(orders) => orders.iter().flatten().all(Self::is_deterministic),
        }
    }

    /// The collator, if it is the same for the whole value.
    pub fn collator(&self) -> Option<&Collator> {
        match self {
            Self::All(collator) => Some(collator),
            Self::Fields(_) => None,
        }
    }

    /// A value of the same type, such that keys compare by their bytes as the values do in this order.
    pub fn key(&self, ty: &SqlType, value: &Datum) -> Datum {
        match (self, value) {
            (Self::All(collator), _) => collator.key(ty, value),
            (Self::Fields(_), Datum::Array(array)) => {
                map_items(array, |item| self.key(&array.element, item))
            }
            (Self::Fields(orders), Datum::Record(record)) => {
                map_fields(record, |at, ty, field| match orders.get(at) {
                    Some(Some(order)) => order.key(ty, field),
                    _ => field.clone(),
                })
            }
            (Self::Fields(_), other) => other.clone(),
        }
    }
}

/// [`compare_as`](crate::compare_as), with texts in `order` if there is one.
pub fn compare_in(order: Option<&TextOrder>, ty: &SqlType, a: &Datum, b: &Datum) -> Ordering {
    match (order, a, b) {
        (None, ..) => crate::compare_as(ty, a, b),
        (Some(TextOrder::All(collator)), Datum::Text(a), Datum::Text(b)) => {
            collator.compare(significant(ty, a), significant(ty, b))
        }
        (Some(order), ..) => order.key(ty, a).compare(&order.key(ty, b)),
    }
}

/// Whether ICU's comparison may take quadratic time. Sort keys never do.
fn is_slow_to_compare(a: &str, b: &str) -> bool {
    let [start_a, start_b] = [a, b].map(|text| text.as_bytes().get(..COMMON_PREFIX_BYTES_MAX));
    (start_a.is_some() && start_a == start_b) || marks::has_long_run(a) || marks::has_long_run(b)
}

fn significant<'t>(ty: &SqlType, text: &'t str) -> &'t str {
    if *ty == SqlType::Bpchar { text.trim_end_matches(' ') } else { text }
}

fn map_items(array: &ArrayValue, map: impl Fn(&Datum) -> Datum) -> Datum {
    let (element, dims) = (array.element.clone(), array.dims.clone());
    Datum::Array(Arc::new(ArrayValue {
        element,
        dims,
        items: array.items.iter().map(map).collect(),
    }))
}

fn map_fields(record: &RecordValue, map: impl Fn(usize, &SqlType, &Datum) -> Datum) -> Datum {
    let mut copy = record.clone();
    for (at, (field, ty)) in copy.fields.iter_mut().zip(record.types.iter()).enumerate() {
        *field = map(at, ty, field);
    }
    Datum::Record(Arc::new(copy))
}

impl PartialEq for Collator {
    fn eq(&self, other: &Self) -> bool {
        self.tag() == other.tag() && self.is_deterministic() == other.is_deterministic()
    }
}

impl Eq for Collator {}

impl fmt::Debug for Collator {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.tag())
    }
}

/// Stored as its tag and [`COLLATION_VERSION`].
impl Serialize for Collator {
    fn serialize<S: Serializer>(&self, to: S) -> std::result::Result<S::Ok, S::Error> {
        let mark = if self.is_deterministic() { "" } else { NONDETERMINISTIC };
        (self.tag(), format!("{COLLATION_VERSION}{mark}")).serialize(to)
    }
}

/// Another version is refused: its index entries would be looked for in the wrong places.
impl<'de> Deserialize<'de> for Collator {
    fn deserialize<D: Deserializer<'de>>(from: D) -> std::result::Result<Self, D::Error> {
        use serde::de::Error;
        let (tag, version) = <(String, String)>::deserialize(from)?;
        let unmarked = version.strip_suffix(NONDETERMINISTIC);
        if unmarked.unwrap_or(&version) != COLLATION_VERSION {
            return Err(D::Error::custom(format_args!(
                "collation \"{tag}\" has version {version}, but this program has {COLLATION_VERSION}"
            )));
        }
        Self::open(&tag, unmarked.is_none()).map_err(D::Error::custom)
    }
}
