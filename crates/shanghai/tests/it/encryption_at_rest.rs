//! Encryption of the data directory and of backups, and the rotation of keys.

use crate::backups::{Folder, assert_has, node_with, run, verify};
use crate::consistency::{ask, has_three_replicas, until};
use crate::formats::{listing, unpack};
use crate::health::until_status;
use crate::{binary, file, node};
use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;
use testkit::client::output_of;
use testkit::node_process::send_signal;
use testkit::{Network, NodeProcess, Server, overtime};

const MARKER: &str = "Zq7xKw3vJp9mRt5c";
/// Stands for the line `plain`.
const PLAIN: u8 = 0;

/// Keys go by small numbers here.
pub struct KeyFile(tempfile::TempPath);

fn line(key: u8) -> String {
    if key == PLAIN { "plain".to_owned() } else { hex::encode([key; 32]) }
}

fn id(key: u8) -> String {
    line(key).parse::<encryption::Keyring>().unwrap().active().to_string()
}

impl KeyFile {
    pub fn new(keys: &[u8]) -> Self {
        let file = Self(tempfile::NamedTempFile::new().unwrap().into_temp_path());
        file.write(keys);
        file
    }

    pub fn flags(&self) -> [&str; 2] {
        ["--encryption-key-file", self.0.to_str().unwrap()]
    }

    fn write(&self, keys: &[u8]) {
        fs::write(&self.0, Vec::from_iter(keys.iter().copied().map(line)).join("\n")).unwrap();
    }

    /// Returns whether the node has taken them.
    pub fn reload(&self, keys: &[u8], node: &NodeProcess) -> bool {
        let (logged, began) = (node.log().len(), std::time::Instant::now());
        self.write(keys);
        send_signal(node.pid(), libc::SIGHUP);
        while !node.log()[logged..].contains("the encryption keys") {
            assert!(began.elapsed() < overtime::LIMIT);
            std::thread::sleep(Duration::from_millis(5));
        }
        node.log()[logged..].contains("reloaded the encryption keys")
    }
}

pub fn await_rotation(server: &Server, key: u8) {
    let used = "SELECT string_agg(DISTINCT coalesce(key_id, problem), ' ') FROM shanghai.encryption_keys \
        WHERE node_id IS NOT NULL AND files IS DISTINCT FROM 0";
    until("only the active key is used", server, used, |used| used == id(key));
}

fn fill(server: &Server, rows: u32) {
    run(server, "CREATE TABLE t (id int PRIMARY KEY, note text); CREATE INDEX ON t (note)");
    run(
        server,
        &format!(
            "INSERT INTO t SELECT i, '{MARKER}' || repeat(md5(i::text), 10) FROM generate_series(1, {rows}) i"
        ),
    );
}

fn marked_rows(server: &Server) -> String {
    run(server, &format!("SELECT count(*) FROM t WHERE note LIKE '{MARKER}%'"))
}

/// The files below `path` that contain `text`.
fn files_with(text: &str, path: &Path) -> Vec<PathBuf> {
    let found = Command::new("grep")
        .args(["-rlsF", "--exclude=BALLAST", text])
        .arg(path)
        .env("LC_ALL", "C")
        .output();
    String::from_utf8(found.unwrap().stdout).unwrap().lines().map(PathBuf::from).collect()
}

fn restart(node: &mut NodeProcess, flags: &[&str]) {
    node.kill9();
    node.start_with(&[], flags);
    node.wait_ready();
}

/// Runs `sql`, and keeps its spill files as hard links in `kept`.
fn keep_spills(node: &NodeProcess, sql: &str, kept: &Path) {
    let server = node.server();
    fs::create_dir(kept).unwrap();
    std::thread::scope(|threads| {
        let query = threads.spawn(|| run(&server, sql));
        while !query.is_finished() {
            let folders = fs::read_dir(node.data_dir().join("spill")).unwrap();
            for spill in
                folders.flat_map(|folder| fs::read_dir(folder.unwrap().path()).unwrap()).flatten()
            {
                fs::hard_link(spill.path(), kept.join(spill.file_name())).ok();
            }
            std::thread::sleep(Duration::from_millis(2));
        }
    });
    assert!(
        fs::read_dir(kept).unwrap().any(|spill| spill.unwrap().metadata().unwrap().len() > 100_000),
        "{sql}"
    );
}

/// The kinds of files in which a node with these flags leaves the marker.
fn places_of_the_marker(flags: &[&str]) -> BTreeSet<String> {
    let (mut node, backups) = (node_with(flags), Folder::new());
    fill(&node.server(), 60_000);
    restart(&mut node, &["--set", "query_memory=16MB"]);
    run(&node.server(), &format!("INSERT INTO t VALUES (0, '{MARKER}')"));
    for (name, sql) in [
        (
            "sort",
            "SELECT max(length(note)) FROM (SELECT note FROM t ORDER BY reverse(note) OFFSET 1) s",
        ),
        ("build", "CREATE INDEX ON t (note, id)"),
    ] {
        keep_spills(&node, sql, &node.data_dir().join(name));
    }
    backups.back_up(&node.server());
    assert_eq!(marked_rows(&node.server()), "60001");
    let kind = |path: PathBuf| {
        path.extension()
            .or(path.parent().unwrap().file_name())
            .unwrap()
            .to_str()
            .unwrap()
            .to_owned()
    };
    let mut places =
        BTreeSet::from_iter(files_with(MARKER, &node.data_dir()).into_iter().map(kind));
    for path in backups.files(".zst").into_iter().chain(backups.files(".manifest")) {
        let stored = fs::read(&path).unwrap();
        let text =
            String::from_utf8_lossy(&zstd::decode_all(&stored[..]).unwrap_or(stored)).into_owned();
        places.extend(
            (text.contains(MARKER) || text.contains(&hex::encode(&MARKER[..6])))
                .then(|| kind(path)),
        );
    }
    places
}

#[test]
fn a_marker_is_in_no_file() {
    assert_eq!(
        Vec::from_iter(places_of_the_marker(&[])),
        ["build", "log", "manifest", "sort", "sst", "zst"]
    );
    assert_eq!(places_of_the_marker(&KeyFile::new(&[1]).flags()), BTreeSet::new());
}

#[test]
fn a_directory_is_encrypted_gets_another_key_and_is_decrypted() {
    let (mut node, keys) = (node(), KeyFile::new(&[1]));
    let (server, command) = (node.server(), format!("cat {}", keys.flags()[1]));
    assert_has(
        &ask(&server, "ALTER SYSTEM SET require_encryption = on").0.unwrap_err(),
        &["55000"],
    );
    fill(&server, 2000);
    restart(&mut node, &[]);
    assert!(!files_with(MARKER, &node.data_dir()).is_empty());
    restart(&mut node, &["--encryption-key-command", &command]);
    await_rotation(&server, 1);
    assert_eq!(files_with(MARKER, &node.data_dir()), Vec::<PathBuf>::new());

    assert!(!keys.reload(&[2], &node), "files still need key 1");
    assert!(!keys.reload(&[], &node));
    assert!(keys.reload(&[2, 1], &node));
    await_rotation(&server, 2);
    assert!(keys.reload(&[2], &node));
    restart(&mut node, &keys.flags());
    assert_eq!(marked_rows(&server), "2000");

    assert!(keys.reload(&[PLAIN, 2], &node));
    await_rotation(&server, PLAIN);
    restart(&mut node, &[]);
    assert_eq!(marked_rows(&server), "2000");
}

/// What the node says when it refuses to start with `flags`.
fn refusal(node: &mut NodeProcess, flags: &[&str]) -> String {
    let (before, logged) = (listing(&node.data_dir()), node.log().len());
    node.start_with(&[], flags);
    assert_eq!(node.wait_for_exit(overtime::LIMIT).code(), Some(1));
    assert_eq!(listing(&node.data_dir()), before);
    node.log().split_off(logged)
}

#[test]
fn a_wrong_or_missing_key_is_refused_and_changes_nothing() {
    let (mut node, keys) = (NodeProcess::new(binary(), Vec::new(), &[]), KeyFile::new(&[1]));
    node.start_with(&[], &keys.flags());
    node.wait_ready();
    fill(&node.server(), 10);
    node.kill9();
    assert_eq!(
        output_of(Command::new(binary()).args(["secret", "key-ids"]).args(keys.flags()))
            .unwrap()
            .trim(),
        id(1)
    );
    assert_has(&refusal(&mut node, &[]), &[&id(1), "no key was given"]);
    assert_has(
        &refusal(&mut node, &KeyFile::new(&[2]).flags()),
        &[&id(1), &id(2), "Nothing was changed"],
    );
    assert_has(
        &refusal(&mut node, &["--encryption-key-command", "exit 4"]),
        &["the key command: exit status: 4"],
    );
    assert_has(
        &refusal(&mut node, &["--encryption-key-file", "absent"]),
        &["absent: No such file"],
    );
    node.start_with(&[], &keys.flags());
    node.wait_ready();
    assert_eq!(marked_rows(&node.server()), "10");

    let mut old = unpack(&file("tests/data/format-7.tar.xz"));
    assert_has(&refusal(&mut old, &keys.flags()), &["finish the upgrade"]);
}

#[test]
fn backups_are_authenticated_and_each_key_has_its_own_chain() {
    let (keys, backups) = (KeyFile::new(&[PLAIN]), Folder::new());
    let node = node_with(&keys.flags());
    let (server, restore) = (node.server(), "RESTORE TABLE t FROM $url AS copy");
    fill(&server, 100);
    backups.back_up(&server);
    assert!(keys.reload(&[1], &node));
    assert_has(&backups.refusal(&server, restore), &["55000", "it is not encrypted"]);
    assert_eq!(
        [backups.back_up(&server), backups.back_up(&server)],
        ["full backup", "incremental backup"]
    );
    assert!(keys.reload(&[2, 1, PLAIN], &node));
    assert_eq!(backups.back_up(&server), "full backup");
    let with_keys = [("SHANGHAI_ENCRYPTION_KEY_FILE", keys.flags()[1].to_owned())];
    assert_has(
        &verify(&backups.url, &with_keys).unwrap(),
        &[&id(1), &id(2), "all files are sound"],
    );
    assert_has(&verify(&backups.url, &[]).unwrap_err(), &["not among the given keys"]);

    let mut other = crate::node();
    assert_has(&backups.refusal(&other.server(), restore), &["55000", &id(2)]);
    assert_has(
        &backups.refusal(&other.server(), "BACKUP INTO $url FULL"),
        &["55000", "has no keys"],
    );
    restart(&mut other, &KeyFile::new(&[3, 2]).flags());
    backups.run(&other.server(), "RESTORE TABLE t FROM $url");
    assert_eq!(marked_rows(&other.server()), "100");

    let newest = backups.files(".manifest").pop().unwrap();
    let mut changed = fs::read(&newest).unwrap();
    changed[100] ^= 1;
    fs::write(newest, changed).unwrap();
    assert_has(&backups.refusal(&server, restore), &["XX001", "fails authentication"]);

    backups.run(&server, "ALTER SYSTEM SET backup_destination = $url");
    let covered = run(
        &server,
        "SELECT key_id, is_active FROM shanghai.encryption_keys WHERE backup_location > '' AND bytes > 0",
    );
    assert_has(&covered, &["plain|f", &format!("{}|f", id(1)), &format!("{}|t", id(2))]);
}

#[test]
fn a_node_that_is_down_is_listed_and_rotates_when_it_returns() {
    let keys = KeyFile::new(&[1]);
    let mut nodes = NodeProcess::cluster(
        binary(),
        3,
        &[&keys.flags()[..], &["--set", "privileges=enforced"]].concat(),
    );
    nodes.iter_mut().for_each(NodeProcess::wait_ready);
    let server = nodes[0].server();
    fill(&server, 1000);
    has_three_replicas(&server);
    assert_has(
        &ask(&server, "CREATE ROLE clerk\nSET ROLE clerk\nTABLE shanghai.encryption_keys")
            .0
            .unwrap_err(),
        &["42501"],
    );
    nodes[2].kill9();
    assert!(nodes[..2].iter().all(|node| keys.reload(&[2, 1], node)));
    let left = "SELECT count(*), count(problem) FROM shanghai.encryption_keys WHERE NOT is_active AND files IS DISTINCT FROM 0";
    until("two nodes are done", &server, left, |left| left == "1|1");
    nodes[2].start();
    nodes[2].wait_ready();
    await_rotation(&server, 2);
    for node in &nodes {
        assert!(keys.reload(&[2], node) && files_with(MARKER, &node.data_dir()).is_empty());
        assert_eq!(marked_rows(&node.server()), "1000");
    }
}

#[test]
fn the_stored_encrypted_directory_and_backup_open_whole() {
    let keys = KeyFile::new(&[1]);
    Network::new(1).inside(0, || {
        let mut stored = unpack(&file("tests/data/encrypted/format-8.tar.xz"));
        stored.start_with(&[], &keys.flags());
        stored.wait_ready();
        assert_eq!(run(&stored.server(), "SELECT count(*), sum(id) FROM t"), "101|5050");
        let backup = unpack(&file("tests/data/encrypted/backup-8.tar.gz"));
        let url = format!("file://{}", backup.data_dir().with_file_name("backup").display());
        let fresh = node_with(&keys.flags());
        run(&fresh.server(), &format!("RESTORE CLUSTER FROM '{url}'"));
        assert_eq!(run(&fresh.server(), "SELECT count(*), sum(id) FROM t"), "101|5050");
    });
}

#[test]
fn a_node_without_a_key_is_refused_or_else_reported() {
    let keys = KeyFile::new(&[1]);
    let first = node_with(&keys.flags());
    let server = first.server();
    fill(&server, 10);
    let mut second = NodeProcess::new(binary(), vec![first.rpc_port], &[]);
    second.start();
    second.wait_for_log("require_encryption is on");
    assert_eq!(files_with(MARKER, &second.data_dir()), Vec::<PathBuf>::new());
    assert!(!keys.reload(&[PLAIN, 1], &first));
    keys.write(&[1]);

    run(&server, "ALTER SYSTEM SET require_encryption = off");
    second.wait_ready();
    until_status(&first, 1, "node 2 stores its data without encryption");
    assert_has(
        &ask(&second.server(), "ALTER SYSTEM RESET require_encryption").0.unwrap_err(),
        &["55000"],
    );
    restart(&mut second, &keys.flags());
    assert!(!second.http("/health/cluster").unwrap().1.contains("node_unencrypted"));
}

#[test]
fn a_member_does_not_start_to_decrypt_while_encryption_is_required() {
    let keys = KeyFile::new(&[1]);
    let mut node = node_with(&keys.flags());
    fill(&node.server(), 10);
    node.kill9();
    keys.write(&[PLAIN, 1]);
    node.start();
    assert_eq!(node.wait_for_exit(overtime::LIMIT).code(), Some(1));
    assert_has(&node.log(), &["require_encryption is on"]);
    assert_eq!(files_with(MARKER, &node.data_dir()), Vec::<PathBuf>::new());
    node.start_with(&[], &["--set", "require_encryption=off"]);
    node.wait_ready();
    await_rotation(&node.server(), PLAIN);
}

#[test]
fn founders_must_agree_on_encryption_and_a_public_key_file_is_named() {
    const WARNING: &str = "can read the encryption key file";
    let keys = KeyFile::new(&[1]);
    let mut nodes =
        [&keys.flags()[..], &[]].map(|flags| NodeProcess::new(binary(), Vec::new(), flags));
    NodeProcess::start_together(&mut nodes);
    for node in &nodes {
        node.wait_for_log("has an encryption key, but");
    }
    assert!(!nodes[0].log().contains(WARNING));
    fs::set_permissions(&keys.0, fs::Permissions::from_mode(0o644)).unwrap();
    restart(&mut nodes[1], &keys.flags());
    assert_has(&nodes[1].log(), &[WARNING]);
    assert_eq!(run(&nodes[1].server(), "SHOW require_encryption"), "on");
}
