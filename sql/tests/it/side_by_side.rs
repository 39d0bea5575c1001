//! Transactions that change the schema at the same time.

mod random;

use crate::harness::{Client, Database};
use core_domain::WaitGraph;
use std::time::Duration;

const SETUP: &str = "
    create role me login; create role other; create role team; create role staff; grant team to me;
    grant create on schema public to me;
    create schema s; create domain d as int; create type mood as enum ('sad');
    create sequence q; create collation c from \"C\";
    create function f(int) returns int language sql immutable as 'select 1';
    create function fire() returns trigger language plpgsql as 'begin return new; end';
    create table a (id int primary key, n int); create table b (id int primary key, n int);
    create table child (id int primary key, a int references a);
    create table p (k int) partition by list (k);
    create table p1 partition of p for values in (1); create table p2 partition of p for values in (2);
    create view v as select id from a; create view w as select id from b;
    create policy mine on b to me using (true); grant select on a to me";

async fn prepared(db: &Database) -> (Client, Client) {
    let mut client = db.connect().await;
    succeeds(&mut client, "alter system set privileges = 'enforced'").await;
    succeeds(&mut client, SETUP).await;
    (client, db.connect().await)
}

async fn succeeds(client: &mut Client, sql: &str) {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
}

/// Returns once a transaction waits for a key.
async fn await_lock_wait(db: &Database, waiter: &tokio::task::JoinHandle<String>, what: &str) {
    while db.kv.lock_waits().await.unwrap().is_empty() {
        assert!(!waiter.is_finished(), "no wait: {what}");
        tokio::time::sleep(Duration::from_millis(1)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn unrelated_changes_neither_wait_nor_fail() {
    let pairs = [
        (
            "create table x (id serial primary key, v d)",
            "create table y (id serial primary key, v d)",
        ),
        ("alter table a add m int", "alter table b add m int"),
        ("alter table a add m int", "alter table child add m int"),
        ("alter table a alter n type bigint", "truncate b"),
        ("create index on p1 (k)", "create index on p2 (k)"),
        ("create view x as select n from a", "create index on a (n)"),
        ("create table x (n int default f(1))", "create table y (n int default f(2))"),
        ("drop view v", "create schema t create table x (n int)"),
        ("create table x (whole b); commit; begin; alter table x add m int", "truncate b"),
        ("set local role me; drop owned by me", "revoke select on a from me; truncate b"),
        (
            "set local role me; create table x (t text default 'public.w public.q')",
            "drop view w; drop sequence q",
        ),
        (
            "set local role me; create view x as select public.w from (select 1 as w) public",
            "drop view w",
        ),
        ("grant select on b to me", "grant select on child to me"),
        ("create role x in role team", "create role y in role team"),
        ("set local role me; alter role me set work_mem = '8MB'", "alter role me nologin"),
        ("set local role me; alter role me set work_mem = '8MB'", "revoke select on a from me"),
        (
            "set local role me; alter role me password 'p'",
            "alter role me nologin; revoke team from me",
        ),
        ("set local role me; create table x (n int)", "revoke create on schema public from me"),
        ("set local role me; create table x (n int)", "alter role me nologin"),
        ("set local role me; grant select on a to other", "revoke select on a from me"),
        ("set local role me; grant select on a to other", "truncate a cascade"),
    ];
    for isolation in ["read committed", "repeatable read", "serializable"] {
        for (first, second) in pairs {
            let db = Database::new();
            let (mut a, mut b) = prepared(&db).await;
            let begin =
                format!("begin isolation level {isolation}; set local lock_timeout = 1; select 1");
            succeeds(&mut a, &format!("{begin}; {first}; reset role")).await;
            succeeds(&mut b, &format!("{begin}; {second}; commit")).await;
            succeeds(&mut a, "create table later (n int); insert into later values (1); commit")
                .await;
            let mut serial = prepared(&Database::new()).await.0;
            succeeds(
                &mut serial,
                &format!("{first}; reset role; {second}; create table later (n int)"),
            )
            .await;
            let mut fresh = db.copy().connect().await;
            assert_eq!(
                random::dump(&mut fresh).await,
                random::dump(&mut serial).await,
                "{first} | {second}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_related_change_waits_and_is_planned_again() {
    let cases = [
        ("create table x (n int)", "create table x (n int)", "ERROR 42P07"),
        ("create table x (n int)", "create table if not exists x (n int)", "CREATE TABLE\nNOTICE"),
        ("create table x (n int)", "create type x as enum ()", "ERROR 42710"),
        ("create index x on a (n)", "create index x on b (n)", "ERROR 42P07"),
        ("create role x", "alter role other rename to x", "ERROR 42710"),
        ("create table s.x (n int)", "drop schema s", "ERROR 2BP01"),
        ("drop schema s", "create table s.x (n int)", "ERROR 3F000"),
        ("create table x (v d[])", "drop domain d", "ERROR 2BP01"),
        ("drop type mood", "create view x as select 'sad'::mood::text", "ERROR 42704"),
        (
            "create table x (v d); insert into x values (0)",
            "alter domain d add check (value > 0)",
            "ERROR 23514",
        ),
        ("create table x (n int check (f(n) > 0))", "drop function f", "ERROR 2BP01"),
        (
            "create trigger t before insert on a execute function fire()",
            "drop function fire",
            "ERROR 2BP01",
        ),
        ("create table x (n int default nextval('q'))", "drop sequence q", "ERROR 2BP01"),
        ("create table x (t text collate c)", "drop collation c", "ERROR 2BP01"),
        ("create view x as select id from v", "drop view v", "ERROR 2BP01"),
        ("grant select on b to other", "drop role other", "ERROR 2BP01"),
        ("drop role other", "alter table b owner to other", "ERROR 42704"),
        ("drop view w", "grant select on w to me", "ERROR 42P01"),
        ("drop view w", "comment on view w is 'gone'", "ERROR 42P01"),
        ("drop view w", "drop table b", "DROP TABLE"),
        (
            "create view x as select 'q'::regclass::oid",
            "alter sequence q rename to r",
            "ALTER SEQUENCE",
        ),
        (
            "create table x (n int check (f(n) > 0)); commit; begin; alter table x alter n type int2",
            "create function f(int2) returns int language sql as 'select 2'",
            "CREATE FUNCTION",
        ),
        (
            "grant team to me with admin option; commit; begin; grant team to other granted by me",
            "revoke team from me",
            "ERROR 2BP01",
        ),
        (
            "grant team to me with admin option; commit; begin; grant team to other granted by me",
            "do $$ begin revoke team from me cascade; assert not pg_has_role('other', 'team', 'member'); end $$",
            "DO",
        ),
        (
            "grant team to me with admin option; commit; begin; revoke team from me",
            "do $$ begin set role me; grant team to other; end $$",
            "ERROR 42501",
        ),
        ("grant staff to other", "grant other to staff", "ERROR 0LP01"),
        ("grant select on b to other", "grant select on b to me", "GRANT"),
    ];
    for (first, second, expected) in cases {
        let db = Database::new();
        let (mut a, mut b) = prepared(&db).await;
        succeeds(&mut a, &format!("begin; {first}")).await;
        let waiter = tokio::spawn(async move { b.run(second).await });
        await_lock_wait(&db, &waiter, second).await;
        succeeds(&mut a, "commit").await;
        let answer = waiter.await.unwrap();
        assert!(answer.starts_with(expected), "{first} | {second}: {answer}");
        random::check_stored_catalog(&db, &db.copy()).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_with_changes_follows_those_of_others() {
    let db = Database::new();
    let (mut a, mut b) = prepared(&db).await;
    succeeds(&mut a, "begin; create temp table mine (n int); create table x (n int); savepoint s; create table y (n int)").await;
    succeeds(&mut b, "alter table b add check (n > 0); create table z (n int)").await;
    succeeds(
        &mut a,
        "insert into z values (1); insert into mine values (1); insert into y values (1)",
    )
    .await;
    assert!(a.run("insert into b values (1, 0)").await.starts_with("ERROR 23514"));
    succeeds(&mut b, "alter table a add note text default 'theirs'; insert into a values (1)")
        .await;
    succeeds(&mut a, "rollback to s; insert into x select length(note) from a; commit").await;
    b.expect(&[("select n, to_regclass('y') is null from x", "6|t\nSELECT 1")]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn oids_ascend_in_the_order_of_creation_on_all_nodes() {
    let one = Database::new();
    let mut clients = [one.connect().await, one.another_node().connect().await];
    let names: Vec<String> = (0..60).map(|n| format!("t{n}")).collect();
    for (n, name) in names.iter().enumerate() {
        succeeds(
            &mut clients[usize::from(n % 20 > 16)],
            &format!("create table {name} (n serial)"),
        )
        .await;
    }
    let listed = "select relname from pg_class where relname ~ '^t[0-9]+$' order by oid";
    clients[0].expect(&[(listed, &format!("{}\nSELECT 60", names.join("\n")))]).await;
}

/// The restart of the leader loses the locks on the objects.
#[tokio::test(flavor = "multi_thread")]
async fn a_change_that_ignores_the_locks_fails_their_holder() {
    for next in ["commit", "insert into s.x values (1)", "create table y (n int)"] {
        let [leader, other] = Database::cluster();
        let (mut a, _) = prepared(&other).await;
        succeeds(&mut a, "begin; create table s.x (n int)").await;
        let leader = leader.restart();
        succeeds(&mut leader.connect().await, "drop schema s").await;
        let answer = a.run(next).await;
        assert!(answer.starts_with("ERROR 40001"), "{next}: {answer}");
        succeeds(&mut a, "rollback; create table y (n int)").await;
        random::check_stored_catalog(&leader, &leader.another_node()).await;
    }
}
