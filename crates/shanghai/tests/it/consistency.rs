//! `SET consistency`, receipts and causal tokens, as a driver sees them.

use crate::{binary, file, node};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, Server, overtime, psql};
use tokio_postgres::NoTls;

#[test]
fn the_setting_has_every_form_of_a_postgresql_setting() {
    let node = node();
    let server = node.server();
    assert_eq!(psql(&server, "SHOW consistency").trim(), "strong");
    for level in ["causal", "eventual", "strong"] {
        let shown = psql(&server, &format!("SET consistency = '{level}'; SHOW consistency"));
        assert_eq!(shown.trim(), level);
    }
    let local = psql(
        &server,
        "BEGIN; SET LOCAL consistency = 'eventual'; SHOW consistency; COMMIT; SHOW consistency",
    );
    assert_eq!(local.split_whitespace().collect::<Vec<_>>(), ["eventual", "strong"]);
    let by_option = server
        .command("psql")
        .env("PGOPTIONS", "-c consistency=causal")
        .args(["-X", "-A", "-t", "-c", "SHOW consistency"])
        .output()
        .unwrap();
    assert_eq!(String::from_utf8_lossy(&by_option.stdout).trim(), "causal");
    let refused = server
        .command("psql")
        .args(["-X", "-c", r"\set VERBOSITY verbose", "-c", "SET consistency = 'sometimes'"])
        .output()
        .unwrap();
    let message = String::from_utf8_lossy(&refused.stderr).into_owned();
    assert!(message.contains("22023"), "{message}");
    assert!(message.contains("strong, causal, eventual"), "{message}");
}

#[test]
fn the_receipt_says_what_was_asked_and_what_was_served() {
    let node = node();
    let receipt = psql(
        &node.server(),
        "CREATE TABLE t (id int primary key); INSERT INTO t VALUES (1);
         SET consistency = 'eventual'; SELECT * FROM t; SHOW last_guarantee",
    );
    let receipt = receipt.lines().last().unwrap();
    assert!(receipt.contains("asked=eventual served=strong"), "{receipt}");
    assert!(!receipt.contains("read_timestamp=0 "), "{receipt}");
    for read in ["SELECT * FROM t WHERE id = 1", "SELECT count(*) FROM t"] {
        let sql = format!("SET strong_reads = 'quorum'; {read}; SHOW last_guarantee");
        let receipt = psql(&node.server(), &sql);
        assert!(receipt.trim().ends_with("strong_reads=quorum"), "{read}: {receipt}");
    }
    // The table was not there before.
    std::thread::sleep(Duration::from_millis(1500));
    for old in [
        "SELECT * FROM t AS OF SYSTEM TIME '-1s'",
        "BEGIN; DECLARE c CURSOR FOR SELECT * FROM t; SELECT pg_sleep(1); FETCH c",
    ] {
        let receipt = psql(&node.server(), &format!("{old}; SHOW last_guarantee"));
        let age = receipt.split("staleness_ms=").nth(1).and_then(|rest| rest.split(' ').next());
        let age: u32 = age.and_then(|age| age.trim().parse().ok()).expect("an age");
        assert!((1000..10_000).contains(&age), "{old}: {receipt}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_causal_token_travels_and_is_checked() {
    let first = node();
    let other = node();
    let server = first.server();
    let token = psql(
        &server,
        "CREATE TABLE t (id int primary key); INSERT INTO t VALUES (1); SHOW causal_token",
    );
    let token = token.trim().to_owned();
    assert!(!token.is_empty());
    let read = psql(&server, &format!("SET causal_token = '{token}'; SELECT count(*) FROM t"));
    assert_eq!(read.trim(), "1");
    // It does not grow with what it speaks of.
    psql(&server, "ALTER TABLE t SPLIT AT VALUES (10), (20), (30), (40), (50), (60), (70), (80)");
    let fill =
        "INSERT INTO t SELECT generate_series(2, 90); SELECT count(*) FROM t; SHOW causal_token";
    let later = psql(&server, fill);
    let later = later.lines().last().unwrap_or_default().trim();
    assert!(later != token && later.len() == token.len(), "{token}, {later}");
    let (client, connection) = tokio_postgres::connect(&server.url(), NoTls).await.unwrap();
    tokio::spawn(connection);
    let mut damaged = token.clone().into_bytes();
    let last = damaged.len() - 1;
    damaged[last] = if damaged[last] == b'A' { b'B' } else { b'A' };
    let damaged = String::from_utf8(damaged).unwrap();
    let stranger = psql(&other.server(), "CREATE TABLE t (id int); SHOW causal_token");
    for (bad, why) in [
        (damaged.as_str(), "damaged"),
        ("nonsense", "damaged"),
        (stranger.trim(), "another cluster"),
    ] {
        let error = client.batch_execute(&format!("SET causal_token = '{bad}'")).await.unwrap_err();
        let error = error.as_db_error().expect("the server's error");
        assert!(error.message().contains(why), "{bad}: {error:?}");
    }
}

/// examples/causal_token.py, as it is.
#[test]
fn the_example_misses_nothing_with_a_token_and_something_without() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    // Debian's own, which has the driver that scripts/setup installs.
    let example = Command::new("/usr/bin/python3")
        .arg(file("examples/causal_token.py"))
        .args([nodes[0].server().url(), nodes[1].server().url()])
        .output()
        .unwrap();
    let shown = String::from_utf8_lossy(&example.stdout);
    let errors = String::from_utf8_lossy(&example.stderr);
    assert!(example.status.success(), "{shown}{errors}");
    let missing = |how: &str| {
        let line = shown.lines().find_map(|line| line.strip_prefix(how)?.strip_prefix(": "));
        let number = line.and_then(|line| line.split(' ').next()?.parse::<u32>().ok());
        number.unwrap_or_else(|| panic!("{how}: {shown}"))
    };
    assert_eq!(missing("with the shop's token"), 0);
    assert!(missing("without a token") > 0, "{shown}");
}

/// The last line that psql prints, or its error with the SQLSTATE, and how long that took. Statements after
/// a line break are sent, and committed, by themselves.
pub fn ask(server: &Server, sql: &str) -> (Result<String, String>, Duration) {
    let started = Instant::now();
    let mut psql = server.psql();
    psql.args(["-X", "-A", "-t", "-q", "-v", "ON_ERROR_STOP=1", "-v", "VERBOSITY=verbose"]);
    sql.lines().for_each(|line| {
        psql.args(["-c", line]);
    });
    let output = psql.output().expect("psql is installed");
    let answer = match output.status.success() {
        true => {
            let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
            Ok(text.lines().last().unwrap_or_default().to_owned())
        }
        false => Err(String::from_utf8_lossy(&output.stderr).into_owned()),
    };
    (answer, started.elapsed())
}

pub fn until(what: &str, server: &Server, sql: &str, is_so: impl Fn(&str) -> bool) {
    let started = Instant::now();
    loop {
        let (answer, _) = ask(server, sql);
        if answer.as_deref().is_ok_and(&is_so) {
            return;
        }
        assert!(started.elapsed() < overtime::LIMIT, "never: {what}; last: {answer:?}");
        overtime::pause(started);
    }
}

/// Waits until `server` says that every range has three voting replicas.
pub fn has_three_replicas(server: &Server) {
    let everywhere = "SELECT bool_and(cardinality(voters) = 3) FROM shanghai.ranges";
    until("three replicas of everything", server, everywhere, |all| all == "t");
}

/// The age of what all replicas of a node can serve together, in seconds.
pub fn replica_lag(node: &NodeProcess) -> f64 {
    node.metric("shanghai_replica_lag_seconds")
}

/// Three nodes; a token goes from one to another; then two of them die.
#[test]
fn each_level_gives_what_it_promises_while_nodes_die() {
    let patience = ["--unavailable-timeout", "3s"];
    let mut nodes = NodeProcess::cluster(binary(), 3, &patience);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    let rows =
        "CREATE TABLE fish (id int PRIMARY KEY, name text); INSERT INTO fish VALUES (1, 'carp')";
    ask(&servers[0], rows).0.unwrap();
    has_three_replicas(&servers[0]);

    // Whoever leads, each node answers by itself.
    for server in &servers {
        let id = ask(server, "SELECT node_id FROM shanghai.nodes WHERE is_local").0.unwrap();
        let read =
            "SET consistency = 'eventual'; SELECT name FROM fish WHERE id = 1; SHOW last_guarantee";
        until("eventual reads are answered here", server, read, |receipt| {
            receipt.contains("asked=eventual served=eventual")
                && receipt.contains(&format!("replicas=n{id} "))
        });
        for explain in ["EXPLAIN", "EXPLAIN ANALYZE"] {
            let plan = format!("SET consistency = 'eventual'; {explain} SELECT * FROM fish");
            let plan = testkit::psql(server, &plan);
            assert!(plan.contains("asked=eventual served=eventual"), "{plan}");
            assert!(plan.contains(&format!("replicas=n{id} ")), "{plan}");
        }
        let planned = ask(server, "EXPLAIN SELECT * FROM fish").0.unwrap();
        assert!(planned.contains("asked=strong served=strong"), "{planned}");
        assert!(planned.contains("replicas=n"), "{planned}");
    }
    // Without the writer's token it takes a moment, as examples/causal_token.py shows.
    // The sessions stay open, because connecting can take longer than that moment.
    let connect = |server| BlockingClient::connect(server, overtime::LIMIT).unwrap();
    let mut sessions: Vec<BlockingClient> = servers.iter().map(connect).collect();
    let is_missed = (0..200).any(|round| {
        let name = format!("pike {round}");
        let update = format!("UPDATE fish SET name = '{name}'");
        assert_eq!(sessions[0].query(&update).unwrap(), ["UPDATE 1"]);
        let read = "SET consistency = 'causal'; SELECT name FROM fish ORDER BY id";
        sessions[1..].iter_mut().any(|session| {
            let answer = session.query(read).unwrap();
            assert_eq!(answer[2], "SELECT 1");
            answer[1] != name
        })
    });
    assert!(is_missed);
    for round in 0..10 {
        let written = format!("UPDATE fish SET name = 'carp {round}'\nSHOW causal_token");
        let token = ask(&servers[round % 3], &written).0.unwrap();
        let read = format!(
            "SET consistency = 'causal'; SET causal_token = '{token}'; SELECT name FROM fish ORDER BY id"
        );
        let seen = ask(&servers[(round + 1) % 3], &read).0.unwrap();
        assert_eq!(seen, format!("carp {round}"));
    }

    let survivor = &servers[2];
    let read = "SET consistency = 'eventual'; SELECT name FROM fish WHERE name > 'a'";
    until("the last row has arrived", survivor, read, |name| name == "carp 9");
    nodes[0].kill9();
    nodes[1].kill9();
    std::thread::sleep(Duration::from_secs(2));
    let (seen, took) = ask(survivor, read);
    assert_eq!(seen.as_deref(), Ok("carp 9"));
    assert!(took < Duration::from_secs(3), "it waited for a leader: {took:?}");
    let block = "BEGIN; SET LOCAL consistency = 'eventual'; SELECT count(*) FROM fish; COMMIT";
    assert_eq!(ask(survivor, block).0.as_deref(), Ok("1"));
    let bounded = format!("SET max_staleness = '1h'; {read}");
    assert_eq!(ask(survivor, &bounded).0.as_deref(), Ok("carp 9"), "until the bound is passed");
    for sql in [
        "SELECT * FROM fish WHERE id = 1",
        "SET consistency = 'eventual'; UPDATE fish SET name = 'x' WHERE id = 1",
        "SET consistency = 'eventual'; SET max_staleness = '1s'; SELECT * FROM fish",
    ] {
        let (refused, took) = ask(survivor, sql);
        let refused = refused.expect_err(sql);
        assert!(refused.contains("58030"), "{sql}: {refused}");
        assert!(took < Duration::from_secs(6), "{sql}: {took:?}");
        if !sql.contains("max_staleness") {
            assert!(refused.contains("\"fish\""), "{sql}: {refused}");
            let missing = refused.split_once("missing replicas: ").expect(&refused).1;
            assert_eq!(missing.matches(" on n").count(), 2, "{sql}: {refused}");
            assert!(
                took >= Duration::from_secs(3),
                "{sql}: an election may take that long: {took:?}"
            );
        }
    }
    let (_, metrics) = nodes[2].http("/metrics").expect("metrics");
    for served in ["eventual", "refused"] {
        for kind in ["read", "write"] {
            let line = format!("kind=\"{kind}\",asked=\"eventual\",served=\"{served}\"");
            // No write was served.
            assert_eq!(
                metrics.contains(&line),
                (kind, served) != ("write", "eventual"),
                "{metrics}"
            );
        }
    }
}

/// It was visited by nobody before.
#[test]
fn a_node_that_is_left_alone_knows_tables_that_were_made_a_moment_before() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (majority, left) = nodes.split_at_mut(2);
    for round in 0..3 {
        let made = format!(
            "CREATE TABLE IF NOT EXISTS pond{round} (id int PRIMARY KEY, n int) \
             WITH (conflict_resolution = 'merge_columns', merge.n = 'sum')\n\
             INSERT INTO pond{round} VALUES (1, 10) ON CONFLICT DO NOTHING"
        );
        until("the table is there", &majority[0].server(), &made, |_| true);
        has_three_replicas(&majority[0].server());
        while replica_lag(&left[0]) > 1.0 {
            std::thread::sleep(Duration::from_millis(50));
        }
        std::thread::sleep(Duration::from_millis(500));
        majority.iter_mut().for_each(NodeProcess::kill9);
        // If it led, it does not any more.
        std::thread::sleep(Duration::from_secs(2));
        let change = format!(
            "SET consistency = 'eventual'\nUPDATE pond{round} SET n = n + 1\nSELECT n FROM pond{round}"
        );
        let (answer, took) = ask(&left[0].server(), &change);
        assert_eq!(answer.as_deref(), Ok("11"), "after {took:?}");
        majority.iter_mut().for_each(|node| {
            node.start();
            node.wait_ready();
        });
    }
}

/// A leader that is left alone does not know what becomes of the commit that it has under way: whoever wants the same
/// row next is refused like everybody else.
#[test]
fn nobody_waits_for_a_leader_that_is_left_alone() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    let rows =
        "CREATE TABLE hot (id int PRIMARY KEY, n int); INSERT INTO hot VALUES (1, 0), (2, 0)";
    ask(&server, rows).0.unwrap();
    has_three_replicas(&server);
    let leads = "SELECT leader_node = (SELECT node_id FROM shanghai.nodes WHERE is_local) \
                 FROM shanghai.ranges WHERE start_key = '/shanghai'";
    let is_leader = |node: &&NodeProcess| ask(&node.server(), leads).0.as_deref() == Ok("t");
    let leader = loop {
        // It may be moving.
        if let Some(leader) = nodes.iter().find(is_leader) {
            break leader;
        }
    };
    let others = || nodes.iter().filter(|node| node.pid() != leader.pid());
    // Who has locked the second row does nothing more.
    let mut holder = BlockingClient::connect(&leader.server(), Duration::from_secs(20)).unwrap();
    holder.query("BEGIN").unwrap();
    assert_eq!(holder.query("UPDATE hot SET n = 1 WHERE id = 2").unwrap(), ["UPDATE 1"]);
    std::thread::scope(|scope| {
        scope.spawn(|| {
            let (answer, took) = ask(&leader.server(), "UPDATE hot SET n = 2 WHERE id = 2");
            let refused = answer.expect_err("there is no majority");
            assert!(refused.contains("58030"), "{refused}");
            assert!(took < Duration::from_secs(8), "{took:?}");
        });
        for _ in 0..4 {
            scope.spawn(|| {
                loop {
                    let (answer, took) =
                        ask(&leader.server(), "UPDATE hot SET n = n + 1 WHERE id = 1");
                    // Whose commit was under way hears after ten seconds that its outcome is unknown.
                    assert!(took < Duration::from_secs(13), "{answer:?} after {took:?}");
                    if let Err(refused) = answer {
                        let codes = ["58030", "40003"];
                        assert!(codes.iter().any(|code| refused.contains(code)), "{refused}");
                        return;
                    }
                }
            });
        }
        std::thread::sleep(Duration::from_secs(1));
        others().for_each(NodeProcess::pause);
        std::thread::sleep(Duration::from_secs(15));
        others().for_each(NodeProcess::resume);
    });
}

/// What a lock has shown a causal session, or a duplicate told it of, is not older for its next statement.
#[tokio::test(flavor = "multi_thread")]
async fn rows_that_were_waited_for_do_not_grow_old_again() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    ask(
        &servers[0],
        "CREATE TABLE fish (id int PRIMARY KEY, n int); INSERT INTO fish VALUES (0, 0)",
    )
    .0
    .unwrap();
    has_three_replicas(&servers[0]);
    let connect = async |server: &Server| {
        let (client, connection) = tokio_postgres::connect(&server.url(), NoTls).await.unwrap();
        tokio::spawn(connection);
        client
    };
    let writer = connect(&servers[0]).await;
    let mut id = 0;
    for (server, n) in servers.iter().zip(1..) {
        let causal = connect(server).await;
        causal.batch_execute("SET consistency = 'causal'").await.unwrap();
        let change = format!("BEGIN; UPDATE fish SET n = {n} WHERE id = 0");
        writer.batch_execute(&change).await.unwrap();
        let waiting = causal.query_one("SELECT n FROM fish WHERE id = 0 FOR UPDATE", &[]);
        let (locked, _) = tokio::join!(waiting, async {
            tokio::time::sleep(Duration::from_secs(1)).await;
            writer.batch_execute("COMMIT").await.unwrap();
        });
        assert_eq!(locked.unwrap().get::<_, i32>(0), n);
        for read in ["SELECT n FROM fish WHERE id = 0", "SELECT max(n) FROM fish"] {
            assert_eq!(causal.query_one(read, &[]).await.unwrap().get::<_, i32>(0), n, "{read}");
        }
        for _ in 0..20 {
            id += 1;
            let insert = format!("INSERT INTO fish VALUES ({id}, 0)");
            writer.batch_execute(&insert).await.unwrap();
            let refused = causal.batch_execute(&insert).await.unwrap_err();
            assert_eq!(refused.code().map(|code| code.code()), Some("23505"));
            let read = format!("SELECT count(*) FROM fish WHERE id = {id}");
            assert_eq!(causal.query_one(&read, &[]).await.unwrap().get::<_, i64>(0), 1, "{read}");
        }
    }
}
