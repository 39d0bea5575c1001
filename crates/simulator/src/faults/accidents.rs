//! Faults that end by themselves. Any number of them may overlap, because none destroys what was synced.

use super::{Direction, Fault};
use crate::schedule::{Noise, Services};
use crate::timeline::now_ms;
use crate::world::{Machine, World, sleep_ms};
use std::cell::Cell;

/// Undoes a fault when it is dropped.
pub struct Undo(Option<Box<dyn FnOnce()>>);

impl Undo {
    pub(super) fn by(undo: impl FnOnce() + 'static) -> Self {
        Self(Some(Box::new(undo)))
    }
}

impl Drop for Undo {
    fn drop(&mut self) {
        self.0.take().into_iter().for_each(|undo| undo());
    }
}

pub(super) async fn happen(world: &'static World, fault: &Fault, lasts_ms: u64) {
    let _undone_at_the_end = match *fault {
        Fault::Cut { target, peer, direction } => {
            vec![cut(world, target.find(world), peer, direction)]
        }
        Fault::Flap { target, peer, period_ms } => {
            return flap(world, target.find(world), peer, period_ms, lasts_ms).await;
        }
        Fault::Firewall { target, direction } => {
            let calls = pairs(world, target.find(world), None, direction);
            tracing::info!("blocked callers and callees: {calls:?}");
            world.network.links().blocked_calls.extend(&calls);
            vec![Undo::by(move || {
                let blocked = &mut world.network.links().blocked_calls;
                calls.iter().for_each(|call| remove_one(blocked, call));
            })]
        }
        Fault::Noise(ref noise) => vec![add_noise(world, noise.clone())],
        Fault::Blackout { target, ref service } => {
            let (machine, services) = (target.find(world).index, Services::Only(service.clone()));
            tracing::info!("m{machine} loses all calls of {service}");
            let noise =
                Noise { machine: Some(machine), services, loss_percent: 100, ..Noise::default() };
            vec![add_noise(world, noise)]
        }
        Fault::Pause(target) => pause(world, target.find(world)),
        Fault::Crash { target, has_power } => {
            let machine = target.find(world);
            let silence = (!has_power).then(|| silence(world, machine));
            [kill(world, machine)].into_iter().chain(silence).collect()
        }
        Fault::CrashAll => kill_all(world),
        Fault::Restart(target) => vec![stop(world, target.find(world)).await],
        Fault::FailWrite { target, after_writes } => {
            let machines = target.map_or_else(|| world.machines(), |it| vec![it.find(world)]);
            machines.into_iter().map(|machine| fail_write(world, machine, after_writes)).collect()
        }
        Fault::SlowDisk { target, delay_ms } => {
            let disk = target.find(world).disk();
            disk.0.lock().added_delay_ms += delay_ms;
            vec![Undo::by(move || disk.0.lock().added_delay_ms -= delay_ms)]
        }
        Fault::FullDisk(target) => {
            let disk = target.find(world).disk();
            disk.0.lock().fillings += 1;
            vec![Undo::by(move || disk.0.lock().fillings -= 1)]
        }
        Fault::SmallDisk { target, room_bytes } => {
            let shrink = |machine: &Machine| {
                let disk = machine.disk();
                disk.leave_room(Some(room_bytes));
                Undo::by(move || disk.leave_room(None))
            };
            target
                .map_or_else(|| world.machines(), |it| vec![it.find(world)])
                .into_iter()
                .map(shrink)
                .collect()
        }
        Fault::ClockJump { target, by_ms } => {
            let offset = &target.find(world).wall_offset_ms;
            offset.update(|ms| ms + by_ms);
            vec![Undo::by(move || offset.update(|ms| ms - by_ms))]
        }
        Fault::BucketFails { percent } => {
            world.bucket.change_failure_percent(|sum| sum + percent);
            vec![Undo::by(move || world.bucket.change_failure_percent(|sum| sum - percent))]
        }
        Fault::SwapAddresses => vec![swap_addresses(world)],
        Fault::FailPoint(ref injection) => {
            injection.begin();
            let injection = injection.clone();
            vec![Undo::by(move || injection.end())]
        }
        Fault::Edge { .. } => unreachable!("they have a module of their own"),
        Fault::Operator(_) => unreachable!("the operator carries those out"),
    };
    sleep_ms(lasts_ms).await;
}

/// The machine stays down until the result is dropped.
pub fn kill(world: &World, machine: &'static Machine) -> Undo {
    tracing::info!("m{} is killed", machine.index);
    machine.kill(world.draw());
    count_in(&machine.outages)
}

pub(super) fn kill_all(world: &World) -> Vec<Undo> {
    world.machines().into_iter().map(|machine| kill(world, machine)).collect()
}

/// As [`kill`], after a drain.
pub async fn stop(world: &World, machine: &'static Machine) -> Undo {
    if let Some(process) = machine.process() {
        process.drain().await;
    }
    kill(world, machine)
}

pub fn pause(world: &'static World, machine: &'static Machine) -> Vec<Undo> {
    tracing::info!("m{} is paused", machine.index);
    vec![count_in(&machine.pauses), silence(world, machine)]
}

pub(super) fn add_noise(world: &'static World, noise: Noise) -> Undo {
    world.network.links().noises.push(noise.clone());
    Undo::by(move || remove_one(&mut world.network.links().noises, &noise))
}

fn fail_write(world: &'static World, machine: &'static Machine, after_writes: u64) -> Undo {
    let disk = machine.disk();
    disk.0.lock().writes_until_failure = Some(after_writes);
    Undo::by(move || {
        disk.0.lock().writes_until_failure = None;
        drop(kill(world, machine));
    })
}

/// From which machine to which.
fn pairs(
    world: &World,
    machine: &Machine,
    peer: Option<usize>,
    direction: Direction,
) -> Vec<(usize, usize)> {
    let own = machine.index;
    let mut others: Vec<usize> =
        world.machines().iter().map(|it| it.index).filter(|it| *it != own).collect();
    if let Some(nth) = peer {
        others = Vec::from_iter(others.get(nth % others.len().max(1)).copied());
    }
    let outgoing = others.iter().filter(|_| direction != Direction::Incoming).map(|to| (own, *to));
    let incoming =
        others.iter().filter(|_| direction != Direction::Outgoing).map(|from| (*from, own));
    outgoing.chain(incoming).collect()
}

fn cut(
    world: &'static World,
    machine: &Machine,
    peer: Option<usize>,
    direction: Direction,
) -> Undo {
    cut_links(world, pairs(world, machine, peer, direction))
}

/// Each pair says from which machine to which.
pub fn cut_links(world: &'static World, cuts: Vec<(usize, usize)>) -> Undo {
    tracing::info!("cut: {cuts:?}");
    world.network.links().cuts.extend(&cuts);
    Undo::by(move || cuts.iter().for_each(|cut| remove_one(&mut world.network.links().cuts, cut)))
}

async fn flap(
    world: &'static World,
    machine: &Machine,
    peer: Option<usize>,
    period_ms: u64,
    lasts_ms: u64,
) {
    let end_ms = now_ms() + lasts_ms;
    while now_ms() < end_ms {
        let cut = cut(world, machine, peer, Direction::Both);
        sleep_ms(period_ms).await;
        drop(cut);
        sleep_ms(period_ms).await;
    }
}

fn swap_addresses(world: &'static World) -> Undo {
    drop(kill_all(world));
    let machines = world.machines();
    for (nth, machine) in machines.iter().enumerate() {
        world.network.links().routes.insert(machine.address(), world.machine(nth + 1).index);
    }
    Undo::by(move || {
        world.network.links().routes.extend(machines.iter().map(|it| (it.address(), it.index)));
    })
}

fn silence(world: &'static World, machine: &'static Machine) -> Undo {
    world.network.links().silent.push(machine.index);
    Undo::by(|| remove_one(&mut world.network.links().silent, &machine.index))
}

fn count_in(faults: &'static Cell<u32>) -> Undo {
    faults.update(|count| count + 1);
    Undo::by(|| faults.update(|count| count - 1))
}

pub(super) fn remove_one<T: PartialEq>(list: &mut Vec<T>, item: &T) {
    if let Some(at) = list.iter().position(|own| own == item) {
        list.remove(at);
    }
}
