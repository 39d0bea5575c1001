//! Losses of data and changes of the cluster, handled as the manual says.
//!
//! Three replicas survive the loss of one. So these come one at a time, and only while every range has all its replicas. One that
//! finds no such moment within a few seconds is skipped. Accidents go on meanwhile.

use super::Intervention;
use super::accidents::{kill, kill_all, stop};
use crate::inspect::{self, eventually};
use crate::world::{Disk, Machine, World, sleep_ms};
use core_domain::NodeId;
use core_domain::record::{self, FORMAT};
use node::decommission::{self, Action, Held, Progress, Request};
use storage::LossKind;
use tokio::sync::{Mutex, MutexGuard};

const MACHINES_MAX: usize = 6;
const TURN_WAIT_MS_MAX: u64 = 4000;
const TURN_INTERVAL_MS: u64 = 100;
/// As the command waits: until then a leader may still send the node a replica.
const DECOMMISSION_NEWS_MS: u64 = 3000;

pub(super) struct Operator {
    world: &'static World,
    busy: Mutex<()>,
}

impl Operator {
    pub fn new(world: &'static World) -> Self {
        Self { world, busy: Mutex::new(()) }
    }

    /// Returns false if it was skipped.
    pub async fn intervene(&self, intervention: Intervention, lasts_ms: u64) -> bool {
        let world = self.world;
        let Some(_busy) = self.await_turn(intervention).await else {
            tracing::info!("skipped");
            return false;
        };
        match intervention {
            Intervention::Wipe { target, restarts } => {
                let machine = target.find(world);
                for _ in 0..restarts {
                    drop(kill(world, machine));
                    eventually("recovery", async || inspect::replicas_are_complete(world)).await;
                }
                self.lose_disk(machine);
                let _down = kill(world, machine);
                machine.disk.replace(Disk::empty());
                sleep_ms(lasts_ms).await;
            }
            Intervention::Replace(target) => {
                let machine = self.lose_disk(target.find(world));
                drop(kill(world, machine));
                machine.is_retired.set(true);
                sleep_ms(lasts_ms).await;
                world.add_machine(machine.binary_version.get());
            }
            Intervention::DamageLog(target) => {
                let machine = self.lose_disk(target.find(world));
                machine.disk().damage_log(Some(LossKind::Damaged));
                sleep_ms(lasts_ms).await;
                drop(kill(world, machine));
            }
            Intervention::DamageFile { target, position } => {
                let disk = target.find(world).disk();
                disk.damage_file(position);
                sleep_ms(lasts_ms).await;
                disk.compact();
            }
            Intervention::ChangeAddress(target) => {
                self.change_address(target.find(world), lasts_ms).await
            }
            Intervention::AddNode => drop(world.add_machine(world.machine(0).binary_version.get())),
            Intervention::Decommission(target) => self.decommission(target.find(world)).await,
            Intervention::Upgrade => self.upgrade(lasts_ms).await,
            Intervention::FoundAgain => self.found_again().await,
        }
        eventually("recovery", async || inspect::replicas_are_complete(world)).await;
        true
    }

    async fn await_turn(&self, intervention: Intervention) -> Option<MutexGuard<'_, ()>> {
        if matches!(intervention, Intervention::Upgrade) {
            return Some(self.busy.lock().await);
        }
        for _ in 0..TURN_WAIT_MS_MAX / TURN_INTERVAL_MS {
            match self.busy.try_lock() {
                Ok(busy) if self.is_possible(intervention) => return Some(busy),
                _ => {}
            }
            sleep_ms(TURN_INTERVAL_MS).await;
        }
        None
    }

    fn is_possible(&self, intervention: Intervention) -> bool {
        let (world, count) = (self.world, self.world.machines().len());
        let has_machines = match intervention {
            Intervention::Upgrade => return true,
            Intervention::AddNode => count < MACHINES_MAX,
            Intervention::Decommission(_) => count > 3,
            Intervention::FoundAgain => inspect::has_only_its_three_founders(world),
            Intervention::Wipe { .. }
            | Intervention::Replace(_)
            | Intervention::DamageLog(_)
            | Intervention::DamageFile { .. }
            | Intervention::ChangeAddress(_) => count >= 3,
        };
        has_machines && inspect::replicas_are_complete(world).is_ok()
    }

    fn lose_disk(&self, machine: &'static Machine) -> &'static Machine {
        self.world.disks_lost.update(|count| count + 1);
        machine
    }

    async fn change_address(&self, machine: &'static Machine, down_ms: u64) {
        let _down = stop(self.world, machine).await;
        self.world.change_address(machine);
        sleep_ms(down_ms).await;
    }

    async fn upgrade(&self, pause_ms: u64) {
        for machine in self.world.machines() {
            let down = stop(self.world, machine).await;
            machine.binary_version.set(FORMAT);
            drop(down);
            eventually("upgrade", async || inspect::is_serving(machine).map(drop)).await;
            sleep_ms(pause_ms).await;
        }
    }

    /// An order without an answer may have been taken, so it is repeated.
    async fn decommission(&self, machine: &'static Machine) {
        let begin = Request { node: None, action: Action::Begin };
        eventually("decommission", async || order(machine, begin).await).await;
        await_departure(machine, None).await;
        let _down = stop(self.world, machine).await;
        machine.is_retired.set(true);
    }

    /// The runbook's "Two clusters", with volumes that were not mounted.
    async fn found_again(&self) {
        let (world, machines) = (self.world, self.world.machines());
        world.admits_clients.set(false);
        let mut down = kill_all(world);
        let third_down = down.pop();
        let disks = [0, 1].map(|nth| machines[nth].disk.replace(Disk::empty()));
        crate::rules::found_cluster(&[machines[0].index, machines[1].index]);
        drop(down);
        for machine in &machines[..2] {
            eventually("second cluster", async || inspect::is_serving(machine).map(drop)).await;
        }
        drop(third_down);
        for machine in &machines {
            eventually("clash of clusters", async || {
                let health = inspect::health(machine).await?;
                match health.causes.iter().any(|cause| cause.kind == "cluster_id_clash") {
                    true => Ok(()),
                    false => {
                        Err(format!("m{} reports no clash: {:?}", machine.index, health.causes))
                    }
                }
            })
            .await;
        }
        let _down = [0, 1].map(|nth| kill(world, machines[nth]));
        machines.iter().zip(disks).for_each(|(machine, disk)| drop(machine.disk.replace(disk)));
        crate::rules::return_to_first_cluster();
        world.admits_clients.set(true);
    }
}

/// Asks `machine` until `node`, or else its own, holds nothing.
pub async fn await_departure(machine: &Machine, node: Option<NodeId>) -> Progress {
    sleep_ms(DECOMMISSION_NEWS_MS).await;
    let watch = Request { node, action: Action::Watch };
    eventually("decommission", async || match order(machine, watch).await? {
        done @ Progress {
            held: Held { replicas: 0, writes: 0 },
            obstacle: None,
            is_leaving: true,
            ..
        } => Ok(done),
        progress => Err(format!("m{}: {progress:?}", machine.index)),
    })
    .await
}

pub async fn order(machine: &Machine, request: Request) -> Result<Progress, String> {
    let process = inspect::is_serving(machine)?;
    let handler = process.endpoint.handler(decommission::SERVICE).expect("a serving node has it");
    let request = record::encode(&request).into();
    let answer = process.run(async move { handler.handle(request).await }).await;
    let answer = answer.ok_or("the node has stopped")??;
    record::decode("a decommission's progress", &answer).map_err(|error| error.to_string())
}
