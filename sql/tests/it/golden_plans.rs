//! The plans that the optimizer chooses for the queries in `sql/tests/plans`, on the schemas beside them.
//!
//! A case is optional `#` comments, a statement, `----`, and its `EXPLAIN (COSTS OFF)` without the
//! Guarantee line. A blank line separates cases. `make bless` rewrites the plans: read the diff.

use crate::harness::Database;
use std::path::Path;

const SHOP: &str = include_str!("../plans/shop.sql");

async fn check(name: &str, schema: &str) {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/plans").join(name);
    let expected = std::fs::read_to_string(&path).unwrap();
    let mut c = Database::new().connect().await;
    for script in [schema, "analyze"] {
        let answer = c.run(script).await;
        assert!(!answer.contains("ERROR"), "{answer}");
    }

    let (mut cases, mut changes) = (Vec::new(), Vec::new());
    for case in expected.trim_end().split("\n\n") {
        let (head, old) = case.split_once("\n----").expect("a case has a line of four dashes");
        let sql: Vec<&str> = head.lines().filter(|line| !line.starts_with('#')).collect();
        let answer = c.run(&format!("explain (costs off) {}", sql.join("\n"))).await;
        let (plan, _) =
            answer.split_once("\nGuarantee: ").unwrap_or_else(|| panic!("{head}\n{answer}"));
        if plan != old.trim_start() {
            changes.push(format!("{head}\n---- expected{old}\n---- actual\n{plan}"));
        }
        cases.push(format!("{head}\n----\n{plan}\n"));
    }
    if std::env::var_os("UPDATE_GOLDENFILES").is_some() {
        std::fs::write(&path, cases.join("\n")).unwrap();
    } else {
        assert!(changes.is_empty(), "plans in {name} have changed:\n\n{}", changes.join("\n\n"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rewrites_give_the_pinned_plans() {
    check("rewrites.txt", SHOP).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn conditions_use_the_pinned_indexes() {
    check("indexes.txt", SHOP).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn joins_have_the_pinned_order_and_method() {
    check("joins.txt", SHOP).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn searches_use_the_pinned_inverted_indexes() {
    check("searches.txt", include_str!("../plans/documents.sql")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn unions_and_partitions_use_the_indexes_of_their_arms() {
    check("unions.txt", include_str!("../plans/unions.sql")).await;
}
