//! Short statements that can cause much work: each is quick, is refused, or hears its time-out.

use crate::harness::{Client, Database};
use std::time::{Duration, Instant};

/// Far above what these statements need on a busy machine. At quadratic or cubic cost, each takes minutes.
const DURATION_MAX: Duration = Duration::from_secs(30);

async fn ends_with(c: &mut Client, sql: &str, wanted: &str) {
    let started = Instant::now();
    let got = c.run(sql).await;
    assert!(got.starts_with(wanted), "{sql:.200}\nwanted {wanted}\ngot {got:.200}");
    assert!(started.elapsed() < DURATION_MAX, "{sql:.200} took {:?}", started.elapsed());
}

fn nested(depth: usize, around: &str, seed: &str) -> String {
    (0..depth).fold(seed.to_owned(), |inner, _| around.replace('#', &inner))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_thousand_exists_are_answered_or_time_out() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key); insert into t values (1), (2), (3)").await;
    let term = |n| format!("exists (select 1 from t u where u.id = t.id and u.id <> {n})");
    let terms: Vec<String> = (3..1003).map(term).collect();
    let sql = format!("select count(*) from t where {}", terms.join(" and "));
    c.run("set statement_timeout = '100ms'").await;
    ends_with(&mut c, &sql, "ERROR 57014").await;
    c.run("set statement_timeout = '90s'").await;
    assert_eq!(c.run(&sql).await, "2\nSELECT 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_text_of_nested_records_is_bounded() {
    let mut c = Database::new().connect().await;
    let huge = nested(24, "row(#)", "repeat('\"', 1000)");
    let large = nested(22, "row(#)", "'a b'::text");
    ends_with(&mut c, &format!("select length({large}::text)"), "8388653\n").await;
    for sql in [
        format!("select length({huge}::text)"),
        format!("select length(concat({huge}))"),
        format!("select length(format('%L', {huge}))"),
        format!("copy (select {huge}) to stdout"),
        format!("select length(array_fill({large}, array[1000])::text)"),
        format!("select length({}::text)", nested(24, "array[row(#)]", "'a b'::text")),
        "do $$ declare r record; begin select 1 as a into r;
            for i in 1..60 loop select r as a into r; end loop; raise notice '%', r; end $$"
            .to_owned(),
    ] {
        ends_with(&mut c, &sql, "ERROR 54000").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn records_that_share_their_fields_hear_a_time_out() {
    let mut c = Database::new().connect().await;
    let shared = nested(20, "select row(r, r, r, r, r) as r from (# offset 0) s", "select 1 as r");
    c.run("set statement_timeout = '20ms'").await;
    ends_with(&mut c, &format!("select length(r::text) from ({shared}) s"), "ERROR 57014").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_runs_of_marks_and_digits_are_collated_in_linear_time() {
    let mut c = Database::new().connect().await;
    c.run("create collation numbers (provider = icu, locale = 'sv-u-kn')").await;
    for (unit, count) in [(r"\0F71", 200_000), (r"\20D0\0316", 1_000_000), ("1", 1_000_000)] {
        let text =
            |last| format!("('a' || repeat(U&'{unit}', {count}) || '{last}') collate numbers");
        let sql = format!("select {} < {}", text('2'), text('3'));
        ends_with(&mut c, &sql, "t\n").await;
    }
    // The ring makes the first text begin with å, which follows z.
    let sorted = r"select left(s, 1) from (values ('a' || repeat(U&'\0F71', 200000) || U&'\030A'), ('z')) v (s)
        order by s collate numbers";
    ends_with(&mut c, sorted, "z\na\n").await;
}
