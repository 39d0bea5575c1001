//! LIKE patterns whose only wildcard is `%`.

use memchr::memmem::Finder;
use serde::{Deserialize, Serialize};

/// Longer patterns are left to the general matcher, which hears cancel requests.
const PARTS_MAX: usize = 32;

/// Is sent as its parts.
#[derive(Clone, Serialize, Deserialize)]
#[serde(from = "Vec<Vec<u8>>", into = "Vec<Vec<u8>>")]
pub struct Like {
    /// The literal parts, between which the pattern has `%`.
    parts: Vec<Finder<'static>>,
}

impl Like {
    /// `None` if the pattern has another wildcard or an escape.
    pub fn new(pattern: &str) -> Option<Self> {
        let is_plain = !pattern.contains(['_', '\\']) && pattern.split('%').count() <= PARTS_MAX;
        is_plain.then(|| Vec::from_iter(pattern.split('%').map(Vec::from)).into())
    }

    #[inline]
    pub fn matches(&self, text: &[u8]) -> bool {
        let [first, middle @ .., last] = self.parts.as_slice() else {
            return self.parts.first().is_some_and(|only| only.needle() == text);
        };
        let mut rest = Some(text);
        if !first.needle().is_empty() {
            rest = text.strip_prefix(first.needle());
        }
        if !last.needle().is_empty() {
            rest = rest.and_then(|rest| rest.strip_suffix(last.needle()));
        }
        for part in middle {
            rest = rest.and_then(|rest| Some(&rest[part.find(rest)? + part.needle().len()..]));
        }
        rest.is_some()
    }
}

impl From<Vec<Vec<u8>>> for Like {
    fn from(parts: Vec<Vec<u8>>) -> Self {
        Self { parts: parts.iter().map(|part| Finder::new(part).into_owned()).collect() }
    }
}

impl From<Like> for Vec<Vec<u8>> {
    fn from(like: Like) -> Self {
        like.parts.iter().map(|part| part.needle().to_vec()).collect()
    }
}
