//! Rows so wide that a few hundred exceed `query_memory`: sorts and GROUP BY spill them.
//!
//! The budget and the spill directory belong to the process, and each test has a process of its own.

use crate::harness::{Client, Database};
use sql::SpillSpace;
use std::path::Path;

/// Rows 1 to 400 have 100 kB each, and the others a few bytes. `s` orders them as `rank` does.
async fn with_table(directory: &Path) -> (Database, Client) {
    let db = Database::with(|config| {
        config.query_bytes_max = 24 << 20;
        config.spill = Some(SpillSpace {
            is_encrypted: false,
            directory: directory.to_owned(),
            bytes_max: 1 << 30,
            guard: None,
        });
    });
    let mut c = db.connect().await;
    c.run("create table w (id int primary key, rank int unique, s text)").await;
    for first in (1..=1000).step_by(100) {
        let insert = format!(
            "insert into w select g, g * 7 % 1000, rpad(to_char(g * 7 % 1000, 'FM000'), case when g <= 400
                then 100000 else 5 end, repeat('x', 1000)) from generate_series({first}, {first} + 99) g"
        );
        assert_eq!(c.run(&insert).await, "INSERT 0 100");
    }
    (db, c)
}

/// `query` gives a text that begins with each of `ranks` in turn.
async fn assert_order(
    db: &Database,
    c: &mut Client,
    query: &str,
    ranks: impl Iterator<Item = u32>,
) {
    let got = c.run(&format!("select left(s, 3)::int from ({query} offset 0) q (s)")).await;
    let got: Vec<&str> = got.lines().filter(|line| !line.starts_with("SELECT")).collect();
    assert_eq!(got, Vec::from_iter(ranks.map(|rank| rank.to_string())), "{query}");
    db.expect_no_query_memory(query).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sort_of_wide_and_narrow_rows_spills() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = with_table(directory.path()).await;
    for before in ["select", "analyze w", "set executor = 'vectorized'"] {
        c.run(before).await;
        assert_order(&db, &mut c, "select s from w order by s", 0..1000).await;
        assert_order(&db, &mut c, "select s from w order by -rank", (0..1000).rev()).await;
        assert_order(&db, &mut c, "select s from w where rank < 900 order by s limit 800", 0..800)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_sort_of_wide_computed_values_spills() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = with_table(directory.path()).await;
    let (key, series) = ("to_char(g * 7 % 500, 'FM000')", "generate_series(1, 500) g");
    let wide = format!("({key} || repeat(repeat('x', 1000), 100))");
    for executor in ["auto", "vectorized"] {
        c.run(&format!("set executor = '{executor}'")).await;
        assert_order(&db, &mut c, &format!("select {wide} from {series} order by 1"), 0..500).await;
        assert_order(&db, &mut c, &format!("select {key} from {series} order by {wide}"), 0..500)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn groups_with_wide_keys_spill() {
    let directory = tempfile::tempdir().unwrap();
    let (db, mut c) = with_table(directory.path()).await;
    for query in [
        "select s from w group by s having count(*) = 1 order by s",
        "select distinct s from w order by s",
        "select distinct on (s) s from w order by s, id",
    ] {
        assert_order(&db, &mut c, query, 0..1000).await;
    }
    let computed = "select distinct to_char(g, 'FM000') || repeat(repeat('x', 1000), 100)
        from generate_series(1, 400) g order by 1";
    assert_order(&db, &mut c, computed, 1..=400).await;
}
