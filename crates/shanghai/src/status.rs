//! `shanghai status`: prints what a node's `/health/cluster` says.

use admin::status::{EdgeHealth, Health, NodeHealth, ServiceHealth, Status};
use anyhow::{Context, Result};
use bytes::Bytes;
use clap::Args;
use http_body_util::{BodyExt, Empty, Limited};
use hyper_util::client::legacy::Client;
use hyper_util::rt::TokioExecutor;
use std::io::Write as _;
use std::process::ExitCode;
use std::time::Duration;

const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
const ANSWER_BYTES_MAX: usize = 16 << 20;

#[derive(Args)]
pub struct Options {
    /// The HTTP address of any node
    #[arg(long, value_name = "HOST:PORT", env = "SHANGHAI_HTTP_ADDR", default_value = crate::config::HTTP_ADDR)]
    http_addr: String,
}

/// A node that does not answer counts as unavailable.
pub fn run(options: &Options) -> ExitCode {
    let status = match fetch(&options.http_addr) {
        Ok(health) => {
            // A closed pipe does not change the verdict.
            let _ = std::io::stdout().write_all(render(&health).as_bytes());
            health.status
        }
        Err(error) => {
            eprintln!("shanghai: no status from {}: {error:#}", options.http_addr);
            Status::Unavailable
        }
    };
    ExitCode::from(match status {
        Status::Healthy => 0,
        Status::Degraded => 1,
        Status::Unavailable => 2,
    })
}

fn fetch(address: &str) -> Result<Health> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let body = runtime.block_on(get(address, "/health/cluster"))?;
    serde_json::from_slice(&body).context("the answer is not that of a node's HTTP port")
}

/// The body of a node's answer, whatever its status.
///
/// # Errors
/// No whole answer has come in time.
pub async fn get(address: &str, path: &str) -> Result<Bytes> {
    let fetch = async {
        let client = Client::builder(TokioExecutor::new()).build_http::<Empty<Bytes>>();
        let mut outcome = Err(anyhow::anyhow!("the name has no address"));
        // By number: on loopback, a node refuses other names than localhost.
        for address in tokio::net::lookup_host(address).await? {
            let url = format!("http://{}{path}", admin::http::local_address(address));
            outcome = client.get(url.parse()?).await.map_err(anyhow::Error::from);
            if outcome.is_ok() {
                break;
            }
        }
        let body = Limited::new(outcome?.into_body(), ANSWER_BYTES_MAX).collect().await;
        anyhow::Ok(body.map_err(anyhow::Error::from_boxed)?.to_bytes())
    };
    tokio::time::timeout(ANSWER_TIMEOUT, fetch).await?
}

fn render(health: &Health) -> String {
    let seen_by =
        health.seen_by.map(|node| format!(", as node {node} sees it")).unwrap_or_default();
    let status = health.status.as_str();
    let mut text = match &health.edge {
        Some(edge) => format!("This edge node is {status}. {}\n", link_of(edge)),
        None => format!("The cluster is {status}{seen_by}.\n"),
    };
    for cause in &health.causes {
        text += &format!("  - {}. {}\n", cause.message, cause.advice);
    }
    for warning in &health.warnings {
        text += &format!("Warning: {}. {}\n", warning.message, warning.advice);
    }
    if health.nodes.is_empty() {
        return text;
    }
    let head = [
        "NODE",
        "STATE",
        "SQL ADDRESS",
        "LOCALITY",
        "REPLICAS",
        "LEADERS",
        "DISK",
        "LAG",
        "SESSIONS",
    ];
    // Only then, because scripts read the lines of a healthy cluster as nodes.
    if health.services.iter().any(|service| service.is_stalled) {
        let head = ["SERVICE", "NODE", "WAITING", "STALLED", "BLOCKED BY"];
        text += &table(head, health.services.iter().map(service_row));
    }
    text + table(head, health.nodes.iter().map(row)).as_str()
}

fn link_of(edge: &EdgeHealth) -> String {
    let link = edge.gateway.map_or_else(
        || "It has no gateway".to_owned(),
        |node| format!("Its gateway is node {node}"),
    );
    match edge.copy_age_ms {
        Some(ms) => format!("{link}, and its copy is {} s old.", ms / 1000),
        None => format!("{link}."),
    }
}

fn table<const N: usize>(head: [&str; N], rows: impl Iterator<Item = [String; N]>) -> String {
    let rows: Vec<[String; N]> = [head.map(str::to_owned)].into_iter().chain(rows).collect();
    let mut text = String::new();
    let width =
        |column: usize| rows.iter().map(|row| row[column].chars().count()).max().unwrap_or(0);
    for row in &rows {
        let cells =
            row.iter().enumerate().map(|(column, cell)| format!("{cell:0$}  ", width(column)));
        text += "\n";
        text += cells.collect::<String>().trim_end();
    }
    text + "\n"
}

fn service_row(own: &ServiceHealth) -> [String; 5] {
    let [age, stalled] = [own.age_ms, own.stalled_ms].map(|ms| format!("{} s", ms / 1000));
    let blocker = own.blocker.as_deref().unwrap_or("-").to_owned();
    [own.service.clone(), own.node.to_string(), age, stalled, blocker]
}

fn row(node: &NodeHealth) -> [String; 9] {
    let text = |text: &str| Some(text.escape_debug().to_string()).filter(|text| !text.is_empty());
    [
        Some(node.id.to_string()),
        text(&node.state),
        text(&node.sql_address),
        text(&node.locality),
        Some(node.replicas.to_string()),
        Some(node.leaders.to_string()),
        node.disk.map(|disk| format!("{:.0}%", disk.used_share() * 100.0)),
        node.lag_ms.map(|lag| format!("{lag} ms")),
        node.sessions.map(|sessions| sessions.to_string()),
    ]
    .map(|cell| cell.unwrap_or_else(|| "-".to_owned()))
}
