//! Bad input: a clear error for that session, and the node stays up.

use crate::consistency::until;
use crate::{binary, node};
use std::io::{Read, Write};
use std::net::TcpStream;
use std::time::{Duration, Instant};
use testkit::{Disk, NodeProcess, psql};

const READY: &[u8] = b"Z\0\0\0\x05I";

fn connect(port: u16) -> TcpStream {
    let stream = TcpStream::connect(("127.0.0.1", port)).unwrap();
    stream.set_read_timeout(Some(Duration::from_millis(500))).unwrap();
    stream
}

/// What comes until the server is ready for the next query, or closes, or says nothing more.
fn answer(stream: &mut TcpStream) -> Vec<u8> {
    let mut answer = Vec::new();
    let mut part = [0; 4096];
    while !answer.ends_with(READY) {
        match stream.read(&mut part) {
            Ok(0) | Err(_) => break,
            Ok(count) => answer.extend_from_slice(&part[..count]),
        }
    }
    answer
}

/// A session.
fn enter(port: u16) -> TcpStream {
    let mut stream = connect(port);
    stream.set_read_timeout(Some(Duration::from_secs(10))).unwrap();
    stream.write_all(&login()).unwrap();
    let greeting = answer(&mut stream);
    assert!(greeting.ends_with(READY), "{}", greeting.escape_ascii());
    stream
}

fn contains(bytes: &[u8], text: &str) -> bool {
    bytes.windows(text.len()).any(|part| part == text.as_bytes())
}

/// A start-up message that logs in.
fn login() -> Vec<u8> {
    let mut body = 196_608u32.to_be_bytes().to_vec();
    body.extend_from_slice(b"user\0shanghai\0database\0shanghai\0\0");
    let mut message = ((body.len() + 4) as u32).to_be_bytes().to_vec();
    message.extend(body);
    message
}

#[test]
fn garbage_at_the_port_ends_that_session_only() {
    let node = node();
    let mut bystander = enter(node.sql_port);
    let mut seed = 0x2545_f491_4f6c_dd1du64;
    let mut random = move || {
        seed ^= seed << 13;
        seed ^= seed >> 7;
        seed ^= seed << 17;
        seed
    };
    for round in 0..150 {
        let length = (random() % 300) as usize;
        let mut bytes: Vec<u8> = if round % 3 == 0 { Vec::new() } else { login() };
        if round % 3 == 2 {
            bytes.push(b"QPBEDCSHFdcfpX"[(random() % 14) as usize]);
        }
        bytes.extend((0..length).map(|_| random() as u8));
        // Wherever it stops to listen: what it says to garbage is its own affair.
        let mut stream = connect(node.sql_port);
        let _ = stream.write_all(&bytes);
        let _ = stream.read(&mut [0; 4096]);
    }
    // A message that says it is 2 GB long, one shorter than its own header, a start-up of 1 GB.
    for (mut stream, bytes) in [
        (enter(node.sql_port), b"Q\x7f\xff\xff\xff".as_slice()),
        (enter(node.sql_port), b"Q\x00\x00\x00\x01".as_slice()),
        (connect(node.sql_port), b"\x40\x00\x00\x00\x00\x03\x00\x00".as_slice()),
    ] {
        stream.write_all(bytes).unwrap();
        let refusal = answer(&mut stream);
        assert!(contains(&refusal, "C08P01\0"), "{}", refusal.escape_ascii());
        assert_eq!(stream.read(&mut [0; 1]).ok(), Some(0), "the session has ended");
    }
    bystander.write_all(b"Q\0\0\0\x18SELECT 'still here'\0").unwrap();
    let untouched = answer(&mut bystander);
    assert!(contains(&untouched, "still here"), "{}", untouched.escape_ascii());
    assert_eq!(psql(&node.server(), "SELECT 1").trim(), "1");
    // Nor is a session kept for any of them.
    let deadline = Instant::now() + Duration::from_secs(10);
    while node.metric("shanghai_sessions") != 1.0 {
        assert!(Instant::now() < deadline, "sessions are kept");
        std::thread::sleep(Duration::from_millis(50));
    }
}

#[test]
fn malformed_and_monstrous_sql_is_refused() {
    let node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (id int primary key, body text)");
    let deep = format!("SELECT {}1{}", "(".repeat(50_000), ")".repeat(50_000));
    let chain = format!("SELECT 1{}", " + 1".repeat(20_000));
    let dir = tempfile::tempdir().unwrap();
    let casts = format!("SELECT 1{}", "::int".repeat(100_000));
    let records = format!("SELECT {}1{}", "row(".repeat(50), ")".repeat(50));
    let unions = format!("SELECT id FROM t{}", " UNION ALL SELECT id FROM t".repeat(900));
    let endless = "SET statement_timeout = '1s'; \
                   SELECT count(*) FROM generate_series(1, 10000000000)";
    for (name, sql, refusal) in [
        ("deep", deep, Some("54001")),
        ("chain", chain, Some("54001")),
        ("casts", casts, Some("54001")),
        ("records", records, Some("54000")),
        ("unions", unions, None),
        ("endless", endless.to_owned(), Some("57014")),
        ("broken", "SELEC 1 FRM".to_owned(), Some("42601")),
    ] {
        let file = dir.path().join(name);
        std::fs::write(&file, sql).unwrap();
        let (_, errors) = testkit::psql_file(&server, &file, &["-q", "-v", "VERBOSITY=verbose"]);
        match refusal {
            Some(code) => {
                assert!(errors.contains(&format!("ERROR:  {code}: ")), "{name}: {errors}")
            }
            None => assert_eq!(errors, "", "{name}"),
        }
        assert_eq!(psql(&server, "SELECT 1").trim(), "1", "after {name}");
    }
    let file = dir.path().join("row");
    std::fs::write(&file, "INSERT INTO t SELECT 1, repeat('x', 1100000000);\n").unwrap();
    let (_, errors) = testkit::psql_file(&server, &file, &["-q", "-v", "VERBOSITY=verbose"]);
    assert!(errors.contains("54000"), "{errors}");
    assert_eq!(psql(&server, "SELECT count(*) FROM t").trim(), "0");
}

/// Beyond `transaction_memory` a transaction writes ahead of its commit, and no longer goes back.
#[test]
fn a_large_transaction_keeps_to_its_memory() {
    let node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (id int primary key, filler text)");
    let run = |memory: &str| {
        let script = [
            &format!("SET transaction_memory = '{memory}'"),
            "BEGIN",
            "SAVEPOINT s",
            "INSERT INTO t SELECT n, repeat('x', 200) FROM generate_series(1, 30000) n",
            "ROLLBACK TO s",
            "ROLLBACK",
        ];
        let mut command = server.command("psql");
        command.args(["-X", "-v", "VERBOSITY=verbose"]);
        script.iter().for_each(|line| {
            command.args(["-c", line]);
        });
        String::from_utf8(command.output().unwrap().stderr).unwrap()
    };
    let refused = run("1MB");
    assert!(refused.contains("53200"), "{refused}");
    assert_eq!(run("64MB"), "");
    assert_eq!(psql(&server, "SELECT count(*) FROM t").trim(), "0");
}

/// As `unique_values_freed_in_a_large_transaction.txt`, where COPY cannot be said.
#[test]
fn a_large_copy_uses_a_key_that_was_freed_since_its_snapshot() {
    let node = node();
    let server = node.server();
    psql(&server, "CREATE TABLE t (id int PRIMARY KEY, filler text DEFAULT repeat('x', 1000))");
    psql(&server, "INSERT INTO t VALUES (20000, 'old')");
    let mut command = server.command("psql");
    command.arg("-XAtq");
    for line in [
        "BEGIN ISOLATION LEVEL REPEATABLE READ",
        "SELECT count(*) FROM t",
        "\\! psql -Xqc 'DELETE FROM t'",
        "\\copy t (id) FROM PROGRAM 'seq 20000'",
        "SELECT count(*) FROM t WHERE id = 20000",
        "COMMIT",
        "SELECT count(*) FROM t",
    ] {
        command.args(["-c", line]);
    }
    let output = command.output().unwrap();
    assert_eq!(String::from_utf8(output.stderr).unwrap(), "");
    assert_eq!(String::from_utf8(output.stdout).unwrap(), "1\n2\n20000\n");
}

/// A gigabyte in one transaction, and then in others. The store's caches fill meanwhile, up to limits of their own. Each has a
/// new process: what the allocator keeps of one would count for the next, or hide what that takes.
#[test]
#[ignore = "takes minutes: `make soak` runs it"]
fn a_million_rows_are_changed_within_the_memory_of_a_transaction() {
    const ROWS: u64 = 1_000_000;
    const ROW_BYTES: u64 = 1000;
    let mut node = node();
    let server = node.server();
    let resident = |node: &NodeProcess| {
        let cached = |cache| node.metric(&format!("shanghai_storage_{cache}_bytes"));
        let caches: f64 = ["row_cache", "block_cache", "memtable"].map(cached).iter().sum();
        (node.metric("process_resident_memory_bytes") - caches) as u64
    };
    psql(&server, "CREATE TABLE big (id int PRIMARY KEY, n int, filler text)");
    let filler = format!("left(repeat(md5(n::text), {}), {ROW_BYTES})", ROW_BYTES / 32 + 1);
    let numbers = format!("SELECT n, 0, {filler} FROM generate_series(1, {ROWS}) n");
    let fill = format!("COPY ({numbers}) TO STDOUT");
    let copy = format!("psql -Xqc \"{fill}\" | psql -Xqv ON_ERROR_STOP=1 -c 'COPY big FROM STDIN'");
    let update = "UPDATE big SET n = n + 1, filler = reverse(filler)";
    let update = |level| format!("psql -Xqc 'BEGIN ISOLATION LEVEL {level}; {update}; COMMIT'");
    let others = format!("psql -Xqc 'CREATE TABLE others (n, zero, filler) AS {numbers}'");
    let insert = "INSERT INTO big SELECT -n, zero, filler FROM others ON CONFLICT DO NOTHING";
    let insert = format!("psql -Xqc '{insert}'");
    for command in [copy, update("READ COMMITTED"), update("SERIALIZABLE"), others, insert] {
        node.kill9();
        node.start();
        node.wait_ready();
        let before = resident(&node);
        let mut changing = server.command("sh").args(["-c", &command]).spawn().unwrap();
        let mut highest = before;
        let status = loop {
            highest = highest.max(resident(&node));
            match changing.try_wait().unwrap() {
                Some(status) => break status,
                None => std::thread::sleep(Duration::from_millis(100)),
            }
        };
        assert!(status.success(), "{command}");
        let took = highest - before;
        println!("{} MB more: {command:.60}", took >> 20);
        assert!(took < 256 << 20, "{took} bytes more");
    }
    assert_eq!(
        psql(&server, "SELECT count(*), sum(n) FROM big").trim(),
        format!("{0}|{0}", 2 * ROWS)
    );
}

/// What is in memory, and what compactions write, must still find room.
#[test]
fn a_copy_that_fills_the_disk_is_refused_and_the_node_lives_on() {
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    let _disk = Disk::mount(&node.data_dir(), 1 << 30);
    node.start();
    node.wait_ready();
    let server = node.server();
    psql(&server, "CREATE TABLE t (filler text)");
    let copy = r"\copy t FROM PROGRAM 'head -c 900000000 /dev/urandom | base64 -w 1000'";
    let mut command = server.command("psql");
    let output = command.args(["-X", "-v", "VERBOSITY=verbose", "-c", copy]).output().unwrap();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(errors.contains("53200"), "{errors}");
    assert_eq!(psql(&server, "SELECT count(*) FROM t").trim(), "0");
    let insert = "INSERT INTO t VALUES ('small') RETURNING filler";
    until("there is room again", &server, insert, |row| row == "small");
}
