//! The history of plans, pins, and blocked statements, on real nodes.

use crate::backups::Folder;
use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use std::time::Duration;
use testkit::NodeProcess;
use testkit::browser::Browser;
use testkit::simple_client::BlockingClient;

const TIMEOUT: Duration = Duration::from_secs(60);
const ORDERS: &str = "CREATE TABLE orders (id int PRIMARY KEY, customer int, state text, placed int)\n\
    CREATE INDEX by_customer ON orders (customer, state)\n\
    CREATE INDEX by_time ON orders (placed)\n\
    INSERT INTO orders SELECT i, i, 'open', i FROM generate_series(1, 300) i\n\
    ANALYZE orders";
/// Customer 1 and open orders become common, but not together. The optimizer then expects a match among the newest orders.
const SKEW: &str = "INSERT INTO orders SELECT i, 1 + i % 2, (ARRAY['shipped', 'open'])[1 + i % 2], i \
    FROM generate_series(301, 10000) i\n\
    ANALYZE orders";
const NEWEST_OPEN: &str =
    "SELECT id FROM orders WHERE customer = 1 AND state = 'open' ORDER BY placed DESC LIMIT 1";
const PLANS: &str = "shanghai.plans WHERE query LIKE 'SELECT id FROM orders WHERE customer%'";

struct Client(BlockingClient);

impl Client {
    fn of(node: &NodeProcess) -> Self {
        Self(BlockingClient::connect(&node.server(), TIMEOUT).unwrap())
    }

    /// The first line of the answer: a row, a tag, a warning or an error.
    fn first(&mut self, sql: &str) -> String {
        self.0.query(sql).unwrap().remove(0)
    }

    fn run(&mut self, sql: &str) -> String {
        let answer = self.0.query(sql).unwrap();
        assert!(!answer.iter().any(|line| line.starts_with("ERROR")), "{sql}: {answer:?}");
        answer[0].clone()
    }

    fn fails(&mut self, sql: &str, sqlstate: &str) {
        let answer = self.0.query(sql).unwrap();
        let expected = format!("ERROR {sqlstate}");
        assert!(answer.iter().any(|line| line.starts_with(&expected)), "{sql}: {answer:?}");
    }

    fn find_newest_open(&mut self, times: usize) {
        (0..times).for_each(|_| assert_eq!(self.first(NEWEST_OPEN), "1"));
    }

    /// Of the statement that last ran with this beginning.
    fn id_of(&mut self, beginning: &str) -> String {
        self.run(&format!("SELECT queryid FROM pg_stat_statements WHERE query LIKE '{beginning}%'"))
    }

    /// A column of the history of [`NEWEST_OPEN`], for the plan that reads `index`.
    fn plan_by(&mut self, index: &str, column: &str) -> String {
        self.run(&format!("SELECT {column} FROM {PLANS} AND plan LIKE '%{index}%'"))
    }
}

fn expects_plan(node: &NodeProcess, index: &str) {
    let has_index = |plan: &str| plan.contains(index);
    let explain = format!("EXPLAIN (FORMAT JSON) {NEWEST_OPEN}");
    let mut client = Client::of(node);
    let started = std::time::Instant::now();
    while !has_index(&client.run(&explain)) {
        assert!(started.elapsed() < testkit::overtime::LIMIT, "the plan never reads {index}");
        testkit::overtime::pause(started);
    }
}

#[test]
fn the_dashboard_shows_a_regression_and_a_pin_undoes_it_on_all_nodes() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["--set", "health_disk_free_min=0"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    ask(&nodes[0].server(), ORDERS).0.unwrap();
    has_three_replicas(&nodes[0].server());
    let mut clients: Vec<Client> = nodes.iter().map(Client::of).collect();
    nodes.iter().for_each(|node| expects_plan(node, "by_customer"));
    clients.iter_mut().for_each(|client| client.find_newest_open(20));
    ask(&nodes[0].server(), SKEW).0.unwrap();
    nodes.iter().for_each(|node| expects_plan(node, "by_time"));
    clients.iter_mut().for_each(|client| client.find_newest_open(7));
    let old_plan = clients[0].plan_by("by_customer", "plan_id");

    let browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/#/events", nodes[1].http_port));
    browser.wait_for("main", &format!("ms with plan {old_plan}"));
    browser.click("nav a[data-page=statements]");
    browser.wait_for(".regressions", "times slower");
    browser.click(".regressions a.query");
    browser.wait_for(".plan:nth-child(1)", "times slower");
    browser.wait_for(".plan:nth-child(1) pre", "by_time");
    browser.wait_for(".plan:nth-child(2) pre", "by_customer");
    browser.click(".plan:nth-child(2) button.pin");
    browser.wait_for(".toast.good", "The plan is pinned");

    // The sessions were open before, and each plan's count says which one they run now.
    clients.iter_mut().for_each(|client| client.find_newest_open(20));
    let client = &mut clients[2];
    assert_eq!(client.plan_by("by_customer", "calls, is_pinned, is_regression"), "120|t|f");
    assert_eq!(client.plan_by("by_time", "calls, is_pinned, is_regression"), "21|f|f");
    let [slow_ms, pinned_ms] =
        ["by_time", "by_customer"].map(|index| client.plan_by(index, "recent_ms").parse::<f64>());
    assert!(
        slow_ms.clone().unwrap() > 4.0 * pinned_ms.clone().unwrap(),
        "{slow_ms:?} {pinned_ms:?}"
    );
    browser.wait_for(".plan:nth-child(1)", "120 calls");
    browser.wait_for(".rules", "pinned");

    browser.run("window.prompt = () => '<b>too heavy</b>'");
    browser.click("button.block");
    browser.wait_for(".toast.good", "The statement is blocked");
    browser.wait_for(".rules", "<b>too heavy</b>");
    clients.iter_mut().for_each(|client| client.fails(NEWEST_OPEN, "53400"));
    browser.click(".rules tbody tr:nth-child(2) button");
    browser.wait_for(".toast.good", "The block is removed");
    clients.iter_mut().for_each(|client| client.find_newest_open(1));
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn history_and_pins_survive_a_restart_and_a_pin_that_does_not_fit_is_skipped() {
    let mut node = NodeProcess::single(binary());
    ask(&node.server(), ORDERS).0.unwrap();
    Client::of(&node).find_newest_open(10);
    ask(&node.server(), SKEW).0.unwrap();
    let restart = |node: &mut NodeProcess| {
        assert!(node.terminate(TIMEOUT).success());
        node.start();
        node.wait_ready();
        Client::of(node)
    };
    let mut client = restart(&mut node);
    expects_plan(&node, "by_time");
    client.find_newest_open(3);
    assert_eq!(client.plan_by("by_customer", "calls"), "10");
    assert_eq!(client.run(&format!("SELECT count(*) FROM {PLANS} AND plan LIKE '%open%'")), "0");
    client.plan_by("by_customer", "shanghai.pin_plan(queryid, plan_id)");

    let mut client = restart(&mut node);
    client.find_newest_open(2);
    assert_eq!(client.plan_by("by_customer", "calls"), "12");
    let rule = "SELECT kind, problem FROM shanghai.statement_rules";
    assert_eq!(client.run(rule), "pin|NULL");

    client.run("DROP INDEX by_customer");
    client.find_newest_open(2);
    assert_eq!(client.plan_by("by_time", "calls"), "5");
    assert!(client.run(rule).contains("by_customer"));
    let events =
        "SELECT count(*) FROM shanghai.events WHERE description LIKE 'the pin of % is skipped%'";
    assert_eq!(client.run(events), "1");

    client.run("CREATE INDEX by_customer ON orders (customer, state)");
    client.find_newest_open(1);
    assert_eq!(client.run(rule), "pin|NULL");
    let id = client.id_of("SELECT id FROM orders");
    assert_eq!(client.run(&format!("SELECT shanghai.unpin_plan('{id}')")), "t");
    assert_eq!(client.run(&format!("SELECT shanghai.unpin_plan('{id}')")), "f");
    expects_plan(&node, "by_time");

    client.run(&format!("SELECT shanghai.pin_hints('{id}', '/*+ SeqScan(orders) */')"));
    client.find_newest_open(1);
    assert_eq!(client.plan_by("Seq Scan", "calls"), "1");
    client.fails(&format!("SELECT shanghai.pin_hints('{id}', 'SeqScan(')"), "22023");
    client.fails(&format!("SELECT shanghai.pin_plan('{id}', 7)"), "42704");
}

#[test]
fn a_blocked_statement_fails_on_every_path_and_in_a_restored_cluster() {
    let node = NodeProcess::single(binary());
    let (mut operator, mut client) = (Client::of(&node), Client::of(&node));
    operator.run("CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0)");
    let statements =
        ["SELECT n FROM t WHERE id = 1", "UPDATE t SET n = n + 1 WHERE id = 1", "SELECT 1 AS one"];
    for sql in statements {
        // Later executions take the plan of a template, and the short paths.
        (0..4).for_each(|_| drop(client.run(sql)));
        client.run(&format!("BEGIN; {sql}"));
        let id = operator.id_of(&sql[..12].replace('1', "$1"));
        let running = format!("SELECT count(*) FROM pg_stat_activity WHERE query_id = '{id}'");
        assert_eq!(operator.run(&running), "1", "{sql}");
        operator.run(&format!("SELECT shanghai.block_statement('{id}', 'incident')"));
        client.fails(sql, "53400");
        client.run("ROLLBACK");
        client.fails(&sql.to_lowercase().replace('1', " 2 /* other */ "), "53400");
        client.fails(&format!("PREPARE p AS {sql}; EXECUTE p"), "53400");
        client.fails("EXPLAIN ANALYZE EXECUTE p", "53400");
        client.fails(&format!("EXPLAIN ANALYZE {sql}"), "53400");
        if sql.starts_with("SELECT") {
            client.fails("CREATE TABLE copied AS EXECUTE p", "53400");
        }
        client.run(&format!("EXPLAIN EXECUTE p; EXPLAIN {sql}"));
        client.run("DEALLOCATE ALL");
    }
    client.fails(&format!("DO $$ BEGIN {}; END $$", statements[1]), "53400");
    assert_eq!(client.run("SELECT sum(n) FROM t"), "4");
    let id = operator.id_of("ROLLBACK");
    operator.fails(&format!("SELECT shanghai.block_statement('{id}')"), "0A000");
    assert!(operator.first("SELECT shanghai.block_statement(7)").starts_with("WARNING"));
    operator.fails("SELECT shanghai.block_statement(7, repeat('x', 1001))", "54000");
    operator.run("CREATE DATABASE other");
    let other = testkit::Server { database: "other".to_owned(), ..node.server() };
    assert_eq!(ask(&other, statements[2]).0.unwrap(), "1");

    let (folder, restored) = (Folder::new(), NodeProcess::single(binary()));
    folder.back_up(&node.server());
    folder.run(&restored.server(), "RESTORE CLUSTER FROM $url");
    let rules = "SELECT count(*) FROM shanghai.statement_rules";
    until("the rules are restored", &restored.server(), rules, |count| count == "4");
    Client::of(&restored).fails(statements[0], "53400");

    operator.run("SELECT shanghai.unblock_statement(queryid) FROM shanghai.statement_rules");
    assert_eq!(client.run(statements[0]), "4");
}

#[test]
fn an_ordinary_role_sees_only_its_own_plans_and_makes_no_rule() {
    let node = NodeProcess::single(binary());
    ask(&node.server(), ORDERS).0.unwrap();
    let setup = "ALTER SYSTEM SET privileges = 'enforced'\nCREATE ROLE ann LOGIN\nGRANT SELECT ON orders TO ann";
    ask(&node.server(), setup).0.unwrap();
    let mut operator = Client::of(&node);
    operator.find_newest_open(1);
    operator.plan_by("by_customer", "shanghai.pin_plan(queryid, plan_id)");
    let server = testkit::Server { user: "ann".to_owned(), ..node.server() };
    let mut ann = Client(BlockingClient::connect(&server, TIMEOUT).unwrap());
    assert_eq!(ann.run(&format!("SELECT count(*) FROM {PLANS}")), "0");
    ann.find_newest_open(1);
    assert_eq!(ann.plan_by("by_customer", "role_name, is_pinned"), "ann|t");
    assert_eq!(ann.run("SELECT count(*) FROM shanghai.statement_rules"), "0");
    let events = "SELECT description FROM shanghai.events WHERE kind = 'plan'";
    assert_eq!(ann.run(events), "<insufficient privilege>");
    for call in [
        "pin_plan(1, 1)",
        "pin_hints(1, 'SeqScan(t)')",
        "unpin_plan(1)",
        "block_statement(1)",
        "unblock_statement(1)",
    ] {
        ann.fails(&format!("SELECT shanghai.{call}"), "42501");
    }
}
