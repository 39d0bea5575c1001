//! A session whose advisory lock has lapsed commits nothing, even if it wrote nothing or has unlocked since.

use super::cluster::{A, B, Cluster, Fault};
use simulator::script::{Pending, Site, apply};
use simulator::simulated_cluster;

/// Each waits, under the lock `#`, until the table `gate` has a row.
const HOLDERS: [&str; 4] = [
    "SELECT pg_advisory_xact_lock(#), await_gate()",
    "SELECT pg_advisory_lock(#), await_gate()",
    "DO $$ BEGIN PERFORM pg_advisory_lock(#), await_gate();
       INSERT INTO log VALUES (#); PERFORM pg_advisory_unlock(#); END $$",
    "DO $$ BEGIN PERFORM pg_advisory_lock(#), await_gate();
       INSERT INTO log VALUES (#); PERFORM pg_advisory_unlock_all(); END $$",
];

#[apply(simulated_cluster!)]
fn a_lock_that_lapses_within_a_statement_fails_it(site: Site) {
    let mut cluster = Cluster::start(
        site,
        "CREATE TABLE gate (id int PRIMARY KEY); CREATE TABLE log (id int);
         CREATE FUNCTION await_gate() RETURNS void LANGUAGE plpgsql AS $$ BEGIN
             WHILE NOT EXISTS (TABLE gate) LOOP PERFORM pg_sleep(1); END LOOP;
         END $$",
    );
    let start = |(lock, sql): (usize, &str)| {
        let (mut session, sql) = (cluster.session(A), sql.replace('#', &lock.to_string()));
        Pending::spawn(move || session.ask(&sql))
    };
    let holders: Vec<_> = HOLDERS.into_iter().enumerate().map(start).collect();
    let granted = "SELECT count(*) FROM pg_locks WHERE locktype = 'advisory' AND granted";
    cluster.session(A).until(granted, &HOLDERS.len().to_string());
    cluster.inject(Fault::Pause);
    let mut rival = cluster.session(B);
    for lock in 0..HOLDERS.len() {
        rival.commit(&format!("SELECT pg_advisory_xact_lock({lock})"));
    }
    rival.commit("INSERT INTO gate VALUES (1)");
    cluster.heal();
    for (sql, holder) in HOLDERS.into_iter().zip(holders) {
        let failure = holder.join().expect_err(sql);
        assert!(failure.sqlstate == "57P02" || failure.is_retryable(), "{sql}: {failure:?}");
    }
    assert_eq!(rival.rows("SELECT count(*) FROM log"), ["0"]);
}
