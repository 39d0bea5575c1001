//! UNDROP, UNTRUNCATE and copies of a database's past, on one node.

use crate::harness::{Client, Database, until};
use core_domain::Span;

const SHOP: &str = "create role clerk; create schema shop; set search_path = shop, public;
    create type mood as enum ('good', 'bad');
    create table customers (id serial primary key, name text unique, m mood default 'good', photo text);
    create table orders (id bigint generated always as identity, customer int references customers, total int check (total > 0));
    create index on orders (customer);
    insert into customers (name, photo) select 'c' || i, repeat(md5(i::text), i * 20) from generate_series(1, 30) i;
    insert into orders (customer, total) select i % 30 + 1, i from generate_series(1, 200) i;
    create view totals as select name, sum(total) from customers c join orders on customer = c.id group by 1;
    grant select on customers to clerk; comment on table customers is 'who buys';
    alter table customers enable row level security; create policy own on customers to clerk using (name = current_user)";
/// Rows and definitions.
const STATE: &str = "select (select md5(string_agg(c::text, ',' order by id)) from shop.customers c),
    (select md5(string_agg(t::text, ',' order by name)) from shop.totals t),
    (select relacl::text || relrowsecurity || obj_description(oid) from pg_class where oid = 'shop.customers'::regclass),
    (select string_agg(policyname || qual, ',') from pg_policies),
    (select string_agg(conname || convalidated, ',' order by conname) from pg_constraint where connamespace = 'shop'::regnamespace)";
const LISTED: &str = "select kind, name, command from shanghai.recoverable order by 1, 2";

async fn shop() -> (Database, Client, String) {
    let database = Database::new();
    let mut c = database.connect().await;
    succeeds(&mut c, "alter system set undrop_retention = '1h'").await;
    succeeds(&mut c, SHOP).await;
    let state = succeeds(&mut c, STATE).await;
    (database, c, state)
}

async fn succeeds(client: &mut Client, sql: &str) -> String {
    let answer = client.run(sql).await;
    assert!(!answer.contains("ERROR"), "{sql}: {answer}");
    answer
}

async fn says(client: &mut Client, sql: &str, part: &str) {
    let answer = client.run(sql).await;
    assert!(answer.contains(part), "{sql}: {answer}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_table_and_a_dropped_schema_come_back_whole() {
    let (_database, mut c, state) = shop().await;
    for (drop, undrop, listed) in [
        (
            "drop table customers cascade",
            "undrop table customers",
            "table|customers|DROP\nSELECT 1",
        ),
        (
            "drop table orders, customers cascade",
            "undrop table customers, orders",
            "table|orders|DROP\nSELECT 2",
        ),
        (
            "drop schema shop cascade",
            "undrop schema shop",
            "schema|shop|DROP\ntable|customers|DROP",
        ),
    ] {
        succeeds(&mut c, drop).await;
        succeeds(&mut c, "create table public.later (a int); alter table public.later add b int")
            .await;
        succeeds(&mut c, "begin; drop table later; rollback").await;
        says(&mut c, LISTED, listed).await;
        succeeds(&mut c, undrop).await;
        assert_eq!(c.run(STATE).await, state, "{drop}");
        succeeds(&mut c, "reindex (check) schema shop; alter table later rename to scratch; alter table scratch set (replication_factor = 1); drop table scratch").await;
        assert_eq!(c.run(LISTED).await, "SELECT 0");
        says(&mut c, undrop, "42704").await;
    }
    says(&mut c, "insert into customers (name) values ('new') returning id > 30", "t\n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_table_comes_back_as_its_transaction_has_left_it_and_beside_its_successor() {
    let (_database, mut c, _) = shop().await;
    let replace =
        "begin; alter table orders add note text default 'n'; delete from orders where total > 5;
        drop table orders cascade; create table orders (other int); commit";
    succeeds(&mut c, replace).await;
    succeeds(&mut c, "alter type mood rename to temper").await;
    says(&mut c, "undrop table orders", "42P07").await;
    succeeds(&mut c, "undrop table orders as old_orders").await;
    says(&mut c, "select count(*), min(note) from old_orders", "5|n").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_truncate_is_taken_back_beside_newer_rows() {
    let (_database, mut c, state) = shop().await;
    succeeds(&mut c, "truncate customers restart identity cascade; insert into customers (name) values ('early')").await;
    says(&mut c, "untruncate customers", "23505").await;
    succeeds(&mut c, "update customers set id = 1000").await;
    succeeds(&mut c, "undrop table customers as before").await;
    says(&mut c, "select count(*) from before", "30\n").await;
    succeeds(&mut c, "drop table before; untruncate customers; reindex (check) schema shop").await;
    says(&mut c, "delete from customers where name = 'early'", "DELETE 1").await;
    assert_eq!(c.run(STATE).await, state);
    says(&mut c, "insert into orders (total) values (1) returning id > 200", "t\n").await;
    says(&mut c, "untruncate customers", "42704").await;

    succeeds(&mut c, "truncate orders; alter table orders add check (total > 100)").await;
    says(&mut c, "untruncate orders", "23514").await;
    succeeds(&mut c, "alter table orders add extra int").await;
    says(&mut c, "untruncate orders", "55000").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_dropped_database_and_an_earlier_state_of_one_come_back() {
    let database = Database::new();
    let mut c = database.connect().await;
    succeeds(&mut c, "alter system set undrop_retention = '1h'").await;
    succeeds(&mut c, "create database live").await;
    let mut live = database.connect_with("live", "").await.unwrap();
    succeeds(&mut live, SHOP).await;
    let state = live.run(STATE).await;
    let then = live.run("select txid_current()").await.lines().next().unwrap().to_owned();
    succeeds(
        &mut live,
        "drop index orders_customer_idx; delete from orders; drop table customers cascade",
    )
    .await;
    succeeds(&mut c, &format!("create database earlier template live as of system time {then}"))
        .await;
    succeeds(&mut c, "drop database earlier").await;
    succeeds(&mut c, "undrop database earlier").await;
    let mut earlier = database.connect_with("earlier", "").await.unwrap();
    succeeds(&mut earlier, "set search_path = shop, public; reindex (check) schema shop").await;
    assert_eq!(earlier.run(STATE).await, state);

    // One node erases the old rows of a rewrite at once.
    succeeds(&mut live, "alter table orders alter total type numeric").await;
    says(&mut c, &format!("create database other template live as of system time {then}"), "72000")
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn what_has_expired_leaves_nothing_behind() {
    let (database, mut c, _) = shop().await;
    succeeds(&mut c, "drop schema shop cascade; create table public.later ()").await;
    succeeds(&mut c, "alter system set undrop_retention = 0").await;
    database.server.start_jobs();
    let undo = Span::prefix(core_domain::Key::system("undo/"));
    until("the entry and its history are gone", async || {
        database.stored(undo.clone()).await.is_empty()
    })
    .await;
    says(&mut c, "undrop schema shop", "42704").await;
    database.erase_dropped().await;
    assert!(database.stored(Span::all()).await.iter().all(|(key, _)| key.table().is_none()));
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_superuser_brings_objects_back() {
    let (_database, mut c, _) = shop().await;
    succeeds(&mut c, "alter system set privileges = 'enforced'").await;
    succeeds(&mut c, "alter schema shop owner to clerk; alter table orders owner to clerk; set role clerk; truncate orders").await;
    says(&mut c, "untruncate orders", "42501").await;
    says(&mut c, "undrop table orders as mine", "42501").await;
    assert_eq!(c.run(LISTED).await, "SELECT 0");
}
