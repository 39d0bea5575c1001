//! How an edge node's backlog comes into the tables of the centre.

use super::{COUNTER, Chain, EVERY_SHOP, TOTAL, await_copy, session_at};
use crate::value;
use simulator::script::{Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;

const PENDING: &str = "SELECT count(*) FROM shanghai.provisional_writes";
const WAITING: &str = "shanghai_service_waiting_seconds{service=\"provisional_merges\"}";

fn add_one(id: u32) -> String {
    format!("UPDATE stock SET n = n + 1 WHERE id = {id}")
}

#[apply(simulated_cluster!)]
fn a_backlog_is_merged_once_over_a_link_that_breaks(site: Site) {
    let mut chain = Chain::start(site);
    let mut cuts = chain.cut_off(chain.shop);
    let mut till = session_at(chain.shop, "eventual");
    for _ in 0..150 {
        till.commit("UPDATE stock SET n = n + 1 WHERE id <= 4");
    }
    chain.session.commit("UPDATE stock SET n = n + 10 WHERE id = 1");
    sleep(Duration::from_secs(2));
    assert!(chain.shop.metric(WAITING) < 1.0, "an absence is no stall");
    for connected_ms in [600, 900, 1200] {
        drop(cuts);
        sleep(Duration::from_millis(connected_ms));
        cuts = chain.cut_off(chain.shop);
    }
    drop(cuts);
    till.until(PENDING, "0");
    assert_eq!(value(&mut chain.session, TOTAL), "710");
    await_copy(chain.shop, TOTAL, "710");
    let recorded = value(&mut chain.session, "SELECT count(*) FROM shanghai.conflicts");
    assert_eq!(recorded, "1", "the centre's one change is one conflict");
}

#[apply(simulated_cluster!)]
fn a_locked_row_holds_up_only_the_writes_that_depend_on_it(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit(&format!(
        "CREATE TABLE part (id int PRIMARY KEY, n int, whole int REFERENCES stock) WITH ({COUNTER}, {EVERY_SHOP})"
    ));
    await_copy(chain.shop, "SELECT count(*) FROM part", "0");
    let cuts = chain.cut_off(chain.shop);
    let mut till = session_at(chain.shop, "eventual");
    till.commit(&format!("{}; INSERT INTO stock VALUES (101, 0)", add_one(1)));
    till.commit("INSERT INTO part VALUES (1, 0, 101)");
    till.commit(&add_one(2));
    till.commit("UPDATE stock SET n = n + 1 WHERE id IN (1, 3)");
    till.commit(&add_one(3));
    // Later writes have another origin, and come after all of these.
    chain.shop.restart();
    let mut till = session_at(chain.shop, "eventual");
    till.commit(&add_one(2));
    let mut holder = chain.centre[1].session();
    holder.run("BEGIN; UPDATE stock SET n = n + 10 WHERE id = 1");
    drop(cuts);

    let counts = "SELECT array_agg(n ORDER BY id) FROM stock WHERE id <= 3";
    chain.session.until(counts, "{1,3,1}");
    assert!(chain.shop.metric(WAITING) > 1.0);
    // It forgets what it has merged ahead.
    chain.shop.restart();
    sleep(Duration::from_secs(20));
    assert_eq!(value(&mut chain.session, counts), "{1,3,1}");

    holder.run("COMMIT");
    session_at(chain.shop, "eventual").until(PENDING, "0");
    assert_eq!(value(&mut chain.session, counts), "{13,3,3}");
    assert_eq!(value(&mut chain.session, "SELECT whole FROM part"), "101");
    let open = "SELECT count(*) FROM shanghai.conflicts WHERE is_open";
    assert_eq!(value(&mut chain.session, open), "0");
}

#[apply(simulated_cluster!)]
fn a_session_that_is_cut_off_knows_that_its_write_was_merged_before_a_rewrite(site: Site) {
    let mut chain = Chain::start(site);
    let mut till = session_at(chain.shop, "eventual");
    till.commit(&add_one(1));
    session_at(chain.shop, "eventual").until(PENDING, "0");
    chain.session.commit("ALTER TABLE stock ALTER n TYPE numeric(8, 1)");
    await_copy(chain.shop, TOTAL, "101.0");
    let _cuts = chain.cut_off(chain.shop);
    assert_eq!(value(&mut till, TOTAL), "101.0");
}
