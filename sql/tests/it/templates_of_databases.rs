//! CREATE DATABASE ... TEMPLATE of a database with contents.

use crate::harness::{Client, Database};

const CONTENTS: &[&str] = &[
    "create extension citext",
    "create schema app",
    "create type app.mood as enum ('low', 'high')",
    "create table users (id int generated always as identity primary key, name citext unique, mood app.mood, tags int[])",
    "create index on users using gin (tags)",
    "create table admins (level int) inherits (users)",
    "create table events (user_id int references users, about regclass) partition by list (user_id)",
    "create table events_all partition of events default",
    "create function app.shout(t text) returns text immutable return upper(t)",
    "create view loud as select app.shout(name) from users",
    "insert into users (name, mood, tags) values ('Ann', 'high', '{1}'), ('Bob', 'low', '{2}')",
    "insert into admins values (9, 'Root', null, null, 1)",
    "insert into events values (1, 'users')",
    "create materialized view counted as select count(*) from users",
];

async fn succeed(client: &mut Client, statements: &[&str]) {
    for sql in statements {
        let answer = client.run(sql).await;
        assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_the_objects_and_rows_and_goes_its_own_way() {
    let [first, second, _third] = Database::cluster();
    let mut original = first.connect().await;
    succeed(&mut original, CONTENTS).await;
    let settings = "alter database shanghai set application_name = 'original'";
    succeed(&mut original, &[settings, "create database copy template shanghai"]).await;
    let mut copy = second.connect_with("copy", "").await.unwrap();
    copy.expect(&[
        ("select * from loud order by 1", "ANN\nBOB\nROOT\nSELECT 3"),
        ("select mood from only users where name = 'ann'", "high\nSELECT 1"),
        ("select id from only users where tags @> '{2}'", "2\nSELECT 1"),
        ("select about = 'users'::regclass from events", "t\nSELECT 1"),
        ("table counted", "3\nSELECT 1"),
        ("select current_setting('application_name') = 'original'", "f\nSELECT 1"),
        ("insert into users (name) values ('Cy') returning id > 2", "t\nINSERT 0 1"),
        ("delete from users where id = 9", "DELETE 1"),
    ])
    .await;
    for (sql, sqlstate) in
        [("insert into users (name) values ('BOB')", "23505"), ("delete from users", "23503")]
    {
        let answer = copy.run(sql).await;
        assert!(answer.starts_with(&format!("ERROR {sqlstate}")), "{sql}: {answer}");
    }
    original.expect(&[("select * from loud order by 1", "ANN\nBOB\nROOT\nSELECT 3")]).await;
    succeed(&mut original, &["drop table users cascade"]).await;
    copy.expect(&[("select * from loud order by 1", "ANN\nBOB\nCY\nSELECT 3")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_lacks_what_is_not_committed() {
    let db = Database::new();
    let (mut writer, mut client) = (db.connect().await, db.connect().await);
    let open =
        ["create table t (v int)", "insert into t values (1)", "begin", "insert into t values (2)"];
    succeed(&mut writer, &open).await;
    succeed(&mut client, &["create database copy template shanghai"]).await;
    succeed(&mut writer, &["commit"]).await;
    let mut copy = db.connect_with("copy", "").await.unwrap();
    copy.expect(&[("select v from t", "1\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_needs_the_same_locale_and_the_right_to_read_it_all() {
    let mut client = Database::new().connect().await;
    let setup = [
        "create table t (v text)",
        "create role maker createdb",
        "alter system set privileges = 'enforced'",
    ];
    succeed(&mut client, &setup).await;
    let other_locale = "create database copy template shanghai locale_provider icu icu_locale 'de'";
    let answer = client.run(other_locale).await;
    assert!(answer.starts_with("ERROR 22023"), "{answer}");
    client
        .expect(&[
            ("set role maker", "SET"),
            (
                "create database copy template shanghai",
                "ERROR 42501: permission denied to copy database \"shanghai\"",
            ),
            ("reset role", "RESET"),
            ("alter database shanghai is_template true", "ALTER DATABASE"),
            ("set role maker", "SET"),
            ("create database copy template shanghai", "CREATE DATABASE"),
        ])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_runs_no_routine_of_the_template() {
    let mut client = Database::new().connect().await;
    let setup = [
        "create function f(int) returns int immutable language plpgsql as 'begin return $1; end'",
        "create table t (r regclass, a int, b int generated always as (f(a)) stored)",
        "insert into t values ('t', 1)",
    ];
    succeed(&mut client, &setup).await;
    let answer = client.run("create database copy template shanghai").await;
    assert!(answer.starts_with("ERROR 0A000"), "{answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_copy_has_the_default_privileges() {
    let db = Database::new();
    let statements = [
        "alter default privileges revoke execute on functions from public",
        "alter default privileges in schema public grant select on tables to public",
        "create database copy template shanghai",
    ];
    succeed(&mut db.connect().await, &statements).await;
    let mut copy = db.connect_with("copy", "").await.unwrap();
    copy.expect(&[("select defaclobjtype from pg_default_acl order by 1", "f\nr\nSELECT 2")]).await;
}
