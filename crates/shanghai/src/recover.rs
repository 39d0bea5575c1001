//! `shanghai recover`: makes the survivors a cluster when a majority is gone for good (`replication::recovery`).
//!
//! ```text
//! survey the survivors ─▶ print the plan ─▶ ask ─▶ Begin ─▶ promote, discard, create ─▶ survey again ─▶ ... ─▶ Finish
//! ```
//!
//! `Begin` gives the survivors a new recovery number, by which they refuse all other nodes. An interrupted recovery is finished by
//! running the command again.

use crate::operator::Access;
use anyhow::{Context, Result, bail, ensure};
use clap::Args;
use cluster::{GrpcTransport, Transport};
use core_domain::{NodeId, RangeId, Span, record};
use node::recovery::{RECOVERY_SERVICE, Request, Survey};
use replication::SYSTEM_RANGE;
use replication::recovery::{self, RecoveryPlan, Survivor};
use std::collections::{BTreeMap, BTreeSet};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

const SURVEY_TIMEOUT: Duration = Duration::from_secs(10);
const STEP_TIMEOUT: Duration = Duration::from_secs(120);
/// Each round can uncover ranges that a split in a promoted log has made.
const ROUNDS_MAX: usize = 100;
/// The lost nodes may have used so many range ids that no survivor has heard of.
const SKIPPED_RANGES: u64 = 1000;
const TABLES_NAMED_MAX: usize = 10;

#[derive(Args)]
pub struct Options {
    /// Where the surviving nodes are reached by other nodes; those that they know are asked too
    #[arg(long, value_name = "HOST:PORT", value_delimiter = ',', default_value = crate::config::RPC_ADDR)]
    rpc_addr: Vec<String>,
    /// Do not ask before changing anything
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    access: Access,
}

struct Survivors {
    transport: Arc<GrpcTransport>,
    /// With the address at which each has answered.
    nodes: BTreeMap<NodeId, (String, Survey)>,
}

/// # Errors
/// A survivor does not answer, the survivors cannot be made a cluster, or the operator declines.
pub async fn run(options: Options) -> Result<()> {
    let mut survivors = Survivors::find(options.access.transport()?, &options.rpc_addr).await?;
    let mut plan = survivors.plan()?;
    if plan.is_empty() && !survivors.surveys().any(|survey| survey.is_recovering) {
        println!(
            "every range has a majority among {}: there is nothing to recover",
            list(survivors.nodes.keys())
        );
        return Ok(());
    }
    survivors.explain(&plan);
    ensure!(options.yes || confirm()?, "nothing was changed");
    let count = survivors.surveys().map(|survey| survey.recovery >> 32).max().unwrap_or(0) + 1;
    // With a random part, so that two groups which were recovered apart refuse each other too.
    let recovery = (count << 32) | u64::from(rand::random::<u32>());
    let nodes: Vec<NodeId> = survivors.nodes.keys().copied().collect();
    let last_node = survivors.known().into_iter().max().unwrap_or(NodeId(0));
    for node in &nodes {
        survivors.call(*node, &Request::Begin { recovery, survivors: nodes.clone() }).await?;
    }
    for _ in 0..ROUNDS_MAX {
        survivors.carry_out(plan).await?;
        plan = survivors.plan()?;
        if plan.is_empty() {
            let last_range = survivors.unused_range();
            survivors.call(nodes[0], &Request::SkipIds { last_node, last_range }).await?;
            for node in &nodes {
                survivors.call(*node, &Request::Finish).await?;
            }
            println!(
                "the cluster works again. Start new nodes with empty data directories and --join, and take a backup"
            );
            return Ok(());
        }
    }
    bail!("some ranges still have no majority: run the command again")
}

fn confirm() -> Result<bool> {
    print!("Type yes to go on: ");
    std::io::stdout().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    Ok(answer.trim() == "yes")
}

fn list<'a>(nodes: impl IntoIterator<Item = &'a NodeId>) -> String {
    let ids: Vec<String> = nodes.into_iter().map(|node| node.0.to_string()).collect();
    format!("{} {}", if ids.len() == 1 { "node" } else { "nodes" }, ids.join(", "))
}

async fn survey(transport: &GrpcTransport, address: &str) -> Result<Survey> {
    let answer = transport
        .call(address, RECOVERY_SERVICE, record::encode(&Request::Survey).into(), SURVEY_TIMEOUT)
        .await;
    Ok(record::decode(
        "the node's survey",
        &answer.with_context(|| format!("the node at {address}"))?,
    )?)
}

impl Survivors {
    async fn find(transport: Arc<GrpcTransport>, addresses: &[String]) -> Result<Self> {
        let mut nodes = BTreeMap::new();
        let mut others = Vec::new();
        for address in addresses {
            let found = survey(&transport, address).await?;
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
            others.iter().map(|(_, address, ..)| survey(&transport, address)),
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

    fn surveys(&self) -> impl Iterator<Item = &Survey> {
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

    fn plan(&self) -> Result<RecoveryPlan> {
        Ok(recovery::plan(&self.replicas())?)
    }

    fn unused_range(&self) -> RangeId {
        RangeId(
            self.replicas().iter().map(|replica| replica.descriptor.range.0).max().unwrap_or(0)
                + SKIPPED_RANGES,
        )
    }

    fn explain(&self, plan: &RecoveryPlan) {
        let lost: Vec<NodeId> =
            self.known().into_iter().filter(|node| !self.nodes.contains_key(node)).collect();
        println!("Surviving: {}.", list(self.nodes.keys()));
        if !lost.is_empty() {
            println!(
                "Given up for lost: {}. They can never come back with their data directories.",
                list(&lost)
            );
        }
        if !plan.promoted.is_empty() {
            println!(
                "\nThese ranges have lost their majority. They may lack recent writes, also parts of transactions:"
            );
        }
        for (node, range, span) in &plan.promoted {
            let content = if *range == SYSTEM_RANGE {
                "the catalog, sequences and settings".to_owned()
            } else {
                self.tables_in(span)
            };
            println!("  range {}, from node {}: {content}", range.0, node.0);
        }
        if !plan.lost.is_empty() {
            println!("\nNo replica is left of these keys. ALL THEIR ROWS ARE LOST:");
        }
        plan.lost
            .iter()
            .for_each(|span| println!("  from {}: {}", span.start, self.tables_in(span)));
        println!("\nThis cannot be undone. If a lost node can be started again, start it instead.");
    }

    fn tables_in(&self, span: &Span) -> String {
        let tables = self
            .surveys()
            .flat_map(|survey| &survey.tables)
            .filter(|(rows, _)| rows.overlaps(span));
        let names: BTreeSet<String> =
            tables.map(|(_, name)| name.escape_debug().to_string()).collect();
        let named = names.iter().take(TABLES_NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
        match names.len() {
            0 => "no known table".to_owned(),
            1..=TABLES_NAMED_MAX => named,
            count => format!("{named} and {} more", count - TABLES_NAMED_MAX),
        }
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
            *known = survey(&self.transport, address).await?;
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
