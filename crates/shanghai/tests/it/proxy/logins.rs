//! Logins, TLS and cancel requests through the proxy.

use super::{ProxyProcess, wait_for};
use crate::binary;
use std::process::{Command, Stdio};
use testkit::node_process::send_signal;
use testkit::pki::Pki;
use testkit::session::Session;
use testkit::{Major, NodeProcess, output_of, psql};

/// The `system_user`.
fn log_in(proxy: &ProxyProcess, options: &str) -> Result<String, String> {
    let mut psql = proxy.server.command_of(Major::V18, "psql");
    output_of(psql.args(["-XAtqwc", "SELECT system_user", options]))
}

#[test]
fn the_node_checks_every_login_and_believes_only_a_proxy_with_the_key() {
    let pki = Pki::create();
    ["proxy", "carol"].into_iter().for_each(|name| pki.issue(name));
    let [key, other_key] = ["proxy.secret", "other.secret"].map(|name| {
        let secret = output_of(Command::new(binary()).args(["secret", "new"])).unwrap();
        std::fs::write(pki.path(name), secret).unwrap();
        pki.path(name)
    });
    let mut node = NodeProcess::new(binary(), Vec::new(), &["--proxy-key-file", &key]);
    node.start();
    node.wait_ready();
    for statement in [
        "CREATE USER ann PASSWORD 'pw'; CREATE USER bob PASSWORD 'pw'; CREATE USER carol"
            .to_owned(),
        format!("ALTER SYSTEM SET login_authorities = '{}'", pki.read("ca.crt")),
        "ALTER SYSTEM SET login_rules = 'host all shanghai all trust
         host all ann all scram-sha-256
         hostssl all bob all password
         hostssl all carol all cert'"
            .to_owned(),
    ] {
        psql(&node.server(), &statement);
    }
    let (certificate, private_key) = (pki.path("proxy.crt"), pki.path("proxy.key"));
    let start = |flags: &[&str]| {
        ProxyProcess::start(
            &node,
            &[&["--tls-cert", &certificate, "--tls-key", &private_key], flags].concat(),
        )
    };
    let (keyed, unkeyed) = (start(&["--proxy-key-file", &key]), start(&[]));
    let tls = format!("sslmode=verify-full sslrootcert={}", pki.path("ca.crt"));
    for proxy in [&keyed, &unkeyed] {
        for options in [&tls, "sslmode=disable"] {
            let ann = |password| log_in(proxy, &format!("user=ann password={password} {options}"));
            assert_eq!(ann("pw").unwrap(), "scram-sha-256:ann");
            assert!(ann("wrong").unwrap_err().contains("password authentication failed"));
        }
        assert_eq!(
            log_in(proxy, &format!("user=bob password=pw {tls}")).unwrap(),
            "scram-sha-256:bob"
        );
        let in_clear = log_in(proxy, "user=bob password=pw sslmode=disable");
        assert!(in_clear.unwrap_err().contains("no entry of login_rules"));
    }
    let bound = format!("user=ann password=pw channel_binding=require {tls}");
    let carol = format!(
        "user=carol sslcert={} sslkey={} {tls}",
        pki.path("carol.crt"),
        pki.path("carol.key")
    );
    let stranger = start(&["--proxy-key-file", &other_key]);
    for options in [bound, carol] {
        log_in(&keyed, &options).unwrap();
        log_in(&unkeyed, &options).unwrap_err();
        log_in(&stranger, &options).unwrap_err();
    }
    log_in(&keyed, &format!("user=carol {tls}")).unwrap_err();
}

#[test]
fn a_cancel_request_reaches_the_session() {
    let node = crate::node();
    let proxy = ProxyProcess::start(&node, &[]);
    let mut psql = proxy.server.command("psql");
    let client = psql.args(["-Xc", "SELECT pg_sleep(600)"]).stderr(Stdio::piped()).spawn().unwrap();
    let sleepers = "SELECT count(*) FROM pg_stat_activity WHERE query = 'SELECT pg_sleep(600)'";
    Session::connect(&node.server()).until(sleepers, "1");
    send_signal(client.id(), libc::SIGINT);
    let printed = String::from_utf8(client.wait_with_output().unwrap().stderr).unwrap();
    assert!(printed.contains("canceling statement due to user request"), "{printed}");
}

#[test]
fn a_terminated_session_does_not_come_back_and_a_stopping_proxy_awaits_commits() {
    let node = crate::node();
    let mut proxy = ProxyProcess::start(&node, &[]);
    let mut session = Session::connect(&proxy.server);
    let pid = session.run("SELECT pg_backend_pid()").remove(0);
    psql(&node.server(), &format!("SELECT pg_terminate_backend({pid})"));
    wait_for("the end of the session", || proxy.metric("sessions", "") == 0);
    session.fails("SELECT 1", "57P01");

    let mut session = Session::connect(&proxy.server);
    session.run("BEGIN; CREATE TABLE kept (a int)");
    send_signal(proxy.child.id(), libc::SIGTERM);
    wait_for("the stop", || {
        testkit::http::get(proxy.http_port, "/ready").is_some_and(|it| it.0 == 503)
    });
    assert_eq!(session.run("COMMIT"), ["COMMIT"]);
    assert!(proxy.child.wait().unwrap().success());
    psql(&node.server(), "TABLE kept");
}
