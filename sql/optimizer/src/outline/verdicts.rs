//! Whether a finished plan follows each of its hints, and why not.

use super::Choices;
use crate::guide::Named;
use crate::relations::{Presence, Relation};
use catalog::{IndexDescriptor, IndexState};
use plan::hints::{Feature, Indexes, Kind, Steerable, Verdict};
use plan::optimize::Methods;

const NOT_READ: Verdict = Verdict::Moot("the plan does not read one of its tables");
const NO_SUCH_METHOD: Verdict = Verdict::Unfit("Shanghai has no such method");
const NO_SUCH_INDEX: Verdict = Verdict::Unfit("the table has no such index");
const NO_SUCH_JOIN: &str = "the plan has no join of exactly these tables";

impl Choices<'_> {
    /// One for each hint.
    pub fn verdicts(&self, statement: Option<&Steerable>) -> Vec<Verdict> {
        (0..self.guide.hints.len()).map(|at| self.verdict(at, statement)).collect()
    }

    fn verdict(&self, at: usize, statement: Option<&Steerable>) -> Verdict {
        let (hint, named) = (&self.guide.hints[at], &self.guide.named[at][..]);
        let is_known = |alias: &String| {
            let of_copy = alias.rsplit_once('@').map_or(alias.as_str(), |(name, _)| name);
            statement.is_some_and(|own| own.names.contains(alias) || own.names.contains(of_copy))
        };
        let noted = self.verdicts.get(&at).copied();
        match hint.kind {
            Kind::Invalid(reason) | Kind::Unusable(reason) => Verdict::Unfit(reason),
            Kind::Set(_) | Kind::NoVectorize => Verdict::Used,
            _ if !hint.relations.iter().all(is_known) => {
                Verdict::Unfit("the statement has no such alias")
            }
            _ if named.iter().all(|own| own.relations.is_empty()) => Verdict::Elsewhere,
            Kind::Scan { methods: Methods::NONE, is_negated: false, .. }
            | Kind::Join { methods: Methods::NONE, is_negated: false }
            | Kind::Memoize { is_negated: false } => NO_SUCH_METHOD,
            Kind::Leading { ref pairs, .. } => {
                let is_there = |side: &[Named]| !side.iter().all(|own| self.is_removed(own));
                let is_followed = |(number, sides): (usize, &[std::ops::Range<usize>; 2])| {
                    self.pairs.contains(&(at, number))
                        || !sides.iter().all(|side| is_there(&named[side.clone()]))
                };
                match pairs.iter().enumerate().all(is_followed) {
                    true if (0..pairs.len()).any(|own| self.pairs.contains(&(at, own))) => {
                        Verdict::Used
                    }
                    true => NOT_READ,
                    false => noted.unwrap_or(Verdict::Unfit("the join order is not legal")),
                }
            }
            _ if noted == Some(Verdict::Used) => Verdict::Used,
            _ if named.iter().any(|own| self.is_unread(own)) => NOT_READ,
            Kind::Scan { methods, ref indexes, .. } => {
                self.of_scan(at, &named[0], methods, indexes)
            }
            Kind::DisableIndex(ref indexes) => {
                self.of_indexes(&named[0], indexes).unwrap_or(Verdict::Used)
            }
            Kind::Feature { feature, is_on } => self.of_feature(&named[0], feature, is_on),
            Kind::Parallel { workers: 0, .. } => Verdict::Used,
            Kind::Parallel { .. } => {
                Verdict::Moot("no sort or aggregate above it runs in parallel")
            }
            Kind::Join { is_negated: true, .. } | Kind::Memoize { .. } => {
                noted.unwrap_or(Verdict::Moot(NO_SUCH_JOIN))
            }
            Kind::Join { .. } | Kind::Rows(_) => noted.unwrap_or(Verdict::Unfit(NO_SUCH_JOIN)),
        }
    }

    fn of_scan(&self, at: usize, named: &Named, methods: Methods, indexes: &Indexes) -> Verdict {
        if self.relations(named).all(|relation| relation.table.is_none()) {
            return Verdict::Unfit("that is not a stored table");
        }
        let reads = named.relations.iter().filter_map(|own| self.reads.get(own)).flatten();
        let ways = Vec::from_iter(reads.map(|read| &read.way));
        let has = |follows: bool| ways.iter().any(|way| way.verdict == Some((at, follows)));
        match self.of_indexes(named, indexes) {
            Some(Verdict::Unfit(_)) if has(true) => Verdict::Unfit(
                "one of its indexes is missing or not valid, and the others were used",
            ),
            _ if has(true) || methods == Methods::NONE => Verdict::Used,
            Some(verdict) => verdict,
            None if ways.iter().all(|way| way.is_void) => NOT_READ,
            None if !has(false) => Verdict::Moot("another hint for that table counts instead"),
            None if *indexes == Indexes::Any => {
                Verdict::Unfit("the query cannot read the table that way")
            }
            None => Verdict::Unfit("the index cannot serve such a scan in this query"),
        }
    }

    /// What is wrong with the indexes that a hint names.
    fn of_indexes(&self, named: &Named, indexes: &Indexes) -> Option<Verdict> {
        if *indexes == Indexes::Any {
            return None;
        }
        let reads = named.relations.iter().filter_map(|own| self.reads.get(own)).flatten();
        let roots = self.relations(named).filter_map(|relation| relation.table.as_ref());
        let read = Vec::from_iter(roots.chain(reads.map(|read| &read.table)));
        let of_read = |is_meant: &dyn Fn(&str) -> bool| -> Vec<&IndexDescriptor> {
            read.iter().flat_map(|table| &table.indexes).filter(|own| is_meant(&own.name)).collect()
        };
        let problem = |is_meant: &dyn Fn(&str) -> bool| {
            let trees = self.relations(named).filter_map(|relation| relation.partitions.as_ref());
            let mut of_all = trees.flat_map(|tree| tree.tables()).flat_map(|table| &table.indexes);
            match of_read(is_meant) {
                found if found.iter().any(|index| index.state == IndexState::Public) => None,
                found if !found.is_empty() => Some(Verdict::Unfit("the index is not valid")),
                _ if is_meant("rowid") => None,
                _ if of_all.any(|index| is_meant(&index.name)) => Some(NOT_READ),
                _ => Some(NO_SUCH_INDEX),
            }
        };
        match indexes {
            Indexes::Named(names) => {
                names.iter().filter_map(|name| problem(&|own| own == name)).max()
            }
            _ => problem(&|own| indexes.has(own)),
        }
    }

    fn of_feature(&self, named: &Named, feature: Feature, is_on: bool) -> Verdict {
        let has = |relation: &usize| self.features.get(&(*relation, feature)) == Some(&true);
        if named.relations.iter().any(|relation| has(relation) == is_on) {
            Verdict::Used
        } else if feature.is_of_executor() {
            // Routines, locks and cursors can rule DataFusion out for one execution.
            Verdict::Moot("no such operator can run on DataFusion here")
        } else {
            Verdict::Unfit("the query has no such plan")
        }
    }

    fn relations(&self, named: &Named) -> impl Iterator<Item = &Relation> {
        named.relations.iter().map(|at| &self.guide.relations.list[*at])
    }

    fn is_removed(&self, named: &Named) -> bool {
        !named.relations.is_empty()
            && self.relations(named).all(|own| own.presence == Presence::Removed)
    }

    fn is_unread(&self, named: &Named) -> bool {
        !named.relations.is_empty()
            && self.relations(named).all(|own| own.presence != Presence::Read)
    }
}
