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
