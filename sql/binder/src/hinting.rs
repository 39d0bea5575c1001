//! Lets hints and pins reach the queries of a bound statement: it numbers those queries, and gives each relation a name of its own.
//!
//! `SELECT FROM t JOIN u ON ... WHERE EXISTS (SELECT FROM t ...)` has the relations `t#1`, `u` and `t#2`. The names depend only on
//! the statement's shape, so every text with the same query id has the same ones.

use plan::hints::{Hints, Steerable};
use plan::optimize::Plans;
use plan::{
    CopyDirection, DdlPlan, DeleteOp, InsertOp, InsertSource, Label, MergeOp, Plan, Rel,
    TargetSource, UpdateOp, WithPart, WriteOp, WritePlan,
};
use std::collections::{HashMap, HashSet};
use std::sync::Arc;

/// One part of a statement that reads relations.
struct Reader<'p> {
    relations: Relations<'p>,
    /// `None` on a short path, which does not ask the optimizer.
    plans: Option<&'p mut Plans>,
}

enum Relations<'p> {
    Tree(&'p mut Rel),
    One(&'p mut Arc<Label>),
}

/// `None` if the statement has no hints, and nothing for the optimizer to plan.
pub(crate) fn make_steerable(plan: &mut Plan, hints: Option<Hints>) -> Option<Arc<Steerable>> {
    let mut readers = Vec::new();
    find_readers(plan, &mut readers);
    let queries = readers.iter().filter(|reader| reader.plans.is_some()).count();
    if queries == 0 && hints.is_none() {
        return None;
    }
    let names = name_relations(&mut readers);
    let statement = Arc::new(Steerable::new(hints.map(Arc::new), names, queries));
    for (number, plans) in readers.into_iter().filter_map(|reader| reader.plans).enumerate() {
        *plans = Plans::of(statement.clone(), number);
    }
    Some(statement)
}

fn find_readers<'p>(plan: &'p mut Plan, found: &mut Vec<Reader<'p>>) {
    match plan {
        Plan::Query(query) => found.push(Reader::of_tree(&mut query.rel, &mut query.plans)),
        Plan::Oltp(oltp) => {
            let reader = |label| Reader { relations: Relations::One(label), plans: None };
            found.extend(oltp.label.as_mut().map(reader));
        }
        Plan::Write(write) => found.extend(Reader::of_write(write)),
        Plan::WithWrites { writes, body } => {
            for (_, part) in writes {
                found.extend(match part {
                    WithPart::Write(write) => Reader::of_write(write),
                    WithPart::Query { query, .. } => {
                        Some(Reader::of_tree(&mut query.rel, &mut query.plans))
                    }
                });
            }
            find_readers(body, found);
        }
        Plan::WithValues { queries, body, .. } => {
            find_readers(body, found);
            queries.iter_mut().for_each(|query| find_readers(query, found));
        }
        Plan::Explain(explain) => find_readers(&mut explain.plan.plan, found),
        Plan::DeclareCursor(cursor) => find_readers(&mut cursor.query.plan, found),
        Plan::Copy(copy) => {
            if let CopyDirection::To { query } = &mut copy.direction {
                find_readers(&mut query.plan, found);
            }
        }
        Plan::Ddl(ddl) => {
            if let DdlPlan::CreateTableAs { query, .. }
            | DdlPlan::Refresh { query: Some(query), .. } = &mut **ddl
            {
                find_readers(&mut query.plan, found);
            }
        }
        _ => {}
    }
}

/// Answers all names and aliases.
fn name_relations(readers: &mut [Reader<'_>]) -> HashSet<String> {
    let (mut names, mut repeated) = (HashSet::new(), HashSet::new());
    let mut enclosing = HashSet::new();
    for reader in readers.iter_mut() {
        reader.each_label(|label| {
            if !label.is_continuation && !names.insert(label.alias.clone()) {
                repeated.insert(label.alias.clone());
            }
            enclosing.extend(label.within.iter().cloned());
        });
    }
    repeated.extend(enclosing.iter().cloned());
    names.extend(enclosing);
    let (mut counts, mut last) = (HashMap::<String, usize>::new(), String::new());
    for reader in readers {
        reader.each_label(|label| {
            if !label.is_continuation {
                last.clone_from(&label.alias);
                if repeated.contains(&label.alias) {
                    let count = counts.entry(label.alias.clone()).or_default();
                    // A quoted alias may look like such a name.
                    while !names.insert(last.clone()) {
                        *count += 1;
                        last = format!("{}#{count}", label.alias);
                    }
                }
            }
            label.name.clone_from(&last);
        });
    }
    names
}

impl<'p> Reader<'p> {
    fn of_tree(rel: &'p mut Rel, plans: &'p mut Plans) -> Self {
        Self { relations: Relations::Tree(rel), plans: Some(plans) }
    }

    fn of_write(write: &'p mut WritePlan) -> Option<Self> {
        match &mut write.op {
            WriteOp::Insert(InsertOp {
                source: InsertSource::Query { rel, plans, .. }, ..
            })
            | WriteOp::Merge(MergeOp { rel, plans, .. }) => Some(Self::of_tree(rel, plans)),
            WriteOp::Insert(_) => None,
            WriteOp::Update(UpdateOp { source, .. }) | WriteOp::Delete(DeleteOp { source }) => {
                match source {
                    TargetSource::Rel { rel, plans, .. } => Some(Self::of_tree(rel, plans)),
                    TargetSource::Keys { label, plans, is_contested, .. } => {
                        let plans = is_contested.then_some(plans);
                        Some(Self { relations: Relations::One(label), plans })
                    }
                    TargetSource::CurrentOf(_) => None,
                }
            }
        }
    }

    fn each_label(&mut self, mut visit: impl FnMut(&mut Label)) {
        match &mut self.relations {
            Relations::Tree(rel) => rel.each_label(visit),
            Relations::One(label) => visit(Arc::make_mut(label)),
        }
    }
}
