//! From where a range is asked: its leader belongs there.

use crate::Evaluator;
use core_domain::{NodeId, RangeId};
use replication::SYSTEM_RANGE;

/// Requests since somebody looked last; of the oracle, timestamps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// By this node itself.
    pub own: u64,
    pub others: Vec<(NodeId, u64)>,
}

impl Load {
    fn all(&self) -> u64 {
        self.own + self.others.iter().map(|(_, asked)| asked).sum::<u64>()
    }

    fn add(&mut self, from: Option<NodeId>, count: u64) {
        let Some(node) = from else {
            self.own += count;
            return;
        };
        match self.others.iter_mut().find(|(other, _)| *other == node) {
            Some((_, asked)) => *asked += count,
            None => self.others.push((node, count)),
        }
    }
}

impl Evaluator {
    /// `from`: another node, or `None`.
    pub fn count_request(&self, range: RangeId, from: Option<NodeId>, count: u64) {
        self.gate(range).state.lock().load.add(from, count);
    }

    /// All requests until now, for who wants to know whether there are more.
    pub fn requests(&self, range: RangeId) -> u64 {
        let gate = self.gate(range);
        let state = gate.state.lock();
        state.requests_before + state.load.all()
    }

    /// Counts from zero afterwards.
    pub fn take_load(&self, range: RangeId) -> Load {
        let mut load = {
            let gate = self.gate(range);
            let mut state = gate.state.lock();
            state.requests_before += state.load.all();
            std::mem::take(&mut state.load)
        };
        if range == SYSTEM_RANGE {
            load.own += self.oracle.take_drawn_here();
        }
        load
    }
}
