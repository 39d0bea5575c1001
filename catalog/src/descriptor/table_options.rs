//! The stored form of a table's `WITH (...)`.

use super::expiry;
use crate::BoundSql;
use datum::{SqlType, TypeContext, text};
use serde::{Deserialize, Deserializer, Serialize, Serializer};

/// A table's options. They are stored as one list of names and texts.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TableOptions {
    /// Those that are not SQL, as given.
    pub plain: Vec<(String, String)>,
    /// The time at which a row expires.
    pub expiration: Option<BoundSql>,
}

impl TableOptions {
    /// The plain options.
    pub fn iter(&self) -> impl Iterator<Item = &(String, String)> {
        self.plain.iter()
    }

    /// All options, as `WITH (...)` would give them.
    pub(crate) fn texts(&self) -> impl Iterator<Item = (&str, &str)> {
        let expiration = self.expiration.iter().map(|sql| (expiry::EXPRESSION, sql.as_str()));
        expiration.chain(self.iter().map(|(name, value)| (name.as_str(), value.as_str())))
    }
}

impl Serialize for TableOptions {
    fn serialize<S: Serializer>(&self, serializer: S) -> std::result::Result<S::Ok, S::Error> {
        serializer.collect_seq(self.texts())
    }
}

impl<'de> Deserialize<'de> for TableOptions {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Self, D::Error> {
        let mut options = Self::default();
        for (name, value) in Vec::<(String, BoundSql)>::deserialize(deserializer)? {
            if name == expiry::EXPRESSION {
                options.expiration.get_or_insert(value);
            } else {
                options.plain.push((name, value.to_string()));
            }
        }
        Ok(options)
    }
}

pub(crate) fn boolean(value: &str) -> Option<bool> {
    text::parse(&SqlType::Bool.into(), value, &TypeContext::default()).ok()?.as_bool()
}
