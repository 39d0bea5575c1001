//! Replicas that do not vote: what their node can do with them, and that the other nodes never wait for it.

use crate::value;
use core_domain::planted::{PlantedBug, plant};
use simulator::script::{Cut, Node, Site, apply, sleep, until};
use simulator::simulated_cluster;
use std::time::Duration;
use testkit::session::Session;

const RULE: &str = "nonvoter_localities = 'site=shop,till=a'";
const OF_STOCK: &str = "FROM shanghai.ranges WHERE table_name = 'stock'";
const TOTAL: &str = "SELECT sum(n) FROM stock";

/// Three nodes with all voters, and a shop with a non-voter of `stock`, whose total is 100.
struct Chain {
    site: Site,
    centre: [&'static Node; 3],
    shop: &'static Node,
    shop_id: u64,
    /// At the centre.
    session: Session,
}

impl Chain {
    fn start(site: Site) -> Self {
        let centre = site.start(["site=centre"; 3]);
        site.await_replicas();
        let mut session = centre[0].session();
        // The shop then gets no voter, not even of the system range.
        session.commit("ALTER SYSTEM SET rebalance_replicas = off");
        session.commit(&format!(
            "CREATE TABLE stock (id int PRIMARY KEY, n int) \
             WITH (conflict_resolution = 'merge_columns', merge.n = 'sum', {RULE})"
        ));
        session.commit("INSERT INTO stock SELECT id, 1 FROM generate_series(1, 100) id");
        centre[0].await_cause("nonvoter_localities_unmet");
        let [shop] = site.start(["site=shop,till=a"]);
        let mut chain = Self { site, centre, shop, shop_id: shop.id(), session };
        chain.await_nonvoters(1);
        await_total_from(shop, "100", chain.shop_id);
        chain
    }

    /// Waits until the table has so many ranges, each with a non-voter in the shop.
    #[track_caller]
    fn await_nonvoters(&mut self, ranges: u32) {
        let placed = format!("nonvoters = '{{{}}}' AND learners = '{{}}'", self.shop_id);
        let query = format!("SELECT count(*), bool_and({placed}) {OF_STOCK}");
        self.session.until(&query, &format!("{ranges}|t"));
    }

    #[track_caller]
    fn await_no_nonvoters(&mut self) {
        self.session.until("SELECT max(cardinality(nonvoters)) FROM shanghai.ranges", "0");
    }

    fn cut_off_shop(&self) -> Vec<Cut> {
        let (site, shop) = (self.site, self.shop);
        self.centre.iter().flat_map(|node| [site.cut(shop, node), site.cut(node, shop)]).collect()
    }
}

fn session_at(node: &Node, level: &str) -> Session {
    let mut session = node.session();
    session.run(&format!("SET consistency = '{level}'"));
    session
}

/// Waits until a causal read at `reader` has `total`, from the replicas on node `holder` alone.
#[track_caller]
fn await_total_from(reader: &Node, total: &str, holder: u64) {
    let mut session = session_at(reader, "causal");
    until(|| {
        session.until(TOTAL, total);
        let receipt = session.run("SHOW last_guarantee").remove(0);
        if receipt.contains(&format!(" replicas=n{holder} ")) { Ok(()) } else { Err(receipt) }
    });
}

#[apply(simulated_cluster!)]
fn a_nonvoter_serves_its_node_and_its_neighbors(site: Site) {
    let mut chain = Chain::start(site);
    chain.centre[0].await_healthy();
    assert_eq!(value(&mut chain.session, &format!("SELECT cardinality(voters) {OF_STOCK}")), "3");
    let [neighbor] = site.start(["site=shop,till=b"]);
    chain.session.commit("UPDATE stock SET n = 2");
    await_total_from(chain.shop, "200", chain.shop_id);
    await_total_from(neighbor, "200", chain.shop_id);
}

#[apply(simulated_cluster!)]
fn commits_merges_and_splits_go_on_without_a_nonvoter_which_then_catches_up(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER TABLE stock SPLIT AT VALUES (50)");
    chain.await_nonvoters(2);
    await_total_from(chain.shop, "100", chain.shop_id);
    let mut reader = session_at(chain.shop, "eventual");
    reader.until(TOTAL, "100");

    let cuts = chain.cut_off_shop();
    chain.centre[0].await_cause("nonvoter_localities_unmet");
    chain.session.commit("UPDATE stock SET n = 2");
    chain.session.commit("ALTER TABLE stock UNSPLIT ALL");
    chain.session.commit("ALTER SYSTEM SET range_merge_delay = '1s'");
    chain.await_nonvoters(1);
    chain.session.commit("ALTER TABLE stock SPLIT AT VALUES (20)");
    chain.await_nonvoters(2);
    chain.session.commit("UPDATE stock SET n = 3");
    reader.until(TOTAL, "100");

    drop(cuts);
    until(|| {
        let total = reader.ask(TOTAL).map_err(|failure| failure.message)?.remove(0);
        assert!(["100", "200", "300"].contains(&total.as_str()), "a torn total: {total}");
        if total == "300" { Ok(()) } else { Err(total) }
    });
    await_total_from(chain.shop, "300", chain.shop_id);
    let are_equal = "SELECT bool_and(status = 'consistent') FROM shanghai.check_ranges()";
    chain.session.until(are_equal, "t");
    chain.centre[0].await_healthy();
}

#[apply(simulated_cluster!)]
fn a_node_with_a_nonvoter_takes_provisional_writes_while_cut_off_and_after_a_restart(site: Site) {
    let mut chain = Chain::start(site);
    // A node saves its closed timestamps and its copy of the catalog once a second.
    sleep(Duration::from_secs(5));
    let cuts = chain.cut_off_shop();
    chain.centre[0].await_cause("nonvoter_localities_unmet");
    let sale = "UPDATE stock SET n = n - 1 WHERE id = 7";
    let mut till = session_at(chain.shop, "eventual");
    till.until(TOTAL, "100");
    till.commit(sale);
    chain.session.commit("UPDATE stock SET n = n + 10 WHERE id = 7");

    chain.shop.restart();
    till = session_at(chain.shop, "eventual");
    till.until(TOTAL, "99");
    till.commit(sale);
    assert_eq!(value(&mut till, TOTAL), "98");

    drop(cuts);
    chain.session.until(TOTAL, "108");
    till.until(TOTAL, "108");
}

#[apply(simulated_cluster!)]
fn a_nonvoter_gets_the_writes_of_a_lone_voter(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER TABLE stock RESET (nonvoter_localities)");
    chain.session.commit("ALTER TABLE stock SET (replication_factor = 1)");
    let replicas = format!("SELECT max(cardinality(voters || nonvoters)) {OF_STOCK}");
    chain.session.until(&replicas, "1");
    chain.session.commit("UPDATE stock SET n = 2");

    chain.session.commit(&format!("ALTER TABLE stock SET ({RULE})"));
    chain.await_nonvoters(1);
    await_total_from(chain.shop, "200", chain.shop_id);
    chain.session.commit("UPDATE stock SET n = 3");
    await_total_from(chain.shop, "300", chain.shop_id);
}

/// Every seed ends with the same check of health.
#[apply(simulated_cluster!)]
fn health_finds_a_nonvoter_that_outlives_its_rule(site: Site) {
    plant(PlantedBug::NonVotersOutliveTheirRule);
    let mut chain = Chain::start(site);
    chain.centre[0].await_healthy();
    chain.session.commit("ALTER TABLE stock SET (nonvoter_localities = 'site=centre')");
    sleep(Duration::from_secs(10));
    chain.await_nonvoters(1);
    chain.centre[0].await_cause("nonvoter_localities_unmet");
}

#[apply(simulated_cluster!)]
fn nonvoters_go_with_their_rule_or_their_node(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER TABLE stock RESET (nonvoter_localities)");
    chain.await_no_nonvoters();
    chain.session.commit(&format!("ALTER DATABASE shanghai SET {RULE}"));
    let has_nonvoter = "SELECT max(cardinality(nonvoters)) FROM shanghai.ranges";
    chain.session.until(has_nonvoter, "1");

    chain.session.commit("ALTER SYSTEM SET dead_node_timeout = '2s'");
    chain.shop.kill();
    chain.await_no_nonvoters();
    chain.session.commit("UPDATE stock SET n = 2");
    chain.shop.start();
    await_total_from(chain.shop, "200", chain.shop_id);

    chain.centre[0].decommission(chain.shop_id).unwrap();
    chain.await_no_nonvoters();
}
