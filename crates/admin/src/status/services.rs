//! What health and metrics say about background services.

use super::health::Cause;
use crate::node::Node;
use core_domain::planted::{PlantedBug, is_planted};
use core_domain::services::{self, Blocker, Service, Waiting};
use serde::{Deserialize, Serialize};
use std::time::Duration;

pub(super) const STALLED: &str = "service_stalled";
/// Health leaves out work that is younger, unless it is stalled.
const AGE_SHOWN_MIN: Duration = Duration::from_secs(1);

/// One service on one node. Names are text, so that a later release can add some.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct ServiceHealth {
    pub service: String,
    pub node: u64,
    /// Of the oldest waiting work.
    pub age_ms: u64,
    /// The time without progress.
    pub stalled_ms: u64,
    pub is_stalled: bool,
    pub subject: Option<String>,
    pub blocker_kind: Option<String>,
    pub blocker: Option<String>,
}

/// The services of this node at one moment.
pub(crate) struct Services {
    node: u64,
    stall_max: Duration,
    all: Vec<(Service, Waiting)>,
}

impl Services {
    pub fn of(node: &Node) -> Self {
        let all = services::statuses().into_iter().map(|(own, it)| (own, it.unwrap_or_default()));
        let stall_max = node.server.system_settings().borrow().duration("health_stall_max");
        let mut all: Vec<(Service, Waiting)> = all.collect();
        if let Some(edge) = node.server.kv.edge() {
            // Work that needs the cluster can make progress only while the link is up.
            let connected_for = edge.status().connected_for;
            for (service, waiting) in &mut all {
                let is_local = *service == Service::KeyRotation
                    || matches!(waiting.blocker, Some(Blocker::FullDisk | Blocker::Panic));
                if !is_local {
                    waiting.stalled = waiting.stalled.min(connected_for);
                }
            }
        }
        Self { node: node.id(), stall_max, all }
    }

    /// Idle ones too.
    pub fn all(&self) -> impl Iterator<Item = ServiceHealth> {
        self.all.iter().map(|(service, waiting)| ServiceHealth {
            service: service.name().to_owned(),
            node: self.node,
            age_ms: waiting.age.as_millis() as u64,
            stalled_ms: waiting.stalled.as_millis() as u64,
            is_stalled: self.is_stalled(waiting),
            subject: waiting.subject.map(|subject| subject.to_string()),
            blocker_kind: waiting.blocker.as_ref().map(|blocker| blocker.kind().to_owned()),
            blocker: waiting.blocker.as_ref().map(Blocker::to_string),
        })
    }

    pub fn waiting(&self) -> Vec<ServiceHealth> {
        self.all()
            .filter(|own| own.is_stalled || Duration::from_millis(own.age_ms) >= AGE_SHOWN_MIN)
            .collect()
    }

    /// They are sent as ready causes, so that a node of format 8 shows them too.
    pub fn causes(&self) -> impl Iterator<Item = Cause> {
        let stalled = self.all.iter().filter(|(_, waiting)| self.is_stalled(waiting));
        stalled.map(|(service, Waiting { subject, blocker, .. })| {
            // Jobs and relations belong to no node. Several may report one, and equal messages are shown once.
            let node = subject.is_none().then_some(self.node);
            let place = subject
                .map_or_else(|| format!("on node {}", self.node), |own| format!("with {own}"));
            let reason =
                blocker.as_ref().map(|own| format!(", blocked by {own}")).unwrap_or_default();
            let (name, seconds) = (service.name(), self.stall_max.as_secs_f64());
            let message = format!(
                "the service {name} has made no progress {place} for over {seconds} s{reason}"
            );
            Cause { node, ..Cause::new(STALLED, message, advice(blocker.as_ref())) }
        })
    }

    fn is_stalled(&self, waiting: &Waiting) -> bool {
        waiting.stalled > self.stall_max && !is_planted(PlantedBug::StallsAreNotReported)
    }
}

fn advice(blocker: Option<&Blocker>) -> &'static str {
    match blocker {
        Some(Blocker::PreparedTransaction(_)) => {
            "Find it in pg_prepared_xacts, and have it committed or rolled back."
        }
        Some(Blocker::Lock | Blocker::Session(_) | Blocker::Transaction(_)) => {
            "Find the holder in pg_locks, and end its transaction."
        }
        Some(Blocker::Snapshot) => "End the oldest transaction in pg_stat_activity.",
        Some(Blocker::Hold) => "Check shanghai.slots and the backups.",
        Some(Blocker::Consumer) => {
            "Find the slot that lags in shanghai.slots. Read its consumer's log and start it, or drop the slot."
        }
        Some(Blocker::EarlierWrite | Blocker::UnavailableRange) => "Bring the missing nodes back.",
        Some(Blocker::Publisher) => "Check the publisher, its open transactions and the network.",
        Some(Blocker::FullDisk) => "Free space or enlarge the disk.",
        Some(Blocker::Panic) => "Restart the node, and report the panic in its log.",
        Some(Blocker::Error(_)) | None => {
            "Read shanghai.jobs, shanghai.subscriptions and the node's log."
        }
    }
}
