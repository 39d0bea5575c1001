//! Hints in pg_hint_plan's syntax, and outlines: the hints that reproduce a plan.
//!
//! ```text
//! /*+ IndexScan(o orders_user) NestLoop(u o) Leading((u o)) */ SELECT ... FROM users u JOIN orders o ...
//!
//! parse.rs    from text to `Hints`
//! outline.rs  what the optimizer reports about a plan and its hints
//! ```
//!
//! A hint only ranks the plans that are right for its query anyway. Nothing here fails: what is wrong with a hint stays in the
//! list, for EXPLAIN to report. `docs/guides/hints.md` describes each hint.

mod outline;
mod parse;

pub use outline::{ExecutedPlan, Outline, PinOutcome, Report, Steerable, Verdict};

use crate::options::{Executor, Methods, Options};
use std::borrow::Cow;
use std::fmt;
use std::ops::Range;

/// The hints of one comment or pin, in their order.
#[derive(Debug, Default, PartialEq)]
pub struct Hints(Vec<Hint>);

#[derive(Debug, PartialEq)]
pub struct Hint {
    /// With one blank between arguments, and quotes only where they are needed.
    pub text: String,
    /// The aliases that it names.
    pub relations: Vec<String>,
    pub kind: Kind,
}

#[derive(Debug, PartialEq)]
pub enum Kind {
    /// Without `methods`, it names one that does not exist here.
    Scan {
        methods: Methods,
        is_negated: bool,
        indexes: Indexes,
    },
    DisableIndex(Indexes),
    /// The same for the join of exactly these relations.
    Join {
        methods: Methods,
        is_negated: bool,
    },
    Memoize {
        is_negated: bool,
    },
    /// Each pair has the two sides of one join, as positions in `relations`. If it `is_directed`, the outer side comes first.
    Leading {
        pairs: Vec<[Range<usize>; 2]>,
        is_directed: bool,
    },
    Rows(Correction),
    Parallel {
        workers: usize,
        is_hard: bool,
    },
    Feature {
        feature: Feature,
        is_on: bool,
    },
    /// Only the operators that other hints name run on DataFusion.
    NoVectorize,
    Set(Setting),
    /// It is well formed, but no plan can follow it, for this reason.
    Unusable(&'static str),
    /// A syntax error.
    Invalid(&'static str),
}

/// Which indexes a hint names.
#[derive(Debug, PartialEq)]
pub enum Indexes {
    Any,
    Named(Vec<String>),
    Matching(Vec<Pattern>),
}

#[derive(Debug)]
pub struct Pattern(regex::Regex);

/// What `Rows` does to an estimate.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct Correction {
    factor: f64,
    addend: f64,
}

/// A choice of the optimizer for which pg_hint_plan has no hint. It belongs to one relation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Feature {
    /// Its scan gives the order that the query wants, or its first keys.
    Ordered,
    /// A correlated subquery reads it once, into a hash table.
    TransientIndex,
    /// The subquery that begins with it runs as a join.
    Unnest,
    /// The semi join with it runs as an inner join with its distinct keys.
    Deduplicate,
    /// A lookup into a subplan of several tables begins with it.
    LookupFirst,
    /// The aggregate whose input begins with it sorts that input.
    SortGroups,
    /// The sort whose input begins with it makes no use of a partial order.
    FullSort,
    /// DataFusion runs the hash join whose inner side begins with it.
    VectorizeJoin,
    /// The same for the operator whose input begins with it.
    VectorizeAggregate,
    VectorizeSort,
    VectorizeFilter,
    /// The same, on several threads.
    ParallelAggregate,
    ParallelSort,
}

/// What a `Set` hint may change.
#[derive(Clone, Copy, Debug, PartialEq)]
pub enum Setting {
    Enable(Methods, bool),
    KeepsJoinOrder(bool),
    Executor(Executor),
    ParallelSetupCost(u64),
    ParallelWorkers(usize),
}

impl Hints {
    /// `text` is what stands between `/*+` and `*/`.
    pub fn parse(text: &str) -> Self {
        Self(parse::hints(text))
    }

    pub fn list(&self) -> &[Hint] {
        &self.0
    }

    /// False if no plan could follow any of them, as with the hints of another database system.
    pub fn can_steer(&self) -> bool {
        self.0.iter().any(|hint| !matches!(hint.kind, Kind::Invalid(_) | Kind::Unusable(_)))
    }

    /// Whether one of them could keep a scan off a vector index, to get an exact answer.
    pub(crate) fn may_avoid_vector_index(&self) -> bool {
        self.0.iter().any(|hint| match hint.kind {
            Kind::Scan { methods, is_negated: true, .. } => methods.has(Methods::INDEX_SCAN),
            // An index of another kind may be named.
            Kind::Scan { methods, ref indexes, .. } => {
                methods != Methods::INDEX_SCAN || *indexes != Indexes::Any
            }
            Kind::DisableIndex(_) | Kind::Feature { feature: Feature::Ordered, is_on: false } => {
                true
            }
            Kind::Set(Setting::Enable(Methods::INDEX_SCAN, is_on)) => !is_on,
            _ => false,
        })
    }

    /// A message for each syntax error.
    pub fn errors(&self) -> Vec<String> {
        let error = |hint: &Hint| match hint.kind {
            Kind::Invalid(reason) => {
                Some(format!("hint syntax error at or near \"{}\": {reason}", hint.text))
            }
            _ => None,
        };
        self.0.iter().filter_map(error).collect()
    }

    /// `options` as the hints `Set` and `Parallel` change them.
    #[must_use]
    pub fn applied_to(&self, mut options: Options) -> Options {
        let mut hinted_workers = 0;
        for hint in &self.0 {
            match hint.kind {
                Kind::Set(Setting::Enable(methods, true)) => {
                    options.disabled = options.disabled.without(methods);
                }
                Kind::Set(Setting::Enable(methods, false)) => {
                    options.disabled = options.disabled.with(methods);
                }
                Kind::Set(Setting::KeepsJoinOrder(keeps)) => options.keeps_join_order = keeps,
                Kind::Set(Setting::Executor(executor)) => options.executor = executor,
                Kind::Set(Setting::ParallelSetupCost(cost)) => options.parallel_setup_cost = cost,
                Kind::Set(Setting::ParallelWorkers(count)) => options.parallel_workers = count,
                Kind::Parallel { workers, .. } => hinted_workers = hinted_workers.max(workers),
                _ => {}
            }
        }
        if hinted_workers > 0 {
            options.parallel_workers = hinted_workers;
        }
        options
    }
}

impl fmt::Display for Hints {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let texts = Vec::from_iter(self.0.iter().map(|hint| hint.text.as_str()));
        f.write_str(&texts.join(" "))
    }
}

impl Indexes {
    pub fn has(&self, name: &str) -> bool {
        match self {
            Self::Any => true,
            Self::Named(names) => names.iter().any(|own| own == name),
            Self::Matching(patterns) => patterns.iter().any(|pattern| pattern.0.is_match(name)),
        }
    }
}

impl PartialEq for Pattern {
    fn eq(&self, other: &Self) -> bool {
        self.0.as_str() == other.0.as_str()
    }
}

impl Correction {
    pub fn applied_to(self, rows: f64) -> f64 {
        rows * self.factor + self.addend
    }
}

impl Feature {
    pub(crate) const ALL: [Self; 13] = [
        Self::Ordered,
        Self::TransientIndex,
        Self::Unnest,
        Self::Deduplicate,
        Self::LookupFirst,
        Self::SortGroups,
        Self::FullSort,
        Self::VectorizeJoin,
        Self::VectorizeAggregate,
        Self::VectorizeSort,
        Self::VectorizeFilter,
        Self::ParallelAggregate,
        Self::ParallelSort,
    ];

    /// The name of its hint. Stored outlines have these names.
    pub fn keyword(self) -> &'static str {
        match self {
            Self::Ordered => "Ordered",
            Self::TransientIndex => "TransientIndex",
            Self::Unnest => "Unnest",
            Self::Deduplicate => "Deduplicate",
            Self::LookupFirst => "LookupFirst",
            Self::SortGroups => "SortGroups",
            Self::FullSort => "FullSort",
            Self::VectorizeJoin => "VectorizeJoin",
            Self::VectorizeAggregate => "VectorizeAggregate",
            Self::VectorizeSort => "VectorizeSort",
            Self::VectorizeFilter => "VectorizeFilter",
            Self::ParallelAggregate => "ParallelAggregate",
            Self::ParallelSort => "ParallelSort",
        }
    }

    /// Whether it puts an operator on DataFusion.
    pub fn is_of_executor(self) -> bool {
        self >= Self::VectorizeJoin
    }
}

/// `name` as an argument of a hint.
pub fn quoted(name: &str) -> Cow<'_, str> {
    match name.is_empty() || name.contains(parse::ends_word) {
        true => Cow::Owned(format!("\"{}\"", name.replace('"', "\"\""))),
        false => Cow::Borrowed(name),
    }
}
