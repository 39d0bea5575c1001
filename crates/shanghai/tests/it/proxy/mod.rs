//! `shanghai proxy` before real nodes.

mod logins;
mod moves;

use crate::binary;
use std::process::{Child, Command, Stdio};
use std::time::Instant;
use testkit::node_process::free_ports;
use testkit::{NodeProcess, Server, http, overtime};

struct ProxyProcess {
    child: Child,
    server: Server,
    http_port: u16,
    _scratch: tempfile::TempDir,
}

impl ProxyProcess {
    /// It is told only of `seed`. Returns when it is ready.
    fn start(seed: &NodeProcess, flags: &[&str]) -> Self {
        let ([port, http_port], scratch) = (free_ports(), tempfile::tempdir().unwrap());
        let child = Command::new(binary())
            .args(["proxy", "--nodes", &format!("127.0.0.1:{}", seed.sql_port)])
            .args(["--sql-addr", &format!("127.0.0.1:{port}")])
            .args(["--http-addr", &format!("127.0.0.1:{http_port}")])
            .args(flags)
            .env("TMPDIR", scratch.path())
            .stdout(Stdio::null())
            .spawn()
            .unwrap();
        let proxy =
            Self { child, server: Server { port, ..seed.server() }, http_port, _scratch: scratch };
        wait_for("the proxy", || http::get(http_port, "/ready").is_some_and(|it| it.0 == 200));
        proxy
    }

    /// The sum of the samples of `shanghai_proxy_{name}` that have `label`.
    fn metric(&self, name: &str, label: &str) -> u64 {
        let (status, text) = http::get(self.http_port, "/metrics").unwrap();
        assert_eq!(status, 200);
        text.lines()
            .filter(|line| {
                line.starts_with(&format!("shanghai_proxy_{name}")) && line.contains(label)
            })
            .map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap())
            .sum()
    }
}

impl Drop for ProxyProcess {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[track_caller]
fn wait_for(what: &str, mut is_so: impl FnMut() -> bool) {
    let started = Instant::now();
    while !is_so() {
        assert!(started.elapsed() < overtime::LIMIT, "never: {what}");
        overtime::pause(started);
    }
}
