//! Forms that PostgreSQL refuses, and that stored definitions and programs of users may hold.

use crate::harness::Database;

#[tokio::test(flavor = "multi_thread")]
async fn a_national_literal_fits_any_type() {
    let mut c = Database::new().connect().await;
    c.expect(&[
        ("create table t (n int default N'7', d date check (d > N'2020-01-01'))", "CREATE TABLE"),
        ("insert into t (d) values (N'2021-02-03') returning n, d", "7|2021-02-03\nINSERT 0 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn regular_expressions_take_a_dash_after_a_range_and_local_case_flags() {
    let mut c = Database::new().connect().await;
    c.expect(&[
        ("select 'a-_1' ~ '^[a-z0-9-_]+$', 'A' ~ '^[a-z0-9-_]+$'", "t|f\nSELECT 1"),
        ("select 'a' ~ '^(?i)A', 'ab' ~ '(?i:A)b', 'aB' ~ '(?i:A)b'", "t|t|f\nSELECT 1"),
    ])
    .await;
}
