//! How the merge orders an edge node's writes against deletions and merges of long ago.

use super::{Chain, EVERY_SHOP, await_copy, session_at};
use crate::value;
use core_domain::probes::CodeProbe;
use simulator::script::{Node, Site, apply, sleep};
use simulator::simulated_cluster;
use std::time::Duration;

const CHANGED: &str = "SELECT string_agg(id || '=' || n, ' ' ORDER BY id) FROM prices WHERE n > 0";
/// All, and the open ones.
const CONFLICTS: &str = "SELECT count(*), count(*) FILTER (WHERE is_open) FROM shanghai.conflicts";
/// Orders two writes, whatever the offsets of their nodes' clocks.
const GAP: Duration = Duration::from_secs(2);

/// The shop also has `prices`, with ten rows whose `n` is 0.
fn chain_with(site: Site, strategy: &str) -> Chain {
    let mut chain = Chain::start(site);
    chain.session.commit(&format!(
        "CREATE TABLE prices (id int PRIMARY KEY, n int) \
           WITH (conflict_resolution = '{strategy}', {EVERY_SHOP})"
    ));
    chain.session.commit("INSERT INTO prices SELECT id, 0 FROM generate_series(1, 10) id");
    await_copy(chain.shop, "SELECT count(*) FROM prices", "10");
    chain
}

/// Later than all writes so far, and earlier than all that follow.
fn write_at(shop: &Node, sql: &str) {
    sleep(GAP);
    session_at(shop, "eventual").commit(sql);
    sleep(GAP);
}

/// Afterwards the deleted rows have no versions at the centre.
fn remove_tombstones(chain: &mut Chain) {
    let before = CodeProbe::TombstoneCollected.count();
    chain.collect_garbage();
    for _ in 0..4 {
        for node in &chain.centre {
            node.compact();
        }
        sleep(Duration::from_secs(5));
    }
    assert!(CodeProbe::TombstoneCollected.count() > before);
}

#[apply(simulated_cluster!)]
fn late_updates_are_ordered_against_collected_deletions(site: Site) {
    let mut chain = chain_with(site, "last_write_wins");
    let cuts = chain.cut_off(chain.shop);
    let delete_three = |chain: &mut Chain, id: i32| {
        chain.session.commit(&format!("DELETE FROM prices WHERE id = {id}"));
        chain.session.commit(&format!("UPDATE prices SET id = id + 100 WHERE id = {}", id + 1));
        chain.session.commit(&format!(
            "MERGE INTO prices USING (VALUES ({})) AS gone (id) ON prices.id = gone.id \
             WHEN MATCHED THEN DELETE",
            id + 2
        ));
    };
    delete_three(&mut chain, 1);
    write_at(chain.shop, "UPDATE prices SET n = 7 WHERE id <= 6");
    delete_three(&mut chain, 4);
    remove_tombstones(&mut chain);

    drop(cuts);
    chain.session.until(CONFLICTS, "6|0");
    assert_eq!(value(&mut chain.session, CHANGED), "1=7 2=7 3=7");
}

#[apply(simulated_cluster!)]
fn a_late_insert_conflicts_with_a_row_that_came_and_went(site: Site) {
    let mut chain = chain_with(site, "last_write_wins");
    let cuts = chain.cut_off(chain.shop);
    chain.session.commit("INSERT INTO prices VALUES (21, 1)");
    chain.session.commit("DELETE FROM prices WHERE id = 21");
    write_at(chain.shop, "INSERT INTO prices VALUES (20, 7), (21, 7), (22, 7)");
    chain.session.commit("INSERT INTO prices VALUES (20, 1)");
    chain.session.commit("DELETE FROM prices WHERE id = 20");
    remove_tombstones(&mut chain);

    drop(cuts);
    chain.session.until(CONFLICTS, "2|0");
    assert_eq!(value(&mut chain.session, CHANGED), "21=7 22=7");
}

#[apply(simulated_cluster!)]
fn an_edge_reuses_a_key_that_both_sides_have_deleted(site: Site) {
    let mut chain = chain_with(site, "first_write_wins");
    let cuts = chain.cut_off(chain.shop);
    chain.session.commit("DELETE FROM prices WHERE id = 1");
    write_at(chain.shop, "DELETE FROM prices WHERE id <= 2");
    write_at(chain.shop, "INSERT INTO prices VALUES (1, 7), (2, 7)");

    drop(cuts);
    chain.session.until(CHANGED, "1=7 2=7");
    assert_eq!(value(&mut chain.session, CONFLICTS), "1|0");
}

#[apply(simulated_cluster!)]
fn edges_that_return_apart_are_ordered_by_their_writers_times(site: Site) {
    let mut chain = chain_with(site, "last_write_wins");
    let (first, second) = (chain.shop, site.start_edge("kind=shop,shop=b"));
    await_copy(second, "SELECT count(*) FROM prices", "10");
    let (first_cuts, second_cuts) = (chain.cut_off(first), chain.cut_off(second));
    write_at(second, "UPDATE prices SET n = 2 WHERE id IN (3, 4)");
    write_at(first, "DELETE FROM prices WHERE id IN (2, 4)");
    write_at(first, "UPDATE prices SET n = 1 WHERE id IN (1, 3)");
    write_at(second, "UPDATE prices SET n = 2 WHERE id IN (1, 2)");

    drop(first_cuts);
    chain.session.until(CHANGED, "1=1 3=1");
    remove_tombstones(&mut chain);
    drop(second_cuts);
    chain.session.until(CONFLICTS, "4|0");
    assert_eq!(value(&mut chain.session, CHANGED), "1=2 2=2 3=1");
}

#[apply(simulated_cluster!)]
fn a_backlog_in_two_parts_does_not_conflict_with_itself(site: Site) {
    let mut chain = chain_with(site, "last_write_wins");
    let cuts = chain.cut_off(chain.shop);
    write_at(
        chain.shop,
        "BEGIN; UPDATE prices SET n = 1 WHERE id = 1; DELETE FROM prices WHERE id = 2; COMMIT",
    );
    write_at(
        chain.shop,
        "BEGIN; UPDATE prices SET n = 2 WHERE id IN (1, 3); INSERT INTO prices VALUES (2, 2); COMMIT",
    );
    let mut holder = chain.centre[0].session();
    holder.run("BEGIN; SELECT FROM prices WHERE id = 3 FOR UPDATE");

    drop(cuts);
    chain.session.until(CHANGED, "1=1");
    holder.run("ROLLBACK");
    chain.session.until(CHANGED, "1=2 2=2 3=2");
    assert_eq!(value(&mut chain.session, CONFLICTS), "0|0");
}

#[apply(simulated_cluster!)]
fn a_deletion_without_the_rule_is_not_dated_by_an_older_mark(site: Site) {
    let mut chain = chain_with(site, "last_write_wins");
    chain.session.commit("DELETE FROM prices WHERE id = 1");
    chain.session.commit("INSERT INTO prices VALUES (1, 5)");
    await_copy(chain.shop, CHANGED, "1=5");
    let cuts = chain.cut_off(chain.shop);
    write_at(chain.shop, "UPDATE prices SET n = 7 WHERE id <= 2");
    chain.session.commit("ALTER TABLE prices RESET (nonvoter_localities)");
    chain.session.commit("DELETE FROM prices WHERE id = 1");
    chain.session.commit(&format!("ALTER TABLE prices SET ({EVERY_SHOP})"));
    remove_tombstones(&mut chain);

    drop(cuts);
    chain.session.until(CONFLICTS, "1|1");
    assert_eq!(value(&mut chain.session, CHANGED), "2=7");
}

#[apply(simulated_cluster!)]
fn a_deletion_is_forgotten_after_edge_away_max(site: Site) {
    let mut chain = chain_with(site, "last_write_wins");
    let cuts = chain.cut_off(chain.shop);
    write_at(chain.shop, "UPDATE prices SET n = 7 WHERE id <= 2");
    chain.session.commit("DELETE FROM prices WHERE id = 1");
    chain.session.commit("ALTER SYSTEM SET edge_away_max = '2s'");
    // Two passes are due in this time.
    sleep(Duration::from_secs(65));
    chain.session.commit("ALTER SYSTEM RESET edge_away_max");
    remove_tombstones(&mut chain);

    drop(cuts);
    chain.session.until(CONFLICTS, "1|1");
    assert_eq!(value(&mut chain.session, CHANGED), "2=7");
}
