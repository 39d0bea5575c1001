//! What the optimizer reports about a plan: the hints that reproduce it, and what became of the hints that it was given.

use super::Hints;
use std::collections::HashSet;
use std::sync::{Arc, Mutex, PoisonError};

/// A statement with several queries remembers so many combinations of their plans.
const COMBINATIONS_MAX: usize = 8;

/// The choices that make up a plan.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outline {
    /// A hash of the choices. It is the same on all nodes, and depends on no estimate and no value.
    pub id: i64,
    /// They reproduce the plan.
    pub hints: String,
    /// An indented tree of its operators, tables and indexes, without any value.
    pub shape: String,
}

/// The plan that one execution of a statement has used.
#[derive(Clone, Debug)]
pub struct ExecutedPlan {
    pub outline: Arc<Outline>,
    pub pin: PinOutcome,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PinOutcome {
    /// The statement has no pin.
    None,
    Used,
    /// The statement was planned as if it had none, for this reason.
    Skipped(Arc<str>),
}

/// About the plan of one query. It is made with the plan, and cached with it.
#[derive(Debug)]
pub struct Report {
    pub outline: Arc<Outline>,
    /// One for each hint.
    pub verdicts: Vec<Verdict>,
    /// The first hint that is `Unfit`, and why.
    pub unfit: Option<Arc<str>>,
}

/// What became of a hint. Where it applies in several places, the greatest counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Verdict {
    /// It is for another query of the statement.
    Elsewhere,
    /// The plan lacks what it is about, such as a table that pruning has removed.
    Moot(&'static str),
    /// The plan does not follow it.
    Unfit(&'static str),
    Used,
}

/// What the queries of one bound statement share. Each of them is a call of the optimizer.
#[derive(Debug)]
pub struct Steerable {
    /// Those of its text.
    pub hints: Option<Arc<Hints>>,
    /// All that a hint can call its relations.
    pub names: HashSet<String>,
    pub queries: usize,
    combinations: Mutex<Vec<Combination>>,
}

#[derive(Debug)]
struct Combination {
    parts: Vec<Arc<Outline>>,
    whole: Arc<Outline>,
}

impl Outline {
    /// The id of a plan with these choices: 64-bit FNV-1a, which no release may change.
    pub fn id_of<'c>(choices: impl IntoIterator<Item = &'c [u8]>) -> i64 {
        let bytes = choices.into_iter().flat_map(|choice| choice.iter().chain(&[0]));
        let step = |hash: u64, byte: &u8| (hash ^ u64::from(*byte)).wrapping_mul(0x0100_0000_01b3);
        bytes.fold(0xcbf2_9ce4_8422_2325, step).cast_signed()
    }
}

impl Report {
    pub fn new(outline: Outline, hints: Option<&Hints>, verdicts: Vec<Verdict>) -> Self {
        let mut judged = hints.map_or(&[][..], Hints::list).iter().zip(&verdicts);
        let unfit = judged.find_map(|(hint, verdict)| match verdict {
            Verdict::Unfit(reason) => Some(format!("{}: {reason}", hint.text).into()),
            Verdict::Elsewhere | Verdict::Moot(_) | Verdict::Used => None,
        });
        Self { outline: Arc::new(outline), verdicts, unfit }
    }
}

impl Verdict {
    /// Why the hint was not used.
    pub fn reason(self) -> Option<&'static str> {
        match self {
            Self::Elsewhere => Some("the optimizer has nothing to choose there"),
            Self::Moot(reason) | Self::Unfit(reason) => Some(reason),
            Self::Used => None,
        }
    }
}

impl Steerable {
    pub fn new(hints: Option<Arc<Hints>>, names: HashSet<String>, queries: usize) -> Self {
        Self { hints, names, queries, combinations: Mutex::default() }
    }

    /// The outline of the statement, if its queries have these.
    pub(crate) fn combined(&self, parts: Vec<Arc<Outline>>) -> Arc<Outline> {
        let mut known = self.combinations.lock().unwrap_or_else(PoisonError::into_inner);
        let is_same =
            |own: &&Combination| own.parts.iter().zip(&parts).all(|(a, b)| Arc::ptr_eq(a, b));
        if let Some(combination) = known.iter().find(is_same) {
            return combination.whole.clone();
        }
        let ids = Vec::from_iter(parts.iter().map(|part| part.id.to_be_bytes()));
        let hints = parts.iter().map(|part| &*part.hints).filter(|hints| !hints.is_empty());
        let whole = Arc::new(Outline {
            id: Outline::id_of(ids.iter().map(|id| &id[..])),
            hints: Vec::from_iter(hints).join(" "),
            shape: Vec::from_iter(parts.iter().map(|part| &*part.shape)).join("\n"),
        });
        if known.len() == COMBINATIONS_MAX {
            known.remove(0);
        }
        known.push(Combination { parts, whole: whole.clone() });
        whole
    }
}
