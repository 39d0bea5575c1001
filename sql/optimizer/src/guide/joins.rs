//! What hints and settings ask of one list of joins, in terms of its members.
//!
//! An alias stands for the member that has its relation. So a subquery that is planned by itself goes by any of its tables, and
//! `Leading((a (b c)))` orders both `a LEFT JOIN (b JOIN c)` and the join within it.

use super::{Guide, Named, Penalty};
use crate::logical::Col;
use plan::hints::{Correction, Kind, Verdict};
use plan::optimize::Methods;
use std::ops::Range;

/// Members by their bits.
pub(crate) type Set = u32;

const ANY_JOIN: Methods = Methods::HASH_JOIN.with(Methods::NESTED_LOOP);

#[derive(Default)]
pub(crate) struct JoinRules {
    /// For each member, the relation by which hints name it.
    pub names: Vec<Option<usize>>,
    /// The hints for the join of exactly these members, each with its position and the methods that it allows.
    methods: Vec<(Set, usize, Methods)>,
    corrections: Vec<(Set, Correction)>,
    pairs: Vec<Pair>,
    /// Each must be joined before any of its members meets another.
    groups: Vec<Set>,
    /// Joins whose outer side is given: both sides, and the outer one.
    directions: Vec<(Set, Set)>,
    disabled: Methods,
    /// What is known of hints before any plan is made.
    pub verdicts: Vec<(usize, Verdict)>,
}

/// One join of a `Leading` hint.
struct Pair {
    hint: usize,
    number: usize,
    sides: [Set; 2],
    is_directed: bool,
}

impl Guide<'_> {
    /// `members`: the columns of each.
    pub fn joins(&self, members: &[&Range<Col>]) -> JoinRules {
        let mut rules = JoinRules {
            names: members.iter().map(|cols| self.relations.first(cols)).collect(),
            disabled: self.options.disabled,
            ..JoinRules::default()
        };
        let relations = Vec::from_iter(members.iter().map(|cols| self.relations.within(cols)));
        // Of two orders that conflict, the later one counts.
        for &hint in self.of_joins.iter().rev() {
            let sets =
                self.named[hint].iter().map(|named| self.members(named, &relations, &rules.names));
            let sets = Vec::from_iter(sets);
            if sets.contains(&Err(Unresolved::Ambiguous)) {
                rules.verdicts.push((hint, Verdict::Unfit("one of its aliases is ambiguous")));
            }
            rules.add(hint, &self.hints[hint].kind, &sets);
        }
        if self.options.keeps_join_order && rules.groups.is_empty() {
            let inside = |join: &Range<Col>| {
                set_of(members.iter().map(|cols| join.start <= cols.start && cols.end <= join.end))
            };
            let written = self.relations.written_joins.iter().map(inside);
            rules.groups.extend(written.filter(|set| set.count_ones() > 1));
        }
        rules
    }

    /// No member if all its relations have been removed.
    fn members(
        &self,
        named: &Named,
        relations: &[Range<usize>],
        names: &[Option<usize>],
    ) -> Result<Set, Unresolved> {
        let all = &named.relations;
        let has = |range: &Range<usize>| {
            let from = all[all.partition_point(|own| *own < range.start)..].iter();
            from.take_while(|own| **own < range.end).any(|own| self.relations.is_present(*own))
        };
        let found = set_of(relations.iter().map(has));
        if found == 0 {
            let is_removed = !all.is_empty() && !has(&(0..usize::MAX));
            return if is_removed { Ok(0) } else { Err(Unresolved::Elsewhere) };
        }
        if named.is_enclosing || found.is_power_of_two() {
            return Ok(found);
        }
        // The others are in subqueries of members.
        let own = set_of(
            names.iter().map(|name| name.is_some_and(|own| all.binary_search(&own).is_ok())),
        );
        if own.is_power_of_two() { Ok(own) } else { Err(Unresolved::Ambiguous) }
    }
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Unresolved {
    Elsewhere,
    Ambiguous,
}

impl JoinRules {
    fn add(&mut self, hint: usize, kind: &Kind, sets: &[Result<Set, Unresolved>]) {
        let union = |sets: &[Result<Set, Unresolved>]| {
            sets.iter().try_fold(0, |all, set| Some(all | set.ok()?))
        };
        let whole = union(sets).filter(|set| set.count_ones() > 1 && !sets.contains(&Ok(0)));
        match (kind, whole) {
            (&Kind::Join { methods, is_negated }, Some(set)) => {
                let allowed = if is_negated { ANY_JOIN.without(methods) } else { methods };
                self.methods.extend((allowed != Methods::NONE).then_some((set, hint, allowed)));
            }
            (Kind::Memoize { is_negated: true }, Some(_)) => {
                self.verdicts.push((hint, Verdict::Used))
            }
            (Kind::Rows(correction), Some(set)) => {
                self.corrections.push((set, *correction));
                self.verdicts.push((hint, Verdict::Used));
            }
            (&Kind::Leading { ref pairs, is_directed }, _) => {
                for (number, sides) in pairs.iter().enumerate() {
                    if let [Some(a @ 1..), Some(b @ 1..)] =
                        sides.clone().map(|side| union(&sets[side]))
                        && a & b == 0
                    {
                        self.add_pair(Pair { hint, number, sides: [a, b], is_directed });
                    }
                }
            }
            _ => {}
        }
    }

    fn add_pair(&mut self, pair: Pair) {
        let [outer, inner] = pair.sides;
        let groups = [outer, inner, outer | inner];
        if groups.iter().all(|group| self.admits(*group)) {
            self.groups.extend(groups);
            self.directions.extend(pair.is_directed.then_some((outer | inner, outer)));
        }
        self.pairs.push(pair);
    }

    pub fn has_order(&self) -> bool {
        !self.groups.is_empty()
    }

    /// For a search that has found no plan in that order.
    pub fn forget_order(&mut self) {
        (self.groups, self.directions) = Default::default();
    }

    /// Whether the order lets these members be joined by themselves.
    pub fn admits(&self, set: Set) -> bool {
        self.groups.iter().all(|group| [0, *group, set].contains(&(group & set)))
    }

    /// Whether the order needs that.
    pub fn needs(&self, set: Set) -> bool {
        self.groups.contains(&set)
    }

    /// The outer side of the join that completes `set`, if it is given.
    pub fn outer_side(&self, set: Set) -> Option<Set> {
        self.directions.iter().find(|(both, _)| *both == set).map(|(_, outer)| *outer)
    }

    /// For completing `set` by `method`.
    pub fn penalty(&self, set: Set, method: Methods) -> Penalty {
        let switches = match method {
            Methods::MATERIALIZED_JOIN => method | Methods::MATERIAL,
            _ => method,
        };
        let hint = self.methods.iter().find(|(own, ..)| *own == set);
        Penalty::BROKEN_HINT.when(hint.is_some_and(|(.., allowed)| !allowed.has(method)))
            + Penalty::DISABLED.when(self.disabled.has(switches))
    }

    /// The estimated `rows` of `set`, as a `Rows` hint corrects them.
    pub fn corrected(&self, set: Set, rows: f64) -> f64 {
        let hint = self.corrections.iter().find(|(own, _)| *own == set);
        hint.map_or(rows, |(_, correction)| correction.applied_to(rows))
    }

    /// What becomes of the hints for a join that is part of the plan.
    pub fn verdicts_of(&self, set: Set, method: Methods) -> impl Iterator<Item = (usize, Verdict)> {
        let hints = self.methods.iter().filter(move |(own, ..)| *own == set);
        hints.map(move |(_, hint, allowed)| match allowed.has(method) {
            true => (*hint, Verdict::Used),
            false => (*hint, Verdict::Unfit("the join cannot run by that method")),
        })
    }

    /// The pairs of `Leading` hints that this join follows: the position of each hint, and the pair's number.
    pub fn pairs_of(&self, [outer, inner]: [Set; 2]) -> impl Iterator<Item = (usize, usize)> {
        let follows = move |pair: &&Pair| {
            pair.sides == [outer, inner] || (!pair.is_directed && pair.sides == [inner, outer])
        };
        self.pairs.iter().filter(follows).map(|pair| (pair.hint, pair.number))
    }
}

fn set_of(are_in: impl Iterator<Item = bool>) -> Set {
    are_in.enumerate().fold(0, |set, (at, is_in)| set | Set::from(is_in) << at)
}
