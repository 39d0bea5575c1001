//! Reads the due hints of this node's log for one round, and cuts them into batches.

use super::batch::{Outcome, Size, weight};
use super::held_back::HeldBack;
use core_domain::{DotSet, HandOff, Hint, KvResult, Origin};
use std::collections::VecDeque;
use std::sync::Arc;

pub(super) struct Backlog<'a> {
    log: &'a dyn HandOff,
    /// What the next page leaves out.
    skipped: DotSet,
    queue: VecDeque<Arc<Hint>>,
    has_more: bool,
}

/// What a batch has left unmerged.
pub(super) struct Leftover {
    pub failed: Option<Arc<Hint>>,
    /// A hint waits for an earlier one. The round skips the rest of its origin.
    pub has_waiting: bool,
}

impl<'a> Backlog<'a> {
    pub fn new(log: &'a dyn HandOff, skipped: DotSet) -> Self {
        Self { log, skipped, queue: VecDeque::new(), has_more: true }
    }

    /// The next batch, which is empty at the end. With `held`, it has only the hints that may be merged ahead.
    pub async fn take(
        &mut self,
        size: Size,
        mut held: Option<&mut HeldBack>,
    ) -> KvResult<Vec<Arc<Hint>>> {
        let (mut hints, mut bytes) = (Vec::new(), 0);
        while hints.len() < size.hints_max
            && bytes < size.bytes_max
            && !held.as_deref().is_some_and(HeldBack::is_full)
        {
            if let Some(hint) = self.queue.pop_front() {
                if held.as_deref_mut().is_none_or(|held| held.admits(&hint)) {
                    bytes += weight(&hint);
                    hints.push(hint);
                }
                continue;
            }
            // A later page may have a late copy of an earlier hint, whose keys the batch has not been compared with.
            if !self.has_more || (held.is_some() && !hints.is_empty()) {
                break;
            }
            let page = self.log.due(&self.skipped).await?;
            for hint in &page.hints {
                self.skipped.insert(hint.dot);
            }
            (self.queue, self.has_more) = (page.hints.into(), page.has_more);
        }
        Ok(hints)
    }

    /// Takes back the hints of a batch that were not tried.
    pub fn settle(&mut self, mut hints: Vec<Arc<Hint>>, outcome: &Outcome) -> Leftover {
        let mut untried = hints.split_off(outcome.tried.min(hints.len())).into_iter();
        let failed = outcome.failure.as_ref().and_then(|_| untried.next());
        for hint in untried.rev() {
            self.queue.push_front(hint);
        }
        let drained = outcome.drained.iter().map(|(dot, _)| *dot);
        let merged: DotSet = drained.chain(outcome.ahead.iter().copied()).collect();
        let waiting = hints.iter().filter(|hint| !merged.contains(hint.dot));
        let mut origins: Vec<Origin> = waiting.map(|hint| hint.dot.origin()).collect();
        origins.sort_unstable();
        origins.dedup();
        for origin in &origins {
            self.skip(*origin);
        }
        Leftover { failed, has_waiting: !origins.is_empty() }
    }

    pub fn skip(&mut self, origin: Origin) {
        self.skipped.insert_origin(origin);
        self.queue.retain(|hint| hint.dot.origin() != origin);
    }
}
