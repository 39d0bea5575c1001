//! A cluster in several regions: the round trips of statements, optimistic locking, and where rows live.

mod optimistic;
mod round_trips;
mod rules;

use simulator::script::{Node, Site, sleep};
use testkit::session::Session;

const A: usize = 0;
const B: usize = 1;
const C: usize = 2;

/// Nodes 1, 2 and 3 are in the regions a, b and c. Node 1 is the oracle.
struct Regions([&'static Node; 3]);

impl Regions {
    fn start(site: Site, setup: &str) -> Self {
        let regions =
            Self(["region=a", "region=b", "region=c"].map(|region| site.start([region])[0]));
        site.await_replicas();
        let mut session = regions.session(A);
        session.commit("ALTER SYSTEM SET leader_localities = 'region=a'");
        session.commit(setup);
        regions
    }

    fn session(&self, node: usize) -> Session {
        self.0[node].session()
    }

    /// Has `node` lead all tables.
    fn lead_tables(&self, node: usize) {
        let region = ["a", "b", "c"][node];
        self.session(A)
            .commit(&format!("ALTER DATABASE shanghai SET leader_localities = 'region={region}'"));
        let placed = format!(
            "SELECT bool_and(leader_node IS NOT DISTINCT FROM CASE range_id WHEN 1 THEN 1 ELSE {} END) \
             FROM shanghai.ranges WHERE range_id = 1 OR table_name IS NOT NULL",
            node + 1
        );
        for node in &self.0 {
            node.session().until(&placed, "t");
        }
    }
}

/// Of the last statement: all, and those to the oracle.
fn round_trips(session: &mut Session) -> [u32; 2] {
    let receipt = session.run("SHOW last_guarantee").remove(0);
    ["round_trips=", "oracle_trips="].map(|name| {
        let field = receipt.split(' ').find_map(|field| field.strip_prefix(name));
        field.and_then(|count| count.parse().ok()).unwrap_or_else(|| panic!("{receipt}"))
    })
}

/// Repeats `statements`, with a new number for `$n`, until they take no more than `expected` round trips. The first executions
/// find leaders and get leases.
#[track_caller]
fn assert_round_trips(session: &mut Session, statements: &[&str], expected: [u32; 2]) {
    static NUMBER: std::sync::atomic::AtomicU32 = std::sync::atomic::AtomicU32::new(0);
    let mut counts = Vec::new();
    for _ in 0..30 {
        let number = 1 + NUMBER.fetch_add(1, std::sync::atomic::Ordering::Relaxed);
        let mut sum = [0, 0];
        for statement in statements {
            session.run(&statement.replace("$n", &number.to_string()));
            if !statement.starts_with("BEGIN") {
                let [all, to_oracle] = round_trips(session);
                sum = [sum[0] + all, sum[1] + to_oracle];
            }
        }
        if sum == expected {
            return;
        }
        counts.push(sum);
        sleep(std::time::Duration::from_millis(100));
    }
    panic!("{statements:?} took {counts:?} round trips, and never {expected:?}");
}
