//! Faults of edge nodes. They explain errors on edge nodes only: the centre must not notice them.

use super::accidents::{self, Undo};
use super::causes::{Cause, Present};
use super::{Fault, Intervention};
use crate::dice::Dice;
use crate::schedule::{ClusterPlan, Noise, Services, TimedFault};
use crate::timeline::{self, now_ms};
use crate::world::{Machine, World, sleep_ms};
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::time::Duration;

/// The only one that an edge node calls once it has joined.
const SERVICE: &str = "edge";
/// Above the index of any machine, so that a cut also holds for members that join later.
const MACHINES_MAX: usize = 20;
const STOP_TIME_MAX: Duration = Duration::from_secs(60);

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum EdgeFault {
    Cut,
    /// A cut that lasts until the cluster has settled, and garbage collection has passed the end of the load.
    Leave,
    Flap {
        period_ms: u64,
    },
    /// Its link loses, doubles and delays packets.
    Noise {
        percent: u64,
    },
    /// One member fails as a gateway, and is healthy otherwise.
    GatewayFails {
        machine: usize,
    },
    Crash,
    /// A clean stop, and a new start.
    Restart,
    Pause,
    ClockJump {
        by_ms: i64,
    },
}

thread_local! {
    /// One for each [`EdgeFault::Leave`].
    static ABSENCES: RefCell<Vec<(Undo, Present)>> = const { RefCell::new(Vec::new()) };
}

/// Adds the faults of the seed's edge nodes to the others.
pub fn add(dice: &mut Dice, cluster: &ClusterPlan, duration_ms: u64, faults: &mut Vec<TimedFault>) {
    if cluster.edges.nodes > 0 && cluster.starts_on_previous_release {
        // These edge nodes join during the load, and would join the second cluster.
        faults.retain(|it| !matches!(it.fault, Fault::Operator(Intervention::FoundAgain)));
    }
    for edge in 0..cluster.edges.nodes {
        let leaves = dice.chance(60).then_some(EdgeFault::Leave);
        let others = Vec::from_iter((0..dice.within(0..=4)).map(|_| choose(dice)));
        for fault in others.into_iter().chain(leaves) {
            let at_ms = dice.within(0..=duration_ms * 4 / 5);
            let lasts_ms = match fault {
                EdgeFault::Cut | EdgeFault::Flap { .. } => dice.within(1000..=8000),
                _ => dice.scaled(100..=4000),
            };
            let fault = Fault::Edge { edge, fault };
            faults.push(TimedFault { at_ms, cue: None, lasts_ms, fault });
        }
    }
}

fn choose(dice: &mut Dice) -> EdgeFault {
    let by_ms = dice.scaled(100..=3_600_000).cast_signed() * dice.pick(&[-1, 1]);
    let kinds = [
        EdgeFault::Cut,
        EdgeFault::Cut,
        EdgeFault::Flap { period_ms: dice.scaled(50..=2000) },
        EdgeFault::Noise { percent: dice.pick(&[5, 20]) },
        EdgeFault::GatewayFails { machine: dice.index(60) },
        EdgeFault::Crash,
        EdgeFault::Crash,
        EdgeFault::Restart,
        EdgeFault::Pause,
        EdgeFault::ClockJump { by_ms },
    ];
    dice.pick(&kinds)
}

/// Returns false if the edge nodes have not joined yet.
pub(super) async fn happen(
    world: &'static World,
    edge: usize,
    fault: EdgeFault,
    lasts_ms: u64,
) -> bool {
    let Some(machine) = world.edge(edge) else { return false };
    let noise = |machine: &Machine, loss_percent| Noise {
        machine: Some(machine.index),
        services: Services::Only(SERVICE.to_owned()),
        loss_percent,
        ..Noise::default()
    };
    let _undone_at_the_end = match fault {
        EdgeFault::Cut => vec![cut_off(world, machine)],
        EdgeFault::Leave => {
            let absence = (cut_off(world, machine), Cause::EdgeFault.begin());
            ABSENCES.with_borrow_mut(|absences| absences.push(absence));
            return true;
        }
        EdgeFault::Flap { period_ms } => {
            flap(world, machine, period_ms, lasts_ms).await;
            return true;
        }
        EdgeFault::Noise { percent } => {
            let (double_percent, delay_percent) = (percent, percent);
            let lossy = noise(machine, percent);
            let noise = Noise { double_percent, delay_percent, delay_ms_max: 3000, ..lossy };
            vec![accidents::add_noise(world, noise)]
        }
        EdgeFault::GatewayFails { machine } => {
            vec![accidents::add_noise(world, noise(world.machine(machine), 100))]
        }
        EdgeFault::Crash => vec![accidents::kill(world, machine)],
        EdgeFault::Restart => Vec::from_iter(stop(world, machine).await),
        EdgeFault::Pause => accidents::pause(world, machine),
        EdgeFault::ClockJump { by_ms } => {
            let offset = &machine.wall_offset_ms;
            offset.update(|ms| ms + by_ms);
            vec![Undo::by(move || offset.update(|ms| ms - by_ms))]
        }
    };
    sleep_ms(lasts_ms).await;
    true
}

pub fn is_any_away() -> bool {
    ABSENCES.with_borrow(|absences| !absences.is_empty())
}

pub fn end_absences() {
    drop(ABSENCES.take());
}

/// Until the result is dropped.
pub fn cut_off(world: &'static World, machine: &Machine) -> Undo {
    let own = machine.index;
    let others = (0..MACHINES_MAX).filter(|other| *other != own);
    accidents::cut_links(world, others.flat_map(|other| [(own, other), (other, own)]).collect())
}

async fn flap(world: &'static World, machine: &Machine, period_ms: u64, lasts_ms: u64) {
    let end_ms = now_ms() + lasts_ms;
    while now_ms() < end_ms {
        let cut = cut_off(world, machine);
        sleep_ms(period_ms).await;
        drop(cut);
        sleep_ms(period_ms).await;
    }
}

/// A stop must not wait for the link, which may stay down until the end of the run.
async fn stop(world: &World, machine: &'static Machine) -> Option<Undo> {
    let stopped = tokio::time::timeout(STOP_TIME_MAX, accidents::stop(world, machine)).await;
    if stopped.is_err() {
        timeline::fail("stop", format!("the edge node on m{} does not stop", machine.index));
    }
    stopped.ok()
}
