//! COPY in and out.

use crate::harness::Database;

#[tokio::test(flavor = "multi_thread")]
async fn text_and_csv_go_in_and_come_out() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, n text, d numeric(6,2) default 1.5)").await;
    let text = "1\ta\\tb\t2.50\n2\t\\N\t\\N\n\\.\n";
    for chunk in [1, 7, 1000] {
        assert_eq!(c.copy("copy t from stdin", text, chunk).await, "COPY 2");
        assert_eq!(c.run("copy t to stdout").await, "1\ta\\tb\t2.50\n2\t\\N\t\\N\nCOPY 2");
        c.run("truncate t").await;
    }
    let csv = "id,n\n1,\"a,\"\"b\"\"\nc\"\n2,\n3,\"\"\n";
    assert_eq!(
        c.copy("copy t (id, n) from stdin with (format csv, header)", csv, 5).await,
        "COPY 3"
    );
    c.expect(&[
        ("select * from t where id = 2", "2|NULL|1.50\nSELECT 1"),
        (
            "copy t to stdout with (format csv, header true)",
            "id,n,d\n1,\"a,\"\"b\"\"\nc\",1.50\n2,,1.50\n3,\"\",1.50\nCOPY 3",
        ),
        ("copy (select id * 2 from t where id > 1 order by id) to stdout", "4\n6\nCOPY 2"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_line_is_named_and_nothing_of_it_stays() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, n int)").await;
    assert_eq!(
        c.copy("copy t from stdin", "1\t1\n2\tx\n", 100).await,
        "ERROR 22P02: invalid input syntax for type integer: \"x\" / COPY t, line 2, column n: \"x\""
    );
    assert_eq!(
        c.copy("copy t from stdin", "1\t1\n2\n", 100).await,
        "ERROR 22P04: missing data for column \"n\" / COPY t, line 2: \"2\""
    );
    assert_eq!(
        c.copy("copy t from stdin", "1\t1\n2\t2\t3\n", 100).await,
        "ERROR 22P04: extra data after last expected column / COPY t, line 2: \"2\t2\t3\""
    );
    let got = c.copy("copy t from stdin", "1\t1\n1\t2\n", 100).await;
    assert!(got.starts_with("ERROR 23505"), "{got}");
    c.expect(&[("select count(*) from t", "0\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_routes_rows_and_fires_triggers() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, n bigint) partition by list (id)").await;
    c.run("create table odd partition of t for values in (1, 3, 5)").await;
    c.run("create table even partition of t for values in (2, 4)").await;
    let got = c.copy("copy t (id) from stdin", "1\n2\n1\n", 100).await;
    assert!(got.starts_with("ERROR 23505") && got.ends_with("COPY t, line 3"), "{got}");
    assert_eq!(c.copy("copy t (id) from stdin", "1\n2\n", 100).await, "COPY 2");
    c.run(
        "create function number() returns trigger language plpgsql as $$ begin
           if new.id = 4 then return null; end if;
           new.n := (select count(*) from t); return new; end $$",
    )
    .await;
    c.run("create trigger number before insert on t for each row execute function number()").await;
    assert_eq!(c.copy("copy t (id) from stdin", "3\n4\n5\n", 100).await, "COPY 2");
    c.expect(&[("select * from odd order by id", "1|NULL\n3|2\n5|3\nSELECT 3")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn on_error_ignore_skips_bad_values_and_reports_them() {
    let mut c = Database::new().connect().await;
    c.run("create domain positive as int not null check (value > 0)").await;
    c.run("create table t (id int primary key, s varchar(3), p positive)").await;
    let data = "1\ta\t1\nx\ta\t1\n3\tabcd\t1\n4\ta\t-1\n5\ta\t\\N\nEND\n7\tb\t2\n";
    let skipping = "NOTICE: skipping row due to data type incompatibility at line";
    let total = "NOTICE: 5 rows were skipped due to data type incompatibility";
    let verbose = format!(
        "\n{skipping} 2 for column \"id\": \"x\"\n{skipping} 3 for column \"s\": \"abcd\"\n\
         {skipping} 4 for column \"p\": \"-1\"\n{skipping} 5 for column \"p\": null input\n\
         {skipping} 6 for column \"id\": \"END\"\n{total}"
    );
    let cases =
        [("silent", String::new()), ("default", format!("\n{total}")), ("verbose", verbose)];
    for (verbosity, notices) in cases {
        let sql = format!("copy t from stdin (on_error ignore, log_verbosity {verbosity})");
        assert_eq!(c.copy(&sql, data, 5).await, "COPY 2");
        assert_eq!(c.run("select id from t order by id").await, format!("1\n7\nSELECT 2{notices}"));
        c.run("truncate t").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn errors_after_skipped_rows_name_their_own_line() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id int primary key, n int check (n > 0))").await;
    let sql = "copy t from stdin (on_error ignore, reject_limit 2, log_verbosity silent)";
    assert_eq!(
        c.copy(sql, "x\t1\ny\t1\n1\t1\n2\tz\n", 100).await,
        "ERROR 22P02: skipped more than REJECT_LIMIT (2) rows due to data type incompatibility \
         / COPY t, line 4, column n: \"z\""
    );
    for (last, sqlstate) in [("1\t1", "23505"), ("2\t0", "23514"), ("2", "22P04")] {
        let got = c.copy(sql, &format!("x\t1\n1\t1\ny\t1\n{last}\n"), 100).await;
        assert!(got.starts_with(&format!("ERROR {sqlstate}")), "{got}");
        assert!(got.contains("COPY t, line 4"), "{got}");
    }
    c.expect(&[("select count(*) from t", "0\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_default_marker_stands_for_the_default_of_its_column() {
    let mut c = Database::new().connect().await;
    c.run("create table t (id serial primary key, s text default 'none', n int)").await;
    let sql = "copy t from stdin (default '\\D')";
    assert_eq!(c.copy(sql, "\\D\t\\D\t1\n\\D\t\\\\D\t2\n", 3).await, "COPY 2");
    let sql = "copy t from stdin (format csv, default 'D', force_null *)";
    assert_eq!(c.copy(sql, "D,\"D\",\"\"\n", 3).await, "COPY 1");
    let got = c.copy(sql, "D,a,D\n", 100).await;
    assert!(got.starts_with("ERROR 22P04: unexpected default marker in COPY data"), "{got}");
    c.expect(&[("select * from t order by id", "1|none|1\n2|\\D|2\n3|D|NULL\nSELECT 3")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn csv_rows_after_an_end_marker_are_not_dropped_silently() {
    let mut c = Database::new().connect().await;
    c.run("create table t (v text)").await;
    for chunk in [1, 100] {
        assert_eq!(c.copy("copy t from stdin csv", "a\n\\.\n", chunk).await, "COPY 1");
        let answer = c.copy("copy t from stdin csv", "a\n\\.\nb\n", chunk).await;
        assert!(answer.contains("0A000"), "{answer}");
    }
}
