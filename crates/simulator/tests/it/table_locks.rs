//! Table locks between the sessions of three nodes, also while nodes stop, die and join.

use simulator::script::{Node, Pending, Site, apply};
use simulator::simulated_cluster;
use testkit::session::Session;

const MODES: [&str; 8] = [
    "ACCESS SHARE",
    "ROW SHARE",
    "ROW EXCLUSIVE",
    "SHARE UPDATE EXCLUSIVE",
    "SHARE",
    "SHARE ROW EXCLUSIVE",
    "EXCLUSIVE",
    "ACCESS EXCLUSIVE",
];
/// PostgreSQL's manual, table 13.2.
const CONFLICTS: [&str; 8] = [
    ".......X", "......XX", "....XXXX", "...XXXXX", "..XX.XXX", "..XXXXXX", ".XXXXXXX", "XXXXXXXX",
];
const LOST: &str = "ERROR 40001: could not serialize access because a table lock was lost";

/// Three nodes that know each other, with the tables `t`, `u`, `child` and `heap`.
fn cluster(site: Site) -> [&'static Node; 3] {
    let nodes = site.found_three();
    nodes[0].session().run(
        "CREATE TABLE t (id int PRIMARY KEY, n int); CREATE TABLE u (id int PRIMARY KEY, n int);
         CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t); CREATE TABLE heap (n int);
         INSERT INTO t VALUES (1, 0); INSERT INTO u VALUES (1, 0)",
    );
    for node in nodes {
        node.session().until("SELECT n FROM t", "0");
    }
    nodes
}

/// The first node leads every range, so that the loss of another costs no row lock.
fn cluster_led_by_first(site: Site) -> [&'static Node; 3] {
    let nodes = cluster(site);
    crate::lead(nodes[0], "true");
    nodes
}

/// The last tag of the answer, or its error.
fn say(session: &mut Session, sql: &str) -> String {
    match session.ask(sql) {
        Ok(mut lines) => lines.pop().unwrap_or_default(),
        Err(failure) => format!("ERROR {failure:?}"),
    }
}

fn start(mut session: Session, sql: &'static str) -> Pending<(Session, String)> {
    Pending::spawn(move || {
        let answer = say(&mut session, sql);
        (session, answer)
    })
}

/// Returns when `pg_locks` shows so many requests that are not granted.
#[track_caller]
fn await_waiters(session: &mut Session, count: usize) {
    session.until("SELECT count(*) FROM pg_locks WHERE NOT granted", &count.to_string());
}

#[apply(simulated_cluster!)]
fn every_pair_of_modes_conflicts_between_nodes_as_in_postgresql(site: Site) {
    let nodes = cluster(site);
    let mut table = Vec::new();
    for (at, held) in MODES.into_iter().enumerate() {
        let mut holder = nodes[at % 3].session();
        let mut other = nodes[(at + 1) % 3].session();
        holder.run(&format!("BEGIN; LOCK t IN {held} MODE NOWAIT"));
        let mut row = String::new();
        for wanted in MODES {
            let answer = say(&mut other, &format!("BEGIN; LOCK t IN {wanted} MODE NOWAIT"));
            row.push(match answer.as_str() {
                "LOCK TABLE" => '.',
                "ERROR 55P03: could not obtain lock on relation \"t\"" => 'X',
                _ => panic!("{wanted} beside {held}: {answer}"),
            });
            other.run("ROLLBACK");
        }
        assert_eq!(say(&mut holder, "COMMIT"), "COMMIT");
        table.push(row);
    }
    assert_eq!(table, CONFLICTS);
}

#[apply(simulated_cluster!)]
fn a_schema_change_waits_for_other_nodes_and_fails_no_transaction(site: Site) {
    let nodes = cluster(site);
    let (mut writer, mut late) = (nodes[1].session(), nodes[2].session());
    let (mut observer, mut idle) = (nodes[2].session(), nodes[1].session());
    writer.run("BEGIN; UPDATE t SET n = 1; INSERT INTO heap VALUES (1)");
    // These two begin before the change, and come to its tables during and after it.
    late.run("BEGIN; UPDATE u SET n = 1");
    idle.run("BEGIN ISOLATION LEVEL REPEATABLE READ; INSERT INTO u VALUES (2, 0)");
    let changes = "CREATE INDEX by_n ON t (n); ALTER TABLE heap ADD COLUMN m int DEFAULT 7";
    let changing = start(nodes[0].session(), changes);
    await_waiters(&mut observer, 1);
    let locks = "SELECT granted, cardinality(pg_blocking_pids(pid)) FROM pg_locks
                 WHERE relation = 't'::regclass ORDER BY granted";
    assert_eq!(observer.rows(locks), ["f|1", "t|0"]);
    let inserting = start(late, "INSERT INTO t VALUES (2, 2)");
    await_waiters(&mut observer, 2);
    assert_eq!(say(&mut writer, "COMMIT"), "COMMIT");
    assert_eq!(changing.join().1, "ALTER TABLE");
    let (mut late, inserted) = inserting.join();
    assert_eq!(inserted, "INSERT 0 1");
    late.run("INSERT INTO heap VALUES (2); COMMIT");
    idle.run("INSERT INTO t VALUES (3, 3); COMMIT");
    let by_index = "SELECT count(*) FROM t WHERE n >= 0";
    assert!(observer.rows(&format!("EXPLAIN {by_index}")).concat().contains("by_n"));
    assert_eq!(observer.rows(by_index), ["3"]);
    assert_eq!(observer.rows("SELECT n, m FROM heap ORDER BY n"), ["1|7", "2|7"]);
}

#[apply(simulated_cluster!)]
fn timeouts_and_cancel_end_waits_for_the_tables_of_other_nodes(site: Site) {
    let nodes = cluster(site);
    let (mut holder, mut observer) = (nodes[0].session(), nodes[2].session());
    holder.run("BEGIN; ALTER TABLE t ADD COLUMN m int; SAVEPOINT s; LOCK heap");
    for sql in [
        "SELECT n FROM t WHERE id = 1",
        "UPDATE t SET n = 1",
        "INSERT INTO child VALUES (1, 1)",
        "INSERT INTO heap VALUES (1)",
        "SELECT 1; LOCK t IN SHARE MODE",
    ] {
        let mut waiter = nodes[1].session();
        waiter.run("SET lock_timeout = 100");
        waiter.fails(sql, "55P03");
        waiter.run("SET lock_timeout = 0; SET statement_timeout = 300");
        waiter.fails(sql, "57014");
        let waiting = start(nodes[1].session(), sql);
        await_waiters(&mut observer, 1);
        observer.run("SELECT pg_cancel_backend(pid) FROM pg_locks WHERE NOT granted");
        assert!(waiting.join().1.starts_with("ERROR 57014"), "{sql}");
    }
    holder.run("ROLLBACK TO s");
    observer.run("SET lock_timeout = 100; INSERT INTO heap VALUES (1)");
    holder.run("ROLLBACK; BEGIN; SELECT * FROM t");
    // A schema change that gives up leaves no place in the queues of other nodes.
    observer.run("SET lock_timeout = 1000");
    observer.fails("TRUNCATE t CASCADE", "55P03");
    nodes[1].session().run("BEGIN; LOCK t IN ROW EXCLUSIVE MODE NOWAIT");
}

#[apply(simulated_cluster!)]
fn a_deadlock_across_nodes_fails_one_transaction(site: Site) {
    let nodes = cluster(site);
    let mut observer = nodes[2].session();
    // What each holds, and what each then asks for.
    for [first_has, second_has, first_wants, second_wants] in [
        ["SELECT * FROM t", "SELECT * FROM u", "LOCK u", "LOCK t"],
        ["LOCK t", "LOCK u", "SELECT * FROM u", "SELECT * FROM t"],
        ["SELECT * FROM t", "SELECT * FROM t", "LOCK t", "LOCK t"],
        ["UPDATE u SET n = 1", "SELECT * FROM t", "TRUNCATE t CASCADE", "UPDATE u SET n = 2"],
    ] {
        let (mut first, mut second) = (nodes[0].session(), nodes[1].session());
        first.run(&format!("BEGIN; {first_has}"));
        second.run(&format!("BEGIN; {second_has}"));
        let waiting = start(first, first_wants);
        await_waiters(&mut observer, 1);
        second.fails(second_wants, "40P01");
        let (mut first, answer) = waiting.join();
        assert!(!answer.starts_with("ERROR"), "{first_wants}: {answer}");
        first.run("ROLLBACK");
    }
}

#[apply(simulated_cluster!)]
fn the_locks_of_a_killed_node_go_away(site: Site) {
    let nodes = cluster_led_by_first(site);
    let (mut holder, mut reader) = (nodes[2].session(), nodes[2].session());
    holder.run("BEGIN; LOCK t");
    reader.run("BEGIN; SELECT * FROM u");
    let writing = start(nodes[1].session(), "UPDATE t SET n = 1");
    let changing = start(nodes[0].session(), "ALTER TABLE u ADD COLUMN m int");
    let mut survivor = nodes[1].session();
    await_waiters(&mut survivor, 2);
    nodes[2].kill();
    assert_eq!(writing.join().1, "UPDATE 1");
    assert_eq!(changing.join().1, "ALTER TABLE");
    survivor.run("BEGIN; LOCK t; UPDATE t SET n = 2");
    assert_eq!(say(&mut survivor, "COMMIT"), "COMMIT");
}

/// The paused node misses the locks, and its transactions go on when it resumes.
#[apply(simulated_cluster!)]
fn transactions_that_a_lock_has_missed_wait_for_it_or_cannot_commit(site: Site) {
    let nodes = cluster_led_by_first(site);
    let mut holder = nodes[0].session();
    holder.run("CREATE TABLE log (n int)");
    let mut missed = Vec::new();
    for (statements, outcome) in [
        ("INSERT INTO heap VALUES (1)", LOST),
        ("LOCK heap IN ROW EXCLUSIVE MODE", LOST),
        ("SELECT * FROM u FOR KEY SHARE", LOST),
        ("SELECT * FROM u; INSERT INTO log VALUES (1)", LOST),
        ("SELECT * FROM heap; INSERT INTO log VALUES (2)", "COMMIT"),
        (
            "SAVEPOINT s; INSERT INTO heap VALUES (2); ROLLBACK TO s; INSERT INTO log VALUES (3)",
            "COMMIT",
        ),
        ("SELECT * FROM u", "COMMIT"),
    ] {
        let mut client = nodes[2].session();
        client.run(&format!("BEGIN; {statements}"));
        missed.push((client, statements, outcome));
    }
    let mut reader = nodes[2].session();
    reader.run("BEGIN; SELECT * FROM u");
    nodes[2].pause();
    holder.run("BEGIN; LOCK u; UPDATE u SET n = 1 WHERE false; COMMIT");
    holder.run("BEGIN; LOCK heap IN SHARE MODE");
    nodes[2].resume();
    nodes[2].session().until("SELECT n FROM t", "0");
    let mut late = nodes[2].session();
    late.fails("SET lock_timeout = 300; INSERT INTO heap VALUES (3)", "55P03");
    reader.run("SELECT * FROM u");
    missed.push((reader, "two queries", LOST));
    for (mut client, statements, outcome) in missed {
        assert_eq!(say(&mut client, "COMMIT"), outcome, "{statements}");
    }
    assert_eq!(holder.rows("SELECT count(*) FROM heap"), ["0"]);
    assert_eq!(say(&mut holder, "COMMIT"), "COMMIT");
    assert_eq!(holder.rows("SELECT n FROM log ORDER BY n"), ["2", "3"]);
}

#[apply(simulated_cluster!)]
fn a_node_that_restarts_or_joins_heeds_a_lock_and_does_not_fail_its_holder(site: Site) {
    let nodes = cluster_led_by_first(site);
    let mut holder = nodes[0].session();
    holder.run("BEGIN; LOCK t; UPDATE t SET n = 1");
    nodes[2].terminate();
    nodes[2].start();
    for node in [nodes[2], site.start([""])[0]] {
        let mut client = node.session();
        client.run("SET lock_timeout = 100");
        client.fails("INSERT INTO t VALUES (2, 2)", "55P03");
        assert_eq!(client.rows("SELECT n FROM u"), ["0"]);
    }
    assert_eq!(say(&mut holder, "COMMIT"), "COMMIT");
    assert_eq!(nodes[2].session().rows("SELECT n FROM t"), ["1"]);
}

/// Runs `statement` on a node that is paused while another one runs `change`, and returns its answer. The statement must stop at
/// advisory lock 1, and is not retried.
fn answer_after_missed_change(
    site: Site,
    setup: &str,
    statement: &'static str,
    change: &str,
) -> String {
    let nodes = cluster_led_by_first(site);
    let (mut changer, mut missed) = (nodes[0].session(), nodes[2].session());
    changer.run(setup);
    changer.run("SELECT pg_advisory_lock(1)");
    missed.run("BEGIN; SELECT * FROM u");
    let running = start(missed, statement);
    await_waiters(&mut changer, 1);
    nodes[2].pause();
    changer.run(change);
    nodes[2].resume();
    nodes[2].session().until("SELECT n FROM u", "0");
    changer.run("SELECT pg_advisory_unlock(1)");
    running.join().1
}

#[apply(simulated_cluster!)]
fn a_trigger_gets_no_row_of_columns_that_have_changed(site: Site) {
    let answer = answer_after_missed_change(site,
        "CREATE TABLE w (a int, b int); INSERT INTO w VALUES (1, 1);
         CREATE FUNCTION keep() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN NEW.a := 2; RETURN NEW; END';
         CREATE TRIGGER keeps BEFORE INSERT ON w FOR EACH ROW EXECUTE FUNCTION keep()",
        "INSERT INTO w VALUES ((pg_advisory_xact_lock(1) IS NULL)::int, 2)",
        "ALTER TABLE w DROP b",
    );
    assert_eq!(answer, LOST);
}

#[apply(simulated_cluster!)]
fn a_trigger_returns_no_row_of_columns_that_have_changed(site: Site) {
    let answer = answer_after_missed_change(
        site,
        "CREATE TABLE w (a int, b int);
         CREATE FUNCTION swap() RETURNS trigger LANGUAGE plpgsql
         AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN ROW(2)::w; END';
         CREATE TRIGGER swaps BEFORE INSERT ON w FOR EACH ROW EXECUTE FUNCTION swap()",
        "INSERT INTO w VALUES (1, 2)",
        "ALTER TABLE w DROP b",
    );
    assert_eq!(answer, LOST);
}

#[apply(simulated_cluster!)]
fn an_index_build_does_not_take_another_index_for_duplicates(site: Site) {
    let answer = answer_after_missed_change(
        site,
        "CREATE TABLE w (a int); INSERT INTO w VALUES (1);
         CREATE FUNCTION gate(int) RETURNS bool IMMUTABLE LANGUAGE plpgsql
         AS 'BEGIN PERFORM pg_advisory_xact_lock(1); RETURN true; END'",
        "CREATE INDEX late ON w (a) WHERE gate(a)",
        "CREATE INDEX early ON w (a)",
    );
    assert_eq!(answer, LOST);
}
