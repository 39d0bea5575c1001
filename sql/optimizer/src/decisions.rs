//! What the builder has decided at each operator.
//!
//! The builder also makes operators for plans that lose. So it only notes its decisions by operator, and those of a plan are found
//! by walking that plan. The outline and the verdicts on hints come from this walk, never from what the search meant to do.

use crate::guide::{Guide, Penalty, indexes_of, method_of};
use crate::logical::Scan;
use catalog::{IndexId, TableDescriptor};
use plan::Access;
use plan::conditions::never_holds;
use plan::hints::{Feature, Verdict};
use plan::optimize::Methods;
use plan::physical::Node;
use std::collections::HashMap;
use std::sync::Arc;

pub(crate) enum Decision {
    Read(Read),
    /// With the relation that names each member of its two sides.
    Join(Vec<usize>, Methods),
    /// The argument of `Leading` for one list of joins.
    Order(String),
    /// The relation could have the feature, and has it or not.
    Feature(usize, Feature, bool),
    /// On the hint at this position.
    Verdict(usize, Verdict),
    /// The pair with the second number, of the `Leading` hint at the first, is followed.
    Pair(usize, usize),
    Penalty(Penalty),
    /// The operator reads the rows of this subplan, which runs once.
    Kept(Arc<Node>),
}

/// One read of a relation's table, or of one of its partitions or descendants.
pub(crate) struct Read {
    pub relation: usize,
    pub table: Arc<TableDescriptor>,
    pub table_rows: f64,
    pub way: Way,
}

#[derive(Clone, PartialEq)]
pub(crate) struct Way {
    pub method: Methods,
    pub indexes: Vec<IndexId>,
    pub is_ordered: bool,
    /// Its conditions never hold, so nothing is read.
    pub is_void: bool,
    /// The position of its scan hint, and whether it follows that.
    pub verdict: Option<(usize, bool)>,
}

/// By the address of each operator, which it keeps alive.
#[derive(Default)]
pub(crate) struct Decisions(HashMap<usize, (Arc<Node>, Vec<Decision>)>);

impl Way {
    pub fn of(
        guide: &Guide<'_>,
        (scan, table): (&Scan, &TableDescriptor),
        access: &Access,
        sorted: usize,
    ) -> Self {
        Self {
            method: method_of(access),
            indexes: indexes_of(access),
            is_ordered: sorted > 0,
            is_void: scan.conjuncts.iter().any(never_holds),
            verdict: guide.scan(scan, table).verdict(access, sorted),
        }
    }
}

impl Decisions {
    pub fn note(&mut self, node: &Arc<Node>, decision: Decision) {
        if !matches!(decision, Decision::Penalty(penalty) if penalty == Penalty::default()) {
            let own = self.0.entry(Arc::as_ptr(node).addr());
            own.or_insert_with(|| (node.clone(), Vec::new())).1.push(decision);
        }
    }

    pub fn at(&self, node: &Node) -> &[Decision] {
        self.0.get(&std::ptr::from_ref(node).addr()).map_or(&[], |(_, decisions)| decisions)
    }

    /// The inputs of `node`, or the subplan whose kept rows it reads.
    pub fn below<'n>(&'n self, node: &'n Node) -> Vec<&'n Arc<Node>> {
        let kept = self.at(node).iter().filter_map(|decision| match decision {
            Decision::Kept(subplan) => Some(subplan),
            _ => None,
        });
        node.inputs().into_iter().chain(kept).collect()
    }

    /// Those of the plan `root`, from the top down and from left to right.
    pub fn of_plan<'n>(&'n self, root: &'n Node) -> impl Iterator<Item = &'n Decision> {
        let mut open = vec![root];
        let nodes = std::iter::from_fn(move || {
            let node = open.pop()?;
            open.extend(self.below(node).into_iter().rev().map(Arc::as_ref));
            Some(node)
        });
        nodes.flat_map(|node| self.at(node))
    }

    pub fn penalty(&self, root: &Node) -> Penalty {
        self.of_plan(root).fold(Penalty::default(), |sum, decision| match decision {
            Decision::Penalty(own) => sum + *own,
            _ => sum,
        })
    }
}
