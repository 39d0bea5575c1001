//! A standby cluster follows a primary, and takes its place.

use super::*;

const BANK: &str = "create table accounts (id int primary key, balance int not null);
    insert into accounts select n, 100 from generate_series(1, 50) n;
    create table orders (id bigserial primary key, note text); create index on orders (note);
    create table log (line text); insert into log values ('first')";
const TOTAL: &str = "select sum(balance) from accounts";
const TRANSFER: &str =
    "update accounts set balance = balance + case id when 1 then -1 else 1 end where id in (1, 50)";

fn follow_sql(primary: &str, more: &str) -> String {
    format!("select shanghai.standby_follow('{primary}'{more})")
}

fn state_of(server: &Server) -> String {
    let sql = "select * from shanghai.standby_status(); select job_id, kind, status, error from shanghai.jobs";
    format!("{:?}", ask(server, sql))
}

#[track_caller]
fn run(server: &Server, sql: &str) -> String {
    ask(server, sql).unwrap_or_else(|error| panic!("{sql}: {error}\n{}", state_of(server)))
}

#[track_caller]
fn reaches(server: &Server, sql: &str, expected: &str) {
    let mut last = Ok(String::new());
    overtime::blocking_until(|| {
        last = ask(server, sql);
        last.as_deref() == Ok(expected)
    });
    assert_eq!(last.as_deref(), Ok(expected), "{sql}\n{}", state_of(server));
}

/// Until `standby` has all that `primary` has committed so far. Then their tables are compared.
#[track_caller]
fn catches_up(primary: &Server, standby: &Server) {
    let now = run(primary, "select clock_timestamp() + interval '50 ms'");
    reaches(standby, &format!("select pg_last_xact_replay_timestamp() > '{now}'"), "t");
    let list = "select tablename from pg_tables where schemaname = 'public' order by 1";
    let tables = run(primary, list);
    assert_eq!(run(standby, list), tables);
    for table in tables.lines() {
        let digest = format!(
            "select count(*), md5(string_agg(t::text, '' order by t::text)) from {table} t"
        );
        assert_eq!(run(standby, &digest), run(primary, &digest), "{table}");
    }
}

/// A primary with the tables of [`BANK`], and a standby that has them.
fn pair() -> [NodeProcess; 2] {
    let nodes = [crate::node(), crate::node()];
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    run(&primary, BANK);
    run(&standby, &follow_sql(&primary.url(), ""));
    catches_up(&primary, &standby);
    nodes
}

#[test]
fn a_standby_gets_rows_schema_changes_roles_and_databases() {
    let nodes = pair();
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    for sql in [
        "insert into orders (note) select md5(n::text) from generate_series(1, 30000) n",
        "alter table accounts add note text default 'none', alter balance type bigint",
        "truncate log; insert into log values ('second')",
        "create table gone (a int); insert into gone values (1)",
        "drop table gone",
        "delete from orders where id % 3 = 0",
        "create role ann",
        "create database shop",
    ] {
        run(&primary, sql);
    }
    run(&primary.with_database("shop"), "create table t as select 7 a");
    catches_up(&primary, &standby);
    assert_eq!(run(&standby.with_database("shop"), "table t"), "7");
    assert_eq!(run(&standby, "select id from orders where note = md5('5')"), "5");
    assert_eq!(run(&standby, "select count(*) from pg_roles where rolname = 'ann'"), "1");
    assert_eq!(run(&primary, "select status from shanghai.standby_status()"), "serving");
    reaches(&standby, "select status from shanghai.standby_status()", "following");
}

#[test]
fn a_standby_refuses_writes_and_says_what_it_is() {
    let nodes = pair();
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    for sql in [
        TRANSFER,
        "begin read write; delete from log; commit",
        "set default_transaction_read_only = off; create table t ()",
        "select nextval('orders_id_seq')",
        "listen news",
        "notify news",
        "select pg_notify('news', '')",
    ] {
        refused(&standby, sql, "25006");
    }
    run(&standby, "unlisten *");
    refused(&standby, &create_slot("s"), "0A000");
    let what = "select pg_is_in_recovery(), current_setting('in_hot_standby'), current_setting('transaction_read_only')";
    assert_eq!([run(&primary, what), run(&standby, what)], ["f|off|off", "t|on|on"]);
    let both = format!(
        "host=127.0.0.1,127.0.0.1 port={},{} user=shanghai dbname=shanghai target_session_attrs=read-write",
        nodes[1].sql_port, nodes[0].sql_port
    );
    let chosen = output_of(primary.psql().args(["-XAtq", "-d", &both, "-c", what]));
    assert_eq!(chosen.as_deref(), Ok("f|off|off"));
}

#[test]
fn only_a_superuser_makes_a_standby_and_only_of_a_new_cluster() {
    let nodes = [crate::node(), crate::node()];
    let (primary, other) = (nodes[0].server(), nodes[1].server());
    refused(&primary, &follow_sql(&primary.url(), ""), "cannot follow itself");
    refused(&other, &follow_sql(&primary.url(), ", delay => '2 days'"), "22023");
    refused(&other, "select shanghai.standby_promote()", "55000");
    refused(&other, "select shanghai.standby_exchange('00')", "08P01");
    run(&other, "alter system set privileges = enforced");
    run(&other, "create role ann");
    refused(&other, "set role ann; select shanghai.standby_exchange('00')", "42501");
    refused(&other, &follow_sql(&primary.url(), ""), "never had an object");
    assert_eq!(run(&primary, "select count(*) from shanghai.standby_status()"), "0");
}

#[test]
fn a_standby_shows_no_broken_total_while_both_clusters_crash() {
    let mut nodes = pair();
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    let (written, read) = (primary.clone(), standby.clone());
    // Either may be down.
    let writer = Background::repeat(move || drop(ask(&written, TRANSFER)));
    let reader = Background::repeat(move || {
        if let Ok(total) = ask(&read, TOTAL) {
            assert_eq!(total, "5000");
        }
    });
    for node in &mut nodes {
        node.kill9();
        node.start();
        node.wait_ready();
        let balance = run(&primary, "select balance from accounts where id = 50");
        reaches(&standby, &format!("select balance > {balance} from accounts where id = 50"), "t");
    }
    writer.stop();
    reader.stop();
    catches_up(&primary, &standby);
    // No message has told the restarted node.
    assert_eq!(run(&standby, "select pg_is_in_recovery()"), "t");
}

#[test]
fn a_promoted_standby_has_the_data_up_to_the_moment_that_it_names() {
    let mut nodes = pair();
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    run(&primary, "insert into orders (note) values ('old')");
    catches_up(&primary, &standby);
    run(&standby, &follow_sql(&primary.url(), ", delay => '1 hour'"));
    reaches(
        &standby,
        "select count(*) from shanghai.jobs where kind = 'standby' and status = 'succeeded'",
        "1",
    );
    let before = run(&primary, "select clock_timestamp()");
    run(&primary, "insert into orders (note) values ('too late')");
    nodes[0].kill9();
    let mut earlier_session = session(&standby);
    let moment = run(&standby, "select shanghai.standby_promote()");
    assert_eq!(run(&standby, &format!("select '{moment}'::timestamptz < '{before}'")), "t");
    assert_eq!(run(&standby, "select shanghai.standby_promote()"), moment);
    earlier_session("insert into orders (note) values ('new'); insert into log values ('second')");
    run(&standby, "create table later (a int)");
    assert_eq!(run(&standby, "select note from orders order by id"), "old\nnew");
    assert_eq!(run(&standby, "select count(*) from log"), "2");
}

#[test]
fn a_standby_without_its_hold_says_so_and_can_still_be_promoted() {
    let nodes = pair();
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    let peer = run(&primary, "select peer from shanghai.standby_status()");
    run(&primary, &format!("select shanghai.standby_forget('{peer}')"));
    reaches(&standby, "select status from shanghai.standby_status()", "lost");
    until_health(&nodes[1], "standby_lost");
    assert!(nodes[1].metric("shanghai_standby_lag_seconds") > 0.0);
    refused(&standby, "select pg_promote(true, 0)", "22003");
    assert_eq!(run(&standby, "select pg_promote()"), "t");
    refused(&standby, "select pg_promote(wait => false)", "recovery is not in progress");
    run(&standby, TRANSFER);
}

#[test]
fn a_planned_switch_there_and_back_loses_nothing() {
    let nodes = pair();
    let (mut primary, mut standby) = (nodes[0].server(), nodes[1].server());
    let add = "insert into orders (note) values ('a'); insert into log values ('a')";
    for round in 1..=2 {
        run(&primary, add);
        run(&primary, &format!("create table round_{round} as select 1 a"));
        let mut open =
            testkit::simple_client::BlockingClient::connect(&primary, overtime::LIMIT).unwrap();
        open.query("begin; delete from accounts").unwrap();
        run(&standby, "select shanghai.standby_switch_over()");
        run(&standby, "select shanghai.standby_switch_over()");
        let answer = open.query("commit").unwrap();
        assert!(answer.iter().any(|line| line.starts_with("ERROR")), "{answer:?}");
        refused(&primary, "select pg_promote()", "is fenced");
        refused(&primary, add, "25006");
        std::mem::swap(&mut primary, &mut standby);
        assert_eq!(run(&primary, "select count(*) from orders"), round.to_string());
        run(&standby, &follow_sql(&primary.url(), ""));
        run(&primary, TRANSFER);
        catches_up(&primary, &standby);
    }
    run(&primary, add);
    catches_up(&primary, &standby);
    assert_eq!([run(&standby, TOTAL), run(&standby, "select count(*) from log")], ["5000", "4"]);
}

#[test]
fn a_prepared_transaction_stops_a_switch_and_the_primary_stays_writable() {
    let nodes = pair();
    let (primary, standby) = (nodes[0].server(), nodes[1].server());
    run(&primary, "alter system set max_prepared_transactions = 5");
    run(&primary, "begin; insert into log values ('prepared'); prepare transaction 'p'");
    refused(&standby, "select shanghai.standby_switch_over()", "prepared transactions");
    run(&primary, "commit prepared 'p'");
    run(&standby, "select shanghai.standby_switch_over()");
    assert_eq!(run(&standby, "select count(*) from log"), "2");
}

#[test]
fn a_diverged_primary_follows_only_by_discarding_its_later_writes() {
    let nodes = pair();
    let (old, new) = (nodes[0].server(), nodes[1].server());
    run(&new, "select shanghai.standby_promote()");
    for sql in [
        TRANSFER,
        "insert into orders (note) values ('discarded')",
        "create table discarded as select 1 a",
        "drop table log",
    ] {
        run(&old, sql);
    }
    run(&new, "insert into orders (note) values ('kept'); create table kept as select 2 a");
    refused(&old, &follow_sql(&new.url(), ""), "may have writes");
    run(&old, &follow_sql(&new.url(), ", discard_writes => true"));
    catches_up(&new, &old);
    assert_eq!(run(&old, "table log"), "first");
    run(&old, "select shanghai.standby_switch_over()");
    run(&old, "insert into orders (note) values ('last')");
    assert_eq!(run(&old, "select note from orders order by id"), "kept\nlast");
}
