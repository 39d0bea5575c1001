//! The commands that a new user meets first.

use crate::binary;
use std::io::{BufRead, BufReader};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use testkit::node_process::send_signal;
use testkit::{Network, Server, output_of, psql};

#[test]
fn the_demo_serves_its_sample_on_three_nodes_and_a_proxy_and_leaves_nothing_behind() {
    let dir = tempfile::tempdir().unwrap();
    Network::new(1).inside(0, || {
        // If this test fails, `timeout` ends the demo. It also passes signals on.
        let mut demo = Command::new("timeout");
        demo.arg("150").arg(binary()).arg("demo").env("TMPDIR", dir.path()).current_dir(&dir);
        let mut demo = demo.stdout(Stdio::piped()).spawn().unwrap();
        let lines = BufReader::new(demo.stdout.as_mut().unwrap()).lines().map(Result::unwrap);
        let printed = Vec::from_iter(lines.take_while(|line| !line.contains("Ctrl-C"))).join("\n");
        assert!(printed.contains("http://127.0.0.1:5580/"), "{printed}");
        // The last is the proxy's.
        let ports = [5503, 5513, 5523, 5533];
        for port in ports {
            assert!(printed.contains(&format!("psql -h 127.0.0.1 -p {port} -U shanghai")));
            let server = Server { port, user: "shanghai".into(), database: "chinook".into() };
            assert_eq!(psql(&server, "SELECT count(*) FROM track").trim(), "3503");
        }
        send_signal(demo.id(), libc::SIGINT);
        assert!(demo.wait().unwrap().success());
        assert!(ports.iter().all(|port| TcpStream::connect(("127.0.0.1", *port)).is_err()));
    });
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
}

#[test]
fn the_binary_describes_itself() {
    let dir = tempfile::tempdir().unwrap();
    let run = |arguments: &[&str]| {
        output_of(Command::new(binary()).args(arguments).current_dir(&dir)).unwrap()
    };
    assert!(
        run(&["--version"])
            .starts_with(&format!("shanghai {} (commit ", env!("CARGO_PKG_VERSION")))
    );
    assert!(run(&["completions", "bash"]).contains("--cluster-secret-file"));
    run(&["man", "."]);
    assert!(
        std::fs::read_to_string(dir.path().join("shanghai-start.1")).unwrap().contains("advertise")
    );
}
