//! The sessions of this node, by process id.

use crate::session_core::SessionCore;
use core_domain::NodeId;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, Ordering};

/// Above these bits of a process id are the low bits of the node's id.
const PID_BITS: u32 = 22;
/// The lowest bits count the sessions of a node. The next four have more of the node's id, because edge nodes use up ids quickly.
const COUNTER_BITS: u32 = 18;
const NODES_TOLD_APART: u64 = 1 << (31 - PID_BITS);

pub(crate) struct SessionRegistry {
    node: NodeId,
    by_pid: Mutex<HashMap<i32, Arc<SessionCore>>>,
    next_pid: AtomicI32,
}

impl SessionRegistry {
    pub fn new(node: NodeId) -> Self {
        Self { node, by_pid: Mutex::default(), next_pid: AtomicI32::new(1) }
    }

    pub fn insert(&self, core: Arc<SessionCore>) {
        self.by_pid.lock().insert(core.pid, core);
    }

    pub fn remove(&self, pid: i32) {
        self.by_pid.lock().remove(&pid);
    }

    pub fn get(&self, pid: i32) -> Option<Arc<SessionCore>> {
        self.by_pid.lock().get(&pid).cloned()
    }

    pub fn count(&self) -> usize {
        self.by_pid.lock().len()
    }

    pub fn for_each(&self, visit: impl Fn(&SessionCore)) {
        self.by_pid.lock().values().for_each(|core| visit(core));
    }

    /// In the order of their process ids.
    pub fn all(&self) -> Vec<Arc<SessionCore>> {
        let mut all: Vec<_> = self.by_pid.lock().values().cloned().collect();
        all.sort_by_key(|core| core.pid);
        all
    }

    /// Unlike that of any session here, or on another node: who sees one elsewhere must not end a
    /// stranger with it.
    pub fn new_pid(&self) -> i32 {
        let node = (self.node.0 % NODES_TOLD_APART) as i32;
        let high = (self.node.0 / NODES_TOLD_APART % (1 << (PID_BITS - COUNTER_BITS))) as i32;
        let sessions = self.by_pid.lock();
        loop {
            let number = self.next_pid.fetch_add(1, Ordering::Relaxed) & ((1 << COUNTER_BITS) - 1);
            let pid = (node << PID_BITS) | (high << COUNTER_BITS) | number;
            if pid != 0 && !sessions.contains_key(&pid) {
                return pid;
            }
        }
    }
}

/// Whether a session with this process id can be one of that node's.
pub(super) fn may_be_on(pid: i32, node: u64) -> bool {
    u64::try_from(pid >> PID_BITS) == Ok(node % NODES_TOLD_APART)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn thousands_of_nodes_have_process_ids_of_their_own() {
        let mut seen = std::collections::HashSet::new();
        for node in 1..=8192 {
            let pid = SessionRegistry::new(NodeId(node)).new_pid();
            assert!(pid > 0 && may_be_on(pid, node) && seen.insert(pid), "{pid} of node {node}");
        }
    }
}
