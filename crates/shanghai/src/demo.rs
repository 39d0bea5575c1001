//! `shanghai demo`: three nodes and a proxy on this machine, with sample data, in a temporary directory.
//!
//! The nodes are child processes, so that one can be killed to see the others go on.

use anyhow::{Context, Result, bail};
use clap::Args;
use std::fs::File;
use std::net::{Ipv4Addr, TcpListener};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};
use tokio::process::{Child, Command};
use tokio::signal::unix::{SignalKind, signal};
use tokio_postgres::{Client, NoTls};

/// Chinook, by Luis Rocha, under the MIT licence: see `examples/chinook`.
const SAMPLE: &str = include_str!("../../../examples/chinook/chinook.sql");
/// Where the script has created its database and tells psql to enter it.
const ENTER_DATABASE: &str = "\\c chinook;";
const START_TIMEOUT: Duration = Duration::from_secs(60);

#[derive(Args)]
pub struct Options {
    /// The nodes use ports between this one and 82 above it
    #[arg(long, value_name = "PORT", default_value_t = 5500, value_parser = clap::value_parser!(u16).range(1024..=65400))]
    base_port: u16,
}

struct Ports {
    sql: u16,
    rpc: u16,
    http: u16,
}

/// Runs until Ctrl-C.
///
/// # Errors
/// A port is taken, or a node does not start.
pub fn run(options: &Options) -> Result<()> {
    let base = options.base_port;
    let ports = [0, 1, 2].map(|at| Ports {
        sql: base + 3 + 10 * at,
        rpc: base + 34 + 10 * at,
        http: base + 80 + at,
    });
    let proxy_port = base + 33;
    // Otherwise the sample data could go to another server.
    for port in
        ports.iter().flat_map(|ports| [ports.sql, ports.rpc, ports.http]).chain([proxy_port])
    {
        TcpListener::bind((Ipv4Addr::LOCALHOST, port))
            .with_context(|| format!("port {port} (--base-port chooses others)"))?;
    }
    let directory = tempfile::Builder::new().prefix("shanghai-demo-").tempdir()?;
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    runtime.block_on(async {
        let [mut interrupt, mut terminate, mut hangup] = [
            signal(SignalKind::interrupt())?,
            signal(SignalKind::terminate())?,
            signal(SignalKind::hangup())?,
        ];
        let mut nodes = Vec::new();
        let outcome = tokio::select! {
            failed = serve(&ports, proxy_port, directory.path(), &mut nodes) => failed,
            _ = interrupt.recv() => Ok(()),
            _ = terminate.recv() => Ok(()),
            _ = hangup.recv() => Ok(()),
        };
        for mut node in nodes {
            // It may have been killed already.
            let _ = node.kill().await;
        }
        outcome
    })
}

/// Returns only if it fails.
async fn serve(
    ports: &[Ports; 3],
    proxy_port: u16,
    directory: &Path,
    nodes: &mut Vec<Child>,
) -> Result<()> {
    println!("Starting three nodes in {} ...", directory.display());
    let join = ports.each_ref().map(|ports| address(ports.rpc)).join(",");
    for (number, ports) in (1..).zip(ports) {
        nodes.push(start_node(ports, &join, &directory.join(format!("node{number}")))?);
    }
    if let Err(error) = load_sample(ports).await {
        let logs = (1..=3).filter_map(|number| {
            std::fs::read_to_string(directory.join(format!("node{number}.log"))).ok()
        });
        bail!("{error:#}\n{}", logs.collect::<String>());
    }
    nodes.push(start_proxy(ports, proxy_port, directory)?);
    connect(proxy_port, "shanghai").await?;
    println!("\nConnect to any of them:");
    for (node, ports) in nodes.iter().zip(ports) {
        println!(
            "    psql -h 127.0.0.1 -p {} -U shanghai    # pid {}",
            ports.sql,
            node.id().unwrap_or(0)
        );
    }
    println!("\nA session through the proxy survives the loss of its node:");
    println!("    psql -h 127.0.0.1 -p {proxy_port} -U shanghai");
    println!("\nThe database chinook has a sample music store:");
    println!(
        "    psql -h 127.0.0.1 -p {} -U shanghai -d chinook -c 'SELECT title FROM album LIMIT 3'",
        ports[0].sql
    );
    println!("\nEach node has a dashboard:");
    ports.iter().for_each(|ports| println!("    http://{}/", address(ports.http)));
    println!(
        "\nKill one of the pids, and the others go on. Ctrl-C stops all of them and deletes their data."
    );
    std::future::pending().await
}

fn address(port: u16) -> String {
    format!("{}:{port}", Ipv4Addr::LOCALHOST)
}

/// This binary, with its standard error in `log`.
fn subprocess(log: &Path) -> Result<Command> {
    let mut command = Command::new(std::env::current_exe()?);
    // They are meant for a real node on this machine.
    for (name, _) in
        std::env::vars_os().filter(|(name, _)| name.as_encoded_bytes().starts_with(b"SHANGHAI_"))
    {
        command.env_remove(name);
    }
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(File::create(log)?)
        .kill_on_drop(true);
    Ok(command)
}

fn start_proxy(nodes: &[Ports; 3], port: u16, directory: &Path) -> Result<Child> {
    let nodes = nodes.each_ref().map(|ports| address(ports.sql)).join(",");
    subprocess(&directory.join("proxy.log"))?
        .args(["proxy", "--nodes", &nodes, "--sql-addr", &address(port)])
        .env("TMPDIR", directory)
        .spawn()
        .context("starting the proxy")
}

fn start_node(ports: &Ports, join: &str, data_dir: &Path) -> Result<Child> {
    subprocess(&data_dir.with_extension("log"))?
        .args([
            "start",
            "--join",
            join,
            "--log",
            "warn,openraft=error",
            "--sql-addr",
            &address(ports.sql),
        ])
        .args([
            "--rpc-addr",
            &address(ports.rpc),
            "--http-addr",
            &address(ports.http),
            "--data-dir",
        ])
        .arg(data_dir)
        .spawn()
        .context("starting a node")
}

async fn load_sample(ports: &[Ports; 3]) -> Result<()> {
    for ports in ports {
        connect(ports.sql, "shanghai").await?;
    }
    connect(ports[0].sql, "shanghai").await?.batch_execute("CREATE DATABASE chinook").await?;
    let (_, script) = SAMPLE.split_once(ENTER_DATABASE).context("the sample script has changed")?;
    let client = connect(ports[0].sql, "chinook").await?;
    // One transaction, which an election in the young cluster may abort.
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        match client.batch_execute(script).await {
            Err(error)
                if error.code().is_some_and(|code| ["40001", "58030"].contains(&code.code()))
                    && Instant::now() < deadline => {}
            outcome => return outcome.context("loading the sample data"),
        }
    }
}

/// Waits for the node to serve.
async fn connect(port: u16, database: &str) -> Result<Client> {
    let (deadline, mut config) = (Instant::now() + START_TIMEOUT, tokio_postgres::Config::new());
    config.hostaddr(Ipv4Addr::LOCALHOST.into()).port(port).user("shanghai").dbname(database);
    loop {
        match config.connect(NoTls).await {
            Ok((client, connection)) => {
                tokio::spawn(connection);
                return Ok(client);
            }
            Err(error) if Instant::now() >= deadline => {
                return Err(error).with_context(|| format!("the node on port {port}"));
            }
            Err(_) => tokio::time::sleep(Duration::from_millis(100)).await,
        }
    }
}
