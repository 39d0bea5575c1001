//! A PostgreSQL server in a temporary directory: what Shanghai is compared with.

use crate::client::Server;
use crate::node_process::free_ports;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use tempfile::TempDir;

/// A major version of PostgreSQL, and a value of Shanghai's `postgresql_version`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Major {
    V15 = 15,
    V18 = 18,
}

impl Major {
    pub const ALL: [Self; 2] = [Self::V15, Self::V18];

    /// Where `make setup-tests` installs its programs.
    pub fn bin_dir(self) -> &'static str {
        match self {
            Self::V15 => "/usr/lib/postgresql/15/bin",
            Self::V18 => "/usr/local/lib/shanghai/postgresql-18/bin",
        }
    }

    /// For `-c`, ALTER SYSTEM SET and ALTER DATABASE SET.
    pub fn setting(self) -> String {
        format!("postgresql_version={}", self as u8)
    }
}

/// A running server that never syncs, because only its answers matter. Stopped when dropped.
pub struct Postgres {
    child: Child,
    port: u16,
    dir: TempDir,
    bin: PathBuf,
}

impl Postgres {
    /// The version that a new cluster of Shanghai follows.
    pub fn start() -> Self {
        Self::start_at(Major::V18)
    }

    /// # Panics
    /// If PostgreSQL is not installed or does not start.
    pub fn start_at(major: Major) -> Self {
        let bin = PathBuf::from(major.bin_dir());
        assert!(
            bin.join("postgres").exists(),
            "{} is missing: run make setup-tests",
            bin.display()
        );
        let dir = tempfile::tempdir().expect("a temporary directory");
        let data = dir.path().join("data");
        // PostgreSQL refuses to run as root: its own user must reach the directory.
        std::fs::set_permissions(dir.path(), std::fs::Permissions::from_mode(0o777))
            .expect("our own directory");
        let [port] = free_ports();
        let initdb = as_postgres(&bin.join("initdb"))
            .args(["--auth=trust", "--username=shanghai", "--encoding=UTF8", "--locale=C.UTF-8"])
            .args(["--no-sync", "-D"])
            .arg(&data)
            .output()
            .expect("initdb runs");
        assert!(initdb.status.success(), "{}", String::from_utf8_lossy(&initdb.stderr));
        let server = Self { child: spawn(&bin, dir.path(), port), port, dir, bin };
        server.wait_ready();
        let created = server
            .server()
            .with_database("postgres")
            .command("createdb")
            .arg("shanghai")
            .status()
            .expect("createdb runs");
        assert!(created.success());
        server
    }

    pub fn server(&self) -> Server {
        Server { port: self.port, user: "shanghai".into(), database: "shanghai".into() }
    }

    pub fn data_dir(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    /// Writes a file into the data directory that only the server can read.
    pub fn install(&self, name: &str, text: &str) {
        use std::os::unix::fs::{MetadataExt, chown};
        let path = self.data_dir().join(name);
        std::fs::write(&path, text)
            .and_then(|()| std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o600)))
            .and_then(|()| chown(&path, Some(self.data_dir().metadata()?.uid()), None))
            .expect("the data directory is writable");
    }

    /// Replaces the settings of ALTER SYSTEM. Version 18 reads all its files again before it accepts another connection.
    pub fn reload(&self, settings: &str) {
        self.install("postgresql.auto.conf", settings);
        crate::node_process::send_signal(self.child.id(), libc::SIGHUP);
    }

    /// Stops it without a checkpoint, and starts it again.
    pub fn crash(&mut self) {
        self.stop();
        self.child = spawn(&self.bin, self.dir.path(), self.port);
        self.wait_ready();
    }

    fn stop(&mut self) {
        // SIGQUIT is PostgreSQL's immediate shutdown: its children go with it.
        crate::node_process::send_signal(self.child.id(), libc::SIGQUIT);
        let _ = self.child.wait();
    }

    fn wait_ready(&self) {
        let deadline = Instant::now() + Duration::from_secs(30);
        while Instant::now() < deadline {
            let status = Command::new(self.bin.join("pg_isready"))
                .args(["-h", "127.0.0.1", "-p", &self.port.to_string(), "-q"])
                .status()
                .expect("pg_isready runs");
            if status.success() {
                return;
            }
            std::thread::sleep(Duration::from_millis(50));
        }
        panic!("PostgreSQL is not ready");
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.stop();
    }
}

fn spawn(bin: &Path, dir: &Path, port: u16) -> Child {
    as_postgres(&bin.join("postgres"))
        .arg("-D")
        .arg(dir.join("data"))
        .args(["-p", &port.to_string(), "-c", "listen_addresses=127.0.0.1"])
        .args(["-c", "timezone=UTC", "-c", "log_timezone=UTC", "-c", "fsync=off"])
        .args(["-c", "max_prepared_transactions=1000"])
        .args(["-c", "wal_level=logical", "-c", "wal_retrieve_retry_interval=500ms"])
        .arg("-k")
        .arg(dir)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .spawn()
        .expect("postgres starts")
}

/// The program, run as the user `postgres` when the test runs as root.
fn as_postgres(program: &Path) -> Command {
    use std::os::unix::process::CommandExt;
    let mut command = Command::new(program);
    command.env("LC_ALL", "C.UTF-8");
    let id = |flag: &str| -> Option<u32> {
        let output = Command::new("id").args([flag, "postgres"]).output().ok()?;
        String::from_utf8(output.stdout).ok()?.trim().parse().ok()
    };
    let root = Command::new("id").arg("-u").output().is_ok_and(|o| o.stdout.starts_with(b"0\n"));
    if root && let (Some(uid), Some(gid)) = (id("-u"), id("-g")) {
        command.uid(uid).gid(gid);
    }
    command.current_dir("/");
    command
}
