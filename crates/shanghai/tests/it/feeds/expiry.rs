//! Rows expire on a subscriber before the publisher's changes of them arrive.

use super::subscriber::subscribe;
use super::*;
use testkit::Postgres;

const TABLES: &str = "
    create table t (id int primary key, ends timestamptz) with (ttl_expiration_expression = 'ends');
    create table parted (id int primary key, ends timestamptz) partition by range (id) with (ttl_expiration_expression = 'ends');
    create table part partition of parted default;
    create table carts (id int primary key, ends timestamptz) with (ttl_expiration_expression = 'ends');
    create table items (id int primary key references carts on delete cascade);
    create table notes (item int references items on delete cascade); alter table notes replica identity full";
const COUNT: &str =
    "select count(*) from (table t union all table parted union all table carts) own";

#[test]
fn expiry_on_both_ends_does_not_stop_a_subscription() {
    let node = crate::node();
    let (from, to) = (node.server(), node.server().with_database("postgres"));
    let each = |sql: &str| {
        psql(&from, &["t", "parted", "carts"].map(|own| sql.replace("$t", own)).join(";"))
    };
    psql(&from, "alter system set ttl_interval = '1s'");
    psql(&to, TABLES);
    psql(
        &from,
        &format!("{TABLES}; create publication p for all tables with (publish_via_partition_root)"),
    );
    subscribe(&to, &from, "");
    each("alter table $t set (ttl_pause = true); insert into $t select generate_series(1, 8)");
    psql(&from, "insert into items select id from carts; insert into notes table items");
    each("update $t set ends = '2001-01-01' where id not in (2, 5)");
    until(&to, COUNT, "6");
    psql(
        &from,
        "update t set ends = null where id < 7; update parted set id = -id, ends = null where id < 4; delete from carts where id < 4",
    );
    each("alter table $t reset (ttl_pause)");
    until(&from, COUNT, "11");
    psql(&from, "insert into t values (99)");
    converge(&from, &to);
    until(&to, "select apply_error_count from pg_stat_subscription_stats", "0");

    // The carts' items and notes have gone with them, and no update has those.
    psql(
        &from,
        "alter table carts set (ttl_pause = true); insert into notes table items; update carts set ends = '2001-01-01'",
    );
    until(&to, "select count(*) from items", "0");
    psql(&from, "update carts set ends = null");
    converge(&from, &to);
    until(&to, "select apply_error_count from pg_stat_subscription_stats", "0");
}

#[test]
fn an_update_of_an_expired_row_brings_back_its_large_values_and_dependents() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let (from, to) = (postgres.server(), node.server());
    let tables = "create extension citext;
        create table pages (id int primary key, ends timestamptz, body text, n int default 0);
        create table whole (like pages including all); alter table whole replica identity full;
        create table users (name citext primary key, ends timestamptz);
        create table posts (id int primary key, author citext references users on delete cascade, answers int references posts on delete cascade);
        create table likes (post int references posts on delete cascade); alter table likes replica identity full;
        create table visits (id int primary key, guest citext references users on delete set null);
        create table traces (guest citext references users on delete set null); alter table traces replica identity full";
    let each = |sql: &str| ["pages", "whole", "users"].map(|own| sql.replace("$t", own)).join(";");
    psql(&to, "alter system set ttl_interval = '1s'");
    psql(
        &to,
        &format!("{tables}; {}", each("alter table $t set (ttl_expiration_expression = 'ends')")),
    );
    psql(&from, &format!("{tables}; create publication p for all tables;
        insert into pages select id, null, string_agg(md5(id || '.' || n), '') from generate_series(1, 3) id, generate_series(1, 500) n group by id;
        insert into whole table pages; insert into users values ('a\"''n'), ('bob');
        insert into posts values (1, 'A\"''N', null), (2, null, 1), (3, null, 2); update posts set answers = 3 where id = 1;
        insert into likes select 3 from generate_series(1, 120); insert into visits values (1, 'a\"''n'); insert into traces values ('bob')"));
    subscribe(&to, &from, "");
    psql(&from, &each("update $t set ends = '2001-01-01'"));
    until(&to, &each("select count(*) from $t"), "0\n0\n0");

    // The snapshot waits for this transaction, so it has changes that the stream has yet to bring.
    let mut later = session(&from);
    later("begin; insert into posts values (4, null, 3); insert into likes values (3), (4)");
    psql(
        &from,
        "update pages set ends = null; update whole set ends = null; update users set ends = null where name <> 'bob'",
    );
    until(&from, "select count(*) from pg_replication_slots", "2");
    later("update pages set id = 9, n = 1 where id = 1; delete from pages where id = 2; commit");
    psql(&from, "insert into likes values (1)");
    for table in ["pages", "whole", "posts", "likes", "visits"] {
        let digest = format!(
            "select count(*), md5(string_agg(t::text, '' order by t::text)) from {table} t"
        );
        until(&to, &digest, &ask(&from, &digest).unwrap());
    }
    until(&to, "select apply_error_count from pg_stat_subscription_stats", "0");

    // Nothing tells which of the rows with NULL were bob's.
    psql(&from, "update users set ends = null");
    until(
        &to,
        "select error ~ 'expired rows of table .traces.*finished at' from shanghai.subscriptions",
        "t",
    );
}
