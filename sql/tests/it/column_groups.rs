//! Statistics of correlated columns: statistics objects, the leading columns of indexes, and the estimates from both.

use crate::harness::{Client, Database, until};

/// 5,000 rows with 500 zip codes. The zip code determines the city, one of 50. `shop` is independent of both.
const PLACES: &str = "
    create table places (id int primary key, city text, zip int, shop int) with (autovacuum_enabled = false);
    insert into places select g, 'c' || g % 50, g % 500, g / 500 from generate_series(0, 4999) g";
/// Ten rows.
const ONE_PLACE: &str = "select * from places where city = 'c7' and zip = 57";
const LISTED: &str = "select pg_get_statisticsobjdef(oid) from pg_statistic_ext order by stxname";

async fn succeed(client: &mut Client, sql: &str) {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR") && !answer.contains("WARNING"), "{sql}: {answer}");
}

async fn places(db: &Database) -> Client {
    let mut client = db.connect().await;
    succeed(&mut client, PLACES).await;
    client
}

async fn estimate(client: &mut Client, query: &str) -> f64 {
    let plan = client.run(&format!("explain {query}")).await;
    let (_, rest) = plan.split_once(" rows=").unwrap_or_else(|| panic!("{query}: {plan}"));
    rest.split(' ').next().unwrap().parse().unwrap()
}

/// Within a factor of 1.5.
async fn assert_estimate(client: &mut Client, query: &str, rows: f64) {
    let found = estimate(client, query).await;
    assert!((rows / 1.5..=rows * 1.5).contains(&found), "{query}: {found} rows, not {rows}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_statistics_object_corrects_equalities_and_groups_until_it_is_dropped() {
    let db = Database::new();
    let mut c = places(&db).await;
    let grouped = "select city, zip, count(*) from places group by city, zip";
    succeed(&mut c, "analyze places").await;
    assert_estimate(&mut c, ONE_PLACE, 1.0).await;
    assert_estimate(&mut c, grouped, 5000.0).await;

    succeed(&mut c, "create statistics s on zip, city, shop from places").await;
    succeed(&mut c, "analyze places").await;
    assert_estimate(&mut c, ONE_PLACE, 10.0).await;
    assert_estimate(&mut c, "select * from places where 457 = zip and city = 'c7'", 10.0).await;
    assert_estimate(&mut c, grouped, 500.0).await;
    assert_estimate(&mut c, "select distinct zip, city from places", 500.0).await;
    assert_estimate(&mut c, "select * from places where city = 'c7' and shop = 3", 10.0).await;

    succeed(&mut c, "drop statistics s").await;
    assert_estimate(&mut c, ONE_PLACE, 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn common_combinations_tell_frequent_ones_from_absent_ones() {
    let db = Database::new();
    let mut c = db.connect().await;
    let setup = "create table t (a int, b text, c bool) with (autovacuum_enabled = false);
        insert into t select g % 4, 'b' || g % 4, g % 4 = 0 from generate_series(1, 4000) g;
        insert into t select 1, null, null from generate_series(1, 1000);
        create statistics on a, b, c from t";
    succeed(&mut c, setup).await;
    succeed(&mut c, "analyze t").await;
    assert_estimate(&mut c, "select * from t where a = 2 and b = 'b2'", 1000.0).await;
    assert_estimate(&mut c, "select * from t where a = 2 and b = 'b3'", 1.0).await;
    assert_estimate(&mut c, "select * from t where a = 0 and c", 1000.0).await;
    assert_estimate(&mut c, "select * from t where a = 0 and not c", 1.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_analysis_describes_the_leading_columns_of_a_key_for_every_node() {
    let db = Database::new();
    let mut c = db.connect().await;
    let setup = "create table t (a int, b int, n int, primary key (a, b, n));
        insert into t select g % 50, g % 50, g from generate_series(1, 5000) g";
    succeed(&mut c, setup).await;
    for node in [&db, &db.another_node()] {
        until("the estimate is right", async || {
            estimate(&mut node.connect().await, "select distinct a, b from t").await == 50.0
        })
        .await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_index_corrects_a_join_on_two_columns() {
    let db = Database::new();
    let mut c = db.connect().await;
    let setup = "
        create table offers (part int, supplier int, primary key (part, supplier)) with (autovacuum_enabled = false);
        create table lines (id int primary key, part int, supplier int) with (autovacuum_enabled = false);
        insert into offers select g, g % 50 from generate_series(0, 499) g;
        insert into lines select g, g % 500, g % 50 from generate_series(0, 4999) g";
    let join = "select * from lines join offers using (part, supplier)";
    succeed(&mut c, setup).await;
    succeed(&mut c, "analyze").await;
    assert_estimate(&mut c, join, 500.0).await;
    succeed(&mut c, "create index on lines (part, supplier)").await;
    succeed(&mut c, "analyze").await;
    assert_estimate(&mut c, join, 5000.0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_follows_its_columns_and_goes_with_them() {
    let db = Database::new();
    let mut c = places(&db).await;
    for sql in [
        "create statistics (mcv, ndistinct) on zip, city from places",
        "analyze places",
        "analyze places (shop)",
    ] {
        succeed(&mut c, sql).await;
    }
    assert_estimate(&mut c, ONE_PLACE, 10.0).await;
    succeed(&mut c, "alter table places alter zip type bigint").await;
    assert_estimate(&mut c, ONE_PLACE, 10.0).await;
    let row = "select stxname, stxrelid::regclass::text, stxkeys::text, stxkind::text, 'm' = any (stxkind), \
               pg_get_statisticsobjdef_columns(oid), pg_statistics_obj_is_visible(oid) from pg_statistic_ext";
    c.expect(&[
        (row, "places_zip_city_stat|places|2 3|{d,m}|t|city, zip|t\nSELECT 1"),
        ("alter table places rename city to \"Town\"", "ALTER TABLE"),
        ("alter table places rename to sites", "ALTER TABLE"),
        ("alter statistics places_zip_city_stat rename to s", "ALTER STATISTICS"),
        ("alter statistics s owner to current_user", "ALTER STATISTICS"),
        (
            LISTED,
            "CREATE STATISTICS public.s (ndistinct, mcv) ON \"Town\", zip FROM sites\nSELECT 1",
        ),
        ("alter table sites drop zip", "ALTER TABLE"),
        (LISTED, "SELECT 0"),
        ("create statistics s on id, shop from sites", "CREATE STATISTICS"),
        ("create schema other", "CREATE SCHEMA"),
        ("alter statistics s set schema other", "ALTER STATISTICS"),
        (LISTED, "CREATE STATISTICS other.s ON id, shop FROM sites\nSELECT 1"),
        (
            "drop schema other cascade",
            "DROP SCHEMA\nNOTICE: drop cascades to statistics object other.s",
        ),
        ("create statistics s on id, shop from sites", "CREATE STATISTICS"),
        ("drop table sites", "DROP TABLE"),
        (LISTED, "SELECT 0"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_object_on_a_temporary_table_stays_in_its_session() {
    let db = Database::new();
    let (mut a, mut b) = (db.connect().await, db.connect().await);
    let count = "select count(*) from pg_statistic_ext";
    succeed(&mut a, "create temp table t (a int, b int)").await;
    succeed(&mut a, "create statistics s on a, b from t").await;
    b.expect(&[(count, "0\nSELECT 1")]).await;
    a.expect(&[
        (count, "1\nSELECT 1"),
        ("drop statistics s", "DROP STATISTICS"),
        (count, "0\nSELECT 1"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn wrong_and_unsupported_statements_have_their_sqlstates() {
    let db = Database::new();
    let mut c = db.connect().await;
    let setup = "create table t (a int, b int, j json); create view v as select a, b from t;
        create role ann; create statistics s on a, b from t; create statistics s2 on a, b from t";
    succeed(&mut c, setup).await;
    for (sql, sqlstate) in [
        ("create statistics s on a, b from t", "42710"),
        ("create statistics x on a from t", "42P17"),
        ("create statistics x on a, a from t", "42701"),
        ("create statistics x on a, z from t", "42703"),
        ("create statistics x on a, j from t", "0A000"),
        ("create statistics x on a, b, a, b, a, b, a, b, a from t", "54011"),
        ("create statistics x (histogram) on a, b from t", "42601"),
        ("create statistics x on a, b from v", "42809"),
        ("create statistics x on a, b from missing", "42P01"),
        ("create statistics x on a, b from t, v", "0A000"),
        ("create statistics missing.x on a, b from t", "3F000"),
        ("alter statistics s rename to s2", "42710"),
        ("alter statistics x rename to y", "42704"),
        ("alter statistics s set statistics 10", "0A000"),
        ("alter statistics s owner to ann", "0A000"),
        ("drop statistics s, x", "42704"),
    ] {
        let answer = c.run(sql).await;
        assert!(answer.starts_with(&format!("ERROR {sqlstate}")), "{sql}: {answer}");
    }
    c.expect(&[
        (
            "create statistics if not exists s on a, b from t",
            "CREATE STATISTICS\nNOTICE: statistics object \"s\" already exists, skipping",
        ),
        (
            "drop statistics if exists s, x, s2",
            "DROP STATISTICS\nNOTICE: statistics object \"x\" does not exist, skipping",
        ),
        (LISTED, "SELECT 0"),
    ])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_owner_of_a_table_changes_its_statistics_objects() {
    let db = Database::new();
    let mut c = db.connect().await;
    for sql in [
        "alter system set privileges = 'enforced'",
        "create table t (a int, b int); create statistics s on a, b from t; create role ann",
        "set role ann",
    ] {
        succeed(&mut c, sql).await;
    }
    c.expect(&[
        ("create statistics x on a, b from t", "ERROR 42501: must be owner of table t"),
        ("alter statistics s rename to x", "ERROR 42501: must be owner of statistics object s"),
        ("drop statistics s", "ERROR 42501: must be owner of statistics object s"),
        ("reset role", "RESET"),
        ("alter table t owner to ann", "ALTER TABLE"),
        ("set role ann", "SET"),
        ("drop statistics s", "DROP STATISTICS"),
    ])
    .await;
}
