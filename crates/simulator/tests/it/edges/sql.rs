//! What SQL does and refuses on an edge node.

use super::{COUNTER, Chain, EVERY_SHOP, TOTAL, await_copy, session_at};
use crate::value;
use core_domain::limits::Limit;
use simulator::script::{Node, Site, apply, sleep, until};
use simulator::simulated_cluster;
use std::time::{Duration, Instant};

const RESERVES: &str = "SELECT sequence_name, size FROM shanghai.sequence_reserves";

#[apply(simulated_cluster!)]
fn an_edge_refuses_what_needs_the_centre(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("CREATE TABLE rates (id int PRIMARY KEY) WITH (read_mostly = on)");
    chain.session.commit("CREATE TABLE loans (rate int REFERENCES rates)");
    let mut session = chain.shop.session();
    session.run("PREPARE everything AS TABLE stock");
    for sql in [
        "CREATE TABLE t (id int)",
        "CREATE TEMP TABLE t (id int)",
        "SELECT * INTO t FROM stock",
        "CREATE TABLE t AS EXECUTE everything",
        "EXPLAIN ALTER TABLE stock ADD note text",
        "DO $$ BEGIN EXECUTE 'DROP TABLE stock'; END $$",
        "TRUNCATE stock",
        "GRANT SELECT ON stock TO PUBLIC",
        "DELETE FROM rates",
        "SELECT pg_advisory_lock(1)",
        "LISTEN sales",
        "ALTER SYSTEM SET gc_retention = '1h'",
        "CANCEL JOB 1",
        "SELECT pg_create_logical_replication_slot('slot', 'pgoutput')",
        "SELECT shanghai.standby_switch_over()",
    ] {
        let message = session.fails(sql, "0A000");
        assert!(message.contains("on an edge node"), "{sql}: {message}");
    }
    for sql in ["LOCK TABLE stock IN SHARE MODE", "PREPARE TRANSACTION 'sale'"] {
        session.run("BEGIN");
        let message = session.fails(sql, "0A000");
        assert!(message.contains("on an edge node"), "{sql}: {message}");
        session.run("ROLLBACK");
    }

    session.commit("BEGIN; LOCK TABLE stock IN ROW EXCLUSIVE MODE; UPDATE stock SET n = 2; COMMIT");
    session.commit("NOTIFY sales");
    session.commit("DISCARD ALL");
    assert_eq!(value(&mut chain.session, TOTAL), "200");
}

#[apply(simulated_cluster!)]
fn a_revoke_binds_the_next_strong_statement_at_an_edge(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER SYSTEM SET privileges = 'enforced'");
    chain.session.commit("CREATE ROLE clerk; GRANT SELECT ON stock TO clerk");
    let mut session = chain.shop.session();
    session.until("SELECT current_setting('privileges')", "enforced");
    session.run("SET ROLE clerk");
    assert_eq!(value(&mut session, TOTAL), "100");
    chain.session.commit("REVOKE SELECT ON stock FROM clerk");
    session.fails(TOTAL, "42501");
}

#[apply(simulated_cluster!)]
fn a_large_transaction_of_an_edge_outlasts_the_sweeper(site: Site) {
    Limit::LargeTransactionBytes.shrink();
    Limit::SpillBytes.shrink();
    let mut chain = Chain::start(site);
    let mut session = chain.shop.session();
    session.run("BEGIN");
    session.run("INSERT INTO stock SELECT id, 1 FROM generate_series(101, 3000) id");
    assert_eq!(value(&mut session, TOTAL), "3000");
    sleep(Duration::from_secs(40));
    session.run("COMMIT");
    assert_eq!(value(&mut chain.session, TOTAL), "3000");
}

#[apply(simulated_cluster!)]
fn a_till_never_waits_for_the_link(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ALTER SYSTEM SET privileges = 'enforced'");
    for sql in [
        "CREATE ROLE clerk",
        &format!("CREATE TABLE products (id int PRIMARY KEY) WITH ({EVERY_SHOP})"),
        &format!(
            "CREATE TABLE sales (shop text, id bigserial, product int REFERENCES products, n int, \
               PRIMARY KEY (shop, id)) PARTITION BY LIST (shop) WITH ({COUNTER})"
        ),
        "CREATE TABLE sales_a PARTITION OF sales FOR VALUES IN ('a') WITH (nonvoter_localities = 'shop=a')",
        "CREATE FUNCTION sell() RETURNS trigger LANGUAGE plpgsql AS \
           $$ BEGIN UPDATE stock SET n = n - NEW.n WHERE id = NEW.product; RETURN NULL; END $$",
        "CREATE TRIGGER sell AFTER INSERT ON sales FOR EACH ROW EXECUTE FUNCTION sell()",
        "GRANT ALL ON stock, products, sales TO clerk",
        "GRANT USAGE ON SEQUENCE sales_id_seq TO clerk",
        "ALTER ROLE shanghai SET consistency = 'eventual'",
        "INSERT INTO products VALUES (7), (8)",
    ] {
        chain.session.commit(sql);
    }
    await_copy(chain.shop, "SELECT count(*) FROM products", "2");
    let mut watcher = session_at(chain.shop, "eventual");
    watcher.until("SELECT current_setting('privileges')", "enforced");
    watcher.until(RESERVES, "sales_id_seq|50000000");

    // The edge node hears of a schema epoch just before its link goes silent.
    chain.session.commit("CREATE TABLE staff (id int)");
    watcher.run("SET consistency = 'strong'");
    watcher.commit(TOTAL);
    chain.session.commit("ALTER TABLE staff ADD name text");
    let both_ways = |node: &&Node| [site.cut(chain.shop, node), site.cut(node, chain.shop)];
    let cuts: Vec<_> = chain.centre.iter().flat_map(both_ways).collect();
    let token = value(&mut chain.session, "SHOW causal_token");
    sell(chain.shop, &token, "99");
    sleep(Duration::from_secs(30));
    sell(chain.shop, &token, "98");
    chain.shop.restart();
    sell(chain.shop, &token, "97");

    drop(cuts);
    chain.session.until("SELECT count(*), sum(n) FROM sales", "3|6");
    assert_eq!(value(&mut chain.session, TOTAL), "97");
}

/// One session of a till, from its login on. It sells one item, which leaves `total` in stock.
#[track_caller]
fn sell(shop: &Node, token: &str, total: &str) {
    let mut last = Instant::now();
    let mut till = shop.session();
    for sql in [
        "SELECT oid FROM pg_type WHERE typname = 'int4'",
        "SET ROLE clerk",
        "SELECT nextval('sales_id_seq')",
        "BEGIN",
        "INSERT INTO sales (shop, product, n) VALUES ('a', 7, 1), ('a', 8, 0)",
        "UPDATE sales SET n = 2 WHERE shop = 'a' AND n = 1",
        "DELETE FROM sales WHERE shop = 'a' AND product = 8",
        "COMMIT",
        &format!("SET causal_token = '{token}'"),
    ] {
        till.run(sql);
        let took = std::mem::replace(&mut last, Instant::now()).elapsed();
        assert!(took < Duration::from_millis(450), "{sql} took {took:?}");
    }
    assert_eq!(value(&mut till, TOTAL), total);
}

#[apply(simulated_cluster!)]
fn an_edge_reserves_for_its_own_tables_and_learns_of_a_setval(site: Site) {
    let mut chain = Chain::start(site);
    for (name, options) in [
        ("elsewhere", COUNTER.to_owned()),
        ("without_strategy", EVERY_SHOP.to_owned()),
        ("opted_out", format!("{COUNTER}, {EVERY_SHOP}, sequence_reserve = 0")),
        ("sales", format!("{COUNTER}, {EVERY_SHOP}")),
    ] {
        let create = format!("CREATE TABLE {name} (id serial PRIMARY KEY, n int) WITH ({options})");
        chain.session.commit(&create);
    }
    await_copy(chain.shop, "SELECT count(*) FROM sales", "0");
    let mut till = session_at(chain.shop, "eventual");
    till.until(RESERVES, "sales_id_seq|262143");
    assert_eq!(value(&mut till, "INSERT INTO sales (n) VALUES (1) RETURNING id"), "1");
    assert_eq!(value(&mut chain.session, "SELECT nextval('sales_id_seq')"), "262144");

    chain.session.commit("SELECT setval('sales_id_seq', 1000000)");
    till.until("SELECT nextval('sales_id_seq') > 1000000", "t");
    chain.session.commit("ALTER TABLE sales SET (sequence_reserve = 500000)");
    till.until(RESERVES, "sales_id_seq|500000");
}

#[apply(simulated_cluster!)]
fn a_session_at_an_edge_outlives_a_rewrite_of_its_table_and_then_the_link(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit(&format!(
        "CREATE TABLE visits (id int PRIMARY KEY, n int) WITH ({COUNTER}, {EVERY_SHOP})"
    ));
    await_copy(chain.shop, "SELECT count(*) FROM visits", "0");
    let mut till = session_at(chain.shop, "eventual");
    till.commit("UPDATE stock SET n = 0 WHERE id = 7");
    chain.session.until(TOTAL, "99");
    chain.session.commit("ALTER TABLE stock ALTER n TYPE bigint USING n * 2");
    await_copy(chain.shop, TOTAL, "198");

    let _cuts = chain.cut_off(chain.shop);
    till.run("INSERT INTO visits VALUES (1, 1)");
    assert_eq!(till.run(TOTAL)[0], "198");
}

#[apply(simulated_cluster!)]
fn an_edge_that_restarts_alone_has_its_statistics(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("ANALYZE stock");
    chain.session.commit("UPDATE stock SET n = 0 WHERE id = 7");
    await_copy(chain.shop, TOTAL, "99");
    let _cuts = chain.cut_off(chain.shop);
    chain.shop.restart();
    let rows = "SELECT reltuples FROM pg_class WHERE relname = 'stock'";
    session_at(chain.shop, "eventual").until(rows, "100");
}

#[apply(simulated_cluster!)]
fn the_gateway_drains_the_vector_queue_of_an_edge(site: Site) {
    let mut chain = Chain::start(site);
    chain.session.commit("CREATE EXTENSION IF NOT EXISTS vector");
    chain.session.commit("CREATE TABLE items (id int PRIMARY KEY, v vector(2))");
    chain.session.commit("CREATE INDEX ON items USING hnsw (v vector_l2_ops)");
    let mut session = chain.shop.session();
    session.commit(
        "INSERT INTO items SELECT id, ARRAY[id, 0]::vector FROM generate_series(1, 600) id",
    );
    session.run("SET enable_seqscan = off");
    let nearest = "SELECT id FROM items ORDER BY v <-> '[7,0]' LIMIT 1";
    assert_eq!(value(&mut session, nearest), "7");
    until(|| {
        let plan = session.run(&format!("EXPLAIN (ANALYZE) {nearest}")).concat();
        if plan.contains("queued=0") { Ok(()) } else { Err(plan) }
    });
    assert_eq!(value(&mut session, nearest), "7");
}

#[apply(simulated_cluster!)]
fn a_connected_edge_drops_its_reserve_as_soon_as_it_sees_a_restart(site: Site) {
    const SELL: &str = "INSERT INTO sales (n) VALUES (1) RETURNING id";
    const COUNT: &str = "SELECT count(*) FROM sales";
    let mut chain = Chain::start(site);
    chain.session.commit(&format!(
        "CREATE TABLE sales (id serial PRIMARY KEY, n int) WITH ({COUNTER}, {EVERY_SHOP})"
    ));
    await_copy(chain.shop, COUNT, "0");
    let mut till = session_at(chain.shop, "eventual");
    till.until(RESERVES, "sales_id_seq|262143");
    assert_eq!(value(&mut till, SELL), "1");
    chain.session.until(COUNT, "1");

    chain.session.commit("TRUNCATE sales RESTART IDENTITY");
    await_copy(chain.shop, COUNT, "0");
    // The restarted sequence will give out that value too.
    assert_ne!(value(&mut till, SELL), "2");
}
