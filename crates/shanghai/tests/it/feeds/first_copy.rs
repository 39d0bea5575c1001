//! A subscription's first copy has every table, and fits the stream that follows it.

use super::subscriber::subscribe;
use super::*;
use testkit::{Major, Postgres};

const TABLES: &str = "do $$ declare own text; begin
    foreach own in array '{rewritten, widened, truncated, left_, right_, recreated, renamed, indexed}'::text[] loop
        execute format('create table %I (id int primary key, a text, b text)', own);
    end loop;
    foreach own in array '{emptied, detached}'::text[] loop
        execute format('create table %1$s (id int primary key, a text, b text) partition by range (id);
                        create table parts.%1$s partition of %1$s default', own);
    end loop;
    -- The newest tables are copied first, and these keep all workers waiting.
    for n in 1..4 loop execute format('create table gate%s (id int, a text, b text)', n); end loop;
    end $$";
const ROWS: &str = "do $$ declare own text; begin
    for own in select tablename from pg_tables where schemaname = 'public' loop
        execute format('insert into %1$I select n, %1$L, n from generate_series(1, 3) n', own);
    end loop; end $$";
const CHANGES: &str = "
    alter table rewritten alter id type bigint;
    alter table widened add c text default 'new';
    update truncated set a = 'gone'; truncate truncated; insert into truncated values (9);
    update left_ set b = 'moved'; alter table left_ rename to spare; alter table right_ rename to left_; alter table spare rename to right_;
    delete from recreated; drop table recreated; create table recreated as select 1 id, 'new' a, 'too' b;
    update renamed set a = 'x'; alter table renamed rename a to c; alter table renamed rename b to a; alter table renamed rename c to b;
    create index on indexed (a);
    update emptied set a = 'gone'; truncate parts.emptied;
    update detached set a = 'gone'; alter table detached detach partition parts.detached";

#[test]
fn a_table_that_changes_before_its_turn_gets_a_new_snapshot() {
    let (postgres, node) = (Postgres::start(), crate::node());
    for (from, name) in [(postgres.server(), "of_postgresql"), (node.server(), "of_shanghai")] {
        psql(&node.server(), &format!("create database {name}"));
        let to = node.server().with_database(name);
        psql(&from, &format!("create schema parts; {TABLES}; {ROWS}"));
        psql(&to, &format!("create schema parts; {TABLES}; alter table widened add c text"));
        psql(&to, "alter table renamed drop a, add a text");
        psql(
            &from,
            "create publication p for tables in schema public with (publish_via_partition_root)",
        );
        let mut gates = session(&to);
        gates("begin; lock gate1, gate2, gate3, gate4");
        psql(
            &to,
            &format!(
                "create subscription {name} connection '{}' publication p with (disable_on_error)",
                from.url()
            ),
        );
        until(&to, "select count(*) from pg_locks where not granted", "4");
        psql(&from, CHANGES);
        gates("commit");
        until(&to, "select bool_and(status = 'streaming') from shanghai.subscriptions", "t");
        psql(&from, "insert into rewritten values (4)");
        until(&to, "select count(*) from rewritten", "4");
        converge(&from, &to);
    }
}

#[test]
fn tables_without_sent_columns_go_both_ways() {
    const SCHEMA: &str = "create table bare (); alter table bare replica identity full;
        create table computed (a int generated always as (1) stored); create publication p for all tables";
    const INSERTS: &str =
        "insert into bare select from generate_series(1, 2); insert into computed default values;
        insert into narrow default values";
    for major in Major::ALL {
        let (postgres, node) = (Postgres::start_at(major), crate::node_at(major));
        let (from, to) = (postgres.server(), node.server());
        psql(&from, &format!("{SCHEMA}; create table narrow (); {INSERTS}"));
        psql(&to, &format!("{SCHEMA}; create table narrow (id serial, note text)"));
        subscribe(&to, &from, "");
        let mut last = to.clone();
        // PostgreSQL 15 cannot subscribe to a table without columns, nor 18 to one with only generated columns.
        if matches!(major, Major::V18) {
            psql(&to, "drop publication p; create publication p for table bare, narrow");
            psql(&from, "create database onward");
            last = from.with_database("onward");
            psql(&last, &format!("{SCHEMA}; create table narrow (id int, note text)"));
            psql(
                &last,
                &format!("create subscription onward connection '{}' publication p", to.url()),
            );
        }
        let rows = "select count(*) from bare; table narrow order by 1";
        until(&last, rows, "2\n1|");
        psql(&from, &format!("{INSERTS}; delete from bare where ctid = '(0,1)'"));
        until(&last, rows, "3\n1|\n2|");
        until(&to, "table computed", "1\n1");
    }
}
