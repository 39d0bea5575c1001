//! Edge nodes: a centre that can never call them, and shops that come and go.

mod copy;
mod deletions;
mod merges;
mod sites;
mod sql;
mod upgrades;

use simulator::script::{Cut, Node, Site, sleep, until};
use std::time::Duration;
use testkit::session::Session;

const EVERY_SHOP: &str = "nonvoter_localities = 'kind=shop'";
const COUNTER: &str = "conflict_resolution = 'merge_columns', merge.n = 'sum'";
const TOTAL: &str = "SELECT sum(n) FROM stock";

/// A centre, and one edge node with a copy of `stock`, which has 100 rows with an `n` of 1.
struct Chain {
    site: Site,
    centre: Vec<&'static Node>,
    shop: &'static Node,
    /// At the centre.
    session: Session,
}

impl Chain {
    fn start(site: Site) -> Self {
        Self::around(site, site.found_three().to_vec())
    }

    fn around(site: Site, centre: Vec<&'static Node>) -> Self {
        let mut session = centre[0].session();
        session.commit(&format!(
            "CREATE TABLE stock (id int PRIMARY KEY, n int) WITH ({COUNTER}, {EVERY_SHOP})"
        ));
        session.commit("INSERT INTO stock SELECT id, 1 FROM generate_series(1, 100) id");
        let shop = site.start_edge("kind=shop,shop=a");
        await_copy(shop, TOTAL, "100");
        Self { site, centre, shop, session }
    }

    /// Returns when the edge node has noticed.
    fn cut_off(&self, edge: &Node) -> Vec<Cut> {
        let both_ways = |node: &&Node| [self.site.cut(edge, node), self.site.cut(node, edge)];
        let cuts = self.centre.iter().flat_map(both_ways).collect();
        sleep(Duration::from_secs(12));
        cuts
    }

    /// Returns when garbage collection has passed everything so far.
    fn collect_garbage(&mut self) {
        self.session.commit("ALTER SYSTEM SET gc_retention = '1s'");
        let now = crate::value(&mut self.session, "SELECT now()");
        until(|| match self.session.ask(&format!("{TOTAL} AS OF SYSTEM TIME '{now}'")) {
            Err(failure) if failure.sqlstate == "72000" => Ok(()),
            other => Err(format!("{other:?}")),
        });
        // The other nodes learn of the threshold with their next reports.
        sleep(Duration::from_secs(3));
    }
}

fn session_at(node: &Node, level: &str) -> Session {
    let mut session = node.session();
    session.run(&format!("SET consistency = '{level}'"));
    session
}

/// Waits until an eventual `query` at `edge` answers `expected` from its own copy.
#[track_caller]
fn await_copy(edge: &Node, query: &str, expected: &str) {
    let mut session = session_at(edge, "eventual");
    until(|| {
        session.until(query, expected);
        let receipt = session.run("SHOW last_guarantee").remove(0);
        match receipt.contains(&format!(" replicas=n{} ", edge.id())) {
            true => Ok(()),
            false => Err(receipt),
        }
    });
}
