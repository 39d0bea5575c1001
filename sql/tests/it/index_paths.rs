//! Conditions that an index answers indirectly give the rows that a test of every row gives, and read few keys.

use crate::column_cache::run;
use crate::harness::{Client, Database};

const ROWS: u64 = 6000;

async fn with_table() -> (Database, Client) {
    let db = Database::new();
    let mut c = db.connect().await;
    let table = "create table t (id int primary key, state text, seen int, owner int, label int, day date, price numeric, note text)
            with (autovacuum_enabled = false);
        insert into t select g, nullif('s' || g % 4, 's3'), nullif(g / 2, 77), g % 23, g % 19, date '2020-01-01' + g, g / 4.0, 'n' || g
            from generate_series(1, 6000) g;
        update t set day = 'infinity', price = 'NaN' where id = 5; update t set day = '-infinity', price = '-infinity' where id = 6;
        update t set day = null, price = null where id = 7;
        create index on t (state desc, seen); create index on t (owner); create index on t (label);
        create index on t (day); create index on t (price); analyze t";
    run(&mut c, table).await;
    (db, c)
}

/// Compares the rows of `condition` with those for which an aggregate finds it true, and returns how many keys it has read.
async fn keys_read(c: &mut Client, condition: &str) -> u64 {
    let rows = "string_agg(note, ',' order by id)";
    let sql = format!("select {rows} from t where {condition}");
    let expected = run(c, &format!("select {rows} filter (where {condition}) from t")).await;
    assert_eq!(run(c, &sql).await, expected, "{condition}");
    let plan = run(c, &format!("explain (analyze) {sql}")).await;
    let keys = plan.lines().filter_map(|line| line.split_once("Store: keys=")?.1.split(' ').next());
    keys.map(|count| count.parse::<u64>().unwrap()).sum()
}

async fn expect_few_keys(c: &mut Client, conditions: &[&str]) {
    for condition in conditions {
        let keys = keys_read(c, condition).await;
        assert!(keys < ROWS / 20, "{condition}: {keys} keys");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn negations_bound_a_key() {
    let (_db, mut c) = with_table().await;
    let narrow = [
        "not (id < 100 or id > 120)",
        "not (day is not null)",
        "not (id not in (1, 2, null))",
        "not not (id = 4)",
        "not (price <= 1499)",
        "not (id <> 7 and not (id = 8 and day > '2020-01-01'))",
    ];
    expect_few_keys(&mut c, &narrow).await;
    for wide in [
        "not (state = 's1' and seen > 70)",
        "not (seen in (1, null))",
        "not ((state, seen) is null)",
        "not (point(id, 0) <> point(1, 0))",
    ] {
        keys_read(&mut c, wide).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_negated_predicate_still_finds_its_partial_index() {
    let (_db, mut c) = with_table().await;
    run(&mut c, "create index on t (note) where not (seen > 10 or label = 3)").await;
    expect_few_keys(&mut c, &["not (seen > 10 or label = 3)", "seen <= 5 and label <> 3"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_bounds_a_key() {
    let (_db, mut c) = with_table().await;
    let conditions = [
        "id <@ int4range(10, 20)",
        "int4range(5990, null, '(]') @> id",
        "id <@ 'empty'::int4range",
        "id <@ null::int4range",
        "id::int8 <@ int8range(null, 9)",
        "id <@ '{[1,3), [7,9]}'::int4multirange",
        "day <@ daterange(null, '2020-01-20')",
        "day <@ daterange('2036-06-01', null)",
        "day <@ daterange('2036-06-01', 'infinity')",
        "price <@ numrange(1498, null, '()')",
        "price <@ numrange(null, 2, '(]')",
        "id <@ int4range(1, 3) or day <@ daterange('2021-01-01', '2021-01-09')",
    ];
    expect_few_keys(&mut c, &conditions).await;
    keys_read(&mut c, "not (day <@ daterange('2020-02-01', null))").await;
    run(&mut c, "prepare within (int4range) as select count(*) from t where id <@ $1").await;
    for (range, count) in
        [("'[1,5)'", "4"), ("'(,)'", "6000"), ("'empty'", "0"), ("null", "0"), ("'(5998,)'", "2")]
    {
        assert_eq!(
            run(&mut c, &format!("execute within ({range})")).await,
            run(&mut c, &format!("select {count} as count")).await
        );
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_range_is_estimated_and_matched_like_its_bounds() {
    let (_db, mut c) = with_table().await;
    let plan = run(&mut c, "explain select * from t where not (id <@ int4range(1, 1001))").await;
    let rows: u64 = plan.split_once("rows=").unwrap().1.split(' ').next().unwrap().parse().unwrap();
    assert!((4500..5500).contains(&rows), "{plan}");
    run(&mut c, "create index of_few on t (note) where seen <@ int4range(1, 2000)").await;
    expect_few_keys(&mut c, &["note = 'n50' and seen <@ int4range(1, 2000)"]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_condition_on_parameters_guards_a_key() {
    let (_db, mut c) = with_table().await;
    for condition in [
        "$1 <= $2 and id <@ int4range($1, $2)",
        "$2 <> 0 and id = $1 / $2",
        "$2 <> 0 and owner = $1 / $2",
    ] {
        for (statement, answer) in [
            ("select note from t", "SELECT 0"),
            ("update t set note = ''", "UPDATE 0"),
            ("delete from t", "DELETE 0"),
        ] {
            run(
                &mut c,
                &format!(
                    "deallocate all; prepare guarded (int, int) as {statement} where {condition}"
                ),
            )
            .await;
            let found = run(&mut c, "execute guarded (5, 0)").await;
            assert!(found.ends_with(answer), "{statement} where {condition}: {found}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn entries_are_tested_before_their_rows_are_fetched() {
    let (_db, mut c) = with_table().await;
    // The owner has 261 rows.
    expect_few_keys(
        &mut c,
        &[
            "owner = 3 and id not between 100 and 5900",
            "owner = 3 and (id < 50 or id > (select 5950))",
        ],
    )
    .await;
    keys_read(&mut c, "owner = 3 and note = 'none' and id <> 1 / (select 0 + length(current_user) - length(current_user))").await;
    c.expect(&[(
        "update t set note = 'changed' where owner = 3 and (id < 30 or id > 5970)",
        "UPDATE 3",
    )])
    .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skip_scan_finds_values_that_the_statistics_lack() {
    let (_db, mut c) = with_table().await;
    let conditions = [
        "seen = 40",
        "seen between 38 and 44",
        "seen in (1, 40, 2999)",
        "seen is null",
        "seen > 2990 or id = 1",
    ];
    expect_few_keys(&mut c, &conditions).await;
    let new = "insert into t (id, state, seen, note) select 7000 + row_number() over (), state, seen, state || seen
        from unnest('{a, s0a, s15, z}'::text[]) state, unnest('{39, 40, 3000, null}'::int[]) seen";
    run(&mut c, new).await;
    expect_few_keys(&mut c, &conditions).await;
    let joined = "select count(*) from (values (40), (3000)) v (n) join t on t.seen = v.n";
    assert_eq!(run(&mut c, joined).await, run(&mut c, "select 11 as count").await);
    c.expect(&[("delete from t where seen = 40", "DELETE 6")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_skip_scan_reads_a_primary_key() {
    let (_db, mut c) = with_table().await;
    run(&mut c, "alter table t drop constraint t_pkey, add primary key (label, id); analyze t")
        .await;
    expect_few_keys(&mut c, &["id = 40", "id < 9"]).await;
    c.expect(&[("update t set seen = 0 where id = 41", "UPDATE 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn two_indexes_are_intersected() {
    let (_db, mut c) = with_table().await;
    let plan = run(&mut c, "explain select note from t where owner = 3 and label = 5").await;
    assert!(plan.contains("BitmapAnd"), "{plan}");
    let conditions = [
        "owner = 3 and label = 5",
        "3 = owner and label = 5.0 and seen > 900",
        "owner = 3 and label = 5.5",
    ];
    for condition in conditions {
        keys_read(&mut c, condition).await;
    }
    // The transaction's own changes count, also where they give a key to another row.
    let changes =
        "begin; update t set label = 5 where id = 3; update t set owner = 4 where id = 233;
        delete from t where id = 670; update t set id = 670 where id = 1107";
    run(&mut c, changes).await;
    keys_read(&mut c, conditions[0]).await;
    c.expect(&[("delete from t where owner = 3 and label = 5", "DELETE 13")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cursor_prefers_a_plan_that_starts_early() {
    let (_db, mut c) = with_table().await;
    run(&mut c, "insert into t (id, day) select g, date '2020-01-01' + g from generate_series(6001, 30000) g; analyze t").await;
    let scans = "select seq_scan from pg_stat_user_tables where relname = 't'";
    for (fraction, is_sorted) in [("0.05", false), ("1", true)] {
        let before = run(&mut c, scans).await;
        let cursor = "begin; declare c no scroll cursor for select id, note from t order by day";
        run(&mut c, &format!("set cursor_tuple_fraction = {fraction}; {cursor}")).await;
        assert_eq!(run(&mut c, "fetch 2 from c").await.lines().next(), Some("6|n6"));
        run(&mut c, "commit").await;
        assert_eq!(run(&mut c, scans).await != before, is_sorted, "{fraction}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_forward_cursor_reads_later_rows_at_its_snapshot() {
    let (_db, mut c) = with_table().await;
    let query =
        "select id, note from t where day between '2020-01-11' and '2021-01-01' order by day";
    run(&mut c, &format!("begin; declare c no scroll cursor for {query}")).await;
    assert_eq!(run(&mut c, "fetch 1 from c").await.lines().next(), Some("10|n10"));
    c.expect(&[
        ("update t set note = 'new' where id = 300", "UPDATE 1"),
        ("move 289 in c", "MOVE 289"),
    ])
    .await;
    assert_eq!(run(&mut c, "fetch 1 from c").await.lines().next(), Some("300|n300"));
    assert_eq!(run(&mut c, "fetch 0 from c").await.lines().next(), Some("300|n300"));
    c.expect(&[("move 0 in c", "MOVE 1"), ("move all in c", "MOVE 66"), ("move 0 in c", "MOVE 0")])
        .await;
    run(&mut c, "commit").await;
}

/// Returns whether the execution uses the index, after comparing its answer with that of a scan.
async fn uses(c: &mut Client, index: &str, arguments: &str) -> bool {
    let sql = format!("execute q ({arguments})");
    let answer = run(c, &sql).await;
    let plan = run(c, &format!("explain {sql}")).await;
    assert_eq!(answer, run(c, &format!("execute scan ({arguments})")).await, "{arguments}");
    plan.contains(index)
}

#[tokio::test(flavor = "multi_thread")]
async fn the_value_of_a_parameter_lets_an_index_serve() {
    let (_db, mut c) = with_table().await;
    let table = "create table j (id int primary key, status varchar(9), tries smallint, is_new bool, doc jsonb);
        insert into j select g, case g % 500 when 0 then 'open' when 1 then 'retry' else 'done' end, g % 400, g % 300 = 0,
            jsonb_build_object('a', g, 'b', -g) from generate_series(1, 3000) g; analyze j";
    run(&mut c, table).await;
    let dumped =
        "(id) where ((status)::text = any ((array['open'::varchar, 'retry'::varchar])::text[]))";
    for (index, types, condition, served, unserved) in [
        (
            "(id) where status = 'open'",
            "text",
            "status = $1",
            &["'open'"][..],
            &["'done'", "null"][..],
        ),
        ("(id) where status = 'open'", "varchar", "not (status <> $1)", &["'open'"], &["'retry'"]),
        (dumped, "text", "status = $1", &["'open'", "'retry'"], &["'done'"]),
        (
            dumped,
            "text[]",
            "status = any ($1)",
            &["'{open}'", "'{retry,open}'"],
            &["'{open,done}'"],
        ),
        (
            "(id) where status <> 'done'",
            "text, text",
            "status not in ($1, $2)",
            &["'done', 'open'"],
            &["'open', 'retry'"],
        ),
        ("(id) where tries < 3", "bigint", "tries <= $1", &["1", "2"], &["3"]),
        ("(id) where is_new", "bool", "is_new = $1", &["true"], &["false"]),
        (
            "((doc ->> 'a'))",
            "text, text",
            "doc ->> $1 = $2",
            &["'a', '5'", "'a', '6'"],
            &["'b', '-5'"],
        ),
    ] {
        let prepare = format!(
            "create index special on j {index};
            prepare q ({types}) as select sum(id), max(doc::text) from j where {condition};
            prepare scan ({types}) as select sum(id) filter (where {condition}), max(doc::text) filter (where {condition}) from j"
        );
        run(&mut c, &prepare).await;
        for (arguments, is_served) in
            [(unserved, false), (served, true), (unserved, false), (served, true)]
        {
            for arguments in arguments {
                assert_eq!(
                    uses(&mut c, "special", arguments).await,
                    is_served,
                    "{condition}: {arguments}"
                );
            }
        }
        run(&mut c, "deallocate all; drop index special").await;
    }
    run(&mut c, "create index special on j (id) where status = 'open'; prepare q (text) as update j set tries = 0 where status = $1").await;
    assert!(run(&mut c, "explain execute q ('open')").await.contains("special"));
    c.expect(&[("execute q ('open')", "UPDATE 6"), ("execute q ('done')", "UPDATE 2988")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_indexed_expression_serves_ranges_extremes_and_paths() {
    let (_db, mut c) = with_table().await;
    let indexes = "create index on t ((seen * 2)); create index on t ((doc #>> '{a,b}'))";
    run(&mut c, "alter table t add doc jsonb; update t set doc = jsonb_build_object('a', jsonb_build_object('b', id))").await;
    run(&mut c, indexes).await;
    expect_few_keys(&mut c, &["seen * 2 between 10 and 20", "doc #>> array['a', 'b'] = '5'"]).await;
    let extremes = "select min(seen * 2), max(seen * 2) from t";
    assert_eq!(run(&mut c, extremes).await.lines().next(), Some("0|6000"));
    assert!(!run(&mut c, &format!("explain {extremes}")).await.contains("Seq Scan"));
}

#[tokio::test(flavor = "multi_thread")]
async fn keys_are_found_through_functions_of_rows() {
    let (_db, mut c) = with_table().await;
    let create = "create function is_early(row_of t) returns bool stable return row_of.id > 3 and row_of.id < 9;
        create domain early as t check ((value).id < 9);
        create function id_of(row_of early) returns int stable return (row_of).id";
    run(&mut c, create).await;
    expect_few_keys(&mut c, &["is_early(t)"]).await;
    let absent = "select count(*) from (values (4), (-1)) v (n) left join t on t.id = v.n where is_early(t) is null";
    assert_eq!(run(&mut c, absent).await.lines().next(), Some("1"));
    let error = c.run("select id_of(t::early) from t").await;
    assert!(error.contains("23514"), "{error}");
}

#[tokio::test(flavor = "multi_thread")]
async fn distinct_on_tests_no_row_beyond_its_limit() {
    let mut c = Database::new().connect().await;
    let table = "create table t (a int, id int, b int, primary key (a, id));
        insert into t values (1, 1, 1), (1, 2, 1), (2, 3, 1), (3, 4, 0)";
    run(&mut c, table).await;
    let sql = "select distinct on (a) id from t where 10 / b > 0 order by a limit 2";
    c.expect(&[(sql, "1\n3\nSELECT 2")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn subnets_json_paths_and_null_safe_equalities_use_indexes() {
    let (_db, mut c) = with_table().await;
    let columns = "alter table t add address inet, add doc jsonb, add code text;
        update t set address = '10.0.0.0'::inet + id, doc = jsonb_build_object('a', jsonb_build_array(id)), code = id || 'x'";
    run(&mut c, columns).await;
    let indexes = "create index on t (address); create index on t using gin (doc); create index on t (code); analyze t";
    run(&mut c, indexes).await;
    expect_few_keys(
        &mut c,
        &[
            "address << '10.0.1.0/28'",
            "code ilike '123%X'",
            "doc @@ '$.a == 5'",
            "doc @? '$.a ? (@ == 5)'",
            "day is not distinct from '2020-03-01'",
            "day is not distinct from null",
        ],
    )
    .await;
}
