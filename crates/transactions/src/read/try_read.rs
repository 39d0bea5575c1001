//! Reads one key synchronously, without a future or a request.
//!
//! It makes the checks of an ordinary read (`checks.rs`), and gives up where that would wait, retry or fail.

use super::checks::{check_after_read, check_before_read};
use crate::context::checks::{admit_by_lease, holds_lease};
use crate::group::Group;
use crate::node_state::NodeState;
use crate::state::concluded::Concluded;
use crate::state::hidden::fates;
use core_domain::{Key, Timestamp};
use storage::mvcc::{PointReader, Version};

/// What a key is read for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KeyUse {
    /// A statement on this key alone. A miss may bring its neighbors into the row cache.
    Statement,
    /// One of the rows of a query.
    Query,
}

/// The version of `key` at `at`. `None`: send an ordinary request.
pub(crate) fn try_get(
    node: &NodeState,
    group: &dyn Group,
    key: &Key,
    at: Timestamp,
    by: KeyUse,
) -> Option<Option<Version>> {
    let admission = admit_by_lease(group, key)?;
    let _span = telemetry::trace::span("get").with("shanghai.range", group.range().0);
    let gate = node.gates.get(group.range());
    gate.sampler.note_key(key);
    let keys = std::slice::from_ref(key);
    let view = {
        let mut state = gate.state.lock();
        check_before_read(&mut state, &admission, keys, at, &Concluded::default()).ok()?;
        state.load.own += 1;
        state.view(None)
    };
    let reading = view.reading(at);
    let reader = PointReader::new(&*node.engine, 1).with(fates(&reading));
    let mut reader = if by == KeyUse::Query { reader.cached() } else { reader };
    let version = reader.at(key, at).ok()?;
    check_after_read(&*node.engine, reading.as_ref(), keys, at).ok()?;
    holds_lease(group, &admission).then_some(version)
}
