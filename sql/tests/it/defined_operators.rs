//! What `defined_operators.slt` cannot show, because PostgreSQL accepts it.

use crate::harness::Database;

#[tokio::test(flavor = "multi_thread")]
async fn an_implied_operator_of_the_catalog_is_refused_for_a_bare_literal() {
    let mut c = Database::new().connect().await;
    c.run(
        "create table t (v varchar);
         create function never(varchar, varchar) returns boolean language sql as 'select false';
         create operator = (leftarg = varchar, rightarg = varchar, function = never);
         create operator >= (leftarg = varchar, rightarg = varchar, function = never)",
    )
    .await;
    for test in [
        "case v when 'a' then 1 end",
        "v between 'a' and 'b'",
        "nullif(v, 'a')",
        "v is distinct from 'a'",
        "(v, 1) = ('a', 1)",
        "(v, 1) in (('a', 1), ('b', 2))",
    ] {
        let answer = c.run(&format!("select {test} from t")).await;
        assert!(answer.starts_with("ERROR 0A000"), "{test}: {answer}");
    }
}
