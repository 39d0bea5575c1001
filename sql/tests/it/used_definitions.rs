//! A SERIALIZABLE writer cannot commit after a table, view, routine or type that it used has changed.

use crate::harness::Database;

const SETUP: &str = "
    create table y (n int); create table fired (n int);
    create view v as select 1 as n;
    create table x as select 2 as n;
    create table p (n int) partition by list (n); create table p1 partition of p for values in (1);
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
async fn copy_of_a_table_locks_it_and_heeds_the_snapshot() {
    let db = Database::new();
    let (mut changer, mut client) = (db.connect().await, db.connect().await);
    changer.run(SETUP).await;
    client.run("begin; copy x to stdout").await;
    let locked = changer.run("set lock_timeout = 10; truncate x").await;
    assert!(locked.contains("ERROR 55P03"), "{locked}");
    client.run("commit; begin isolation level repeatable read; select 1").await;
    changer.run("alter table x alter n type text").await;
    let copied = client.run("copy x to stdout").await;
    assert!(copied.starts_with("ERROR 40001"), "{copied}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_lock_that_has_ended_fails_no_commit() {
    for begin in [
        "begin isolation level repeatable read",
        "set consistency = causal; begin isolation level serializable",
    ] {
        let db = Database::new();
        let (mut locker, mut client, mut other) =
            (db.connect().await, db.connect().await, db.connect().await);
        locker.run(SETUP).await;
        locker.run("begin; table y; savepoint s; lock x; rollback to s").await;
        client.run(&format!("{begin}; table y")).await;
        other.run("begin; table x; commit; begin; lock p; commit").await;
        client.run("table x; table p; insert into y values (1)").await;
        assert_eq!(client.run("commit").await, "COMMIT", "{begin}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_changed_definition_fails_only_the_serializable_writers_that_used_it() {
    const FAILS: &str = "ERROR 40001";
    let unlocked = |read| format!("savepoint s; {read}; rollback to s; insert into y values (1)");
    let cases = [
        ("serializable", &unlocked("table v")[..], NEW_VIEW, FAILS),
        ("serializable", &unlocked("table x"), "truncate x", FAILS),
        ("serializable", &unlocked("copy x to stdout"), "alter table x rename to z", FAILS),
        ("serializable", &unlocked("table x"), "create index on x (n)", "COMMIT"),
        ("serializable", &unlocked("table p"), "truncate p1", FAILS),
        ("serializable", &unlocked("table p"), "alter table p attach partition x default", FAILS),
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
        ("serializable", "select called()", NEW_BODY, "COMMIT"),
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
