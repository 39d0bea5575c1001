//! A node follows the schema changes of another by reading only the records that have changed.

use crate::harness::{Client, Database};
use std::time::{Duration, Instant};

const SCHEMA: &str = "
    select string_agg(concat_ws(' ', c.relname, a.attname, format_type(a.atttypid, a.atttypmod), c.relacl), ', '
                      order by c.relname, a.attnum)
    from pg_class c join pg_attribute a on a.attrelid = c.oid where c.oid >= 16384";

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_follows_changes_has_the_schema_of_one_that_loads_it() {
    let db = Database::new();
    let (mut changer, mut follower) = (db.connect().await, db.another_node().connect().await);
    for changes in [
        &[
            "create type e as enum ('a')",
            "create table t (id int primary key, m e)",
            "create table u (n int)",
        ][..],
        &["alter type e rename to f", "create view v as table t", "grant select on t to public"],
        &["alter table t rename to x", "alter table u rename to t", "alter table x rename to u"],
        &["create table brief (id int)", "create index on brief (id)", "drop table brief"],
        &["drop type f cascade", "revoke select on u from public"],
    ] {
        for change in changes {
            assert!(!changer.run(change).await.contains("ERROR"), "{change}");
        }
        let loaded = db.another_node().connect().await.run(SCHEMA).await;
        assert!(loaded.contains("id integer"), "{loaded}");
        assert_eq!(follower.run(SCHEMA).await, loaded, "{changes:?}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn following_a_change_does_not_slow_down_with_other_tables() {
    let columns: String = (0..30).map(|number| format!(", c{number} int")).collect();
    let mut clusters = Vec::new();
    for tables in [1, 300] {
        let db = Database::new();
        let mut changer = db.connect().await;
        for number in 0..tables {
            let create = format!("create table t{number} (id int primary key{columns})");
            assert_eq!(changer.run(&create).await, "CREATE TABLE");
        }
        clusters.push((changer, db.another_node().connect().await, Duration::MAX));
    }
    for round in 0..15 {
        for (changer, follower, least) in &mut clusters {
            *least = time_to_follow(changer, follower, round).await.min(*least);
        }
    }
    let (few, many) = (clusters[0].2, clusters[1].2);
    assert!(many < few * 5, "{few:?} with one table, {many:?} with 300");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_type_that_only_a_check_names_is_followed_too() {
    let db = Database::new();
    let (mut changer, mut follower) = (db.connect().await, db.another_node().connect().await);
    let setup = "create domain d as int; create table p (k int, v int) partition by list (k);
                 create table p1 partition of p default; alter table p1 add check (v::d is not null)";
    assert!(!changer.run(setup).await.contains("ERROR"));
    let insert = "insert into p values (1, -1)";
    let change = "alter domain d add check (value > 0)";
    changer.expect(&[(insert, "INSERT 0 1"), ("begin", "BEGIN"), (change, "ALTER DOMAIN")]).await;
    assert!(changer.run(insert).await.starts_with("ERROR 23514"), "in its own transaction");
    changer.expect(&[("rollback", "ROLLBACK"), (insert, "INSERT 0 1")]).await;
    follower.expect(&[(insert, "INSERT 0 1")]).await;
    changer.expect(&[(change, "ALTER DOMAIN")]).await;
    for client in [&mut changer, &mut follower] {
        assert!(client.run(insert).await.starts_with("ERROR 23514"));
    }
}

async fn time_to_follow(changer: &mut Client, follower: &mut Client, round: usize) -> Duration {
    assert_eq!(changer.run(&format!("create table new{round} (id int)")).await, "CREATE TABLE");
    let started = Instant::now();
    assert_eq!(follower.run(&format!("table new{round}")).await, "SELECT 0");
    started.elapsed()
}
