//! Reads on an edge node, whose copy stands in for replicas (`core_domain::edge`).
//!
//! A causal or eventual statement takes the newest cut as its snapshot, if that has any of its tables. A read at a cut's timestamp
//! comes from the copy wherever the cut has the keys. All other reads go to the leaders.

use crate::reads::follower_reads::FollowerReads;
use crate::routing::sender::RangeSender;
use core_domain::edge::{Cut, Edge, LinkState};
use core_domain::{
    Key, KvError, KvResult, PointRead, ReadWish, ScanOptions, Span, SpansPage, Timestamp, Value,
};
use std::time::Duration;
use transactions::ScanRef;

/// How long a connected node waits for a cut that is new enough, before the leaders answer instead.
const CUT_WAIT_MAX: Duration = Duration::from_millis(500);

impl FollowerReads {
    /// As [`near_snapshot`](Self::near_snapshot), for a statement that must not read below `after`.
    pub(super) async fn newest_cut(
        &self,
        edge: &dyn Edge,
        (after, wait_max): (Timestamp, Duration),
        spans: &[Span],
    ) -> KvResult<Option<Timestamp>> {
        let is_of_use =
            |cut: &Cut| spans.is_empty() || spans.iter().any(|span| cut.has_some_of(span));
        let is_cut_off = || edge.link() == LinkState::CutOff;
        let Some(cut) = edge.newest_cut().filter(is_of_use) else {
            let text = "this edge node has no copy of the table, and is cut off from its cluster";
            return if is_cut_off() { Err(KvError::Behind(text.into())) } else { Ok(None) };
        };
        if cut.at >= after {
            return Ok(Some(cut.at));
        }
        let first_wait = wait_max.min(CUT_WAIT_MAX);
        if edge.reach(after, first_wait).await
            || is_cut_off() && edge.reach(after, wait_max - first_wait).await
        {
            return Ok(edge.newest_cut().map(|cut| cut.at));
        }
        match is_cut_off() {
            false => Ok(None),
            true => Err(KvError::Behind(format!(
                "this edge node is cut off from its cluster, and its copy has not reached {after}: it is at {}",
                edge.position()
            ))),
        }
    }

    /// As [`try_get_near`](Self::try_get_near).
    pub(super) fn try_get_copied(
        &self,
        edge: &dyn Edge,
        key: &Key,
        (after, wish): (Timestamp, &ReadWish),
    ) -> Option<PointRead> {
        let at = edge.newest_cut().filter(|cut| cut.at >= after && cut.has_key(key))?.at;
        let keys = std::slice::from_ref(key);
        let read = || self.sender.evaluator().get_copied(keys, at);
        let version = self.sender.read_cut(edge, at, read).ok()??.pop()?;
        // The copy may never have had the row whose deletion this read shows.
        let (seen, value) = version.map_or((at, None), |version| (version.commit, version.value));
        let (node, served, staleness) = (self.sender.node(), wish.level, self.oracle.staleness(at));
        let (waited, redirects) = Default::default();
        Some(PointRead { value, at, seen, node, served, staleness, waited, redirects })
    }
}

impl RangeSender {
    /// Reads those of `positions` whose keys this node's copy has at `at` into `values`, and removes them. Returns whether there were any.
    pub(crate) fn get_copied(
        &self,
        (keys, at): (&[Key], Timestamp),
        positions: &mut Vec<usize>,
        values: &mut [Option<Value>],
    ) -> KvResult<bool> {
        let Some((edge, cut)) = self.cut_at(at) else { return Ok(false) };
        let (here, elsewhere): (Vec<usize>, Vec<usize>) =
            positions.iter().partition(|index| cut.has_key(&keys[**index]));
        let wanted: Vec<Key> = here.iter().map(|index| keys[*index].clone()).collect();
        let read = || self.evaluator.get_copied(&wanted, at);
        let Some(versions) = self.read_cut(edge, at, read)? else { return Ok(false) };
        for (index, version) in here.iter().zip(versions) {
            values[*index] = version.and_then(|version| version.value);
        }
        *positions = elsewhere;
        Ok(!here.is_empty())
    }

    /// A page of the first of `spans` that this node's copy has at `at`. `None` if it lacks the very first.
    pub(crate) fn scan_copied(
        &self,
        spans: &[Span],
        options: &ScanOptions,
        at: Timestamp,
    ) -> KvResult<Option<SpansPage>> {
        let Some((edge, cut)) = self.cut_at(at) else { return Ok(None) };
        let spans = &spans[..spans.iter().take_while(|span| cut.has_all_of(span)).count()];
        if spans.is_empty() {
            return Ok(None);
        }
        let ScanOptions { reverse, rows_max, bytes_max, .. } = *options;
        let scan = ScanRef { spans, at, reverse, rows_max, bytes_max, pushdown: None };
        self.read_cut(edge, at, || self.evaluator.scan_copied(scan))
    }

    fn cut_at(&self, at: Timestamp) -> Option<(&dyn Edge, Cut)> {
        let edge = self.edge()?;
        Some((edge, edge.cut_at(at)?))
    }

    /// `None` if the copy is damaged, or was erased meanwhile. The leaders may still answer.
    fn read_cut<T>(
        &self,
        edge: &dyn Edge,
        at: Timestamp,
        read: impl FnOnce() -> KvResult<T>,
    ) -> KvResult<Option<T>> {
        match read() {
            _ if edge.cut_at(at).is_none() => Ok(None),
            Err(KvError::Corruption(_)) if edge.link() != LinkState::CutOff => Ok(None),
            answer => answer.map(Some),
        }
    }
}
