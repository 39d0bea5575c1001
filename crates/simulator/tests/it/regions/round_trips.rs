//! What statements cost, by where the client and the leaders are.

use super::{A, B, C, Regions, assert_round_trips};
use simulator::script::{Site, apply};
use simulator::simulated_cluster;

const SHOP: &str = "CREATE TABLE users (id int PRIMARY KEY, email text UNIQUE, visits int);
    CREATE TABLE orders (id serial PRIMARY KEY, number int UNIQUE, user_id int REFERENCES users);
    CREATE INDEX ON orders (user_id);
    ALTER SEQUENCE orders_id_seq CACHE 100;
    INSERT INTO users SELECT g, 'u' || g, 0 FROM generate_series(1, 2000) g;
    INSERT INTO orders (number, user_id) SELECT -g, g FROM generate_series(1, 2000) g";

const READ: &str = "SELECT visits FROM users WHERE id = $n";
const JOIN: &str =
    "SELECT o.number FROM users u JOIN orders o ON o.user_id = u.id WHERE u.email = 'u$n'";
const UPDATE: &str = "UPDATE users SET visits = visits + 1 WHERE id = $n";
const INSERT: &str = "INSERT INTO orders (number, user_id) VALUES ($n, $n)";
const BLOCK: [&str; 5] = ["BEGIN", READ, UPDATE, INSERT, "COMMIT"];
const SERIALIZABLE: &str =
    "SET default_transaction_isolation = serializable; SET locking = optimistic";

fn shop(site: Site) -> Regions {
    let regions = Regions::start(site, SHOP);
    for statement in ["ALTER TABLE users SPLIT APART", "ALTER TABLE orders SPLIT APART", "ANALYZE"]
    {
        regions.session(A).commit(statement);
    }
    regions
}

#[apply(simulated_cluster!)]
fn statements_wait_for_no_more_round_trips_than_the_manual_says(site: Site) {
    let regions = shop(site);
    regions.lead_tables(A);
    let (home, remote) = (&mut regions.session(A), &mut regions.session(C));
    assert_round_trips(home, &[JOIN], [0, 0]);
    assert_round_trips(home, &BLOCK, [1, 0]);
    assert_round_trips(remote, &[READ], [1, 0]);
    assert_round_trips(remote, &[JOIN], [2, 1]);
    assert_round_trips(remote, &[UPDATE], [2, 0]);
    assert_round_trips(remote, &[INSERT], [3, 0]);
    assert_round_trips(remote, &BLOCK, [6, 1]);
    remote.run(SERIALIZABLE);
    assert_round_trips(remote, &BLOCK, [7, 1]);

    regions.lead_tables(B);
    let (regional, apart) = (&mut regions.session(B), &mut regions.session(C));
    assert_round_trips(regional, &[UPDATE], [2, 1]);
    assert_round_trips(regional, &BLOCK, [3, 2]);
    regional.run("SET consistency = causal");
    assert_round_trips(regional, &BLOCK, [2, 1]);
    assert_round_trips(apart, &[UPDATE], [3, 1]);
    let optimistic = &mut regions.session(C);
    optimistic.run(SERIALIZABLE);
    assert_round_trips(optimistic, &BLOCK, [7, 1]);
    let plan = apart.rows(&format!("EXPLAIN ANALYZE {}", JOIN.replace("$n", "7"))).join("\n");
    assert!(plan.contains("oracle_trips=1") && !plan.contains("round_trips=0"), "{plan}");
}

#[apply(simulated_cluster!)]
fn ordered_values_cost_an_insert_one_round_trip(site: Site) {
    let regions = Regions::start(
        site,
        "CREATE TABLE t (a serial PRIMARY KEY, b serial, n int); CREATE TABLE keyless (a serial, n int)",
    );
    regions.lead_tables(A);
    let (home, remote) = (&mut regions.session(A), &mut regions.session(C));
    let (one, three) = ("INSERT INTO t (n) VALUES ($n)", "INSERT INTO t (n) VALUES (1), (2), ($n)");
    assert_round_trips(home, &[one], [1, 0]);
    assert_round_trips(remote, &["INSERT INTO t VALUES (-$n - 1, 0, 0)"], [2, 0]);
    assert_round_trips(remote, &["INSERT INTO keyless (n) VALUES ($n)"], [3, 1]);
    assert_round_trips(remote, &[one], [3, 1]);
    assert_round_trips(remote, &[three], [4, 1]);
    remote.run("SET consistency = causal");
    assert_round_trips(remote, &[one], [2, 0]);
}

#[apply(simulated_cluster!)]
fn a_statement_that_asks_for_no_timestamp_still_sees_every_commit(site: Site) {
    let regions = shop(site);
    regions.lead_tables(A);
    let (mut writer, mut reader) = (regions.session(A), regions.session(C));
    assert_round_trips(&mut reader, &["BEGIN", READ, "COMMIT"], [1, 0]);
    for round in 1..=20 {
        reader.run("BEGIN");
        writer.commit(&format!("INSERT INTO users VALUES (-{round}, 'new{round}', {round})"));
        let found = reader.run(&format!("SELECT visits FROM users WHERE email = 'new{round}'"));
        assert_eq!(found[0], round.to_string());
        writer.commit(&format!("INSERT INTO users VALUES (-100 - {round}, NULL, 0)"));
        let update = format!("UPDATE users SET visits = 1 WHERE id = -100 - {round}");
        assert_eq!(reader.run(&update), ["UPDATE 1"]);
        reader.run("COMMIT");
        // The follower at the reader's node has not heard of this yet.
        writer.commit("UPDATE users SET visits = visits + 1 WHERE id = 2000");
        let both =
            reader.commit("UPDATE users SET visits = visits + 1 WHERE id = 2000 RETURNING visits");
        assert_eq!(both[0], (2 * round).to_string());
    }
}

#[apply(simulated_cluster!)]
fn a_statement_that_begins_again_skips_no_row_and_keeps_no_lock(site: Site) {
    let regions = shop(site);
    regions.session(A).commit("ALTER TABLE users SPLIT AT VALUES (0)");
    regions.lead_tables(A);
    let (mut other, mut session) = (regions.session(A), regions.session(C));
    other.run("SET lock_timeout = '5s'");
    assert_round_trips(&mut session, &["BEGIN", READ, "COMMIT"], [1, 0]);
    other.commit("DELETE FROM orders; DELETE FROM users WHERE id > 10");
    for id in 1..=5 {
        // Its own rows fill the first chunk, before the second range is read.
        session.run("BEGIN; INSERT INTO users SELECT -g, NULL, 0 FROM generate_series(1, 1000) g");
        other.commit(&format!("INSERT INTO users VALUES (100 + {id}, NULL, 0)"));
        let all = session.run("UPDATE users SET visits = 1 WHERE id < 0 OR id > 100");
        assert_eq!(all, [format!("UPDATE {}", 1000 + id)]);
        other.commit(&format!("DELETE FROM users WHERE id = {id}"));
        assert_eq!(
            session.run(&format!("UPDATE users SET visits = 1 WHERE id = {id}")),
            ["UPDATE 0"]
        );
        other.commit(&format!("INSERT INTO users VALUES ({id}, NULL, 0)"));
        session.run("ROLLBACK");
    }
}
