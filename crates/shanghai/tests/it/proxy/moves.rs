//! What a client notices when its session's node stops, dies or freezes.

use super::{ProxyProcess, wait_for};
use crate::binary;
use crate::consistency::has_three_replicas;
use std::time::Duration;
use testkit::node_process::send_signal;
use testkit::session::{Answer, Session};
use testkit::{NodeProcess, psql};

#[derive(Clone, Copy, Debug)]
enum Failure {
    Stop,
    Kill,
    Freeze,
}

const FAILURES: [Failure; 3] = [Failure::Kill, Failure::Freeze, Failure::Stop];

/// Its proxy has one session at a time.
struct Cluster {
    nodes: Vec<NodeProcess>,
    proxy: ProxyProcess,
}

impl Cluster {
    fn start(setup: &str) -> Self {
        let mut nodes = NodeProcess::cluster(binary(), 3, &["--unavailable-timeout=20s"]);
        nodes.iter_mut().for_each(NodeProcess::wait_ready);
        has_three_replicas(&nodes[0].server());
        let proxy = ProxyProcess::start(&nodes[0], &[]);
        psql(&proxy.server, setup);
        Self { nodes, proxy }
    }

    fn connect(&self) -> Session {
        self.settle(0);
        Session::connect(&self.proxy.server)
    }

    fn settle(&self, sessions: u64) {
        let count = |name| self.proxy.metric(name, "");
        wait_for("three nodes", || (count("node_ready"), count("sessions")) == (3, sessions));
    }

    /// The place in `nodes` of the session's node.
    fn host(&self) -> usize {
        let has_session = |node: &NodeProcess| {
            self.proxy.metric("sessions", &format!(":{}\"", node.sql_port)) > 0
        };
        let mut found = None;
        wait_for("a session", || {
            found = self.nodes.iter().position(has_session);
            found.is_some()
        });
        found.unwrap()
    }

    /// Runs `work` after the session's node has failed, and brings the node back.
    fn after<T>(&mut self, failure: Failure, work: impl FnOnce() -> T) -> T {
        self.settle(1);
        let host = self.host();
        send_signal(self.nodes[host].pid(), failure.signal());
        let outcome = work();
        self.recover(host, failure);
        outcome
    }

    /// The node fails while `sql` is running. That must sleep for three seconds.
    fn during(&mut self, failure: Failure, session: &mut Session, sql: &str) -> Answer {
        self.settle(1);
        let (cluster, observer) = (&*self, self.nodes[0].server());
        let (answer, host) = std::thread::scope(|scope| {
            let failing = scope.spawn(move || {
                let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE state = 'active' AND query LIKE '%nap' || '(%'";
                Session::connect(&observer).until(sleepers, "1");
                std::thread::sleep(Duration::from_millis(500));
                let host = cluster.host();
                send_signal(cluster.nodes[host].pid(), failure.signal());
                host
            });
            (session.ask(sql), failing.join().unwrap())
        });
        self.recover(host, failure);
        answer
    }

    fn recover(&mut self, host: usize, failure: Failure) {
        let node = &mut self.nodes[host];
        if let Failure::Freeze = failure {
            return node.resume();
        }
        node.wait_for_exit(testkit::overtime::LIMIT);
        node.start();
        node.wait_ready();
    }
}

impl Failure {
    fn signal(self) -> i32 {
        match self {
            Self::Stop => libc::SIGTERM,
            Self::Kill => libc::SIGKILL,
            Self::Freeze => libc::SIGSTOP,
        }
    }
}

const TABLES: &str = "
    CREATE TABLE orders (id serial, at timestamptz DEFAULT now(), note text);
    CREATE TABLE stock (id int PRIMARY KEY, count int);
    INSERT INTO stock VALUES (1, 100);
    CREATE FUNCTION nap() RETURNS text LANGUAGE sql AS $$ SELECT pg_sleep(3)::text $$";

#[test]
fn an_idle_session_keeps_its_state() {
    let mut cluster =
        Cluster::start("CREATE ROLE clerk; CREATE SEQUENCE numbers; GRANT ALL ON numbers TO clerk");
    let mut session = cluster.connect();
    session
        .run("SET ROLE clerk; SET TIME ZONE 'Asia/Tokyo'; SET app.tenant = 'north'; LISTEN news");
    session.run("PREPARE twice (int) AS SELECT 2 * $1; SELECT nextval('numbers')");
    session.run("BEGIN; SET app.tenant = 'south'; ROLLBACK");
    let state = "SELECT current_user, current_setting('TimeZone'), current_setting('app.tenant'), lastval()";
    for failure in FAILURES {
        let lines = cluster.after(failure, || session.run(&format!("{state}; EXECUTE twice (21)")));
        assert_eq!(
            lines,
            ["clerk|Asia/Tokyo|north|1", "SELECT 1", "42", "SELECT 1"],
            "{failure:?}"
        );
        psql(&cluster.nodes[0].server(), "NOTIFY news, 'moved'");
        let notification = "notification news: moved".to_owned();
        wait_for("a notification", || session.run("SELECT").contains(&notification));
    }
    assert!(cluster.proxy.metric("moves_total", "") >= 2);
    assert!(session.run("SHOW last_guarantee")[0].contains(" moves="));
}

#[test]
fn an_open_transaction_is_replayed_with_its_time_and_numbers() {
    let mut cluster = Cluster::start(TABLES);
    let mut session = cluster.connect();
    for (nth, failure) in (1..).zip([Failure::Kill, Failure::Freeze]) {
        session.run("BEGIN; UPDATE stock SET count = count - 1; SAVEPOINT first");
        session.fails("SELECT 1 / 0", "22012");
        session.run("ROLLBACK TO first");
        let order = session.run("INSERT INTO orders (note) VALUES ('new') RETURNING id, at");
        cluster.after(failure, || session.run("UPDATE orders SET note = 'paid'; COMMIT"));
        let newest = session.run("SELECT id, at FROM orders ORDER BY id DESC");
        assert_eq!((&newest[0], newest.len()), (&order[0], nth + 1), "{failure:?}");
        assert_eq!(session.run("SELECT count FROM stock")[0], (100 - nth).to_string());
    }
    assert!(cluster.proxy.metric("moves_total", "replayed") >= 2);
}

#[test]
fn a_replay_that_differs_fails_on_a_connection_that_works() {
    let mut cluster = Cluster::start(TABLES);
    let mut session = cluster.connect();
    for (read, other) in
        [("TABLE stock", "UPDATE stock SET count = 5"), ("SELECT gen_random_uuid()", "")]
    {
        session.run(&format!("BEGIN; INSERT INTO orders (note) VALUES ('lost'); {read}"));
        psql(&cluster.nodes[0].server(), other);
        cluster.after(Failure::Kill, || session.fails("SELECT 1", "40001"));
        session.fails("SELECT 1", "25P02");
        assert_eq!(session.run("COMMIT"), ["ROLLBACK"]);
        assert_eq!(session.run("SELECT count(*) FROM orders")[0], "0");
    }
}

#[test]
fn a_chained_transaction_is_not_taken_for_the_one_that_has_committed() {
    let mut cluster = Cluster::start(TABLES);
    let mut session = cluster.connect();
    for (nth, chain) in (1..).zip(["COMMIT AND CHAIN", "COMMIT; BEGIN"]) {
        session.run("BEGIN; INSERT INTO orders (note) VALUES ('kept')");
        session.run(chain);
        session.run("SET LOCAL app.tenant = 'north'");
        let answer = cluster.during(Failure::Kill, &mut session, "SELECT nap()");
        assert_eq!(answer.unwrap_err().sqlstate, "40001", "{chain}");
        session.run("ROLLBACK");
        assert_eq!(session.run("SELECT count(*) FROM orders")[0], nth.to_string());
    }
}

#[test]
fn a_replay_does_not_wait_for_ever() {
    let mut cluster = Cluster::start(TABLES);
    let mut session = cluster.connect();
    session.run("BEGIN; SET LOCAL statement_timeout = 10");
    session.fails("SELECT pg_sleep(600)", "57014");
    cluster.after(Failure::Kill, || session.run("ROLLBACK"));
    assert_eq!(cluster.proxy.metric("moves_total", "replayed"), 0);

    // Another transaction is next in line for the row, and keeps it.
    session.run("BEGIN; UPDATE stock SET count = 1");
    cluster.settle(1);
    let other = cluster.nodes[(cluster.host() + 1) % 3].server();
    let (sender, has_lock) = std::sync::mpsc::channel();
    let (finish, finished) = std::sync::mpsc::channel::<()>();
    let rival = std::thread::spawn(move || {
        let mut rival = Session::connect(&other);
        rival.run("BEGIN; UPDATE stock SET count = 2");
        sender.send(()).unwrap();
        let _ = finished.recv();
    });
    let host = cluster.host();
    send_signal(cluster.proxy.child.id(), libc::SIGSTOP);
    send_signal(cluster.nodes[host].pid(), libc::SIGKILL);
    has_lock.recv().unwrap();
    send_signal(cluster.proxy.child.id(), libc::SIGCONT);
    session.fails("COMMIT", "40001");
    drop(finish);
    rival.join().unwrap();
}

#[test]
fn a_statement_in_flight_takes_effect_once() {
    let mut cluster = Cluster::start(TABLES);
    let mut session = cluster.connect();
    for (nth, failure) in (1..).zip(FAILURES) {
        let answer =
            cluster.during(failure, &mut session, "INSERT INTO orders (note) VALUES (nap())");
        assert_eq!(answer.unwrap(), ["INSERT 0 1"], "{failure:?}");
        // A node that has woken up has ended its copy of the statement.
        cluster.settle(1);
        session.until(
            "SELECT count(*) FROM pg_stat_activity WHERE query LIKE 'INSERT%' AND state = 'active'",
            "0",
        );
        assert_eq!(session.run("SELECT count(*) FROM orders")[0], nth.to_string(), "{failure:?}");
    }
}

#[test]
fn what_cannot_be_repeated_or_moved_closes_the_session() {
    let mut cluster = Cluster::start(TABLES);
    for state in [
        "CREATE TEMP TABLE scratch (a int)",
        "SELECT pg_advisory_lock(1)",
        "CREATE EXTENSION hypopg; SELECT hypopg_create_index('CREATE INDEX ON orders (note)')",
    ] {
        let mut session = cluster.connect();
        session.run(state);
        cluster.after(Failure::Kill, || session.fails("SELECT 1", "57P01"));
    }
    let mut session = cluster.connect();
    let twice =
        "DO $$ BEGIN INSERT INTO orders (note) VALUES ('once'); COMMIT; PERFORM nap(); END $$";
    assert_eq!(cluster.during(Failure::Kill, &mut session, twice).unwrap_err().sqlstate, "08007");
    assert_eq!(cluster.connect().run("SELECT count(*) FROM orders")[0], "1");
    assert_eq!(cluster.proxy.metric("closed_sessions_total", ""), 4);
}

#[test]
fn a_session_does_not_move_after_its_password_has_changed() {
    let mut cluster = Cluster::start("CREATE USER ann PASSWORD 'first'");
    cluster.settle(0);
    let ann = testkit::Server { user: "ann".into(), ..cluster.proxy.server.clone() };
    let mut session = Session::connect(&ann);
    psql(&cluster.nodes[0].server(), "ALTER ROLE ann PASSWORD 'second'");
    let answer = cluster.after(Failure::Kill, || session.ask("SELECT 1"));
    assert!(answer.as_ref().is_err_and(|failure| failure.sqlstate.starts_with("28")), "{answer:?}");
}

#[test]
fn pgbench_runs_through_the_death_of_each_node() {
    let mut cluster = Cluster::start("");
    let server = cluster.proxy.server.clone();
    testkit::pgbench(&server, &["-iq"]);
    // Each client has accounts of its own, so no two transactions meet.
    let script = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(
        &script,
        "\\set aid 10 * random(1, 9999) + :client_id
         BEGIN;
         UPDATE pgbench_accounts SET abalance = abalance + 1 WHERE aid = :aid;
         SELECT abalance FROM pgbench_accounts WHERE aid = :aid;
         INSERT INTO pgbench_history (aid, delta, mtime) VALUES (:aid, 1, now());
         END;",
    )
    .unwrap();
    let arguments =
        ["-n", "-c4", "-R50", "-t250", "-Mprepared", "-f", script.path().to_str().unwrap()];
    let printed = std::thread::scope(|scope| {
        let load = scope.spawn(|| testkit::pgbench(&server, &arguments));
        for host in 0..3 {
            wait_for("three nodes", || cluster.proxy.metric("node_ready", "") == 3);
            std::thread::sleep(Duration::from_secs(2));
            send_signal(cluster.nodes[host].pid(), libc::SIGKILL);
            cluster.recover(host, Failure::Kill);
        }
        load.join().unwrap()
    });
    assert!(printed.contains("processed: 1000/1000"), "{printed}");
    let sums = "SELECT sum(abalance), (SELECT count(*) FROM pgbench_history) FROM pgbench_accounts";
    assert_eq!(cluster.connect().run(sums)[0], "1000|1000");
}
