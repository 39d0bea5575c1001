//! Expressions and aggregates give the same a column at a time as row by row.

use crate::harness::{Client, Database};

/// `plain` has values that kernels take. `odd` also has those on which they give up.
const TABLES: &str = "
    create table plain (id int primary key, s smallint, i int, b bigint, m numeric(12, 2), n numeric, f float8,
        t text, c char(4), d date, ts timestamp, tz timestamptz, flag bool);
    insert into plain select g, nullif(g % 7 - 3, 3), nullif(g * 37 % 101 - 50, 7), (g % 13 - 6) * 10000000000,
        nullif(g % 19, 5) * 1.25 - 10, g % 11 * 0.5, nullif(g % 9, 8) / 4.0 - 1,
        (array['', 'ab', 'Ab ', 'abc%', 'B'])[g % 6 + 1], (array['a', 'ab', 'ab  ', 'b'])[g % 5 + 1],
        date '2023-12-25' + nullif(g % 17, 3), timestamp '1969-12-31 20:00' + nullif(g, 9) * interval '47 min',
        timestamptz '2024-10-05 10:00+00' + nullif(g, 11) * interval '13 min', nullif(g % 3, 2) = 1
    from generate_series(1, 200) g;
    create table odd (like plain including all);
    insert into odd select * from plain;
    insert into odd values
        (-1, 32767, 2147483647, 9223372036854775807, 'NaN', 'Infinity', 'NaN', 'İß', 'é', 'infinity', 'infinity', 'infinity', true),
        (-2, -32768, -2147483648, -9223372036854775808, 9999999999.99, 1e30, '-0', 'ÄÖ ', e'a\\t', '-infinity', '-infinity',
            '1883-11-18 17:00+00', false),
        (-3, 0, -1, 1, 0, 0.500000000000000000000000, 1e308, null, null, '4000-02-29', '0001-01-01 BC', null, null)";

async fn with_tables() -> (Database, Client) {
    let db = Database::new();
    let mut c = db.connect().await;
    let answer = c.run(TABLES).await;
    assert!(!answer.contains("ERROR"), "{answer}");
    (db, c)
}

/// Returns the answer, or its SQLSTATE.
async fn same_answer(c: &mut Client, sql: &str) -> String {
    let mut answers = Vec::new();
    for mode in [
        "row; set column_cache = off",
        "vectorized",
        "vectorized; set column_cache = on; set parallel_setup_cost = 0",
    ] {
        c.run(&format!("reset parallel_setup_cost; set executor = {mode}")).await;
        let mut answer = c.run(sql).await;
        if answer.starts_with("ERROR") {
            answer.truncate("ERROR 22003".len());
        }
        answers.push(answer);
    }
    assert!(answers.iter().all(|answer| *answer == answers[0]), "{sql}\n{}", answers.join("\n\n"));
    answers.swap_remove(0)
}

const EXPRESSIONS: &str = "
    s + s; s * i; i + 1; i - s; b + b; b * i; i % 5; i / -1; b / nullif(s, 0); case when s <> 0 then i / s end;
    m * (1 - m) + n; m - i; m * 1000000000000; n * n; m + 0.001; i::numeric; i::smallint; b::int; m::float8; b::float8;
    f + f; f * f * f; f * 1e-200 * 1e-200 + i; case when f <> 0 then 1 / f end; f > 0; f = f; f in (0, 0.25);
    i < m; m >= n; b <> s; i in (1, null, -13); i not in (1, 2); d < ts; d = date '2024-01-01'; ts >= date '1970-01-02';
    t = 'ab'; t < 'b'; c = 'ab'; c > 'a'; c in ('a', 'b  '); c::text = t; t like 'a%'; t not like '%b%%'; c like 'ab';
    c like '%b %'; length(t); lower(t); upper(t) like '%B%'; substring(t, 2, 1); left(c, 1); lower(c) = 'ab';
    flag and i > 0; flag or t = ''; not flag; flag is not true; (i > 0) is unknown; s = 0 or 10 / s > 3; t is null;
    coalesce(m, 0); coalesce(s, i, 1); coalesce(t, 'none'); coalesce(d, '2000-01-01'); case when flag then m else 0 end;
    case when flag then m when i > 0 then n end; case when flag then f else i end; case when id > 500 then 1 / 0 else id end;
    extract(year from d); extract(dow from d); d + 7; extract(hour from ts); date_trunc('day', ts); ts::date;
    date_trunc('hour', tz); date_trunc('day', tz); extract(hour from tz); date_part('minute', tz); tz::date";

#[tokio::test(flavor = "multi_thread")]
async fn expressions_give_the_same_values() {
    let (_db, mut c) = with_tables().await;
    // Its clocks move by half an hour, within the rows' times.
    c.run("set timezone = 'Australia/Lord_Howe'").await;
    for expression in EXPRESSIONS.split(';') {
        for table in ["plain", "odd"] {
            let sql = format!("select id, {expression} from {table} group by 1, 2 order by 1");
            let answer = same_answer(&mut c, &sql).await;
            assert!(table == "odd" || !answer.starts_with("ERROR 4"), "{sql}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn filters_keep_the_same_rows() {
    let (_db, mut c) = with_tables().await;
    let conditions = "m > 1.25; m >= 1.251; m = 2.5; m <> 2.50; m < 'NaN'; m <= -1e30; m in (0, 2.5, 2.501); m not in (0, 1e40);
        n > m; m = m; n < 2; i <> 3; i in (-13, 24); i <= s; f > 0 and m * 2 < n; lower(t) = 'ab' or flag";
    for condition in conditions.split(';') {
        for table in ["plain", "odd"] {
            let answer = same_answer(
                &mut c,
                &format!("select count(*), sum(id) from {table} where {condition}"),
            )
            .await;
            assert!(!answer.contains("ERROR"), "{condition}: {answer}");
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn aggregates_and_keys_give_the_same_values() {
    let (db, mut c) = with_tables().await;
    for query in [
        "select flag, sum(s), sum(i), sum(b), avg(b), sum(m), avg(m), sum(n), avg(n), min(m), max(n), max(f) from $ group by 1 order by 1",
        "select sum(f), avg(f), sum(m) filter (where flag), sum(10 / s) filter (where s <> 0) from $ where id > 0",
        "select sum(b::numeric * 700000000), sum(case when flag then m else 0 end), sum(case when id > 500 then m else 0 end) from $",
        "select sum(m), avg(i), min(f), count(*), count(distinct i) from $ where id > 500",
        "select s, count(distinct m), count(distinct m) from $ group by 1 order by 1",
        "select c, count(distinct i), count(*), sum(b), max(c), count(m) filter (where flag) from $ group by 1 order by 1",
        "select count(distinct n), count(distinct f) from $",
        "select count(*) from (select from $ group by n, f, c) g",
        "select m, count(*) from $ group by 1 order by 1 desc",
        "select id from $ order by m desc, id limit 15",
        "select id from $ order by f nulls first, id limit 30 offset 5",
        "select id from $ order by i desc nulls last, c, id limit 7",
        "select count(*), sum(x.id - y.id) from $ x join $ y on x.m = y.n",
        "select count(*), sum(x.id - y.id) from $ x join $ y on x.m = y.m and x.c = y.c and x.f = y.f",
        "select count(*) from $ x full join $ y on x.i = y.s and x.flag",
        "select count(*) from (select i, m from $ union all select s, n from $) u where m > (select avg(i) from $)",
        "select count(*) from $ where flag or i not in (select s from $ where s is not null)",
    ] {
        for table in ["plain", "odd"] {
            let answer = same_answer(&mut c, &query.replace('$', table)).await;
            assert!(!answer.contains("ERROR"), "{query}: {answer}");
        }
    }
    assert_eq!(same_answer(&mut c, "select sum(1e308 + f) from plain").await, "ERROR 22003");
    db.expect_no_query_memory("the last statement").await;
}
