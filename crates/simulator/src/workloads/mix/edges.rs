//! Adds edge nodes and their clients to a seed. They have dice of their own, so that the seed's other choices stay.

use super::{Mix, Pace};
use crate::dice::Dice;
use crate::edges::AWAY_MAX;
use crate::schedule::ClusterPlan;
use crate::workloads::features::copied::Copied;
use crate::workloads::shops::{Role, Shops};
use crate::workloads::{AnyWorkload, Erased, Workload};

/// Of the seeds that allow errors and several workloads.
const EDGES_PERCENT: u64 = 29;

impl Mix {
    pub fn add_edges(&mut self, dice: &mut Dice, cluster: &mut ClusterPlan, duration_ms: u64) {
        if self.wishes.keeps_majority || self.wishes.is_calm || !dice.chance(EDGES_PERCENT) {
            return;
        }
        cluster.edges.nodes = dice.pick(&[1, 1, 2]);
        cluster.edges.outlasts_records = dice.chance(25);
        let copied = self.tables.iter().filter(|_| dice.chance(70));
        cluster.edges.tables = copied.map(|table| table.name.to_owned()).collect();
        if !cluster.starts_on_previous_release && dice.chance(20) {
            cluster.settings.insert(AWAY_MAX.to_owned(), "5s".to_owned());
        }
        let pace = |gap_ms_max| Pace { clients: 1, gap_ms_max, duration_ms };
        if let Some(shops) = Shops::choose(dice, cluster).filter(|_| dice.chance(60)) {
            cluster.edges.tables.extend(shops.tables().iter().map(|table| table.name.to_owned()));
            let as_role = |role| Erased(shops.for_role(role));
            self.add_clients(Shops::NAME, &as_role(Role::Office), dice, pace(500));
            self.add_edge_client(Shops::NAME, &as_role(Role::Manager), dice, pace(800), 0);
            for edge in 0..cluster.edges.nodes {
                self.add_edge_client(Shops::NAME, &as_role(Role::Till), dice, pace(250), edge);
            }
        }
        let reader = Erased(Copied::choose(dice, cluster).expect("it suits any cluster"));
        reader.tune(dice, cluster);
        for edge in 0..cluster.edges.nodes {
            self.add_edge_client(Copied::NAME, &reader, dice, pace(700), edge);
        }
    }

    /// `pace` must be that of one client.
    fn add_edge_client(
        &mut self,
        name: &str,
        workload: &dyn AnyWorkload,
        dice: &mut Dice,
        pace: Pace,
        edge: usize,
    ) {
        self.add_clients(name, workload, dice, pace);
        self.clients.last_mut().expect("it was just added").edge = Some(edge);
    }
}
