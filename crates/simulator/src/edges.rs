//! The edge nodes of a seed: their start, their return at the end of the run, and their removal.
//!
//! ```text
//! rules ─▶ edge nodes join ─▶ the load ─▶ some stay away while the cluster settles ─▶ all return ─▶ their workloads' checks
//! ```
//!
//! Edge node `n` has the locality `kind=shop,shop=sn`. Its address leads nowhere, as behind NAT.

use crate::faults::causes::Cause;
use crate::faults::{accidents, edges::end_absences};
use crate::inspect::{Finding, eventually, is_serving};
use crate::session::{Error, Result, Session};
use crate::world::{Machine, World};
use core_domain::record::FORMAT;
use core_domain::{ConsistencyLevel, Timestamp};
use serde::{Deserialize, Serialize};
use testkit::protocol::Report;

pub const AWAY_MAX: &str = "edge_away_max";

/// What a statement gets that waits for the centre in vain, or reads there below the threshold of garbage collection.
const LINK_ERRORS: [&str; 3] = ["57014", "58030", "72000"];
/// The cluster version is not known on that node yet, or a job is changing the table.
const RULE_ERRORS: [&str; 2] = ["55000", "55006"];

#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct EdgePlan {
    pub nodes: usize,
    /// The workloads' tables that each of them copies.
    pub tables: Vec<String>,
    /// Those that leave stay away until the load's status records have expired, which takes up to a minute more.
    pub outlasts_records: bool,
}

impl EdgePlan {
    pub fn copies(&self, table: &str) -> bool {
        self.tables.iter().any(|name| name == table)
    }
}

/// Edge nodes need the newest cluster version.
pub async fn await_upgrade(world: &World) {
    let is_upgraded = |machine: &&Machine| machine.disk().0.lock().format == FORMAT;
    eventually("upgrade", async || match world.machines().iter().all(is_upgraded) {
        true => Ok(()),
        false => Err("a node has not raised its cluster version".to_owned()),
    })
    .await;
}

pub async fn set_rules(session: &mut Session) -> Result<()> {
    let (tables, plan) = (session.tables.clone(), &session.world.plan.edges);
    for table in tables.iter().filter(|table| plan.copies(table.name)) {
        let rule = format!("ALTER TABLE {} SET (nonvoter_localities = 'kind=shop')", table.name);
        if let Err(error) = session.run(&rule).await {
            return Err(if error.is_one_of(&RULE_ERRORS) { Error::Lost } else { error });
        }
    }
    Ok(())
}

/// Clients and faults reach the edge nodes only once each has all its tables.
pub async fn start(world: &World) {
    let add = |nth: usize| {
        let machine = world.add_machine(FORMAT);
        machine.is_edge.set(true);
        machine.locality.replace(format!("kind=shop,shop=s{nth}").parse().expect("it is valid"));
        world.network.links().routes.remove(&machine.address());
        machine
    };
    let machines = Vec::from_iter((0..world.plan.edges.nodes).map(add));
    for machine in &machines {
        eventually("a first copy", async || sync_whole_copy(machine).await).await;
    }
    world.ready_edges.replace(machines);
}

/// Succeeds if the copy has all its tables, and no crash can take one away.
pub async fn sync_whole_copy(machine: &Machine) -> Finding {
    let process = is_serving(machine)?;
    let node = &process.serving().expect("it was just asked").components;
    let sync = async move {
        let edge = node.server.kv.edge().expect("it is an edge node");
        let status = edge.status();
        if edge.newest_cut().is_none() || status.tables_missing > 0 {
            return Err(format!("{status:?}"));
        }
        node.store.engine().flush().map_err(|error| error.to_string())
    };
    let synced = process.run(sync).await.unwrap_or_else(|| Err("it has stopped".to_owned()));
    synced.map_err(|amiss| format!("m{} lacks a table: {amiss}", machine.index))
}

/// Whether the status records of all transactions that began before `ended` have expired.
pub fn records_have_expired(world: &World, ended: Timestamp) -> Finding {
    let node = is_serving(world.machine(0))?.serving().expect("it was just asked");
    match node.components.evaluator.marks().records {
        expired if expired > ended => Ok(()),
        expired => Err(format!("status records have expired up to {expired}, not past {ended}")),
    }
}

/// Connects the edge nodes that have stayed away, and waits until every backlog is merged.
pub async fn recall(world: &World) {
    tracing::info!("the edge nodes return");
    end_absences();
    let members = Vec::from_iter(world.machines().iter().map(|machine| machine.address()));
    for machine in world.edges() {
        // An operator would give it a new `--join`.
        if machine.process().is_some_and(|it| !it.join.iter().any(|own| members.contains(own))) {
            let _fault = Cause::EdgeFault.begin();
            machine.kill(world.draw());
        }
        eventually("an edge node's backlog", async || {
            let node = is_serving(machine)?.serving().expect("it was just asked");
            match node.components.server.provisional_counts().0 {
                0 => Ok(()),
                count => Err(format!("m{} has provisional writes: {count}", machine.index)),
            }
        })
        .await;
    }
}

/// Stops the edge nodes for good, and removes the rules that no node would meet afterwards.
pub async fn remove(session: &mut Session) -> Result<()> {
    let world = session.world;
    if world.edges().is_empty() {
        return Ok(());
    }
    let named = "SELECT relname FROM pg_class WHERE array_to_string(reloptions, ',') LIKE '%nonvoter_localities%'";
    for table in session.run(named).await?.rows.concat() {
        session.run(&format!("ALTER TABLE {table} RESET (nonvoter_localities)")).await?;
    }
    for machine in world.ready_edges.take() {
        machine.is_retired.set(true);
        drop(accidents::kill(world, machine));
    }
    Ok(())
}

/// Runs eventual statements on copied tables, which must not need the link. The session must be at an edge node.
pub async fn on_copy<T>(
    session: &mut Session,
    work: impl AsyncFnOnce(&mut Session) -> Result<T>,
) -> Result<T> {
    session.set_consistency(ConsistencyLevel::Eventual).await?;
    // The timeout is longer than any pause. DataFusion would start threads.
    session.run("SET statement_timeout = '30s'; SET executor = 'row'").await?;
    match work(session).await {
        Err(Error::Sql(report)) if needs_link(&report) => Err(Error::Violation(format!(
            "an edge node does not answer from its copy: {report} {}",
            report.detail
        ))),
        outcome => outcome,
    }
}

/// A session may wait for the merge of its last writes, if a cut has just brought a rewrite or an index.
fn needs_link(report: &Report) -> bool {
    LINK_ERRORS.contains(&report.sqlstate.as_str()) && !report.message.contains("not merged yet")
}
