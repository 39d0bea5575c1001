//! `shanghai recover`: prints what a recovery would lose, asks the operator, and has [`Survivors`] carry it out.

use crate::operator::Access;
use anyhow::{Result, ensure};
use clap::Args;
use core_domain::{NodeId, Span};
use node::recovery::Survivors;
use replication::SYSTEM_RANGE;
use replication::recovery::RecoveryPlan;
use std::collections::BTreeSet;
use std::io::Write as _;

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

/// # Errors
/// A survivor does not answer, the survivors cannot be made a cluster, or the operator declines.
pub async fn run(options: Options) -> Result<()> {
    let mut survivors = Survivors::find(options.access.transport()?, &options.rpc_addr).await?;
    let plan = survivors.plan()?;
    if plan.is_empty() && !survivors.surveys().any(|survey| survey.is_recovering) {
        println!(
            "every range has a majority among {}: there is nothing to recover",
            list(&survivors.nodes())
        );
        return Ok(());
    }
    explain(&survivors, &plan);
    ensure!(options.yes || confirm()?, "nothing was changed");
    survivors.recover(plan).await?;
    println!(
        "the cluster works again. Start new nodes with empty data directories and --join, and take a backup"
    );
    Ok(())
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

fn explain(survivors: &Survivors, plan: &RecoveryPlan) {
    let lost = survivors.lost_nodes();
    println!("Surviving: {}.", list(&survivors.nodes()));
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
            tables_in(survivors, span)
        };
        println!("  range {}, from node {}: {content}", range.0, node.0);
    }
    if !plan.lost.is_empty() {
        println!("\nNo replica is left of these keys. ALL THEIR ROWS ARE LOST:");
    }
    plan.lost
        .iter()
        .for_each(|span| println!("  from {}: {}", span.start, tables_in(survivors, span)));
    println!("\nThis cannot be undone. If a lost node can be started again, start it instead.");
}

fn tables_in(survivors: &Survivors, span: &Span) -> String {
    let tables = survivors
        .surveys()
        .flat_map(|survey| &survey.tables)
        .filter(|(rows, _)| rows.overlaps(span));
    let names: BTreeSet<String> = tables.map(|(_, name)| name.escape_debug().to_string()).collect();
    let named = names.iter().take(TABLES_NAMED_MAX).cloned().collect::<Vec<_>>().join(", ");
    match names.len() {
        0 => "no known table".to_owned(),
        1..=TABLES_NAMED_MAX => named,
        count => format!("{named} and {} more", count - TABLES_NAMED_MAX),
    }
}
