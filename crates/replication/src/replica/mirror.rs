//! What a replica knows of its own leadership, as it follows the group's metrics.
//!
//! ```text
//! metrics, server metrics ──▶ watch ──▶ Mirror ──▶ Replica::leadership, which waits for nobody
//!                                  └──▶ the observer: leadership gained, lost
//! ```

use super::{Replica, Running};
use crate::raft_types::{Metrics, StoredMembership, TypeConfig};
use core_domain::ReplicaId;
use core_domain::version::Feature;
use openraft::async_runtime::WatchReceiver;
use openraft::type_config::TypeConfigExt;
use openraft::{ServerState, TokioInstant};
use std::sync::Weak;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

/// Leadership as atomics, for reads that must not wait. Written by the watching task alone,
/// `term` last on gaining and first on losing.
pub(super) struct Mirror {
    pub base: TokioInstant,
    /// No later than `base`.
    started: tokio::time::Instant,
    /// The term that this replica leads in, or 0.
    pub term: AtomicU64,
    /// An entry of that term is applied.
    pub ready: AtomicBool,
    /// Nanoseconds after `base`.
    pub lease_until: AtomicU64,
    /// Likewise. It has no lease until then, because it has answered an early vote.
    pub leaseless_until: AtomicU64,
    pub sole_voter: AtomicBool,
    /// It leads, and nobody else has a replica.
    pub is_alone: AtomicBool,
    /// Changes of membership under way: none of them may be overtaken by the two above.
    pub changes: AtomicU32,
    /// A term in which every read is confirmed, since another replica may lead the span, or part of it,
    /// before the lease lapses: a transfer was tried, whose message may still arrive; or a split is
    /// under way, which the others may have applied already.
    pub leaseless_term: AtomicU64,
    /// The last term in which a transfer was tried. It stays without a lease.
    pub transfer_term: AtomicU64,
}

impl Mirror {
    pub fn new() -> Self {
        Self {
            started: tokio::time::Instant::now(),
            base: TypeConfig::now(),
            term: AtomicU64::new(0),
            ready: AtomicBool::new(false),
            lease_until: AtomicU64::new(0),
            leaseless_until: AtomicU64::new(0),
            sole_voter: AtomicBool::new(false),
            is_alone: AtomicBool::new(false),
            changes: AtomicU32::new(0),
            leaseless_term: AtomicU64::new(0),
            transfer_term: AtomicU64::new(0),
        }
    }

    pub fn now(&self) -> u64 {
        (TypeConfig::now() - self.base).as_nanos() as u64
    }

    pub fn has_lease(&self) -> bool {
        let now = self.now();
        now < self.lease_until.load(Ordering::Acquire)
            && now >= self.leaseless_until.load(Ordering::SeqCst)
    }

    /// Whether it was leading.
    pub fn lose(&self) -> bool {
        let was = self.term.swap(0, Ordering::AcqRel) != 0;
        self.ready.store(false, Ordering::Release);
        self.lease_until.store(0, Ordering::Release);
        was
    }
}

impl Replica {
    fn mirror_metrics(&self, running: &Running, metrics: &Metrics) {
        self.end_void_rest();
        self.mirror_membership(running, metrics);
        let term = match metrics.state {
            ServerState::Leader if metrics.current_leader == Some(self.id) => metrics.current_term,
            _ => 0,
        };
        let mirror = &self.mirror;
        let before = mirror.term.load(Ordering::Acquire);
        assert!(
            term == 0 || term >= before,
            "rule 11: {} is led in term {term} after term {before}",
            self.range
        );
        if before != term && mirror.lose() {
            self.around.observer.leadership_lost(self.range);
        }
        if term == 0 || self.stopping.load(Ordering::Acquire) {
            return;
        }
        let ready = metrics.last_applied.is_some_and(|applied| {
            applied.leader_id.term == term && applied.leader_id.node_id == self.id
        });
        if before != term {
            running.pulse.note(TypeConfig::now());
        }
        if let Some(acked) = metrics.last_quorum_acked {
            let acked = acked.into_inner();
            let length = &self.peers.lease_length;
            if let Some(age) = running.pulse.note(acked)
                && self.allows(Feature::ShortLeases)
            {
                length.note_age(age, tokio::time::Instant::now());
            }
            let trusted = length.trusted_after(mirror.started + (acked - mirror.base));
            let since_base = acked - mirror.base;
            mirror.lease_until.store((since_base + trusted).as_nanos() as u64, Ordering::Release);
        }
        mirror.ready.store(ready, Ordering::Release);
        if before != term {
            mirror.term.store(term, Ordering::Release);
            // No lease but its own is left, and of that it knows.
            *self.deaf_to_votes_until.write() = None;
            self.around.observer.leadership_gained(self.range, term);
        }
    }

    pub(super) fn mirror_membership(&self, running: &Running, metrics: &Metrics) {
        let quiet = self.mirror.changes.load(Ordering::Acquire) == 0;
        let membership = metrics.membership_config.membership();
        let configs = membership.get_joint_config();
        let sole = configs.len() == 1 && configs[0].iter().eq([&self.id]);
        self.mirror.sole_voter.store(quiet && sole, Ordering::Release);
        if self.mirror.changes.load(Ordering::Acquire) > 0 {
            self.mirror.sole_voter.store(false, Ordering::Release); // One began in between.
        }
        let alone = is_alone(&metrics.membership_config, self.id);
        let leads_alone = alone && metrics.state == ServerState::Leader;
        self.mirror.is_alone.store(leads_alone, Ordering::Release);
        self.set_ticks(running, &self.rest.lock());
    }
}

pub(super) fn is_alone(membership: &StoredMembership, id: ReplicaId) -> bool {
    let membership = membership.membership();
    membership.nodes().map(|(id, _)| id).eq([&id]) && membership.voter_ids().eq([id])
}

#[derive(PartialEq, Eq)]
pub(super) enum Watched {
    /// The core ended by itself.
    Stopped,
    /// The replica is gone.
    Dropped,
}

/// Not at every entry, though the metrics change with each: who leads and who votes is looked at when
/// that changes, a leader's lease now and then.
pub(super) async fn watch(replica: &Weak<Replica>, running: &Running) -> Watched {
    let mut metrics = running.metrics.clone();
    let mut server = running.raft.server_metrics();
    loop {
        let (settled, lease_check) = {
            let Some(replica) = replica.upgrade() else { return Watched::Dropped };
            let changed = server.borrow_and_update().clone();
            let now = metrics.borrow_and_update().clone();
            if now.running_state.is_err() {
                return Watched::Stopped;
            }
            replica.mirror_metrics(running, &now);
            // The metrics follow a moment after the server's.
            let complete = now.state == changed.state
                && now.current_leader == changed.current_leader
                && now.vote == changed.vote
                && now.membership_config == changed.membership_config;
            let mirror = &replica.mirror;
            let leads = now.state == ServerState::Leader;
            let needs_lease = leads && !mirror.sole_voter.load(Ordering::Acquire);
            let interval = replica.tuning.heartbeat_interval / 2;
            // A lease that would lapse before the next look is renewed as soon as a majority answers.
            let next_look = mirror.now() + (interval * 5 / 4).as_nanos() as u64;
            let has_lease = next_look < mirror.lease_until.load(Ordering::Acquire);
            let serves = mirror.ready.load(Ordering::Acquire) && (has_lease || !needs_lease);
            let looks_after_it = needs_lease && !replica.is_still();
            let lease_check = looks_after_it.then_some(interval);
            (complete && (!leads || serves), lease_check)
        };
        let lease_ages = async {
            match lease_check {
                Some(interval) => tokio::time::sleep(interval).await,
                None => std::future::pending().await,
            }
        };
        let alive = tokio::select! {
            changed = server.changed() => changed.is_ok(),
            changed = metrics.changed(), if !settled => changed.is_ok(),
            () = lease_ages => true,
            // A leader is heard before its followers miss it.
            () = running.roused.notified() => running.raft.trigger().heartbeat().await.is_ok(),
        };
        if !alive {
            return Watched::Stopped;
        }
    }
}
