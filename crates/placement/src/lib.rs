//! Decides where ranges begin and end, which nodes hold and lead them, and what garbage collection may drop.
//!
//! Each module imports only those below it:
//!
//! ```text
//! gc/             garbage collection thresholds; erasing dropped tables
//! ranges/         when ranges split and merge
//! leaders/        leader transfers, early elections, quiescence
//! replicas/       repairs and moves of replicas
//! pool/           the nodes' status, usage and rules: the allocator's input
//! boundaries.rs   makes range boundaries, and records their owners
//! census.rs       lists the ranges of all nodes
//! coordinator.rs  the trait through which placement reaches leaders and runs transactions
//! node.rs         this node's store, evaluator and transport
//! liveness.rs     which nodes answer heartbeats
//! allocator.rs    which nodes should hold a range: a pure function
//! ```
//!
//! There is no placement service. Each node runs these loops for the ranges that it leads.
//!
//! Invariants, as absences: placement routes no request and coordinates no transaction except through [`Coordinator`]; no
//! client's read or commit waits for one of its loops; it gives up no data because a node is silent.

pub mod allocator;
mod boundaries;
mod census;
mod coordinator;
mod gc;
mod leaders;
mod liveness;
mod node;
mod pool;
mod ranges;
mod replicas;

pub use boundaries::Boundaries;
pub use census::Census;
pub use coordinator::{Coordinator, SpanRequest};
pub use gc::abandoned::Abandoned;
pub use gc::collector::{GC_RETENTION, GarbageCollector, GcTuning};
pub use gc::snapshots::{Epoch, Snapshots};
pub use leaders::LeaderBalancer;
pub use leaders::attraction::Attraction;
pub use leaders::quiescence::{Called, Quiescence, Roll, RollAnswer};
pub use liveness::{Heard, Liveness, PeerList, SILENCE, Vitals};
pub use node::{LocalNode, SendTuning};
pub use pool::departures::Shortage;
pub use pool::{NodePool, PlacementTuning};
pub use ranges::merges::Merges;

use census::{CENSUS_SERVICE, CensusService};
use core_domain::Span;
use core_domain::services::Service;
use replicas::ReplicaMover;
use std::sync::Arc;

/// The parts of placement on one node. Their loops end when it is dropped.
pub struct Placement {
    pub boundaries: Arc<Boundaries>,
    pub pool: Arc<NodePool>,
    pub leaders: Arc<LeaderBalancer>,
    pub merges: Arc<Merges>,
    pub gc: Arc<GarbageCollector>,
    mover: Arc<ReplicaMover>,
    node: Arc<LocalNode>,
}

core_domain::thread_safe!(Placement);

impl Placement {
    pub fn liveness(&self) -> &Liveness {
        &self.node.liveness
    }

    /// Splits and merges ranges from now on. The other loops are started one by one, so that a test can leave them out.
    pub fn start(
        node: Arc<LocalNode>,
        pool: Arc<NodePool>,
        coordinator: Arc<dyn Coordinator>,
        snapshots: Arc<Snapshots>,
    ) -> Self {
        let boundaries =
            Arc::new(Boundaries { node: node.clone(), coordinator: coordinator.clone() });
        let mover = ReplicaMover::start(node.clone(), coordinator.clone(), pool.clone());
        let leaders = Arc::new(LeaderBalancer::new(
            node.clone(),
            coordinator.clone(),
            pool.clone(),
            mover.clone(),
        ));
        let merges = Merges::start(node.clone(), coordinator.clone(), pool.clone(), mover.clone());
        Service::RangeSplits
            .spawn(|tracker| ranges::size_splits::watch(Arc::downgrade(&boundaries), tracker));
        Service::RangeSplits.spawn(|tracker| {
            ranges::load_splits::watch(Arc::downgrade(&boundaries), Arc::downgrade(&pool), tracker)
        });
        let gc = Arc::new(GarbageCollector {
            node: node.clone(),
            coordinator,
            boundaries: boundaries.clone(),
            snapshots,
        });
        Self { boundaries, pool, leaders, merges, gc, mover, node }
    }

    /// Repairs and rebalances the ranges that are led here from now on.
    pub fn place_replicas(&self, tuning: PlacementTuning) {
        if self.pool.tuning.set(tuning).is_ok() {
            let census = Arc::new(CensusService(Arc::downgrade(&self.node)));
            self.node.transport.register(CENSUS_SERVICE, census);
            let mover = Arc::downgrade(&self.mover);
            tokio::spawn(replicas::survey(mover.clone()));
            Service::ReplicaMoves.spawn(|tracker| {
                replicas::repair::run(mover.clone(), Arc::downgrade(&self.boundaries), tracker)
            });
            Service::ReplicaMoves.spawn(|tracker| replicas::rebalancing::run(mover, tracker));
        }
    }

    /// Starts elections for the ranges of a node that falls silent, from now on. Heartbeats must be running.
    pub fn replace_silent_leaders(&self) {
        tokio::spawn(leaders::succession::watch(Arc::downgrade(&self.node)));
        tokio::spawn(leaders::crashes::watch(Arc::downgrade(&self.node)));
    }

    /// All ranges of the cluster.
    pub async fn census(&self) -> Census {
        self.node.census(&Span::all()).await
    }

    /// From now on, purges Raft logs early while a disk is low on space.
    pub fn purge_logs_for_space(&self) {
        Service::LogPurges
            .spawn(|tracker| replicas::log_purges::run(Arc::downgrade(&self.node), tracker));
    }

    /// While `is_exhausted`, pauses the replicas here that their ranges can do without. Call it several times a second.
    pub fn spare_disk(&self, is_exhausted: bool) {
        self.node.spare_disk(is_exhausted);
    }

    /// Has the leaders here refuse new rows if their ranges need another node whose disk is full. Call it several times a second.
    pub fn watch_full_peers(&self) {
        self.node.watch_full_peers();
    }
}
