//! Writes beside a dead majority, and what becomes of them.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::time::{Duration, Instant};
use testkit::check::hand_off::{Outcome, misplaced};
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, Server, overtime};

const FISH: &str = "CREATE TABLE fish (id int PRIMARY KEY, name text, n int CHECK (n < 100)); \
                    ALTER TABLE fish WITH (conflict_resolution = 'merge_columns'); \
                    ALTER TABLE fish ALTER n SET (merge = 'sum')";
const LAMP: &str = "CREATE TABLE lamp (id int PRIMARY KEY, is_on bool) \
                    WITH (conflict_resolution = 'last_write_wins')";

/// First one node lives, and writes provisionally; then the others, and write as ever; then all.
#[test]
fn what_a_minority_wrote_is_merged_with_what_the_majority_wrote() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<_> = nodes.iter().map(NodeProcess::server).collect();
    let rows = "INSERT INTO fish VALUES (1, 'carp', 10), (2, 'pike', 10), (3, 'eel', 10)";
    for sql in [FISH, LAMP, "INSERT INTO lamp VALUES (1, true)", rows] {
        ask(&servers[0], sql).0.unwrap();
    }
    has_three_replicas(&servers[0]);
    let eventually = |sql: &str| format!("SET consistency = 'eventual'\n{sql}");
    let count = eventually("SELECT 1 / (count(*) / 3) FROM fish\nSHOW last_guarantee");
    until("the node has the rows", &servers[2], &count, |got| got.contains("served=eventual"));

    nodes[0].kill9();
    nodes[1].kill9();
    std::thread::sleep(Duration::from_secs(2));
    for sql in [
        "UPDATE fish SET n = n + 1 WHERE id = 1",
        "UPDATE fish SET n = n + 1, name = 'mirror carp' WHERE id = 1",
        "INSERT INTO fish VALUES (4, 'tench', 1)",
        "DELETE FROM fish WHERE id = 3",
        "UPDATE fish SET n = 95 WHERE id = 2",
        "UPDATE lamp SET is_on = false",
    ] {
        let (written, took) = ask(&servers[2], &eventually(sql));
        written.unwrap();
        assert!(took < Duration::from_secs(2), "{sql}: {took:?}");
    }
    let here = eventually("SELECT string_agg(concat(id, name, n), ' ' ORDER BY id) FROM fish");
    assert_eq!(ask(&servers[2], &here).0.unwrap(), "1mirror carp12 2pike95 4tench1");
    let pending = eventually("SELECT count(*) FROM shanghai.provisional_writes");
    assert_eq!(ask(&servers[2], &pending).0.unwrap(), "6");
    assert_eq!(nodes[2].metric("shanghai_provisional_writes_waiting"), 6.0);

    // The plug is pulled on the only node that knows of it.
    nodes[2].kill9();
    nodes[0].start();
    nodes[1].start();
    nodes[0].wait_ready();
    nodes[1].wait_ready();
    until("the majority leads", &servers[0], "SELECT count(*) FROM fish", |count| count == "3");
    for sql in [
        "UPDATE fish SET n = n + 5 WHERE id < 3",
        "INSERT INTO fish VALUES (5, 'roach', 1)",
        // As it was, and later than the other side's change all the same.
        "UPDATE lamp SET is_on = true",
    ] {
        ask(&servers[0], sql).0.unwrap();
    }
    nodes[2].start();
    nodes[2].wait_ready();
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    until("everything is drained", &servers[2], pending, |count| count == "0");
    let merged = "SELECT string_agg(concat(id, name, n), ' ' ORDER BY id) FROM fish";
    for server in &servers {
        // The second one's sum would break its CHECK: it stays as the majority left it.
        let found = ask(server, merged).0.unwrap();
        assert_eq!(found, "1mirror carp17 2pike15 4tench1 5roach1");
        assert_eq!(ask(server, "SELECT is_on FROM lamp").0.unwrap(), "t");
    }
    let conflicts = "SELECT string_agg(outcome, ' ' ORDER BY id) FROM shanghai.conflicts";
    assert_eq!(ask(&servers[1], conflicts).0.unwrap(), "merged merged refused theirs");
    let conflicts = "shanghai_conflicts_total{strategy=\"merge_columns\"}";
    assert_eq!(nodes[2].metric(conflicts), 3.0);
}

/// Beside a dead majority nothing is merged, and a large backlog outlives a crash. The soak also drains it all.
#[test]
fn a_large_backlog_of_provisional_writes_outlives_a_restart() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[2].server();
    for table in ["full", "other"] {
        let options = "(id int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')";
        ask(&server, &format!("CREATE TABLE \"{table}\" {options}")).0.unwrap();
    }
    has_three_replicas(&server);
    let insert = |table: &str, from: u32, to: u32| {
        let rows = format!("SELECT generate_series({from}, {to})");
        let insert = format!("SET consistency = 'eventual'\nINSERT INTO \"{table}\" {rows}");
        ask(&server, &insert).0
    };
    let read = "SET consistency = 'eventual'\nSELECT count(*) FROM \"other\"\nSHOW last_guarantee";
    until("both tables are here", &server, read, |got| got.contains("served=eventual"));
    // A node that starts alone reads no later than the system range's closed timestamp, which must pass the new tables too.
    overtime::blocking_until(|| crate::consistency::replica_lag(&nodes[2]) <= 2.0);
    std::thread::sleep(Duration::from_secs(2));
    nodes[0].kill9();
    nodes[1].kill9();
    std::thread::sleep(Duration::from_secs(2));
    for part in 0..10 {
        insert("full", part * 10_000 + 1, (part + 1) * 10_000).unwrap();
    }
    nodes[2].kill9();
    nodes[2].start();
    let last = "SET consistency = 'eventual'\nSELECT count(*) FROM \"full\" WHERE id > 95000";
    until("the node shows its backlog again", &server, last, |count| count == "5000");
    insert("full", 0, 0).unwrap();
    insert("other", 0, 0).unwrap();
    if !crate::soak() {
        return;
    }

    nodes[0].start();
    nodes[1].start();
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    // Each transaction has a deadline of its own: an unoptimised node takes seconds for one.
    // The metric is polled, because listing 100,000 rows over and over would starve the node.
    let waiting = || nodes[2].metric("shanghai_provisional_writes_waiting");
    let mut left = waiting();
    while left > 0.0 {
        overtime::blocking_until(|| waiting() < left);
        let before = std::mem::replace(&mut left, waiting());
        assert!(left < before, "draining stands still at {left}");
    }
    until("everything is drained", &server, pending, |count| count == "0");
    assert_eq!(ask(&server, "SELECT count(*) FROM \"full\"").0.unwrap(), "100001");
}

/// Provisional transactions change rows that a strong one holds: conflicts while nobody is dead.
#[tokio::test(flavor = "multi_thread")]
async fn people_decide_what_a_table_leaves_open() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<_> = nodes.iter().map(NodeProcess::server).collect();
    for sql in [
        "CREATE TABLE fish (id int PRIMARY KEY, name text, n int) WITH (conflict_resolution = 'manual')",
        "CREATE TABLE pond (id int PRIMARY KEY, n int) WITH (conflict_resolution = 'keep_both')",
        "INSERT INTO fish SELECT id, 'carp', 10 FROM generate_series(1, 4) id",
        "INSERT INTO pond VALUES (1, 10)",
    ] {
        ask(&servers[0], sql).0.unwrap();
    }
    has_three_replicas(&servers[0]);
    let eventually = |sql: &str| format!("SET consistency = 'eventual'\n{sql}");
    let count = eventually("SELECT count(*) FROM pond");
    until("the rows are here", &servers[1], &count, |count| count == "1");

    let mut listener = SimpleClient::connect(&servers[0]).await.unwrap();
    listener.query("LISTEN shanghai_conflicts").await.unwrap();
    let mut strong = SimpleClient::connect(&servers[0]).await.unwrap();
    for sql in ["BEGIN", "UPDATE fish SET n = 20", "UPDATE pond SET n = 20"] {
        let answer = strong.query(sql).await.unwrap();
        assert!(answer[0] == sql || answer[0].starts_with("UPDATE"), "{answer:?}");
    }
    for sql in ["UPDATE fish SET name = 'pike'", "UPDATE pond SET n = 11"] {
        ask(&servers[1], &eventually(sql)).0.unwrap();
    }
    assert_eq!(strong.query("COMMIT").await.unwrap(), ["COMMIT"]);
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    until("everything is drained", &servers[1], pending, |count| count == "0");
    let fish = "SELECT string_agg(concat(id, name, n), ' ' ORDER BY id) FROM fish";
    assert_eq!(ask(&servers[2], fish).0.unwrap(), "1carp20 2carp20 3carp20 4carp20");
    // The strong transaction was committed later than the provisional one.
    assert_eq!(ask(&servers[2], "SELECT n FROM pond").0.unwrap(), "20");
    let open = "SELECT count(*) FROM shanghai.conflicts WHERE is_open";
    assert_eq!(ask(&servers[2], open).0.unwrap(), "5");
    let events =
        "SELECT string_agg(description, '; ') FROM shanghai.events WHERE kind = 'conflict'";
    until("the others hear of it", &servers[2], events, |told| told.contains("rows: 4"));
    let told = "notification shanghai_conflicts: {\"table\": \"public.fish\", \"rows\": 4,";
    let began = Instant::now();
    while !listener.query("").await.unwrap().iter().any(|line| line.starts_with(told)) {
        assert!(began.elapsed() < Duration::from_secs(20), "listeners are not told");
        tokio::time::sleep(Duration::from_millis(50)).await;
    }

    ask(&servers[0], "UPDATE fish SET n = 99 WHERE id >= 3").0.unwrap();
    let resolve = |table: &str, id: u32, choice: &str| {
        let resolve = format!("SELECT shanghai.resolve_conflict(id, '{choice}')");
        let which = format!("table_name = 'public.{table}' AND ours LIKE 'id={id} %'");
        ask(&servers[2], &format!("{resolve} FROM shanghai.conflicts WHERE {which}")).0
    };
    let elsewhere = "SELECT shanghai.resolve_conflict(id, 'ours') FROM shanghai.conflicts WHERE is_open AND database = 'shanghai'";
    let elsewhere = ask(&servers[2].with_database("postgres"), elsewhere).0.unwrap_err();
    assert!(elsewhere.contains("0A000") && elsewhere.contains("\"shanghai\""), "{elsewhere}");
    assert_eq!(resolve("fish", 1, "ours").unwrap(), "id=1 name=pike n=10");
    assert_eq!(resolve("fish", 2, "theirs").unwrap(), "id=2 name=carp n=20");
    assert_eq!(resolve("fish", 3, "merged").unwrap(), "id=3 name=pike n=99");
    let changed = resolve("fish", 4, "ours").unwrap_err();
    assert!(changed.contains("55000") && changed.contains("id=4 name=carp n=99"), "{changed}");
    assert_eq!(resolve("fish", 4, "table").unwrap(), "id=4 name=carp n=99");
    let again = resolve("fish", 4, "ours").unwrap_err();
    assert!(again.contains("55000") && again.contains("is resolved: table"), "{again}");
    assert_eq!(resolve("pond", 1, "ours").unwrap(), "id=1 n=11");
    assert_eq!(ask(&servers[0], fish).0.unwrap(), "1pike10 2carp20 3pike99 4carp99");
    assert_eq!(ask(&servers[0], open).0.unwrap(), "0");
}

/// Others write the same rows meanwhile.
#[tokio::test(flavor = "multi_thread")]
async fn a_provisional_transaction_changes_what_its_session_changed() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<_> = nodes.iter().map(NodeProcess::server).collect();
    for sql in [
        "CREATE TABLE seat (id int PRIMARY KEY, k int, who text) WITH (conflict_resolution = 'last_write_wins')",
        "CREATE INDEX ON seat (k)",
        "CREATE TABLE pond (id int PRIMARY KEY, n int) WITH (conflict_resolution = 'last_write_wins')",
        "INSERT INTO pond VALUES (1, 1)",
        "INSERT INTO seat SELECT id, id, 'nobody' FROM generate_series(1, 5) id",
    ] {
        ask(&servers[0], sql).0.unwrap();
    }
    has_three_replicas(&servers[0]);
    let count = "SET consistency = 'eventual'\nSELECT count(*) FROM seat";
    until("the rows are here", &servers[1], count, |count| count == "5");
    let drained = || {
        let pending = "SELECT count(*) FROM shanghai.provisional_writes";
        until("everything is drained", &servers[1], pending, |count| count == "0");
    };
    let mut session = SimpleClient::connect(&servers[1]).await.unwrap();
    let mut strong = SimpleClient::connect(&servers[0]).await.unwrap();
    async fn say(session: &mut SimpleClient, sql: &str) -> Vec<String> {
        let answer = session.query(sql).await.unwrap();
        assert!(!answer.iter().any(|line| line.starts_with("ERROR")), "{sql}: {answer:?}");
        answer
    }

    // What it made and removed again was nothing; somebody else's row is there by then.
    say(&mut session, "SET consistency = 'eventual'").await;
    say(&mut session, "BEGIN").await;
    say(&mut session, "INSERT INTO seat VALUES (7, 7, 'a mistake')").await;
    say(&mut session, "DELETE FROM seat WHERE id = 7").await;
    ask(&servers[0], "INSERT INTO seat VALUES (7, 7, 'Bob')").0.unwrap();
    say(&mut session, "COMMIT").await;
    drained();
    assert_eq!(ask(&servers[2], "SELECT who FROM seat WHERE id = 7").0.unwrap(), "Bob");

    // While it waits, its row is found by an index that has moved on.
    say(&mut strong, "BEGIN").await;
    say(&mut strong, "UPDATE seat SET who = 'somebody' WHERE id = 1").await;
    say(&mut session, "UPDATE seat SET who = 'Ann' WHERE id = 1").await;
    say(&mut session, "UPDATE seat SET who = 'Ann' WHERE id = 5").await;
    ask(&servers[0], "UPDATE seat SET k = 500 WHERE id = 5").0.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    for condition in ["k = 5", "k + 0 = 5"] {
        let found = say(&mut session, &format!("SELECT who FROM seat WHERE {condition}")).await;
        assert_eq!(found, ["Ann", "SELECT 1"], "{condition}");
    }
    say(&mut strong, "COMMIT").await;
    drained();

    // What has come to refer to its row while it waited behind another one stays, and so does the row.
    say(&mut strong, "BEGIN").await;
    say(&mut strong, "UPDATE pond SET n = 2").await;
    say(&mut session, "UPDATE pond SET n = 3").await;
    say(&mut session, "DELETE FROM seat WHERE id = 3").await;
    for sql in [
        "CREATE TABLE guest (seat int REFERENCES seat ON DELETE CASCADE)",
        "INSERT INTO guest VALUES (3)",
    ] {
        ask(&servers[0], sql).0.unwrap();
    }
    say(&mut strong, "COMMIT").await;
    drained();
    let guests = "SELECT count(*) FROM guest JOIN seat ON seat = id";
    assert_eq!(ask(&servers[2], guests).0.unwrap(), "1");
    let refused = "SELECT outcome FROM shanghai.conflicts WHERE before LIKE 'id=3 %'";
    assert_eq!(ask(&servers[2], refused).0.unwrap(), "refused");
    ask(&servers[0], "DROP TABLE guest").0.unwrap();

    // What it writes through Raft is there when it goes on provisionally.
    let conflicts = "SELECT count(*) FROM shanghai.conflicts WHERE table_name = 'public.pond'";
    let conflicts = || ask(&servers[2], conflicts).0.unwrap().parse::<u64>().unwrap();
    let before = conflicts();
    for level in ["strong", "eventual"].repeat(5) {
        say(&mut session, &format!("SET consistency = '{level}'")).await;
        say(&mut session, "UPDATE pond SET n = n + 1").await;
    }
    drained();
    assert_eq!(conflicts(), before);
    // Others have changed what it has read, and changed it back.
    say(&mut session, "BEGIN").await;
    say(&mut session, "UPDATE pond SET n = 100").await;
    for change in ["n + 1", "n - 1"] {
        let change = format!("SET consistency = 'eventual'\nUPDATE pond SET n = {change}");
        ask(&servers[1], &change).0.unwrap();
        drained();
    }
    say(&mut session, "COMMIT").await;
    drained();
    assert_eq!(conflicts(), before + 1);

    // Another node has emptied the table a moment ago.
    ask(&servers[0], "TRUNCATE seat").0.unwrap();
    tokio::time::sleep(Duration::from_millis(600)).await;
    say(&mut session, "INSERT INTO seat VALUES (8, 8, 'Ann')").await;
    drained();
    assert_eq!(ask(&servers[2], "SELECT who FROM seat").0.unwrap(), "Ann");
}

/// Which writes are provisional, and who sees them.
#[tokio::test(flavor = "multi_thread")]
async fn a_session_sees_its_provisional_writes_at_every_level() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    for sql in [
        "CREATE TABLE fish (id int PRIMARY KEY, n int) WITH (conflict_resolution = 'last_write_wins')",
        "CREATE TABLE log (fish int REFERENCES fish)",
        "CREATE TABLE pond (fish int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')",
        "INSERT INTO fish VALUES (1, 1)",
    ] {
        ask(&server, sql).0.unwrap();
    }
    has_three_replicas(&server);
    let mut client = SimpleClient::connect(&server).await.unwrap();
    let mut expect = async |sql: &str, answer: &[&str], is_provisional: bool| {
        let found = client.query(sql).await.unwrap();
        let (notices, lines): (Vec<String>, Vec<String>) =
            found.into_iter().partition(|line| line.starts_with("NOTICE"));
        assert_eq!(lines, answer, "{sql}");
        assert_eq!(notices.iter().any(|n| n.contains("provisional")), is_provisional, "{sql}");
    };
    expect("SET consistency = 'eventual'", &["SET"], false).await;
    expect("INSERT INTO fish VALUES (2, 2)", &["INSERT 0 1"], true).await;
    // Its foreign key is looked up at the leaders.
    expect("INSERT INTO log VALUES (2)", &["INSERT 0 1"], false).await;
    expect("INSERT INTO fish VALUES (3, 3)", &["INSERT 0 1"], true).await;
    expect("SET consistency = 'strong'", &["SET"], false).await;
    expect("SELECT n FROM fish WHERE id = 3", &["3", "SELECT 1"], false).await;
    expect("SET consistency = 'eventual'", &["SET"], false).await;
    // A provisional transaction locks nothing, and all that it writes can be merged.
    let locked = "SELECT id FROM fish WHERE id = 3 FOR UPDATE";
    expect(&format!("INSERT INTO pond {locked}"), &["INSERT 0 1"], false).await;
    let with = |fish: u32| format!("WITH w AS (INSERT INTO pond VALUES ({fish}))");
    expect(&format!("{} {locked}", with(4)), &["3", "SELECT 1"], false).await;
    expect(&format!("{} INSERT INTO log VALUES (3)", with(5)), &["INSERT 0 1"], false).await;
    expect(&format!("{} SELECT 1", with(6)), &["1", "SELECT 1"], true).await;
    expect("BEGIN ISOLATION LEVEL SERIALIZABLE", &["BEGIN"], false).await;
    expect("INSERT INTO fish VALUES (4, 4)", &["INSERT 0 1"], false).await;
    expect("COMMIT", &["COMMIT"], false).await;
    assert_eq!(ask(&nodes[1].server(), "SELECT count(*) FROM fish").0.unwrap(), "4");
    // So does whoever takes its token, wherever that is.
    for (id, level) in (5..).zip(["causal", "strong", "eventual", "causal"]) {
        let write = format!("SET consistency = 'eventual'\nINSERT INTO fish VALUES ({id}, {id})");
        let token = ask(&server, &format!("{write}\nSHOW causal_token")).0.unwrap();
        let take = format!("SET consistency = '{level}'\nSET causal_token = '{token}'");
        let read =
            format!("{take}\nSET consistency = 'causal'\nSELECT n FROM fish WHERE id = {id}");
        assert_eq!(ask(&nodes[1].server(), &read).0, Ok(id.to_string()), "{level}");
    }
}

/// Tables of which each strategy decides who has a seat.
const SEATS: [&str; 4] = ["last_write_wins", "first_write_wins", "keep_both", "manual"];
/// So often all nodes want the same seats.
const SEAT_INTERVAL: Duration = Duration::from_millis(40);

/// What was acknowledged.
#[derive(Default)]
struct Left {
    events: Vec<u64>,
    seats: Vec<u64>,
}

/// Writes provisional transactions until it is told to stop.
async fn leave_hints(
    server: Server,
    first: u64,
    began: Instant,
    stop: Arc<AtomicBool>,
    committed: Arc<AtomicUsize>,
) -> Left {
    let mut left = Left::default();
    let mut client = None;
    for event in first.. {
        if stop.load(Ordering::Relaxed) {
            break;
        }
        if client.is_none() {
            client = SimpleClient::connect(&server).await.ok();
        }
        let Some(session) = &mut client else {
            tokio::time::sleep(Duration::from_millis(50)).await;
            continue;
        };
        // No node has the highest all the time; and who loses an element does not add it again.
        let scattered = event * 7919 % 1_000_003;
        let sql = format!(
            "ROLLBACK; SET consistency = 'eventual'; BEGIN; INSERT INTO event VALUES ({event}); \
             UPDATE total SET n = n + 1, \
             high = greatest(high, {scattered}), low = least(low, {scattered}), \
             seen = CASE WHEN {event} % 10 = 0 THEN seen || {event} ELSE seen END; COMMIT"
        );
        match session.query(&sql).await {
            Ok(lines) if lines.iter().any(|line| line == "COMMIT") => {
                assert!(lines.iter().any(|line| line == "UPDATE 1"), "{lines:?}");
                left.events.push(event);
                committed.fetch_add(1, Ordering::Relaxed);
            }
            Ok(_) => {}
            Err(_) => {
                client = None;
                continue;
            }
        }
        let seat = began.elapsed().as_millis() / SEAT_INTERVAL.as_millis() + 1;
        tokio::time::sleep_until((began + SEAT_INTERVAL * seat as u32).into()).await;
        let take = |strategy| format!("INSERT INTO {strategy} VALUES ({seat}, {event});");
        let sql = format!("BEGIN; {} COMMIT", SEATS.map(take).concat());
        match session.query(&sql).await {
            Ok(lines) if lines.iter().any(|line| line == "COMMIT") => left.seats.push(event),
            Ok(_) => {}
            Err(_) => client = None,
        }
    }
    left
}

/// Origins, copies and drainers die; one of them for so long that others bring in what it wrote.
#[tokio::test(flavor = "multi_thread")]
async fn every_provisional_transaction_ends_in_one_place() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<Server> = nodes.iter().map(NodeProcess::server).collect();
    for strategy in SEATS {
        let table = format!("CREATE TABLE {strategy} (id int PRIMARY KEY, event int)");
        let sql = format!("{table} WITH (conflict_resolution = '{strategy}')");
        ask(&servers[0], &sql).0.unwrap();
    }
    for sql in [
        "CREATE TABLE event (id int PRIMARY KEY) WITH (conflict_resolution = 'last_write_wins')",
        "CREATE TABLE total (id int PRIMARY KEY, n int, high int, low int, seen int[]) \
         WITH (conflict_resolution = 'merge_columns', \
         merge.n = 'sum', merge.high = 'max', merge.low = 'min', merge.seen = 'union')",
        "INSERT INTO total VALUES (1, 0, 0, 1000000000, '{}')",
    ] {
        ask(&servers[0], sql).0.unwrap();
    }
    has_three_replicas(&servers[0]);

    let count = "SET consistency = 'eventual'\nSELECT count(*) FROM total";
    for server in &servers {
        until("the row is here", server, count, |count| count == "1");
    }

    let (began, stop) = (Instant::now(), Arc::new(AtomicBool::new(false)));
    let committed: [Arc<AtomicUsize>; 3] = Default::default();
    let writers = (1..).zip(&servers).zip(&committed).map(|((node, server), count)| {
        tokio::spawn(leave_hints(
            server.clone(),
            node * 1_000_000,
            began,
            stop.clone(),
            count.clone(),
        ))
    });
    let writers: Vec<_> = writers.collect();
    for round in 0..if crate::soak() { 100 } else { 4 } {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let node = &mut nodes[round % 3];
        node.kill9();
        tokio::time::sleep(Duration::from_millis(300 * (round as u64 % 3))).await;
        node.start();
        node.wait_ready();
    }
    overtime::until(|| committed.iter().all(|count| count.load(Ordering::Relaxed) > 20)).await;
    nodes[2].kill9();
    tokio::time::sleep(Duration::from_secs(1)).await;
    stop.store(true, Ordering::Relaxed);
    let mut acknowledged = Left::default();
    for writer in writers {
        let left = writer.await.unwrap();
        assert!(left.events.len() > 20, "only {} transactions", left.events.len());
        acknowledged.events.extend(left.events);
        acknowledged.seats.extend(left.seats);
    }
    // Each was on two disks at least.
    let last = acknowledged.events.last().unwrap();
    let taken_over = format!("SELECT count(*) FROM event WHERE id = {last}");
    until("others drain for the dead node", &servers[0], &taken_over, |count| count == "1");
    nodes[2].start();
    nodes[2].wait_ready();
    let pending = "SELECT count(*) FROM shanghai.provisional_writes";
    for server in &servers {
        until("nothing waits", server, pending, |count| count == "0");
    }

    let mut reader = SimpleClient::connect(&servers[1]).await.unwrap();
    let mut numbers = async |sql: &str| {
        let mut lines = reader.query(sql).await.unwrap();
        lines.pop();
        lines.iter().map(|line| line.parse().unwrap()).collect::<Vec<u64>>()
    };
    let outcome = Outcome {
        acknowledged: acknowledged.events,
        in_table: numbers("SELECT id FROM event").await,
        on_record: numbers(
            "SELECT substr(ours, 4) FROM shanghai.conflicts WHERE table_name = 'public.event'",
        )
        .await,
        total: numbers("SELECT n FROM total").await[0] as i64,
    };
    assert_eq!(outcome.violations(), [""; 0]);
    for strategy in SEATS {
        let seated = numbers(&format!("SELECT event FROM {strategy}")).await;
        let lost = "CASE outcome WHEN 'ours' THEN theirs ELSE ours END";
        let lost = format!(
            "SELECT substring({lost} FROM 'event=([0-9]+)') FROM shanghai.conflicts \
             WHERE table_name = 'public.{strategy}'"
        );
        let lost = numbers(&lost).await;
        assert!(!lost.is_empty(), "{strategy}: nobody wanted the same seat");
        assert_eq!(misplaced(&acknowledged.seats, &seated, &lost), [""; 0], "{strategy}");
    }
    let merged = "SELECT high = max(event.id::bigint * 7919 % 1000003), low = min(event.id::bigint * 7919 % 1000003), \
                  seen @> array_agg(event.id) FILTER (WHERE event.id % 10 = 0), \
                  cardinality(seen) = count(*) FILTER (WHERE event.id % 10 = 0) \
                  FROM total, event GROUP BY high, low, seen";
    assert_eq!(ask(&servers[0], merged).0.unwrap(), "t|t|t|t");
}

#[test]
fn schema_changes_wait_for_provisional_writes_of_their_own_session() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let servers: Vec<_> = nodes.iter().map(NodeProcess::server).collect();
    let table = "CREATE TABLE pond (id int PRIMARY KEY, n int) \
                 WITH (conflict_resolution = 'merge_columns', merge.n = 'sum')\n\
                 INSERT INTO pond VALUES (1, 10)";
    ask(&servers[0], table).0.unwrap();
    has_three_replicas(&servers[0]);
    let count = "SET consistency = 'eventual'\nSELECT count(*) FROM pond";
    until("the row is here", &servers[1], count, |count| count == "1");
    let rows = "SELECT string_agg(concat(id, ' ', n), ', ' ORDER BY id) FROM";
    let changes = format!(
        "SET consistency = 'eventual'\nINSERT INTO pond VALUES (2, 20)\n\
         UPDATE pond SET n = n + 1 WHERE id = 1\nCREATE TABLE copy AS SELECT * FROM pond\n\
         UPDATE pond SET n = n + 1 WHERE id = 2\n\
         ALTER TABLE pond RESET (conflict_resolution, merge.n)\nALTER TABLE pond ALTER n TYPE bigint\n\
         SET consistency = 'strong'\n{rows} copy"
    );
    assert_eq!(ask(&servers[1], &changes).0.as_deref(), Ok("1 11, 2 20"));
    assert_eq!(ask(&servers[2], &format!("{rows} pond")).0.as_deref(), Ok("1 11, 2 21"));
}
