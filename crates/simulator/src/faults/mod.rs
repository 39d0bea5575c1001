//! What goes wrong, and what an operator does meanwhile.
//!
//! ```text
//! choice.rs     which faults a seed gives
//! accidents.rs  faults that end by themselves, and may overlap
//! causes.rs     which errors they explain, and for how long
//! edges.rs      faults of edge nodes
//! injection.rs  when the nodes hit their fail points
//! operator.rs   losses of data and changes of the cluster: one at a time, each until the cluster has recovered
//! ```

pub mod accidents;
pub mod causes;
mod choice;
pub mod edges;
mod injection;
pub mod operator;

pub use choice::{Wishes, choose};
pub use injection::Injection;

use crate::schedule::{Cue, Noise, TimedFault};
use crate::timeline::now_ms;
use crate::world::{Machine, World, sleep_ms};
use causes::Cause;
use core_domain::probes::CodeProbe;
use edges::EdgeFault;
use futures::future::join_all;
use operator::Operator;
use replication::SYSTEM_RANGE;
use serde::{Deserialize, Serialize};

const CUE_WAIT_MS_MAX: u64 = 4000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Fault {
    /// The link between a machine and its `peer`th neighbor, or all others.
    Cut {
        target: Target,
        peer: Option<usize>,
        direction: Direction,
    },
    /// The same, off and on in turns.
    Flap {
        target: Target,
        peer: Option<usize>,
        period_ms: u64,
    },
    /// A machine cannot call the others, or be called, while calls in the other direction get their answers.
    Firewall {
        target: Target,
        direction: Direction,
    },
    Noise(Noise),
    /// One service of a machine fails in both directions, while the machine seems healthy otherwise.
    Blackout {
        target: Target,
        service: String,
    },
    /// As SIGSTOP.
    Pause(Target),
    /// Without power, the machine does not even reset its connections.
    Crash {
        target: Target,
        has_power: bool,
    },
    CrashAll,
    /// Of one of the seed's edge nodes.
    Edge {
        edge: usize,
        fault: EdgeFault,
    },
    /// A clean stop, and a new start.
    Restart(Target),
    /// On one machine, or on all. They are restarted when it ends.
    FailWrite {
        target: Option<Target>,
        after_writes: u64,
    },
    SlowDisk {
        target: Target,
        delay_ms: u64,
    },
    /// Another program takes all the space.
    FullDisk(Target),
    /// One disk, or each, has room for so many more bytes. The nodes fill it, and free it, by themselves.
    SmallDisk {
        target: Option<Target>,
        room_bytes: u64,
    },
    ClockJump {
        target: Target,
        by_ms: i64,
    },
    BucketFails {
        percent: u64,
    },
    /// All machines restart, and each address leads to the next machine for a while.
    SwapAddresses,
    FailPoint(Injection),
    Operator(Intervention),
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Intervention {
    /// The node returns with an empty disk, after so many ordinary restarts.
    Wipe {
        target: Target,
        restarts: u64,
    },
    /// The node dies for good, and another starts elsewhere.
    Replace(Target),
    /// A crash loses synced writes, and the next start notices.
    DamageLog(Target),
    DamageFile {
        target: Target,
        position: usize,
    },
    ChangeAddress(Target),
    AddNode,
    Decommission(Target),
    /// Node by node, to this release.
    Upgrade,
    /// Two founders start without their disks, and the third returns to find a second cluster.
    FoundAgain,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Direction {
    Both,
    Outgoing,
    Incoming,
}

/// A machine, as of the moment at which a fault begins.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Target {
    Machine(usize),
    /// The system range's leader.
    Oracle,
    /// The leader of the `n`th other range.
    Leader(usize),
    /// The machine of the last client that has left its transaction open for seconds.
    Holder,
    /// The machine that has reached a probe last.
    AtProbe(CodeProbe),
}

impl Target {
    fn find(self, world: &World) -> &'static Machine {
        let led = world.machines().into_iter().flat_map(|machine| {
            let replicas = machine.serving().map(|node| node.components.store.led_here());
            replicas.into_iter().flatten().map(move |replica| (replica.range(), machine))
        });
        let (system, others): (Vec<_>, Vec<_>) = led.partition(|(range, _)| *range == SYSTEM_RANGE);
        let (leaders, nth) = match self {
            Self::Machine(nth) => return world.machine(nth),
            Self::Holder => return world.machine_by_index(world.long_hold.get().machine),
            Self::AtProbe(probe) => return world.last_at(probe),
            Self::Oracle => (system, 0),
            Self::Leader(nth) => (others, nth),
        };
        leaders
            .get(nth % leaders.len().max(1))
            .map_or_else(|| world.machine(nth), |(_, machine)| machine)
    }
}

impl Fault {
    /// That of its variant, or its intervention's.
    fn name(&self) -> String {
        let text = match self {
            Self::Operator(intervention) => format!("{intervention:?}"),
            Self::FailPoint(injection) => format!("{:?}", injection.point),
            Self::Edge { fault, .. } => format!("Edge{fault:?}"),
            accident => format!("{accident:?}"),
        };
        text.chars().take_while(char::is_ascii_alphabetic).collect()
    }
}

/// Returns when every fault has ended, with its name and whether it has happened.
pub async fn inject(world: &'static World, faults: Vec<TimedFault>) -> Vec<(String, bool)> {
    injection::arm(world.draw());
    let operator = &Operator::new(world);
    let episode = async |TimedFault { at_ms, cue, lasts_ms, fault }| {
        sleep_ms(at_ms).await;
        let lasts_ms = match cue {
            Some(cue) => lasts_ms.min(await_cue(world, cue).await),
            None => lasts_ms,
        };
        tracing::info!("FAULT for {lasts_ms} ms: {fault:?}");
        let causes: &[Cause] = match fault {
            Fault::FailPoint(_) => &[Cause::FailPoint],
            Fault::Edge { .. } => &[Cause::EdgeFault],
            Fault::FullDisk(_) => &[Cause::Fault, Cause::FullDisk],
            Fault::SmallDisk { .. } => &[Cause::Fault, Cause::SmallDisk],
            _ => &[Cause::Fault],
        };
        let _present = Vec::from_iter(causes.iter().map(|cause| cause.begin()));
        let has_happened = match fault {
            Fault::Operator(intervention) => operator.intervene(intervention, lasts_ms).await,
            Fault::Edge { edge, fault } => edges::happen(world, edge, fault, lasts_ms).await,
            ref accident => {
                accidents::happen(world, accident, lasts_ms).await;
                true
            }
        };
        tracing::info!("fault over: {fault:?}");
        (fault.name(), has_happened)
    };
    join_all(faults.into_iter().map(episode)).await
}

/// Returns for how many milliseconds the fault may last.
pub async fn await_cue(world: &World, cue: Cue) -> u64 {
    let count = || match cue {
        Cue::LongHold => world.long_hold.get().ends_ms,
        Cue::Probe(probe) => probe.count(),
    };
    let (before, deadline_ms) = (count(), now_ms() + CUE_WAIT_MS_MAX);
    while count() == before && now_ms() < deadline_ms {
        sleep_ms(1).await;
    }
    match cue {
        Cue::LongHold if count() != before => count().saturating_sub(now_ms()),
        Cue::LongHold | Cue::Probe(_) => u64::MAX,
    }
}
