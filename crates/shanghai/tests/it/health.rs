//! `/health/cluster`, `shanghai status`, and who may use the HTTP port.

use crate::consistency::ask;
use crate::{binary, node};
use std::process::Command;
use std::time::{Duration, Instant};
use testkit::{Network, NodeProcess, http, network, overtime};

fn status(node: &NodeProcess) -> (Option<i32>, String) {
    let address = format!("localhost:{}", node.http_port);
    let output = Command::new(binary()).args(["status", "--http-addr", &address]).output().unwrap();
    (
        output.status.code(),
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned(),
    )
}

/// Waits until `shanghai status` exits with `code` and prints `text`.
pub fn until_status(node: &NodeProcess, code: i32, text: &str) {
    let deadline = Instant::now() + overtime::LIMIT;
    loop {
        let (own, printed) = status(node);
        if own == Some(code) && printed.contains(text) {
            return;
        }
        assert!(Instant::now() < deadline, "never {code} with {text:?}; last: {own:?}\n{printed}");
        std::thread::sleep(Duration::from_millis(200));
    }
}

#[test]
fn health_follows_the_loss_of_nodes() {
    let mut nodes: Vec<_> = (0..3).map(|_| NodeProcess::new(binary(), Vec::new(), &[])).collect();
    NodeProcess::introduce(&mut nodes);
    // This machine's disk is not the subject.
    let start = |node: &mut NodeProcess| node.start_with(&[], &["--set", "health_disk_free_min=0"]);
    start(&mut nodes[0]);
    until_status(&nodes[0], 2, "waiting for a cluster");
    nodes[1..].iter_mut().for_each(start);
    until_status(&nodes[0], 0, "The cluster is healthy");

    nodes[2].kill9();
    until_status(&nodes[0], 1, "is dead");
    until_status(&nodes[1], 1, "ranges have too few available replicas");
    until_status(&nodes[2], 2, "no status from");

    nodes[1].kill9();
    until_status(&nodes[0], 2, "no quorum");
    // Also after a start without any other node.
    nodes[0].kill9();
    start(&mut nodes[0]);
    until_status(&nodes[0], 2, "no quorum");
    let answer = nodes[0].request("GET /health/cluster", &[], "");
    let health = answer.json();
    assert_eq!((answer.status(), health["status"].as_str()), (503, Some("unavailable")));
    assert_eq!(health["unheard"].as_array().unwrap().len(), 2, "{health}");
    for page in [
        "history",
        "network",
        "tables",
        "ranges",
        "statements",
        "sessions",
        "conflicts",
        "settings",
        "events",
    ] {
        let answer = nodes[0].request(&format!("GET /api/v1/{page}"), &[], "");
        assert_eq!(answer.status(), 200, "{page}: {}", answer.text());
        if !["settings", "events"].contains(&page) {
            assert_eq!(answer.json()["unheard"], health["unheard"], "{page}");
        }
    }

    nodes[1..].iter_mut().for_each(start);
    until_status(&nodes[0], 0, "The cluster is healthy");
}

#[test]
fn a_filling_disk_and_a_failing_probe_degrade_the_cluster() {
    let node = node();
    ask(&node.server(), "ALTER SYSTEM SET health_disk_free_min = 1").0.unwrap();
    until_status(&node, 1, "% of its disk");
    ask(&node.server(), "ALTER SYSTEM SET probe_memory_free_min = 1").0.unwrap();
    until_status(&node, 1, "probe \"memory\" fails");
    assert_eq!(node.metric("shanghai_node_slow"), 1.0);
}

#[test]
fn other_origins_and_foreign_hosts_are_refused() {
    let node = node();
    let own = format!("http://127.0.0.1:{}", node.http_port);
    let set = |headers: &[(&str, &str)], value: &str| {
        node.request(
            "PUT /api/v1/settings/lock_timeout",
            headers,
            &format!("{{\"value\": \"{value}\"}}"),
        )
        .status()
    };
    assert_eq!(set(&[("origin", &own)], "1s"), 200);
    assert_eq!(set(&[], "never"), 400);
    for header in [
        ("origin", "http://example.com"),
        ("origin", "http://127.0.0.1:1"),
        ("origin", "null"),
        ("sec-fetch-site", "same-site"),
        ("host", "example.com"),
    ] {
        assert_eq!(set(&[header], "2s"), 403, "{header:?}");
        assert_eq!(
            node.request("POST /api/v1/sessions/1/cancel", &[header], "").status(),
            403,
            "{header:?}"
        );
    }
    assert_eq!(ask(&node.server(), "SHOW lock_timeout").0.unwrap(), "1s");
    for (path, status) in
        [("/", 403), ("/api/v1/sessions", 403), ("/metrics", 200), ("/ready", 200)]
    {
        assert_eq!(
            node.request(&format!("GET {path}"), &[("host", "example.com")], "").status(),
            status,
            "{path}"
        );
    }
    let page = node.request("GET /", &[], "");
    assert!(page.header("content-security-policy").unwrap().contains("default-src 'self'"));
}

#[test]
fn other_machines_get_health_but_no_data() {
    Network::new(2).inside(0, || {
        let node = node();
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
        let status = |request: &str| {
            let socket = tokio::net::TcpSocket::new_v4().unwrap();
            socket.bind((network::address(0), 0).into()).unwrap();
            let stream = runtime.block_on(socket.connect(([127, 0, 0, 1], node.http_port).into()));
            let stream = stream.unwrap().into_std().unwrap();
            stream.set_nonblocking(false).unwrap();
            http::send_on(stream, request, &[("host", "localhost")], "").unwrap().status()
        };
        for open in ["/", "/health/cluster", "/api/v1/health", "/api/v1/history", "/metrics"] {
            assert_eq!(status(&format!("GET {open}")), 200, "{open}");
        }
        for page in [
            "ranges",
            "statements",
            "statements/1/1/1",
            "sessions",
            "conflicts",
            "settings",
            "events",
        ] {
            assert_eq!(status(&format!("GET /api/v1/{page}")), 403, "{page}");
        }
        assert_eq!(status("DELETE /api/v1/settings/tracing"), 403);
    });
}

#[test]
fn open_privileges_behind_passwords_are_a_warning_until_the_manuals_recipe_is_followed() {
    const WARNING: &str = "Warning: clients must log in, but privileges are open";
    let mut node = node();
    assert!(!status(&node).1.contains(WARNING));
    testkit::psql(&node.server(), "ALTER ROLE shanghai PASSWORD 'secret'");
    node.kill9();
    node.start_with(&[], &["--auth", "scram-sha-256", "--set", "health_disk_free_min=0"]);
    node.wait_ready();
    until_status(&node, 0, WARNING);

    let page = std::fs::read_to_string(crate::file("docs/guides/security.md")).unwrap();
    let recipe = page.lines().find(|line| line.contains("-c '\\password'")).unwrap();
    let statement = recipe.split('"').nth(1).expect("the recipe has a statement in quotes");
    let mut psql = node.server().command("psql");
    testkit::client::output_of(psql.env("PGPASSWORD", "secret").args(["-c", statement])).unwrap();
    let began = Instant::now();
    while status(&node).1.contains(WARNING) {
        assert!(began.elapsed() < overtime::LIMIT);
    }
}
