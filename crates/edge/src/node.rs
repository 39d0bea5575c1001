//! Makes a node an edge node: opens its copy, and keeps in contact with the cluster.

use crate::catch_up::{CatchUp, Target};
use crate::contact::Contacts;
use crate::cuts::Cuts;
use crate::link::Link;
use async_trait::async_trait;
use cluster::{Membership, Transport};
use core_domain::edge::{Cut, Edge, EdgeReport, EdgeStatus, LinkState};
use core_domain::services::Service;
use core_domain::{KvStore, Timestamp};
use query::TxnCoordinator;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use storage::Engine;
use tokio::sync::watch;
use transactions::clock::ClusterClock;

/// The parts of the node that its copy works with. All but the engine call other nodes through the [`Link`].
pub struct Layers {
    pub engine: Arc<dyn Engine>,
    pub coordinator: Arc<TxnCoordinator>,
    pub membership: Arc<Membership>,
    pub clock: Arc<ClusterClock>,
}

struct EdgeNode {
    link: Arc<Link>,
    cuts: Arc<Cuts>,
    tables_missing: Arc<AtomicU64>,
    /// The highest timestamp that a statement has waited for.
    wanted: watch::Sender<Timestamp>,
    targets: watch::Receiver<Option<Target>>,
}

/// From now on the coordinator reads the copy that the engine has, without waiting for any other node. `identity` has the fields of
/// the node's reports that never change.
pub fn open(link: Arc<Link>, layers: Layers, identity: EdgeReport) {
    let Layers { engine, coordinator, membership, clock } = layers;
    let (cuts, tables_missing) = <(Arc<Cuts>, Arc<AtomicU64>)>::default();
    let ((new_targets, targets), (wanted, wishes)) =
        (watch::channel(None), watch::channel(Timestamp::ZERO));
    let edge = Arc::new(EdgeNode {
        link: link.clone(),
        cuts: cuts.clone(),
        tables_missing: tables_missing.clone(),
        wanted,
        targets: targets.clone(),
    });
    let layers = coordinator.become_edge(edge.clone());
    let shared = (cuts, tables_missing);
    let catch_up =
        CatchUp::open(identity.node, link.clone(), engine.clone(), layers.clone(), shared);
    let binary_version = link.cluster_version().binary();
    let report = Box::new(move || EdgeReport {
        binary_version,
        position: edge.position(),
        tables_missing: edge.tables_missing.load(Ordering::Relaxed),
        backlog: coordinator.hand_off().map_or(0, |log| log.waiting().len()),
        is_disk_full: !engine.has_room(storage::Claim::Rows, 0),
        ..identity.clone()
    });
    let contacts =
        Contacts { link, layers, membership, clock, report, targets: new_targets, wanted: wishes };
    tokio::spawn(contacts.run());
    Service::EdgeCopy.spawn(|tracker| catch_up.run(targets, tracker));
}

#[async_trait]
impl Edge for EdgeNode {
    fn newest_cut(&self) -> Option<Cut> {
        self.cuts.newest()
    }

    fn cut_at(&self, at: Timestamp) -> Option<Cut> {
        self.cuts.at(at)
    }

    async fn reach(&self, at: Timestamp, wait_max: Duration) -> bool {
        if self.targets.borrow().as_ref().is_none_or(|target| target.at < at) {
            self.wanted.send_modify(|wanted| *wanted = at.max(*wanted));
            self.link.wants_contact.notify_one();
        }
        self.cuts.wait_for(at, wait_max).await
    }

    fn link(&self) -> LinkState {
        self.link.link()
    }

    fn status(&self) -> EdgeStatus {
        let state = self.link.state();
        EdgeStatus {
            link: state.link,
            silence: state.answered.map(|answered| answered.elapsed()),
            connected_for: state.connected.map_or(Duration::ZERO, |since| since.elapsed()),
            failure: state.failure,
            is_refused: state.is_refused,
            position: self.position(),
            tables_missing: self.tables_missing.load(Ordering::Relaxed),
            bytes_sent: self.link.bytes_sent.load(Ordering::Relaxed),
            bytes_received: self.link.bytes_received.load(Ordering::Relaxed),
        }
    }
}
