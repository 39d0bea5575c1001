//! `SET locking = 'optimistic'`: no statement waits, and COMMIT fails where a lock would have mattered.

use simulator::script::{Site, apply};
use simulator::simulated_cluster;

const TABLES: &str = "CREATE TABLE parent (id int PRIMARY KEY, code int UNIQUE, n int);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES parent, during int4range, EXCLUDE USING gist (during WITH &&));
    INSERT INTO parent VALUES (1, 1, 0), (2, 2, 0)";

const UPDATE: &str = "UPDATE parent SET n = n + 1 WHERE id = 1";
const DELETE: &str = "DELETE FROM parent WHERE id = 1";
const ADD_CHILD: &str = "INSERT INTO child VALUES (1, 1, '[1,5)')";

/// Two transactions run their statements, and commit in this order. The last field: whether the second one can.
const RACES: [(&str, &str, bool); 10] = [
    (UPDATE, UPDATE, false),
    (UPDATE, "UPDATE parent SET n = 5 WHERE id = 2", true),
    (UPDATE, "SELECT FROM parent WHERE id = 1 FOR UPDATE", false),
    (UPDATE, ADD_CHILD, true),
    (DELETE, ADD_CHILD, false),
    (ADD_CHILD, DELETE, false),
    (ADD_CHILD, "UPDATE parent SET id = 7 WHERE id = 1", false),
    (ADD_CHILD, "INSERT INTO child VALUES (2, 2, '[4,6)')", false),
    ("INSERT INTO parent VALUES (3, 3)", "INSERT INTO parent VALUES (3, 4)", false),
    (
        "INSERT INTO parent VALUES (3, 3)",
        "INSERT INTO parent VALUES (4, 3) ON CONFLICT DO NOTHING",
        false,
    ),
];

fn begin(isolation: &str) -> String {
    format!("SET locking = optimistic; SET lock_timeout = '5s'; BEGIN ISOLATION LEVEL {isolation}")
}

#[apply(simulated_cluster!)]
fn the_later_of_two_conflicting_commits_fails(site: Site) {
    let [node] = site.start([""]);
    let [mut first, mut second] = [(); 2].map(|()| node.session());
    for isolation in ["REPEATABLE READ", "SERIALIZABLE"] {
        for (one, other, can_commit) in RACES {
            first.run(&format!("DROP TABLE IF EXISTS child, parent; {TABLES}"));
            for (session, statement) in [(&mut first, one), (&mut second, other)] {
                session.run(&begin(isolation));
                session.run(statement);
            }
            first.run("COMMIT");
            let failure = second.ask("COMMIT").err().map(|failure| failure.sqlstate);
            let expected = (!can_commit).then_some("40001");
            assert_eq!(failure.as_deref(), expected, "{isolation}: {one} | {other}");
        }
    }
}

#[apply(simulated_cluster!)]
fn a_commit_heeds_the_locks_of_pessimistic_transactions(site: Site) {
    let [node] = site.start([""]);
    let [mut holder, mut optimist] = [(); 2].map(|()| node.session());
    holder.run(TABLES);
    holder.run("BEGIN; SELECT FROM parent WHERE id = 1 FOR SHARE");
    optimist.run(&begin("REPEATABLE READ"));
    assert_eq!(optimist.run(UPDATE), ["UPDATE 1"]);
    assert_eq!(optimist.ask("COMMIT").unwrap_err().sqlstate, "40001");
    holder.run("COMMIT");

    // What the snapshot shows is still refused at once, and a savepoint undoes a lock that was only noted.
    optimist.run(&format!("{}; SAVEPOINT s; {UPDATE}", begin("REPEATABLE READ")));
    assert_eq!(optimist.ask("INSERT INTO parent VALUES (2, 9)").unwrap_err().sqlstate, "23505");
    holder.run(UPDATE);
    optimist.run("ROLLBACK TO s; UPDATE parent SET n = 9 WHERE id = 2; COMMIT");
    assert_eq!(holder.rows("SELECT n FROM parent ORDER BY id"), ["1", "9"]);
}

#[apply(simulated_cluster!)]
fn a_temporary_sequence_is_read_at_its_newest(site: Site) {
    let [node] = site.start([""]);
    let mut session = node.session();
    session.run(&format!("{TABLES}; CREATE TEMP SEQUENCE s"));
    session.run(&format!("{}; {UPDATE}; SELECT setval('s', 100)", begin("REPEATABLE READ")));
    assert_eq!(session.run("SELECT last_value FROM s")[0], "100");
    session.run("COMMIT");
}

#[apply(simulated_cluster!)]
fn what_needs_real_locks_takes_all_of_them(site: Site) {
    let [node] = site.start([""]);
    let [mut optimist, mut other] = [(); 2].map(|()| node.session());
    other.run(TABLES);
    for statement in [
        "SELECT FROM parent WHERE id = 2 FOR UPDATE SKIP LOCKED",
        "CREATE TABLE more (id int)",
        "INSERT INTO parent SELECT g, g FROM generate_series(10, 40000) g",
    ] {
        optimist.run(&format!("{}; {UPDATE}", begin("REPEATABLE READ")));
        optimist.run(statement);
        let refused = other.ask("SELECT FROM parent WHERE id = 1 FOR UPDATE NOWAIT");
        assert_eq!(refused.unwrap_err().sqlstate, "55P03", "{statement}");
        optimist.run("COMMIT");
    }
    assert_eq!(other.rows("SELECT n FROM parent WHERE id = 1"), ["3"]);
}
