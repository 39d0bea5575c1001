//! Sets of rows, described by the terms that they have. The rows with one term are that term's *postings*.

use super::keys::HEADER_BYTES;
use core_domain::{Key, Span};

#[derive(Clone, Debug, PartialEq)]
pub enum Postings {
    /// Terms do not narrow the rows. It is never a part of another set.
    Everything,
    /// The entries with this prefix.
    Term(Key),
    /// The entries of many terms.
    Spans(Vec<Span>),
    /// The same, where each row has at most one term.
    Between(Span),
    All(Vec<Postings>),
    /// The rows that are in at least so many of the sets.
    AtLeast(usize, Vec<Postings>),
    /// The rows of the first set that are not in the second.
    Except(Box<[Postings; 2]>),
}

/// A superset of the rows that satisfy a condition.
#[derive(Clone, Debug)]
pub struct TermQuery {
    pub postings: Postings,
    /// It holds no other rows.
    pub is_exact: bool,
}

/// An intersection reads at most so many sets, and leaves the others to the recheck.
const INTERSECTED_MAX: usize = 32;
/// A union of more terms is read whole and sorted, since a merge looks at every term for each row.
const MERGED_MAX: usize = 32;

impl TermQuery {
    pub(super) const EVERYTHING: Self = Self { postings: Postings::Everything, is_exact: false };
    pub const NOTHING: Self = Self { postings: Postings::Spans(Vec::new()), is_exact: true };

    pub fn all(parts: impl IntoIterator<Item = Self>) -> Self {
        let (mut sets, mut is_exact) = (Vec::<Postings>::new(), true);
        for part in parts {
            is_exact &= part.is_exact;
            let inner = match part.postings {
                Postings::Everything => continue,
                Postings::All(inner) => inner,
                other => vec![other],
            };
            for set in inner {
                if sets.iter_mut().any(|known| known.absorbs(&set)) {
                    continue;
                }
                match sets.len() < INTERSECTED_MAX {
                    true => sets.push(set),
                    false => is_exact = false,
                }
            }
        }
        match sets.len() {
            0 => Self::EVERYTHING,
            1 => Self { postings: sets.remove(0), is_exact },
            _ => Self { postings: Postings::All(sets), is_exact },
        }
    }

    pub fn any(parts: impl IntoIterator<Item = Self>) -> Self {
        let (mut sets, mut is_exact) = (Vec::new(), true);
        for part in parts {
            is_exact &= part.is_exact;
            match part.postings {
                Postings::Everything => return Self::EVERYTHING,
                Postings::AtLeast(1, inner) => sets.extend(inner),
                other => sets.push(other),
            }
        }
        if sets.len() > MERGED_MAX {
            let mut spans = Vec::new();
            for set in std::mem::take(&mut sets) {
                match set {
                    Postings::Term(prefix) => spans.push(Span::prefix(prefix)),
                    Postings::Spans(more) => spans.extend(more),
                    other => sets.push(other),
                }
            }
            sets.push(Postings::Spans(spans));
        }
        let postings = if sets.len() == 1 { sets.remove(0) } else { Postings::AtLeast(1, sets) };
        Self { postings, is_exact }
    }

    /// The rows that satisfy this condition and not `other`.
    pub(super) fn except(self, other: Self) -> Self {
        if self.postings == Postings::Everything || !other.is_exact {
            return self.inexact();
        }
        Self {
            postings: Postings::Except(Box::new([self.postings, other.postings])),
            is_exact: self.is_exact,
        }
    }

    pub(super) fn inexact(self) -> Self {
        self.exact_if(false)
    }

    pub(super) fn exact_if(self, is_exact: bool) -> Self {
        Self { is_exact: self.is_exact && is_exact, ..self }
    }
}

impl Postings {
    /// Becomes its intersection with `other`, if that is as simple as itself.
    fn absorbs(&mut self, other: &Self) -> bool {
        match (&*self, other) {
            (Self::Between(a), Self::Between(b))
                if a.start.as_slice()[..HEADER_BYTES] == b.start.as_slice()[..HEADER_BYTES] =>
            {
                *self = a.intersect(b).map_or(Self::Spans(Vec::new()), Self::Between);
                true
            }
            (own, other) => own == other,
        }
    }
}
