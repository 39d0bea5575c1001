//! Rows expire on a subscriber before the publisher's changes of them arrive.

use super::subscriber::subscribe;
use super::*;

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
fn expiry_on_both_ends_stops_a_subscription_only_if_rows_would_be_lost() {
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

    // The cart's items have gone with it, and no update has them.
    psql(&from, "alter table carts set (ttl_pause = true); update carts set ends = '2001-01-01'");
    until(&to, "select count(*) from items", "0");
    psql(&from, "update carts set ends = null");
    until(&to, "select error ~ 'may have expired here' from shanghai.subscriptions", "t");
}
