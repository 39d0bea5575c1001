//! Reads synchronously, without a future or a request.
//!
//! Many keys and scans get one attempt of an ordinary read, and a single key gets its checks (`checks.rs`). All give up where
//! an ordinary read would wait, retry or fail.

use super::Reader;
use super::checks::{check_after_read, check_before_read};
use super::scan::ScanRef;
use crate::context::checks::{admit_by_lease, holds_lease};
use crate::group::Group;
use crate::node_state::NodeState;
use crate::state::concluded::Concluded;
use crate::state::gate::Admission;
use crate::state::hidden::fates;
use core_domain::{Key, SpansPage, Timestamp, Value};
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

impl Reader<'_> {
    /// The values of `keys` at `at`. `None`: send an ordinary request.
    pub(crate) fn try_get_many(&self, keys: &[Key], at: Timestamp) -> Option<Vec<Option<Value>>> {
        let admission = admit_by_lease(&**self.group, keys.first()?)?;
        if !keys.iter().all(|key| admission.descriptor.span.contains(key)) {
            return None;
        }
        let _span = telemetry::trace::span("get").with("shanghai.range", self.gate.range.0);
        let value = |version: Option<Version>| version?.value;
        let values = self.read_versions(&admission, keys, at, None, value).ok()?;
        self.confirm_and_count(&admission)?;
        self.gate.sampler.note_keys(keys);
        Some(values)
    }

    /// The first page of `scan`. `None`: send an ordinary request.
    pub(crate) fn try_scan(&self, scan: ScanRef<'_>) -> Option<SpansPage> {
        let admission = admit_by_lease(&**self.group, &scan.spans.first()?.start)?;
        if !scan.spans.iter().all(|span| admission.descriptor.span.contains_span(span)) {
            return None;
        }
        let _span = telemetry::trace::span("scan").with("shanghai.range", self.gate.range.0);
        let page = self.read_page(&admission, scan, None).ok()?;
        self.confirm_and_count(&admission)?;
        self.gate.sampler.note_spans(scan.spans);
        Some(page)
    }

    /// Counts a read toward the range's load if the lease has held (rule 1). Otherwise the request that follows is counted.
    fn confirm_and_count(&self, admission: &Admission) -> Option<()> {
        holds_lease(&**self.group, admission).then(|| self.gate.state.lock().load.add(None, 1))
    }
}
