//! Each seed turns on its own subset of the faults. A fault that is always there hides the bugs that need its absence.

use super::{Direction, Fault, Intervention, Target};
use crate::dice::Dice;
use crate::schedule::{ClusterPlan, Cue, Noise, TimedFault};
use core_domain::probes::CodeProbe;

const MACHINES_MAX: usize = 60;

/// In how many of a hundred seeds a kind of fault is on, and how to make one.
type Kind = (u64, fn(&mut Dice) -> Fault);

/// Only for seeds with backups.
const BUCKET_FAILS: Kind = (60, |dice| Fault::BucketFails { percent: dice.pick(&[10, 50, 100]) });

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
    (35, |dice| Fault::Pause(target(dice))),
    (40, |dice| Fault::Crash { target: target(dice), has_power: dice.chance(60) }),
    (12, |_| Fault::CrashAll),
    (20, |dice| Fault::Restart(target(dice))),
    (15, |dice| Fault::FailWrite { target: target(dice), after_writes: dice.within(0..=20) }),
    (20, |dice| Fault::SlowDisk { target: target(dice), delay_ms: dice.scaled(10..=2000) }),
    (10, |dice| Fault::FullDisk(target(dice))),
    (15, |dice| {
        let by_ms = dice.scaled(100..=3_600_000).cast_signed() * dice.pick(&[-1, 1]);
        Fault::ClockJump { target: target(dice), by_ms }
    }),
    (10, |_| Fault::SwapAddresses),
    (10, |dice| Fault::Operator(Intervention::Wipe(target(dice)))),
    (6, |dice| Fault::Operator(Intervention::Replace(target(dice)))),
    (8, |dice| Fault::Operator(Intervention::DamageLog(target(dice)))),
    (8, |dice| {
        Fault::Operator(Intervention::DamageFile {
            target: target(dice),
            position: dice.index(1 << 20),
        })
    }),
    (6, |dice| Fault::Operator(Intervention::ChangeAddress(target(dice)))),
    (12, |_| Fault::Operator(Intervention::AddNode)),
    (12, |dice| Fault::Operator(Intervention::Decommission(target(dice)))),
    (8, |_| Fault::Operator(Intervention::FoundAgain)),
];

/// Steps of a protocol that has more to do.
const CUES: &[CodeProbe] = &[
    CodeProbe::AsyncCommit,
    CodeProbe::TwoPhaseCommit,
    CodeProbe::CommitPushed,
    CodeProbe::LocksHandedOver,
    CodeProbe::SplitCopiedRecord,
    CodeProbe::RangesMerged,
    CodeProbe::SnapshotInstalled,
    CodeProbe::OrphanIntent,
];

pub fn choose(
    dice: &mut Dice,
    cluster: &ClusterPlan,
    has_backups: bool,
    duration_ms: u64,
) -> Vec<TimedFault> {
    let kinds = KINDS.iter().copied().chain(has_backups.then_some(BUCKET_FAILS));
    let kinds: Vec<Kind> = kinds.filter(|(percent, _)| dice.chance(*percent)).collect();
    let (hold_percent, probe_percent) = (dice.pick(&[0, 30, 80]), dice.pick(&[0, 0, 40]));
    let (gap_ms_max, mut faults) = (dice.pick(&[2000, 5000, 5000, 10_000]), Vec::new());
    let mut at_ms = dice.within(0..=gap_ms_max);
    while at_ms < duration_ms && !kinds.is_empty() {
        // Locks, leases and keep-alives lapse after one to five seconds.
        let lasts_ms =
            if dice.chance(40) { dice.within(3000..=8000) } else { dice.scaled(20..=3000) };
        let cue = dice.chance(probe_percent).then(|| Cue::Probe(dice.pick(CUES)));
        faults.push(match dice.chance(hold_percent) {
            true => during_hold(dice, at_ms),
            false => TimedFault { at_ms, cue, lasts_ms, fault: dice.pick(&kinds).1(dice) },
        });
        at_ms += dice.within(0..=gap_ms_max);
    }
    if cluster.starts_on_previous_release {
        let at_ms = dice.within(0..=2 * duration_ms).min(duration_ms);
        let (lasts_ms, fault) = (dice.scaled(20..=3000), Fault::Operator(Intervention::Upgrade));
        faults.push(TimedFault { at_ms, cue: None, lasts_ms, fault });
    }
    faults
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
        spares_raft: dice.chance(40),
        loss_percent: dice.pick(&[0, 1, 5, 20]),
        double_percent: dice.pick(&[0, 0, 5, 30]),
        delay_percent: dice.pick(&[0, 5, 30]),
        delay_ms_max: dice.pick(&[30, 300, 5000]),
    }
}
