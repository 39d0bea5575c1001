//! Seeds of the simulator, and hand-written tests on its clusters.

mod edges;
mod failover;
mod isolation;
mod nonvoters;
mod online_changes;
mod planted;
mod regions;
mod repairs;
mod rules;
mod seeds;
mod standby;
mod table_locks;

use simulator::script::{Node, until};
use testkit::session::Session;

/// Whether `make soak` runs: longer versions of the same tests.
fn soak() -> bool {
    std::env::var_os("SHANGHAI_SOAK").is_some()
}

/// Has `node` lead the ranges that meet the condition `ranges`.
fn lead(node: &Node, ranges: &str) {
    let (mut session, id) = (node.session(), node.id());
    let elsewhere = format!(
        "SELECT range_id FROM shanghai.ranges WHERE {ranges} AND leader_node IS DISTINCT FROM {id}"
    );
    until(|| {
        let left = session.rows(&elsewhere);
        for range in &left {
            // A transfer that fails is repeated.
            let _ = session.ask(&format!("ALTER RANGE {range} TRANSFER LEADER TO {id}"));
        }
        if left.is_empty() { Ok(()) } else { Err(format!("node {id} does not lead {left:?}")) }
    });
}

/// The only row of a query.
#[track_caller]
fn value(session: &mut Session, sql: &str) -> String {
    let mut rows = session.rows(sql);
    assert_eq!(rows.len(), 1, "{sql}: {rows:?}");
    rows.remove(0)
}
