//! From where a range is asked: its leader belongs there.

use core_domain::NodeId;

/// Requests since somebody looked last; of the oracle, timestamps.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Load {
    /// By this node itself.
    pub own: u64,
    pub others: Vec<(NodeId, u64)>,
}

impl Load {
    pub(crate) fn all(&self) -> u64 {
        self.own + self.others.iter().map(|(_, asked)| asked).sum::<u64>()
    }

    pub(crate) fn add(&mut self, from: Option<NodeId>, count: u64) {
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
