//! The stored directories of `tests/data` open with all of their data, and a directory of a later
//! format is refused.

use crate::consistency::{ask, until};
use crate::{binary, file, node};
use core_domain::record::FORMAT;
use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime};
use testkit::{Network, NodeProcess, Server, psql, psql_file};

const TIMEOUT: Duration = Duration::from_secs(30);
const FORMAT_FILE: &str = "engine/FORMAT";
/// The RPC port that the stored nodes had.
const STORED_RPC_PORT: u16 = 5434;

fn archives() -> Vec<PathBuf> {
    let entries = fs::read_dir(file("tests/data")).unwrap().map(|entry| entry.unwrap().path());
    entries.filter(|path| path.extension() == Some("xz".as_ref())).collect()
}

/// A node on a copy of a stored directory, not yet started.
pub fn unpack(archive: &Path) -> NodeProcess {
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    node.rpc_port = STORED_RPC_PORT;
    let mut tar = Command::new("tar");
    tar.args(["--no-same-owner", "-xf"]).arg(archive);
    assert!(tar.current_dir(node.data_dir().parent().unwrap()).status().unwrap().success());
    node
}

/// Runs `test` on each stored directory. A stored node dials the address that it had, so each gets a
/// network namespace of its own.
fn for_each_stored_node(test: impl Fn(NodeProcess) + Sync) {
    let archives = archives();
    assert!(!archives.is_empty());
    for archive in archives {
        println!("{}", archive.display());
        Network::new(1).inside(0, || test(unpack(&archive)));
    }
}

/// Also waits for the switch to corrected function results, which fails the schema changes that are open at that moment.
fn start(node: &mut NodeProcess) {
    node.start();
    node.wait_ready();
    let has_switched = "SELECT 10::numeric ^ -18 > 0";
    until("the function results are corrected", &node.server(), has_switched, |own| own == "t");
}

fn recorded_format(node: &NodeProcess) -> Option<u32> {
    let text = fs::read_to_string(node.data_dir().join(FORMAT_FILE)).ok()?;
    Some(text.trim().parse().unwrap())
}

fn assert_passes_check(server: &Server, format: u32) {
    assert_eq!(
        psql(server, "SHOW postgresql_version").trim(),
        if format < 8 { "15" } else { "18" }
    );
    let later = [
        (5, "check-5", "typed"),
        (6, "check-6", "placed"),
        (7, "check-7", "app"),
        (8, "check-8", "bound"),
        (9, "check-9", "guarded"),
    ]
    .into_iter();
    let later = later.filter(|(since, ..)| format >= *since);
    let later = later.map(|(_, check, database)| (check, server.with_database(database)));
    for (check, server) in [("check", server.clone())].into_iter().chain(later) {
        let (output, errors) =
            psql_file(&server, &file(&format!("tests/data/{check}.sql")), &["-At"]);
        assert_eq!(errors, "");
        assert_eq!(output, fs::read_to_string(file(&format!("tests/data/{check}.out"))).unwrap());
    }
}

#[test]
fn every_format_has_a_stored_directory_and_a_row_in_the_manual() {
    let page = fs::read_to_string(file("docs/formats.md")).unwrap();
    let mut formats = Vec::new();
    for archive in archives() {
        let format = recorded_format(&unpack(&archive)).unwrap_or(1);
        let name = archive.file_name().unwrap().to_str().unwrap();
        let row = page.lines().find(|line| line.starts_with(&format!("| {format} | Commit ")));
        assert!(row.is_some_and(|row| row.contains(name)), "no row for {name}");
        formats.push(format);
    }
    formats.sort_unstable();
    assert_eq!(formats, Vec::from_iter(1..=FORMAT));
}

#[test]
fn built_in_objects_keep_their_released_oids() {
    let node = node();
    let extensions = "SELECT format('CREATE EXTENSION IF NOT EXISTS %I CASCADE;', name) FROM pg_available_extensions";
    psql(&node.server(), &psql(&node.server(), extensions));
    let (present, errors) = psql_file(&node.server(), &file("tests/data/oids.sql"), &["-At"]);
    for released in fs::read_to_string(file("tests/data/oids.out")).unwrap().lines() {
        assert!(present.lines().any(|line| line == released), "{released} is gone {errors}");
    }
}

#[test]
fn stored_directories_open_whole_and_survive_ddl_and_restarts() {
    for_each_stored_node(|mut node| {
        let format = recorded_format(&node).unwrap_or(1);
        // What a crash in the middle of an upgrade leaves.
        fs::write(node.data_dir().join("engine/FORMAT.partial"), "").unwrap();
        start(&mut node);
        assert_eq!(recorded_format(&node), Some(FORMAT));
        node.kill9();
        start(&mut node);
        assert_passes_check(&node.server(), format);
        // Backups hold no prepared transactions, slots or subscriptions, so the check leaves them out.
        if format >= 8 {
            let bound = node.server().with_database("bound");
            psql(&bound, "COMMIT PREPARED 'moth'");
            assert_eq!(psql(&bound, "SELECT wings FROM bird WHERE name = 'moth'").trim(), "4");
            let stream = "SELECT string_agg(chr(get_byte(data, 0)), ''), bool_or(encode(data, 'escape') ~ 'A/B')
                FROM pg_logical_slot_get_binary_changes('fed', NULL, NULL, 'proto_version', '1', 'publication_names', 'fed')";
            assert_eq!(psql(&bound, stream).trim(), "BRIC|t");
            let subscriptions = "SELECT subname, subenabled, subpublications FROM pg_subscription WHERE subname = 'idle'";
            assert_eq!(psql(&bound, subscriptions).trim(), "idle|f|{other}");
        }
        if format >= 9 {
            let guarded = node.server().with_database("guarded");
            psql(&guarded, "COMMIT PREPARED 'wide'");
            let deletions = "SELECT count(*) FILTER (WHERE get_byte(data, 0) = ascii('D') AND length(data) > 100000)
                FROM pg_logical_slot_get_binary_changes('wide', NULL, NULL, 'proto_version', '1', 'publication_names', 'wide')";
            assert_eq!(psql(&guarded, deletions).trim(), "40");
            let resumed = "SELECT pg_typeof(id), count(*) FROM resumed GROUP BY 1";
            until("the stored job has ended", &guarded, resumed, |rows| rows == "bigint|101");
            psql(&guarded, "UNDROP TABLE dropped");
            assert_eq!(psql(&guarded, "TABLE dropped").trim(), "7");
            let plan = psql(&guarded, "EXPLAIN SELECT max(at) FROM spread WHERE id = 9");
            assert!(plan.contains("Seq Scan") && plan.contains("Pin: used"), "{plan}");
            let blocked = ask(&guarded, "SELECT min(at) FROM spread").0.unwrap_err();
            assert!(blocked.contains("too heavy"), "{blocked}");
        }

        let shop = node.server().with_database("shop");
        let run = |sql: &str| psql(&shop, sql).trim().to_owned();
        let before = run("SELECT txid_current()");
        run("ALTER TABLE stock ADD COLUMN unit text DEFAULT 'kg';
             ALTER TABLE sales.customers ADD COLUMN note text;
             CREATE INDEX orders_by_total ON sales.orders (total);
             ALTER SEQUENCE tickets RESTART WITH 7000;
             ALTER VIEW sales.spent RENAME TO totals;
             ALTER ROLE clerk CREATEDB;
             ALTER TABLE kinds DROP COLUMN t;
             DELETE FROM kinds;
             DROP TABLE no_key");
        node.kill9();
        start(&mut node);
        assert_eq!(run("SELECT * FROM stock"), "1|10|kg");
        assert_eq!(run("SELECT count(*), min(tier) FROM sales.customers"), "196|basic");
        assert_eq!(run("SELECT nextval('tickets')"), "7000");
        assert_eq!(run("SELECT max(total) FROM sales.totals"), "8985");
        let settings = "SELECT setconfig FROM pg_db_role_setting
                        WHERE setdatabase NOT IN (SELECT oid FROM pg_database WHERE datname IN ('placed', 'guarded'))
                          AND setrole NOT IN (SELECT oid FROM pg_roles WHERE rolname = 'team')";
        assert_eq!(run(settings), "{consistency=causal}");
        // The rewritten descriptor of orders still cascades.
        run("DELETE FROM sales.customers WHERE id = 8");
        assert_eq!(run("SELECT count(*) FROM sales.orders WHERE customer = 8"), "0");
        // A read of the past compares the stored descriptor with the rewritten one.
        assert_eq!(run(&format!("SELECT min(s) FROM kinds AS OF SYSTEM TIME '{before}'")), "-7");

        assert!(node.terminate(TIMEOUT).success());
        node.start_with(&[], &["--auth", "scram-sha-256"]);
        node.wait_ready();
        let clerk = Server { user: "clerk".into(), ..shop.clone() };
        for (password, is_accepted) in [("secret", true), ("wrong", false)] {
            let mut login = clerk.command("psql");
            login.env("PGPASSWORD", password).args(["-Xc", "SELECT 1"]);
            assert_eq!(login.output().unwrap().status.success(), is_accepted, "{password}");
        }
    });
}

#[test]
fn a_stored_role_can_do_what_it_could_until_privileges_are_enforced() {
    for_each_stored_node(|mut node| {
        let format = recorded_format(&node).unwrap_or(1);
        start(&mut node);
        let shop = node.server().with_database("shop");
        let clerk = Server { user: "clerk".into(), ..shop.clone() };
        let work = "UPDATE sales.orders SET total = 1 WHERE id = 1; CREATE TABLE own (a int); DROP TABLE no_key;
                    CREATE ROLE colleague; ALTER TABLE stock ADD COLUMN unit text; SELECT nextval('tickets') > 100";
        assert_eq!(psql(&clerk, work).trim(), "t");

        psql(&shop, "ALTER SYSTEM SET privileges = 'enforced'");
        assert!(ask(&clerk, "SELECT * FROM stock").0.unwrap_err().contains("42501"));
        psql(&clerk, "INSERT INTO own VALUES (1)");
        if format >= 4 {
            let jobs = "SELECT string_agg(kind, ', ' ORDER BY job_id) FROM shanghai.jobs WHERE status = 'succeeded'";
            let index = if (6..=8).contains(&format) { "create index, " } else { "" };
            let expiry = if format >= 8 { "expiry, " } else { "" };
            let expected = format!("{index}{expiry}full backup, restore, incremental backup");
            assert_eq!(psql(&shop, jobs).trim(), expected);
        }
        if format >= 3 {
            let stored = "SELECT relacl FROM pg_class WHERE relname = 'orders';
                          SELECT attacl FROM pg_attribute WHERE attacl IS NOT NULL;
                          SELECT datacl FROM pg_database WHERE datname = 'shop';
                          SELECT defaclacl FROM pg_default_acl;
                          SELECT reloptions FROM pg_class WHERE relname = 'own' AND relkind = 'v';
                          SELECT pg_has_role('auditor', 'pg_read_all_stats', 'USAGE')";
            let expected = [
                if format < 8 {
                    "{shanghai=arwdDxt/shanghai,auditor=r*/shanghai}"
                } else {
                    "{shanghai=arwdDxtm/shanghai,auditor=r*/shanghai}"
                },
                "{auditor=r/shanghai}",
                "{=c/shanghai,shanghai=CTc/shanghai}",
                "{auditor=a/shanghai}",
                "{security_invoker=true}",
                "t",
            ];
            assert_eq!(Vec::from_iter(psql(&shop, stored).lines()), expected);
        }
    });
}

#[test]
fn a_backup_of_each_stored_directory_restores_all_of_it() {
    for_each_stored_node(|mut stored| {
        let format = recorded_format(&stored).unwrap_or(1);
        start(&mut stored);
        let (folder, fresh) = (crate::backups::Folder::new(), node());
        folder.back_up(&stored.server());
        folder.run(&fresh.server(), "RESTORE CLUSTER FROM $url");
        assert_passes_check(&fresh.server(), format);
    });
}

#[test]
fn stored_backups_restore_whole() {
    let entries = fs::read_dir(file("tests/data")).unwrap().map(|entry| entry.unwrap().path());
    let backups: Vec<PathBuf> =
        entries.filter(|path| path.extension() == Some("gz".as_ref())).collect();
    assert!(!backups.is_empty());
    for backup in backups {
        let format = backup
            .file_name()
            .unwrap()
            .to_str()
            .unwrap()
            .trim_matches(|c: char| !c.is_ascii_digit())
            .parse()
            .unwrap();
        let (directory, fresh) = (tempfile::tempdir().unwrap(), node());
        let mut tar = Command::new("tar");
        assert!(
            tar.args(["--no-same-owner", "-xf"])
                .arg(backup)
                .current_dir(&directory)
                .status()
                .unwrap()
                .success()
        );
        psql(
            &fresh.server(),
            &format!("RESTORE CLUSTER FROM 'file://{}/backup'", directory.path().display()),
        );
        assert_passes_check(&fresh.server(), format);
    }
}

#[test]
fn a_new_node_joins_a_stored_cluster() {
    for_each_stored_node(|mut stored| {
        start(&mut stored);
        let mut new = NodeProcess::new(binary(), vec![STORED_RPC_PORT], &[]);
        start(&mut new);
        let live =
            "SELECT array_agg(node_id ORDER BY node_id) FROM shanghai.nodes WHERE state = 'live'";
        until("both nodes are live", &new.server(), live, |nodes| nodes == "{1,2}");
        let stock = "SELECT n FROM stock";
        until("the stock is read", &new.server().with_database("shop"), stock, |n| n == "10");
        // A node that cannot read another's registry entry only logs it.
        for log in [stored.log(), new.log()] {
            assert!(!log.contains("is malformed"), "{log}");
        }
    });
}

/// Each path under `path`, with its permissions, time of modification and a hash of its contents.
pub fn listing(path: &Path) -> BTreeMap<PathBuf, (u32, SystemTime, u64)> {
    let metadata = fs::metadata(path).unwrap();
    let (mut entries, mut hasher) = (BTreeMap::new(), DefaultHasher::new());
    if metadata.is_dir() {
        entries.extend(fs::read_dir(path).unwrap().flat_map(|e| listing(&e.unwrap().path())));
    } else {
        fs::read(path).unwrap().hash(&mut hasher);
    }
    let entry = (metadata.permissions().mode(), metadata.modified().unwrap(), hasher.finish());
    entries.insert(path.to_owned(), entry);
    entries
}

#[test]
fn a_later_or_unreadable_format_is_refused_and_the_directory_is_untouched() {
    let mut node = node();
    assert_eq!(recorded_format(&node), Some(FORMAT));
    psql(&node.server(), "CREATE TABLE t AS SELECT 1 AS a");
    node.kill9();
    // A normal start would undo each of these.
    let dir = node.data_dir();
    for name in ["engine/LOCK", "engine/BALLAST", "sql.crt", "sql.key"] {
        fs::remove_file(dir.join(name)).ok();
    }
    fs::write(dir.join("spill/run"), "left over").unwrap();
    fs::set_permissions(&dir, Permissions::from_mode(0o755)).unwrap();

    let later = FORMAT + 1;
    let too_new = format!("it has format {later}, and this release reads formats 1 to {FORMAT}");
    let unreadable = "FORMAT does not hold a format number";
    for (text, message) in
        [(&*format!("{later}\n"), &*too_new), ("", unreadable), ("two", unreadable)]
    {
        fs::write(dir.join(FORMAT_FILE), text).unwrap();
        let (before, logged) = (listing(&dir), node.log().len());
        node.start();
        assert_eq!(node.wait_for_exit(TIMEOUT).code(), Some(1));
        let said = node.log().split_off(logged);
        assert!(said.contains(message) && said.contains(dir.to_str().unwrap()), "{said}");
        assert_eq!(listing(&dir), before);
    }

    fs::write(dir.join(FORMAT_FILE), FORMAT.to_string()).unwrap();
    start(&mut node);
    assert_eq!(psql(&node.server(), "SELECT a FROM t").trim(), "1");
}
