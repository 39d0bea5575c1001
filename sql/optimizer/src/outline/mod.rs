//! The outline of a plan: the hints that reproduce it.
//!
//! ```text
//! IndexScan(u users_email) IndexScan(o orders_user) LookupJoin(u o) Leading((u o))
//!
//! shape.rs     the plan as a short tree
//! verdicts.rs  whether the plan follows each hint that it was given
//! ```
//!
//! An outline also has hints that only rule something out, such as `NoOrdered(u)`. The id leaves those out.
//!
//! A partitioned table or a parent gets one hint: the access of the largest table that is read for it, with the parent's names for
//! indexes. Which partitions pruning leaves, and how the nearly empty ones are read, then makes no other plan of it.

mod shape;
mod verdicts;

use crate::decisions::{Decision, Decisions, Read};
use crate::guide::{Guide, index_name};
use catalog::TableDescriptor;
use plan::hints::{Feature, Hints, Outline, Report, Steerable, Verdict, quoted};
use plan::optimize::Methods;
use plan::physical::Node;
use std::collections::{BTreeMap, BTreeSet, HashMap, HashSet};

/// The decisions of one plan, by what they are about.
pub(crate) struct Choices<'c> {
    guide: &'c Guide<'c>,
    /// By relation.
    reads: BTreeMap<usize, Vec<&'c Read>>,
    scans: BTreeMap<usize, ScanChoice<'c>>,
    joins: BTreeMap<&'c [usize], Methods>,
    orders: BTreeSet<&'c str>,
    /// A feature is on if any operator of the relation has it.
    features: BTreeMap<(usize, Feature), bool>,
    verdicts: HashMap<usize, Verdict>,
    pairs: HashSet<(usize, usize)>,
}

/// How a relation is read.
struct ScanChoice<'c> {
    method: Methods,
    indexes: BTreeSet<&'c str>,
}

impl<'c> Choices<'c> {
    pub fn new(guide: &'c Guide<'c>, decisions: impl Iterator<Item = &'c Decision>) -> Self {
        let (reads, scans, joins, orders, features, verdicts, pairs) = Default::default();
        let mut all = Self { guide, reads, scans, joins, orders, features, verdicts, pairs };
        for decision in decisions {
            match decision {
                Decision::Read(read) => all.reads.entry(read.relation).or_default().push(read),
                Decision::Join(members, method) => drop(all.joins.insert(members, *method)),
                Decision::Order(order) => drop(all.orders.insert(order)),
                Decision::Feature(relation, feature, is_on) => {
                    *all.features.entry((*relation, *feature)).or_default() |= is_on;
                }
                Decision::Verdict(hint, verdict) => {
                    let known = all.verdicts.entry(*hint).or_insert(*verdict);
                    *known = (*known).max(*verdict);
                }
                Decision::Pair(hint, number) => drop(all.pairs.insert((*hint, *number))),
                Decision::Penalty(_) | Decision::Kept(_) => {}
            }
        }
        for (relation, reads) in &all.reads {
            let root = guide.relations.list[*relation].table.as_deref();
            all.scans.insert(*relation, ScanChoice::of(reads, root));
            if of_largest(reads).any(|read| read.way.is_ordered) {
                all.features.insert((*relation, Feature::Ordered), true);
            }
        }
        all
    }

    /// `plan`: the one that it is about, unless that is a single read.
    pub fn report(
        &self,
        plan: Option<(&Node, &Decisions)>,
        statement: Option<&Steerable>,
        hints: Option<&Hints>,
    ) -> Report {
        let (chosen, ruled_out) = self.hints();
        let id = Outline::id_of(chosen.iter().map(String::as_bytes));
        let shape = match plan {
            Some((root, decisions)) => self.shape(root, decisions),
            None => self.reads.keys().map(|relation| self.scan_title(*relation)).collect(),
        };
        let outline = Outline { id, hints: [chosen, ruled_out].concat().join(" "), shape };
        Report::new(outline, hints, self.verdicts(statement))
    }

    /// Those that say what the plan does, and those that say what it does not.
    fn hints(&self) -> (Vec<String>, Vec<String>) {
        let name = |relation: &usize| quoted(&self.guide.relations.list[*relation].name);
        let (mut chosen, mut ruled_out) = (Vec::new(), Vec::new());
        for (relation, ScanChoice { method, indexes }) in &self.scans {
            let arguments = [name(relation)].into_iter().chain(indexes.iter().copied().map(quoted));
            chosen.push(format!("{}({})", keyword(*method), Vec::from_iter(arguments).join(" ")));
        }
        for (members, method) in &self.joins {
            let names = Vec::from_iter(members.iter().map(name));
            chosen.push(format!("{}({})", keyword(*method), names.join(" ")));
        }
        chosen.extend(self.orders.iter().map(|order| format!("Leading({order})")));
        for ((relation, feature), is_on) in &self.features {
            let hint = format!("{}({})", feature.keyword(), name(relation));
            match (is_on, feature.is_of_executor()) {
                (true, _) => chosen.push(hint),
                (false, false) => ruled_out.push(format!("No{hint}")),
                (false, true) => {}
            }
        }
        if self.features.keys().any(|(_, feature)| feature.is_of_executor()) {
            ruled_out.push("NoVectorize()".to_owned());
        }
        (chosen, ruled_out)
    }
}

impl<'c> ScanChoice<'c> {
    /// `min(a), max(b)` reads one table twice, maybe in two ways. An index scan of both indexes stands for that.
    fn of(reads: &[&'c Read], root: Option<&'c TableDescriptor>) -> Self {
        let (mut method, mut indexes) = (None, BTreeSet::new());
        for Read { table, way, .. } in of_largest(reads) {
            let is_mixed = method.is_some_and(|other| other != way.method);
            method = Some(if is_mixed { Methods::INDEX_SCAN } else { way.method });
            indexes
                .extend(way.indexes.iter().map(|id| index_name(table, root.unwrap_or(table), *id)));
        }
        if method == Some(Methods::SEQ_SCAN) {
            indexes.clear();
        }
        Self { method: method.unwrap_or_default(), indexes }
    }
}

/// The reads of the largest table among them. Of equal ones the first counts.
fn of_largest<'r, 'c>(reads: &'r [&'c Read]) -> impl Iterator<Item = &'c Read> + use<'r, 'c> {
    let largest = reads.iter().rev().max_by(|a, b| a.table_rows.total_cmp(&b.table_rows));
    let table = largest.map(|read| read.table.oid);
    reads.iter().copied().filter(move |read| Some(read.table.oid) == table)
}

fn keyword(method: Methods) -> &'static str {
    match method {
        Methods::INDEX_SCAN => "IndexScan",
        Methods::INDEX_ONLY_SCAN => "IndexOnlyScan",
        Methods::BITMAP_SCAN => "BitmapScan",
        Methods::HASH_JOIN => "HashJoin",
        Methods::LOOKUP_JOIN => "LookupJoin",
        Methods::MATERIALIZED_JOIN => "MaterializedJoin",
        _ => "SeqScan",
    }
}
