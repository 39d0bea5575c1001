//! `shanghai migrate`: moves a database from a running PostgreSQL, with a publication there and a subscription here.
//!
//! ```text
//! schema.rs       loads roles and schema                        dump.rs    gets them from pg_dump
//! obstacles.rs    what would stop the move later
//! publication.rs  publishes tables without harm to the source   tables.rs  lists of tables
//! follow.rs       waits for the copy and the stream
//! large_objects.rs  copies those, which no stream has
//! definitions.rs  compares all but the rows                     roles.rs   the roles among that
//! compare.rs      checksums of both sides at one position
//! cut_over.rs     stops the source's writes, sets the sequences
//! way_back.rs     the source follows Shanghai
//! source.rs       the stage of the move                         connection.rs  URLs and libpq's environment
//! ```
//!
//! The command keeps nothing itself. Each step finds on the two servers whether it is done, so after any failure it starts over.
//! Its sessions are a superuser's, so none of its queries calls a user's function or cast.

mod compare;
mod connection;
mod cut_over;
mod definitions;
mod dump;
mod follow;
mod large_objects;
mod obstacles;
mod publication;
mod roles;
mod schema;
mod source;
mod tables;
mod way_back;

use crate::shutdown::Signals;
use anyhow::{Context, Result, anyhow, ensure};
use connection::{connect, connect_to_target, parse_url};
use pgstream::{Client, Mode, literal};
use source::Stage;
use std::collections::{BTreeMap, BTreeSet};
use std::io::IsTerminal;
use std::path::PathBuf;
use std::time::{Duration, Instant};

const RETRY_PAUSE: Duration = Duration::from_secs(1);
/// The command gives up when a server has been away for so long.
const OUTAGE_MAX: Duration = Duration::from_secs(5 * 60);
const CLEAN_UP_MAX: Duration = Duration::from_secs(30);
/// Of the advisory lock that lets one command at a time work on a source.
const LOCK_KEY: i64 = i64::from_be_bytes(*b"Shanghai");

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
    /// Goes on although the schemas or the roles differ. The rows must still be equal
    #[arg(long)]
    allow_differences: bool,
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
    /// Those of the source and of the target, when they last passed the comparison.
    compared_definitions: Option<[definitions::Definitions; 2]>,
    /// The versions of tables whose rows were found equal.
    compared_versions: BTreeSet<String>,
    /// The version of each large object that both sides have.
    copied_objects: BTreeMap<u32, u128>,
}

pub async fn run(options: Options) -> Result<()> {
    let first = Move::connect(&options).await?;
    let mut signals = Signals::listen()?;
    let outcome = tokio::select! {
        biased;
        _ = signals.next() => Err(anyhow!("interrupted; run the command again to go on")),
        outcome = keep_trying(first) => outcome,
    };
    if outcome.is_err() && !options.check && !options.abandon {
        let cleaned = tokio::select! {
            _ = signals.next() => Err(anyhow!("interrupted")),
            () = tokio::time::sleep(CLEAN_UP_MAX) => Err(anyhow!("a server does not answer")),
            cleaned = async { Move::connect(&options).await?.clean_up().await } => cleaned,
        };
        if let Err(error) = cleaned {
            say(format!(
                "Could not clean up: {error:#}. Run the command again, or with --abandon."
            ));
        }
    }
    outcome
}

async fn keep_trying(first: Move<'_>) -> Result<()> {
    let options = first.options;
    let (mut connected, mut reached) = (Ok(first), Instant::now());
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
        connected = Move::connect(options).await;
    }
}

impl<'a> Move<'a> {
    async fn connect(options: &'a Options) -> Result<Self> {
        let refusal = match connect(&options.from, Mode::Sql).await {
            Ok(source) => return Self::with_source(options, source).await,
            Err(error) => error.context("cannot connect to --from"),
        };
        // A cut-over makes the source read-only, and must still be finished or undone.
        if let Ok(info) = connection::paused_source(options)
            && info != parse_url(&options.from)?
            && let url = info.to_secret_string()
            && let Ok(source) = connect(&url, Mode::Sql).await
        {
            let mut attempt = Self::with_source(options, source).await?;
            if attempt.state().await?.is_some_and(|state| state.stage != Stage::Following)
                || attempt.is_fenced().await?
            {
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
        let name = format!("shanghai_migrate_{database}");
        let (compared_definitions, compared_versions, copied_objects) = Default::default();
        Ok(Self {
            options,
            source,
            target,
            name,
            compared_definitions,
            compared_versions,
            copied_objects,
        })
    }

    async fn carry_out(&mut self) -> Result<()> {
        if !self.options.check {
            self.lock().await?;
            // A command that was killed during a comparison has left it.
            self.drop_scratch().await?;
        }
        let state = self.state().await?;
        if state.as_ref().is_some_and(|state| state.stage == Stage::Switched) {
            return self.finish_cut_over().await;
        }
        if self.options.abandon {
            return self.abandon().await;
        }
        if state.is_none() && self.is_fenced().await? {
            return self.check_way_back().await;
        }
        if self.is_loaded().await? {
            ensure!(!self.options.check, "the move has begun already");
        } else {
            // A load that fails to commit leaves an empty publication.
            ensure!(
                self.published_tables().await?.is_empty(),
                "the source is being moved to another database; --abandon ends that"
            );
            self.load_schema().await?;
        }
        if self.options.check {
            return Ok(());
        }
        if state.is_some_and(|state| state.stage == Stage::Paused) {
            // The application must not wait for another comparison.
            self.set_stage(Stage::Following).await?;
            say("A cut-over was interrupted. The source takes writes again.");
        }
        self.current_state().await?;
        self.remove_way_back().await?;
        self.publish().await?;
        self.follow().await?;
        self.compare().await?;
        self.copy_large_objects().await?;
        self.report_large_objects();
        if self.options.cut_over {
            return self.cut_over().await;
        }
        say(
            "Shanghai keeps following the source. To switch, run this command again with --cut-over.",
        );
        Ok(())
    }

    /// It also waits for the last statement of a command that was killed.
    async fn lock(&mut self) -> Result<()> {
        let lock = format!("SET LOCAL lock_timeout = '5s'; SELECT pg_advisory_lock({LOCK_KEY})");
        self.source.query(&lock).await.context("waiting for another shanghai migrate to end")?;
        Ok(())
    }

    /// After a failure or a signal: one side takes writes, and no slot is left without a reader.
    async fn clean_up(&mut self) -> Result<()> {
        self.lock().await?;
        let is_own = self.is_loaded().await?;
        match self.state().await?.map(|state| state.stage) {
            Some(Stage::Switched) => return self.finish_cut_over().await,
            Some(Stage::Paused) if is_own => {
                self.set_stage(Stage::Following).await?;
                say("The source takes writes again.");
            }
            Some(Stage::Following) if is_own => {}
            _ => return Ok(()),
        }
        self.remove_way_back().await?;
        let columns = "tables = 0 AND job_id IS NULL, tables_copied = tables AND error IS NULL,
            tables_copied = 0 AND job_id IS NULL AND error IS NULL";
        let found = self.subscription(columns).await?;
        if found.text(0) == "t" {
            source::drop_slot(&mut self.source, &self.name).await?;
        } else if found.text(2) == "t" {
            // It has its tables and its slot, but has not started yet.
            self.alter_subscription("ENABLE").await?;
        } else if found.text(1) == "t" {
            self.alter_subscription("SET (stop_lsn = NONE)").await?;
        }
        self.drop_scratch().await.map(drop)
    }

    async fn is_loaded(&mut self) -> Result<bool> {
        Ok(self.subscription("name").await?.get(0).is_some())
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

/// An error after which the command starts over by itself.
fn start_over(why: impl Into<String>) -> anyhow::Error {
    pgstream::Error::new("40001", why).into()
}

/// The first column of a query's result.
async fn texts(server: &mut Client, sql: &str) -> Result<Vec<String>> {
    Ok(server.query(sql).await?.iter().map(|row| row.text(0).to_owned()).collect())
}

fn list<'a>(title: &str, items: impl IntoIterator<Item = &'a String>) {
    for (at, item) in items.into_iter().enumerate() {
        if at == 0 {
            say(title);
        }
        say(format!("  - {item}"));
    }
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
