//! `shanghai migrate`: moves a database from a running PostgreSQL, with a publication there and a subscription here.
//!
//! ```text
//! schema.rs    lists what is missing, and loads the schema       dump.rs  gets it from pg_dump
//! source.rs    the publication and the slot
//! follow.rs    waits for the copy and the stream
//! compare.rs   checksums of both sides at one position
//! cut_over.rs  stops the source's writes, sets the sequences, starts the way back
//! ```
//!
//! The command keeps nothing itself. Each step finds on the two servers whether it is done, so after any failure it starts over.

mod compare;
mod cut_over;
mod dump;
mod follow;
mod schema;
mod source;

use anyhow::{Context, Result, bail, ensure};
use pgstream::{Client, ConnInfo, Mode, literal};
use source::Stage;
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The command gives up when a server has been away for so long.
const OUTAGE_MAX: Duration = Duration::from_secs(5 * 60);

#[derive(clap::Args)]
pub struct Options {
    /// The PostgreSQL database, as postgresql://user:password@host:port/database
    #[arg(long, value_name = "URL", env = "SHANGHAI_MIGRATE_FROM", hide_env_values = true)]
    from: String,
    /// An empty database of Shanghai. List several nodes as host:port,host:port
    #[arg(long, value_name = "URL", env = "SHANGHAI_MIGRATE_TO", hide_env_values = true)]
    to: String,
    /// Only lists what the source needs and Shanghai lacks
    #[arg(long, conflicts_with_all = ["cut_over", "abandon"])]
    check: bool,
    /// Goes on without the objects of that list
    #[arg(long)]
    skip_unsupported: bool,
    /// Once both sides are equal, makes the source read-only and ends its sessions
    #[arg(long)]
    cut_over: bool,
    /// After the cut-over, the source follows Shanghai
    #[arg(long, requires = "cut_over")]
    stream_back: bool,
    /// Removes the subscription, the slot and the publication of a move that has not cut over
    #[arg(long, conflicts_with = "cut_over")]
    abandon: bool,
    /// The source as Shanghai's nodes reach it [default: --from]
    #[arg(long, value_name = "URL")]
    from_for_nodes: Option<String>,
    /// Shanghai as the source reaches it [default: --to]
    #[arg(long, value_name = "URL")]
    to_for_source: Option<String>,
    /// The directory of pg_dump and pg_dumpall, which must be as new as the source [default: PATH]
    #[arg(long, value_name = "DIRECTORY")]
    pg_bin: Option<PathBuf>,
}

/// One attempt, with its connections.
struct Move<'a> {
    options: &'a Options,
    source: Client,
    target: Client,
    /// Of the publication, the slot and the subscription. It needs no quotes.
    name: String,
}

pub async fn run(options: Options) -> Result<()> {
    let (mut connected, mut reached) = (Ok(Move::connect(&options).await?), Instant::now());
    loop {
        let outcome = match connected {
            Ok(mut attempt) => attempt.carry_out().await.inspect_err(|_| reached = Instant::now()),
            Err(error) => Err(error),
        };
        let Err(error) = outcome else { return Ok(()) };
        let is_transient = error
            .downcast_ref::<pgstream::Error>()
            .is_some_and(|own| own.is_transient() || own.sqlstate == "55P03");
        if !is_transient || reached.elapsed() > OUTAGE_MAX {
            return Err(error);
        }
        say(format!("Trying again: {error:#}"));
        tokio::time::sleep(RETRY_PAUSE).await;
        connected = Move::connect(&options).await;
    }
}

impl<'a> Move<'a> {
    async fn connect(options: &'a Options) -> Result<Self> {
        let refusal = match connect(&options.from, Mode::Sql).await {
            Ok(source) => return Self::with_source(options, source).await,
            Err(error) => error.context("cannot connect to --from"),
        };
        // A cut-over makes the source read-only, and must still be finished or undone.
        if let Ok(info) = parse_url(&options.from)
            && info.get("target_session_attrs") == Some("read-write")
            && let url = info.with("target_session_attrs", "primary").to_secret_string()
            && let Ok(source) = connect(&url, Mode::Sql).await
        {
            let mut attempt = Self::with_source(options, source).await?;
            if attempt.state().await?.is_some_and(|state| state.stage != Stage::Following) {
                return Ok(attempt);
            }
        }
        Err(refusal)
    }

    async fn with_source(options: &'a Options, mut source: Client) -> Result<Self> {
        let target = connect_to_target(options).await?;
        let database: u32 = source
            .row("SELECT oid FROM pg_database WHERE datname = current_database()")
            .await?
            .parse(0)?;
        Ok(Self { options, source, target, name: format!("shanghai_migrate_{database}") })
    }

    async fn carry_out(&mut self) -> Result<()> {
        let state = self.state().await?;
        if state.as_ref().is_some_and(|state| state.stage == Stage::Switched) {
            return self.finish_cut_over().await;
        }
        if self.options.abandon {
            return self.abandon().await;
        }
        let is_loaded = self.subscription("name").await?.get(0).is_some();
        match (is_loaded, &state) {
            (true, _) => ensure!(!self.options.check, "the move has begun already"),
            (false, Some(_)) => {
                bail!("the source is being moved to another database; --abandon ends that")
            }
            (false, None) => self.load_schema().await?,
        }
        if self.options.check {
            return Ok(());
        }
        if state.is_some_and(|state| state.stage == Stage::Paused) {
            // The application must not wait for another comparison.
            self.set_stage(Stage::Following).await?;
            say("A cut-over was interrupted. The source takes writes again.");
        }
        self.publish().await?;
        self.follow().await?;
        self.compare().await?;
        if self.options.cut_over {
            return self.cut_over().await;
        }
        say(
            "Shanghai keeps following the source. To switch, run this command again with --cut-over.",
        );
        Ok(())
    }

    /// These columns of `shanghai.subscriptions`. The row is empty if there is no subscription.
    async fn subscription(&mut self, columns: &str) -> Result<pgstream::TextRow> {
        let name = literal(&self.name);
        Ok(self.target.row(&format!("SELECT {columns} FROM shanghai.subscriptions WHERE name = {name} AND database_name = current_database()")).await?)
    }

    async fn alter_subscription(&mut self, action: &str) -> Result<()> {
        self.target.query(&format!("ALTER SUBSCRIPTION {} {action}", self.name)).await?;
        Ok(())
    }
}

/// As in psql, the environment supplies a missing user or password.
fn parse_url(url: &str) -> Result<ConnInfo> {
    let defaults = [("user", "PGUSER"), ("user", "USER"), ("password", "PGPASSWORD")].into_iter();
    Ok(defaults.fold(url.parse::<ConnInfo>()?, |info, (option, variable)| {
        info.or(option, &std::env::var(variable).unwrap_or_default())
    }))
}

async fn connect(url: &str, mode: Mode) -> Result<Client> {
    Ok(Client::connect(&parse_url(url)?.with("application_name", "shanghai migrate"), mode, None)
        .await?)
}

async fn connect_to_target(options: &Options) -> Result<Client> {
    let mut target = connect(&options.to, Mode::Sql).await.context("cannot connect to --to")?;
    target
        .query("SET consistency = strong")
        .await
        .context("--to does not answer as Shanghai does")?;
    Ok(target)
}

/// Prints a line in place of the progress line. Names from the servers cannot steer the terminal.
fn say(text: impl AsRef<str>) {
    show_progress("");
    println!("{}", printable(text.as_ref()));
}

fn show_progress(text: &str) {
    if std::io::stderr().is_terminal() {
        eprint!("\r\x1b[K{:.78}", printable(text).replace('\n', " "));
    }
}

fn printable(text: &str) -> String {
    text.replace(|c: char| c.is_control() && c != '\n', " ")
}
