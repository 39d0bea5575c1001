//! Queries that run on several nodes give the answers of one node, whatever the session has done and whatever happens to a worker.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use std::time::{Duration, Instant};
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, overtime, psql};

const TABLES: &str = "
    CREATE TYPE mood AS ENUM ('sad', 'fine', 'glad');
    CREATE TABLE region (id int PRIMARY KEY, name char(6));
    CREATE TABLE buyer (id int PRIMARY KEY, region int, name text, mood mood);
    CREATE TABLE sale (id int PRIMARY KEY, buyer int, total numeric(8, 2), note text, at timestamptz);
    CREATE TABLE visit (day int, buyer int) PARTITION BY RANGE (day);
    CREATE TABLE visit_1 PARTITION OF visit FOR VALUES FROM (0) TO (50);
    CREATE TABLE visit_2 PARTITION OF visit DEFAULT;
    INSERT INTO region SELECT g, 'r' || g FROM generate_series(1, 6) g;
    INSERT INTO buyer SELECT g, nullif(g % 5, 0), 'b' || g, (enum_range(NULL::mood))[g % 3 + 1] FROM generate_series(1, 400) g;
    INSERT INTO sale SELECT g, nullif(g * 7 % 390, 3), g % 97 / 4.0, 'N' || g, '2020-01-01 00:00+00'::timestamptz + g * interval '7 min'
        FROM generate_series(1, 3000) g;
    INSERT INTO visit SELECT g % 100, g % 400 FROM generate_series(1, 900) g;
    ANALYZE";

const FORCED: &str =
    "SET distribution = on; SET executor = vectorized; SET parallel_setup_cost = 0";
const SUM: &str = "SELECT count(*), sum(total) FROM sale";

/// Each with a line of its plan.
const QUERIES: [(&str, &str); 17] = [
    (
        "SELECT count(*), sum(total), avg(total), min(note), max(at), stddev(buyer) FROM sale",
        "Partial Aggregate",
    ),
    (
        "SELECT count(*), count(DISTINCT buyer), avg(total) FROM sale WHERE id + 0 < 0",
        "Finalize Aggregate",
    ),
    (
        "SELECT buyer % 7, count(DISTINCT total), sum(DISTINCT buyer), avg(id) FILTER (WHERE id > 9), bool_and(total > 0) \
         FROM sale GROUP BY 1",
        "Partial HashAggregate",
    ),
    ("SELECT buyer, string_agg(note, ',' ORDER BY id) FROM sale GROUP BY buyer", "Repartition"),
    (
        "SELECT a.id, b.id, count(*) FROM sale a JOIN sale b ON a.buyer = b.buyer GROUP BY 1, 2",
        "Repartition",
    ),
    (
        "SELECT mood, r.name, count(*) FROM buyer b JOIN region r ON r.id = b.region GROUP BY 1, 2",
        "Broadcast",
    ),
    ("SELECT id, note FROM sale ORDER BY total DESC, id LIMIT 7 OFFSET 2", "Gather"),
    ("SELECT id, total FROM sale WHERE lower(note) LIKE '%n12%'", "Gather"),
    (
        "SELECT b.id, count(s.id) FROM buyer b LEFT JOIN sale s ON s.buyer = b.id GROUP BY 1",
        "Hash Key",
    ),
    (
        "SELECT count(*), count(b.id), count(s.id) FROM buyer b FULL JOIN sale s ON s.buyer = b.id",
        "Repartition",
    ),
    ("SELECT id FROM buyer b WHERE NOT EXISTS (SELECT FROM sale WHERE buyer = b.id)", "Gather"),
    (
        "SELECT count(*) FROM sale a JOIN sale b ON a.total = b.total * 1.0 AND a.note < b.note",
        "Repartition",
    ),
    (
        "SELECT count(*) FROM sale WHERE total > (SELECT avg(total) FROM sale)",
        "Sender: coordinator",
    ),
    (
        "SELECT sum(CASE WHEN id < 0 THEN (SELECT 1 / (id - id) FROM region WHERE id = 1) ELSE 1 END) FROM sale",
        "Gather",
    ),
    (
        "SELECT sum((SELECT region FROM buyer WHERE id = s.buyer)) FROM sale s WHERE total < 1",
        "Gather",
    ),
    (
        "SELECT day / 10, count(*) FROM visit JOIN buyer ON id = buyer WHERE region = 2 GROUP BY 1",
        "Gather",
    ),
    (
        "SELECT count(*) FROM sale a JOIN (SELECT s.id FROM sale s JOIN region r ON r.id = s.buyer + 1000 GROUP BY 1) b ON a.id = b.id",
        "Gather",
    ),
];

fn cluster() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    psql(&nodes[0].server(), TABLES);
    psql(&nodes[0].server(), "ALTER TABLE sale SPLIT AT VALUES (1000)");
    for node in &nodes {
        has_three_replicas(&node.server());
        await_plan(&mut connect(node), SUM, "Nodes: n1, n2, n3");
    }
    nodes
}

fn connect(node: &NodeProcess) -> BlockingClient {
    let mut client = BlockingClient::connect(&node.server(), overtime::LIMIT).unwrap();
    run(&mut client, FORCED);
    client
}

/// Sorted.
fn run(client: &mut BlockingClient, sql: &str) -> Vec<String> {
    let mut lines = client.query(sql).unwrap();
    lines.sort();
    assert!(!lines.iter().any(|line| line.contains("ERROR")), "{sql}: {lines:?}");
    lines
}

fn eventually(mut outcome: impl FnMut() -> Result<(), String>) {
    let deadline = Instant::now() + overtime::LIMIT;
    while let Err(reason) = outcome() {
        assert!(Instant::now() < deadline, "{reason}");
        std::thread::sleep(Duration::from_millis(50));
    }
}

/// A busy machine may leave a node out for a moment.
fn await_plan(client: &mut BlockingClient, sql: &str, wanted: &str) {
    eventually(|| {
        let plan = client.query(&format!("EXPLAIN ANALYZE {sql}")).unwrap().join("\n");
        assert!(!plan.contains("ERROR"), "{sql}: {plan}");
        let is_so =
            plan.contains(wanted) && plan.contains("Nodes: ") && !plan.contains("Failed Runs");
        is_so.then_some(()).ok_or(format!("no {wanted} for {sql}:\n{plan}"))
    });
}

fn expect_local_answer(client: &mut BlockingClient, sql: &str) {
    let distributed = run(client, sql);
    run(client, "SET distribution = off");
    assert!(
        distributed == run(client, sql),
        "{sql}: {:?}",
        &distributed[..distributed.len().min(20)]
    );
    run(client, "SET distribution = on");
}

#[test]
fn distributed_plans_give_the_answers_of_local_ones() {
    let nodes = cluster();
    for (at, (sql, wanted)) in QUERIES.into_iter().enumerate() {
        let mut client = connect(&nodes[at % nodes.len()]);
        run(&mut client, "SET enable_indexscan = off");
        await_plan(&mut client, sql, wanted);
        expect_local_answer(&mut client, sql);
    }
    let mut client = connect(&nodes[0]);
    let plan = client.query(&format!("EXPLAIN {SUM}")).unwrap().join("\n");
    assert!(plan.contains("Gather") && !plan.contains("Nodes: "), "{plan}");
    let filtered = "SELECT id FROM sale WHERE lower(note) LIKE '%n12%'";
    await_plan(&mut client, filtered, "(actual rows=111 loops=1)");
    // A Gather would compute the whole join for its first row.
    let join = "SELECT a.id, b.id FROM sale a JOIN sale b ON a.buyer = b.buyer";
    await_plan(&mut client, join, "Gather");
    let plan = run(&mut client, &format!("EXPLAIN ANALYZE {join} LIMIT 1")).join("\n");
    assert!(!plan.contains("Gather"), "{plan}");
    for id in [500, 1500, 2900] {
        let failed = client.query(&format!("SELECT sum(1 / (id - {id})) FROM sale")).unwrap();
        assert!(failed.concat().contains("22012"), "{failed:?}");
    }
}

#[test]
fn joins_and_groups_on_the_first_key_column_move_only_hashed_rows() {
    const GROUPED: &str =
        "SELECT sale, count(*), string_agg(n::text, ',' ORDER BY n) FROM line GROUP BY sale";
    let nodes = cluster();
    let mut client = connect(&nodes[1]);
    run(&mut client, "CREATE TABLE line (sale int2, n int, amount int, PRIMARY KEY (sale, n))");
    run(
        &mut client,
        "INSERT INTO line SELECT sale, n, n FROM generate_series(-20, 20) sale, generate_series(1, 200) n; \
         INSERT INTO line VALUES (-32768, 1, 1), (32767, 1, 1), (32767, 2, 2); \
         CREATE TABLE wish AS SELECT g::int8 AS sale FROM generate_series(-30, 30) g; \
         INSERT INTO wish VALUES (NULL), (7), (-32768), (32767), (1e12), (-1e12)",
    );
    // Ranges end among the rows of one sale.
    run(&mut client, "ALTER TABLE line SPLIT AT VALUES (-7, 50), (7, 50), (7, 99), (32767, 2)");
    run(&mut client, "ANALYZE line, wish");
    run(&mut client, "SET enable_indexscan = off");
    let joins = [
        "SELECT w.sale, count(*), sum(amount) FROM wish w JOIN line l ON l.sale = w.sale GROUP BY 1",
        "SELECT w.sale, count(amount) FROM wish w LEFT JOIN line l ON l.sale = w.sale GROUP BY 1",
        "SELECT l.sale, count(*) FROM wish w LEFT JOIN line l ON l.sale = w.sale GROUP BY 1",
        "SELECT l.sale, count(*) FROM wish w FULL JOIN line l ON l.sale = w.sale + 9 GROUP BY 1",
        "SELECT sale FROM wish w WHERE NOT EXISTS (SELECT FROM line WHERE sale = w.sale AND amount > w.sale * 20)",
    ];
    await_plan(&mut client, GROUPED, "Nodes: n1, n2, n3");
    let plan = run(&mut client, &format!("EXPLAIN {GROUPED}")).join("\n");
    assert!(!plan.contains("Repartition"), "{plan}");
    expect_local_answer(&mut client, GROUPED);
    for sql in joins {
        await_plan(&mut client, sql, "Range Key");
        expect_local_answer(&mut client, sql);
    }

    // Only the coordinator has the transaction's own rows.
    run(&mut client, "BEGIN; INSERT INTO line SELECT g, 0, 5 FROM generate_series(-20, 20) g");
    for sql in joins.into_iter().chain([GROUPED]) {
        expect_local_answer(&mut client, sql);
    }
}

#[test]
fn workers_read_as_the_session_would() {
    let nodes = cluster();
    let (mut client, mut other) = (connect(&nodes[1]), connect(&nodes[2]));
    let by_day = "SELECT at::date::text, count(*) FROM sale WHERE at < now() GROUP BY 1";
    run(&mut client, "SET TimeZone = 'Asia/Tokyo'; SET DateStyle = German");
    run(&mut client, "PREPARE above (numeric) AS SELECT count(*) FROM sale WHERE total > $1");
    for level in ["causal", "eventual", "strong"] {
        run(&mut client, &format!("SET consistency = {level}"));
        for sql in [by_day, "EXECUTE above (20)"] {
            await_plan(&mut client, sql, "Nodes: n1, n2, n3");
            expect_local_answer(&mut client, sql);
        }
    }

    // The transaction's own writes, over a snapshot that others have left behind.
    run(&mut client, "BEGIN ISOLATION LEVEL REPEATABLE READ");
    run(
        &mut client,
        "DELETE FROM sale WHERE id IN (5, 1500); UPDATE sale SET total = 9000 WHERE id = 2990",
    );
    let own = run(&mut client, SUM);
    run(&mut other, "DELETE FROM sale WHERE id % 100 = 7");
    await_plan(&mut client, SUM, "Nodes: n1, n2, n3");
    assert!(own.concat().contains("2998|") && own == run(&mut client, SUM), "{own:?}");
    expect_local_answer(&mut client, SUM);
    run(&mut client, "ROLLBACK");

    // Tables that only this session knows in this form.
    run(
        &mut client,
        "BEGIN; ALTER TABLE buyer ADD age int DEFAULT 3; CREATE TEMP TABLE few AS SELECT 7 AS id",
    );
    expect_local_answer(
        &mut client,
        "SELECT sum(age) FROM sale JOIN buyer b ON b.id = buyer JOIN few f ON f.id = b.id",
    );
    run(&mut client, "ROLLBACK");

    // What workers have read counts for SERIALIZABLE.
    for id in [100, 500, 900] {
        run(
            &mut client,
            &format!(
                "BEGIN ISOLATION LEVEL SERIALIZABLE; {SUM}; UPDATE region SET name = 'x' WHERE id = 1"
            ),
        );
        run(&mut other, &format!("UPDATE sale SET total = total + 1 WHERE id = {id}"));
        let commit = client.query("COMMIT").unwrap();
        assert!(commit.concat().contains("40001"), "{id}: {commit:?}");
    }

    // So does what they have read before an error.
    run(&mut client, "BEGIN ISOLATION LEVEL SERIALIZABLE; SAVEPOINT s");
    let failed = client.query("SELECT sum(1 / (id - 1500)) FROM sale").unwrap();
    assert!(failed.concat().contains("22012"), "{failed:?}");
    run(&mut client, "ROLLBACK TO s; UPDATE region SET name = 'y' WHERE id = 1");
    run(&mut other, "DELETE FROM sale WHERE id = 1500");
    assert!(client.query("COMMIT").unwrap().concat().contains("40001"));

    run(
        &mut other,
        "CREATE ROLE clerk; GRANT SELECT ON sale TO clerk; ALTER TABLE sale ENABLE ROW LEVEL SECURITY",
    );
    run(
        &mut other,
        "CREATE POLICY own ON sale USING (buyer = current_setting('app.buyer')::int AND current_user = 'clerk')",
    );
    let visible = run(&mut other, &format!("{SUM} WHERE buyer = 14"));
    run(&mut other, "ALTER SYSTEM SET privileges = enforced");
    let mut clerk = connect(&nodes[2]);
    run(&mut clerk, "SET ROLE clerk; SET app.buyer = 14");
    await_plan(&mut clerk, SUM, "Nodes: n1, n2, n3");
    assert_eq!(run(&mut clerk, SUM), visible);
}

#[test]
fn a_query_runs_again_without_a_worker_that_is_lost() {
    const JOIN: &str = "SELECT count(*), sum(a.total) FROM sale a JOIN sale b ON a.buyer = b.buyer";
    let mut nodes = cluster();
    for is_killed in [false, true] {
        eventually(|| {
            let mut client = connect(&nodes[0]);
            run(&mut client, "BEGIN ISOLATION LEVEL REPEATABLE READ");
            await_plan(&mut client, JOIN, "Nodes: n1, n2, n3");
            let expected = run(&mut client, JOIN);
            let repeated =
                |node: &NodeProcess| node.log().matches("runs again without a node").count();
            let before = repeated(&nodes[0]);
            if is_killed {
                nodes[2].kill9()
            } else {
                nodes[2].pause()
            }
            assert_eq!(run(&mut client, JOIN), expected);
            if is_killed {
                nodes[2].start()
            } else {
                nodes[2].resume()
            }
            (repeated(&nodes[0]) > before)
                .then_some(())
                .ok_or("the node was missed before the query".to_owned())
        });
    }
    assert!(nodes[0].metric("shanghai_distributed_runs_total{outcome=\"repeated\"}") >= 2.0);
}

#[test]
fn a_cancelled_query_ends_on_its_workers() {
    let nodes = cluster();
    let endless = "SELECT count(*) FROM sale a JOIN sale b ON a.id + 0 = b.id + 0 \
                   WHERE (SELECT count(*) FROM generate_series(1, 1000000000 + a.id + b.id)) > 0";
    let await_memory = |is_used: bool| {
        for node in &nodes[1..] {
            let bytes = || node.metric("shanghai_query_bytes");
            eventually(|| {
                ((bytes() > 0.0) == is_used).then_some(()).ok_or(format!("{} bytes", bytes()))
            });
        }
    };
    let server = nodes[0].server();
    std::thread::scope(|scope| {
        let query = scope.spawn(|| ask(&server, &format!("{FORCED}\n{endless}")).0);
        await_memory(true);
        let others = "pid <> pg_backend_pid() AND query LIKE '%generate_series%'";
        psql(
            &server,
            &format!("SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE {others}"),
        );
        assert!(query.join().unwrap().unwrap_err().contains("57014"));
    });
    await_memory(false);
}

#[test]
fn a_report_goes_to_the_only_node_that_has_its_rows() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    psql(
        &server,
        "CREATE TABLE far (id int PRIMARY KEY, kind int, note text) WITH (replication_factor = 1)",
    );
    let voters =
        "SELECT bool_and(cardinality(voters) = 1) FROM shanghai.ranges WHERE table_name = 'far'";
    until("one replica", &server, voters, |is_so| is_so == "t");
    psql(&server, "INSERT INTO far SELECT g, g % 20, 'N' || g FROM generate_series(1, 12000) g");
    psql(&server, "ANALYZE far");
    for sql in [
        "SELECT kind, count(*) FROM far GROUP BY kind",
        "SELECT id FROM far ORDER BY note DESC LIMIT 10",
        "SELECT id FROM far WHERE lower(note) LIKE '%n123%'",
    ] {
        // The replica may move, so each node is asked.
        eventually(|| {
            let plans =
                nodes.iter().map(|node| psql(&node.server(), &format!("EXPLAIN ANALYZE {sql}")));
            let plans = Vec::from_iter(plans);
            let is_sent = |plan: &&String| {
                plan.contains("Nodes: ") && plan.contains("Column Cache: rows=12000")
            };
            let sent = plans.iter().filter(is_sent).count();
            (sent == 2 && !plans.concat().contains(" remote=1")).then_some(()).ok_or(plans.concat())
        });
    }
}
