//! Queries at a node that leads none of their ranges: calls grow with joins and ranges, not with rows, and its column
//! cache stays current.

use crate::binary;
use crate::consistency::{ask, has_three_replicas};
use testkit::{NodeProcess, Server, overtime, psql};

const TABLES: &str = "
    CREATE TABLE buyer (id int PRIMARY KEY, name text);
    CREATE TABLE sale (id int PRIMARY KEY, buyer int, total int, note text);
    INSERT INTO buyer SELECT g, 'b' || g FROM generate_series(1, 2000) g;
    INSERT INTO sale SELECT g, g % 2000 + 1, g % 97, 'n' || g FROM generate_series(1, 6000) g;
    CREATE INDEX ON sale (buyer);
    ANALYZE";

/// Each needs 50 buyers or more, with the most calls that it may make.
const QUERIES: [(&str, u64); 6] = [
    (
        "SELECT sum(total) FROM buyer b JOIN sale s ON s.buyer = b.id WHERE b.id BETWEEN 451 AND 550",
        8,
    ),
    (
        "SELECT sum((SELECT max(total) FROM sale WHERE buyer = b.id)) FROM buyer b WHERE id <= 50",
        10,
    ),
    (
        "SELECT sum(last.total) FROM buyer b, LATERAL \
         (SELECT total FROM sale WHERE buyer = b.id ORDER BY id DESC LIMIT 1) last WHERE b.id <= 50",
        10,
    ),
    (
        "SELECT count(*) FROM buyer b WHERE id <= 50 AND (id < 3 OR EXISTS (SELECT FROM sale WHERE buyer = b.id AND total > 80))",
        10,
    ),
    (
        "SELECT sum(total) FROM sale WHERE buyer = ANY (ARRAY(SELECT generate_series(1, 2000, 40)))",
        6,
    ),
    // Without the filter at the range, its 6,000 rows would come in pages of 1,000.
    ("SELECT id FROM sale WHERE note = 'n5999'", 3),
];

/// Makes `node` the leader of every range.
fn gather_leaders(server: &Server, node: &str) {
    let elsewhere =
        format!("SELECT range_id FROM shanghai.ranges WHERE leader_node IS DISTINCT FROM {node}");
    let deadline = std::time::Instant::now() + overtime::LIMIT;
    loop {
        let ranges = psql(server, &elsewhere);
        if ranges.trim().is_empty() {
            return;
        }
        assert!(std::time::Instant::now() < deadline, "not led by {node}: {ranges}");
        for range in ranges.lines() {
            // A transfer is refused while the replica is behind.
            drop(ask(server, &format!("ALTER RANGE {range} TRANSFER LEADER TO {node}")));
        }
    }
}

fn remote_calls(server: &Server, sql: &str) -> (u64, String) {
    let plan = psql(server, &format!("EXPLAIN (ANALYZE) {sql}"));
    let counts = plan.lines().filter_map(|line| line.split_once(" remote=")?.1.parse::<u64>().ok());
    (counts.sum(), plan)
}

#[test]
fn calls_to_other_nodes_do_not_grow_with_rows() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (leader, gateway) = (nodes[0].server(), nodes[1].server());
    psql(&leader, TABLES);
    psql(&leader, "ALTER TABLE buyer SPLIT AT VALUES (500)");
    psql(&leader, "ALTER TABLE sale SPLIT AT VALUES (3000)");
    has_three_replicas(&leader);
    let node = ask(&leader, "SELECT node_id FROM shanghai.nodes WHERE is_local").0.unwrap();
    psql(&gateway, "ANALYZE");
    for (sql, calls_max) in QUERIES {
        // The cluster may spread its leaders again at any moment, and then no call is needed.
        let mut attempts = (0..10).map(|_| {
            gather_leaders(&leader, &node);
            remote_calls(&gateway, sql)
        });
        let (calls, plan) = attempts.find(|(calls, _)| *calls > 0).unwrap_or_default();
        assert!((1..=calls_max).contains(&calls), "{calls} calls: {sql}\n{plan}");
        assert_eq!(psql(&gateway, sql), psql(&leader, sql), "{sql}");
    }
}

#[test]
fn a_follower_keeps_its_columns_current_at_every_consistency_level() {
    const SUM: &str = "SELECT sum(total) FROM sale";
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (leader, gateway) = (nodes[0].server(), nodes[1].server());
    psql(&leader, TABLES);
    psql(&leader, "ALTER TABLE sale SPLIT AT VALUES (3000)");
    has_three_replicas(&leader);
    let node = ask(&leader, "SELECT node_id FROM shanghai.nodes WHERE is_local").0.unwrap();
    let mut sum: u64 = ask(&leader, SUM).0.unwrap().parse().unwrap();
    for level in ["strong", "causal", "eventual"] {
        let at_level =
            |sql: &str| format!("SET consistency = {level}; SET column_cache = on; {sql}");
        let await_at_gateway = |sql: &str, wanted: &str| {
            let deadline = std::time::Instant::now() + overtime::LIMIT;
            loop {
                gather_leaders(&leader, &node);
                let answer = psql(&gateway, &at_level(sql));
                if answer.contains(wanted) {
                    return;
                }
                assert!(std::time::Instant::now() < deadline, "{level}: no {wanted} in {answer}");
            }
        };
        await_at_gateway(&format!("EXPLAIN ANALYZE {SUM}"), "Column Cache: rows=6000");
        psql(&leader, "UPDATE sale SET total = total + 1 WHERE id IN (7, 5000)");
        sum += 2;
        match level {
            "strong" => assert_eq!(ask(&gateway, &at_level(SUM)).0.unwrap(), sum.to_string()),
            _ => await_at_gateway(SUM, &sum.to_string()),
        }
    }
}
