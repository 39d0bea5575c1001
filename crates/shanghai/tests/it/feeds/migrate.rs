//! `shanghai migrate`.

use super::*;
use std::process::{Command, Stdio};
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
    let left = "table pg_publication; table pg_replication_slots; select relname from pg_class where relreplident = 'f'";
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
