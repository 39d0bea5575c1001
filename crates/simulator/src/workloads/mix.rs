//! Which workloads a seed runs, and each client's steps.

mod edges;

use super::{
    AnyWorkload, CROSSERS, Erased, Kind, OWNERS, Table, UPTIME, Workload, bank::Bank,
    features::CHECKERS, migrations::Migrations, ranges::Ranges,
};
use crate::dice::Dice;
use crate::faults::Wishes;
use crate::schedule::{Client, ClusterPlan, Step};
use serde_json::Value;
use std::collections::BTreeMap;

const BUSY_MS: u64 = 10_000;
/// Of the seeds whose cluster suits it.
const UPTIME_PERCENT: u64 = 15;

#[derive(Default)]
pub struct Mix {
    /// By the workloads' names.
    pub configs: BTreeMap<String, Value>,
    pub clients: Vec<Client>,
    pub wishes: Wishes,
    tables: Vec<Table>,
}

/// How many clients a workload has, and when they act.
#[derive(Clone, Copy)]
struct Pace {
    clients: u64,
    gap_ms_max: u64,
    duration_ms: u64,
}

impl Mix {
    pub fn choose(root: &Dice, cluster: &mut ClusterPlan, duration_ms: u64) -> Self {
        let dice = &mut root.fork("proxy");
        if dice.chance(UPTIME_PERCENT)
            && let Some(mix) = Self::without_errors(dice, cluster, duration_ms)
        {
            return mix;
        }
        let mut mix = Self::of_any_workloads(root, cluster, duration_ms);
        let percent = if cluster.starts_on_previous_release { 0 } else { dice.pick(&[0, 0, 60]) };
        for client in &mut mix.clients {
            let suits = OWNERS.iter().any(|kind| kind.name == client.workload && kind.suits_proxy);
            client.uses_proxy = suits && dice.chance(percent);
        }
        mix
    }

    fn without_errors(
        dice: &mut Dice,
        cluster: &mut ClusterPlan,
        duration_ms: u64,
    ) -> Option<Self> {
        let mut mix = Self::default();
        let pace = Pace { clients: 6, gap_ms_max: dice.pick(&[20, 120]), duration_ms };
        if !mix.add(UPTIME, dice, cluster, pace) {
            return None;
        }
        mix.clients.iter_mut().for_each(|client| client.uses_proxy = true);
        if dice.chance(50) {
            let pace = Pace { clients: 1, gap_ms_max: 800, duration_ms };
            mix.add(Kind::of::<Ranges>(), dice, cluster, pace);
        }
        mix.wishes.keeps_majority = true;
        Some(mix)
    }

    fn of_any_workloads(root: &Dice, cluster: &mut ClusterPlan, duration_ms: u64) -> Self {
        let (dice, mut mix) = (&mut root.fork("mix"), Self::default());
        let mut wanted = dice.pick(&[1, 2, 2, 3, 4]);
        while wanted > 0 {
            let (clients, gap_ms_max) = (dice.within(3..=4), dice.pick(&[50, 120, 300]));
            let pace = Pace { clients, gap_ms_max, duration_ms };
            wanted -= u32::from(mix.add(dice.pick(OWNERS), dice, cluster, pace));
            if mix.wishes.is_calm {
                return mix;
            }
        }
        for (percent, kind) in CROSSERS {
            // The previous release differs most in its schema changes.
            let is_needed = cluster.starts_on_previous_release && kind.name == Migrations::NAME;
            if dice.chance(*percent) || is_needed {
                let (clients, gap_ms_max) = (dice.within(1..=2), dice.pick(&[300, 800, 2500]));
                mix.add(*kind, dice, cluster, Pace { clients, gap_ms_max, duration_ms });
            }
        }
        for (has, kind) in CHECKERS {
            if mix.tables.iter().any(has) {
                mix.add(
                    *kind,
                    dice,
                    cluster,
                    Pace { clients: 1, gap_ms_max: kind.gap_ms_max, duration_ms },
                );
            }
        }
        mix.wishes.has_backups = mix.configs.contains_key("backups");
        mix
    }

    /// Clients of the bank, each of which begins an operation as soon as its last one has ended.
    pub fn busy(clients: usize) -> Self {
        let (mut mix, workload) = (Self::default(), Erased(Bank::without_pauses()));
        let pace = Pace { clients: clients as u64, gap_ms_max: 2, duration_ms: BUSY_MS };
        mix.add_clients(Bank::NAME, &workload, &mut Dice::new(0), pace);
        mix
    }

    /// Returns false if it is there already, or does not suit the cluster.
    fn add(&mut self, kind: Kind, dice: &mut Dice, cluster: &mut ClusterPlan, pace: Pace) -> bool {
        let is_new = !self.configs.contains_key(kind.name);
        let Some(workload) = (kind.choose)(dice, cluster).filter(|_| is_new) else { return false };
        if workload.runs_alone() {
            *self = Self::default();
            self.wishes.is_calm = true;
        }
        workload.tune(dice, cluster);
        self.tables.extend(workload.tables());
        self.wishes.fail_points.extend(kind.fail_points);
        self.wishes.injections.extend(workload.injections());
        self.add_clients(kind.name, &*workload, dice, pace);
        true
    }

    fn add_clients(&mut self, name: &str, workload: &dyn AnyWorkload, dice: &mut Dice, pace: Pace) {
        self.configs.insert(name.to_owned(), workload.config());
        for _ in 0..pace.clients {
            let steps = steps(workload, dice, self.clients.len(), pace);
            let (workload, prepares) = (name.to_owned(), dice.chance(50));
            self.clients.push(Client { workload, prepares, uses_proxy: false, edge: None, steps });
        }
    }
}

fn steps(workload: &dyn AnyWorkload, dice: &mut Dice, home: usize, pace: Pace) -> Vec<Step> {
    let (hop_percent, mut steps) = (dice.pick(&[0, 10, 100]), Vec::new());
    let mut at_ms = dice.within(0..=pace.gap_ms_max);
    while at_ms < pace.duration_ms {
        let machine = if dice.chance(hop_percent) { dice.index(60) } else { home };
        steps.push(Step { at_ms, machine, operation: workload.operation(dice, at_ms) });
        at_ms += dice.within(1..=pace.gap_ms_max);
    }
    steps
}
