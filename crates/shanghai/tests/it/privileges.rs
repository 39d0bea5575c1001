//! Privileges: a matrix of grant by statement by path, which must come out as on PostgreSQL, and what only a cluster has.

use crate::consistency::{ask, has_three_replicas, until};
use crate::{binary, node};
use std::collections::BTreeMap;
use std::time::Duration;
use testkit::simple_client::SimpleClient;
use testkit::{NodeProcess, Postgres, Server, psql};

const ENFORCED: [&str; 2] = ["-c", "privileges=enforced"];
const DENIED: &str = "42501";

const SCHEMA: &str = "
    CREATE ROLE keeper; CREATE ROLE readers; CREATE ROLE relay NOINHERIT IN ROLE readers;
    CREATE SCHEMA s AUTHORIZATION keeper;
    CREATE SCHEMA hidden; CREATE SEQUENCE hidden.q; CREATE TABLE fed (id int DEFAULT nextval('hidden.q'));
    GRANT ALL ON hidden.q, fed TO PUBLIC;
    SET ROLE keeper;
    CREATE TABLE s.t (id int PRIMARY KEY, a int, b int);
    CREATE TABLE s.numbered (id serial, n int GENERATED ALWAYS AS IDENTITY);
    CREATE TABLE s.child (id int REFERENCES s.t ON DELETE CASCADE);
    CREATE TABLE s.later (u int UNIQUE INITIALLY DEFERRED); INSERT INTO s.later VALUES (1), (2);
    GRANT UPDATE ON s.later TO PUBLIC;
    CREATE VIEW s.v AS SELECT id, a FROM s.t;
    CREATE VIEW s.invoked WITH (security_invoker) AS SELECT id, a FROM s.t;
    INSERT INTO s.t VALUES (1, 1, 1), (2, 2, 2);
    GRANT USAGE ON SCHEMA s TO readers; GRANT SELECT ON s.t TO readers";

/// Each is given to a role of its own, `$r`, that has USAGE on the schema.
const GRANTS: [&str; 27] = [
    "",
    "GRANT ALL ON ALL TABLES IN SCHEMA s TO $r; REVOKE USAGE ON SCHEMA s FROM $r",
    "GRANT ALL ON ALL TABLES IN SCHEMA s TO $r",
    "GRANT SELECT ON s.t TO $r WITH GRANT OPTION",
    "GRANT SELECT (id, a) ON s.t TO $r",
    "GRANT INSERT ON s.t, s.numbered, s.child TO $r",
    "GRANT INSERT (id, a), SELECT (id), UPDATE (a) ON s.t TO $r",
    "GRANT UPDATE ON s.t TO $r",
    "GRANT SELECT, UPDATE ON s.t TO $r",
    "GRANT DELETE ON s.t TO $r",
    "GRANT DELETE, SELECT (id) ON s.t TO $r",
    "GRANT TRUNCATE ON s.t, s.child TO $r",
    "GRANT CREATE ON SCHEMA s TO $r",
    "GRANT CREATE ON SCHEMA s TO $r; GRANT REFERENCES (id), SELECT ON s.t TO $r",
    "GRANT SELECT ON s.v, s.invoked TO $r",
    "GRANT INSERT (id), UPDATE (a) ON s.v TO $r",
    "GRANT ALL ON s.v, s.invoked TO $r; GRANT INSERT, UPDATE (a) ON s.t TO $r",
    "GRANT USAGE ON ALL SEQUENCES IN SCHEMA s TO $r; GRANT INSERT ON s.numbered TO $r",
    "GRANT UPDATE ON SEQUENCE s.numbered_id_seq TO $r",
    "GRANT readers TO $r WITH ADMIN OPTION",
    "GRANT relay TO $r",
    "GRANT keeper TO $r",
    "GRANT pg_read_all_data TO $r",
    "GRANT pg_write_all_data TO $r",
    "GRANT CREATE ON DATABASE shanghai TO $r",
    "ALTER ROLE $r CREATEROLE",
    "ALTER ROLE $r SUPERUSER",
];

/// `$1` is a parameter on the extended protocol, and 1 elsewhere.
const QUERIES: [&str; 14] = [
    "SELECT a FROM s.t WHERE id = $1",
    "SELECT b FROM s.t WHERE id = $1",
    "SELECT * FROM s.t",
    "SELECT count(*) FROM s.t",
    "SELECT t FROM s.t",
    "SELECT a FROM s.t ORDER BY b",
    "SELECT x.a FROM s.t x JOIN s.t y USING (b)",
    "SELECT 1 WHERE EXISTS (SELECT FROM s.t WHERE b = $1)",
    "WITH w AS (SELECT b FROM s.t) SELECT 1 FROM w",
    "SELECT a FROM s.t WHERE id = $1 FOR UPDATE",
    "SELECT a FROM s.v WHERE id = $1",
    "SELECT a FROM s.invoked",
    "SELECT rolname FROM pg_authid",
    "SELECT nextval('s.numbered_id_seq')",
];

/// They can be repeated without a rollback.
const WRITES: [&str; 20] = [
    "INSERT INTO s.t (id, a) VALUES ($1, 1)",
    "INSERT INTO s.t VALUES ($1, 1, 1) ON CONFLICT DO NOTHING",
    "INSERT INTO s.t (id) VALUES ($1) ON CONFLICT (id) DO UPDATE SET a = 1",
    "INSERT INTO s.t (id) VALUES ($1) ON CONFLICT (id) DO UPDATE SET a = t.b",
    "INSERT INTO s.numbered DEFAULT VALUES",
    "INSERT INTO s.numbered (id) VALUES ($1)",
    "INSERT INTO s.child VALUES ($1)",
    "UPDATE s.t SET a = 1",
    "UPDATE s.t SET a = 1 WHERE id = $1",
    "UPDATE s.t SET b = b WHERE id = $1",
    "UPDATE s.t SET a = 1 WHERE id = $1 RETURNING b",
    "DELETE FROM s.t WHERE id = 8 + $1",
    "WITH gone AS (DELETE FROM s.t WHERE false) SELECT 1",
    "INSERT INTO s.v (id) VALUES ($1) ON CONFLICT DO NOTHING",
    "UPDATE s.v SET a = 1",
    "DELETE FROM s.v WHERE id = 8 + $1",
    "UPDATE s.invoked SET a = 1",
    "UPDATE s.invoked SET a = 1 WHERE id = $1",
    "MERGE INTO s.t USING (SELECT 1) o ON id = $1 WHEN MATCHED THEN UPDATE SET a = 1 WHEN NOT MATCHED THEN INSERT (id) VALUES (1)",
    "MERGE INTO s.t USING (SELECT 1) o ON id = 8 + $1 WHEN MATCHED THEN DELETE",
];

const COMMANDS: [&str; 36] = [
    "UPDATE s.later SET u = 1; SET CONSTRAINTS ALL IMMEDIATE",
    "DELETE FROM s.t",
    "COPY s.t TO STDOUT",
    "COPY s.t (a) TO STDOUT",
    "TRUNCATE s.t CASCADE",
    "LOCK s.t IN ACCESS SHARE MODE",
    "LOCK s.t IN ROW EXCLUSIVE MODE",
    "LOCK s.t",
    "SELECT setval('s.numbered_id_seq', 5)",
    "CREATE TABLE s.new (id int)",
    "CREATE TABLE public.new (id int)",
    "CREATE TABLE s.new AS SELECT * FROM s.t",
    "CREATE TABLE s.new (LIKE s.t)",
    "CREATE TABLE s.new (id int REFERENCES s.t)",
    "CREATE VIEW s.new AS SELECT b FROM s.t; SELECT * FROM s.new",
    "CREATE INDEX ON s.t (a)",
    "ALTER TABLE s.t ADD COLUMN c int",
    "ALTER TABLE s.t OWNER TO CURRENT_USER",
    "COMMENT ON TABLE s.t IS 'mine'",
    "DROP VIEW s.v",
    "CREATE SCHEMA new",
    "GRANT SELECT ON s.t TO relay",
    "GRANT readers TO keeper",
    "CREATE ROLE new",
    "CREATE ROLE new SUPERUSER",
    "SET ROLE readers; SELECT * FROM s.t",
    "SET SESSION AUTHORIZATION keeper",
    "DROP OWNED BY keeper",
    "INSERT INTO fed DEFAULT VALUES",
    "SELECT nextval('hidden.q')",
    "SELECT nextval('hidden.q'::text)",
    "SELECT to_regclass('hidden.q')",
    "SELECT has_sequence_privilege('hidden.q', 'usage')",
    "SELECT pg_reload_conf()",
    "SET deadlock_timeout = 5",
    "SELECT 1 / count(view_definition) FROM information_schema.views WHERE table_schema = 's'",
];

/// By grant, statement and path: the SQLSTATE, or nothing.
type Outcomes = BTreeMap<(&'static str, &'static str, &'static str), String>;

/// Runs `statement` in a block that is rolled back.
async fn attempt(session: &mut SimpleClient, statement: &str) -> String {
    let lines = session.query(&format!("BEGIN; {statement}")).await.unwrap();
    session.query("ROLLBACK").await.unwrap();
    session.query("DEALLOCATE ALL").await.unwrap();
    let error = lines.iter().find_map(|line| line.strip_prefix("ERROR "));
    error.map_or("", |error| &error[..5]).to_owned()
}

fn sqlstate<T>(result: Result<T, tokio_postgres::Error>) -> String {
    result.err().map_or(String::new(), |error| {
        error.code().unwrap_or_else(|| panic!("{error}")).code().to_owned()
    })
}

async fn connect(server: &Server) -> tokio_postgres::Client {
    let (client, connection) =
        tokio_postgres::connect(&server.url(), tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(connection);
    client
}

fn role(server: &Server, number: usize) -> Server {
    Server { user: format!("r{number}"), ..server.clone() }
}

async fn matrix(server: Server) -> Outcomes {
    psql(&server, SCHEMA);
    let mut outcomes = Outcomes::new();
    for (number, grant) in GRANTS.into_iter().enumerate() {
        let role = role(&server, number);
        psql(
            &server,
            &format!("CREATE USER $r; GRANT USAGE ON SCHEMA s TO $r; {grant}")
                .replace("$r", &role.user),
        );
        let (mut session, driver) =
            (SimpleClient::connect(&role).await.unwrap(), connect(&role).await);
        for statement in [&QUERIES[..], &WRITES, &COMMANDS].concat() {
            let text = statement.replace("$1", "1");
            let mut paths = vec![("simple", text.clone())];
            if !COMMANDS.contains(&statement) {
                paths.push(("EXECUTE", format!("PREPARE p AS {text}; EXECUTE p")));
                paths.push(("EXPLAIN", format!("EXPLAIN {text}")));
                let outcome = match statement.contains("$1") {
                    true => driver.execute(statement, &[&1]).await,
                    false => driver.execute(statement, &[]).await,
                };
                outcomes.insert((grant, statement, "extended"), sqlstate(outcome));
            }
            if QUERIES.contains(&statement) {
                paths.push(("cursor", format!("DECLARE c CURSOR FOR {text}; FETCH c")));
                paths.push(("COPY", format!("COPY ({text}) TO STDOUT")));
            }
            for (path, text) in paths {
                outcomes.insert((grant, statement, path), attempt(&mut session, &text).await);
            }
        }
        for statement in ["COPY s.t FROM STDIN", "COPY s.t (id, a) FROM STDIN"] {
            // The driver loses its connection when a COPY is refused.
            let driver = connect(&role).await;
            let copy = async {
                Box::pin(driver.copy_in::<_, &[u8]>(statement).await?).as_mut().finish().await
            };
            outcomes.insert((grant, statement, "extended"), sqlstate(copy.await));
        }
    }
    outcomes
}

#[tokio::test(flavor = "multi_thread")]
async fn every_grant_allows_on_every_path_what_it_does_on_postgresql() {
    let (mut node, postgres) =
        (NodeProcess::new(binary(), Vec::new(), &ENFORCED), Postgres::start());
    node.start();
    node.wait_ready();
    let (ours, theirs) = tokio::join!(matrix(node.server()), matrix(postgres.server()));
    let denied = theirs.values().filter(|outcome| *outcome == DENIED).count();
    assert!(
        denied > theirs.len() / 4 && denied < theirs.len() * 7 / 8,
        "{denied} of {}",
        theirs.len()
    );
    let differing = theirs.iter().filter(|(case, outcome)| ours[*case] != **outcome);
    let differing =
        differing.map(|(case, outcome)| format!("{case:?}: {:?}, not {outcome:?}", ours[case]));
    assert_eq!(Vec::from_iter(differing).join("\n"), "");

    // The paths that PostgreSQL lacks must agree with its plain statement.
    let past = psql(&node.server(), "SELECT txid_current()");
    for (number, grant) in GRANTS.into_iter().enumerate() {
        let mut session = SimpleClient::connect(&role(&node.server(), number)).await.unwrap();
        for statement in &QUERIES[..4] {
            let (expected, text) =
                (&theirs[&(grant, *statement, "simple")], statement.replace("$1", "1"));
            for path in [
                format!("SET LOCAL executor = vectorized; {text}"),
                format!("SET LOCAL consistency = causal; {text}"),
            ] {
                assert_eq!(&attempt(&mut session, &path).await, expected, "{grant}: {path}");
            }
            let of_the_past =
                text.replace("s.t", &format!("s.t AS OF SYSTEM TIME '{}'", past.trim()));
            let answer = session.query(&of_the_past).await.unwrap();
            let error = answer[0].strip_prefix("ERROR ").map_or("", |error| &error[..5]);
            assert_eq!(error, expected, "{grant}: {of_the_past}");
        }
    }
}

fn cluster() -> Vec<NodeProcess> {
    let mut nodes =
        NodeProcess::cluster(binary(), 3, &[&ENFORCED[..], &["--unavailable-timeout=4s"]].concat());
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    has_three_replicas(&nodes[0].server());
    nodes
}

/// Leaves the third node alone, once it has noticed that.
fn kill_the_majority(nodes: &mut [NodeProcess]) {
    // A leader answers above its closed timestamp, which is all that it has afterwards.
    std::thread::sleep(Duration::from_secs(1));
    nodes[..2].iter_mut().for_each(NodeProcess::kill9);
    std::thread::sleep(Duration::from_secs(2));
}

fn as_ann(node: &NodeProcess) -> Server {
    Server { user: "ann".into(), ..node.server() }
}

#[track_caller]
fn assert_denied(server: &Server, sql: &str) {
    let (answer, _) = ask(server, sql);
    assert!(answer.as_ref().is_err_and(|error| error.contains(DENIED)), "{sql}: {answer:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_revoke_on_another_node_stops_prepared_statements_at_once() {
    let nodes = cluster();
    let owner = nodes[0].server();
    psql(
        &owner,
        "CREATE USER ann; CREATE ROLE staff; CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); GRANT ALL ON t TO staff",
    );
    until("the role is known", &as_ann(&nodes[2]), "SELECT 1", |_| true);
    let ann = connect(&as_ann(&nodes[2])).await;
    for (grant, revoke) in [
        ("GRANT ALL ON t TO ann", "REVOKE ALL ON t FROM ann"),
        ("GRANT staff TO ann", "REVOKE staff FROM ann"),
        ("ALTER ROLE ann SUPERUSER", "ALTER ROLE ann NOSUPERUSER"),
    ] {
        for text in [
            "SELECT n FROM t WHERE id = $1",
            "SELECT sum(n) FROM t WHERE n > $1",
            "UPDATE t SET n = n + 1 WHERE id = $1",
            "INSERT INTO t VALUES ($1, 0) ON CONFLICT DO NOTHING",
        ] {
            psql(&owner, grant);
            let prepared = ann.prepare(text).await.unwrap();
            for _ in 0..3 {
                ann.execute(&prepared, &[&1]).await.unwrap();
            }
            psql(&owner, revoke);
            assert_eq!(sqlstate(ann.execute(&prepared, &[&1]).await), DENIED, "{revoke}: {text}");
        }
    }
    assert_eq!(psql(&owner, "SELECT n FROM t").trim(), "9");

    // The past is read with the privileges of today.
    psql(&owner, "GRANT SELECT ON t TO ann");
    let then = psql(&owner, "SELECT txid_current()");
    let of_the_past = format!("SELECT n FROM t AS OF SYSTEM TIME '{}'", then.trim());
    assert_eq!(ask(&as_ann(&nodes[1]), &of_the_past).0.unwrap(), "9");
    psql(&owner, "REVOKE SELECT ON t FROM ann");
    assert_denied(&as_ann(&nodes[1]), &of_the_past);
}

#[test]
fn provisional_writes_and_their_conflicts_need_privileges() {
    let mut nodes = cluster();
    let (owner, ann) = (nodes[0].server(), as_ann(&nodes[2]));
    let bob = Server { user: "bob".into(), ..ann.clone() };
    let schema = "CREATE USER ann; CREATE USER bob;
        CREATE TABLE t (id int PRIMARY KEY, note text) WITH (conflict_resolution = 'manual');
        GRANT SELECT, UPDATE ON t TO ann; INSERT INTO t VALUES (4711, 'first')";
    psql(&owner, schema);
    let eventual = |sql: &str| format!("SET consistency = 'eventual'\n{sql}");
    let read = eventual("SELECT 1 / count(*) FROM t\nSHOW last_guarantee");
    until("the node has the row", &ann, &read, |got| got.contains("served=eventual"));
    kill_the_majority(&mut nodes);

    assert_denied(&bob, &eventual("UPDATE t SET note = 'of bob'"));
    assert_denied(&ann, &eventual("DELETE FROM t"));
    ask(&ann, &eventual("UPDATE t SET note = 'of ann'")).0.unwrap();
    let pending = eventual("SELECT w FROM shanghai.provisional_writes w");
    assert!(ask(&ann, &pending).0.unwrap().contains("4711"));
    assert!(!ask(&bob, &pending).0.unwrap().contains("4711"));

    nodes[2].kill9();
    nodes[..2].iter_mut().for_each(NodeProcess::start);
    until("the majority writes", &owner, "UPDATE t SET note = 'committed'", |_| true);
    nodes[2].start();
    let conflicts = "SELECT c FROM shanghai.conflicts c";
    until("a conflict", &ann, conflicts, |row| row.contains("of ann") && row.contains("4711"));
    let masked = ask(&bob, conflicts).0.unwrap();
    assert!(
        ["4711", "of ann", "first", "committed"].iter().all(|value| !masked.contains(value)),
        "{masked}"
    );
    let id = psql(&owner, "SELECT id FROM shanghai.conflicts");
    let resolve = format!("SELECT shanghai.resolve_conflict('{}', 'ours')", id.trim());
    assert_denied(&bob, &resolve);
    psql(&owner, "GRANT ALL ON t TO ann");
    ask(&ann, &resolve).0.unwrap();
}

#[test]
fn a_merge_gives_a_tables_expressions_only_its_owners_privileges() {
    let mut nodes = cluster();
    let (superuser, ann) = (nodes[0].server(), as_ann(&nodes[2]));
    psql(
        &superuser,
        "CREATE USER ann; GRANT CREATE ON SCHEMA public TO ann; CREATE SEQUENCE guarded",
    );
    // The call is reached only in the server's own session.
    let table = |name: &str, call: &str| {
        format!(
            "CREATE TABLE {name} (id int PRIMARY KEY CHECK (CASE WHEN session_user = 'ann' THEN true ELSE {call} IS NOT NULL END)) \
             WITH (conflict_resolution = 'last_write_wins')"
        )
    };
    until("the role is known", &ann, &table("a", "setval('guarded', 99)"), |_| true);
    psql(&ann, &table("b", "set_config('session_replication_role', 'replica', false)"));
    let eventual = |sql: &str| format!("SET consistency = 'eventual'\n{sql}");
    let read = eventual("SELECT count(*) FROM b\nSHOW last_guarantee");
    until("the node has the tables", &ann, &read, |got| got.contains("served=eventual"));
    kill_the_majority(&mut nodes);
    ask(&ann, &eventual("INSERT INTO a VALUES (1)\nINSERT INTO b VALUES (1)")).0.unwrap();
    nodes[..2].iter_mut().for_each(NodeProcess::start);
    until(
        "both are refused",
        &superuser,
        "SELECT string_agg(reason, ' ') FROM shanghai.conflicts",
        |reasons| {
            reasons.contains("permission denied for sequence")
                && reasons.contains("security-restricted")
        },
    );
    assert_eq!(psql(&superuser, "SELECT nextval('guarded')").trim(), "1");
}

#[test]
fn grants_warn_and_wait_until_privileges_are_enforced() {
    let node = node();
    let (owner, ann) = (node.server(), as_ann(&node));
    psql(
        &owner,
        "CREATE USER ann; CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (4711, 0), (4712, 0); ANALYZE t",
    );
    let grant = owner.command("psql").args(["-Xc", "GRANT INSERT ON t TO ann"]).output().unwrap();
    let warning = String::from_utf8_lossy(&grant.stderr);
    assert!(warning.starts_with("WARNING") && warning.contains("privileges"), "{warning}");
    psql(&ann, "SELECT * FROM t");
    psql(&ann, "ALTER TABLE t SPLIT AT VALUES (4711)");

    psql(&owner, "ALTER SYSTEM SET privileges = 'enforced'");
    psql(&ann, "INSERT INTO t VALUES (1, 0)");
    for sql in [
        "SELECT * FROM t",
        "ALTER SYSTEM SET privileges = 'open'",
        "ALTER TABLE t SPLIT AT VALUES (5)",
        "ALTER RANGE 1 TRANSFER LEADER TO 1",
        "SET log_min_duration_statement = 0",
    ] {
        assert_denied(&ann, sql);
    }
    assert!(ask(&ann, "SET privileges = 'open'").0.is_err());
    let ghost = Server { user: "ghost".into(), ..node.server() };
    assert!(ask(&ghost, "SELECT 1").0.unwrap_err().contains("does not exist"));
    for table in ["shanghai.ranges", "pg_stats"] {
        let shows_the_key =
            |server| psql(server, &format!("SELECT * FROM {table}")).contains("4711");
        assert!(shows_the_key(&owner) && !shows_the_key(&ann), "{table}");
    }
    psql(&owner, "REVOKE CONNECT ON DATABASE shanghai FROM PUBLIC");
    assert!(ask(&ann, "SELECT 1").0.unwrap_err().contains("permission denied for database"));
}

#[tokio::test(flavor = "multi_thread")]
async fn other_roles_statements_are_for_the_matching_role() {
    let nodes = cluster();
    let (owner, ann) = (nodes[0].server(), as_ann(&nodes[1]));
    psql(&owner, "CREATE USER ann; CREATE USER bob");
    until("the role is known", &ann, "SELECT 1", |_| true);
    let mut bob =
        SimpleClient::connect(&Server { user: "bob".into(), ..owner.clone() }).await.unwrap();
    let superuser = SimpleClient::connect(&owner).await.unwrap();
    bob.query("SELECT 1 AS private").await.unwrap();
    let views = ["pg_stat_activity", "pg_stat_statements"];
    let sees = |view| psql(&ann, &format!("SELECT query FROM {view}")).contains("private");
    assert_eq!(views.map(sees), [false, false]);
    psql(&owner, "GRANT pg_monitor TO ann");
    assert_eq!(views.map(sees), [true, true]);

    let terminate = |pid: i32| format!("SELECT pg_terminate_backend({pid})");
    assert_denied(&ann, &terminate(bob.pid));
    psql(&owner, "GRANT pg_signal_backend TO ann");
    assert_denied(&ann, &terminate(superuser.pid));
    assert_eq!(psql(&ann, &terminate(bob.pid)).trim(), "t");
}

#[test]
fn refresh_runs_as_the_owner_and_temporary_tables_need_their_privilege() {
    let node = crate::node();
    let (superuser, ann) = (node.server(), as_ann(&node));
    psql(
        &superuser,
        "CREATE USER ann; CREATE SCHEMA ann AUTHORIZATION ann; CREATE TABLE secret AS SELECT 1; CREATE SEQUENCE counter",
    );
    psql(&superuser, "ALTER SYSTEM SET privileges = 'enforced'");
    psql(&ann, "CREATE VIEW invoked WITH (security_invoker) AS TABLE secret");
    let queries = [
        "TABLE invoked",
        "SELECT nextval('counter')",
        "SELECT set_config('search_path', 'ann', false)",
    ];
    for (number, query) in queries.iter().enumerate() {
        psql(&ann, &format!("CREATE MATERIALIZED VIEW m{number} AS {query} WITH NO DATA"));
        let refusal =
            ask(&superuser, &format!("REFRESH MATERIALIZED VIEW ann.m{number}")).0.unwrap_err();
        assert!(refusal.contains("42501"), "{refusal}");
    }
    psql(&ann, "CREATE MATERIALIZED VIEW me AS SELECT current_user::text WITH NO DATA");
    psql(&superuser, "REFRESH MATERIALIZED VIEW ann.me");
    assert_eq!(psql(&ann, "TABLE me").trim(), "ann");

    psql(&ann, "CREATE TEMP TABLE t (a serial); INSERT INTO t DEFAULT VALUES; TABLE pg_temp.t");
    psql(&superuser, "REVOKE TEMPORARY ON DATABASE shanghai FROM PUBLIC");
    assert_denied(&ann, "CREATE TEMP TABLE t (a int)");
}
