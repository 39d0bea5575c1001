//! Request counts and key samples per range, by which placement moves leaders and splits ranges.

use super::Evaluator;
use crate::state::load::Load;
use core_domain::{NodeId, RangeId, Span};
use replication::SYSTEM_RANGE;

impl Evaluator {
    /// `from`: another node, or `None`.
    pub fn count_request(&self, range: RangeId, from: Option<NodeId>, count: u64) {
        self.node.gates.get(range).state.lock().load.add(from, count);
    }

    /// All requests until now, for who wants to know whether there are more.
    pub fn requests(&self, range: RangeId) -> u64 {
        let gate = self.node.gates.get(range);
        let state = gate.state.lock();
        state.requests_before + state.load.all()
    }

    /// Counts from zero afterwards.
    pub fn take_load(&self, range: RangeId) -> Load {
        let mut load = {
            let gate = self.node.gates.get(range);
            let mut state = gate.state.lock();
            state.requests_before += state.load.all();
            std::mem::take(&mut state.load)
        };
        if range == SYSTEM_RANGE {
            load.own += self.node.oracle.take_drawn_here();
        }
        load
    }

    /// Starts a new sample of the requests to `range`.
    pub fn start_sampling(&self, range: RangeId) {
        self.node.gates.get(range).sampler.start();
    }

    /// Ends the sample. Each span covers the keys of one request.
    pub fn stop_sampling(&self, range: RangeId) -> Vec<Span> {
        self.node.gates.existing(range).map_or_else(Vec::new, |gate| gate.sampler.stop())
    }
}
