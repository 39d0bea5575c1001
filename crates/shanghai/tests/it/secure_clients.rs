//! A node that asks for passwords: TLS, the Unix socket, failed logins, audit events and the dashboard's login.

use crate::binary;
use std::fs;
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::browser::Browser;
use testkit::node_process::send_signal;
use testkit::pki::Pki;
use testkit::{NodeProcess, output_of};

const PASSWORD: &str = "first-Kq7";
const ANNS_PASSWORD: &str = "anns-Vx3";

fn start(flags: &[&str]) -> NodeProcess {
    let mut node = NodeProcess::new(binary(), Vec::new(), flags);
    node.start_with(&["env", &format!("SHANGHAI_INITIAL_PASSWORD={PASSWORD}")], &[]);
    node.wait_ready();
    node
}

/// `options` are those of a connection string. They replace the superuser's.
fn run(node: &NodeProcess, options: &str, sql: &str) -> Result<String, String> {
    let mut psql = node.server().command("psql");
    output_of(psql.arg(format!("password={PASSWORD} {options}")).args(["-XAtqc", sql]))
}

fn create_ann(node: &NodeProcess) -> String {
    run(node, "", &format!("CREATE USER ann PASSWORD '{ANNS_PASSWORD}'")).unwrap();
    format!("user=ann password={ANNS_PASSWORD}")
}

#[test]
fn the_initial_password_is_set_once_and_passwords_stay_required() {
    let mut node = start(&[]);
    assert!(run(&node, "password=wrong", "").unwrap_err().contains("authentication failed"));
    assert_eq!(run(&node, "", "SHOW privileges").unwrap(), "enforced");
    run(&node, "", "ALTER ROLE shanghai PASSWORD 'second'").unwrap();
    for launcher in [&["env", &format!("SHANGHAI_INITIAL_PASSWORD={PASSWORD}")][..], &[]] {
        node.kill9();
        node.start_with(launcher, &[]);
        node.wait_ready();
        assert!(run(&node, "", "").is_err());
        assert_eq!(run(&node, "password=second", "SHOW privileges").unwrap(), "enforced");
    }
}

#[test]
fn required_tls_spares_only_the_unix_socket() {
    let dir = tempfile::tempdir().unwrap();
    let socket_dir = dir.path().to_str().unwrap();
    let mut node = start(&["--require-tls", "--socket-dir", socket_dir]);
    assert!(run(&node, "sslmode=disable", "").unwrap_err().contains("TLS"));
    run(&node, "sslmode=require channel_binding=require", "").unwrap();
    assert_eq!(node.request("GET /api/v1/health", &[], "").status(), 403);

    // The socket that a crash leaves is replaced.
    node.kill9();
    node.start();
    node.wait_ready();
    let local = format!("host={socket_dir}");
    assert_eq!(run(&node, &local, "SELECT inet_client_addr() IS NULL").unwrap(), "t");
    assert!(run(&node, &format!("{local} password=wrong"), "").is_err());
    assert!(node.terminate(Duration::from_secs(30)).success());
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn sighup_loads_a_new_certificate_unless_it_is_unusable() {
    let (old, new) = (Pki::create(), Pki::create());
    old.issue("node");
    new.issue("node");
    let node = start(&["--tls-cert", &old.path("node.crt"), "--tls-key", &old.path("node.key")]);
    let is_signed_by = |pki: &Pki| {
        let options = format!(
            "sslmode=verify-full channel_binding=require sslrootcert={}",
            pki.path("ca.crt")
        );
        let mut curl = Command::new("curl");
        curl.args(["-sSf", "--noproxy", "*", "--cacert", &pki.path("ca.crt")]);
        let https = output_of(curl.arg(format!("https://127.0.0.1:{}/", node.http_port)));
        assert_eq!(run(&node, &options, "").is_ok(), https.is_ok());
        https.is_ok()
    };
    for (file, logged, signer, other) in [
        ("node.crt", "the old one stays in use", &old, &new),
        ("node.key", "reloaded the certificates", &new, &old),
    ] {
        fs::copy(new.path(file), old.path(file)).unwrap();
        send_signal(node.pid(), libc::SIGHUP);
        node.wait_for_log(logged);
        assert!(is_signed_by(signer) && !is_signed_by(other), "{file}");
    }
}

#[test]
fn failed_logins_are_logged_and_slowed() {
    let node = start(&[]);
    let ann = create_ann(&node);
    let began = Instant::now();
    for _ in 0..4 {
        run(&node, "user=ann password=guess-Pz9 sslmode=disable", "").unwrap_err();
    }
    run(&node, &ann, "").unwrap();
    assert!(began.elapsed() >= Duration::from_millis(250 + 500 + 1000 + 2000));
    let log = node.log();
    assert_eq!(log.matches("kind=\"failed_login\" role=\"ann\"").count(), 4, "{log}");
}

#[test]
fn changes_are_audited_and_passwords_are_shown_nowhere() {
    let node = start(&[
        "-c",
        "log_min_duration_statement=0",
        "-c",
        "trace_sample_rate=1",
        "--log=debug,openraft=error,h2=error",
    ]);
    let ann = create_ann(&node);
    run(&node, "", "CREATE TABLE notes (a int); GRANT SELECT ON notes TO ann").unwrap();
    run(&node, "", "BEGIN; CREATE TABLE undone (a int); ROLLBACK").unwrap();
    for (options, statement) in [
        (&*ann, format!("ALTER ROLE ann PASSWORD '{ANNS_PASSWORD}'")),
        (&*ann, format!("ALTER ROLE shanghai PASSWORD '{ANNS_PASSWORD}'")),
        ("", format!("SELECT 1; /* again */ alter user ann with password $${ANNS_PASSWORD}$$")),
        ("", format!("CREATE ROLE bob PASSWORD '{ANNS_PASSWORD}' misspelled")),
    ] {
        let _ = run(&node, options, &statement);
    }

    let events = "SELECT kind, description FROM shanghai.events";
    let seen = run(&node, "", events).unwrap();
    for (kind, part) in
        [("login", "127.0.0.1"), ("role", "ann"), ("ddl", "notes"), ("privilege", "GRANT")]
    {
        let is_it = |line: &str| line.starts_with(&format!("{kind}|")) && line.contains(part);
        assert!(seen.lines().any(is_it), "no {kind} in:\n{seen}");
    }
    assert!(!seen.contains("undone"), "{seen}");
    assert!(!run(&node, &ann, events).unwrap().contains("notes"));

    let statistics = run(&node, "", "SELECT query FROM pg_stat_statements").unwrap();
    assert!(statistics.contains("ALTER ROLE ann"), "{statistics}");
    for text in [seen, statistics, node.log()] {
        assert!(!text.contains(ANNS_PASSWORD) && !text.contains(PASSWORD), "{text}");
        assert!(!text.contains("SCRAM-SHA-256$"), "{text}");
    }
}

#[test]
fn the_api_shows_and_allows_what_the_role_may() {
    let node = start(&[]);
    let ann = create_ann(&node);
    run(&node, "", "CREATE TABLE salaries (n int); SELECT n FROM salaries").unwrap();
    let log_in = |user: &str, password: &str| {
        let form = serde_json::json!({ "user": user, "password": password });
        let answer = node.request("POST /api/v1/login", &[], &form.to_string());
        Some(answer.header("set-cookie")?.split(';').next()?.to_owned())
    };
    assert_eq!(log_in("ghost", PASSWORD), None);
    let (admins, anns) =
        (log_in("shanghai", PASSWORD).unwrap(), log_in("ann", ANNS_PASSWORD).unwrap());
    let send = |cookie: &str, request: &str| {
        node.request(request, &[("cookie", cookie)], r#"{"value": "1h"}"#)
    };
    let change = "PUT /api/v1/settings/gc_retention";
    assert_eq!(["", &anns, &admins].map(|cookie| send(cookie, change).status()), [401, 403, 200]);
    for route in
        ["health", "history", "ranges", "statements", "sessions", "conflicts", "settings", "events"]
    {
        let request = format!("GET /api/v1/{route}");
        assert_eq!(
            ["", &anns].map(|cookie| send(cookie, &request).status()),
            [401, 200],
            "{route}"
        );
    }

    let sees_the_query = || send(&anns, "GET /api/v1/statements").text().contains("salaries");
    assert!(!sees_the_query());
    run(&node, "", "GRANT pg_monitor TO ann").unwrap();
    assert!(sees_the_query());

    run(&node, &ann, "ALTER ROLE ann PASSWORD 'another'").unwrap();
    send(&admins, "DELETE /api/v1/login");
    assert_eq!(
        [&anns, &admins].map(|cookie| send(cookie, "GET /api/v1/health").status()),
        [401, 401]
    );
}

#[test]
fn the_dashboard_asks_for_a_login() {
    let node = start(&[]);
    let browser = Browser::start();
    browser.open(&format!("http://127.0.0.1:{}/#/settings", node.http_port));
    browser.wait_for(".login", "Log in");
    browser.type_into("input[name=user]", "shanghai");
    browser.type_into("input[name=password]", "wrong");
    browser.click(".login button");
    browser.wait_for(".login .notice", "authentication failed");
    browser.run("document.querySelector('input[name=password]').value = ''");
    browser.type_into("input[name=password]", PASSWORD);
    browser.click(".login button");
    browser.wait_for("main", "gc_retention");
    browser.click("#logout");
    browser.wait_for(".login", "Log in");
}
