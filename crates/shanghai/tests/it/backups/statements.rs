//! What the statements restore, and what they refuse.

use super::{Folder, assert_has, digest, fill, moment, run, verify};
use crate::consistency::ask;
use crate::{file, node};
use std::fs;
use testkit::Server;

const SHOP: &str = "CREATE SCHEMA sales; CREATE SEQUENCE tickets;
    CREATE TABLE sales.customers (id serial PRIMARY KEY, name text UNIQUE CHECK (customers.name <> ''));
    CREATE TABLE sales.orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, customer int REFERENCES sales.customers,
                               ticket bigint DEFAULT nextval('tickets'));
    CREATE INDEX ON sales.orders (customer);
    CREATE TABLE notes (note text);
    CREATE VIEW busy AS SELECT customer, count(*) FROM sales.orders GROUP BY 1;
    GRANT SELECT ON sales.orders TO clerk; GRANT UPDATE (name) ON sales.customers TO clerk;
    ALTER TABLE notes OWNER TO clerk; COMMENT ON TABLE sales.orders IS 'sold'; ALTER DATABASE shop SET work_mem = '9MB';
    INSERT INTO sales.customers (name) VALUES ('ann'), ('bob');
    INSERT INTO sales.orders (customer) SELECT 1 + i % 2 FROM generate_series(1, 100) i;
    INSERT INTO notes VALUES ('one'), ('two')";

fn create_shop(server: &Server) -> Server {
    run(server, "CREATE ROLE clerk LOGIN");
    run(server, "CREATE DATABASE shop");
    let shop = server.with_database("shop");
    run(&shop, SHOP);
    shop
}

/// Everything that psql says about the objects of a database, and their rows.
fn description(database: &Server) -> String {
    let commands = [
        r"\d+ sales.*",
        r"\d+ public.*",
        r"\dp sales.*",
        r"\dn+",
        "SHOW work_mem",
        "TABLE busy ORDER BY 1",
    ];
    let described = commands.iter().map(|command| run(database, command));
    let comment = run(
        database,
        "SELECT obj_description('sales.orders'::regclass), (SELECT tableowner FROM pg_tables WHERE tablename = 'notes')",
    );
    let rows =
        ["sales.customers", "sales.orders", "notes"].map(|table| run(database, &digest(table)));
    described.chain([comment]).chain(rows).collect::<Vec<_>>().join("\n")
}

/// Sequences, hidden row ids, unique indexes and foreign keys go on where they were.
fn assert_is_in_working_order(shop: &Server) {
    assert_eq!(
        run(
            shop,
            "INSERT INTO sales.orders (customer) VALUES (1) RETURNING id > 100, ticket > 100"
        ),
        "t|t"
    );
    assert_eq!(
        run(
            shop,
            "INSERT INTO notes VALUES ('three'); INSERT INTO notes VALUES ('four'); SELECT count(*) FROM notes"
        ),
        "4"
    );
    assert_has(
        &ask(shop, "INSERT INTO sales.customers (name) VALUES ('ann')").0.unwrap_err(),
        &["23505"],
    );
    assert_has(&ask(shop, "DELETE FROM sales.customers").0.unwrap_err(), &["23503"]);
}

/// The first SQL block of the manual's page, statement by statement.
#[test]
fn the_manuals_story_works_as_written() {
    let (node, folder) = (node(), Folder::new());
    let page = fs::read_to_string(file("docs/guides/backup.md")).unwrap();
    let story = page.split("```sql\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
    folder.run_script(
        &node.server(),
        &story.replace("file:///var/lib/shanghai-backups", &folder.url),
    );
    assert_eq!(run(&node.server(), "SELECT count(*) FROM orders_before"), "1000");
    assert_eq!(
        run(&node.server(), &digest("orders")),
        run(&node.server(), &digest("orders_before"))
    );
}

#[test]
fn a_dropped_database_comes_back_whole_here_and_in_other_clusters() {
    let (source, folder) = (node(), Folder::new());
    let server = source.server();
    assert_eq!(folder.back_up(&server), "full backup");
    let shop = create_shop(&server);
    run(&server, "ALTER SYSTEM SET gc_retention = '11min'");
    let (expected, before) = (description(&shop), moment(&server));
    run(&shop, "TRUNCATE notes");
    run(&server, "DROP DATABASE shop");
    assert_eq!(folder.back_up(&server), "incremental backup");

    let restore = |what: &str, name: &str| {
        format!("RESTORE {what} FROM $url AS OF SYSTEM TIME '{before}' {name}")
    };
    folder.run(&server, &restore("DATABASE shop", "AS shop_before"));
    assert_eq!(description(&server.with_database("shop_before")), expected);
    assert_is_in_working_order(&server.with_database("shop_before"));

    // Its roles have other OIDs, and it holds a block of the row ids that the backup's rows have.
    let used = node();
    run(&used.server(), "CREATE TABLE own (a int); INSERT INTO own VALUES (1); CREATE ROLE clerk");
    assert_has(
        &folder.refusal(&used.server(), &restore("CLUSTER", "")),
        &["55000", "role \"clerk\""],
    );
    folder.run(&used.server(), &restore("DATABASE shop", ""));
    assert_eq!(description(&used.server().with_database("shop")), expected);
    assert_is_in_working_order(&used.server().with_database("shop"));

    let empty = node();
    folder.run(&empty.server(), &restore("CLUSTER", ""));
    let shop = empty.server().with_database("shop");
    assert_eq!(description(&shop), expected);
    assert_eq!(run(&Server { user: "clerk".into(), ..shop.clone() }, "SHOW gc_retention"), "11min");
    assert_is_in_working_order(&shop);
    run(&shop, "CREATE TABLE later AS SELECT 1 AS a");
    assert_eq!(run(&shop, "TABLE later"), "1");
}

#[test]
fn a_restored_cluster_enforces_the_privileges_that_its_source_did() {
    let (source, target, folder) =
        (super::node_with(&["-c", "privileges=enforced"]), node(), Folder::new());
    run(&source.server(), "CREATE ROLE clerk LOGIN; CREATE TABLE secret (a int)");
    folder.back_up(&source.server());
    folder.run(&target.server(), "RESTORE CLUSTER FROM $url");
    assert_has(
        &ask(&Server { user: "clerk".into(), ..target.server() }, "TABLE secret").0.unwrap_err(),
        &["42501"],
    );
}

#[test]
fn tables_come_back_beside_the_live_ones_or_in_another_database() {
    let (node, folder) = (node(), Folder::new());
    let (server, shop) = (node.server(), create_shop(&node.server()));
    folder.back_up(&server);
    folder.run(&shop, "RESTORE TABLE sales.customers FROM $url AS clients");
    assert_has(&run(&shop, r"\d sales.clients"), &["nextval('sales.clients_id_seq'"]);
    assert_has(
        &ask(&shop, "INSERT INTO sales.clients (name) VALUES ('')").0.unwrap_err(),
        &["23514"],
    );
    assert_has(
        &ask(&shop, "INSERT INTO sales.clients (name) VALUES ('bob')").0.unwrap_err(),
        &["clients_name_key"],
    );

    folder.run(&shop, "RESTORE TABLE sales.orders FROM $url AS public.orders");
    assert_eq!(
        run(
            &shop,
            "INSERT INTO orders (customer) VALUES (77) RETURNING ticket = currval('tickets')"
        ),
        "t"
    );

    folder.run(
        &server,
        "RESTORE TABLE shop.sales.orders, shop.sales.customers, shop.public.notes FROM $url",
    );
    assert_is_in_working_order(&server);
    run(&server, "DROP SCHEMA sales CASCADE");
    assert_eq!(run(&shop, "SELECT count(*) FROM sales.orders"), "100");
}

#[test]
fn each_refusal_says_what_is_wrong() {
    let (node, other, folder) = (node(), node(), Folder::new());
    let server = node.server();
    assert_has(
        &folder.refusal(&server, "RESTORE CLUSTER FROM $url"),
        &["58P01", "there is no backup"],
    );
    fill(&server, "t", 100);
    run(&server, "CREATE ROLE clerk LOGIN");
    folder.back_up(&server);
    let refusals = [
        ("RESTORE TABLE t FROM $url", ["42P07", "\"t\" already exists"]),
        ("RESTORE DATABASE shanghai FROM $url", ["42P04", "already exists"]),
        ("RESTORE TABLE nothing FROM $url", ["42P01", "does not exist in the backup"]),
        ("RESTORE DATABASE nothing FROM $url", ["3D000", "does not exist in the backup"]),
        ("RESTORE TABLE t FROM $url AS OF SYSTEM TIME '-1h' AS u", ["22023", "do not cover"]),
        (
            "RESTORE TABLE t FROM $url AS OF SYSTEM TIME '2999-01-01' AS u",
            ["22023", "run BACKUP INTO"],
        ),
        ("BEGIN; BACKUP INTO $url", ["25001", "transaction block"]),
        ("BACKUP INTO 'backups'", ["22023", "file:///absolute/path"]),
        ("BACKUP INTO 's3://me:hunter2@bucket/x'", ["22023", "environment"]),
        (
            "ALTER SYSTEM SET backup_destination = 's3://bucket/x?key=hunter2'",
            ["22023", "environment"],
        ),
        ("CANCEL JOB 1", ["55000", "already ended"]),
        ("CANCEL JOB 999", ["42704", "does not exist"]),
    ];
    for (sql, parts) in refusals {
        assert_has(&folder.refusal(&server, sql), &parts);
    }
    assert!(!node.log().contains("hunter2"));
    // Privileges are open.
    let clerk = Server { user: "clerk".into(), ..server.clone() };
    for sql in [
        "BACKUP INTO $url",
        "SHOW BACKUPS IN $url",
        "RESTORE TABLE t FROM $url AS u",
        "CANCEL JOB 1",
    ] {
        assert_has(&folder.refusal(&clerk, sql), &["42501", "must be superuser"]);
    }
    assert_has(&folder.refusal(&other.server(), "BACKUP INTO $url"), &["55000", "another cluster"]);

    assert_has(&verify(&folder.url, &[]).unwrap(), &["all files are sound"]);
    let rows = folder.files(".zst").pop().unwrap();
    let mut content = fs::read(&rows).unwrap();
    content[100] ^= 1;
    fs::write(&rows, content).unwrap();
    let name = rows.to_str().unwrap();
    assert_has(
        &folder.refusal(&server, "RESTORE TABLE t FROM $url AS u"),
        &["XX001", name, "damaged"],
    );
    assert_has(&verify(&folder.url, &[]).unwrap_err(), &[name, "damaged"]);
    fs::remove_file(&rows).unwrap();
    assert_has(
        &folder.refusal(&server, "RESTORE TABLE t FROM $url AS u"),
        &["58P01", name, "missing"],
    );
    assert_eq!(run(&server, "SELECT to_regclass('u') IS NULL"), "t");
    assert_has(&folder.run(&other.server(), "BACKUP INTO $url FULL"), &["full backup"]);
}

#[test]
fn an_increment_holds_only_what_has_changed() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    fill(&server, "t", 20_000);
    let bytes = || {
        folder.run(&server, "BACKUP INTO $url").rsplit('|').next().unwrap().parse::<u64>().unwrap()
    };
    assert!(bytes() > 500_000);
    assert_eq!(bytes(), 0);
    run(&server, "UPDATE t SET text = '' WHERE id IN (1, 9000, 20000)");
    assert!((1..200).contains(&bytes()));
    assert_has(&folder.run(&server, "BACKUP INTO $url FULL"), &["full backup"]);
    let chains = folder.run(&server, "SHOW BACKUPS IN $url");
    let chains: Vec<Vec<&str>> = chains.lines().map(|chain| chain.split('|').collect()).collect();
    assert_eq!(
        [chains[0][1], chains[0][2], chains[1][2]],
        [chains[1][0], "3", "0"],
        "the chains must touch"
    );
}

#[test]
fn a_restored_table_shares_its_types_unless_their_labels_have_changed() {
    let (node, folder) = (node(), Folder::new());
    let server = node.server();
    run(
        &server,
        "CREATE TYPE mood AS ENUM ('sad', 'glad'); CREATE DOMAIN few AS int CHECK (VALUE < 3);
         CREATE TABLE t (m mood, n few); CREATE INDEX ON t ((n + 1)) WHERE m = 'sad'; INSERT INTO t VALUES ('sad', 1)",
    );
    folder.back_up(&server);
    run(&server, "ALTER TYPE mood ADD VALUE 'calm' BEFORE 'glad'");
    folder.run(&server, "RESTORE TABLE t FROM $url AS copy");
    assert_eq!(run(&server, "SELECT m, n FROM t JOIN copy USING (m, n) WHERE m < 'calm'"), "sad|1");
    run(&server, "ALTER TYPE mood RENAME VALUE 'sad' TO 'blue'");
    assert_has(&folder.refusal(&server, "RESTORE TABLE t FROM $url AS later"), &["42710", "mood"]);
    folder.run(&server, "RESTORE DATABASE shanghai FROM $url AS before");
    assert_eq!(
        run(&server.with_database("before"), "SELECT m FROM t WHERE n + 1 = 2 AND m = 'sad'"),
        "sad"
    );
}
