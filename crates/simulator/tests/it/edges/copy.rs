//! What an edge node copies, how it reads that, and how it catches up.

use super::{COUNTER, Chain, EVERY_SHOP, TOTAL, await_copy, session_at};
use crate::value;
use core_domain::limits::Limit;
use core_domain::probes::CodeProbe;
use simulator::script::{Site, apply, sleep, until};
use simulator::simulated_cluster;
use std::time::Duration;

const SALE: &str = "UPDATE stock SET n = n - 1 WHERE id = 7";
const CONTENTS: &str = "SELECT count(*), md5(string_agg(stock::text, '' ORDER BY id)) FROM stock";

#[apply(simulated_cluster!)]
fn an_edge_follows_its_tables_and_reads_the_others_at_the_centre(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("CREATE TABLE staff AS SELECT 3 AS count");
    chain.session.commit("UPDATE stock SET n = 2");
    chain.session.commit("DELETE FROM stock WHERE id > 50");
    await_copy(chain.shop, TOTAL, "100");
    await_copy(chain.shop, "SELECT n FROM stock WHERE id = 50", "2");
    let mut till = session_at(chain.shop, "eventual");
    assert_eq!(value(&mut till, "TABLE staff"), "3");
    assert_eq!(value(&mut till, "SELECT sum(n * count) FROM stock, staff"), "300");
    assert_eq!(value(&mut chain.session, "SELECT count(*) FROM shanghai.nodes"), "3");

    let mut strong = chain.shop.session();
    chain.session.commit("ALTER TABLE staff ADD note text DEFAULT 'new'");
    strong.commit("UPDATE staff SET count = 4");
    assert_eq!(value(&mut strong, "TABLE staff"), "4|new");

    let _cuts = chain.cut_off(chain.shop);
    for session in [&mut till, &mut strong] {
        let failure = session.ask("TABLE staff").unwrap_err();
        assert_eq!(failure.sqlstate, "58030");
        assert!(failure.message.contains("cut off from its cluster"), "{failure:?}");
    }
    assert_eq!(value(&mut till, TOTAL), "100");
}

#[apply(simulated_cluster!)]
fn a_causal_session_at_an_edge_sees_what_its_token_names(site: Site) {
    let mut chain = Chain::start(site);
    let mut reader = session_at(chain.shop, "causal");
    for total in [200, 300, 400] {
        chain.session.commit("UPDATE stock SET n = n + 1");
        let token = value(&mut chain.session, "SHOW causal_token");
        reader.run(&format!("SET causal_token = '{token}'"));
        assert_eq!(value(&mut reader, TOTAL), total.to_string());
    }
}

#[apply(simulated_cluster!)]
fn an_edge_sells_alone_across_restarts_while_the_centre_migrates(site: Site) {
    let mut chain = Chain::start(site);
    let cuts = chain.cut_off(chain.shop);
    for total in ["99", "98", "97"] {
        let mut till = session_at(chain.shop, "eventual");
        till.commit(SALE);
        assert_eq!(value(&mut till, TOTAL), total);
        chain.shop.restart();
    }
    chain.session.commit("UPDATE stock SET n = n + 10 WHERE id = 7");
    chain.session.commit("ALTER TABLE stock ALTER n TYPE bigint, ADD note text DEFAULT 'x'");
    chain.session.commit("CREATE INDEX ON stock (n)");
    chain.collect_garbage();
    let mut till = session_at(chain.shop, "eventual");
    assert_eq!(value(&mut till, TOTAL), "97");

    drop(cuts);
    until(|| match value(&mut session_at(chain.shop, "eventual"), TOTAL).as_str() {
        "107" => Ok(()),
        "97" => Err("the copy is as it was"),
        total => panic!("a total of {total} lacks the shop's own sales"),
    });
    await_copy(chain.shop, "SELECT id, note FROM stock WHERE n = 8", "7|x");
    till.until("SELECT count(*) FROM shanghai.provisional_writes", "0");
    assert_eq!(value(&mut chain.session, TOTAL), "107");
}

#[apply(simulated_cluster!)]
fn an_edge_finds_the_deletions_that_the_centre_has_forgotten(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("INSERT INTO stock SELECT id, id FROM generate_series(101, 5000) id");
    await_copy(chain.shop, "SELECT count(*) FROM stock", "5000");
    let received = || chain.shop.edge_status().bytes_received;
    let (whole, cuts) = (received(), chain.cut_off(chain.shop));
    chain.session.commit("DELETE FROM stock WHERE id IN (1, 777, 778, 3000) OR id > 4000");
    chain.session.commit("UPDATE stock SET n = 0 WHERE id IN (2, 2999)");
    chain.session.commit("INSERT INTO stock VALUES (0, 0), (778, 1), (4500, 2)");
    let expected = value(&mut chain.session, CONTENTS);
    chain.collect_garbage();

    drop(cuts);
    await_copy(chain.shop, CONTENTS, &expected);
    assert!(CodeProbe::EdgeFoundOldDeletion.count() > 0);
    let changes = chain.shop.edge_status().bytes_received - whole;
    assert!(changes < whole / 5, "{changes} bytes for a few changes, and {whole} for the table");
}

#[apply(simulated_cluster!)]
fn catching_up_resumes_after_breaks_and_restarts_and_shows_only_whole_commits(site: Site) {
    Limit::EdgePageBytes.shrink();
    Limit::EdgeTallyRows.shrink();
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER SYSTEM SET gc_retention = '1s'");
    for round in 0..6 {
        let cuts = chain.cut_off(chain.shop);
        chain.session.commit(&format!(
            "BEGIN; DELETE FROM stock WHERE id % 6 = {round} AND n = 0; \
             INSERT INTO stock SELECT id, 0 FROM generate_series(1000, 3000) id ON CONFLICT DO NOTHING; \
             DELETE FROM stock WHERE id % 7 = {round} AND n = 0; \
             UPDATE stock SET n = n + 1 - id % 2 * 2 WHERE id <= 100; COMMIT"
        ));
        let received = chain.shop.edge_status().bytes_received;
        drop(cuts);
        until(|| match chain.shop.edge_status().bytes_received > received + 2000 {
            true => Ok(()),
            false => Err("no page has arrived"),
        });
        if round % 2 == 1 {
            chain.shop.restart();
        }
        assert_eq!(value(&mut session_at(chain.shop, "eventual"), TOTAL), "100");
    }
    await_copy(chain.shop, CONTENTS, &value(&mut chain.session, CONTENTS));
}

#[apply(simulated_cluster!)]
fn an_edge_copies_its_own_partition_and_follows_changes_of_the_rules(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit(&format!(
        "CREATE TABLE sales (shop text, id int, n int, PRIMARY KEY (shop, id)) \
           PARTITION BY LIST (shop) WITH ({COUNTER}); \
         CREATE TABLE sales_a PARTITION OF sales FOR VALUES IN ('a') WITH (nonvoter_localities = 'shop=a'); \
         CREATE TABLE sales_b PARTITION OF sales FOR VALUES IN ('b') WITH (nonvoter_localities = 'shop=b'); \
         INSERT INTO sales VALUES ('a', 1, 5), ('b', 1, 7)"
    ));
    let own = "SELECT sum(n) FROM sales WHERE shop = 'a'";
    await_copy(chain.shop, own, "5");
    let cuts = chain.cut_off(chain.shop);
    let mut till = session_at(chain.shop, "eventual");
    till.commit("INSERT INTO sales VALUES ('a', 2, 1)");
    assert_eq!(value(&mut till, own), "6");
    assert_eq!(till.ask("SELECT sum(n) FROM sales").unwrap_err().sqlstate, "58030");
    drop(cuts);
    chain.session.until(own, "6");

    chain.session.commit("ALTER TABLE stock RESET (nonvoter_localities)");
    sleep(Duration::from_secs(15));
    chain.session.commit("DELETE FROM stock WHERE id > 10");
    assert_eq!(value(&mut till, TOTAL), "10");
    chain.session.commit(&format!("ALTER TABLE stock SET ({EVERY_SHOP})"));
    await_copy(chain.shop, TOTAL, "10");
}

#[apply(simulated_cluster!)]
fn an_edge_without_room_for_a_new_table_still_follows_the_others(site: Site) {
    let mut chain = Chain::start(site);
    chain.shop.set_disk_full(true);
    chain.session.commit(&format!("CREATE TABLE prices (n int PRIMARY KEY) WITH ({EVERY_SHOP})"));
    chain.session.commit("INSERT INTO prices VALUES (5)");
    for total in ["200", "300", "400"] {
        chain.session.commit("UPDATE stock SET n = n + 1");
        await_copy(chain.shop, TOTAL, total);
    }
    assert_eq!(chain.shop.edge_status().tables_missing, 1);
    chain.shop.set_disk_full(false);
    await_copy(chain.shop, "TABLE prices", "5");
}

#[apply(simulated_cluster!)]
fn a_kept_snapshot_at_an_edge_holds_back_only_its_own_garbage(site: Site) {
    let mut chain = Chain::start(site);
    let mut reader = session_at(chain.shop, "eventual");
    reader.run("BEGIN ISOLATION LEVEL REPEATABLE READ");
    assert_eq!(value(&mut reader, TOTAL), "100");
    chain.session.commit("UPDATE stock SET n = 2");
    chain.collect_garbage();
    await_copy(chain.shop, TOTAL, "200");
    assert_eq!(value(&mut reader, TOTAL), "100");
}

#[apply(simulated_cluster!)]
fn an_edge_goes_on_with_another_gateway(site: Site) {
    let chain = Chain::start(site);
    for (node, total) in chain.centre.iter().zip(["99", "98", "97"]) {
        node.kill();
        session_at(chain.shop, "eventual").commit(SALE);
        chain.shop.session().until(TOTAL, total);
        node.start();
        node.await_healthy();
    }
}

#[apply(simulated_cluster!)]
fn a_single_node_can_be_the_centre(site: Site) {
    let mut chain = Chain::around(site, site.start([""]).to_vec());
    chain.centre[0].kill();
    session_at(chain.shop, "eventual").commit(SALE);
    chain.centre[0].start();
    chain.session = chain.centre[0].session();
    chain.session.commit("UPDATE stock SET n = n + 10 WHERE id = 7");
    chain.session.until(TOTAL, "109");
    await_copy(chain.shop, TOTAL, "109");
}
