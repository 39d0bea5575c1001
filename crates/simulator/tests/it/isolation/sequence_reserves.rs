//! A node that is cut off takes the values of provisional writes from its reserve, and no value is given twice.

use core_domain::planted::{PlantedBug, plant};
use simulator::script::{Cut, Node, Site, apply, sleep};
use simulator::simulated_cluster;
use std::collections::BTreeSet;
use std::time::{Duration, Instant};
use testkit::session::Session;

const OPTIONS: &str = "WITH (conflict_resolution = 'last_write_wins', sequence_reserve = 200)";
const REMAINING: &str = "SELECT remaining FROM shanghai.sequence_reserves";
const LAST_VALUE: &str = "SELECT last_value FROM t_id_seq";
/// Several rounds of the task that fills the reserves.
const ROUNDS: Duration = Duration::from_secs(5);

/// Three nodes, each with a full reserve for the column `id` of `t`, which also has a column `k`.
fn start(site: Site, columns: &str) -> [&'static Node; 3] {
    let nodes = site.found_three();
    nodes[1].session().commit(&format!("CREATE TABLE t (k int, {columns}) {OPTIONS}"));
    await_reserves(nodes);
    nodes
}

fn await_reserves(nodes: [&Node; 3]) {
    for node in nodes {
        node.session().until(REMAINING, "200");
    }
}

/// Cuts off the first node, once it can serve the table by itself, also after a crash.
fn isolate(site: Site, [shop, second, third]: [&Node; 3]) -> [Cut; 4] {
    sleep(ROUNDS);
    [(shop, second), (second, shop), (shop, third), (third, shop)]
        .map(|(from, to)| site.cut(from, to))
}

fn eventual(node: &Node) -> Session {
    let mut session = node.session();
    session.run("SET consistency = eventual");
    session
}

/// The ids of new rows with `k` from `first` to `last`.
fn insert(session: &mut Session, first: u32, last: u32) -> BTreeSet<i64> {
    let sql = format!("INSERT INTO t (k) SELECT generate_series({first}, {last}) RETURNING id");
    session.rows(&sql).iter().map(|id| id.parse().unwrap()).collect()
}

#[apply(simulated_cluster!)]
fn a_reserve_outlasts_a_cut_and_a_crash(site: Site) {
    let nodes = start(site, "id bigserial PRIMARY KEY");
    let cuts = isolate(site, nodes);
    let mut ids = insert(&mut eventual(nodes[0]), 1, 70);
    nodes[0].restart();
    ids.extend(insert(&mut eventual(nodes[0]), 71, 140));
    let central = insert(&mut nodes[1].session(), 141, 150);
    let first = *central.first().unwrap();
    assert!(first > 600 && central.last() == Some(&(first + 9)), "{central:?}");
    ids.extend(central);
    assert_eq!(ids.len(), 150);

    drop(cuts);
    nodes[1].session().until("SELECT count(*) FROM t", "150");
    assert_eq!(nodes[1].session().rows("SELECT count(*) FROM shanghai.conflicts"), ["0"]);
    await_reserves(nodes);
}

#[apply(simulated_cluster!)]
fn a_reserve_that_is_not_recorded_repeats_values(site: Site) {
    plant(PlantedBug::ReservedValuesReturn);
    let nodes = start(site, "id bigserial, PRIMARY KEY (k)");
    let _cuts = isolate(site, nodes);
    let before = insert(&mut eventual(nodes[0]), 1, 10);
    nodes[0].restart();
    assert_eq!(insert(&mut eventual(nodes[0]), 11, 20), before);
}

#[apply(simulated_cluster!)]
fn a_reserve_is_used_without_waiting_until_it_is_used_up(site: Site) {
    let nodes = start(site, "id int GENERATED ALWAYS AS IDENTITY (INCREMENT -3) PRIMARY KEY");
    let _cuts = isolate(site, nodes);
    let mut session = eventual(nodes[0]);
    let mut ids = insert(&mut session, 1, 1);
    let began = Instant::now();
    ids.extend(insert(&mut session, 2, 200));
    assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
    assert_eq!(ids.len(), 200);
    assert!(ids.iter().all(|id| id % 3 == -1), "{ids:?}");
    assert_eq!(session.rows(REMAINING), ["0"]);
    let message = session.fails("INSERT INTO t (k) VALUES (0)", "58030");
    assert!(message.contains("is used up"), "{message}");
}

#[apply(simulated_cluster!)]
fn setval_skips_reserved_values_and_a_restart_replaces_them(site: Site) {
    let nodes = start(site, "id bigserial PRIMARY KEY");
    let (cuts, mut central) = (isolate(site, nodes), nodes[1].session());
    central.commit("SELECT setval('t_id_seq', 1, false)");
    assert!(insert(&mut central, 1, 10).iter().all(|id| *id > 600));
    assert!(insert(&mut eventual(nodes[0]), 11, 20).iter().all(|id| *id <= 600));
    drop(cuts);
    central.until("SELECT count(*) FROM t", "20");
    await_reserves(nodes);

    central.commit("TRUNCATE t RESTART IDENTITY");
    central.until(LAST_VALUE, "600");
    // As after a load of rows with their ids.
    central.commit("SELECT setval('t_id_seq', 5000)");
    central.until(LAST_VALUE, "5600");
    let cuts = isolate(site, nodes);
    assert!(insert(&mut eventual(nodes[0]), 1, 10).iter().all(|id| (5001..=5600).contains(id)));

    drop(cuts);
    central.until("SELECT count(*) FROM t", "10");
    central.commit("DROP TABLE t");
    nodes[0].session().until("SELECT count(*) FROM shanghai.sequence_reserves", "0");
}

#[apply(simulated_cluster!)]
fn only_sequences_that_provisional_writes_may_use_have_reserves(site: Site) {
    let nodes = site.found_three();
    let mut session = nodes[0].session();
    session.commit("ALTER SYSTEM SET privileges = 'enforced'");
    sleep(ROUNDS);
    session.commit(&format!(
        "CREATE TABLE plain (id serial PRIMARY KEY);
         CREATE TABLE keyless (id serial) {OPTIONS};
         CREATE TABLE unasked (id serial PRIMARY KEY) WITH (conflict_resolution = 'manual');
         CREATE TABLE unreserved (id serial PRIMARY KEY)
           WITH (conflict_resolution = 'manual', sequence_reserve = 0);
         CREATE ROLE clerk;
         CREATE SEQUENCE foreign_seq;
         CREATE TABLE borrower (id int PRIMARY KEY DEFAULT nextval('foreign_seq')) {OPTIONS};
         ALTER TABLE borrower OWNER TO clerk"
    ));
    sleep(ROUNDS);
    let names = "SELECT sequence_name FROM shanghai.sequence_reserves";
    assert_eq!(session.rows(names), [""; 0]);
    session.commit("GRANT USAGE ON SEQUENCE foreign_seq TO clerk");
    session.until(names, "foreign_seq");
    session.fails("ALTER TABLE borrower SET (sequence_reserve = 'many')", "22023");
}

#[apply(simulated_cluster!)]
fn reserves_leave_room_in_columns_that_are_narrower_than_their_sequence(site: Site) {
    let nodes = site.found_three();
    let mut session = nodes[0].session();
    session.commit(
        "CREATE SEQUENCE wide;
         CREATE TABLE t (id smallint PRIMARY KEY DEFAULT nextval('wide'))
           WITH (conflict_resolution = 'manual', sequence_reserve = 1000000)",
    );
    for node in nodes {
        node.session().until("SELECT count(*) FROM shanghai.sequence_reserves", "1");
    }
    let id = "INSERT INTO t DEFAULT VALUES RETURNING id BETWEEN 10000 AND 16384";
    assert_eq!(session.rows(id), ["t"]);
}

#[apply(simulated_cluster!)]
fn a_single_node_keeps_no_reserve(site: Site) {
    let [node] = site.start([""]);
    let mut session = eventual(node);
    session.commit(&format!("CREATE TABLE t (k int, id bigserial PRIMARY KEY) {OPTIONS}"));
    sleep(ROUNDS);
    assert_eq!(insert(&mut session, 1, 3), BTreeSet::from([1, 2, 3]));
}
