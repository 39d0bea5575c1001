//! Each seed turns on its own subset of the faults. A fault that is always there hides the bugs that need its absence.

use super::{CUE_WAIT_MS_MAX, Direction, Fault, Injection, Intervention, Target};
use crate::dice::Dice;
use crate::schedule::{ClusterPlan, Cue, Noise, Services, TimedFault};
use core_domain::fail_points::FailPoint;
use core_domain::probes::CodeProbe;
use std::collections::BTreeSet;

const MACHINES_MAX: usize = 60;
/// The clients go on at least so long after a fault has begun.
const AFTERMATH_MS: u64 = 2000;
/// A node has started and caught up within it.
const RECOVERY_MS: u64 = 3000;

/// In how many of a hundred seeds a kind of fault is on, and how to make one.
type Kind = (u64, fn(&mut Dice) -> Fault);

/// Only for seeds with backups.
const BUCKET_FAILS: Kind = (60, |dice| Fault::BucketFails { percent: dice.pick(&[10, 50, 100]) });

/// Only for seeds with a node to spare.
const DECOMMISSION: Kind = (50, |dice| Fault::Operator(Intervention::Decommission(target(dice))));

const KINDS: &[Kind] = &[
    (40, |dice| Fault::Cut { target: target(dice), peer: None, direction: direction(dice) }),
    (35, |dice| Fault::Cut {
        target: target(dice),
        peer: Some(machine(dice)),
        direction: direction(dice),
    }),
    (15, |dice| {
        let peer = dice.chance(50).then(|| machine(dice));
        Fault::Flap { target: target(dice), peer, period_ms: dice.scaled(50..=2000) }
    }),
    (12, |dice| Fault::Firewall { target: target(dice), direction: direction(dice) }),
    (40, |dice| Fault::Noise(noise(dice))),
    (20, |dice| Fault::Blackout { target: target(dice), service: dice.pick(SERVICES).to_owned() }),
    (50, |dice| Fault::Blackout {
        target: Target::Leader(machine(dice)),
        service: replication::RAFT_SERVICE.to_owned(),
    }),
    (35, |dice| Fault::Pause(target(dice))),
    (40, |dice| Fault::Crash { target: target(dice), has_power: dice.chance(60) }),
    (12, |_| Fault::CrashAll),
    (20, |dice| Fault::Restart(target(dice))),
    (20, |dice| {
        let target = dice.chance(50).then(|| target(dice));
        Fault::FailWrite { target, after_writes: dice.within(0..=20) }
    }),
    (20, |dice| Fault::SlowDisk { target: target(dice), delay_ms: dice.scaled(10..=2000) }),
    (10, |dice| Fault::FullDisk(target(dice))),
    (20, |dice| Fault::SmallDisk {
        target: dice.chance(30).then(|| target(dice)),
        room_bytes: dice.scaled(100..=10_000),
    }),
    (15, |dice| {
        let by_ms = dice.scaled(100..=3_600_000).cast_signed() * dice.pick(&[-1, 1]);
        Fault::ClockJump { target: target(dice), by_ms }
    }),
    (10, |_| Fault::SwapAddresses),
    (20, |dice| {
        Fault::Operator(Intervention::Wipe {
            target: target(dice),
            restarts: dice.pick(&[0, 1, 1, 1]),
        })
    }),
    (6, |dice| Fault::Operator(Intervention::Replace(target(dice)))),
    (12, |dice| Fault::Operator(Intervention::DamageLog(target(dice)))),
    (8, |dice| {
        Fault::Operator(Intervention::DamageFile {
            target: target(dice),
            position: dice.index(1 << 20),
        })
    }),
    (6, |dice| Fault::Operator(Intervention::ChangeAddress(target(dice)))),
    (12, |_| Fault::Operator(Intervention::AddNode)),
    (10, |_| Fault::Operator(Intervention::FoundAgain)),
];

/// Steps of a protocol that has more to do.
const CUES: &[CodeProbe] = &[
    CodeProbe::AsyncCommit,
    CodeProbe::TwoPhaseCommit,
    CodeProbe::CommitPushed,
    CodeProbe::LocksHandedOver,
    CodeProbe::SplitProposed,
    CodeProbe::SplitCopiedRecord,
    CodeProbe::RangeFrozen,
    CodeProbe::RangesMerged,
    CodeProbe::JointConfiguration,
    CodeProbe::SnapshotInstalled,
    CodeProbe::OrphanIntent,
];

/// Those that a fault may single out.
const SERVICES: &[&str] =
    &["range", "rows", "sql", "gossip", "closing", "clock", "handoff", "edge_merge", "worker"];

/// What a seed's workloads ask for.
#[derive(Default)]
pub struct Wishes {
    pub has_backups: bool,
    /// No faults but fail points.
    pub is_calm: bool,
    /// One node fails at a time, and nothing else goes wrong.
    pub keeps_majority: bool,
    /// Each for one kind of request, or for all.
    pub fail_points: BTreeSet<(FailPoint, Option<&'static str>)>,
    /// These are not left to chance.
    pub injections: Vec<Injection>,
}

pub fn choose(
    dice: &mut Dice,
    cluster: &ClusterPlan,
    wishes: &Wishes,
    duration_ms: u64,
) -> Vec<TimedFault> {
    if wishes.keeps_majority {
        return single_failures(dice, duration_ms);
    }
    let mut faults =
        if wishes.is_calm { Vec::new() } else { episodes(dice, cluster, wishes, duration_ms) };
    let percent = dice.pick(&[0, 10, 30]);
    let any = FailPoint::ALL.iter().map(|point| (percent, (*point, None)));
    let wished_percent = dice.pick(&[0, 50, 80, 80]);
    let wished = wishes.fail_points.iter().map(|wish| (wished_percent, *wish));
    let mut chosen = Vec::new();
    for (percent, (point, request)) in any.chain(wished) {
        if dice.chance(percent) {
            chosen.push(Injection::choose(dice, point, request));
        }
    }
    for fault in chosen.into_iter().chain(wishes.injections.clone()).map(Fault::FailPoint) {
        faults.push(TimedFault { at_ms: 0, cue: None, lasts_ms: duration_ms, fault });
    }
    if cluster.starts_on_previous_release {
        let at_ms = dice.within(0..=2 * duration_ms).min(duration_ms);
        let (lasts_ms, fault) = (dice.scaled(20..=3000), Fault::Operator(Intervention::Upgrade));
        faults.push(TimedFault { at_ms, cue: None, lasts_ms, fault });
    }
    // A lone node commits without its log, and has to stop that when others join.
    if cluster.nodes == 1 && !wishes.is_calm && dice.chance(50) {
        for _ in 0..2 {
            let (at_ms, fault) =
                (dice.within(0..=duration_ms / 2), Fault::Operator(Intervention::AddNode));
            faults.push(TimedFault { at_ms, cue: None, lasts_ms: 0, fault });
        }
    }
    faults
}

/// The cluster has time to recover from each before the next.
fn single_failures(dice: &mut Dice, duration_ms: u64) -> Vec<TimedFault> {
    let (mut at_ms, mut faults) = (dice.within(500..=1500), Vec::new());
    while at_ms < duration_ms {
        let probe = dice.chance(40).then(|| dice.pick(&CUES[..3]));
        let target = probe.map_or_else(|| target(dice), Target::AtProbe);
        let fault = dice.pick(&[
            Fault::Crash { target, has_power: true },
            Fault::Crash { target, has_power: false },
            Fault::Pause(target),
            Fault::Restart(target),
            Fault::Cut { target, peer: None, direction: Direction::Both },
        ]);
        let is_long = dice.chance(30);
        let lasts_ms = duration(dice, is_long);
        faults.push(TimedFault { at_ms, cue: probe.map(Cue::Probe), lasts_ms, fault });
        at_ms += probe.map_or(0, |_| CUE_WAIT_MS_MAX) + lasts_ms + RECOVERY_MS;
    }
    faults
}

/// The kinds that are on take turns, so that each has one before any has two.
fn episodes(
    dice: &mut Dice,
    cluster: &ClusterPlan,
    wishes: &Wishes,
    duration_ms: u64,
) -> Vec<TimedFault> {
    let kinds = KINDS.iter().copied().chain(wishes.has_backups.then_some(BUCKET_FAILS));
    let kinds = kinds.chain((cluster.nodes > 3).then_some(DECOMMISSION));
    // A calm cluster does more, so its features meet more often.
    let share = dice.pick(&[0, 40, 40, 100]);
    let kinds: Vec<Kind> =
        kinds.filter(|(percent, _)| dice.chance(percent * share / 100)).collect();
    let (hold_percent, probe_percent) = (dice.pick(&[0, 0, 40]), dice.pick(&[0, 0, 50]));
    let gap_ms_max = dice.pick(&[1500, 4000, 4000, 8000]);
    let (mut at_ms, mut due, mut faults) = (dice.within(0..=2000), Vec::new(), Vec::new());
    while at_ms + AFTERMATH_MS < duration_ms && !kinds.is_empty() {
        if due.is_empty() {
            due.clone_from(&kinds);
        }
        faults.push(if dice.chance(hold_percent) {
            during_hold(dice, at_ms)
        } else if dice.chance(probe_percent) {
            at_probe(dice, at_ms)
        } else {
            let (_, make) = due.swap_remove(dice.index(due.len()));
            let fault = make(dice);
            let is_long = matches!(fault, Fault::Blackout { .. } | Fault::SmallDisk { .. })
                || dice.chance(50);
            TimedFault { at_ms, cue: None, lasts_ms: duration(dice, is_long), fault }
        });
        at_ms += dice.within(0..=gap_ms_max);
    }
    faults
}

/// Locks, leases and keep-alives lapse after one to five seconds.
fn duration(dice: &mut Dice, is_long: bool) -> u64 {
    if is_long { dice.within(2500..=6000) } else { dice.scaled(20..=3000) }
}

/// Stops a node in the middle of a protocol.
fn at_probe(dice: &mut Dice, at_ms: u64) -> TimedFault {
    let probe = dice.pick(CUES);
    let target = if dice.chance(70) { Target::AtProbe(probe) } else { target(dice) };
    let cut = Fault::Cut { target, peer: None, direction: direction(dice) };
    let crash = Fault::Crash { target, has_power: dice.chance(60) };
    let fault = dice.pick(&[cut, crash.clone(), crash, Fault::Pause(target), Fault::CrashAll]);
    let is_long = dice.chance(50);
    TimedFault { at_ms, cue: Some(Cue::Probe(probe)), lasts_ms: duration(dice, is_long), fault }
}

/// Takes an open transaction's locks away: its node, or a leader, is gone for a while.
fn during_hold(dice: &mut Dice, at_ms: u64) -> TimedFault {
    let leader = Target::Leader(machine(dice));
    let cut = |target| Fault::Cut { target, peer: None, direction: Direction::Both };
    let crash = Fault::Crash { target: leader, has_power: true };
    let (holder, pause) = (cut(Target::Holder), Fault::Pause(Target::Holder));
    let fault = dice.pick(&[holder.clone(), holder, pause, cut(leader), crash]);
    TimedFault { at_ms, cue: Some(Cue::LongHold), lasts_ms: dice.within(3000..=8000), fault }
}

fn machine(dice: &mut Dice) -> usize {
    dice.index(MACHINES_MAX)
}

fn target(dice: &mut Dice) -> Target {
    let nth = machine(dice);
    dice.pick(&[Target::Machine(nth), Target::Machine(nth), Target::Oracle, Target::Leader(nth)])
}

fn direction(dice: &mut Dice) -> Direction {
    dice.pick(&[Direction::Both, Direction::Both, Direction::Outgoing, Direction::Incoming])
}

fn noise(dice: &mut Dice) -> Noise {
    Noise {
        machine: dice.chance(40).then(|| dice.index(3)),
        services: if dice.chance(40) { Services::AllButRaft } else { Services::All },
        loss_percent: dice.pick(&[0, 1, 5, 20]),
        double_percent: dice.pick(&[0, 0, 5, 30]),
        delay_percent: dice.pick(&[0, 5, 30]),
        delay_ms_max: dice.pick(&[30, 300, 5000]),
    }
}
