//! A slot does not decide which transactions can be prepared.

use super::*;

const TABLES: &str = "create table keyed (id int primary key, v text); create table whole (like keyed including all);
    insert into keyed select n, repeat('x', 100000) from generate_series(1, 40) n;
    insert into whole select n, repeat('x', 100000) from generate_series(1, 220) n;
    alter table whole replica identity full; create publication p for all tables";

fn prepare(sql: &str, name: &str) -> String {
    format!("begin; {sql}; prepare transaction '{name}'")
}

#[test]
fn the_change_log_does_not_count_toward_the_size_of_a_prepared_transaction() {
    let mut node = crate::node();
    let server = node.server();
    psql(&server, TABLES);
    psql(&server, &create_slot("s"));
    let insert = "insert into keyed select -n, repeat('y', 100000) from generate_series(1, 20) n";
    let noise = "update keyed set v = (select string_agg(md5(n::text), '') from generate_series(1, 4000) n)";
    refused(&server, &prepare(noise, "large"), "54000");
    // Its log alone is more than a transaction buffers before it spills.
    psql(&server, &prepare("delete from whole", "undone"));
    psql(&server, "rollback prepared 'undone'");
    let transactions = [
        ("delete from keyed", "D", 40),
        (insert, "I", 20),
        ("update whole set v = v || '!' where id > 200", "U", 20),
        ("delete from whole where id <= 40", "D", 40),
    ];
    for (at, (sql, ..)) in transactions.iter().enumerate() {
        psql(&server, &prepare(sql, &at.to_string()));
    }
    node.kill9();
    node.start();
    node.wait_ready();
    let mut expected = String::new();
    for (at, (_, kind, count)) in transactions.iter().enumerate() {
        psql(&server, &format!("commit prepared '{at}'"));
        expected += &format!("B{}C", kind.repeat(*count));
    }
    assert_eq!(kinds(&server, "'p'").replace('R', ""), expected);
    assert_eq!(ask(&server, "select count(*) from whole").unwrap(), "180");
}

#[test]
fn a_publication_may_leave_out_unchanged_values() {
    let node = crate::node();
    let server = node.server();
    psql(&server, "create table page (id int primary key, views int, body text); insert into page values (1, 0, repeat('x', 100000));
        create publication p for table page with (publish_unchanged_values = false)");
    psql(&server, &create_slot("s"));
    let longest = || peek(&server, "'p'").iter().map(|(_, own)| own.encode().len()).max().unwrap();
    psql(&server, "update page set views = 1");
    assert!(longest() < 1000);
    psql(&server, "alter publication p set (publish_unchanged_values = true)");
    psql(&server, "update page set views = 2");
    assert!(longest() > 100_000);
}

#[test]
fn nothing_new_is_stored_while_older_nodes_may_run() {
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    node.start_with(&[], &["--act-as-previous-release"]);
    node.wait_ready();
    let server = node.server();
    psql(&server, &TABLES.replace("220", "40"));
    psql(&server, &create_slot("s"));
    refused(&server, &prepare("delete from whole", "a"), "54000");
    psql(&server, &prepare("delete from keyed", "a"));
    psql(&server, "commit prepared 'a'");
    psql(&server, "create unlogged table u as select 1");
    refused(&server, "select lo_create(0)", "55000");
    refused(&server, "alter table u set (nonvoter_localities = 'site=a')", "55000");
    refused(&server, "alter database shanghai set nonvoter_localities = 'site=a'", "55000");
    refused(&server, "insert into keyed values (0, repeat('x', 4000000))", "54000");
    refused(&server, "alter publication p set (publish_unchanged_values = false)", "55000");
    assert_eq!(kinds(&server, "'p'"), format!("BR{}CBRIC", "D".repeat(40)));
}
