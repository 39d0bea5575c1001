//! jsonb in memory: duplicate keys gone (the last wins), keys ordered by length, then bytes, numbers as numeric.

use crate::Numeric;

#[derive(Debug)]
pub enum Jsonb {
    Null,
    Bool(bool),
    Number(Numeric),
    String(Box<str>),
    Array(Vec<Jsonb>),
    Object(JsonbObject),
}

/// A copy is deep, and a value's size is not known in constant time. So each part passes a checkpoint.
impl Clone for Jsonb {
    fn clone(&self) -> Self {
        match self {
            Self::Null => Self::Null,
            Self::Bool(value) => Self::Bool(*value),
            Self::Number(number) => Self::Number(number.clone()),
            Self::String(text) => {
                metering::reserve(text.len());
                Self::String(text.clone())
            }
            Self::Array(items) => {
                metering::reserve(size_of_val(items.as_slice()));
                metering::charge(items.len());
                Self::Array(items.clone())
            }
            Self::Object(object) => {
                let keys: usize = object.entries.iter().map(|(key, _)| key.len()).sum();
                metering::reserve(keys + size_of_val(object.entries()));
                metering::charge(keys);
                Self::Object(object.clone())
            }
        }
    }
}

/// Entries sorted by key length, then by key bytes; keys are unique.
#[derive(Debug, Clone, Default)]
pub struct JsonbObject {
    entries: Vec<(Box<str>, Jsonb)>,
}

impl JsonbObject {
    /// Normalises: of equal keys the last one stays.
    pub fn from_entries(mut entries: Vec<(Box<str>, Jsonb)>) -> Self {
        metering::reserve(size_of_val(entries.as_slice()));
        // As those of a stored value are.
        if entries.is_sorted_by(|(a, _), (b, _)| (a.len(), a.as_bytes()) < (b.len(), b.as_bytes()))
        {
            entries.shrink_to_fit();
            return Self { entries };
        }
        entries.sort_by(|(a, _), (b, _)| (a.len(), a.as_bytes()).cmp(&(b.len(), b.as_bytes())));
        // The sort is stable, so of a run of equal keys the last was written last.
        let mut unique: Vec<(Box<str>, Jsonb)> = Vec::with_capacity(entries.len());
        for entry in entries {
            match unique.last_mut() {
                Some(last) if last.0 == entry.0 => *last = entry,
                _ => unique.push(entry),
            }
        }
        Self { entries: unique }
    }

    pub fn entries(&self) -> &[(Box<str>, Jsonb)] {
        &self.entries
    }

    pub fn into_entries(self) -> Vec<(Box<str>, Jsonb)> {
        self.entries
    }

    pub fn len(&self) -> usize {
        self.entries.len()
    }

    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    pub fn get(&self, key: &str) -> Option<&Jsonb> {
        self.entries
            .binary_search_by(|(k, _)| (k.len(), k.as_bytes()).cmp(&(key.len(), key.as_bytes())))
            .ok()
            .map(|at| &self.entries[at].1)
    }
}

impl Jsonb {
    pub fn object(entries: Vec<(Box<str>, Jsonb)>) -> Self {
        Jsonb::Object(JsonbObject::from_entries(entries))
    }

    /// `jsonb_typeof`.
    pub fn type_name(&self) -> &'static str {
        match self {
            Jsonb::Null => "null",
            Jsonb::Bool(_) => "boolean",
            Jsonb::Number(_) => "number",
            Jsonb::String(_) => "string",
            Jsonb::Array(_) => "array",
            Jsonb::Object(_) => "object",
        }
    }

    pub fn size_bytes(&self) -> usize {
        let heap = match self {
            Jsonb::Null | Jsonb::Bool(_) => 0,
            Jsonb::Number(n) => n.heap_bytes(),
            Jsonb::String(s) => s.len(),
            Jsonb::Array(items) => items.iter().map(Jsonb::size_bytes).sum(),
            Jsonb::Object(o) => o.entries.iter().map(|(k, v)| 16 + k.len() + v.size_bytes()).sum(),
        };
        std::mem::size_of::<Jsonb>() + heap
    }
}
