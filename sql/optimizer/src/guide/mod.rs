//! What hints and the `enable_*` settings ask of one query's plan.
//!
//! They remove no plan. Each choice that goes against them has a [`Penalty`], and plans are compared by their penalties first and by
//! their costs second, as in PostgreSQL 18. So a query that only a disabled method can run still has a plan, and its estimates
//! keep their meaning. Only `Leading` and `DisableIndex` narrow the search, and both leave a way out.
//!
//! ```text
//! scans.rs  the rule for one scan
//! joins.rs  the rules for one list of joins
//! ```

mod joins;
mod scans;

pub(crate) use joins::{JoinRules, Set};
pub(crate) use scans::{ScanRule, index_name, indexes_of, method_of};

use crate::logical::{Col, Columns};
use crate::relations::Relations;
use plan::hints::{Feature, Hint, Hints, Kind};
use plan::optimize::{Methods, Options};
use std::cmp::Ordering;
use std::collections::HashMap;
use std::ops::{Add, Range};
use std::rc::Rc;

/// How far a plan goes against what was asked. Hints count before settings.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Penalty {
    pub hints: u32,
    /// The number of operators that the settings turn off.
    pub disabled: u32,
}

pub(crate) struct Guide<'a> {
    pub relations: &'a Relations,
    pub hints: &'a [Hint],
    /// For each hint, what each of its aliases means in this query.
    pub named: Vec<Vec<Named>>,
    options: Options,
    /// By relation: the hints about it alone, the most specific last.
    own: HashMap<usize, Vec<usize>>,
    /// Those about several relations.
    of_joins: Vec<usize>,
    /// `NoVectorize()`.
    pub vectorizes_only_named: bool,
}

/// The relations that one alias of a hint stands for, in their order.
#[derive(Clone, Default)]
pub(crate) struct Named {
    pub relations: Rc<[usize]>,
    /// It is the alias of a view or a subquery around them.
    pub is_enclosing: bool,
}

impl Penalty {
    /// For another method than a hint asks for. The lesser penalties of a scan are fractions of it.
    pub const BROKEN_HINT: Self = Self { hints: 8, disabled: 0 };
    pub const DISABLED: Self = Self { hints: 0, disabled: 1 };

    pub fn when(self, applies: bool) -> Self {
        if applies { self } else { Self::default() }
    }

    /// Orders two plans, each with its cost.
    pub fn compare(a: (Self, f64), b: (Self, f64)) -> Ordering {
        a.0.cmp(&b.0).then(a.1.total_cmp(&b.1))
    }
}

impl Add for Penalty {
    type Output = Self;

    fn add(self, other: Self) -> Self {
        Self {
            hints: self.hints.saturating_add(other.hints),
            disabled: self.disabled.saturating_add(other.disabled),
        }
    }
}

impl<'a> Guide<'a> {
    pub fn new(columns: &'a Columns, hints: Option<&'a Hints>, options: Options) -> Self {
        let (relations, hints) = (&columns.relations, hints.map_or(&[][..], Hints::list));
        let names = if hints.is_empty() { HashMap::new() } else { names(relations) };
        let meaning = |alias: &String| names.get(alias.as_str()).cloned().unwrap_or_default();
        let named: Vec<Vec<Named>> =
            hints.iter().map(|hint| hint.relations.iter().map(meaning).collect()).collect();
        let (mut own, mut of_joins) = (HashMap::<usize, Vec<usize>>::new(), Vec::new());
        for (at, aliases) in named.iter().enumerate() {
            match &aliases[..] {
                [only] => {
                    only.relations.iter().for_each(|one| own.entry(*one).or_default().push(at))
                }
                several if several.iter().any(|own| !own.relations.is_empty()) => of_joins.push(at),
                _ => {}
            }
        }
        for (relation, own) in &mut own {
            own.sort_by_key(|at| hints[*at].relations[0] == relations.list[*relation].name);
        }
        let vectorizes_only_named = hints.iter().any(|hint| hint.kind == Kind::NoVectorize);
        Self { relations, hints, named, options, own, of_joins, vectorizes_only_named }
    }

    /// False if every penalty is zero.
    pub fn is_active(&self) -> bool {
        !self.hints.is_empty() || self.options.disabled != Methods::NONE
    }

    pub fn is_disabled(&self, methods: Methods) -> bool {
        self.options.disabled.has(methods)
    }

    /// Whether a hint turns `feature` on or off for `relation`.
    pub fn feature(&self, relation: Option<usize>, feature: Feature) -> Option<bool> {
        self.about(relation).find_map(|(_, kind)| match kind {
            Kind::Feature { feature: own, is_on } if *own == feature => Some(*is_on),
            _ => None,
        })
    }

    /// The same for the subtree that defines `cols`.
    pub fn feature_of(&self, cols: &Range<Col>, feature: Feature) -> Option<bool> {
        if self.own.is_empty() { None } else { self.feature(self.relations.first(cols), feature) }
    }

    /// The `Parallel` hints of the relations in that subtree: each with its position, its workers, and whether it is hard.
    pub fn parallel(&self, cols: &Range<Col>) -> Vec<(usize, usize, bool)> {
        let of = |relation| {
            self.about(Some(relation)).find_map(|(at, kind)| match kind {
                Kind::Parallel { workers, is_hard } => Some((at, *workers, *is_hard)),
                _ => None,
            })
        };
        if self.own.is_empty() {
            return Vec::new();
        }
        self.relations.within(cols).filter_map(of).collect()
    }

    /// For the sort above a plan that gives `sorted` of so many `keys`.
    pub fn sorting(&self, keys: usize, sorted: usize) -> Penalty {
        let method = if sorted == 0 { Methods::SORT } else { Methods::INCREMENTAL_SORT };
        Penalty::DISABLED.when(sorted < keys && self.is_disabled(method))
    }

    /// The hints about `relation` alone with their positions, the most specific first.
    fn about(&self, relation: Option<usize>) -> impl Iterator<Item = (usize, &'a Kind)> {
        let (hints, own) = (self.hints, relation.and_then(|relation| self.own.get(&relation)));
        own.into_iter().flatten().rev().map(move |at| (*at, &hints[*at].kind))
    }
}

/// A relation's own names come before the aliases of views and subqueries.
fn names(relations: &Relations) -> HashMap<&str, Named> {
    let [mut enclosing, mut own] = <[HashMap<&str, Vec<usize>>; 2]>::default();
    for (at, relation) in relations.list.iter().enumerate() {
        for alias in &relation.label.within {
            enclosing.entry(alias).or_default().push(at);
        }
        for name in [&relation.name, &relation.label.name, &relation.label.alias] {
            own.entry(name).or_default().push(at);
        }
    }
    let all = [(enclosing, true), (own, false)].into_iter().flat_map(|(names, is_enclosing)| {
        names.into_iter().map(move |(name, mut relations)| {
            relations.dedup();
            (name, Named { relations: relations.into(), is_enclosing })
        })
    });
    all.collect()
}
