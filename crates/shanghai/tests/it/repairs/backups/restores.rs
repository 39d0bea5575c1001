//! Sequences, OIDs, foreign keys and dependent objects after a restore.

use super::manual_block;
use crate::backups::{Folder, assert_has, node_with, run};
use crate::consistency::{ask, has_three_replicas};
use crate::{binary, node};
use testkit::{NodeProcess, Server};

#[track_caller]
fn assert_fails(server: &Server, sql: &str, sqlstate: &str) {
    assert_has(&ask(server, sql).0.expect_err(sql), &[sqlstate]);
}

fn dump(server: &Server) -> String {
    let output =
        server.command_of(testkit::Major::V18, "pg_dump").arg("--schema-only").output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    let text = String::from_utf8(output.stdout).unwrap();
    let is_stable = |line: &&str| !line.is_empty() && !line.starts_with('\\');
    let mut lines: Vec<&str> = text.lines().filter(is_stable).collect();
    lines.sort_unstable();
    lines.join("\n")
}

#[test]
fn a_restored_table_gets_numbers_that_it_does_not_have() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    run(
        &server,
        "CREATE SEQUENCE remade; CREATE SEQUENCE restarted; CREATE SEQUENCE shared; CREATE SEQUENCE typed;
         CREATE SEQUENCE down INCREMENT -2; CREATE SEQUENCE triggered;
         CREATE DOMAIN number AS int DEFAULT nextval('typed');
         CREATE FUNCTION numbered() RETURNS trigger LANGUAGE plpgsql AS $$BEGIN NEW.id := nextval('triggered'); RETURN NEW; END$$;
         CREATE TABLE a (id int PRIMARY KEY DEFAULT nextval('remade'), x int);
         CREATE TABLE b (id text PRIMARY KEY DEFAULT 'b' || nextval('restarted'), x int);
         CREATE TABLE c (id int UNIQUE DEFAULT nextval('shared'), x int);
         CREATE TABLE d (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, x int);
         CREATE TABLE e (id number PRIMARY KEY, x int);
         CREATE TABLE f (id int PRIMARY KEY DEFAULT nextval('down'), x int);
         CREATE TABLE g (id int PRIMARY KEY, x int);
         CREATE TRIGGER numbered BEFORE INSERT ON g FOR EACH ROW EXECUTE FUNCTION numbered();
         CREATE TABLE h (id serial PRIMARY KEY, x int) PARTITION BY RANGE (id);
         CREATE TABLE h_all PARTITION OF h DEFAULT;
         CREATE TABLE live (id int PRIMARY KEY DEFAULT nextval('shared'))",
    );
    let tables = ["a", "b", "c", "d", "e", "f", "g", "h"];
    let insert =
        tables.map(|t| format!("INSERT INTO {t} (x) SELECT generate_series(1, 40)")).join(";");
    run(&server, &insert);
    run(&server, "ALTER TABLE d ALTER id RESTART; SELECT setval('h_id_seq', 3)");
    folder.back_up(&server);
    run(
        &server,
        "DROP TABLE a, b, c, d, e, f, g, h; DROP SEQUENCE remade; CREATE SEQUENCE remade;
         ALTER SEQUENCE restarted RESTART; ALTER SEQUENCE typed RESTART; ALTER SEQUENCE down RESTART;
         ALTER SEQUENCE triggered RESTART; INSERT INTO live SELECT nextval('shared') FROM generate_series(1, 500)",
    );
    run(&server, "SELECT nextval('remade')");
    let restore = format!("RESTORE TABLE {} FROM $url", tables.join(", "));
    assert_has(
        &folder.run_with_warnings(&server, &restore).1,
        &["sequence \"remade\" is advanced"],
    );
    run(&server, &insert);
    run(&server, "INSERT INTO live DEFAULT VALUES");
    assert_eq!(run(&server, "SELECT bool_and(id % 2 = -1) FROM f"), "t");
}

#[test]
fn other_nodes_follow_a_restored_sequence_and_foreign_key_at_once() {
    let (mut nodes, folder) = (NodeProcess::cluster(binary(), 3, &[]), Folder::new());
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let [one, two] = [0, 1].map(|at| nodes[at].server());
    has_three_replicas(&one);
    run(
        &one,
        "CREATE SEQUENCE s; CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1), (2);
         CREATE TABLE child (id int PRIMARY KEY DEFAULT nextval('s'), parent int REFERENCES parent);
         INSERT INTO child (parent) SELECT 1 FROM generate_series(1, 20)",
    );
    folder.back_up(&one);
    run(&one, "DROP TABLE child; DROP SEQUENCE s; CREATE SEQUENCE s");
    // The second node keeps a block of low numbers, while the stored value is beyond the backup's.
    run(&two, "SELECT nextval('s'); DELETE FROM parent WHERE id = 2");
    run(&one, "SELECT nextval('s') FROM generate_series(1, 200)");
    folder.run(&one, "RESTORE TABLE child FROM $url");
    run(&two, "INSERT INTO child (parent) VALUES (1)");
    assert_fails(&two, "DELETE FROM parent", "23503");
}

const NAMES: &str = "CREATE SCHEMA app; CREATE TYPE app.mood AS ENUM ('sad'); CREATE TABLE app.a (); CREATE TABLE app.b ();
    CREATE FUNCTION app.f(app.mood) RETURNS int RETURN 1;
    CREATE FUNCTION number_of(regclass) RETURNS int8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN $1::oid; END';
    CREATE DOMAIN relation AS regclass; CREATE TYPE pair AS (r relation, types regtype[]);
    CREATE TABLE names (r regclass PRIMARY KEY DEFAULT 'app.b', t regtype, p regproc, q regprocedure, n regnamespace[],
                        o regrole, d relation UNIQUE, pairs pair[], number oid GENERATED ALWAYS AS (r::oid) STORED);
    CREATE INDEX ON names (number_of(d)); CREATE INDEX ON names (t) WHERE r = 'app.a'::regclass;
    INSERT INTO names VALUES ('app.a', 'app.mood[]', 'app.f', 'app.f(app.mood)', '{app,public,pg_catalog}', 'clerk', 'names_pkey',
                              ARRAY[ROW('app.b', '{int4,app.a}')::pair]), ('pg_class', NULL, NULL, NULL, NULL, NULL, 'names', NULL);
    CREATE TABLE log (r regclass) PARTITION BY LIST (r);
    CREATE TABLE log_a PARTITION OF log FOR VALUES IN ('app.a'); CREATE TABLE log_rest PARTITION OF log DEFAULT;
    INSERT INTO log VALUES ('app.a'), ('app.b'); ALTER TABLE log ADD later regclass DEFAULT 'app.b'";

fn names_in(database: &Server) -> String {
    let queries = [
        "SELECT r, t, p, q, n, o, d, (pairs[1]).r, (pairs[1]).types, number = r::oid FROM names ORDER BY r::text",
        "SET enable_seqscan = off; SELECT count(*) FROM names WHERE r = 'app.a'::regclass AND t = 'app.mood[]'::regtype",
        "SET enable_seqscan = off; SELECT count(*) FROM names WHERE d = 'names'::regclass",
        "SET enable_seqscan = off; SELECT count(*) FROM names WHERE number_of(d) = 'names'::regclass::oid::int8",
        "SELECT tableoid::regclass, r, later FROM log WHERE r = 'app.a'::regclass",
        "BEGIN; INSERT INTO names DEFAULT VALUES RETURNING r; ROLLBACK",
    ];
    queries.map(|sql| run(database, sql)).join("\n")
}

#[test]
fn restored_values_name_the_same_objects() {
    let (source, target, folder) = (node(), node(), Folder::new());
    let server = source.server();
    run(&server, "CREATE ROLE clerk");
    run(&server, NAMES);
    let expected = names_in(&server);
    folder.back_up(&server);

    folder.run(&server, "RESTORE DATABASE shanghai FROM $url AS copy");
    assert_eq!(names_in(&server.with_database("copy")), expected);
    assert_fails(
        &server.with_database("copy"),
        "INSERT INTO names (r, d) VALUES (1, 'names')",
        "23505",
    );

    run(&server, "DROP TABLE names, log, app.a, app.b; CREATE TABLE app.b ()");
    folder.run(&server, "RESTORE TABLE names, log, app.a FROM $url");
    assert_eq!(names_in(&server), expected);

    let other = target.server();
    run(&other, "CREATE ROLE first; CREATE ROLE clerk");
    folder.run(&other, "RESTORE DATABASE shanghai FROM $url AS copy");
    assert_eq!(names_in(&other.with_database("copy")), expected);
    run(&other, "CREATE SCHEMA app; CREATE TABLE app.b ()");
    let (_, warnings) = folder.run_with_warnings(&other, "RESTORE TABLE log FROM $url");
    assert_has(&warnings, &["name nothing", "regclass app.a"]);
    assert_eq!(run(&other, "SELECT r::text ~ '^[0-9]+$', later FROM log_a"), "t|app.b");
}

#[test]
fn large_values_and_large_objects_are_restored() {
    let (source, target, folder) = (node(), node(), Folder::new());
    let (server, other) = (source.server(), target.server());
    run(
        &server,
        "CREATE ROLE clerk; CREATE ROLE gone; CREATE TABLE page AS SELECT repeat('xy', 3000000) body;
         SELECT lo_from_bytea(1, repeat('z', 5000)::bytea), lo_create(2); COMMENT ON LARGE OBJECT 1 IS 'one';
         GRANT SELECT ON LARGE OBJECT 1 TO clerk; ALTER LARGE OBJECT 2 OWNER TO gone",
    );
    let all = "SELECT md5(body), md5(lo_get(1)), lomacl, obj_description(1, 'pg_largeobject')
        FROM page, pg_largeobject_metadata WHERE oid = 1";
    let owner = "SELECT lomowner::regrole FROM pg_largeobject_metadata WHERE oid = 2";
    let expected = run(&server, all);
    folder.back_up(&server);

    run(&other, "SELECT lo_create(9)");
    assert_fails(&other, &format!("RESTORE CLUSTER FROM '{}'", folder.url), "55000");
    run(&other, "SELECT lo_unlink(9)");
    folder.run(&other, "RESTORE CLUSTER FROM $url");
    assert_eq!((run(&other, all), run(&other, owner)), (expected.clone(), "gone".to_owned()));

    run(&other, "DROP OWNED BY clerk, gone; DROP ROLE clerk, gone; CREATE ROLE clerk");
    let (_, warnings) =
        folder.run_with_warnings(&other, "RESTORE DATABASE shanghai FROM $url AS copy");
    assert_has(&warnings, &["owns the large objects"]);
    run(&other, "CREATE DATABASE clone TEMPLATE copy");
    for copy in ["copy", "clone"].map(|name| other.with_database(name)) {
        assert_eq!((run(&copy, all), run(&copy, owner)), (expected.clone(), "shanghai".to_owned()));
    }
}

#[test]
fn a_restored_table_keeps_its_foreign_keys() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    run(
        &server,
        "CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent VALUES (1), (2);
         CREATE TABLE child (parent int CONSTRAINT key REFERENCES parent ON DELETE CASCADE);
         CREATE TABLE parts (parent int CONSTRAINT key REFERENCES parent) PARTITION BY LIST (parent);
         CREATE TABLE part PARTITION OF parts DEFAULT;
         INSERT INTO child VALUES (1), (2); INSERT INTO parts VALUES (2)",
    );
    folder.back_up(&server);
    let keys = || {
        let sql = "SELECT conrelid::regclass, pg_get_constraintdef(oid) FROM pg_constraint WHERE contype = 'f' ORDER BY conrelid::regclass::text";
        run(&server, sql)
    };
    let restore = || folder.run_with_warnings(&server, "RESTORE TABLE child, parts FROM $url").1;
    run(&server, "ALTER TABLE parent RENAME id TO number; ALTER TABLE parent RENAME TO renamed");
    let expected = keys();
    run(&server, "DROP TABLE child, parts");
    assert!(!restore().contains("WARNING"));
    assert_eq!(keys(), expected);
    assert_fails(&server, "INSERT INTO part VALUES (3)", "23503");
    assert_eq!(run(&server, "DELETE FROM renamed WHERE number = 1; TABLE child"), "2");

    run(&server, "DROP TABLE child, parts; DELETE FROM renamed");
    assert_has(&restore(), &["\"key\" on table child is restored as NOT VALID", "on table parts"]);
    assert_eq!(keys().matches("NOT VALID").count(), 3);
    assert_fails(&server, "INSERT INTO child VALUES (3)", "23503");
    assert_fails(&server, "ALTER TABLE parts VALIDATE CONSTRAINT key", "23503");

    run(&server, "DROP TABLE child, parts, renamed");
    assert_has(&restore(), &["constraint key on table child is left out"]);
}

#[test]
fn the_manuals_recipe_for_a_mistaken_cascade_works_as_written() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    let recipe = manual_block("DROP TABLE customers CASCADE");
    folder.run_script(&server, &recipe.replace("file:///var/lib/shanghai-backups", &folder.url));
    assert_eq!(run(&server, "TABLE best_customers"), "Ann|1");
    assert_fails(&server, "INSERT INTO invoices VALUES (2, 7)", "23503");
}

const SHOP: &str = "CREATE ROLE clerk LOGIN; CREATE ROLE keeper LOGIN; CREATE SCHEMA sales; GRANT USAGE ON SCHEMA sales TO clerk, keeper;
    CREATE TYPE sales.mood AS ENUM ('glad'); ALTER DEFAULT PRIVILEGES IN SCHEMA sales GRANT INSERT ON TABLES TO keeper;
    CREATE TABLE sales.customers (id serial PRIMARY KEY, name text, mood sales.mood); ALTER TABLE sales.customers OWNER TO keeper;
    INSERT INTO sales.customers (name) VALUES ('ann'), ('bob');
    CREATE TABLE orders (id int PRIMARY KEY DEFAULT nextval('sales.customers_id_seq'), customer int REFERENCES sales.customers);
    COMMENT ON CONSTRAINT orders_customer_fkey ON orders IS 'who'; INSERT INTO orders (customer) VALUES (1), (2);
    CREATE VIEW sales.names WITH (security_barrier) AS SELECT id, name FROM sales.customers WHERE name <> 'bob';
    ALTER VIEW sales.names OWNER TO keeper; GRANT SELECT ON sales.names TO clerk; COMMENT ON VIEW sales.names IS 'public';
    CREATE FUNCTION known(int) RETURNS bool STABLE RETURN EXISTS (SELECT FROM sales.names WHERE id = $1);
    CREATE VIEW top AS SELECT o.id, name FROM orders o JOIN sales.names n ON n.id = customer WHERE known(customer);
    CREATE MATERIALIZED VIEW counted AS SELECT name, count(*) FROM top GROUP BY 1; CREATE UNIQUE INDEX ON counted (name);
    CREATE FUNCTION all_customers() RETURNS SETOF sales.customers LANGUAGE sql AS 'TABLE sales.customers';
    CREATE FUNCTION sales.pass() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NEW; END';
    CREATE TRIGGER pass BEFORE UPDATE OF customer ON orders FOR EACH ROW EXECUTE FUNCTION sales.pass();
    CREATE TRIGGER pass INSTEAD OF INSERT ON top FOR EACH ROW EXECUTE FUNCTION sales.pass();
    CREATE FUNCTION sales.small(int) RETURNS bool IMMUTABLE RETURN $1 < 9; ALTER TABLE orders ADD CHECK (sales.small(customer));
    ALTER TABLE orders ENABLE ROW LEVEL SECURITY; GRANT SELECT ON orders TO clerk;
    CREATE VIEW by_constant AS SELECT 'sales.customers'::regclass, 'sales.names'::regtype;
    CREATE POLICY named ON orders TO clerk USING (customer IN (SELECT id FROM sales.names));
    CREATE POLICY own ON sales.customers USING (id IN (SELECT id FROM sales.names))";

#[test]
fn cascade_brings_back_what_a_drop_took_with_its_privileges() {
    let (node, folder) = (node_with(&["-c", "privileges=enforced"]), Folder::new());
    let server = node.server();
    let clerk = Server { user: "clerk".into(), ..server.clone() };
    run(&server, SHOP);
    folder.back_up(&server);
    let expected = dump(&server);
    run(&server, "INSERT INTO orders (customer) SELECT 2 FROM generate_series(1, 100)");
    for (dropped, restored) in [
        ("TABLE sales.customers", "TABLE sales.customers"),
        ("VIEW sales.names", "TABLE sales.names"),
        ("SCHEMA sales", "SCHEMA sales"),
    ] {
        run(&server, &format!("DROP {dropped} CASCADE"));
        let restore = format!("RESTORE {restored} FROM $url CASCADE");
        let (_, warnings) = folder.run_with_warnings(&server, &restore);
        assert!(!warnings.contains("left out"), "{warnings}");
        assert_eq!(dump(&server), expected, "{dropped}");
        assert_eq!(run(&server, "TABLE counted"), "ann|1");
        run(&server, "REFRESH MATERIALIZED VIEW counted; INSERT INTO orders (customer) VALUES (2)");
        assert_eq!(
            run(&clerk, "SELECT name FROM orders JOIN sales.names n ON n.id = customer"),
            "ann"
        );
        assert_fails(&clerk, "TABLE sales.customers", "42501");
        assert_fails(&clerk, "TABLE top", "42501");
        assert_fails(&server, "DROP VIEW top", "2BP01");
    }

    run(&server, "DROP POLICY own ON sales.customers");
    folder.back_up(&server);
    run(&server, "DROP TABLE sales.customers CASCADE");
    let (_, warnings) =
        folder.run_with_warnings(&server, "RESTORE TABLE sales.customers FROM $url");
    assert_has(&warnings, &["CASCADE also brings back", "view top", "orders_customer_fkey"]);

    // Another role's table has taken the name of one that the dependents need.
    run(&server, "DROP TABLE sales.customers, orders; GRANT CREATE ON SCHEMA public TO clerk");
    run(&clerk, "CREATE TABLE orders (id int, customer int)");
    let restore = "RESTORE TABLE sales.customers FROM $url CASCADE";
    let (_, warnings) = folder.run_with_warnings(&server, restore);
    assert_has(
        &warnings,
        &["view top is left out", "fkey on table orders is left out", "role \"clerk\""],
    );
    run(&clerk, "INSERT INTO orders VALUES (1, 77); TABLE sales.names");
}
