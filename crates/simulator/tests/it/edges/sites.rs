//! The centre's list of edge nodes, and what health says on both sides.

use super::{Chain, TOTAL, session_at};
use crate::value;
use admin::status::{Health, Status};
use simulator::script::{Site, apply, sleep, until};
use simulator::simulated_cluster;
use std::time::Duration;

const STATE: &str = "SELECT state FROM shanghai.edges";
const SALE: &str = "UPDATE stock SET n = n - 1 WHERE id = 7";

fn warns_of(health: &Health, kind: &str) -> bool {
    health.warnings.iter().any(|warning| warning.kind == kind)
}

#[apply(simulated_cluster!)]
fn an_edge_is_listed_as_away_and_then_as_overdue_also_after_the_centre_restarts(site: Site) {
    let mut chain = Chain::start(site);
    let row = "SELECT node_id, state, locality, backlog, tables_missing FROM shanghai.edges \
               WHERE copied_at > now() - interval '10 s' AND NOT needs_upgrade AND NOT is_disk_full";
    for node in &chain.centre {
        node.session().until(row, &format!("{}|connected|kind=shop,shop=a|0|0", chain.shop.id()));
    }

    let cuts = chain.cut_off(chain.shop);
    chain.session.until(STATE, "away");
    let away = || chain.centre[0].metric("shanghai_edge_nodes{state=\"away\"}");
    until(|| (away() > 0.0).then_some(()).ok_or("no edge node is counted as away"));
    chain.centre[0].await_healthy();
    // The gateway stores the last contact in its next round.
    sleep(Duration::from_secs(5));
    let contact = "SELECT last_contact FROM shanghai.edges";
    let last = value(&mut chain.session, contact);
    chain.centre.iter().for_each(|node| node.restart());
    chain.session = chain.centre[0].session();
    chain.session.until(contact, &last);

    chain.session.commit("ALTER SYSTEM SET edge_away_max = '11s'");
    chain.session.until(STATE, "overdue");
    chain.centre[1].await_health(|health| warns_of(health, "edge_overdue"));
    chain.centre[1].await_cause("nonvoter_localities_unmet");
    drop(cuts);
    chain.session.until(STATE, "connected");
    chain.centre[1]
        .await_health(|health| health.status == Status::Healthy && health.warnings.is_empty());
}

#[apply(simulated_cluster!)]
fn a_cut_off_edge_is_healthy_until_it_is_overdue(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER SYSTEM SET health_stall_max = '5s'");
    chain.session.commit("ALTER SYSTEM SET edge_away_max = '1min'");
    until(|| match value(&mut chain.shop.session(), "SHOW edge_away_max").as_str() {
        "1min" => Ok(()),
        other => Err(other.to_owned()),
    });
    chain.shop.await_healthy();
    assert!(chain.shop.metric("shanghai_edge_connected") > 0.0);
    assert!(chain.shop.metric("shanghai_edge_received_bytes_total") > 0.0);

    let cuts = chain.cut_off(chain.shop);
    session_at(chain.shop, "eventual").commit(SALE);
    sleep(Duration::from_secs(15));
    let health = chain.shop.health().unwrap();
    assert!(health.causes.is_empty() && warns_of(&health, "edge_cut_off"), "{health:?}");
    assert_eq!((health.nodes.len(), health.unheard.len()), (1, 0));
    assert!(chain.shop.metric("shanghai_edge_copy_age_seconds") > 20.0);

    chain.shop.restart();
    chain.shop.await_cause("edge_overdue");
    drop(cuts);
    chain.shop.await_health(|health| {
        health.causes.is_empty() && health.edge.as_ref().is_some_and(|own| own.gateway.is_some())
    });
}

#[apply(simulated_cluster!)]
fn a_full_disk_at_an_edge_is_a_cause_there_and_a_warning_at_the_centre(site: Site) {
    let chain = Chain::start(site);
    chain.shop.set_disk_full(true);
    chain.shop.await_cause("disk_full");
    chain.centre[0].await_health(|health| {
        health.status == Status::Healthy && warns_of(health, "edge_disk_full")
    });
}

#[apply(simulated_cluster!)]
fn every_gateway_refuses_a_removed_edge_also_after_a_restart(site: Site) {
    let mut chain = Chain::start(site);
    let remove = format!("SELECT shanghai.remove_edge({})", chain.shop.id());
    chain.session.commit("CREATE ROLE clerk");
    chain.session.commit("ALTER SYSTEM SET privileges = 'enforced'");
    chain.session.run("SET ROLE clerk");
    chain.session.fails(&remove, "42501");
    chain.session.run("RESET ROLE");
    chain.session.fails("SELECT shanghai.remove_edge(1)", "42704");

    chain.session.commit(&remove);
    assert_eq!(value(&mut chain.session, STATE), "removed");
    chain.shop.await_health(|health| {
        health.causes.iter().any(|it| it.kind == "edge_refused" && it.message.contains("removed"))
    });
    chain.centre.iter().for_each(|node| node.restart());
    chain.session = chain.centre[0].session();
    chain.session.commit("UPDATE stock SET n = 2");
    sleep(Duration::from_secs(15));
    assert_eq!(value(&mut session_at(chain.shop, "eventual"), TOTAL), "100");
    assert_eq!(value(&mut chain.session, STATE), "removed");
}
