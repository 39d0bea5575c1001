//! `shanghai migrate`.

mod random_schema;
mod seeded;

use super::*;
use std::process::{Command, Stdio};
use testkit::simple_client::BlockingClient;
use testkit::{Major, Postgres, pgbench};

fn migrate(from: &Server, to: &[NodeProcess], flags: &[&str]) -> Command {
    let mut command = from.command_of(Major::V18, binary().to_str().unwrap());
    command.args(["migrate", "--from", &from.url(), "--to", &url_of(to)]).args(flags);
    command
}

fn failure(mut command: Command) -> String {
    let output = command.output().unwrap();
    assert!(!output.status.success());
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

#[track_caller]
fn success(mut command: Command) -> String {
    let output = command.output().unwrap();
    let report = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    assert!(output.status.success(), "{report}");
    report
}

#[track_caller]
fn assert_names(report: &str, causes: &[&str]) {
    for cause in causes {
        assert!(report.contains(cause), "no {cause:?} in:\n{report}");
    }
}

fn end_with(signal: &str, child: &mut std::process::Child) {
    output_of(Command::new("sh").args(["-c", &format!("kill -{signal} {}", child.id())])).unwrap();
    child.wait().unwrap();
}

fn session(server: &Server) -> BlockingClient {
    BlockingClient::connect(server, overtime::LIMIT).unwrap()
}

#[test]
fn a_change_on_either_side_prevents_the_cut_over() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    psql(&from, "create table p (id int primary key) partition by range (id); create table old partition of p for values from (0) to (9);
        insert into p values (1); create user boss superuser; create user app password 'a'; create role staff; grant staff to app; create role api");
    psql(&to, "create role api; alter role api set app.key = 'secret'; create role leftover");
    assert_names(&success(migrate(&from, &nodes, &[])), &["only on Shanghai: the role leftover"]);
    let is_leaked = "select obj_description(oid, 'pg_publication') ~ 'secret' from pg_publication";
    assert_eq!(ask(&from, is_leaked).unwrap(), "f");
    psql(&from, "drop table old; drop role boss; create role newcomer; revoke staff from app;
        alter role app password 'b' createdb; grant select on p to app; alter database shanghai set lock_timeout = '1min'");
    psql(&to, "create index extra on p (id)");
    for side in [&from, &to] {
        psql(
            side,
            "alter role app set statement_timeout = '1min'; create table alike (v varchar(5) check (v in ('a', 'b')))",
        );
    }
    let mut application = session(&from);
    let report = failure(migrate(&from, &nodes, &["--cut-over"]));
    assert_names(
        &report,
        &[
            "only on Shanghai: CREATE TABLE public.old",
            "only on Shanghai: the role boss",
            "only on the source: the role newcomer",
            "membership in staff",
            "another password",
            "CREATEDB",
            "only on the source: GRANT SELECT",
            "lock_timeout",
            "only on Shanghai: CREATE INDEX extra",
        ],
    );
    assert!(
        ["are equal", "statement_timeout", "alike"].iter().all(|own| !report.contains(own)),
        "{report}"
    );
    assert_eq!(application.query("insert into alike values ('a')").unwrap(), ["INSERT 0 1"]);
    assert_eq!(
        ask(&to, "select count(*) from pg_database where datname ~ 'scratch'").unwrap(),
        "0"
    );
    assert_names(
        &success(migrate(&from, &nodes, &["--cut-over", "--allow-differences"])),
        &["the role boss", "apart from those of tables that only Shanghai has", "Writes paused"],
    );
}

#[test]
fn a_change_after_the_comparison_or_an_interrupt_undoes_the_pause() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    psql(&from, "create table t (id int primary key, n int); insert into t values (1, 1)");
    success(migrate(&from, &nodes, &[]));
    // As a command leaves it that is killed during a comparison.
    let oid = ask(&to, "select oid from pg_database where datname = current_database()").unwrap();
    psql(&to, &format!("create database shanghai_migrate_scratch_{oid}"));
    success(migrate(&from, &nodes, &[]));
    let scratches = "select count(*) from pg_database where datname ~ 'scratch'";
    assert_eq!(ask(&to, scratches).unwrap(), "0");
    let mut blocker = session(&from.with_database("postgres"));
    let is_waiting = "select count(*) from pg_stat_activity where wait_event_type = 'Lock' and query ~ '^ALTER DATABASE'";
    // This lock takes no transaction id, which the comparison's slot would wait for. It holds back the pause.
    let mut hold_pause = |change: &str| {
        blocker.query("begin; lock pg_db_role_setting in share mode").unwrap();
        let mut command = migrate(&from, &nodes, &["--cut-over", "--stream-back"]);
        let child = command.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
        until(&from, is_waiting, "1");
        psql(&from, change);
        blocker.query("commit").unwrap();
        child
    };
    let error_of = |child: std::process::Child| {
        String::from_utf8(child.wait_with_output().unwrap().stderr).unwrap()
    };

    assert_names(&error_of(hold_pause("create role latecomer")), &["changed during the cut-over"]);
    psql(&from, "drop role latecomer");

    let mut fencing = hold_pause("begin; update t set n = 1; prepare transaction 'p'");
    overtime::blocking_until(|| ask(&from, "show transaction_read_only").as_deref() == Ok("on"));
    end_with("INT", &mut fencing);
    psql(&from, "rollback prepared 'p'");
    psql(&from, "update t set n = 1");

    assert_names(
        &error_of(hold_pause("alter table t alter n type int using n + 1")),
        &["public.t differs"],
    );
    psql(&from, "insert into t values (2, 2)");
    until(&to, "select count(*) from t; select count(*) from pg_replication_slots", "2\n0");
}

#[test]
fn no_statement_on_the_source_fails_because_of_the_publication() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    psql(&from, "create user app; grant create on schema public to app; set role app; create domain code as int;
        create table a (id int primary key, n int); create table b (id code primary key, n int); create table c (id int primary key, n int);
        create table d (id int not null, n int); create unique index d_id on d (id); alter table d replica identity using index d_id;
        create table e (id int, n int); create table f (id int primary key, n int); create table \"G g\" (id int primary key, n int);
        create table h (id int primary key, n int) partition by list (id); create table h1 partition of h default; create table refers (id int references c)");
    let changes = [
        ("a", "alter table a drop constraint a_pkey", true),
        ("b", "drop domain code cascade", true),
        ("c", "alter table c replica identity nothing", true),
        ("d", "drop index d_id", true),
        (
            "e",
            "alter table e add g int generated always as (n) stored; update e set n = n; alter table e drop g",
            false,
        ),
        ("f", "alter table f set unlogged; update f set n = n; alter table f set logged", false),
        (
            "\"G g\"",
            "do $$ begin execute 'alter table \"G g\" set un' || 'logged'; end $$; alter table \"G g\" set logged",
            false,
        ),
        ("h", "alter table h drop constraint h_pkey", true),
        ("later", "create table later as select 1 n union select 2", true),
    ];
    for (table, ..) in &changes[..8] {
        psql(&from, &format!("insert into {table} values (1, 1), (2, 2)"));
    }
    success(migrate(&from, &nodes, &[]));
    for (table, change, lasts) in changes {
        let change = format!("set role app; {change}");
        psql(
            &from,
            &format!("{change}; delete from {table} where n = 1; update {table} set n = 3"),
        );
        if lasts {
            psql(&to, &change);
        }
    }
    psql(&from, "create table passing as select 1 n; delete from passing; drop table passing");
    success(migrate(&from, &nodes, &["--cut-over"]));
    for (table, ..) in changes {
        assert_eq!(ask(&to, &format!("select n from {table}")).unwrap(), "3", "{table}");
    }
    let left = "table pg_event_trigger; select relname, relreplident from pg_class where relkind = 'r' and oid > 16384 and relreplident <> 'd'";
    assert_eq!(ask(&from, left).unwrap(), "c|n");
}

#[test]
fn updates_go_on_while_an_identity_index_is_dropped_concurrently() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    let each = |tables: &[&str], sql: &str| {
        Vec::from_iter(tables.iter().map(|own| sql.replace("$t", own))).join(";")
    };
    let (all, by_index) =
        (["early", "late", "kept", "grown"], "alter table $t replica identity using index $t_id");
    let table = "create table $t (id int not null, n int); create unique index $t_id on $t (id); insert into $t values (1, 1)";
    psql(&from, &each(&all, table));
    psql(&from, &each(&["early", "kept", "grown"], by_index));
    success(migrate(&from, &nodes, &[]));
    for side in [&to, &from] {
        psql(side, &each(&["late"], by_index));
        psql(side, "alter index kept_id rename to renamed");
        psql(side, "alter table grown add g int generated always as (n) stored");
    }
    let mut application = session(&from);
    for table in ["early", "late"] {
        // The statement has invalidated the index when it waits for this transaction.
        application.query(&format!("begin; table {table}")).unwrap();
        let drop_index = format!("drop index concurrently {table}_id");
        std::thread::scope(|scope| {
            scope.spawn(|| psql(&from, &drop_index));
            until(&from, "select count(*) from pg_index where not indisvalid", "1");
            let updated = ask(&from, &each(&all, "update $t set n = n + 1"));
            application.query("commit").unwrap();
            updated.unwrap();
        });
        psql(&to, &drop_index);
    }
    success(migrate(&from, &nodes, &["--cut-over"]));
    assert_eq!(ask(&to, &each(&all, "select n from $t")).unwrap(), "3\n3\n3\n3");
    let identities = "select relname, relreplident from pg_class where relkind = 'r' and oid > 16384 and relreplident <> 'd' order by 1";
    assert_eq!(ask(&from, identities).unwrap(), "grown|i\nkept|i");
}

#[test]
fn the_subscription_goes_on_when_the_command_ends_during_the_comparison() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    psql(&from, "create table t (a text)");
    success(migrate(&from, &nodes, &[]));
    // The comparison's slot waits for this transaction.
    let mut running = session(&from);
    running.query("begin; insert into t values ('open')").unwrap();
    let slots = "select count(*) from pg_replication_slots";
    for signal in ["INT", "KILL"] {
        let mut comparing = migrate(&from, &nodes, &[]).stdout(Stdio::null()).spawn().unwrap();
        until(&from, slots, "2");
        end_with(signal, &mut comparing);
        psql(&from, &format!("insert into t values ('{signal}')"));
        until(&to, "select max(a) from t", signal);
        until(&from, slots, "1");
    }
    running.query("rollback").unwrap();

    // As just before a first run enables it, the subscription has its table and has not copied it.
    let name = ask(&to, "select name from shanghai.subscriptions").unwrap();
    psql(&to, &format!("alter subscription {name} disable"));
    psql(&to, "truncate t");
    for action in ["drop", "add"] {
        psql(&from, &format!("alter publication {name} {action} table t"));
        psql(&to, &format!("alter subscription {name} refresh publication"));
    }
    psql(&from, "create table unknown ()");
    assert_names(&failure(migrate(&from, &nodes, &[])), &["public.unknown is new"]);
    until(&to, "select count(*) from t", "2");
}

#[test]
fn large_values_and_large_objects_move() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    psql(&to, "alter system set privileges = 'enforced'");
    psql(&from, "create table page (id int primary key, views int, body text); insert into page values (1, 0, repeat('x', 70000000));
        create role ann; create role bob; create role eve;
        select lo_from_bytea(n, convert_to(repeat(md5(n::text), n), 'UTF8')) from generate_series(1, 250) n;
        select lo_put(2, 100000, 'far'), lo_truncate(lo_open(3, 131072), 8192), lo_from_bytea(4000000000, repeat('y', 5000000)::bytea);
        alter large object 1 owner to ann; comment on large object 1 is 'it''s one';
        grant select on large object 1 to bob with grant option; set role bob; grant select on large object 1 to eve");
    assert_names(&success(migrate(&from, &nodes, &[])), &["251 large objects"]);
    psql(&from, "update page set views = 1; insert into page values (2, 0, repeat('z', 5000000));
        select lo_unlink(4), lo_unlink(250), lo_put(5, 3, 'changed'), lo_create(300); grant update on large object 6 to public");
    success(migrate(&from, &nodes, &["--cut-over"]));
    let all = "select id, views, md5(body) from page order by 1;
        select oid, md5(lo_get(oid)), case when oid = 1 then concat(lomowner::regrole, lomacl) end,
            has_largeobject_privilege('eve', oid, 'update'), obj_description(oid, 'pg_largeobject') from pg_largeobject_metadata order by 1";
    assert_eq!(ask(&to, all).unwrap(), ask(&from, all).unwrap());
}

#[test]
fn check_names_what_would_stop_the_move() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let from = postgres.server();
    psql(&from, "create table shifting (id int primary key deferrable);
        create table huge as select repeat('x', 30000000) a, repeat('y', 30000000) b;
        create table fitting as select repeat('x', 2000000)::bytea, 'huge'::regclass, '{0,999999}'::regtype[], null::regrole;
        create domain callee as regproc;
        create table names as select 'abs(int)'::regprocedure::regproc::callee, '{pg_toast.pg_toast_1255}'::regclass[] tables;
        create schema lib; create function lib.base(int) returns int immutable return 1; create table indexed (a int);
        create function keyed(int) returns int immutable language plpgsql as 'begin return base($1); end'; create index on indexed (keyed(a))");
    psql(&nodes[0].server(), "alter system set query_memory = '32MB'");
    let report = failure(migrate(&from, &nodes, &["--check"]));
    assert_names(
        &report,
        &[
            "public.shifting has a deferrable primary key",
            "public.huge has a row over",
            "public.names.callee has a value that cannot be read",
            "public.names.tables has a value that cannot be read",
            "public.keyed(integer) uses base",
        ],
    );
    assert!(!report.contains("fitting"), "{report}");
    assert_eq!(ask(&from, "table pg_publication; table pg_event_trigger").unwrap(), "");
}

#[test]
fn awkward_rows_move_there_and_back() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    run_file(&from, "awkward");
    let report = failure(migrate(&from, &nodes, &["--cut-over", "--stream-back"]));
    assert_names(
        &report,
        &["both sides are equal", "could not follow", "public.is_fine(integer) uses doubled"],
    );
    psql(&from, "update checked set n = 7; insert into naming table naming");
    for side in [&from, &to] {
        psql(side, "alter function is_fine set search_path = public");
    }
    success(migrate(&from, &nodes, &["--cut-over", "--stream-back"]));
    let values = "select n, d from checked; select distinct class = 'public.json'::regclass, role, pair from naming; table counted; select nextval('json_array')";
    assert_eq!(ask(&to, values).unwrap(), "7|-1\nt|\"Ann Lee\"|(checked,{amount})\n2\n6");
    refused(&to, "insert into checked values (1, 1)", "23514");

    psql(&to, "delete from json where n = 1; update json set n = 3; delete from naming");
    assert_names(&success(migrate(&from, &nodes, &[])), &["has caught up"]);
    assert_eq!(
        ask(&from, "select n from public.json; select count(*) from naming").unwrap(),
        "3\n0"
    );
    psql(&to, "create table later as select 1 a; delete from later");
    assert_names(&failure(migrate(&from, &nodes, &[])), &["does not follow", "public.later"]);
    psql(&to, "alter system set health_stall_max = '7s'");
    psql(&to, "alter table json add more int; update json set more = 1");
    assert_names(&failure(migrate(&from, &nodes, &[])), &["the way back has stopped"]);
    // PostgreSQL connects every five seconds, and fails again.
    until_health(&nodes[0], "blocked by a slot's consumer");

    drop_way_back(&from);
    psql(&to, "create table last as select 1 a; delete from last");
    success(migrate(&from, &nodes, &[]));
    assert_eq!(ask(&to, "table pg_publication").unwrap(), "");
}

fn drop_way_back(source: &Server) {
    let name = ask(source, "select subname from pg_subscription").unwrap();
    let mut admin = session(source);
    admin.query("set default_transaction_read_only = off").unwrap();
    assert_eq!(
        admin.query(&format!("drop subscription {name}")).unwrap().last().unwrap(),
        "DROP SUBSCRIPTION"
    );
}

#[test]
fn the_environment_completes_the_urls_as_in_libpq() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let services = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&services, "[other]\nsslmode=disable\n[strict]\nsslmode=require\n").unwrap();
    // The source's host, port, user and database come from the environment. --abandon runs no program that uses libpq.
    let abandon = |from: &str, variable: &str, value: &str| {
        let mut command = postgres.server().command(binary().to_str().unwrap());
        let to = format!("{} sslmode=prefer", node.server().url());
        command.args(["migrate", "--abandon", "--from", from, "--to", &to]);
        command.env("PGSERVICEFILE", services.path()).env(variable, value);
        command
    };
    for (variable, value, cause) in [
        ("PGSSLMODE", "require", "does not offer TLS"),
        ("PGREQUIRESSL", "1", "does not offer TLS"),
        ("PGSERVICE", "strict", "does not offer TLS"),
        ("PGSSLMODE", "requier", "sslmode must be one of"),
        ("PGTARGETSESSIONATTRS", "standby", "does not meet"),
    ] {
        assert_names(&failure(abandon("keepalives=1", variable, value)), &["--from", cause]);
    }
    success(abandon("sslmode=disable", "PGSSLMODE", "require"));
}

#[test]
fn only_a_superuser_may_have_a_subscription_skip_checks() {
    let node = crate::node();
    let admin = node.server();
    psql(
        &admin,
        "create user ann in role pg_create_subscription; grant create on database shanghai to ann",
    );
    psql(&admin, "alter system set privileges = 'enforced'");
    let ann = Server { user: "ann".into(), ..admin.clone() };
    psql(
        &ann,
        &format!(
            "create subscription s connection '{} password=a' publication p with (connect = false)",
            admin.url()
        ),
    );
    refused(&ann, "alter subscription s set (mirror)", "42501");
    refused(&ann, "alter subscription s set (stop_timeout = 'soon')", "22023");
    psql(&admin, "alter subscription s set (mirror)");
    refused(&ann, "alter subscription s set publication q with (refresh = false)", "42501");
}

#[test]
fn copy_and_records_name_objects_as_in_postgresql() {
    let (postgres, node) = (Postgres::start(), crate::node());
    let [theirs, ours] = [postgres.server(), node.server()].map(|server| {
        psql_file(
            &server,
            &file("tests/feeds/object_names.sql"),
            &["-At", "-v", "VERBOSITY=sqlstate"],
        )
    });
    assert_eq!(theirs.1.matches("ERROR").count(), 2, "{}", theirs.1);
    assert_eq!(ours, theirs);
}

#[test]
fn copy_reads_back_overloaded_functions_and_operators() {
    let (node, dump) = (crate::node(), tempfile::NamedTempFile::new().unwrap());
    let (server, path) = (node.server(), dump.path().display());
    psql(&server, "create function f(int) returns int return 1; create function f(text) returns int return 2;
        create table t (a regproc, b regproc[], c regoper);
        insert into t values ('abs(int)'::regprocedure, array['f(text)'::regprocedure::regproc, 'now'], '+(int,int)'::regoperator)");
    psql(&server, &format!("\\copy t to '{path}'"));
    psql(&server, &format!("\\copy t from '{path}'"));
    let written = std::fs::read_to_string(dump.path()).unwrap();
    assert_eq!(written, "abs(integer)\t{f(text),now}\t+(integer,integer)\n");
    assert_eq!(ask(&server, "select count(*) from t group by a, b, c").unwrap(), "2");
}

#[test]
fn it_lists_all_that_is_missing_finds_a_difference_and_can_be_abandoned() {
    let (postgres, nodes) = (Postgres::start(), [crate::node()]);
    let (from, to) = (postgres.server(), nodes[0].server());
    run_file(&from, "schema");
    run_file(&from, "changes");
    psql(&from, "create user app password 'x'; alter table plain owner to app; alter database shanghai set lock_timeout = '9s';
        create function two() returns int begin atomic select 1; select case when true then 2 end; end;
        create table \"odd; name\" as select 1 a; create unlogged table cache (a int);
        create rule quiet as on delete to cache do instead (select 1; select 2); create foreign data wrapper files");
    let report = failure(migrate(&from, &nodes, &[]));
    assert!(
        ["RULE", "FOREIGN DATA WRAPPER", "unlogged table public.cache"]
            .iter()
            .all(|own| report.contains(own)),
        "{report}"
    );
    assert_eq!(ask(&to, "select to_regclass('plain'), to_regrole('app')").unwrap(), "|");

    assert!(
        output_of(&mut migrate(&from, &nodes, &["--skip-unsupported"]))
            .unwrap()
            .contains("both sides are equal")
    );
    assert_eq!(ask(&to, "select two(), tableowner, current_setting('lock_timeout') from pg_tables where tablename = 'plain'").unwrap(), "2|app|9s");
    psql(&to, "update typed set f = 0.3");
    assert!(failure(migrate(&from, &nodes, &["--cut-over"])).contains("public.typed differs"));

    output_of(&mut migrate(&from, &nodes, &["--abandon"])).unwrap();
    let left = "table pg_publication; table pg_event_trigger; table pg_replication_slots; select relname from pg_class where relreplident = 'f'";
    until(&from, left, "keyless");
}

#[test]
fn pgbench_keeps_running_while_the_command_the_nodes_and_the_source_are_killed() {
    let (mut postgres, mut nodes) = (Postgres::start(), three_nodes());
    let (from, to) = (postgres.server(), nodes[2].server());
    pgbench(&from, &["-i", "-q", "--foreign-keys"]);
    psql(
        &from,
        "create table numbered (id serial primary key); insert into numbered default values; create materialized view counted as select count(*) from numbered",
    );
    let loaded = from.clone();
    let load = Background::repeat(move || {
        drop(loaded.command("pgbench").args(["-n", "-c2", "-R50", "-T2"]).output())
    });

    let mut interrupted = migrate(&from, &nodes, &[]).stdout(Stdio::null()).spawn().unwrap();
    until(&to, "select tables_copied > 0 from shanghai.subscriptions", "t");
    interrupted.kill().unwrap();
    interrupted.wait().unwrap();
    let mut resumed = migrate(&from, &nodes, &[]);
    let resumed = std::thread::spawn(move || match output_of(&mut resumed) {
        // A kill may hit the first connection, which is not retried so that a wrong URL fails at once.
        Err(error) if error.contains("--to") => output_of(&mut resumed),
        outcome => outcome,
    });
    for _ in 0..2 {
        let worker = "select sql_address from shanghai.jobs join shanghai.nodes using (node_id) where status = 'running'";
        let address = ask(&to, worker).unwrap();
        let at = nodes
            .iter()
            .position(|node| address.ends_with(&format!(":{}", node.sql_port)))
            .unwrap_or(0);
        nodes[at].kill9();
        let count = ask(&from, "select count(*) from pgbench_history").unwrap();
        until(
            &nodes[(at + 1) % 3].server(),
            &format!("select count(*) > {count} from pgbench_history"),
            "t",
        );
        nodes[at].start();
        nodes[at].wait_ready();
        postgres.crash();
    }
    resumed.join().unwrap().unwrap();

    println!(
        "{}",
        output_of(&mut migrate(&from, &nodes, &["--cut-over", "--stream-back"])).unwrap()
    );
    refused(&from, "begin read write; insert into numbered default values", "25006");
    assert!(failure(migrate(&from, &nodes, &["--abandon"])).contains("has cut over"));
    load.stop();
    converge(&from, &to);
    assert_eq!(
        ask(&to, "insert into numbered default values returning id > 1; table counted").unwrap(),
        "t\n1"
    );
    pgbench(&to, &["-n", "-t20"]);
    psql(&to, "delete from pgbench_history where aid % 50 = 0");
    converge(&to, &from);
    until(&from, "select count(*) from pg_replication_slots", "0");
}
