//! An edge node that has missed an upgrade.

use super::{Chain, TOTAL, await_copy, session_at};
use crate::value;
use core_domain::record::FORMAT;
use simulator::script::{Site, apply, until};
use simulator::simulated_cluster;

const SALE: &str = "UPDATE stock SET n = n - 1 WHERE id = 7";
const NEXT: u32 = FORMAT + 1;

#[apply(simulated_cluster!)]
fn an_edge_that_missed_an_upgrade_sells_on_and_delivers_once_upgraded(site: Site) {
    let chain = Chain::start(site);
    let cuts = chain.cut_off(chain.shop);
    session_at(chain.shop, "eventual").commit(SALE);
    for node in &chain.centre {
        node.set_binary_version(NEXT);
        node.restart();
    }
    let mut centre = chain.centre[0].session();
    let upgraded = format!("SELECT count(*) FROM shanghai.versions WHERE cluster_version = {NEXT}");
    centre.until(&upgraded, "3");
    centre.commit("UPDATE stock SET n = n + 10 WHERE id = 7");

    drop(cuts);
    let reason = until(|| {
        let status = chain.shop.edge_status();
        status.failure.filter(|_| status.is_refused).ok_or("no gateway has refused the edge node")
    });
    assert!(reason.contains(&format!("has format {NEXT}")), "{reason}");
    let mut till = session_at(chain.shop, "eventual");
    till.commit(SALE);
    assert_eq!(value(&mut till, TOTAL), "98");
    assert_eq!(value(&mut centre, TOTAL), "110");

    chain.shop.set_binary_version(NEXT);
    chain.shop.restart();
    centre.until(TOTAL, "108");
    await_copy(chain.shop, TOTAL, "108");
}
