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
async fn another_role_cannot_capture_what_a_cascade_reaches_by_an_implicit_cast() {
    let mut c = Database::new().connect().await;
    c.run("alter system set privileges = 'enforced'").await;
    let setup = c
        .run(
            "create role bob; grant create on schema public to bob;
             create cast (varchar as uuid) with inout as implicit;
             create table parent (id int primary key); grant delete on parent to bob;
             create table child (id int references parent on delete cascade, a uuid, b varchar);
             insert into parent values (1); insert into child values (1, uuidv4(), uuidv4());
             create function compare() returns trigger language plpgsql
                 as $$ begin raise 'equal: %', old.a = old.b; end $$;
             create trigger compare before delete on child for each row execute function compare();
             set role bob;
             create function always(uuid, varchar) returns boolean language plpgsql as 'begin return true; end';
             create operator = (leftarg = uuid, rightarg = varchar, function = always)",
        )
        .await;
    assert!(!setup.contains("ERROR"), "{setup}");
    let answer = c.run("delete from parent").await;
    assert!(answer.contains("equal: f"), "{answer}");
}
