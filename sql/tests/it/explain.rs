//! The output of EXPLAIN: its formats, options and counters. `golden_plans.rs` pins the choice of plans.

use crate::harness::{Client, Database};

async fn with_tables() -> Client {
    let mut c = Database::new().connect().await;
    c.expect(&[
        ("create table t (id int primary key, v int, s text)", "CREATE TABLE"),
        ("insert into t select g, g % 4, 'x' from generate_series(1, 20) g", "INSERT 0 20"),
    ])
    .await;
    c
}

/// The lines before the Guarantee line.
async fn plan(c: &mut Client, options: &str, sql: &str) -> String {
    let answer = c.run(&format!("explain ({options}) {sql}")).await;
    match answer.split_once("\nGuarantee: ") {
        Some((plan, _)) => plan.to_owned(),
        None => panic!("{sql:.200}\n{answer:.500}"),
    }
}

const COUNTS: &str = "analyze, costs off, timing off";

#[tokio::test(flavor = "multi_thread")]
async fn analyze_counts_rows_keys_and_filtered_rows() {
    let mut c = with_tables().await;
    let sql = "select id from t where id > 4 and v = 1 order by s";
    let expected = "\
Sort (actual rows=4 loops=1)
  Sort Key: s
  ->  Index Scan using t_pkey on t (actual rows=4 loops=1)
        Index Cond: (id > 4)
        Filter: (v = 1)
        Rows Removed by Filter: 12
        Store: keys=16 requests=1";
    assert_eq!(plan(&mut c, COUNTS, sql).await, expected);
}

#[tokio::test(flavor = "multi_thread")]
async fn an_offset_over_an_index_fetches_only_the_rows_behind_it() {
    let mut c = with_tables().await;
    c.expect(&[
        ("create index on t (v)", "CREATE INDEX"),
        ("set enable_seqscan = off", "SET"),
        ("set enable_sort = off", "SET"),
    ])
    .await;
    let got = plan(&mut c, COUNTS, "select s from t order by v limit 2 offset 15").await;
    assert!(got.ends_with("Store: keys=19 requests=2"), "{got}");
    // The scan itself leaves out the entries before the offset, so none of them is decoded.
    let got = plan(&mut c, COUNTS, "select v from t order by v limit 2 offset 15").await;
    assert!(got.contains("Index Only Scan") && !got.contains("rows=17"), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn reads_and_writes_by_key_count_their_keys() {
    let mut c = with_tables().await;
    for (sql, store) in [
        ("select v from t where id = 3", "Store: keys=1 requests=1"),
        ("select v from t where id > 15", "Store: keys=5 requests=1"),
        ("delete from t where id > 12 and v = 1", "Store: keys=8 requests=1"),
    ] {
        let got = plan(&mut c, COUNTS, sql).await;
        assert!(got.ends_with(store), "{got}");
    }
    let got = plan(&mut c, "costs", "select v from t order by id limit 2").await;
    assert!(got.starts_with("Limit") && got.lines().next().unwrap().contains(" rows=2 "), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn operators_in_datafusion_have_no_counts_of_their_own() {
    let mut c = with_tables().await;
    c.expect(&[("set executor = vectorized", "SET")]).await;
    let expected = "\
Custom Scan (DataFusion) (actual rows=4 loops=1)
  ->  Sort
        Sort Key: count(*)
        ->  HashAggregate
              Group Key: v
              ->  Seq Scan on t (actual rows=20 loops=1)
";
    let got = plan(&mut c, COUNTS, "select v, count(*) from t group by v order by 2").await;
    assert!(got.starts_with(expected), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn the_select_list_is_computed_above_the_sort_and_limit() {
    let mut c = with_tables().await;
    let got = plan(&mut c, "costs off, verbose", "select md5(s) from t order by v limit 3").await;
    assert!(got.starts_with("Limit\n  Output: md5(t.s)\n"), "{got}");
    assert_eq!(got.matches("md5").count(), 1, "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn returning_names_the_columns_of_joined_tables() {
    let mut c = with_tables().await;
    let sql = "update t set v = 0 from t u where u.id = t.v returning t.id, u.s";
    let got = plan(&mut c, "costs off, verbose", sql).await;
    assert!(got.starts_with("Update on t\n  Output: t.id, u.s\n"), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn analyze_marks_nodes_that_never_ran() {
    let mut c = with_tables().await;
    let got = plan(&mut c, COUNTS, "select v from t union all select id from t limit 1").await;
    assert!(got.ends_with("Seq Scan on t t_1 (never executed)"), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn subplans_name_the_outer_columns_and_count_their_loops() {
    let mut c = with_tables().await;
    let sql = "select (select b.v from t b where b.id > a.id order by b.id limit 1) \
               from t a where a.id <= 3";
    let got = plan(&mut c, COUNTS, sql).await;
    assert!(got.contains("  SubPlan 1\n    ->  Limit (actual rows=1 loops=3)"), "{got}");
    assert!(got.contains("Index Cond: (id > a.id)"), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn options_add_and_remove_figures() {
    let mut c = with_tables().await;
    let figures = ["(cost=", "(actual ", "time=", "Planning Time: ", "Execution Time: ", "Output:"];
    for (options, shown) in [
        ("costs", [true, false, false, false, false, false]),
        ("costs off, verbose", [false, false, false, false, false, true]),
        ("summary", [true, false, false, true, false, false]),
        ("analyze", [true, true, true, true, true, false]),
        ("analyze, timing off", [true, true, false, true, true, false]),
        ("analyze, summary off", [true, true, true, false, false, false]),
    ] {
        let got = c.run(&format!("explain ({options}) select v from t order by v")).await;
        assert_eq!(figures.map(|figure| got.contains(figure)), shown, "{options}\n{got}");
        assert!(!got.contains("WARNING"), "{got}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn yaml_and_xml_have_the_layout_of_postgresql() {
    let mut c = with_tables().await;
    let sql = "select v from t where s < 'a&b' order by v";
    let yaml = c.run(&format!("explain (format yaml, costs off) {sql}")).await;
    for part in ["- Plan: \n    Node Type: \"", "\n    Plans: \n      - Node Type: \""] {
        assert!(yaml.contains(part), "{yaml}");
    }
    let xml = c.run(&format!("explain (format xml, costs off) {sql}")).await;
    for part in ["\n  <Query>\n    <Plan>\n      <Node-Type>", "a&amp;b", "</Query>\n</explain>"] {
        assert!(xml.contains(part), "{xml}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn json_has_the_properties_of_postgresql() {
    let mut c = with_tables().await;
    let sql = "select v from t where id > 4 and s <> E'\"\\n' order by v desc";
    let got = c.run(&format!("explain (analyze, format json) {sql}")).await;
    let document = got.strip_suffix("\nEXPLAIN").unwrap();
    let read = c.prepare("select $1::jsonb #>> $2::text[]").await;
    for (path, expected) in [
        ("{0,Plan,Node Type}", "Sort"),
        ("{0,Plan,Sort Key,0}", "v DESC"),
        ("{0,Plan,Actual Rows}", "16"),
        ("{0,Plan,Plans,0,Parent Relationship}", "Outer"),
        ("{0,Plan,Plans,0,Relation Name}", "t"),
        ("{0,Plan,Plans,0,Index Name}", "t_pkey"),
        ("{0,Plan,Plans,0,Index Cond}", "(id > 4)"),
        ("{0,Plan,Plans,0,Filter}", "(s <> '\"\n'::text)"),
        ("{0,Plan,Plans,0,Store Keys}", "16"),
    ] {
        let value = c.execute(&read, &[document, path]).await;
        assert_eq!(value, format!("{expected}\nSELECT 1"), "{path}\n{document}");
    }
    for path in ["{0,Plan,Total Cost}", "{0,Plan,Plan Rows}", "{0,Execution Time}"] {
        let value = c.execute(&read, &[document, path]).await;
        assert!(value.starts_with(|c: char| c.is_ascii_digit()), "{path}: {value}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn names_and_literals_are_quoted() {
    let mut c = with_tables().await;
    c.run(r#"create table "My T" ("select" text, "a""b" int)"#).await;
    let sql = r#"select "a""b" + 1 from "My T" "X" where "select" = 'it''s' order by 1"#;
    let expected = r#"Sort
  Output: ("X"."a""b" + 1)
  Sort Key: ("X"."a""b" + 1)
  ->  Seq Scan on "My T" "X"
"#;
    let got = plan(&mut c, "costs off, verbose", sql).await;
    assert!(got.starts_with(expected), "{got}");
    let (nodes, _) = got.split_once("\nQuery Identifier: ").expect("VERBOSE shows the query id");
    assert!(nodes.ends_with(r#"Filter: ("X"."select" = 'it''s'::text)"#), "{got}");
}

#[tokio::test(flavor = "multi_thread")]
async fn only_analyze_runs_the_statement() {
    let mut c = with_tables().await;
    let sql = "with gone as (delete from t where id = (select max(id) from t) returning id) \
               select count(*) from gone";
    let got = plan(&mut c, "costs off", sql).await;
    assert!(got.contains("  CTE gone\n    ->  Delete on t"), "{got}");
    c.expect(&[("select count(*) from t", "20\nSELECT 1")]).await;
    plan(&mut c, COUNTS, sql).await;
    c.expect(&[("select count(*) from t", "19\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn execute_declare_and_create_table_as_show_their_query() {
    let mut c = with_tables().await;
    c.run("prepare q(int8) as select v from t where id > $1").await;
    let got = plan(&mut c, COUNTS, "execute q(15)").await;
    let scan = "Index Scan using t_pkey on t (actual rows=5 loops=1)\n  Index Cond: (id > $1)";
    assert!(got.starts_with(scan), "{got}");
    assert!(c.run("explain execute q(1, 2)").await.starts_with("ERROR 42601"));
    assert!(c.run("explain execute missing").await.starts_with("ERROR 26000"));
    for sql in ["declare c cursor for select v from t", "create table u as select v from t"] {
        assert_eq!(plan(&mut c, "costs off", sql).await, "Seq Scan on t");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn nested_projections_do_not_double_the_output() {
    let mut c = with_tables().await;
    let sql = (0..40).fold("select v::float8 as a from t".to_owned(), |inner, _| {
        format!("select a + a as a from ({inner} offset 0) s")
    });
    let got = plan(&mut c, "verbose", &sql).await;
    assert!(got.contains("...") && got.len() < 200_000, "{} bytes", got.len());
}

#[tokio::test(flavor = "multi_thread")]
async fn deep_plans_are_explained_in_linear_space() {
    let mut c = with_tables().await;
    let levels = 900;
    let sql = vec!["select v from t"; levels].join(" except all ");
    for format in ["text", "json"] {
        let got = c.run(&format!("explain (costs off, format {format}) {sql}")).await;
        assert_eq!(got.matches("Seq Scan").count(), levels, "{got:.300}");
        assert!(got.lines().all(|line| line.len() < 1000));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_subquery_tests_the_constant_conditions_on_a_system_table_once() {
    let mut c = with_tables().await;
    // As pg_dump asks for each function.
    let query = |bound: &str| {
        format!(
            "select sum((select count(*) from pg_cast where casttarget > {bound} and castsource > id::oid)) from t"
        )
    };
    let got = plan(&mut c, COUNTS, &query("1000")).await;
    let scan = got.lines().find(|line| line.contains("on pg_cast"));
    assert!(scan.is_some_and(|line| line.ends_with("loops=1)")), "{got}");
    assert!(got.contains("Filter: (pg_cast_1.casttarget > "), "{got}");
    let for_each_row = c.run(&query("(1000 + id - id)::oid")).await;
    assert_eq!(c.run(&query("1000")).await, for_each_row);
}
