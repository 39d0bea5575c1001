//! Chooses the indexes to recommend.
//!
//! 1. Each statement is planned with all of its candidates at once. Those that the plans read are the first choice. Indexes that gain
//!    only together, as those for the branches of an OR, are found in this way.
//! 2. The index whose removal loses the least, weighted by calls, is looked at next. It goes if the other indexes serve its statements
//!    nearly as well, or if it costs the writes more than it saves. That merges prefixes and near duplicates.
//! 3. Each index that stays loses the trailing keys that do not pay, and gains INCLUDE columns that do.
//!
//! Costs are in the optimizer's unit, roughly a microsecond.

use crate::candidates::{Generator, Shape};
use crate::planner::{Planner, Priced};
use crate::workload::{Change, Statement, root_of};
use catalog::Oid;
use schema_changes::hypothetical::{Hypothetical, assuming};
use sql_base::memory::Kept;
use sql_error::SqlResult;
use std::collections::{BTreeMap, BTreeSet};

/// What any statement takes beside its plan: its round trip, its snapshot and its result.
const STATEMENT_COST: f64 = 50.0;
/// A statement may be so many times as costly as with its best indexes, if that saves an index.
pub(crate) const SLOWDOWN_MAX: f64 = 1.35;
/// An index that saves this share of the whole workload's cost stays in any case.
const WORKLOAD_SHARE: f64 = 0.1;
/// Writing and replicating one index entry.
const ENTRY_COST: f64 = 10.0;
/// The entries that a row is taken to have in an inverted index.
const INVERTED_ENTRIES: f64 = 8.0;
/// Step 1 ends when this share of the time is spent.
const TIME_SHARE: f64 = 0.5;
/// A trailing key goes unless it saves a statement this share of its cost.
const KEY_GAIN_MIN: f64 = 0.02;
const INCLUDE_COLUMNS_MAX: usize = 3;
const INCLUDE_BYTES_MAX: f64 = 32.0;
/// Candidates are numbered from here, above the OIDs of all relations.
const FIRST_OID: Oid = 0xF000_0000;
/// The memory of one candidate on one table or partition.
const DESCRIPTOR_BYTES: usize = 1024;

/// An index to recommend.
pub(crate) struct Chosen {
    pub index: Hypothetical,
    /// The cost of the statements that gain, over all their calls: with the other chosen indexes alone, and with this one too.
    pub without: f64,
    pub with: f64,
    pub write_cost: f64,
    /// Of the statements that gain, those that gain most first.
    pub query_ids: Vec<i64>,
}

pub(crate) struct Outcome {
    pub chosen: Vec<Chosen>,
    /// The real indexes that the plans with the chosen ones read.
    pub indexes_read: BTreeSet<Oid>,
    /// Time ran out before all statements or candidates were looked at.
    pub is_cut: bool,
}

struct Candidate {
    shape: Shape,
    index: Hypothetical,
    /// The top of its table's tree of partitions.
    root: Oid,
    /// The statement that has asked for it first.
    origin: usize,
}

/// Plans of some statements under another choice of indexes, by the position of the statement.
type Trial = Vec<(usize, Priced)>;

struct Search<'a> {
    planner: &'a Planner<'a>,
    statements: &'a [Statement],
    memory: &'a Kept,
    /// By OID.
    candidates: BTreeMap<Oid, Candidate>,
    /// `None` for a shape that CREATE INDEX refuses.
    oids: BTreeMap<Shape, Option<Oid>>,
    choice: BTreeSet<Oid>,
    /// For each statement: its plan under `choice`, the cost that it is held to, and the roots of the tables that it reads.
    plans: Vec<Priced>,
    targets: Vec<f64>,
    roots: Vec<BTreeSet<Oid>>,
    is_cut: bool,
}

/// # Errors
/// The asking statement is cancelled, or out of memory.
pub(crate) fn search(
    statements: &[Statement],
    planner: &Planner<'_>,
    memory: &Kept,
) -> SqlResult<Outcome> {
    let catalog = planner.database.catalog;
    let roots =
        |own: &Statement| own.needs.iter().map(|(table, _)| root_of(*table, catalog)).collect();
    let mut search = Search {
        planner,
        statements,
        memory,
        candidates: BTreeMap::new(),
        oids: BTreeMap::new(),
        choice: BTreeSet::new(),
        plans: statements.iter().map(|own| own.current.clone()).collect(),
        targets: statements.iter().map(|own| own.current.cost).collect(),
        roots: statements.iter().map(roots).collect(),
        is_cut: false,
    };
    search.choose_for_each()?;
    // An index may have stayed only for the sake of one that went later.
    while search.prune()? {}
    for oid in search.choice.clone() {
        search.refine(oid)?;
    }
    while search.prune()? {}
    search.finish()
}

/// Whether a statement's cost is materially above `target`.
pub(crate) fn is_slower(cost: f64, target: f64) -> bool {
    cost + STATEMENT_COST > SLOWDOWN_MAX * (target + STATEMENT_COST)
}

/// What the recorded writes to the tree of tables below `root` spend on an index that depends on the columns for which `has_column` holds.
pub(crate) fn write_cost(
    statements: &[Statement],
    (root, is_inverted): (Oid, bool),
    has_column: &dyn Fn(&str) -> bool,
    catalog: &catalog::Catalog,
) -> f64 {
    let writes = statements.iter().flat_map(|own| &own.writes);
    let entries = writes.filter(|own| root_of(own.table.oid, catalog) == root).map(|write| {
        match &write.change {
            Change::Insert(_) | Change::Any => write.rows,
            Change::Update(assigned) if assigned.iter().any(|name| has_column(name)) => {
                2.0 * write.rows
            }
            Change::Update(_) => 0.0,
        }
    });
    // The sum of no numbers is -0.
    entries.fold(0.0, |sum, own| sum + own)
        * ENTRY_COST
        * if is_inverted { INVERTED_ENTRIES } else { 1.0 }
}

impl Search<'_> {
    /// Step 1.
    fn choose_for_each(&mut self) -> SqlResult<()> {
        let generator = Generator::new(self.statements, self.planner.database.catalog);
        for (at, statement) in self.statements.iter().enumerate() {
            // No index can make it materially cheaper.
            if !is_slower(statement.current.cost, 0.0) {
                continue;
            }
            let mut own = BTreeSet::new();
            for shape in generator.shapes_for(statement) {
                if self.planner.budget.spent() >= TIME_SHARE {
                    self.is_cut = true;
                    return Ok(());
                }
                own.extend(self.candidate(shape, at)?);
            }
            while let Some(plan) = self.plan(at, &own)?.filter(|plan| plan.cost < self.targets[at])
            {
                // The optimizer prices a scan of a whole table as if the column cache might be cold. Against a warm one, such
                // an index gains nothing.
                if !own.is_disjoint(&plan.unselective) {
                    own = &own - &plan.unselective;
                    continue;
                }
                self.choice.extend(own.intersection(&plan.indexes));
                (self.targets[at], self.plans[at]) = (plan.cost, plan);
                break;
            }
        }
        Ok(())
    }

    /// Step 2. Losses mostly grow as indexes go, so only the smallest known one is computed again. False if nothing went.
    fn prune(&mut self) -> SqlResult<bool> {
        let mut open = Vec::new();
        for oid in self.choice.clone() {
            let Some(trial) = self.without(oid)? else { return Ok(false) };
            open.push((self.loss(&trial), oid));
        }
        let before = self.choice.len();
        loop {
            // Of equal losses, that of the simplest index comes first: the wider one may serve its statements.
            let complexity = |oid: &Oid| self.candidates[oid].shape.complexity();
            open.sort_by(|a, b| b.0.total_cmp(&a.0).then(complexity(&b.1).cmp(&complexity(&a.1))));
            let Some((known, oid)) = open.pop() else { break };
            let Some(trial) = self.without(oid)? else { return Ok(false) };
            let loss = self.loss(&trial);
            if loss > known && open.last().is_some_and(|(next, _)| loss > *next) {
                open.push((loss, oid));
            } else if loss <= self.write_cost(oid) || !self.is_material(&trial) {
                self.choice.remove(&oid);
                self.adopt(trial);
            }
        }
        Ok(self.choice.len() < before)
    }

    /// Step 3.
    fn refine(&mut self, mut oid: Oid) -> SqlResult<()> {
        while let [shorter @ .., _] = &self.candidates[&oid].shape.keys[..]
            && !shorter.is_empty()
        {
            let shape = Shape { keys: shorter.to_vec(), ..self.candidates[&oid].shape.clone() };
            let Some((other, trial)) = self.replaced(oid, shape)? else { break };
            let is_even = |(at, plan): &(usize, Priced)| {
                plan.cost <= self.plans[*at].cost * (1.0 + KEY_GAIN_MIN)
            };
            let saved = self.write_cost(oid) - self.write_cost(other);
            if !trial.iter().all(is_even) && self.loss(&trial) > saved {
                break;
            }
            oid = self.exchange(oid, other, trial);
        }
        for include in self.covering_columns(oid) {
            let mut shape = self.candidates[&oid].shape.clone();
            let added = include.into_iter().filter(|name| !shape.include.contains(name));
            shape.include.extend(Vec::from_iter(added));
            if shape.include.len() > INCLUDE_COLUMNS_MAX {
                continue;
            }
            let Some((other, trial)) = self.replaced(oid, shape)? else { continue };
            let gains = trial.iter().any(|(at, plan)| is_slower(self.plans[*at].cost, plan.cost));
            if gains && -self.loss(&trial) > self.write_cost(other) - self.write_cost(oid) {
                oid = self.exchange(oid, other, trial);
            }
        }
        Ok(())
    }

    /// The sets of narrow columns with which the index would hold all that some read of its statements needs. The smallest come first.
    fn covering_columns(&self, oid: Oid) -> Vec<BTreeSet<String>> {
        let (Candidate { shape, index, .. }, database) =
            (&self.candidates[&oid], self.planner.database);
        let leaf = index.parts().last().and_then(|(table, _)| database.catalog.table(*table));
        let known = leaf.and_then(|table| Some((table, (database.statistics)(table)?)));
        let Some((table, statistics)) = known else { return Vec::new() };
        // Entries of other indexes never stand in for rows.
        if !index.index().is_ordered() || !index.index().expressions.is_empty() {
            return Vec::new();
        }
        let row_key = table.row_key_ordinals().into_iter().map(|at| &table.columns[at].name);
        let present = BTreeSet::from_iter(shape.columns().chain(row_key).cloned());
        let bytes = |name: &String| Some(statistics.column(table.column_named(name)?.1.id)?.bytes);
        let is_narrow = |names: &BTreeSet<String>| {
            let sum = names.iter().map(bytes).sum::<Option<f64>>();
            !names.is_empty() && sum.is_some_and(|sum| sum <= INCLUDE_BYTES_MAX)
        };
        let needs = self.readers(oid).flat_map(|at| &self.statements[at].needs);
        let read =
            needs.filter(|(own, _)| *own == shape.table).filter_map(|(_, need)| need.read.as_ref());
        let lacking = BTreeSet::from_iter(read.map(|names| names - &present).filter(is_narrow));
        let mut lacking = Vec::from_iter(lacking);
        lacking.sort_by_key(BTreeSet::len);
        lacking
    }

    fn finish(self) -> SqlResult<Outcome> {
        let mut chosen = Vec::new();
        for &oid in &self.choice {
            // Out of time, each statement's whole gain counts for all of its indexes.
            let current = || self.readers(oid).map(|at| (at, self.statements[at].current.clone()));
            let mut trial = self.without(oid)?.unwrap_or_else(|| current().collect());
            let write_cost = self.write_cost(oid);
            if self.loss(&trial) <= write_cost || !self.is_material(&trial) {
                continue;
            }
            trial.retain(|(at, plan)| plan.cost > self.plans[*at].cost);
            trial.sort_by(|a, b| self.loss_of(b).total_cmp(&self.loss_of(a)));
            let with = trial.iter().map(|(at, _)| self.weighted(*at, self.plans[*at].cost)).sum();
            let mut seen = BTreeSet::new();
            let ids = trial.iter().map(|(at, _)| self.statements[*at].query_id);
            chosen.push(Chosen {
                index: self.candidates[&oid].index.clone(),
                without: with + self.loss(&trial),
                with,
                write_cost,
                query_ids: ids.filter(|id| seen.insert(*id)).collect(),
            });
        }
        Ok(Outcome {
            chosen,
            indexes_read: self.plans.iter().flat_map(|plan| &plan.indexes).copied().collect(),
            is_cut: self.is_cut || self.planner.is_out_of_time(),
        })
    }

    /// `None` if CREATE INDEX refuses it.
    fn candidate(&mut self, shape: Shape, origin: usize) -> SqlResult<Option<Oid>> {
        if let Some(known) = self.oids.get(&shape) {
            return Ok(*known);
        }
        let oid = FIRST_OID + self.oids.len() as Oid;
        let defined = shape.define(oid, &self.statements[origin].parsed.author, self.planner);
        let index = self.planner.attempt(defined)?;
        self.oids.insert(shape.clone(), index.is_some().then_some(oid));
        let Some(index) = index else { return Ok(None) };
        self.memory.bytes(index.parts().len() * DESCRIPTOR_BYTES)?;
        let root = root_of(shape.table, self.planner.database.catalog);
        self.candidates.insert(oid, Candidate { shape, index, root, origin });
        Ok(Some(oid))
    }

    /// The plan of one statement if the candidates `choice` existed. `None` if planning fails.
    fn plan(&self, at: usize, choice: &BTreeSet<Oid>) -> SqlResult<Option<Priced>> {
        let chosen = choice.iter().map(|oid| &self.candidates[oid]);
        let mut relevant = Vec::from_iter(chosen.filter(|own| self.roots[at].contains(&own.root)));
        if relevant.is_empty() {
            return Ok(Some(self.statements[at].current.clone()));
        }
        relevant.sort_by_key(|own| own.shape.complexity());
        let indexes = relevant.into_iter().map(|own| &own.index);
        let catalog = assuming(self.planner.database.catalog, indexes, &[]);
        self.planner.attempt(self.planner.price(&self.statements[at].parsed, &catalog))
    }

    /// The statements whose plans read the index.
    fn readers(&self, oid: Oid) -> impl Iterator<Item = usize> {
        (0..self.plans.len()).filter(move |at| self.plans[*at].indexes.contains(&oid))
    }

    /// The plans of the readers of `oid` under `choice`. `None` if time is up.
    fn trial(&self, oid: Oid, choice: &BTreeSet<Oid>) -> SqlResult<Option<Trial>> {
        let mut trial = Vec::new();
        for at in self.readers(oid) {
            let plan = self.plan(at, choice)?;
            if self.planner.is_out_of_time() {
                return Ok(None);
            }
            trial.push((at, plan.unwrap_or_else(|| self.statements[at].current.clone())));
        }
        Ok(Some(trial))
    }

    fn without(&self, oid: Oid) -> SqlResult<Option<Trial>> {
        self.trial(oid, &(&self.choice - &BTreeSet::from([oid])))
    }

    /// The candidate for `shape`, and the plans with it in place of `oid`.
    fn replaced(&mut self, oid: Oid, shape: Shape) -> SqlResult<Option<(Oid, Trial)>> {
        if self.planner.is_out_of_time() {
            return Ok(None);
        }
        let other = self.candidate(shape, self.candidates[&oid].origin)?;
        let Some(other) = other.filter(|other| *other != oid) else { return Ok(None) };
        let mut choice = self.choice.clone();
        choice.remove(&oid);
        choice.insert(other);
        Ok(self.trial(oid, &choice)?.map(|trial| (other, trial)))
    }

    fn exchange(&mut self, old: Oid, new: Oid, trial: Trial) -> Oid {
        self.choice.remove(&old);
        self.choice.insert(new);
        self.adopt(trial);
        new
    }

    fn adopt(&mut self, trial: Trial) {
        for (at, plan) in trial {
            // The writes have outweighed its index, so the statement's best plan is out of reach.
            if is_slower(plan.cost, self.targets[at]) {
                self.targets[at] = plan.cost;
            }
            self.plans[at] = plan;
        }
    }

    fn weighted(&self, at: usize, cost: f64) -> f64 {
        self.statements[at].calls * (cost + STATEMENT_COST)
    }

    fn loss_of(&self, (at, plan): &(usize, Priced)) -> f64 {
        self.statements[*at].calls * (plan.cost - self.plans[*at].cost)
    }

    /// What all calls would cost in addition.
    fn loss(&self, trial: &Trial) -> f64 {
        trial.iter().fold(0.0, |sum, own| sum + self.loss_of(own))
    }

    /// Whether the trial is so much worse than the present choice that it is worth an index.
    fn is_material(&self, trial: &Trial) -> bool {
        let plans = self.plans.iter().enumerate();
        let whole: f64 = plans.map(|(at, plan)| self.weighted(at, plan.cost)).sum();
        trial.iter().any(|(at, plan)| is_slower(plan.cost, self.targets[*at]))
            || self.loss(trial) > WORKLOAD_SHARE * whole
    }

    fn write_cost(&self, oid: Oid) -> f64 {
        let Candidate { shape, index, root, .. } = &self.candidates[&oid];
        let has_column = |name: &str| shape.columns().any(|own| own == name);
        let on = (*root, !index.index().is_ordered());
        write_cost(self.statements, on, &has_column, self.planner.database.catalog)
    }
}
