//! What `collations.slt` cannot show: a database's default collation, plans, and both executors.

use crate::harness::{Client, Database};

const WORDS: &str = "create table t (s text primary key, n int);
    insert into t select s, 1 from unnest(array['b', 'A', 'Z', 'ä', 'a']) s";

async fn in_database(server: &Database, name: &str, options: &str) -> Client {
    let created = server.connect().await.run(&format!("create database {name} {options}")).await;
    assert_eq!(created, "CREATE DATABASE");
    let mut client = server.connect_with(name, "").await.unwrap();
    assert_eq!(client.run(WORDS).await, "CREATE TABLE\nINSERT 0 5");
    client
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_orders_text_by_its_locale_on_both_executors() {
    let server = Database::new();
    for (name, options, sorted, last) in [
        ("plain", "", "{A,Z,a,b,ä}", "ä"),
        ("german", "template template0 locale_provider icu icu_locale 'de'", "{a,A,ä,b,Z}", "Z"),
        ("swedish", "template template0 locale 'sv_SE.UTF-8'", "{a,A,b,Z,ä}", "ä"),
        ("english", "template template0 lc_collate 'en_US.utf8'", "{a,A,ä,b,Z}", "Z"),
    ] {
        let mut c = in_database(&server, name, options).await;
        for executor in ["row", "vectorized"] {
            c.run(&format!("set executor = {executor}")).await;
            for (sql, wanted) in [
                ("select array(select s from t order by s)", sorted),
                ("select array(select s from t order by n, s || '')", sorted),
                ("select array_agg(s order by t) from t", sorted),
                ("select max(s) from t group by n", last),
                ("select array(select s from t order by s collate \"C\")", "{A,Z,a,b,ä}"),
                ("select array(select s::name from t order by 1)", "{A,Z,a,b,ä}"),
                ("select s from t where s like 'a%'", "a"),
            ] {
                let answer = c.run(sql).await;
                assert_eq!(answer.lines().next(), Some(wanted), "{name}, {executor}: {sql}");
            }
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_serves_its_own_order_and_no_other() {
    let mut c = in_database(&Database::new(), "d", "template template0 locale 'en_US.UTF-8'").await;
    c.run("create index for_like on t (s text_pattern_ops); set enable_seqscan = off").await;
    for (sql, index, sorts) in [
        ("select * from t where s > 'a' order by s limit 2", "t_pkey", false),
        (
            "select * from t where s > 'a' collate \"C\" order by s collate \"C\" limit 2",
            "for_like",
            false,
        ),
        ("select * from t where s like 'a%'", "for_like", false),
        ("select * from t order by s collate \"sv_SE\" limit 2", " t", true),
    ] {
        let plan = c.run(&format!("explain (costs off) {sql}")).await;
        assert!(plan.contains(index) && plan.contains("Sort") == sorts, "{sql}\n{plan}");
    }
}

const NAMES: &str =
    "create collation ci (provider = icu, locale = 'und-u-ks-level2', deterministic = false);
    create table t (id int primary key, name text collate ci, plain text unique);
    insert into t values (1, 'ann', 'a'), (2, 'Ann', 'b'), (3, 'bob', 'ANN')";

#[tokio::test(flavor = "multi_thread")]
async fn both_executors_and_indexes_agree_on_a_nondeterministic_collation() {
    let server = Database::new();
    let mut c = server.connect().await;
    c.run(NAMES).await;
    for executor in ["row", "vectorized"] {
        c.run(&format!("set executor = {executor}")).await;
        for (sql, wanted) in [
            ("select count(*) from t where name = 'ANN'", "2"),
            ("select count(*) from t where name in ('ANN', 'BOB')", "3"),
            ("select count(*) from t a join t b on a.name = b.plain", "2"),
            ("select max(n) from (select count(*) n from t group by name) g", "2"),
            ("select count(distinct name) from t", "2"),
        ] {
            assert_eq!(c.run(sql).await.lines().next(), Some(wanted), "{executor}: {sql}");
        }
    }
    c.run("reset executor").await;
    c.run("create table u (email text collate ci constraint by_email unique, n int)").await;
    let plan = c.run("explain (costs off) select n from u where email = 'ANN'").await;
    assert!(plan.contains("by_email"), "{plan}");
}

#[tokio::test(flavor = "multi_thread")]
async fn what_would_compare_bytes_in_a_nondeterministic_collation_is_refused() {
    let server = Database::new();
    let mut c = server.connect().await;
    c.run(NAMES).await;
    for sql in [
        "select name from t intersect all select plain from t",
        "select array_agg(distinct name) from t",
        "select mode() within group (order by name) from t",
        "select array_remove(array[name], 'ANN') from t",
        "with recursive r as (select name from t union select name from r) select * from r",
        "create table p (name text collate ci) partition by hash (name)",
        "create table x (name text collate ci, exclude (name with =))",
        "create table child (name text collate ci references t (plain))",
        "create table nested (person t unique)",
    ] {
        let answer = c.run(sql).await;
        assert!(
            answer.contains("nondeterministic collations are not supported"),
            "{sql}: {answer}"
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_and_transition_tables_keep_a_nondeterministic_collation() {
    let server = Database::new();
    let mut c = server.connect().await;
    c.run(NAMES).await;
    c.run(
        "create function kept() returns text language plpgsql as $$
         declare a record; b record; whole t;
         begin
           select id, name into a from t where id = 1;
           select * into whole from t where id = 1;
           b := a;
           a.id := 7;
           return concat(a.name = 'ANN', b.name = 'ANN', (select name = 'ANN' from (select b.*) s),
             (select name = 'ANN' from (select whole.*) s));
         end $$;
         create table counts (n bigint);
         create function counted() returns trigger language plpgsql as $$
         begin insert into counts select count(*) from added where name = 'EVE'; return null; end $$;
         create trigger counted after insert on t referencing new table as added execute function counted()",
    )
    .await;
    c.expect(&[
        ("select kept()", "tttt\nSELECT 1"),
        ("insert into t values (4, 'eve', 'e')", "INSERT 0 1"),
        ("table counts", "1\nSELECT 1"),
    ])
    .await;
}
