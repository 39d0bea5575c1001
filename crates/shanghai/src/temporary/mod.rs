//! `shanghai start --temporary`: a cluster for tests, which goes away with the process that started it.
//!
//! This process supervises the nodes, which are its children. They reach each other only through its relays, so it can cut
//! and delay their links without privileges. A node has no fault injection of its own.
//!
//! ```text
//! test ──stdin──▶ supervisor ──signals──▶ node 1 ──▶ relay 1→2 ──▶ node 2
//!   └─────────────────SQL───────────────────▲
//!
//! flags.rs      which flags of `start` apply           control.rs    the requests on standard input
//! cluster.rs    starts the nodes, and injects faults   databases.rs  a database for each test
//! process.rs    child processes and their ports        relay.rs      the link from one node to another
//! directory.rs  the files, and those of killed runs
//! ```

mod cluster;
pub mod control;
mod databases;
mod directory;
mod flags;
mod process;
mod relay;

pub use cluster::{Addresses, Cluster, Layout};
pub use flags::Flags;

use anyhow::{Result, bail, ensure};
use clap::ArgMatches;
use std::io::{self, Write as _};
use std::os::unix::process::parent_id;
use std::time::Duration;
use tokio::signal::unix::{SignalKind, signal};

/// The kernel's signal for a parent's death also comes when only the thread that started this process ends.
const PARENT_CHECK_INTERVAL: Duration = Duration::from_millis(100);

/// Runs until a signal, the end of the parent process or, with `--control`, the end of standard input.
///
/// # Errors
/// A flag does not apply; a node does not start; all nodes have ended by themselves.
pub fn run(flags: &Flags, given: &ArgMatches) -> Result<()> {
    let (layout, parent) = (flags.layout(given)?, parent_id());
    ensure!(
        !process::is_orphan(),
        "its parent process has ended already, and a temporary cluster ends with its parent"
    );
    supervise(layout, async |cluster| {
        tokio::select! {
            outcome = serve(cluster, flags.control) => outcome,
            () = end_of(parent) => Ok(()),
        }
    })
}

/// Runs `work` on a cluster that has not started yet, until it ends or a signal comes. Then kills the nodes and deletes their files.
///
/// # Errors
/// That of `work`; a port is taken.
pub fn supervise(layout: Layout, work: impl AsyncFnOnce(&mut Cluster) -> Result<()>) -> Result<()> {
    crate::operator::block_on(async {
        let mut interrupt = signal(SignalKind::interrupt())?;
        let mut terminate = signal(SignalKind::terminate())?;
        let mut hangup = signal(SignalKind::hangup())?;
        let mut cluster = Cluster::new(layout)?;
        let outcome = tokio::select! {
            // A Ctrl-C also reaches the nodes, and their end is then no failure.
            biased;
            _ = interrupt.recv() => Ok(()),
            _ = terminate.recv() => Ok(()),
            _ = hangup.recv() => Ok(()),
            outcome = work(&mut cluster) => outcome,
        };
        cluster.stop().await;
        outcome
    })
}

async fn serve(cluster: &mut Cluster, is_controlled: bool) -> Result<()> {
    cluster.start().await?;
    if is_controlled {
        return control::serve_program(cluster).await;
    }
    let urls: String = cluster.nodes().iter().map(|node| node.url() + "\n").collect();
    io::stdout().write_all(urls.as_bytes())?;
    writeln!(
        io::stderr(),
        "This database is temporary and not durable. Its data is deleted when this process or its parent ends.\n\
         The dashboard is at {}, and the logs are in {}",
        cluster.nodes()[0].dashboard(),
        cluster.directory().display()
    )?;
    while cluster.nodes().iter().any(cluster::Node::is_running) {
        cluster.next_exit().await;
    }
    bail!("no node is running any more\n{}", cluster.logs())
}

async fn end_of(parent: u32) {
    while parent_id() == parent {
        tokio::time::sleep(PARENT_CHECK_INTERVAL).await;
    }
}
