//! Nodes with wrong clocks, and what a time that a user names means.

use super::{BACKUPS, back_up};
use crate::value;
use core_domain::time::machine_micros;
use core_domain::{CLOCK_OFFSET_MAX, Timestamp};
use simulator::script::{Node, Site, apply, sleep, until};
use simulator::simulated_cluster;

const HOUR: i64 = 3600;

/// The number that `sql` answers, and by how many seconds `micros` of it lies outside the true time of the query.
fn measure(node: &Node, sql: &str, micros: fn(i64) -> i64) -> (i64, f64) {
    let mut session = node.session();
    until(|| {
        let before = machine_micros();
        let value: i64 = session.ask(sql).map_err(|it| it.message)?[0].parse().unwrap();
        let error = micros(value) - micros(value).clamp(before, machine_micros());
        Ok::<_, String>((value, error as f64 / 1e6))
    })
}

/// A transaction's id is a timestamp of the oracle.
fn allocate_timestamp(node: &Node) -> (i64, f64) {
    measure(node, "SELECT txid_current()", |id| Timestamp(id.cast_unsigned()).micros())
}

fn shown_error(node: &Node, function: &str) -> f64 {
    let sql = format!("SELECT (extract(epoch FROM {function}) * 1000000)::int8");
    measure(node, &sql, |time| time).1
}

/// A crash of the leader may leave the timestamps a little ahead; a wrong clock would move them by an hour.
#[track_caller]
fn assert_true_time(nodes: &[&Node]) {
    for node in nodes {
        let shown = ["now()", "clock_timestamp()"].map(|function| shown_error(node, function));
        let errors = [allocate_timestamp(node).1, shown[0], shown[1]];
        assert!(errors.iter().all(|error| error.abs() < 10.0), "off by {errors:?} s");
    }
}

fn lead_system_range(node: &Node) {
    allocate_timestamp(node);
    crate::lead(node, "range_id = 1");
}

/// Inserts the row `id`, notes the time on `noter`, and inserts the next row once the manual's bound has passed.
fn note_between(writer: &Node, noter: &Node, id: u32) -> String {
    let insert = |id| writer.session().commit(&format!("INSERT INTO t VALUES ({id})"));
    insert(id);
    let noted = value(&mut noter.session(), "SELECT now()");
    sleep(CLOCK_OFFSET_MAX);
    insert(id + 1);
    noted
}

/// As of `time`, the newest row is `id`: in the table, and in a restored copy.
#[track_caller]
fn assert_means(node: &Node, time: &str, id: u32) {
    let (mut session, as_of) = (node.session(), format!("AS OF SYSTEM TIME '{time}'"));
    session.run(&format!("RESTORE TABLE t FROM {BACKUPS} {as_of} AS restored"));
    for source in [&format!("t {as_of}"), "restored"] {
        assert_eq!(session.rows(&format!("SELECT max(id) FROM {source}")), [id.to_string()]);
    }
    session.commit("DROP TABLE restored");
}

#[track_caller]
fn await_offset(node: &Node, asked: &Node, seconds: i64) {
    until(|| match node.metric("shanghai_clock_offset_seconds") {
        offset if (offset - seconds as f64).abs() < 2.0 => Ok(()),
        offset => Err(format!("the offset is {offset} s")),
    });
    asked.await_health(|health| {
        health.causes.iter().any(|cause| cause.kind == "clock_offset") == (seconds != 0)
    });
}

#[apply(simulated_cluster!)]
fn one_wrong_clock_of_three_moves_neither_timestamps_nor_named_times(site: Site) {
    let nodes @ [wrong, second, third] = [""; 3].map(|locality| site.prepare(locality));
    wrong.set_clock_offset(HOUR);
    nodes.iter().for_each(|node| node.start());
    site.await_replicas();
    second.session().commit("CREATE TABLE t (id int PRIMARY KEY)");
    back_up(&mut second.session());
    lead_system_range(wrong);
    assert_true_time(&nodes);
    await_offset(wrong, second, HOUR);
    let on_wrong_node = note_between(second, wrong, 10);
    let on_good_node = note_between(wrong, third, 20);

    // Its clock jumps while it leads.
    lead_system_range(wrong);
    wrong.set_clock_offset(-HOUR);
    await_offset(wrong, second, -HOUR);
    assert_true_time(&nodes);
    let while_behind = note_between(third, wrong, 30);

    // With one node down, the other two remember which of their clocks was right.
    third.kill();
    lead_system_range(wrong);
    wrong.set_clock_offset(HOUR);
    wrong.restart();
    lead_system_range(wrong);
    await_offset(wrong, second, HOUR);
    assert_true_time(&nodes[..2]);

    // When both restart, the stored timestamps tell.
    for seconds in [HOUR, -HOUR] {
        nodes[..2].iter().for_each(|node| node.kill());
        wrong.set_clock_offset(seconds);
        nodes[..2].iter().for_each(|node| node.start());
        lead_system_range(wrong);
        assert_true_time(&nodes[..2]);
    }
    let with_two = note_between(wrong, second, 40);

    back_up(&mut second.session());
    for (time, id) in [(on_wrong_node, 10), (on_good_node, 20), (while_behind, 30), (with_two, 40)]
    {
        assert_means(second, &time, id);
    }
    wrong.set_clock_offset(0);
    await_offset(wrong, second, 0);
}

#[apply(simulated_cluster!)]
fn a_change_of_the_oracles_leader_does_not_shift_timestamps(site: Site) {
    let nodes = site.found_three();
    let mut allocated = Vec::new();
    for node in nodes.iter().cycle().take(7) {
        lead_system_range(node);
        allocated.push(allocate_timestamp(node));
    }
    let is_shift = |pair: &[(i64, f64)]| pair[1].1.abs() > pair[0].1.abs() + 0.1;
    assert!(!allocated.windows(2).any(is_shift), "{allocated:?}");
    nodes[0].kill();
    allocated.push(allocate_timestamp(nodes[1]));
    assert!(allocated.is_sorted_by(|a, b| a.0 < b.0), "{allocated:?}");
}
