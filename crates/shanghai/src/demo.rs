//! `shanghai demo`: a temporary cluster of three nodes and a proxy on fixed ports, with sample data.

use crate::temporary::{self, Addresses, Cluster, Layout};
use anyhow::{Context, Result, bail};
use clap::Args;
use std::io::IsTerminal;
use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::time::{Duration, Instant};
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

/// Runs until Ctrl-C.
///
/// # Errors
/// A port is taken, or a node does not start.
pub fn run(options: &Options) -> Result<()> {
    let address = |offset| SocketAddr::from((Ipv4Addr::LOCALHOST, options.base_port + offset));
    let nodes = [0, 1, 2].map(|at| Addresses {
        sql: address(3 + 10 * at),
        rpc: address(34 + 10 * at),
        http: address(80 + at),
    });
    let proxy = address(33);
    for address in nodes.iter().flat_map(|node| [node.sql, node.rpc, node.http]).chain([proxy]) {
        TcpListener::bind(address)
            .with_context(|| format!("port {} (--base-port chooses others)", address.port()))?;
    }
    let layout =
        Layout { nodes: nodes.into(), arguments: vec!["--log=warn,openraft=error".into()] };
    temporary::supervise(layout, async |cluster| serve(cluster, proxy).await)
}

/// Returns only if it fails.
async fn serve(cluster: &mut Cluster, proxy: SocketAddr) -> Result<()> {
    println!("Starting three nodes in {} ...", cluster.directory().display());
    cluster.start().await?;
    let first_port = cluster.nodes()[0].sql_address().port();
    if let Err(error) = load_sample(first_port).await {
        bail!("{error:#}\n{}", cluster.logs());
    }
    cluster.start_proxy(proxy)?;
    connect(proxy.port(), "shanghai").await?;
    println!("\nConnect to any of them:");
    for node in cluster.nodes() {
        let (port, pid) = (node.sql_address().port(), node.pid().unwrap_or(0));
        println!("    psql -h 127.0.0.1 -p {port} -U shanghai    # pid {pid}");
    }
    println!("\nA session through the proxy survives the loss of its node:");
    println!("    psql -h 127.0.0.1 -p {} -U shanghai", proxy.port());
    println!("\nThe database chinook has a sample music store:");
    println!(
        "    psql -h 127.0.0.1 -p {first_port} -U shanghai -d chinook -c 'SELECT title FROM album LIMIT 3'"
    );
    println!("\nWithout psql:\n    shanghai sql postgresql://127.0.0.1:{first_port}/chinook");
    println!("\nEach node has a dashboard:");
    cluster.nodes().iter().for_each(|node| println!("    {}", node.dashboard()));
    if std::io::stdin().is_terminal() {
        println!(
            "\nType a fault here: kill 3, pause 3, partition 3 or delay 50. heal undoes them."
        );
    }
    println!(
        "\nKill one of the pids, and the others go on. Ctrl-C stops all of them and deletes their data."
    );
    temporary::control::serve_person(cluster).await
}

async fn load_sample(port: u16) -> Result<()> {
    connect(port, "shanghai").await?.batch_execute("CREATE DATABASE chinook").await?;
    let (_, script) = SAMPLE.split_once(ENTER_DATABASE).context("the sample script has changed")?;
    let client = connect(port, "chinook").await?;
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
