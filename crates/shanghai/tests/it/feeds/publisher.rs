//! What consumers get from Shanghai.

use super::*;
use std::collections::HashMap;
use testkit::{Major, Postgres, random::Random};

const PUBLICATIONS: &str = "
    create publication everything for all tables;
    create publication filtered for table plain (id, a) where (id > 10), base;
    create publication low for table plain (id, a) where (id = 2) with (publish = 'insert');
    create publication rooted for table parted where (id <> 3) with (publish_via_partition_root);
    create publication generated for tables in schema public with (publish = 'update', publish_generated_columns = stored)";

/// Without OIDs, positions and times. A change has the description that a consumer would have of its relation.
fn transcript(server: &Server, options: &str) -> Vec<String> {
    let (mut types, mut relations, mut lines) = (HashMap::new(), HashMap::new(), Vec::new());
    for (_, message) in peek(server, options) {
        match message {
            Message::Type { oid, schema, name } => {
                drop(types.insert(oid, format!("{schema}.{name}")))
            }
            Message::Relation(own) => {
                let columns = own
                    .columns
                    .iter()
                    .map(|it| (&it.name, it.is_key, types.get(&it.ty).ok_or(it.ty), it.typmod));
                relations.insert(
                    own.oid,
                    format!(
                        "{}.{} {} {:?}",
                        own.schema,
                        own.name,
                        own.identity,
                        Vec::from_iter(columns)
                    ),
                );
            }
            Message::Insert { relation, new } => {
                lines.push(format!("insert {} {new:?}", relations[&relation]))
            }
            Message::Update { relation, old, new } => {
                lines.push(format!("update {} {old:?} {new:?}", relations[&relation]))
            }
            Message::Delete { relation, old } => {
                lines.push(format!("delete {} {old:?}", relations[&relation]))
            }
            Message::Truncate { relations: all, cascade, restart_identity } => {
                lines.push(format!(
                    "truncate {:?} {cascade} {restart_identity}",
                    Vec::from_iter(all.iter().map(|it| &relations[it]))
                ));
            }
            Message::Custom { is_transactional, prefix, content, .. } => {
                lines.push(format!("{is_transactional} {prefix} {content:?}"))
            }
            other => lines.push(char::from(other.encode()[0]).into()),
        }
    }
    lines
}

#[test]
fn the_messages_are_postgresqls() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let servers = [postgres.server(), node.server()];
    for server in &servers {
        run_file(server, "schema");
        psql(server, PUBLICATIONS);
        psql(server, &create_slot("s"));
        run_file(server, "changes");
        run_file(server, "schema_changes");
    }
    for options in [
        "'everything', 'messages', 'on'",
        "'filtered, low', 'binary', 'on'",
        "'rooted'",
        "'rooted, everything'",
        "'generated'",
    ] {
        let [expected, got] = servers.each_ref().map(|server| transcript(server, options));
        expected
            .iter()
            .zip(&got)
            .for_each(|(expected, got)| assert_eq!(expected, got, "{options}"));
        assert!(expected.len() > 10 && got.len() == expected.len(), "{options}");
    }
    let mut messages = peek(&node.server(), "'everything'");
    messages.retain(|(_, own)| {
        !matches!(own, Message::Begin { .. } | Message::Relation(_) | Message::Type { .. })
    });
    assert!(messages.windows(2).all(|pair| pair[0].0 < pair[1].0));
}

#[test]
fn postgresql_copies_and_follows_filters_and_partitions() {
    for major in Major::ALL {
        let (postgres, node) = (Postgres::start_at(major), crate::node_at(major));
        let (from, to) = (node.server(), postgres.server());
        [&from, &to].into_iter().for_each(|server| run_file(server, "schema"));
        psql(&from, PUBLICATIONS);
        psql(
            &from,
            "insert into plain values (7, 'no', 1), (70, 'yes', 1); insert into parted values (7, 'b', 7)",
        );
        psql(
            &to,
            &format!(
                "create subscription s connection '{}' publication filtered, rooted",
                from.url()
            ),
        );
        until(
            &to,
            "select bool_and(srsubstate = 'r'), (select v from parted) from pg_subscription_rel",
            "t|7",
        );
        run_file(&from, "changes");
        let rows = |condition: &str| {
            format!(
                "select md5(string_agg(id || a, '' order by id)) from plain {condition}; table parted"
            )
        };
        until(&to, &rows(""), &ask(&from, &rows("where id > 10")).unwrap());
        until(
            &from,
            "select application_name, state, flush_lsn <= sent_lsn from pg_stat_replication",
            "s|streaming|t",
        );
        psql(&to, "drop subscription s");
        until(&from, "select count(*) from pg_replication_slots", "0");
    }
}

#[test]
fn postgresql_never_shows_a_broken_total_while_each_node_is_killed() {
    let (postgres, mut nodes) = (Postgres::start(), three_nodes());
    let (servers, to) = (Vec::from_iter(nodes.iter().map(NodeProcess::server)), postgres.server());
    for server in [&servers[0], &to] {
        psql(
            server,
            "create table accounts (id int primary key, balance int); create table history (amount int)",
        );
    }
    psql(
        &servers[0],
        "insert into accounts select n, 0 from generate_series(0, 99) n; create publication p for all tables",
    );
    psql(&servers[0], "alter table accounts split at values (50)");
    psql(&servers[0], &create_slot("s"));
    let writers = Vec::from_iter(servers.iter().cloned().map(|server| {
        let mut random = Random::new(server.port.into());
        Background::repeat(move || {
            let (from, to, amount) = (random.below(50), 50 + random.below(50), random.below(1000));
            let _ = ask(&server, &format!(
                "update accounts set balance = balance - {amount} where id = {from}; insert into history values ({amount});
                 update accounts set balance = balance + {amount} where id = {to}"
            ));
        })
    }));
    psql(&to, &format!("create subscription bank connection '{}' publication p", url_of(&nodes)));
    until(&to, "select bool_and(srsubstate = 'r') from pg_subscription_rel", "t");
    let audited = to.clone();
    let auditor = Background::repeat(move || {
        let totals = "select sum(balance), sum(balance * (id / 50)) - (select coalesce(sum(amount), 0) from history) from accounts";
        assert_eq!(ask(&audited, totals).unwrap(), "0|0");
    });
    let before = peek(&servers[0], "'p'");
    for node in &mut nodes {
        node.kill9();
        let count = ask(&to, "select count(*) from history").unwrap();
        until(&to, &format!("select count(*) > {count} + 20 from history"), "t");
        node.start();
        node.wait_ready();
    }
    writers.into_iter().for_each(Background::stop);
    converge(&servers[0], &to);
    auditor.stop();
    assert!(
        !before.is_empty() && peek(&servers[2], "'p'").starts_with(&before),
        "the positions have changed"
    );
}

#[test]
fn pg_recvlogical_reads_up_to_a_position_and_goes_on_there() {
    let node = crate::node();
    let server = node.server();
    let tool = |arguments: &[&str]| {
        output_of(
            server
                .command_of(Major::V18, "pg_recvlogical")
                .args(["-d", "shanghai", "-S", "s"])
                .args(arguments),
        )
    };
    psql(&server, "create table t (a text); create publication p for table t");
    assert!(tool(&["--create-slot"]).unwrap_err().contains("\"test_decoding\" is not supported"));
    tool(&["--create-slot", "-P", "pgoutput"]).unwrap();
    let ends = ["first", "second"].map(|word| {
        psql(&server, &format!("insert into t values ('{word}')"));
        ask(&server, "select pg_current_wal_lsn()").unwrap()
    });
    let seen = ends.map(|end| {
        let options = ["-oproto_version=4", "-ostreaming=parallel", "-opublication_names=p"];
        let output =
            tool(&[&["--start", "--no-loop", "-f-", "-E", &end], &options[..]].concat()).unwrap();
        [output.contains("first"), output.contains("second")]
    });
    assert_eq!(seen, [[true, false], [false, true]]);
    tool(&["--drop-slot"]).unwrap();
}

#[test]
fn a_provisional_write_appears_once_it_is_merged() {
    let nodes = three_nodes();
    let server = nodes[0].server();
    psql(
        &server,
        "create table t (id int primary key, v int unique) with (conflict_resolution = 'last_write_wins'); create publication p for table t",
    );
    psql(&server, "insert into t values (1, 0), (2, 2)");
    psql(&server, &create_slot("s"));
    let writes =
        "update t set v = 1 where id = 1; delete from t where id = 2; insert into t values (3, 0)";
    let output = server
        .command("psql")
        .args(["-X", "-c", "table t", "-c", "set consistency = eventual", "-c", writes])
        .output()
        .unwrap();
    assert!(String::from_utf8_lossy(&output.stderr).contains("provisional"), "{output:?}");
    until(&server, "select max(id) from t", "3");
    assert_eq!(kinds(&server, "'p'"), "BRDUIC");
    let swap = "update t set v = 9 where id = 1; update t set v = 1 where id = 3; update t set v = 0 where id = 1";
    output_of(server.command("psql").args([
        "-X",
        "-c",
        "table t",
        "-c",
        "set consistency = eventual",
        "-c",
        swap,
    ]))
    .unwrap();
    until(&server, "select v from t where id = 3", "1");
    assert_eq!(kinds(&server, "'p'"), "BRDUICBDDIIC");
}

/// Runs `changes` on PostgreSQL and on Shanghai, and compares the streams of each of the `publications`.
fn compare_streams(schema: &str, publications: &[&str], changes: impl Fn(&Server)) {
    let (postgres, node) = (Postgres::start(), crate::node());
    let servers = [postgres.server(), node.server()];
    for server in &servers {
        psql(server, schema);
        psql(server, &create_slot("s"));
        changes(server);
    }
    for name in publications {
        let [expected, got] =
            servers.each_ref().map(|server| transcript(server, &format!("'{name}'")).join("\n"));
        assert!(!got.is_empty() && got == expected, "{name}:\n{got}\n\nPostgreSQL:\n{expected}");
    }
}

#[test]
fn a_key_that_changes_to_an_equal_value_is_sent_with_the_old_one() {
    let schema = "create extension citext; create publication p for all tables;
        create publication rooted for all tables with (publish_via_partition_root)";
    compare_streams(schema, &["p", "rooted"], |server| {
        let mut run = session(server);
        for (ty, old, new) in [
            ("citext", "ann", "Ann"),
            ("numeric", "1.0", "1.00"),
            ("float8", "0", "-0"),
            ("interval", "1 day", "24 hours"),
            ("bpchar", "a", "a "),
            ("numeric[]", "{1.0}", "{1.00}"),
        ] {
            run(&format!(
                "create table a (id int, k {ty} primary key);
                 create table b (id int primary key, k {ty} not null unique); alter table b replica identity using index b_k_key;
                 create table c (id int, k {ty} primary key) partition by list (k); create table d partition of c default"
            ));
            for table in ["a", "b", "c"] {
                run(&format!("insert into {table} values (1, '{old}')"));
                // A repeated statement may take the single-row path.
                for value in [new, old, old, new] {
                    run(&format!("update {table} set k = '{value}' where id = 1"));
                }
                run(&format!(
                    "insert into {table} values (2, '{old}') on conflict (k) do update set k = excluded.k"
                ));
                run(&format!("delete from {table} where id = 1"));
            }
            run("drop table a, b, c");
        }
    });
}

#[test]
fn a_change_follows_the_publications_of_its_own_time() {
    let schema = "create schema s; create table s.t (id int primary key, v int); create table s.u (id int);
        create table parted (id int) partition by list (id); create table part partition of parted default;
        create publication everything for all tables; create publication p for table s.t";
    compare_streams(schema, &["p", "everything"], |server| {
        let (mut writer, mut owner) = (session(server), session(server));
        for (n, change) in [
            "alter publication p drop table s.t",
            "alter publication p add table s.t where (id > 0)",
            "alter publication p set table s.t where (id < 0)",
            "alter publication p set table s.t (id)",
            "alter publication p set tables in schema s, table parted",
            "alter publication p set (publish_via_partition_root)",
            "alter publication p set (publish = 'delete')",
            "alter publication p set (publish = 'insert, update, truncate')",
            "alter publication p rename to q; create publication p",
            "drop publication p; alter publication q rename to p",
            "alter publication p drop tables in schema s",
            "drop publication p; create publication p for all tables",
        ]
        .into_iter()
        .enumerate()
        {
            let write = |id: usize| {
                format!(
                    "savepoint undone; insert into s.t values (0, 0); rollback to undone; insert into s.t values ({id}, 0), (-{id}, 0);
                     update s.t set v = 1 where id = {id}; delete from s.t where id = -{id}; insert into parted values ({id})"
                )
            };
            writer(&format!("begin; {}; truncate s.u", write(2 * n + 1)));
            owner(change);
            writer(&format!("{}; commit", write(2 * n + 2)));
        }
        writer("begin; insert into s.t values (99, 0); prepare transaction 'a'");
        owner("alter publication p set (publish = 'delete'); alter schema s rename to renamed");
        writer("commit prepared 'a'");
    });
}

#[test]
fn an_enum_label_is_sent_as_it_was_named_at_the_change() {
    let schema = "create type mood as enum ('a'); create domain feeling as mood; create type pair as (m mood);
        create table plain (m mood); create table listed (m mood[]); create table felt (m feeling); create table nested (m pair);
        create publication p for all tables";
    compare_streams(schema, &["p"], |server| {
        let mut writer = session(server);
        for (table, value) in [("plain", "a"), ("listed", "{a}"), ("felt", "a"), ("nested", "(a)")]
        {
            let insert =
                |label| format!("insert into {table} values ('{}')", value.replace('a', label));
            let rename = |from, to| format!("alter type mood rename value '{from}' to '{to}'");
            writer(&format!(
                "begin; {}; {}; {}; commit",
                insert("a"),
                rename("a", "b"),
                insert("b")
            ));
            writer(&format!("begin; {}", insert("b")));
            // In Shanghai, another session's rename waits for the writer.
            std::thread::scope(|scope| {
                let sql = rename("b", "a");
                let renaming = scope.spawn(move || psql(server, &sql));
                overtime::blocking_until(|| {
                    renaming.is_finished()
                        || ask(server, "select 1 from pg_locks where not granted limit 1").unwrap()
                            == "1"
                });
                writer("commit");
            });
        }
    });
}

#[test]
fn unlogged_tables_are_in_no_publication_of_all_tables_or_of_a_schema() {
    let schema = "create unlogged table u (id serial unique); create table t (id int); create table bare ();
        create table parted (id int) partition by list (id); create unlogged table part partition of parted default;
        create publication p for all tables; create publication q for tables in schema public";
    compare_streams(schema, &["p", "q"], |server| {
        let mut run = session(server);
        run(
            "insert into u values (1); update u set id = 2; delete from u; truncate u, t; insert into parted values (1)",
        );
        run(
            "create unlogged table copied as select 1; select 1 into unlogged selected; alter table t set unlogged",
        );
        run("insert into t values (1); insert into bare default values");
        let shown = "select string_agg(relname, ' ' order by relname), bool_or(pg_relation_is_publishable(oid)) from pg_class where relpersistence = 'u';
            select tablename, attnames from pg_publication_tables where pubname = 'p'";
        assert_eq!(
            ask(server, shown).unwrap(),
            "copied part selected t u u_id_key u_id_seq|f\nbare|"
        );
        run("alter table t set logged; insert into t values (2)");
    });
}
