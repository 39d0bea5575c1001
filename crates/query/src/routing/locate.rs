//! Which range has a key: by the replicas here, by what was learnt before, else by asking the other nodes.

use crate::routing::range_service::{Envelope, RANGE_SERVICE, Reply, decode, encode};
use crate::routing::sender::RangeSender;
use core_domain::{Key, KvError, KvResult, RangeId};
use futures::StreamExt;
use replication::{Leadership, RangeDescriptor, Replica};
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Nodes that are asked at the same time.
const PEERS_AT_ONCE: usize = 4;

impl RangeSender {
    /// The range that has `key`.
    pub(crate) async fn locate(&self, key: &Key) -> KvResult<Arc<RangeDescriptor>> {
        self.find(key, false).await
    }

    /// The range that has the keys just below `end`.
    pub(crate) async fn locate_before(&self, end: &Key) -> KvResult<Arc<RangeDescriptor>> {
        self.find(end, true).await
    }

    async fn find(&self, key: &Key, before: bool) -> KvResult<Arc<RangeDescriptor>> {
        let started = Instant::now();
        // The right half of a split is known where it is a few milliseconds after the split.
        let mut asked = 0;
        loop {
            let known = if before { self.cache.before(key) } else { self.cache.at(key) };
            let local = self.local(key, before);
            if let Some(found) = newer(local, known) {
                return Ok(found);
            }
            if self.ask_peers(Envelope::Locate { key: key.clone(), before }).await {
                continue;
            }
            if started.elapsed() >= self.tuning.unavailable_timeout.get() {
                let reason = format!("no reachable node knows the range of {key}");
                return Err(KvError::Unavailable { range: RangeId(0), reason });
            }
            tokio::time::sleep(Duration::from_millis(if asked < 20 { 5 } else { 50 })).await;
            asked += 1;
        }
    }

    pub(crate) fn local(&self, key: &Key, before: bool) -> Option<Arc<Replica>> {
        if !before {
            return self.store.group_at(key);
        }
        self.store.groups().into_iter().find(|replica| {
            let descriptor = replica.descriptor();
            let span = &descriptor.span;
            let starts_below = key.is_empty() || span.start < *key;
            let reaches = span.end.is_empty() || (!key.is_empty() && *key <= span.end);
            !span.is_empty() && starts_below && reaches
        })
    }

    /// Whether some node knew; the answer is in the cache then.
    pub(crate) async fn ask_peers(&self, question: Envelope) -> bool {
        let question = encode(&question);
        let mut places = self.reachable();
        if places.is_empty() {
            places = self.others();
        }
        let asked = places.into_iter().map(|(_, address)| {
            let question = question.clone();
            async move {
                let timeout = self.tuning.call_timeout;
                let answer = self.transport.call(&address, RANGE_SERVICE, question, timeout).await;
                match decode(&answer.ok()?) {
                    Ok(Reply::Located(found)) => found,
                    _ => None,
                }
            }
        });
        let mut answers = futures::stream::iter(asked).buffer_unordered(PEERS_AT_ONCE);
        while let Some(answer) = answers.next().await {
            if let Some((descriptor, leader)) = answer {
                self.cache.learn(&descriptor);
                self.cache.learn_leader(descriptor.range, leader.as_ref());
                return true;
            }
        }
        false
    }

    /// `range` is not what it was taken for. The caller looks again at once: a replica that is behind
    /// gets a moment.
    pub(crate) async fn correct(&self, range: RangeId, actual: Option<&RangeDescriptor>) {
        self.cache.forget(range);
        if let Some(actual) = actual {
            self.cache.learn(actual);
        }
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

/// A leader's own descriptor is right. A follower's may be behind what other nodes told.
fn newer(
    local: Option<Arc<Replica>>,
    known: Option<Arc<RangeDescriptor>>,
) -> Option<Arc<RangeDescriptor>> {
    let Some(replica) = local else { return known };
    let own = replica.descriptor();
    if replica.leadership() != Leadership::Follower {
        return Some(own);
    }
    let ahead = |known: &Arc<RangeDescriptor>| {
        known.range != own.range || known.generation > own.generation
    };
    Some(known.filter(ahead).unwrap_or(own))
}
