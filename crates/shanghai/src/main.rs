//! The one binary.
//!
//! ```text
//! config.rs     flags, environment, file → Config
//! serve.rs      runs a node on a data directory and its ports
//! host.rs       this process and its machine, as the node sees them
//! broken_rules.rs  a failed assertion of a numbered rule ends the process
//! budget.rs     memory and file descriptors, divided between their users
//! credentials.rs  secrets and certificates
//! encryption_keys.rs  the keys of the data directory and of backups, and their rotation
//! proxy.rs      one address for a cluster, behind which sessions outlive their nodes
//! temporary/    a cluster for tests, with faults on demand
//! temporary_member.rs  what sets its nodes apart
//! demo.rs       three nodes with sample data
//! shell/        runs SQL from arguments, files or a prompt
//! libpq.rs      completes a connection string from the environment
//! data_dir.rs   the directory's permissions; what follows from lost writes
//! format.rs     the directory's format number
//! decommission.rs  a node leaves for good
//! recover.rs    the survivors of a lost majority become a cluster
//! operator.rs   what those two commands share
//! backups.rs    checks backups without a cluster
//! debug.rs      collects a bundle for a bug report
//! migrate/      moves a database from a running PostgreSQL
//! shutdown.rs   the drain after SIGTERM or SIGINT
//! spill.rs      the directory for queries' temporary files
//! status.rs     prints the cluster's health
//! ```

mod backups;
mod broken_rules;
mod budget;
mod config;
mod credentials;
mod data_dir;
mod debug;
mod decommission;
mod demo;
mod encryption_keys;
mod format;
mod host;
mod libpq;
mod memory_gauge;
mod migrate;
mod operator;
mod proxy;
mod recover;
mod serve;
mod shell;
mod shutdown;
mod spill;
mod status;
mod temporary;
mod temporary_member;

use clap::{CommandFactory, FromArgMatches, Parser, Subcommand};
use std::io::Write as _;
use std::path::PathBuf;
use std::process::ExitCode;

#[global_allocator]
static ALLOCATOR: metering::Counting<tikv_jemallocator::Jemalloc> =
    metering::Counting(tikv_jemallocator::Jemalloc);

const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (commit ", env!("SHANGHAI_COMMIT"), ")");

/// A distributed SQL database that speaks PostgreSQL's protocol.
#[derive(Parser)]
#[command(version = VERSION, about)]
struct Cli {
    #[command(subcommand)]
    command: Command,
}

#[derive(Subcommand)]
enum Command {
    /// Starts a node
    Start {
        #[command(flatten)]
        options: config::Options,
        #[command(flatten)]
        temporary: temporary::Flags,
    },
    /// Runs SQL from its arguments, from files or at a prompt
    Sql(shell::Options),
    /// Gives applications one address, and keeps their sessions and transactions when a node fails
    Proxy(proxy::Options),
    /// Moves everything off a node, which then can be stopped for good
    Decommission(decommission::Order),
    /// Makes the surviving nodes a cluster again, when a majority is gone for good
    Recover(recover::Options),
    /// Checks backups; BACKUP and RESTORE are SQL statements
    #[command(subcommand)]
    Backup(backups::Command),
    /// Moves a database from PostgreSQL while it takes writes; run it again to resume
    Migrate(migrate::Options),
    /// Prints the cluster's health; exits with 0 if it is healthy, 1 if degraded, 2 if unavailable
    Status(status::Options),
    /// Helps with bug reports
    #[command(subcommand)]
    Debug(debug::Command),
    /// Starts three nodes with sample data on this machine, until Ctrl-C
    Demo(demo::Options),
    /// Makes a cluster secret or an encryption key, or prints what identifies one
    #[command(subcommand)]
    Secret(credentials::SecretCommand),
    /// Prints completions for a shell
    Completions { shell: clap_complete::Shell },
    /// Writes the man pages into a directory
    Man { directory: PathBuf },
}

fn main() -> ExitCode {
    let mut command = Cli::command();
    if std::env::args_os().any(|argument| argument == "--temporary") {
        command = command.mut_subcommand("start", |start| start.mut_args(|flag| flag.env(None)));
    }
    let given = command.get_matches();
    let cli = Cli::from_arg_matches(&given).unwrap_or_else(|error| error.exit());
    let outcome = match cli.command {
        Command::Start { temporary, .. } if temporary.temporary => {
            temporary::run(&temporary, given.subcommand().map_or(&given, |(_, own)| own))
        }
        Command::Start { options, temporary } => start(options, temporary.member),
        Command::Sql(options) => {
            return shell::run(&options, given.subcommand().map_or(&given, |(_, own)| own));
        }
        Command::Proxy(options) => proxy::run(&options),
        Command::Decommission(order) => operator::block_on(decommission::run(order)),
        Command::Recover(options) => operator::block_on(recover::run(options)),
        Command::Backup(command) => operator::block_on(backups::run(command)),
        Command::Migrate(options) => operator::block_on(migrate::run(options)),
        Command::Status(options) => return status::run(&options),
        Command::Debug(command) => operator::block_on(debug::run(command)),
        Command::Demo(options) => demo::run(&options),
        Command::Secret(command) => credentials::run(&command),
        Command::Completions { shell } => print_completions(shell),
        Command::Man { directory } => {
            clap_mangen::generate_to(Cli::command(), directory).map_err(Into::into)
        }
    };
    match outcome {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            eprintln!("shanghai: {error:#}");
            ExitCode::FAILURE
        }
    }
}

fn print_completions(shell: clap_complete::Shell) -> anyhow::Result<()> {
    let mut script = Vec::new();
    clap_complete::generate(shell, &mut Cli::command(), "shanghai", &mut script);
    Ok(std::io::stdout().write_all(&script)?)
}

/// A heavy query may hold up the others for twice as long.
const SOCKETS_INTERVAL: std::time::Duration = std::time::Duration::from_millis(50);

fn start(options: config::Options, member: Option<temporary_member::Member>) -> anyhow::Result<()> {
    // Before any other thread exists.
    let suppressed = member.is_some().then(temporary_member::Member::suppress_syncs);
    memory_gauge::install()?;
    let config = config::Config { member, ..config::Config::resolve(options)? };
    let format = config.log_format.parse().map_err(anyhow::Error::msg)?;
    let log_filter =
        admin::logging::start(&config.log_filter(), format).map_err(anyhow::Error::msg)?;
    match suppressed {
        Some(Ok(())) => tracing::warn!("this node is temporary: its data is not durable"),
        Some(Err(error)) => tracing::warn!(%error, "failed to turn syncs off: commits are slower"),
        None => {}
    }
    broken_rules::exit_when_one_breaks();
    core_domain::limits::shrink_for_test();
    let mut workers = tokio::runtime::Builder::new_multi_thread();
    let runtime = node::Runtime::new(&mut workers, core_domain::Randomness::System)?;
    watch_sockets(runtime.handle().clone())?;
    let outcome = runtime.block_on(serve::run(config, log_filter.clone()));
    // Dropping the runtime cancels background work, and the tasks that await it would log that as a failure.
    log_filter.set("off").map_err(anyhow::Error::msg)?;
    // A task that is still running on a blocking thread panics at its next timer.
    std::panic::set_hook(Box::new(|_| {}));
    outcome
}

/// A worker that computes for seconds may be the one that would have looked at the sockets and clocks, while the
/// others sleep. Whoever is woken takes that over, or everybody would wait for one heavy query.
fn watch_sockets(handle: tokio::runtime::Handle) -> std::io::Result<()> {
    let watch = move || {
        let metrics = handle.metrics();
        let mut before = vec![0; metrics.num_workers()];
        loop {
            std::thread::sleep(SOCKETS_INTERVAL);
            let mut is_stuck = false;
            for (worker, before) in before.iter_mut().enumerate() {
                let now = metrics.worker_park_unpark_count(worker);
                // Even while it works.
                is_stuck |= now.is_multiple_of(2) && now == *before;
                *before = now;
            }
            if is_stuck {
                handle.spawn(async {});
            }
        }
    };
    std::thread::Builder::new().name("sockets".to_owned()).spawn(watch).map(drop)
}
