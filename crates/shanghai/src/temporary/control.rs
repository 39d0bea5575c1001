//! Requests for faults and databases. They come only from the supervisor's standard input, so no other process can send one.
//!
//! A program sends lines of JSON, and a person types commands.

use super::cluster::{Cluster, Node};
use super::databases::Databases;
use anyhow::{Result, ensure};
use clap::Parser;
use serde::Deserialize;
use serde_json::{Value, json};
use std::io::{self, BufRead, IsTerminal, Read, Write as _};
use std::time::Duration;
use tokio::sync::mpsc;

const REQUEST_BYTES_MAX: usize = 64 << 10;

#[derive(Deserialize, Parser)]
#[serde(tag = "command", rename_all = "snake_case", deny_unknown_fields)]
#[command(multicall = true, help_template = "{subcommands}")]
enum Request {
    /// Kills a node, which keeps its data and its ports
    Kill { node: usize },
    /// Stops a node's process, as a long stall would
    Pause { node: usize },
    /// Cuts these nodes off from the others; clients still reach them
    Partition {
        #[arg(required = true)]
        nodes: Vec<usize>,
    },
    /// Delays the messages between all nodes, or those from and to one
    Delay { milliseconds: u64, node: Option<usize> },
    /// Undoes all faults, and starts killed nodes again
    Heal {},
    #[command(hide = true)]
    CatchUp {},
    #[command(hide = true)]
    CreateDatabase { template: Option<String> },
    #[command(hide = true)]
    DropDatabase { database: String },
}

impl Request {
    async fn run(self, cluster: &mut Cluster, databases: &mut Databases) -> Result<Value> {
        match self {
            Self::Kill { node } => cluster.kill(node).await?,
            Self::Pause { node } => cluster.pause(node).await?,
            Self::Partition { nodes } => cluster.partition(&nodes)?,
            Self::Delay { milliseconds, node } => {
                cluster.delay(Duration::from_millis(milliseconds), node)?;
            }
            Self::Heal {} => cluster.heal().await?,
            Self::CatchUp {} => cluster.catch_up().await?,
            Self::CreateDatabase { template } => {
                let database = databases.create(cluster, template.as_deref()).await?;
                return Ok(json!({ "database": database }));
            }
            Self::DropDatabase { database } => databases.drop(cluster, &database).await?,
        }
        Ok(json!({}))
    }
}

/// Describes the cluster, and then answers each request with one line, until standard input ends.
pub(super) async fn serve_program(cluster: &mut Cluster) -> Result<()> {
    let describe = |node: &Node| {
        let log = node.log.to_string_lossy();
        json!({ "id": node.id, "url": node.url(), "dashboard": node.dashboard(), "log": log })
    };
    let nodes = Vec::from_iter(cluster.nodes().iter().map(describe));
    let mut answer = json!({ "directory": cluster.directory().to_string_lossy(), "nodes": nodes });
    let (mut lines, mut databases) = (read_lines(), Databases::default());
    loop {
        writeln!(io::stdout(), "{answer}")?;
        let Some(line) = next_line(&mut lines, cluster).await else { return Ok(()) };
        ensure!(line.len() <= REQUEST_BYTES_MAX, "a request is longer than 64 kB");
        let outcome = match serde_json::from_slice::<Request>(&line) {
            Ok(request) => request.run(cluster, &mut databases).await,
            Err(error) => Err(error.into()),
        };
        answer = outcome.unwrap_or_else(|error| json!({ "error": format!("{error:#}") }));
    }
}

/// Takes commands if standard input is a terminal. Returns only if it cannot write.
#[allow(unsafe_code)]
pub async fn serve_person(cluster: &mut Cluster) -> Result<()> {
    if io::stdin().is_terminal() {
        // SAFETY: no handler is installed. In a background job the read then fails, rather than stopping the process.
        unsafe { libc::signal(libc::SIGTTIN, libc::SIG_IGN) };
        let (mut lines, mut databases) = (read_lines(), Databases::default());
        while let Some(line) = next_line(&mut lines, cluster).await {
            let line = String::from_utf8_lossy(&line);
            let answer = match Request::try_parse_from(line.split_whitespace()) {
                _ if line.trim().is_empty() => continue,
                Ok(request) => match request.run(cluster, &mut databases).await {
                    Ok(_) => "Done.".to_owned(),
                    Err(error) => format!("{error:#}"),
                },
                Err(help) => help.to_string(),
            };
            writeln!(io::stdout(), "{}", answer.trim_end())?;
        }
    }
    loop {
        cluster.next_exit().await;
    }
}

async fn next_line(lines: &mut mpsc::Receiver<Vec<u8>>, cluster: &mut Cluster) -> Option<Vec<u8>> {
    loop {
        tokio::select! {
            line = lines.recv() => return line,
            () = cluster.next_exit() => {}
        }
    }
}

/// On a thread of its own, because a runtime that ends would wait for its read.
fn read_lines() -> mpsc::Receiver<Vec<u8>> {
    let (sender, lines) = mpsc::channel(1);
    std::thread::spawn(move || {
        loop {
            let (mut input, mut line) =
                (io::stdin().lock().take(REQUEST_BYTES_MAX as u64 + 1), Vec::new());
            let length = input.read_until(b'\n', &mut line).unwrap_or(0);
            if length == 0 || sender.blocking_send(line).is_err() {
                return;
            }
        }
    });
    lines
}
