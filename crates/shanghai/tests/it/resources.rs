//! A node within the limits of its process: file descriptors, memory, file permissions.

use crate::binary;
use std::fs::{self, Permissions};
use std::net::TcpStream;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::time::Duration;
use testkit::simple_client::BlockingClient;
use testkit::{NodeProcess, psql};

const TIMEOUT: Duration = Duration::from_secs(30);

/// A node that a shell starts after it has run `prelude`.
fn node_after(launcher: &[&str], prelude: &str) -> NodeProcess {
    let mut node = NodeProcess::new(binary(), Vec::new(), &[]);
    let script = format!("{prelude} && exec \"$@\"");
    node.start_with(&[launcher, &["sh", "-c", &script, "sh"]].concat(), &[]);
    node.wait_ready();
    node
}

#[test]
fn idle_connections_on_all_ports_leave_descriptors_for_the_engine() {
    let mut node = node_after(&[], "ulimit -n 256");
    let mut client = BlockingClient::connect(&node.server(), TIMEOUT).unwrap();
    client.query("CREATE TABLE t (id int, body text)").unwrap();
    let connect = |_| BlockingClient::connect(&node.server(), TIMEOUT).ok();
    let sessions: Vec<_> = (0..256).map_while(connect).collect();
    assert!((20..128).contains(&sessions.len()), "{}", sessions.len());
    let refused = node.server().command("psql").args(["-X", "-c", "SELECT 1"]).output().unwrap();
    let refusal = String::from_utf8_lossy(&refused.stderr);
    assert!(refusal.contains("too many"), "{refusal}");
    let ports = [node.sql_port, node.rpc_port, node.http_port];
    let sockets = ports.iter().flat_map(|port| (0..120).map(|_| ("127.0.0.1", *port)));
    let _idle: Vec<_> = sockets.map(|address| TcpStream::connect(address).unwrap()).collect();

    assert_eq!(node.http("/health").unwrap().0, 200);
    let files = node.metric("shanghai_storage_sst_bytes");
    // More than a memtable holds.
    for _ in 0..15 {
        let insert = format!("INSERT INTO t VALUES (1, {})", crate::incompressible(2_000_000));
        assert_eq!(client.query(&insert).unwrap(), ["INSERT 0 1"]);
    }
    drop((client, sessions));
    let open = fs::read_dir(format!("/proc/{}/fd", node.pid())).unwrap().count();
    assert!(open < 200, "{open}");
    let has_flushed = |_| {
        std::thread::sleep(Duration::from_millis(100));
        node.metric("shanghai_storage_sst_bytes") > files
    };
    assert!((0..100).any(has_flushed));
    assert!(node.is_running());
}

#[test]
fn the_soft_limit_on_open_files_is_raised_to_the_hard_one() {
    let node = node_after(&[], "ulimit -S -n 300 && ulimit -H -n 1024");
    let limits = fs::read_to_string(format!("/proc/{}/limits", node.pid())).unwrap();
    let line = limits.lines().find(|line| line.starts_with("Max open files")).unwrap();
    assert_eq!(line.split_whitespace().filter(|word| *word == "1024").count(), 2, "{line}");
}

/// In a mount namespace of its own, where plain files stand in for the kernel's.
#[test]
fn budgets_follow_the_memory_limit_of_the_control_group() {
    let prelude = "mount -t tmpfs none /sys/fs/cgroup && \
        for top in $(awk '/ - cgroup2? / { print $5 }' /proc/self/mountinfo | grep ^/sys/fs/cgroup); do \
        mkdir -p $top && echo 536870912 | tee $top/memory.max > $top/memory.limit_in_bytes; done";
    let node = node_after(&["unshare", "--mount", "--propagation", "private"], prelude);
    let log = node.log();
    for share in ["limit_mb=512", "block_cache_mb=16", "row_cache_mb=32", "memtables_mb=12"] {
        assert!(log.contains(share), "{share}: {log}");
    }
    assert_eq!(psql(&node.server(), "SHOW transaction_memory").trim(), "32MB");
    assert_eq!(psql(&node.server(), "SHOW cache_memory").trim(), "16MB");
    let mut client = BlockingClient::connect(&node.server(), TIMEOUT).unwrap();
    let cursor = "BEGIN; DECLARE c SCROLL CURSOR FOR \
                  SELECT g || repeat('x', 1000000) FROM generate_series(1, 200) g; FETCH LAST FROM c";
    let answer = client.query(cursor).unwrap();
    assert!(answer.last().unwrap().contains("53200"), "200 MB fit into a budget of 128");
}

fn mode(dir: &Path) -> u32 {
    fs::metadata(dir).unwrap().permissions().mode() & 0o777
}

#[test]
fn the_data_directory_is_closed_to_other_users() {
    let mut node = node_after(&[], "umask 022");
    let (dir, engine) = (node.data_dir(), node.data_dir().join("engine"));
    assert_eq!(mode(&dir), 0o700);
    // A group's access is kept, and so is everyone's to a directory with files of others.
    for (before, is_shared, after) in
        [(0o755, false, 0o700), (0o750, false, 0o750), (0o755, true, 0o755)]
    {
        node.kill9();
        fs::set_permissions(&dir, Permissions::from_mode(before)).unwrap();
        fs::set_permissions(&engine, Permissions::from_mode(before)).unwrap();
        if is_shared {
            fs::write(dir.join("notes.txt"), "").unwrap();
        }
        node.start();
        node.wait_ready();
        assert_eq!(mode(&dir), after, "from {before:o}");
    }
    assert_eq!(mode(&engine), 0o700);
}

#[test]
fn statements_that_would_exhaust_the_process_are_refused_and_give_their_memory_back() {
    // What an idle node maps depends on the machine.
    let idle = node_after(&[], "export MALLOC_CONF=retain:false");
    let status = fs::read_to_string(format!("/proc/{}/status", idle.pid())).unwrap();
    let mut fields = status.split_whitespace().skip_while(|word| *word != "VmData:");
    let idle_kb: usize = fields.nth(1).unwrap().parse().unwrap();
    drop(idle);
    let mut node = node_after(&[], &format!("ulimit -d {}", (idle_kb + 800_000) * 8 / 7));
    let server = node.server();
    psql(&server, "ALTER SYSTEM SET query_memory = '256MB'");
    psql(&server, "CREATE EXTENSION ltree");
    let run = |sql: &str| {
        BlockingClient::connect(&server, 10 * TIMEOUT).unwrap().query(sql).unwrap().join(" ")
    };
    for sql in [
        "SELECT count(*) FROM (SELECT jsonb_agg(g) j FROM generate_series(1, 200) g) numbers,
         JSON_TABLE(j, '$[*]' PASSING j AS j COLUMNS (NESTED '$j[*]' COLUMNS (NESTED '$j[*]' COLUMNS (n int PATH '$')))) t",
        "SELECT isempty(('{' || repeat('[1,2),', 20000000) || '[1,2)}')::int4multirange)",
        "SELECT (repeat('a|', 50000000) || 'a')::lquery IS NULL",
        "SELECT xml_is_well_formed(repeat('<a>', 35000000))",
        "SELECT polygon(60000000, circle '<(0,0),1>')",
        "SELECT cardinality(('{' || repeat('1,', 50000000) || '1}')::int[])",
"SELECT to_regclass(repeat('a.', 20000000))",
"SELECT set_config('search_path', repeat('a,', 20000000), false)",
    ] {
        std::thread::scope(|scope| {
            for session in [(); 3].map(|()| scope.spawn(|| run(sql))) {
                let answer = session.join().unwrap();
                assert!(answer.contains("53200") || answer.contains("54000"), "{sql}: {answer:.200}");
            }
        });
    }
    // Together with its copy, this value is larger than `query_memory`.
    let answer = run("SELECT length(repeat('x', 150000000))");
    assert!(answer.contains("150000000"), "{answer}");
    assert!(node.is_running());
}
