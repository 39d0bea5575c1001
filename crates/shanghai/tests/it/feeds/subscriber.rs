//! Shanghai follows a PostgreSQL.

use super::*;
use std::os::unix::fs::{MetadataExt, chown};
use testkit::{Major, Postgres, pki::Pki};

const PASSWORD: &str = "hunter2";

pub(super) fn subscribe(to: &Server, from: &Server, options: &str) {
    psql(to, &format!("create subscription s connection '{}' publication p {options}", from.url()));
    until(to, "select status, tables_copied = tables from shanghai.subscriptions", "streaming|t");
}

#[test]
fn every_kind_of_change_arrives_whatever_the_publishers_styles() {
    for (major, options) in [(Major::V15, "with (publish_via_partition_root)"), (Major::V18, "")] {
        let (postgres, node) = (Postgres::start_at(major), crate::node());
        let (from, to) = (postgres.server(), node.server());
        [&from, &to].into_iter().for_each(|server| run_file(server, "schema"));
        for setting in
            ["datestyle = 'sql, dmy'", "intervalstyle = sql_standard", "extra_float_digits = -5"]
        {
            psql(&from, &format!("alter role shanghai set {setting}"));
        }
        psql(&from, &format!("create publication p for all tables {options}"));
        psql(&from, "insert into typed (id, d, f, i) values (7, '2020-01-02', pi(), '-1 2:00'); insert into parted values (7, 'z', 7);
                     insert into plain select 7, string_agg(md5(n::text), ''), 7 from generate_series(1, 1000) n");
        subscribe(&to, &from, "");
        run_file(&from, "changes");
        // The large value is not sent again.
        psql(&from, "update plain set b = 8 where id = 7");
        converge(&from, &to);
        until(
            &to,
            "select apply_error_count + sync_error_count from pg_stat_subscription_stats",
            "0",
        );
        psql(&to, "drop subscription s");
        until(&from, "select count(*) from pg_replication_slots", "0");
    }
}

#[test]
fn columns_match_by_name_and_only_replica_triggers_fire_as_the_tables_owner() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let (from, to) = (postgres.server(), node.server());
    psql(
        &from,
        "create table t (id int primary key, a text); create table later (id int); create publication p for table t",
    );
    psql(&to, "alter system set privileges = enforced");
    psql(&to, "create role ann; create table later (id int primary key); create table fired (what text); grant all on fired to ann;
        create table t (own serial, a text, id bigint primary key references later); alter table t owner to ann;
        create function note() returns trigger language plpgsql as $$
            begin insert into public.fired values (concat_ws(' ', tg_name, tg_op, current_user)); return null; end $$;
        create trigger ordinary after insert on t for each row execute function note();
        create trigger rows after insert or update or delete on t for each row execute function note();
        create trigger whole after update or truncate on t execute function note();
        alter table t enable replica trigger rows, enable always trigger whole; create publication onward for table t");
    psql(&to, &create_slot("s"));
    subscribe(&to, &from, "");
    psql(&from, "truncate t; insert into t values (1, 'a'); update t set a = 'b'");
    until(
        &to,
        "table t; table fired order by 1",
        "1|b|1\nrows INSERT ann\nrows UPDATE ann\nwhole TRUNCATE ann",
    );
    assert_eq!([kinds(&to, "'onward'"), kinds(&to, "'onward', 'origin', 'none'")], ["BRTIUC", ""]);

    psql(
        &from,
        "insert into later values (1); alter publication p add table later; insert into later values (2)",
    );
    psql(&to, "alter subscription s refresh publication");
    psql(&from, "insert into later values (3)");
    until(&to, "table later order by 1", "1\n2\n3");
    refused(&to.with_database("postgres"), "drop database shanghai with (force)", "55006");
}

#[test]
fn a_conflict_stops_it_visibly_and_skips_nothing() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let (from, to) = (postgres.server(), node.server());
    psql(&from, "create table t (id int primary key, v int); create publication p for table t");
    psql(
        &to,
        "create domain small as int check (value < 100); create table t (id int primary key, v small); insert into t values (2, 9)",
    );
    subscribe(&to, &from, "with (binary)");
    psql(
        &from,
        "do $$ begin for n in 1..3 loop insert into t values (n, 0); commit; end loop; end $$",
    );
    until_health(&node, "subscription_failing");
    until(
        &to,
        "table t order by 1; select confl_insert_exists > 1 from pg_stat_subscription_stats",
        "1|0\n2|9\nt",
    );
    psql(&to, "delete from t");
    until(
        &to,
        "table t order by 1; select status from shanghai.subscriptions",
        "2|0\n3|0\nstreaming",
    );

    psql(&to, "alter subscription s set (disable_on_error)");
    for (change, error) in [
        ("update t set v = 1", "could not find the row"),
        ("update t set v = 100 where id = 2", "violates check"),
    ] {
        psql(&from, change);
        until(&to, &format!("select error ~ '{error}', job_id from shanghai.subscriptions"), "t|");
        let position =
            ask(&to, "select substring(error from 'finished at (.*)') from shanghai.subscriptions")
                .unwrap();
        psql(
            &to,
            &format!("alter subscription s skip (lsn = '{position}'); alter subscription s enable"),
        );
    }
    psql(&from, "delete from t where id = 3");
    until(&to, "table t", "2|0");

    psql(&to, "alter subscription s disable");
    psql(&from, "insert into t values (4, 0)");
    until(
        &from,
        "select count(*) from pg_replication_slot_advance('s', pg_current_wal_lsn())",
        "1",
    );
    psql(&to, "alter subscription s enable");
    until(&to, "select error ~ 'and the subscription only at' from shanghai.subscriptions", "t");
}

#[test]
fn it_logs_in_over_tls_with_scram_and_shows_the_password_to_its_author_alone() {
    let (mut postgres, pki, node) = (Postgres::start(), Pki::create(), crate::node());
    let (from, admin, data) = (postgres.server(), node.server(), postgres.data_dir());
    pki.issue("server");
    for name in ["server.crt", "server.key"] {
        std::fs::copy(pki.path(name), data.join(name)).unwrap();
        chown(data.join(name), Some(data.metadata().unwrap().uid()), None).unwrap();
    }
    std::fs::write(
        data.join("pg_hba.conf"),
        "host all shanghai all trust\nhostssl all all all scram-sha-256\n",
    )
    .unwrap();
    psql(
        &from,
        &format!(
            "create user feeder superuser password '{PASSWORD}'; create table t as select 1 a; create publication p for table t"
        ),
    );
    psql(&from, "alter system set ssl = on");
    postgres.crash();
    for setting in ["privileges = enforced", "log_min_duration_statement = 0"] {
        psql(&admin, &format!("alter system set {setting}"));
    }
    psql(
        &admin,
        "create user ann in role pg_create_subscription; create user bob in role pg_monitor; grant create on database shanghai to ann; create table t (a int)",
    );
    let [ann, bob] = ["ann", "bob"].map(|user| Server { user: user.into(), ..admin.clone() });
    let create = |more: &str| {
        format!(
            "create subscription s connection '{} user=feeder password={PASSWORD} {more}' publication p",
            from.url()
        )
    };
    let (trusted, other) = (format!("sslrootcert={}", pki.path("ca.crt")), Pki::create());
    let mut shown = vec![
        refused(&ann, &create("user=shanghai"), "2F003"),
        refused(&ann, &create(&trusted), "42501"),
        refused(&ann, &(create("") + " with (password_required = false)"), "42501"),
        refused(&ann, &create("sslmode=disable"), "08006"),
        refused(&ann, &create("nonsense"), "42601"),
        refused(
            &admin,
            &create(&format!("sslmode=verify-ca sslrootcert={}", other.path("ca.crt"))),
            "08006",
        ),
        refused(&admin, &create(&format!("sslmode=verify-full host=localhost {trusted}")), "08006"),
    ];
    psql(&admin, &(create(&format!("sslmode=verify-full {trusted}")) + " with (enabled = false)"));
    psql(&admin, "drop subscription s");
    psql(&ann, &create("sslmode=require channel_binding=require"));
    until(&ann, "select error ~ 'cannot SET ROLE' from shanghai.subscriptions", "t");
    psql(&admin, "alter table t owner to ann");
    until(&ann, "table t", "1");
    refused(&bob, "alter subscription s disable", "42501");
    assert!(psql(&ann, "select subconninfo from pg_subscription").contains(PASSWORD));
    psql(&admin, "alter subscription s owner to bob");
    let views = "table pg_subscription; table shanghai.subscriptions; table shanghai.jobs; table shanghai.events; table pg_stat_activity; table pg_stat_statements";
    shown.extend([psql(&admin, views), psql(&bob, views), node.log()]);
    shown.iter().for_each(|text| assert!(!text.contains(PASSWORD), "{text}"));
}

#[test]
fn it_follows_partitions_with_keys_of_their_own_and_waits_for_a_lock_without_a_timeout() {
    let node = crate::node();
    let (from, to) = (node.server(), node.server().with_database("postgres"));
    for server in [&from, &to] {
        psql(server, "create table t (k int, id int) partition by list (k);
             create table a partition of t (primary key (id)) for values in (1); create table b partition of t (primary key (id)) for values in (2)");
    }
    psql(
        &from,
        "create publication p for table t with (publish_via_partition_root); alter database shanghai set wal_sender_timeout = '3s'",
    );
    subscribe(&to, &from, "");
    psql(&from, "insert into t values (1, 1), (2, 1); delete from t where k = 2");
    psql(&from, "alter publication p set (publish_via_partition_root = false)");
    let mut blocker =
        testkit::simple_client::BlockingClient::connect(&to, overtime::LIMIT).unwrap();
    blocker.query("begin; lock t").unwrap();
    psql(&from, "insert into t values (2, 2)");
    blocker.query("select pg_sleep(5); commit").unwrap();
    converge(&from, &to);
    assert!(!node.log().contains("consumer was silent"));
    psql(&from, "drop publication p");
    until(&to, "select warning ~ 'publication \"p\" does not exist' from shanghai.jobs", "t");
}
