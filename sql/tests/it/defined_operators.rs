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

#[tokio::test(flavor = "multi_thread")]
async fn another_role_cannot_capture_what_a_definer_reaches_by_an_implicit_cast() {
    let mut c = Database::new().connect().await;
    c.run("alter system set privileges = 'enforced'").await;
    let setup = c
        .run(
            "create role bob; grant create on schema public to bob;
             create cast (varchar as uuid) with inout as implicit;
             create function compare(a uuid, b varchar) returns text security definer language plpgsql
                 as $$ begin return (a = b) || ' ' || uuid_extract_version(b); end $$;
             set role bob;
             create function always(uuid, varchar) returns boolean language plpgsql as 'begin return true; end';
             create operator = (leftarg = uuid, rightarg = varchar, function = always)",
        )
        .await;
    assert!(!setup.contains("ERROR"), "{setup}");
    c.expect(&[("select compare(uuidv4(), uuidv4()::varchar)", "false 4\nSELECT 1")]).await;
}
