//! `postgresql_version`: what a session reports, and the system tables and the input of numbers at each version.

use crate::harness::{Client, Database};

async fn at_15(db: &Database) -> Client {
    db.connect_with("shanghai", "-c postgresql_version=15").await.unwrap()
}

async fn expect_error(client: &mut Client, sql: &str, sqlstate: &str) {
    let answer = client.run(sql).await;
    assert!(answer.starts_with(&format!("ERROR {sqlstate}")), "{sql}: {answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_keeps_the_version_that_it_connected_with() {
    const MAJOR: &str = "select substr(version(), 12, 2)";
    let db = Database::new();
    let first =
        [(MAJOR, "18\nSELECT 1"), ("alter system set postgresql_version = 15", "ALTER SYSTEM")];
    db.connect().await.expect(&first).await;
    let mut old = db.connect().await;
    old.expect(&[
        ("alter system reset postgresql_version", "ALTER SYSTEM"),
        ("show postgresql_version", "15\nSHOW"),
        ("show server_version_num", "150008\nSHOW"),
        (MAJOR, "15\nSELECT 1"),
    ])
    .await;
    let mut new = db.connect().await;
    expect_error(&mut new, "set postgresql_version = 15", "55P02").await;
    new.expect(&[
        ("reset all", "RESET"),
        ("show server_version_num", "180000\nSHOW"),
        (MAJOR, "18\nSELECT 1"),
        ("alter database shanghai set postgresql_version = 15", "ALTER DATABASE"),
    ])
    .await;
    db.connect().await.expect(&[(MAJOR, "15\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn not_null_is_a_constraint_only_at_18() {
    const LIST: &str = "select concat_ws(' ', conrelid::regclass::text, conislocal::text, coninhcount, \
        pg_get_constraintdef(oid)) from pg_constraint where conname = 'nn' order by 1";
    let db = Database::new();
    let (mut old, mut new) = (at_15(&db).await, db.connect().await);
    old.expect(&[
        ("create table p (a int, b int constraint nn not null)", "CREATE TABLE"),
        ("create table c () inherits (p)", "CREATE TABLE"),
        (LIST, "SELECT 0"),
    ])
    .await;
    new.expect(&[(LIST, "c false 1 NOT NULL b\np true 0 NOT NULL b\nSELECT 2")]).await;
    old.expect(&[(LIST, "SELECT 0")]).await;
    expect_error(&mut old, "select conenforced from pg_constraint", "42703").await;
    expect_error(&mut new, "select attcacheoff from pg_attribute", "42703").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_view_keeps_the_columns_of_the_version_that_created_it() {
    let db = Database::new();
    let (mut old, mut new) = (at_15(&db).await, db.connect().await);
    old.expect(&[("create view v15 as select * from pg_attribute", "CREATE VIEW")]).await;
    new.expect(&[("create view v18 as select * from pg_attribute", "CREATE VIEW")]).await;
    for client in [&mut old, &mut new] {
        client
            .expect(&[
                ("select distinct attcacheoff from v15", "-1\nSELECT 1"),
                ("select count(attstattarget) from v18", "0\nSELECT 1"),
                ("select distinct atttypmod from v18 where attname = 'relname'", "-1\nSELECT 1"),
            ])
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn memberships_show_their_options_at_18() {
    let db = Database::new();
    let mut c = db.connect().await;
    c.expect(&[
        ("create role staff", "CREATE ROLE"),
        ("create role ann", "CREATE ROLE"),
        ("grant staff to ann with set false", "GRANT ROLE"),
        (
            "select concat_ws(' ', inherit_option::text, set_option::text, grantor) \
             from pg_auth_members where member = 'ann'::regrole",
            "true false 10\nSELECT 1",
        ),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn numbers_take_prefixes_and_underscores_only_at_18() {
    let db = Database::new();
    let (mut old, mut new) = (at_15(&db).await, db.connect().await);
    for (sql, value) in [
        ("select '0x_1F'::int", "31"),
        ("select '-0b101'::int2", "-5"),
        ("select '-0x8000'::int2", "-32768"),
        ("select ' 1_000 '::int8", "1000"),
        ("select '1_0.0_1e1_0'::numeric", "100100000000"),
        ("select '0xFFFFFFFFFFFFFFFFFF'::numeric", "4722366482869645213695"),
    ] {
        assert_eq!(new.run(sql).await, format!("{value}\nSELECT 1"), "{sql}");
        expect_error(&mut old, sql, "22P02").await;
    }
    expect_error(&mut new, "select '1__0'::int", "22P02").await;
    expect_error(&mut new, "select '1_.0'::numeric", "22P02").await;
    expect_error(&mut new, "select '0x8000'::int2", "22003").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_at_15_does_not_get_the_wider_createrole() {
    let db = Database::new();
    let mut admin = db.connect().await;
    admin.run("alter system set privileges = 'enforced'").await;
    admin.run("create role manager createrole").await;
    let (mut c, grant) = (at_15(&db).await, "grant pg_read_all_data to manager");
    c.expect(&[("set role manager", "SET")]).await;
    expect_error(&mut c, grant, "42501").await;
    admin.run("alter system set postgresql_version = 15").await;
    c.expect(&[(grant, "GRANT ROLE")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_at_15_does_not_see_maintain_but_revokes_it() {
    const HELD: &str = "select has_table_privilege('ann', 't', 'maintain')::text";
    let db = Database::new();
    let mut c = at_15(&db).await;
    c.run("alter system set privileges = 'enforced'").await;
    c.run("create role ann; create table t (); grant maintain on t to ann").await;
    c.expect(&[
        (
            "select relacl::text from pg_class where relname = 't'",
            "{shanghai=arwdDxt/shanghai}\nSELECT 1",
        ),
        (HELD, "true\nSELECT 1"),
        ("revoke all on t from ann", "REVOKE"),
        ("grant all on t to ann", "GRANT"),
        (HELD, "false\nSELECT 1"),
    ])
    .await;
}

/// A node of the previous release would print an infinite interval as a finite one, and knows no `cstring`.
#[tokio::test(flavor = "multi_thread")]
async fn infinite_intervals_and_new_functions_wait_for_the_upgrade() {
    for (cluster_version, answers) in [
        (8, ["ERROR 22007", "ERROR 22008", "ERROR 22008", "ERROR 55000"]),
        (9, ["infinity", "infinity", "infinity", "CREATE TABLE"]),
    ] {
        let db = Database::with(|options| options.cluster_version = cluster_version);
        db.connect().await.run("alter database shanghai set postgresql_version = 18").await;
        let mut c = db.connect().await;
        let statements = [
            "select interval 'infinity'",
            "select timestamp 'infinity' - timestamp '2024-01-01'",
            "select interval '1 day' * 'inf'::float8",
            "create table t (n int default hashint4(1))",
        ];
        for (sql, expected) in statements.into_iter().zip(answers) {
            let answer = c.run(sql).await;
            assert!(answer.starts_with(expected), "{sql} at {cluster_version}: {answer}");
        }
    }
}
