//! The dashboard of a three-node cluster, in headless Chromium.

use crate::binary;
use crate::consistency::{ask, has_three_replicas, until};
use crate::health::until_status;
use std::time::{Duration, Instant};
use testkit::NodeProcess;
use testkit::browser::Browser;

const MARKUP: &str = "<img src=x onerror=window.injected=1>";

/// A table named [`MARKUP`], with an open conflict: one node changed its row alone, then the other two did.
fn cluster_with_a_conflict() -> Vec<NodeProcess> {
    let mut nodes = NodeProcess::cluster(binary(), 3, &["--set", "health_disk_free_min=0"]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (majority, minority) = (nodes[0].server(), nodes[2].server());
    let create = format!(
        "CREATE TABLE \"{MARKUP}\" (id int PRIMARY KEY, note text) WITH (conflict_resolution = 'manual')\n\
         INSERT INTO \"{MARKUP}\" VALUES (1, 'first')"
    );
    ask(&majority, &create).0.unwrap();
    has_three_replicas(&majority);
    let read = format!(
        "SET consistency = 'eventual'\nSELECT 1 / count(*) FROM \"{MARKUP}\"\nSHOW last_guarantee"
    );
    until("the node has the row", &minority, &read, |got| got.contains("served=eventual"));
    nodes[..2].iter_mut().for_each(NodeProcess::kill9);
    std::thread::sleep(Duration::from_secs(2));
    let update = |note: &str| format!("UPDATE \"{MARKUP}\" SET note = '{note}'");
    ask(&minority, &format!("SET consistency = 'eventual'\n{}", update(MARKUP))).0.unwrap();
    let pending = nodes[2].request("GET /api/v1/conflicts", &[], "").json();
    assert!(pending["pending"][0]["table"].as_str().unwrap().ends_with(MARKUP), "{pending}");
    nodes[2].kill9();
    nodes[..2].iter_mut().for_each(NodeProcess::start);
    until("the majority writes", &majority, &update("committed"), |_| true);
    nodes[2].start();
    until_status(&nodes[0], 1, "1 conflict is open");
    nodes
}

#[test]
fn an_operator_sees_and_steers_a_cluster() {
    let mut nodes = cluster_with_a_conflict();
    let server = nodes[0].server();
    let browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/", nodes[0].http_port));
    let visit = |page: &str| browser.click(&format!("nav a[data-page={page}]"));
    browser.wait_for(".verdict", "1 conflict is open");
    browser.wait_for(".figures", "3 of 3");
    browser.wait_for(".u-legend", "eventual");

    visit("conflicts");
    browser.wait_for(".conflict h2", MARKUP);
    browser.wait_for(".conflict .changed", &format!("{MARKUP}\ncommitted"));
    browser.click("button[data-choice=ours]");
    browser.wait_for("main", "No conflict is open");
    assert_eq!(
        ask(&server, &format!("SELECT note FROM \"{MARKUP}\" WHERE id = 1")).0.unwrap(),
        MARKUP
    );

    visit("ranges");
    browser.wait_for("main", "system");
    browser.type_into("input[type=search]", "<IMG");
    browser.wait_for(".footer", "of 1 ranges");
    browser.wait_for("td", MARKUP);
    let replicas = "return ['leader', 'follower'].map((role) => document.querySelectorAll(`td .${role}`).length)";
    assert_eq!(browser.run(replicas).to_string(), "[1,2]");

    visit("statements");
    browser.type_into("input[type=search]", "SELECT note");
    browser.wait_for(".footer", "1 of");
    browser.wait_for("a.query", MARKUP);
    browser.click("a.query");
    browser.wait_for(".waterfall", "timestamp oracle");
    browser.wait_for("pre", "Index Cond");

    visit("sessions");
    std::thread::scope(|threads| {
        let (holding, waiting) = (nodes[1].server(), nodes[2].server());
        let lock = format!("SELECT 1 FROM \"{MARKUP}\" FOR UPDATE");
        let hold = format!("BEGIN\n{lock}\nSELECT pg_sleep(100)");
        let holder = threads.spawn(move || ask(&holding, &hold).0);
        browser.wait_for("main", "pg_sleep");
        let waiter = threads.spawn(move || ask(&waiting, &lock).0);
        browser.wait_for("main", "blocks 1");
        browser.wait_for("main", "waits for a row");
        visit("locks");
        browser.wait_for(".figures", "Waiting for locks\n1");
        browser.wait_for("small.line", &format!("shanghai.public.{MARKUP}"));
        browser.wait_for("tbody tr:first-child .query", "pg_sleep");
        browser.click("tbody tr:first-child .actions button");
        assert!(holder.join().unwrap().unwrap_err().contains("57014"));
        assert_eq!(waiter.join().unwrap().unwrap(), "1");
    });
    assert_eq!(browser.errors(), [""; 0]);

    visit("settings");
    let field = "[data-name=gc_retention] input";
    browser.type_into(field, "soon\n");
    browser.wait_for(".toast.bad", "invalid value");
    browser.type_into(field, "3h\n");
    browser.wait_for("[data-name=gc_retention] .source", "cluster");
    until("the setting spreads", &nodes[1].server(), "SHOW gc_retention", |value| value == "3h");
    ask(&server, &format!("ALTER SYSTEM SET application_name = '{MARKUP}'")).0.unwrap();
    visit("events");
    browser.wait_for("main", "the dashboard set gc_retention to '3h'");
    browser.wait_for("main", MARKUP);

    visit("overview");
    browser.wait_for(".verdict", "The cluster is healthy");
    nodes[2].kill9();
    nodes[2].start_with(&[], &["--auth", "scram-sha-256"]);
    nodes[2].wait_ready();
    browser.wait_for(".verdict", "privileges are open");
    browser.wait_for(".verdict", "The cluster is healthy");
    let victim = nodes[2].metric("shanghai_node_id");
    nodes[2].kill9();
    let killed = Instant::now();
    browser.wait_for(".causes", &format!("Node {victim} at"));
    browser.wait_for("#notices", &format!("cannot hear node {victim}"));
    assert!(killed.elapsed() < Duration::from_secs(5), "{:?}", killed.elapsed());
    nodes[1].kill9();
    browser.wait_for(".verdict", "The cluster is unavailable");
    visit("ranges");
    browser.wait_for("td", "no quorum");

    assert!(browser.run("return window.injected").is_null());
    let errors = browser.errors();
    assert!(errors.iter().all(|error| error.contains("status of 400")), "{errors:?}");
}

#[test]
fn an_edge_node_is_listed_and_its_conflict_names_its_site() {
    let mut centre = NodeProcess::single(binary());
    let (server, locality) = (centre.server(), format!("kind=shop,shop={MARKUP}"));
    let create = "CREATE TABLE price (id int PRIMARY KEY, note text) \
                  WITH (conflict_resolution = 'manual', nonvoter_localities = 'kind=shop')\n\
                  INSERT INTO price VALUES (1, 'first')";
    ask(&server, create).0.unwrap();
    let flags = ["--edge", "--locality", &locality, "--set", "health_disk_free_min=0"];
    let mut shop = NodeProcess::new(binary(), vec![centre.rpc_port], &flags);
    shop.start();
    shop.wait_ready();
    let id = shop.metric("shanghai_node_id");
    let read = "SET consistency = 'eventual'\nSELECT 1 / count(*) FROM price\nSHOW last_guarantee";
    let own_copy = format!(" replicas=n{id} ");
    until("the shop has the row", &shop.server(), read, |got| got.contains(&own_copy));

    centre.kill9();
    until_status(&shop, 0, "this edge node is cut off");
    assert_eq!(shop.http("/ready").unwrap().0, 200);
    let write = "SET consistency = 'eventual'\nUPDATE price SET note = 'shop'";
    ask(&shop.server(), write).0.unwrap();
    assert!(shop.terminate(Duration::from_secs(60)).success());
    centre.start();
    until("the centre writes", &server, "UPDATE price SET note = 'centre'", |_| true);
    shop.start();

    let browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/#/sites", centre.http_port));
    browser.wait_for("tbody", &locality);
    browser.wait_for("tbody .badge", "connected");
    browser.type_into("input[type=search]", "nothing");
    browser.wait_for("main", "No edge node matches");
    browser.click("nav a[data-page=conflicts]");
    browser.wait_for(".conflict", &format!("on node {id} ({locality})"));
    browser.click("button[data-choice=ours]");
    browser.wait_for("main", "No conflict is open");
    assert_eq!(ask(&server, "SELECT note FROM price").0.unwrap(), "shop");
    assert!(browser.run("return window.injected").is_null());
    assert_eq!(browser.errors(), [""; 0]);
}

#[test]
fn nodes_tables_and_the_network_are_shown_and_the_history_survives_a_restart() {
    let mut nodes = NodeProcess::cluster(binary(), 3, &[]);
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let (server, browser) = (nodes[0].server(), Browser::start());
    crate::backups::fill(&server, "orders", 3000);
    let indexes = format!(
        "CREATE INDEX \"{MARKUP}\" ON orders (text)\nCREATE INDEX by_sign ON orders ((-id))"
    );
    ask(&server, &indexes).0.unwrap();
    ask(&nodes[1].server(), "SELECT text FROM orders WHERE -id = -7").0.unwrap();
    browser.open(&format!("http://127.0.0.1:{}/#/tables", nodes[0].http_port));
    browser.wait_for("tr.index", &format!("{MARKUP} unused"));
    browser.wait_for(".figures", "Unused indexes\n1");
    let get = |node: &NodeProcess, path: &str| {
        node.request(&format!("GET /api/v1/{path}"), &[], "").json()
    };
    // The rows are still in memtables.
    for (path, list) in [("tables", "tables"), ("ranges?table=orders", "ranges")] {
        let answer = get(&nodes[0], path);
        assert!(answer[list][0]["size_bytes"].as_u64().unwrap() > 50_000, "{answer}");
    }
    browser.type_into("input[type=search]", "nothing");
    browser.wait_for("main", "No table matches");

    let twins = format!(
        "CREATE INDEX twin ON orders (text)\nDROP INDEX by_sign\nANALYZE orders\nALTER TABLE orders RENAME id TO \"{MARKUP}\"\n\
         SELECT text FROM orders WHERE abs(\"{MARKUP}\") = 7"
    );
    ask(&nodes[1].server(), &twins).0.unwrap();
    until(
        "the node knows the new name",
        &server,
        &format!("SELECT \"{MARKUP}\" FROM orders LIMIT 1"),
        |_| true,
    );
    browser.click("nav a[data-page=advice]");
    browser.wait_for(
        "tbody",
        &format!("CREATE INDEX ON public.orders USING btree (abs(\"{MARKUP}\"))"),
    );
    browser.wait_for("tbody", "DROP INDEX public.twin;");
    browser.click("tbody a");
    browser.wait_for(".footer", "1 of");
    browser.wait_for("a.query", "WHERE abs(");

    let limited = format!("CREATE ROLE \"{MARKUP}\"\nALTER ROLE \"{MARKUP}\" SET cpu_weight = 25");
    ask(&server, &format!("{limited}\nALTER DATABASE shanghai SET disk_limit = '1kB'")).0.unwrap();
    browser.click("nav a[data-page=resources]");
    for shown in [MARKUP, "weight 25", "shanghai disk limit reached"] {
        browser.wait_for("main", shown);
    }

    browser.click("nav a[data-page=node]");
    browser.click("a[href='#/node/2']");
    browser.wait_for("h1", "Node 2");
    browser.wait_for(".figures", "iB\nresident");
    browser.click("option[value='43200']");
    browser.wait_for(".u-legend", "iB");
    let before = get(&nodes[0], "history?node=2")["series"].take();
    for (name, column) in
        before.as_object().unwrap().iter().filter(|(name, _)| !name.contains("_ms"))
    {
        assert!(column[0].is_number(), "{name} has no metric");
    }

    browser.click("nav a[data-page=network]");
    browser.wait_for("a[href='#/network/3/1']", "shortest");
    browser.click("a[href='#/network/3/1']");
    browser.wait_for("h2", "From node 3 to node 1");
    browser.wait_for(".u-legend", "s");
    assert!(nodes[2].terminate(Duration::from_secs(60)).success());
    browser.wait_for(".trip", "no answer");
    assert!(browser.run("return window.injected").is_null());
    assert_eq!(browser.errors(), [""; 0]);

    nodes[1].kill9();
    assert!(nodes[0].terminate(Duration::from_secs(60)).success());
    nodes[0].start();
    until_status(&nodes[0], 2, "as node");
    let after = get(&nodes[0], "history?node=2&minutes=43200")["series"].take();
    assert_eq!(
        (&after["at"][0], &after["resident_bytes"][0]),
        (&before["at"][0], &before["resident_bytes"][0])
    );
}
