//! Carries a new leader's request for locks to the nodes (rule 27).

use crate::routing::range_service::{Envelope, ROWS_SERVICE, Reply, encode};
use crate::routing::sender::RangeSender;
use async_trait::async_trait;
use core_domain::version::Feature;
use core_domain::{NodeId, RangeId};
use futures::future::{join, join_all};
use std::sync::{Arc, Weak};
use transactions::{Claim, Group, LockHolders, Reclaim};

pub(super) struct Coordinators(pub Weak<RangeSender>);

#[async_trait]
impl LockHolders for Coordinators {
    fn can_reclaim(&self) -> bool {
        self.0.upgrade().is_some_and(|sender| sender.can_reclaim())
    }

    fn nodes(&self) -> Vec<NodeId> {
        let Some(sender) = self.0.upgrade() else { return Vec::new() };
        let has_heard_none = sender.liveness.heard().is_empty();
        let others = match has_heard_none {
            true => sender.liveness.others(),
            false => sender.liveness.reachable(),
        };
        others.into_iter().map(|(node, _)| node).chain([sender.node()]).collect()
    }

    async fn claims(&self, node: NodeId, request: &Reclaim) -> Option<Vec<Claim>> {
        let sender = self.0.upgrade()?;
        if node == sender.node() {
            return sender.registry.claims(request);
        }
        match ask(&sender, node, &Envelope::Reclaim { node, request: request.clone() }).await? {
            Reply::Claims(claims) => claims,
            _ => None,
        }
    }

    async fn renew_advisory_locks(&self) -> bool {
        let Some(sender) = &self.0.upgrade() else { return false };
        let renewals = sender.liveness.others().into_iter().map(|(node, address)| async move {
            ask(sender, node, &Envelope::RenewAdvisoryLocks).await.is_some()
                || sender.store.probe(node, &address).await
        });
        let (answers, ()) = join(join_all(renewals), sender.registry.renew_advisory_locks()).await;
        !answers.contains(&false)
    }

    fn group(&self, range: RangeId) -> Option<Arc<dyn Group>> {
        Some(self.0.upgrade()?.store.group(range)?)
    }
}

/// `None` if `node` has not answered in time.
async fn ask(sender: &RangeSender, node: NodeId, question: &Envelope) -> Option<Reply> {
    let (_, address) = sender.liveness.others().into_iter().find(|(other, _)| *other == node)?;
    let (question, timeout) = (encode(question), sender.tuning.call_timeout);
    tokio::select! {
        biased;
        reply = sender.call_service(&address, ROWS_SERVICE, question, timeout, &|_| false) => reply.ok(),
        () = sender.liveness.falls_silent(node) => None,
    }
}

impl RangeSender {
    pub(super) fn can_reclaim(&self) -> bool {
        self.transport.cluster_version().allows(Feature::LockRecovery)
    }
}
