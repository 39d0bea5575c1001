//! Hints, outlines and the `enable_*` settings. `tests/differential` checks that they change no answer.

use crate::harness::{Client, Database};

const SCHEMA: &str = "create table a (id int primary key, x int, y int, s text);
    create index a_x on a (x); create index a_y on a (y);
    create table b (id int primary key, a int, z int); create index b_a on b (a);
    create table c (id int primary key, b int, tags int[]); create index c_tags on c using gin (tags);
    insert into a select g, g % 100, g % 7, 's' from generate_series(1, 1000) g;
    insert into b select g, g % 1000, g % 5 from generate_series(1, 2000) g;
    insert into c select g, g, array[g % 3] from generate_series(1, 50) g;
    create table p (k int, v int) partition by range (k); create index p_v on p (v);
    create table p1 partition of p for values from (0) to (500);
    create table p2 partition of p for values from (500) to (1000);
    create table p3 partition of p for values from (1000) to (2000);
    insert into p select g, g % 50 from generate_series(0, 999) g;
    create view ab as select a.id, a.x, b.z from a join b on b.a = a.id;
    analyze";

async fn with_tables() -> Client {
    let mut c = Database::new().connect().await;
    for sql in SCHEMA.split(';') {
        check(&mut c, &[(sql.trim(), &[])]).await;
    }
    c
}

/// Each answer must have all its parts, and none of those that begin with `!`. A statement that begins with `?` is explained, and
/// one that begins with `!` with its outline.
async fn check(c: &mut Client, cases: &[(&str, &[&str])]) {
    for (sql, parts) in cases {
        let answer = match sql.split_at(1) {
            ("?", rest) => c.run(&format!("explain (costs off) {rest}")).await,
            ("!", rest) => c.run(&format!("explain (costs off, hints) {rest}")).await,
            _ => c.run(sql).await,
        };
        for part in parts.iter().chain(&["!ERROR"]) {
            let holds =
                part.strip_prefix('!').map_or(answer.contains(part), |own| !answer.contains(own));
            assert!(holds, "{sql}\nexpected {part}\n{answer}");
        }
    }
}

/// The rest of the line of EXPLAIN (HINTS) that begins with `name`.
async fn property(c: &mut Client, name: &str, sql: &str) -> String {
    let answer = c.run(&format!("explain (hints) {sql}")).await;
    let found = answer.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "));
    found.unwrap_or_else(|| panic!("{sql}\n{answer}")).to_owned()
}

#[tokio::test(flavor = "multi_thread")]
async fn scan_hints_choose_the_access() {
    let cases: &[(&str, &[&str])] = &[
        ("? select * from a where x = 1", &["Index Scan using a_x"]),
        (
            "? select /*+ SeqScan(a) */ * from a where x = 1",
            &["Seq Scan on a", "Used Hints: SeqScan(a)"],
        ),
        ("? select /*+ SeqScan(t) */ * from a t where id = 1", &["Seq Scan on a t", "!Unused"]),
        (
            "? select /*+ IndexScan(a a_y) */ * from a where x = 1 and y = 1",
            &["Index Scan using a_y", "!Unused"],
        ),
        (
            "? select /*+ IndexScanRegexp(a _y$) */ * from a where x = 1 and y = 1",
            &["using a_y", "!Unused"],
        ),
        ("! select /*+ NoOrdered(a) */ * from a order by id", &["Sort", "SeqScan(a) NoOrdered(a)"]),
        ("? select /*+ DisableIndex(a a_x) */ * from a where x = 1", &["Seq Scan", "!Unused"]),
        ("? select /*+ IndexScan(a) */ x from a where x = 1", &["Index Scan using a_x", "!Unused"]),
        ("? select /*+ IndexOnlyScan(a) */ x from a where x >= 0", &["Index Only Scan", "!Unused"]),
        ("? select /*+ NoIndexScan(a) */ x from a where x = 1", &["Seq Scan", "!Unused"]),
        ("? select /*+ NoSeqScan(a) */ * from a where y >= 0", &["using a_y", "!Unused"]),
        (
            "? select /*+ BitmapScan(a a_x a_y) */ * from a where x = 1 and y = 1",
            &["BitmapAnd", "!Unused"],
        ),
        (
            "? select /*+ BitmapScan(a) */ * from a where x < 5",
            &["Bitmap Index Scan on a_x", "!Unused"],
        ),
        ("select /*+ BitmapScan(a) */ count(s), 'rows' from a where x < 5", &["50|rows"]),
        (
            "? select /*+ BitmapScan(c c_tags) */ * from c where tags @> '{1}'",
            &["on c_tags", "!Unused"],
        ),
        ("? select /*+ NoBitmapScan(c) */ * from c where tags @> '{1}'", &["Seq Scan", "!Unused"]),
    ];
    check(&mut with_tables().await, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn join_hints_choose_order_sides_and_methods() {
    let cases: &[(&str, &[&str])] = &[
        ("? select 1 from a join b on b.a = a.id where a.x = 1", &["Nested Loop"]),
        (
            "? select /*+ HashJoin(a b) */ 1 from a join b on b.a = a.id where a.x = 1",
            &["Hash Cond: (b.a = a.id)", "!Unused"],
        ),
        (
            "? select /*+ HashJoin(a b) Leading((a b)) */ 1 from a join b on b.a = a.id where a.x = 1",
            &["Hash Cond: (a.id = b.a)", "!Unused"],
        ),
        (
            "? select /*+ NoNestLoop(a b) */ 1 from a join b on b.a = a.id where a.x = 1",
            &["Hash Join", "!Unused"],
        ),
        (
            "? select /*+ NestLoop(a b) SeqScan(a) SeqScan(b) */ 1 from a join b on b.a = a.id where a.x = 1",
            &["Materialize", "!Unused"],
        ),
        (
            "select /*+ MaterializedJoin(a b) */ count(*), 'rows' from a join b on b.a = a.id where a.x = 1",
            &["20|rows"],
        ),
        (
            "? select /*+ Rows(a b #777) */ 1 from a join b on b.a = a.id where a.x = 1",
            &["!Unused"],
        ),
        (
            "explain select /*+ Rows(a b #777) */ 1 from a join b on b.a = a.id where a.x = 1",
            &["rows=777"],
        ),
        (
            "! /*+ Leading((b (c a))) */ select 1 from a join b on b.a = a.id join c on c.b = b.id",
            &["Leading((b (c a)))", "MaterializedJoin(a c)", "!Unused"],
        ),
        (
            "! /*+ Leading(a c b) */ select 1 from a join b on b.a = a.id join c on c.b = b.id",
            &["Join(a c)", "!Unused"],
        ),
        (
            "? /*+ Leading((b a)) HashJoin(a b) */ select 1 from a left join b on b.a = a.id",
            &["Hash Right Join", "!Unused"],
        ),
        (
            "? /*+ Leading((a b)) */ select 1 from a full join b on b.a = a.id",
            &["(a.id = b.a)", "!Unused"],
        ),
        ("? /*+ NestLoop(c v) */ select 1 from c join ab v on v.id = c.id", &["!Unused"]),
        (
            "? /*+ Unnest(b) */ select (select count(*) from b where b.a = a.id) from a where x = 1",
            &["Right Join", "!SubPlan", "!Unused"],
        ),
        (
            "? /*+ SeqScan(a#2) */ select 1 from a where x = 1 and y in (select y from a where x = 2)",
            &["using a_x", "Seq Scan", "!Unused"],
        ),
        ("? /*+ Parallel(a 2 hard) */ select sum(x) from a", &["DataFusion", "!Unused"]),
    ];
    check(&mut with_tables().await, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn explain_says_why_a_hint_was_not_used() {
    let cases: &[(&str, &[&str])] = &[
        ("? /*+ SeqScan(A) */ select * from a", &["SeqScan(A): the statement has no such alias"]),
        (
            "? /*+ IndexScan(a b_a) */ select * from a",
            &["IndexScan(a b_a): the table has no such index"],
        ),
        (
            "? /*+ IndexScan(a a_y) */ select * from a where x = 1",
            &["the index cannot serve", "using a_x"],
        ),
        (
            "? /*+ MergeJoin(a b) TidScan(a) */ select 1 from a join b on b.a = a.id where a.x = 1",
            &["MergeJoin(a b): Shanghai has no such method", "TidScan(a): Shanghai"],
        ),
        (
            "? /*+ HashJoin(a b) */ select 1 from a join b on a.x < b.z",
            &["cannot run by that method"],
        ),
        (
            "? /*+ Leading(b c a) */ select 1 from a left join b on b.a = a.id left join c on c.b = b.id",
            &["order is not legal"],
        ),
        (
            "? /*+ SeqScan(a) indexscan(a) */ select * from a where x = 1",
            &["SeqScan(a): a later hint", "Used Hints: IndexScan(a)"],
        ),
        ("? /*+ Set(role nobody) */ select * from a", &["the optimizer has no such setting"]),
        (
            "? /*+ SeqScan(a) Leading((a */ select * from a",
            &["Used Hints: SeqScan(a)", "syntax error: a closing"],
        ),
        ("show pg_hint_plan.parse_messages", &["log"]),
        ("set pg_hint_plan.parse_messages = info", &[]),
        (
            "select /*+ FULL(a) ))( */ x, 'row' from a where x = 3 and y = 3",
            &["3|row", r#"INFO: pg_hint_plan: hint syntax error at or near "FULL(a)""#],
        ),
        (
            "explain (format json) /*+ SeqScan(z) */ select * from a",
            &[r#""Hint": "SeqScan(z)""#, r#""Reason": "the statement"#],
        ),
        ("explain (format xml) /*+ SeqScan(z) */ select * from a", &["<Unused-Hint>"]),
        ("set pg_hint_plan.enable_hint = off", &[]),
        ("? /*+ SeqScan(a) */ select * from a where x = 1", &["using a_x", "enable_hint is off"]),
    ];
    check(&mut with_tables().await, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hints_reach_writes_views_partitions_and_routines() {
    let cases: &[(&str, &[&str])] = &[
        ("load 'pg_hint_plan'; create extension pg_hint_plan", &["CREATE EXTENSION"]),
        ("? update /*+ SeqScan(t) */ a t set s = 'u' where id = 1", &["Seq Scan", "!Unused"]),
        (
            "? delete /*+ IndexScan(a a_y) */ from a where x = 1 and y = 1",
            &["using a_y", "!Unused"],
        ),
        (
            "? /*+ HashJoin(a c) */ update a set s = 'u' from c where c.b = a.id",
            &["Hash Join", "!Unused"],
        ),
        (
            "? /*+ HashJoin(a c) */ merge into a using c on c.b = a.id when matched then delete",
            &["Hash", "!Unused"],
        ),
        (
            "? insert /*+ SeqScan(a) */ into b select -id from a where x = 1",
            &["Seq Scan", "!Unused"],
        ),
        (
            "? /*+ SeqScan(a) SeqScan(b) */ with d as (delete from b where id = 1 returning a) select 1 from a, d where x = 1",
            &["!Index", "!Unused"],
        ),
        ("? select * from ab where x = 1 /*+ SeqScan(b) */", &["Seq Scan on b", "!Unused"]),
        (
            "? /*+ IndexScan(p p_v) */ select * from p where v > 0",
            &["using p1_v_idx", "using p3_v_idx", "!Unused"],
        ),
        ("create table kid () inherits (b); create index on kid (a)", &[]),
        (
            "? /*+ IndexScan(b b_a) */ select * from b where a > 0",
            &["using b_a", "using kid_a_idx", "!Unused"],
        ),
        ("/*+ SeqScan(a) */ prepare hinted as select * from a where x = $1", &[]),
        ("prepare plain as select * from a where x = $1", &[]),
        ("? execute hinted(1)", &["Seq Scan", "!Unused"]),
        ("? execute plain(1)", &["using a_x"]),
        ("select '/*+ SeqScan(a) */', 'text' -- /*+ SeqScan(a) */", &["*/|text"]),
        (
            "select string_agg(id::text, ',') from a where x in (2, 1) and id < 150",
            &["1,101,2,102"],
        ),
        (
            "create function ids() returns text language plpgsql as $$ declare t text; begin select /*+ SeqScan(a) */ string_agg(id::text, ',') into t from a where x in (2, 1) and id < 150; return t; end $$",
            &[],
        ),
        ("select ids()", &["1,2,101,102"]),
    ];
    check(&mut with_tables().await, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_hint_passes_no_security_barrier() {
    let cases: &[(&str, &[&str])] = &[
        ("create view few with (security_barrier) as select * from a where x > 0", &[]),
        (
            "select /*+ SeqScan(a) NestLoop(a c) Leading((c a)) */ count(*), 'rows' from few join c on 1 / few.x > c.id",
            &["0|rows"],
        ),
    ];
    check(&mut with_tables().await, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn settings_avoid_a_method_unless_it_is_the_only_one() {
    let cases: &[(&str, &[&str])] = &[
        ("set enable_seqscan = off", &[]),
        ("? select * from a where y >= 0", &["using a_y"]),
        (
            "explain select * from a where s = 's' and x <> 1 order by s",
            &["Seq Scan on a  (cost=6.00.."],
        ),
        ("? /*+ SeqScan(a) */ select * from a where x = 1", &["Seq Scan"]),
        ("reset all; set enable_nestloop = off", &[]),
        ("? select 1 from a join b on b.a = a.id where a.x = 1", &["Hash Join"]),
        ("? select 1 from a join b on a.x < b.z", &["Nested Loop"]),
        ("reset all; set enable_hashjoin = off", &[]),
        ("? select 1 from a join b on b.z = a.y", &["Nested Loop", "!Hash"]),
        ("reset all; set enable_indexonlyscan = off; set enable_bitmapscan = off", &[]),
        ("? select x from a where x = 1", &["Index Scan"]),
        ("? select * from a where x = 1 or x = 2 or id = 5", &["!Bitmap"]),
        ("reset all; set enable_sort = off", &[]),
        ("? select * from a order by y", &["!Sort"]),
        ("reset all; set enable_incremental_sort = off", &[]),
        ("? select * from a order by x, s limit 1", &["!Incremental"]),
        ("reset all; set enable_hashagg = off", &[]),
        ("? select z, count(*) from b group by z", &["GroupAggregate"]),
        ("select z, count(*) from b group by z", &["4|400"]),
        ("reset all; set enable_partition_pruning = off", &[]),
        ("? select * from p where k = 1", &["p3"]),
        ("reset all; set join_collapse_limit = 1", &[]),
        ("! select 1 from a join b on b.a = a.id join c on c.b = b.id", &["Join(a b)"]),
        ("reset all", &[]),
        ("! select 1 from a join b on b.a = a.id join c on c.b = b.id", &["Join(b c)"]),
        (
            "? /*+ Set(enable_nestloop off) */ select 1 from a join b on b.a = a.id where a.x = 1",
            &["Hash Join", "!Unused"],
        ),
    ];
    check(&mut with_tables().await, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_outline_gives_its_plan_under_other_statistics() {
    let mut c = with_tables().await;
    let queries = [
        "select 1 from a join b on b.a = a.id join c on c.b = b.id where a.x = 1",
        "select s from a where x = 1 order by id limit 1",
        "select (select count(*) from b where b.a = a.id) from a where x = 1",
        "select x, count(*) from ab where x = 1 group by rollup (x, z)",
        "select * from a join p on p.v = a.id where a.x = 1",
        "update a set s = 'u' where x = 1 and y = 1",
    ];
    let mut before = Vec::new();
    for sql in queries {
        before.push((
            property(&mut c, "Outline", sql).await,
            property(&mut c, "Plan Identifier", sql).await,
        ));
    }
    check(&mut c, &[("update a set x = 1, y = id", &[]), ("analyze a", &[])]).await;
    for (sql, (outline, id)) in queries.into_iter().zip(before) {
        assert_ne!(property(&mut c, "Plan Identifier", sql).await, id, "{sql}");
        let hinted = format!("/*+ {outline} */ {sql}");
        assert_eq!(property(&mut c, "Plan Identifier", &hinted).await, id, "{hinted}");
        assert_eq!(property(&mut c, "Used Hints", &hinted).await, outline);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn ids_depend_on_neither_values_nor_partitions_nor_hints() {
    let mut c = with_tables().await;
    for (name, one, other) in [
        (
            "Plan Identifier",
            "select k from p where v = 1 and k < 400",
            "select k from p where v = 2 and k < 1500",
        ),
        (
            "Query Identifier",
            "select s from a where x = 1",
            "select /*+ SeqScan(a) */ s from a where x = 2",
        ),
    ] {
        assert_eq!(property(&mut c, name, one).await, property(&mut c, name, other).await);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pin_counts_for_all_queries_of_its_statement_or_for_none() {
    let mut c = with_tables().await;
    let sql = "with d as (delete from b where a = 1 returning z) select s from a, d where x = 1 and y = 1";
    let id = property(&mut c, "Query Identifier", sql).await;
    let pin = format!("select shanghai.pin_hints({id}, 'SeqScan(b) IndexScan(a a_y)')");
    let (plain, hinted) = (format!("? {sql}"), format!("? /*+ SeqScan(a) */ {sql}"));
    let cases: &[(&str, &[&str])] = &[
        (&pin, &[]),
        ("set enable_indexscan = off", &[]),
        (&hinted, &["Pin: used", "Seq Scan on b", "using a_y", "plan is pinned"]),
        ("reset all", &[]),
        ("drop index a_y", &[]),
        (&plain, &["Pin: skipped: IndexScan(a a_y): the table has no such index", "using b_a"]),
    ];
    check(&mut c, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pin_makes_no_exact_search_approximate() {
    let mut c = Database::new().connect().await;
    let tables: &[(&str, &[&str])] = &[
        ("create extension vector", &[]),
        ("create table e (id int primary key, v vector(2))", &[]),
        ("create index e_v on e using hnsw (v vector_l2_ops)", &[]),
    ];
    check(&mut c, tables).await;
    let sql = "select id from e order by v <-> '[1,1]' limit 2";
    let id = property(&mut c, "Query Identifier", sql).await;
    let pin = format!("select shanghai.pin_hints({id}, 'IndexScan(e e_v) Ordered(e)')");
    let (plain, hinted) = (format!("? {sql}"), format!("? /*+ NoIndexScan(e) */ {sql}"));
    let cases: &[(&str, &[&str])] = &[
        (&pin, &[]),
        (&plain, &["Pin: used", "using e_v"]),
        (&hinted, &["Pin: skipped", "Seq Scan on e"]),
        ("set enable_indexscan = off", &[]),
        (&plain, &["Pin: skipped", "Seq Scan on e"]),
    ];
    check(&mut c, cases).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn long_regular_expressions_are_refused_before_they_are_compiled() {
    let long = format!("? select /*+ IndexScanRegexp(a {}) */ * from a", r"\w".repeat(513));
    check(&mut with_tables().await, &[(&long, &["longer than 1 kB in all"])]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn hints_of_another_dialect_keep_a_statement_on_its_short_path() {
    // Only a plan of the optimizer has an outline.
    let cases: &[(&str, &[&str])] = &[
        ("! select /*+ IndexScan(a) */ s from a where id = 1", &["Outline"]),
        ("! select /*+ FIRST_ROWS(1) */ s from a where id = 1", &["no such hint", "!Outline"]),
    ];
    check(&mut with_tables().await, cases).await;
}
