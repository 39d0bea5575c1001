//! A SERIALIZABLE writer cannot commit after a view, routine or type that it used has changed.

use crate::harness::Database;

const SETUP: &str = "
    create table y (n int); create table fired (n int);
    create view v as select 1 as n;
    create function inlined() returns int language sql immutable as 'select 1';
    create function called() returns int language plpgsql as 'begin return 1; end';
    create function outer_call() returns int language plpgsql as 'begin return called(); end';
    create function pass() returns trigger language plpgsql as 'begin return new; end';
    create trigger pass before insert on fired for each row execute function pass();
    create domain small as int; create type mood as enum ('sad')";
const NEW_VIEW: &str = "create or replace view v as select 2 as n";
const NEW_BODY: &str =
    "create or replace function called() returns int language plpgsql as 'begin return 2; end'";

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_definition_fails_only_the_serializable_writers_that_used_it() {
    const FAILS: &str = "ERROR 40001";
    let cases = [
        ("serializable", "insert into y table v", NEW_VIEW, FAILS),
        ("serializable", "insert into y table v; create table own ()", NEW_BODY, "COMMIT"),
        ("serializable", "select called(); create table own ()", NEW_BODY, FAILS),
        ("serializable", "insert into y select inlined()", "drop function inlined", FAILS),
        ("serializable", "insert into y select outer_call()", NEW_BODY, FAILS),
        (
            "serializable",
            "insert into fired values (1)",
            "create or replace function pass() returns trigger language plpgsql as 'begin return null; end'",
            FAILS,
        ),
        (
            "serializable",
            "insert into y select 9::small",
            "alter domain small add check (value < 5)",
            FAILS,
        ),
        (
            "serializable",
            "insert into y select length('sad'::mood::text)",
            "alter type mood add value 'glad'",
            "COMMIT",
        ),
        (
            "serializable",
            "insert into y select length('sad'::mood::text)",
            "alter type mood rename value 'sad' to 'low'",
            FAILS,
        ),
        (
            "serializable",
            "insert into y select called()",
            "comment on function called is 'one'",
            "COMMIT",
        ),
        (
            "serializable",
            &format!("insert into y table v; {NEW_VIEW}"),
            "create table other ()",
            "COMMIT",
        ),
        ("serializable", "table v", NEW_VIEW, "COMMIT"),
        ("repeatable read", "insert into y select called()", NEW_BODY, "COMMIT"),
    ];
    for (isolation, statements, change, outcome) in cases {
        let db = Database::new();
        let mut changer = db.connect().await;
        let mut answers = changer.run(SETUP).await;
        let mut client = db.another_node().connect().await;
        answers += &client.run(&format!("begin isolation level {isolation}; {statements}")).await;
        answers += &changer.run(change).await;
        assert!(!answers.contains("ERROR"), "{answers}");
        let committed = client.run("commit").await;
        assert!(committed.starts_with(outcome), "{statements} beside {change}: {committed}");
    }
}
