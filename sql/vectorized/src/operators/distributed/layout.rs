//! Numbers the nodes of a run's plan, alike on every participant.

use plan::physical::{Division, Exchange, JoinMethod, Node, Op, Read};
use std::sync::Arc;

#[derive(Default)]
pub(super) struct Layout {
    /// All that workers run, each before its inputs, and those in the order in which it reads them. The Gather comes first.
    pub nodes: Vec<Arc<Node>>,
    /// In the same order.
    pub exchanges: Vec<Numbered>,
}

pub(super) struct Numbered {
    pub node: Arc<Node>,
    pub plan: Arc<Exchange>,
    /// The number of the last exchange below it, or its own.
    pub last_below: usize,
}

impl Layout {
    pub fn of(gather: &Arc<Node>) -> Self {
        let mut layout = Self::default();
        plan::stack::with_stack(|| layout.add(gather));
        layout
    }

    fn add(&mut self, node: &Arc<Node>) {
        self.nodes.push(node.clone());
        match &node.op {
            Op::Exchange(plan) => {
                let number = self.exchanges.len();
                let (node, last_below) = (node.clone(), number);
                self.exchanges.push(Numbered { node, plan: plan.clone(), last_below });
                if !plan.is_from_coordinator {
                    self.add(&plan.input);
                }
                self.exchanges[number].last_below = self.exchanges.len() - 1;
            }
            Op::Join(join) if join.method == JoinMethod::HashRight => {
                self.add(&join.right);
                self.add(&join.left);
            }
            _ => node.inputs().into_iter().for_each(|input| self.add(input)),
        }
    }

    /// Each with the number of its node.
    pub fn reads(&self) -> impl Iterator<Item = (usize, &Read)> {
        self.nodes.iter().enumerate().filter_map(|(number, node)| match &node.op {
            Op::Read(read) => Some((number, &**read)),
            _ => None,
        })
    }

    /// The number of the aligned read that probes the join of an exchange's rows. That side of the join has no other.
    pub fn read_that_probes(&self, exchange: usize) -> Option<usize> {
        let hashed = &self.exchanges[exchange].node;
        let probing = self.nodes.iter().find_map(|node| match &node.op {
            Op::Join(join) => {
                let [own, probing] = join.hashed_and_probing();
                Arc::ptr_eq(own, hashed).then_some(probing)
            }
            _ => None,
        })?;
        let first = self.nodes.iter().position(|node| Arc::ptr_eq(node, probing))?;
        let is_aligned = |read: &Read| read.division == Division::Aligned;
        self.reads().find(|(at, read)| *at >= first && is_aligned(read)).map(|(at, _)| at)
    }

    pub fn exchange_number(&self, node: &Arc<Node>) -> Option<usize> {
        self.exchanges.iter().position(|own| Arc::ptr_eq(&own.node, node))
    }
}
