//! Makes the survivors a cluster when a majority is gone for good (`replication::recovery`). It runs outside the nodes.
//!
//! ```text
//! survey the survivors ─▶ plan ─▶ Begin ─▶ promote, discard, create ─▶ survey again ─▶ ... ─▶ Finish
//! ```
//!
//! `Begin` gives the survivors a new recovery number, by which they refuse all other nodes. An interrupted recovery is finished by
//! running it again.

use super::{RECOVERY_SERVICE, Request, Survey};
use anyhow::{Context, Result, bail, ensure};
use cluster::Transport;
use core_domain::{NodeId, RangeId, record};
use replication::recovery::{self, RecoveryPlan, Survivor};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// Each round can uncover ranges that a split in a promoted log has made.
const ROUNDS_MAX: usize = 100;
/// The lost nodes may have used so many range ids that no survivor has heard of.
const SKIPPED_RANGES: u64 = 1000;

pub struct Survivors {
    transport: Arc<dyn Transport>,
    /// With the address at which each has answered.
    nodes: BTreeMap<NodeId, (String, Survey)>,
}

impl Survivors {
    /// Surveys the nodes at `addresses`, and the others that they know.
    ///
    /// # Errors
    /// One of `addresses` does not answer, or they belong to different clusters.
    pub async fn find(transport: Arc<dyn Transport>, addresses: &[String]) -> Result<Self> {
        let mut nodes = BTreeMap::new();
        let mut others = Vec::new();
        for address in addresses {
            let found = survey(&*transport, address).await?;
            others.extend(
                found
                    .others
                    .iter()
                    .map(|(node, address)| (*node, address.clone(), found.cluster, found.recovery)),
            );
            nodes.insert(found.node, (address.clone(), found));
        }
        let clusters: Vec<_> = nodes.values().map(|(_, survey)| survey.cluster).collect();
        ensure!(
            clusters.windows(2).all(|pair| pair[0] == pair[1]),
            "these nodes belong to different clusters"
        );
        others.retain(|(node, ..)| !nodes.contains_key(node));
        let answers = futures::future::join_all(
            others.iter().map(|(_, address, ..)| survey(&*transport, address)),
        )
        .await;
        for ((node, address, cluster, recovery), found) in others.into_iter().zip(answers) {
            // Another node may listen at its address by now.
            let found = found.ok().filter(|found| {
                (found.node, found.cluster) == (node, cluster)
                    && (found.recovery == recovery || found.is_recovering)
            });
            nodes.extend(found.map(|found| (node, (address, found))));
        }
        Ok(Self { transport, nodes })
    }

    pub fn nodes(&self) -> Vec<NodeId> {
        self.nodes.keys().copied().collect()
    }

    /// The nodes that a survivor has heard of, and that did not answer.
    pub fn lost_nodes(&self) -> Vec<NodeId> {
        self.known().into_iter().filter(|node| !self.nodes.contains_key(node)).collect()
    }

    pub fn surveys(&self) -> impl Iterator<Item = &Survey> {
        self.nodes.values().map(|(_, survey)| survey)
    }

    /// The survivors, and every node that they have heard of.
    fn known(&self) -> BTreeSet<NodeId> {
        self.surveys()
            .flat_map(|survey| &survey.others)
            .map(|(node, _)| *node)
            .chain(self.nodes.keys().copied())
            .collect()
    }

    fn replicas(&self) -> Vec<Survivor> {
        self.surveys().flat_map(|survey| survey.replicas.clone()).collect()
    }

    /// # Errors
    /// The survivors cannot be made a cluster.
    pub fn plan(&self) -> Result<RecoveryPlan> {
        Ok(recovery::plan(&self.replicas())?)
    }

    fn unused_range(&self) -> RangeId {
        RangeId(
            self.replicas().iter().map(|replica| replica.descriptor.range.0).max().unwrap_or(0)
                + SKIPPED_RANGES,
        )
    }

    /// Carries out `plan`, and the plans that follow from it, until every range has a majority.
    ///
    /// # Errors
    /// A survivor does not answer. The recovery must then be repeated.
    pub async fn recover(&mut self, mut plan: RecoveryPlan) -> Result<()> {
        let count = self.surveys().map(|survey| survey.recovery >> 32).max().unwrap_or(0) + 1;
        // With a random part, so that two groups which were recovered apart refuse each other too.
        let recovery = (count << 32) | u64::from(core_domain::random::<u32>());
        let nodes = self.nodes();
        let last_node = self.known().into_iter().max().unwrap_or(NodeId(0));
        for node in &nodes {
            self.call(*node, &Request::Begin { recovery, survivors: nodes.clone() }).await?;
        }
        for _ in 0..ROUNDS_MAX {
            self.carry_out(plan).await?;
            plan = self.plan()?;
            if plan.is_empty() {
                let last_range = self.unused_range();
                self.call(nodes[0], &Request::SkipIds { last_node, last_range }).await?;
                for node in &nodes {
                    self.call(*node, &Request::Finish).await?;
                }
                return Ok(());
            }
        }
        bail!("some ranges still have no majority: run the command again")
    }

    /// Ends with a new survey.
    async fn carry_out(&mut self, plan: RecoveryPlan) -> Result<()> {
        for (node, range) in plan.removed {
            self.call(node, &Request::Discard(range)).await?;
        }
        for (node, range, _) in &plan.promoted {
            self.call(*node, &Request::Promote(*range)).await?;
        }
        // Only when no promoted log can fill the gaps any more.
        if let Some(node) = self.nodes.keys().next().filter(|_| plan.promoted.is_empty()) {
            for (span, range) in plan.lost.into_iter().zip(self.unused_range().0..) {
                self.call(*node, &Request::Create(RangeId(range), span)).await?;
            }
        }
        for (address, known) in self.nodes.values_mut() {
            *known = survey(&*self.transport, address).await?;
        }
        Ok(())
    }

    async fn call(&self, node: NodeId, request: &Request) -> Result<()> {
        let called = self
            .transport
            .call(
                &self.nodes[&node].0,
                RECOVERY_SERVICE,
                record::encode(request).into(),
                STEP_TIMEOUT,
            )
            .await;
        called.map(drop).with_context(|| {
            format!("the recovery is unfinished, so run the command again: node {}", node.0)
        })
    }
}

async fn survey(transport: &dyn Transport, address: &str) -> Result<Survey> {
    let answer = transport
        .call(address, RECOVERY_SERVICE, record::encode(&Request::Survey).into(), SURVEY_TIMEOUT)
        .await;
    Ok(record::decode(
        "the node's survey",
        &answer.with_context(|| format!("the node at {address}"))?,
    )?)
}
