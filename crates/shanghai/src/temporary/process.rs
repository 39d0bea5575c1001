//! The child processes of a temporary cluster, and their ports.

use anyhow::{Context, Result};
use std::fs::File;
use std::io::{self, Read, Seek, SeekFrom};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::process::parent_id;
use std::path::Path;
use std::process::Stdio;
use tokio::net::TcpSocket;
use tokio::process::{Child, Command};

pub(super) const FREE_PORT: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 0);
/// How much of a log's end an error shows.
const LOG_TAIL_BYTES: u64 = 4096;

/// A socket that is bound and does not listen. The kernel gives its port to no other program that asks for a free one, but
/// a listener can still bind it by number. While there is none, connections are refused.
pub(super) struct ReservedPort {
    pub address: SocketAddr,
    _socket: TcpSocket,
}

impl ReservedPort {
    pub fn new(wanted: SocketAddr) -> Result<Self> {
        let socket = if wanted.is_ipv4() { TcpSocket::new_v4() } else { TcpSocket::new_v6() }?;
        socket.set_reuseaddr(true)?;
        socket.bind(wanted).with_context(|| format!("port {}", wanted.port()))?;
        Ok(Self { address: socket.local_addr()?, _socket: socket })
    }
}

/// This binary, as a process that the kernel kills when the thread that spawns it ends. Its standard error is appended to `log`.
#[allow(unsafe_code)]
pub(super) fn own_binary(log: &Path, directory: &Path) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    // They are meant for a real node on this machine.
    for (name, _) in std::env::vars_os() {
        if name.as_encoded_bytes().starts_with(b"SHANGHAI_") {
            command.env_remove(name);
        }
    }
    command.env("TMPDIR", directory).stdin(Stdio::null()).stdout(Stdio::null());
    command.stderr(File::options().create(true).append(true).open(log)?);
    let supervisor = std::process::id();
    // SAFETY: the closure makes only system calls, and does not allocate.
    unsafe {
        command.pre_exec(move || {
            if libc::prctl(libc::PR_SET_PDEATHSIG, libc::SIGKILL as libc::c_ulong) != 0 {
                return Err(io::Error::last_os_error());
            }
            if parent_id() == supervisor { Ok(()) } else { Err(io::ErrorKind::NotFound.into()) }
        });
    }
    Ok(command)
}

/// Whether this process was adopted before it could note its parent. A child stays in its parent's session, unless it leads a new one.
#[allow(unsafe_code)]
pub(super) fn is_orphan() -> bool {
    // SAFETY: getsid(2) takes no pointer. Zero stands for this process, and for a parent outside its container.
    let [own, parents] = [0, parent_id()].map(|pid| unsafe { libc::getsid(pid.cast_signed()) });
    parents >= 0 && parents != own && own != std::process::id().cast_signed()
}

/// Does nothing if the process has been waited for.
#[allow(unsafe_code)]
pub(super) fn send_signal(child: &Child, signal: libc::c_int) {
    if let Some(pid) = child.id() {
        // SAFETY: kill(2) takes no pointer. The id is still the child's, because it has not been waited for.
        unsafe { libc::kill(pid.cast_signed(), signal) };
    }
}

/// Whether all threads of the process have stopped or ended.
pub(super) fn has_stopped(child: &Child) -> bool {
    let Some(threads) =
        child.id().and_then(|pid| std::fs::read_dir(format!("/proc/{pid}/task")).ok())
    else {
        return true;
    };
    threads.flatten().all(|thread| {
        let stat = std::fs::read_to_string(thread.path().join("stat")).unwrap_or_default();
        // The state follows the name.
        stat.rsplit_once(") ").is_none_or(|(_, rest)| rest.starts_with(['T', 't', 'Z', 'X']))
    })
}

pub(super) fn log_tail(log: &Path) -> String {
    let read = || -> io::Result<Vec<u8>> {
        let (mut file, mut tail) = (File::open(log)?, Vec::new());
        file.seek(SeekFrom::Start(file.metadata()?.len().saturating_sub(LOG_TAIL_BYTES)))?;
        file.read_to_end(&mut tail).map(|_| tail)
    };
    String::from_utf8_lossy(&read().unwrap_or_default()).trim_end().to_owned()
}
