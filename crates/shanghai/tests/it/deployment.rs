//! Clusters on several machines, set up as docs/guides/deployment.md says. Each machine is a network namespace, and a hosts file of
//! the test's gives them names.

use crate::consistency::{has_three_replicas, until};
use crate::{binary, file};
use bytes::Bytes;
use cluster::{GrpcTransport, Transport};
use std::fs;
use std::net::TcpStream;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicBool, AtomicU32, Ordering};
use std::time::{Duration, Instant};
use tempfile::TempDir;
use testkit::network::address;
use testkit::pki::Pki;
use testkit::{Network, NodeProcess, output_of, overtime, psql};

const TIMEOUT: Duration = Duration::from_secs(60);
const MACHINES_MAX: usize = 4;
const ROW_TEXT: &str = "Zanzibar-1964";
const REFUSED_CALLER: &str = "refused a connection to the RPC port";
const REFUSED_BY_NODE: &str = "failed to authenticate with a node";
/// An election can outlast the default on a busy machine.
const PATIENCE: &str = "--unavailable-timeout=20s";

/// The machines, and a directory that stands for `/etc/shanghai` on all of them.
pub struct Site {
    network: Network,
    dir: TempDir,
}

/// Killed when it is dropped.
struct Background(Child);

impl Drop for Background {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

fn manual(heading: &str, language: &str) -> String {
    code_block("docs/guides/deployment.md", heading, language)
}

/// The page's first code block in `language` after `heading`.
fn code_block(page: &str, heading: &str, language: &str) -> String {
    let page = fs::read_to_string(file(page)).unwrap();
    let (_, rest) = page.split_once(heading).unwrap();
    let (_, block) = rest.split_once(&format!("```{language}")).unwrap();
    block.split_once("```").unwrap().0.to_owned()
}

impl Site {
    pub fn new(machines: usize) -> Self {
        let site = Self { network: Network::new(machines), dir: tempfile::tempdir().unwrap() };
        site.name(&[("db1", 0), ("db2", 1), ("db3", 2)]);
        site.shell(0, &manual("1. Make the secret", "sh")).unwrap();
        site
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    /// Changes what the names stand for, also for running nodes.
    pub fn name(&self, names: &[(&str, usize)]) {
        let lines = names.iter().map(|(name, place)| format!("{} {name}\n", address(*place)));
        let hosts = String::from_iter(lines);
        for place in 0..MACHINES_MAX {
            // As Debian has it, a machine's own name is a loopback address.
            let own = format!("{} db", address(place));
            fs::write(self.hosts(place), hosts.replace(&own, "127.0.1.1 db")).unwrap();
        }
    }

    fn hosts(&self, place: usize) -> String {
        self.path(&format!("hosts-{place}"))
    }

    /// A command that runs its arguments with the test's names.
    fn launcher(&self, place: usize) -> [String; 6] {
        let script = r#"mount --bind "$0" /etc/hosts && RESOLV_MULTI=on exec "$@""#;
        ["unshare", "--mount", "sh", "-c", script, &self.hosts(place)].map(str::to_owned)
    }

    fn shell_command(&self, place: usize, script: &str) -> Command {
        let [program, arguments @ ..] = self.launcher(place);
        let path = format!("{}:/usr/bin:/bin", binary().parent().unwrap().display());
        let mut shell = Command::new(program);
        shell.args(arguments).args(["sh", "-ec", script]).current_dir(&self.dir).env("PATH", path);
        shell
    }

    fn shell(&self, place: usize, script: &str) -> Result<String, String> {
        let mut shell = self.shell_command(place, script);
        self.network.inside(place, || output_of(&mut shell))
    }

    /// Starts the proxy with the command of its guide, and waits until it listens.
    fn proxy(&self, place: usize) -> Background {
        let command = code_block("docs/guides/proxy.md", "## Starting it", "sh");
        let mut shell = self.shell_command(place, &format!("exec {}", command.trim()));
        shell.env("TMPDIR", self.dir.path()).stdout(Stdio::null());
        self.network.inside(place, || {
            let proxy = Background(shell.spawn().unwrap());
            overtime::blocking_until(|| TcpStream::connect(("127.0.0.1", 6433)).is_ok());
            proxy
        })
    }

    /// Runs `sql` with the manual's psql command, from another machine than `host`.
    pub fn psql(&self, host: &str, sql: &str) -> Result<String, String> {
        let place = if host == "db2" { 2 } else { 1 };
        let psql = manual("5. Connect", "sh").trim().replace("db1", host);
        self.shell(place, &format!("PGPASSWORD=$(cat password) {psql} -XAtqc \"{sql}\""))
    }

    pub fn until(&self, host: &str, sql: &str, expected: &str) {
        let deadline = Instant::now() + overtime::LIMIT;
        while self.psql(host, sql).as_deref() != Ok(expected) {
            assert!(Instant::now() < deadline, "{sql}: {:?}", self.psql(host, sql));
            std::thread::sleep(Duration::from_millis(100));
        }
    }

    /// A node with the manual's configuration, as `edit` changes it.
    fn node(&self, name: &str, edit: impl Fn(String) -> String) -> NodeProcess {
        let run = self.path(name);
        fs::create_dir_all(&run).unwrap();
        let config = manual("3. Write", "toml")
            .replace("/etc/shanghai/", &self.path(""))
            .replace("/run/shanghai", &run)
            .replace("\"db1\"", &format!("\"{name}\""));
        let path = self.dir.path().join(name).with_extension("toml");
        fs::write(&path, edit(config)).unwrap();
        NodeProcess::configured(binary(), &path)
    }

    pub fn start(&self, node: &mut NodeProcess, place: usize, flags: &[&str]) {
        let (launcher, flags) = (self.launcher(place), [flags, &[PATIENCE]].concat());
        let launcher = launcher.each_ref().map(String::as_str);
        self.network.inside(place, || node.start_with(&launcher, &flags));
    }

    fn wait_ready(&self, node: &mut NodeProcess, place: usize) {
        self.network.inside(place, || node.wait_ready());
    }

    pub fn wait_for_cluster(&self, nodes: &mut [NodeProcess]) {
        nodes.iter_mut().zip(0..).for_each(|(node, place)| self.wait_ready(node, place));
        self.until("db1", "SELECT bool_and(cardinality(voters) = 3) FROM shanghai.ranges", "t");
    }

    pub fn cluster(&self) -> [NodeProcess; 3] {
        let mut nodes = ["db1", "db2", "db3"].map(|name| self.node(name, |config| config));
        nodes.iter_mut().zip(0..).for_each(|(node, place)| self.start(node, place, &[]));
        self.wait_for_cluster(&mut nodes);
        nodes
    }

    /// Reads at `place` again and again while `act` runs, and some more times. Every read must succeed.
    fn reading(&self, place: usize, act: impl FnOnce()) {
        let password = fs::read_to_string(self.path("password")).unwrap();
        let url = format!("host=127.0.0.1 port=5433 user=shanghai password={password}");
        let (is_done, reads) = (AtomicBool::new(false), AtomicU32::new(0));
        let read = async {
            let (client, connection) =
                tokio_postgres::connect(&url, tokio_postgres::NoTls).await.unwrap();
            tokio::spawn(connection);
            while !is_done.load(Ordering::Relaxed) || reads.load(Ordering::Relaxed) < 100 {
                let row = client.query_one("SELECT body FROM notes", &[]).await.unwrap();
                assert_eq!(row.get::<_, &str>(0), ROW_TEXT);
                reads.fetch_add(1, Ordering::Relaxed);
            }
        };
        std::thread::scope(|threads| {
            let reader = threads.spawn(|| self.network.inside(place, || block_on(read)));
            while reads.load(Ordering::Relaxed) == 0 && !reader.is_finished() {
                std::thread::sleep(Duration::from_millis(10));
            }
            let acted = std::panic::catch_unwind(std::panic::AssertUnwindSafe(act));
            is_done.store(true, Ordering::Relaxed);
            acted.unwrap();
        });
    }
}

fn block_on<T>(future: impl Future<Output = T>) -> T {
    tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap().block_on(future)
}

fn create_notes() -> String {
    format!("CREATE TABLE notes AS SELECT '{ROW_TEXT}' AS body")
}

fn shows_the_row(capture: &[u8]) -> bool {
    assert!(capture.len() > 1000, "only {} bytes were captured", capture.len());
    capture.windows(ROW_TEXT.len()).any(|window| window == ROW_TEXT.as_bytes())
}

#[test]
fn three_machines_form_a_cluster_whose_links_show_no_row() {
    let site = Site::new(4);
    let mut nodes = site.cluster();
    site.network.start_capture();
    site.psql("db1", &create_notes()).unwrap();
    for host in ["db1", "db2", "db3"] {
        assert_eq!(site.psql(host, "SELECT body FROM notes").unwrap(), ROW_TEXT);
    }
    assert!(!shows_the_row(&site.network.take_capture()));
    assert_eq!(site.psql("db3", "SHOW privileges").unwrap(), "enforced");

    let clear = site.shell(
        3,
        "PGPASSWORD=$(cat password) psql 'host=db1 port=5433 user=shanghai sslmode=disable' -c ''",
    );
    assert!(clear.as_ref().is_err_and(|refusal| refusal.contains("TLS")), "{clear:?}");
    let wrong_name = site.psql(&address(0).to_string(), "").unwrap_err();
    assert!(wrong_name.contains("does not match host name"), "{wrong_name}");

    let status = |arguments: &str| {
        site.shell(
            3,
            &format!(
                "curl -so /dev/null -w '%{{http_code}}' --noproxy '*' --cacert ca.crt {arguments}"
            ),
        )
        .unwrap()
    };
    for open in ["health", "ready", "metrics"] {
        assert_eq!(status(&format!("http://db2:5480/{open}")), "200");
    }
    assert_eq!(status("http://db2:5480/"), "307");
    assert_eq!(status("https://db2:5480/api/v1/sessions"), "401");
    assert_eq!(status("-u shanghai:$(cat password) https://db2:5480/api/v1/sessions"), "200");
    assert_eq!(status("-u shanghai:$(cat password) http://db2:5480/api/v1/sessions"), "403");

    // The third node moves to another address, and the password file is gone.
    assert!(nodes[2].terminate(TIMEOUT).success());
    site.name(&[("db1", 0), ("db2", 1), ("db3", 3)]);
    site.node("db3", |config| config.replace("initial_password_file", "#"));
    site.start(&mut nodes[2], 3, &[]);
    site.wait_ready(&mut nodes[2], 3);
    nodes[0].kill9();
    site.until("db3", "UPDATE notes SET body = 'moved' RETURNING body", "moved");
}

#[test]
fn a_transaction_through_the_proxy_outlives_its_node_and_shows_no_row() {
    let site = Site::new(4);
    let mut nodes = site.cluster();
    let _proxy = site.proxy(3);
    let password = fs::read_to_string(site.path("password")).unwrap();
    let url = format!("host=127.0.0.1 port=6433 user=shanghai password={password}");
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    let connect = || runtime.block_on(tokio_postgres::connect(&url, tokio_postgres::NoTls));
    let (client, connection) = site.network.inside(3, connect).unwrap();
    runtime.spawn(connection);
    let run = |sql: &str| runtime.block_on(client.batch_execute(sql)).unwrap();

    site.network.start_capture();
    run(&create_notes());
    run("BEGIN");
    run(&format!("INSERT INTO notes VALUES ('{ROW_TEXT}')"));
    let own = "SELECT pid >> 22 FROM pg_stat_activity WHERE state = 'idle in transaction'";
    let id: usize = site.psql("db1", own).unwrap().parse().unwrap();
    nodes[id - 1].kill9();
    run("COMMIT");
    let row = runtime.block_on(client.query_one("SELECT count(*) FROM notes", &[])).unwrap();
    assert_eq!(row.get::<_, i64>(0), 2);
    let row = runtime.block_on(client.query_one("SHOW last_guarantee", &[])).unwrap();
    let receipt: &str = row.get(0);
    assert!(receipt.contains("replays=") && !receipt.contains("replays=0"), "{receipt}");
    assert!(!shows_the_row(&site.network.take_capture()));
}

#[test]
fn without_a_secret_the_links_show_rows() {
    let network = Network::new(3);
    let nodes = NodeProcess::cluster_on(&network, binary());
    let server = nodes[0].server();
    network.inside(0, || has_three_replicas(&server));
    network.start_capture();
    network.inside(0, || psql(&server, &create_notes()));
    assert!(shows_the_row(&network.take_capture()));
}

#[test]
fn a_node_without_the_secret_can_neither_join_nor_call() {
    let site = Site::new(4);
    let nodes = site.cluster();
    site.shell(3, "umask 077; shanghai secret new > other").unwrap();
    let logged = |text: &str| nodes[0].log().matches(text).count();

    let mut other = site.node("db4", |config| config.replace("/secret", "/other"));
    site.start(&mut other, 3, &[]);
    other.wait_for_log(REFUSED_BY_NODE);
    other.wait_for_log("another cluster secret");
    nodes[0].wait_for_log(REFUSED_CALLER);
    assert_eq!(logged("it has no cluster secret"), 0);
    other.kill9();

    let mut without = site.node("db4", |config| config.replace("cluster_secret_file", "#"));
    site.start(&mut without, 3, &["--insecure"]);
    without.wait_for_log("it needs the cluster's secret");
    nodes[0].wait_for_log("it has no cluster secret");

    let decommission = "shanghai decommission --rpc-addr db1:5434 --cancel";
    assert!(site.shell(3, decommission).unwrap_err().contains("--cluster-secret-file"));
    let with =
        |secret: &str| site.shell(3, &format!("{decommission} --cluster-secret-file {secret}"));
    assert!(with("other").unwrap_err().contains("another cluster secret"));
    assert!(with("secret").unwrap().contains("the node stays"));

    let call_each_service = async {
        let (transport, target) =
            (GrpcTransport::new(String::new()), format!("{}:5434", address(0)));
        for service in [
            "hello", "join", "gossip", "raft", "range", "rows", "handoff", "sql", "status",
            "events", "worker",
        ] {
            let refusal =
                transport.call(&target, service, Bytes::new(), TIMEOUT).await.unwrap_err();
            assert!(
                refusal.to_string().contains("needs the cluster's secret"),
                "{service}: {refusal}"
            );
        }
    };
    site.network.inside(3, || block_on(call_each_service));
    assert_eq!(site.psql("db1", "SELECT count(*) FROM shanghai.nodes").unwrap(), "3");
}

#[test]
fn the_secret_is_replaced_without_a_failed_read() {
    let site = Site::new(3);
    let mut nodes = site.cluster();
    site.psql("db1", &create_notes()).unwrap();
    let steps = [
        "cp secret old; shanghai secret new >> secret; shanghai secret ca --cluster-secret-file secret > ca.crt",
        "sed -i 1d secret",
    ];
    for step in steps {
        site.shell(0, step).unwrap();
        for (place, node) in nodes.iter_mut().enumerate() {
            site.reading((place + 1) % 3, || {
                assert!(node.terminate(TIMEOUT).success());
                site.start(node, place, &[]);
                site.wait_ready(node, place);
            });
            assert_eq!(site.psql(&format!("db{}", place + 1), "TABLE notes").unwrap(), ROW_TEXT);
        }
    }
    let old = "shanghai decommission --rpc-addr db1:5434 --cancel --cluster-secret-file old";
    assert!(site.shell(1, old).unwrap_err().contains("another cluster secret"));
}

#[test]
fn nodes_wait_until_their_common_name_has_the_expected_addresses() {
    let site = Site::new(3);
    let machines = [("db1", 0), ("db2", 1), ("db3", 2)];
    let by_one_name =
        |config: String| config.replace(r#""db1:5434", "db2:5434", "db3:5434""#, r#""all:5434""#);
    let mut nodes = machines.map(|(name, _)| site.node(name, by_one_name));
    site.start(&mut nodes[0], 0, &["--expect-nodes=3"]);
    nodes[0].wait_for_log("all:5434 does not resolve");
    site.name(&[&machines[..], &[("all", 0)]].concat());
    nodes[0].wait_for_log("1 of the 3 addresses");
    assert!(!nodes[0].log().contains("bootstrapping"));
    assert!(site.psql("db1", "").unwrap_err().contains("the database system is starting up"));

    site.name(&[machines, [("all", 0), ("all", 1), ("all", 2)]].concat());
    (1..3).for_each(|place| site.start(&mut nodes[place], place, &["--expect-nodes=3"]));
    site.wait_for_cluster(&mut nodes);
    site.until("db3", "SELECT count(*) FROM shanghai.nodes WHERE state = 'live'", "3");
}

#[test]
fn nodes_with_an_own_authority_admit_only_its_certificates() {
    let (ours, theirs) = (Pki::create(), Pki::create());
    let start = |pki: &Pki, name: &str, join: Vec<u16>| {
        pki.issue(name);
        let [ca, cert, key] =
            ["ca.crt", &format!("{name}.crt"), &format!("{name}.key")].map(|file| pki.path(file));
        let mut node = NodeProcess::new(
            binary(),
            join,
            &[
                "--rpc-ca",
                &ca,
                "--rpc-cert",
                &cert,
                "--rpc-key",
                &key,
                "--rpc-names=first.invalid,second.invalid",
            ],
        );
        node.start();
        node
    };
    let mut first = start(&ours, "first", Vec::new());
    first.wait_ready();
    let stranger = start(&theirs, "stranger", vec![first.rpc_port]);
    stranger.wait_for_log(REFUSED_BY_NODE);
    first.wait_for_log(REFUSED_CALLER);
    let _printer = start(&ours, "printer", vec![first.rpc_port]);
    first.wait_for_log("none of the names in --rpc-names");
    let mut second = start(&ours, "second", vec![first.rpc_port]);
    second.wait_ready();
    until("two nodes", &second.server(), "SELECT count(*) FROM shanghai.nodes", |count| {
        count == "2"
    });
}

#[test]
fn a_node_with_passwords_and_an_open_rpc_port_admits_no_node() {
    let mut first = NodeProcess::new(binary(), Vec::new(), &["--auth", "scram-sha-256"]);
    first.start();
    first.wait_ready();
    first.wait_for_log("ALTER SYSTEM SET privileges");
    let mut second = NodeProcess::new(binary(), vec![first.rpc_port], &[]);
    second.start();
    for node in [&first, &second] {
        node.wait_for_log("admits new nodes only with --cluster-secret-file");
    }
    first.kill9();
    first.start_with(&[], &["--insecure"]);
    second.wait_ready();
}

#[test]
fn a_cluster_that_was_founded_without_a_password_refuses_an_initial_one() {
    let (mut node, dir) = (crate::node(), tempfile::tempdir().unwrap());
    let password = dir.path().join("password");
    fs::write(&password, "too late").unwrap();
    assert!(node.terminate(TIMEOUT).success());
    node.start_with(&[], &["--initial-password-file", password.to_str().unwrap()]);
    assert!(!node.wait_for_exit(TIMEOUT).success());
    assert!(node.log().contains("founded without an initial password"), "{}", node.log());
}

#[test]
fn unsafe_configurations_are_refused_with_a_hint() {
    let site = Site::new(1);
    fs::write(site.path("weak"), "correct horse battery staple").unwrap();
    for (from, to, hint) in [
        ("advertise_addr", "#", "--advertise-addr"),
        ("cluster_secret_file", "#", "--cluster-secret-file"),
        ("scram-sha-256", "trust", "--initial-password-file"),
        ("/secret", "/weak", "shanghai secret new"),
        ("/password", "/missing", "missing"),
    ] {
        let mut node = site.node("db1", |config| config.replace(from, to));
        site.start(&mut node, 0, &[]);
        assert!(!node.wait_for_exit(TIMEOUT).success());
        assert!(node.log().contains(hint), "{from}: {}", node.log());
    }
}
