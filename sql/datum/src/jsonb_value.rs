//! The jsonb of a [`Datum`](crate::Datum).
//!
//! Most documents that a statement reads are only printed, stored again, or asked for a field. So one that comes from a row keeps
//! its [payload](crate::codec), and builds its tree only if something needs that.

use crate::jsonb_codec::read_jsonb;
use crate::{Jsonb, json, stored_jsonb};
use std::fmt;
use std::ops::Deref;
use std::sync::{Arc, OnceLock};

/// A larger document is decoded at once, so that no function allocates much merely by looking at its argument.
const PAYLOAD_BYTES_MAX: usize = 16 << 10;

#[derive(Clone)]
pub struct JsonbValue(Arc<Forms>);

/// It has at least one of them.
struct Forms {
    /// It is well formed. The number is what its tree takes.
    payload: Option<(Box<[u8]>, usize)>,
    tree: OnceLock<Jsonb>,
}

impl JsonbValue {
    /// `None` if `payload` is damaged.
    pub(crate) fn read(mut payload: &[u8]) -> Option<Self> {
        let measured = (payload.len() <= PAYLOAD_BYTES_MAX).then(|| stored_jsonb::measure(payload));
        let Some(tree_bytes) = measured.flatten() else {
            return read_jsonb(&mut payload).map(Self::from);
        };
        let payload = Some((payload.into(), tree_bytes));
        Some(Self(Arc::new(Forms { payload, tree: OnceLock::new() })))
    }

    /// The bytes that it was read from, if it has kept them.
    pub fn payload(&self) -> Option<&[u8]> {
        self.0.payload.as_ref().map(|(payload, _)| &**payload)
    }

    /// The operator `->`.
    pub fn member(&self, key: &str) -> Option<Self> {
        match (self.payload(), self.0.tree.get()) {
            (Some(payload), None) => Self::read(stored_jsonb::member(payload, key)?),
            _ => self.tree_member(key).cloned().map(Self::from),
        }
    }

    /// The operator `->>`: a string has no quotes, and JSON's null is NULL.
    pub fn member_text(&self, key: &str) -> Option<Arc<str>> {
        if let (Some(payload), None) = (self.payload(), self.0.tree.get()) {
            let text = stored_jsonb::field_text(payload, &[key])??;
            return std::str::from_utf8(&text).ok().map(Arc::from);
        }
        match self.tree_member(key)? {
            Jsonb::Null => None,
            Jsonb::String(text) => {
                metering::reserve(text.len());
                Some(Arc::from(&**text))
            }
            other => {
                let mut text = String::new();
                json::format(other, &mut text);
                metering::reserve(text.len());
                Some(text.into())
            }
        }
    }

    /// Appends its text.
    pub fn format(&self, out: &mut String) {
        match self.payload() {
            Some(mut payload) => stored_jsonb::format(&mut payload, out).expect("it was measured"),
            None => json::format(self, out),
        }
    }

    /// It counts the tree before that is built.
    pub fn size_bytes(&self) -> usize {
        match &self.0.payload {
            Some((payload, tree_bytes)) => payload.len() + tree_bytes,
            None => Jsonb::size_bytes(self),
        }
    }

    /// The address of its allocation, if a clone of it exists.
    pub fn shared_address(&self) -> Option<usize> {
        (Arc::strong_count(&self.0) > 1).then(|| Arc::as_ptr(&self.0).addr())
    }

    /// Whether the two are known to be identical, without a look at their trees.
    pub fn is_copy_of(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.0, &other.0)
            || self.payload().is_some() && self.payload() == other.payload()
    }

    fn tree_member(&self, key: &str) -> Option<&Jsonb> {
        let Jsonb::Object(object) = &**self else { return None };
        object.get(key)
    }
}

impl From<Jsonb> for JsonbValue {
    fn from(tree: Jsonb) -> Self {
        Self(Arc::new(Forms { payload: None, tree: tree.into() }))
    }
}

impl Deref for JsonbValue {
    type Target = Jsonb;

    #[inline]
    fn deref(&self) -> &Jsonb {
        self.0.tree.get_or_init(|| {
            let tree = self.payload().and_then(|mut payload| read_jsonb(&mut payload));
            tree.expect("a value without a tree has a payload that was measured")
        })
    }
}

impl fmt::Debug for JsonbValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        Jsonb::fmt(self, f)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Datum;
    use crate::codec::write_datum;

    const DOCUMENT: &str =
        r#"{"a": null, "b": [1.50, true, false, [], {}], "c": {"d": "x\n\"é\u0001"}, "ee": "y"}"#;

    fn payload(value: &JsonbValue) -> Vec<u8> {
        let mut payload = Vec::new();
        write_datum(&Datum::Jsonb(value.clone()), &mut payload);
        payload
    }

    fn text(value: &JsonbValue) -> String {
        let mut text = String::new();
        value.format(&mut text);
        text
    }

    #[test]
    fn a_payload_answers_as_its_tree_does_and_builds_none() {
        let parsed = JsonbValue::from(json::parse(DOCUMENT).unwrap());
        let read = JsonbValue::read(&payload(&parsed)).unwrap();
        assert_eq!((text(&read), text(&parsed)), (DOCUMENT.into(), DOCUMENT.into()));
        assert_eq!(payload(&read), payload(&parsed));
        assert_eq!(read.size_bytes(), parsed.size_bytes() + payload(&parsed).len());
        for key in ["a", "b", "c", "d", "ee", ""] {
            assert_eq!(read.member_text(key), parsed.member_text(key), "{key}");
            assert_eq!(read.member(key).as_ref().map(text), parsed.member(key).as_ref().map(text));
        }
        assert!(read.0.tree.get().is_none());
        assert!(*read == *parsed);
    }

    #[test]
    fn a_damaged_payload_is_refused_when_it_is_read_or_not_at_all() {
        let whole = payload(&json::parse(DOCUMENT).unwrap().into());
        for (at, byte) in (0..whole.len()).flat_map(|at| [0, 3, 5, 6, 0xff].map(|byte| (at, byte)))
        {
            assert!(JsonbValue::read(&whole[..at]).is_none());
            let mut damaged = whole.clone();
            damaged[at] = byte;
            if let Some(read) = JsonbValue::read(&damaged) {
                assert_eq!(text(&read), text(&Jsonb::clone(&read).into()), "{byte} at {at}");
            }
        }
    }
}
