//! Rows near their users: the recipe of docs/guides/regions.md, and read-mostly tables.

use super::{A, B, C, Regions, assert_round_trips};
use simulator::script::{Site, apply};
use simulator::simulated_cluster;

/// The SQL block under "A table partitioned by region".
fn recipe() -> String {
    let page = include_str!("../../../../../docs/guides/regions.md");
    let (_, section) = page.split_once("## A table partitioned by region").unwrap();
    section.split("```").nth(1).unwrap().trim_start_matches("sql").to_owned()
}

#[apply(simulated_cluster!)]
fn a_region_writes_its_own_partition_without_asking_another_leader(site: Site) {
    let regions = Regions::start(site, &recipe());
    let (mut home, mut regional) = (regions.session(A), regions.session(B));
    for (table, node) in [("orders_b_old", 2), ("orders_b_new", 2), ("orders_c", 3)] {
        let led = format!("SELECT bool_and(leader_node = {node}) FROM shanghai.ranges");
        home.until(&format!("{led} WHERE table_name = '{table}'"), "t");
    }
    home.commit("INSERT INTO products SELECT generate_series(0, 2000), 'a product'");
    let order = "INSERT INTO orders (region, id, product) VALUES ('b', $n, $n)";
    assert_round_trips(&mut regional, &[order], [2, 1]);

    // A parent that the follower lacks is looked for at the leader, and one that is gone is missed at once.
    for id in 5000..5010 {
        let order =
            |id| format!("INSERT INTO orders (region, id, product) VALUES ('b', {id}, {id})");
        home.commit(&format!("INSERT INTO products VALUES ({id}, 'new')"));
        regional.commit(&order(id));
        let delete = |id| format!("DELETE FROM products WHERE id = {id}");
        assert_eq!(home.retry(&delete(id)).unwrap_err().sqlstate, "23503");
        home.commit(&delete(id - 3010));
        assert_eq!(regional.retry(&order(id - 3010)).unwrap_err().sqlstate, "23503");
    }

    // An open transaction that relies on a parent keeps it.
    regional.run("BEGIN; INSERT INTO orders (region, id, product) VALUES ('b', 0, 0)");
    let mut other = regions.session(C);
    other.run("SET lock_timeout = '300ms'");
    assert_eq!(other.ask("DELETE FROM products WHERE id = 0").unwrap_err().sqlstate, "55P03");
    other.commit("UPDATE products SET name = 'renamed' WHERE id = 0");
    regional.run("COMMIT");

    home.commit("ALTER SYSTEM SET leader_localities = 'region=c'");
    let oracle = "SELECT leader_node FROM shanghai.ranges WHERE range_id = 1";
    home.until(oracle, "3");
}

#[apply(simulated_cluster!)]
fn options_that_cannot_hold_are_refused(site: Site) {
    let mut session = site.start([""])[0].session();
    for (sql, sqlstate) in [
        ("CREATE TABLE t (a int) WITH (read_mostly = sometimes)", "22023"),
        ("CREATE TEMP TABLE t (a int) WITH (read_mostly = on)", "0A000"),
        ("CREATE TABLE t (a int) PARTITION BY HASH (a) WITH (read_mostly = on)", "0A000"),
        (
            "CREATE TABLE t (a int) PARTITION BY LIST (a); CREATE TABLE p (a int) WITH (read_mostly = on);
             ALTER TABLE t ATTACH PARTITION p DEFAULT",
            "0A000",
        ),
        ("ALTER SYSTEM SET leader_localities = 'eu'", "22023"),
        ("SET leader_localities = 'region=eu'", "55P02"),
        ("SET locking = 'sometimes'", "22023"),
    ] {
        session.fails(sql, sqlstate);
    }
}
