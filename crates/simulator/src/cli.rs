//! The command line of the simulator's program.

use crate::hunt::Hunt;
use crate::schedule::Schedule;
use crate::search::Search;
use crate::shrink::Shrinker;
use anyhow::{Context, Result};
use clap::{Args, Parser};
use core_domain::planted::PlantedBug;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::{Duration, Instant};
use tracing_subscriber::filter::Targets;

/// Deterministic simulation of Shanghai clusters.
#[derive(Parser)]
enum Command {
    /// Runs one seed after the other, on all cores; shrinks the first that fails
    Search(SearchOptions),
    /// Runs one seed, and prints its timeline
    Replay(ReplayOptions),
    /// Prints a seed's schedule
    Schedule { seed: u64 },
    /// Plants bugs in turn, and searches until a seed finds each
    Hunt(HuntOptions),
}

#[derive(Args)]
struct Subject {
    /// A schedule to run in place of the seed's own
    #[arg(long, value_name = "FILE")]
    schedule: Option<PathBuf>,
    /// Turns a planted bug on
    #[arg(long, value_name = "BUG", value_parser = parse_bug)]
    plant: Option<PlantedBug>,
}

#[derive(Args)]
struct SeedOptions {
    /// The first seed [default: a new one]
    #[arg(long)]
    from: Option<u64>,
    /// No seed of a search starts after so many seconds
    #[arg(long, default_value_t = 600)]
    seconds: u64,
    /// Seeds at a time [default: one for each core]
    #[arg(long)]
    jobs: Option<usize>,
}

impl SeedOptions {
    fn first(&self) -> u64 {
        let from = self.from.unwrap_or_else(|| core_domain::random::<u32>().into());
        println!("seeds from {from}");
        from
    }

    fn jobs(&self) -> usize {
        self.jobs.unwrap_or_else(|| std::thread::available_parallelism().map_or(1, usize::from))
    }
}

#[derive(Args)]
struct HuntOptions {
    /// [default: all]
    #[arg(value_parser = parse_bug)]
    bugs: Vec<PlantedBug>,
    #[command(flatten)]
    seeds: SeedOptions,
}

#[derive(Args)]
struct SearchOptions {
    #[command(flatten)]
    subject: Subject,
    #[command(flatten)]
    common: SeedOptions,
    /// How many seeds to run at most
    #[arg(long, default_value_t = u32::MAX.into())]
    seeds: u64,
    /// No seed starts after so many have failed
    #[arg(long, default_value_t = 1)]
    failures: usize,
    /// Skips the seeds that lack this workload
    #[arg(long, value_name = "NAME")]
    workload: Option<String>,
    /// Measures speed: runs three nodes without faults, and so many clients that never pause
    #[arg(long, value_name = "CLIENTS", conflicts_with = "schedule")]
    busy: Option<usize>,
    /// Runs each seed twice, and compares the hashes
    #[arg(long)]
    twice: bool,
    /// The time for shrinking; 0 turns it off
    #[arg(long, default_value_t = 120)]
    shrink_seconds: u64,
}

#[derive(Args)]
struct ReplayOptions {
    #[command(flatten)]
    subject: Subject,
    #[arg(long)]
    seed: u64,
    /// What the timeline shows. `simulator=trace` adds every message
    #[arg(long, default_value = "info,openraft=error,simulator=debug")]
    log: Targets,
    /// Prints the report as JSON
    #[arg(long, hide = true)]
    json: bool,
}

/// # Errors
/// A schedule cannot be read, or a run cannot be started.
pub fn run() -> Result<ExitCode> {
    anyhow::ensure!(
        core_domain::planted::ARE_COMPILED_IN,
        "this build has no fail points and checks no rules: use `make sim`"
    );
    let has_passed = match Command::parse() {
        Command::Search(options) => search(&options)?,
        Command::Replay(options) => replay(options)?,
        Command::Schedule { seed } => {
            serde_json::to_writer_pretty(std::io::stdout().lock(), &Schedule::from_seed(seed))?;
            true
        }
        Command::Hunt(HuntOptions { bugs, seeds }) => Hunt {
            bugs: if bugs.is_empty() { PlantedBug::ALL.to_vec() } else { bugs },
            first_seed: seeds.first(),
            time_max: Duration::from_secs(seeds.seconds),
            jobs: seeds.jobs(),
        }
        .run()?,
    };
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

fn search(options: &SearchOptions) -> Result<bool> {
    let from = options.common.first();
    let stored = options.subject.schedule.as_deref().map(read_schedule).transpose()?;
    let search = Search {
        seeds: from..from.saturating_add(options.seeds),
        schedule: stored.or_else(|| options.busy.map(Schedule::busy)),
        workload: options.workload.clone(),
        time_max: Duration::from_secs(options.common.seconds),
        failures_max: options.failures,
        jobs: options.common.jobs(),
        repeats: options.twice,
        bug: options.subject.plant,
    };
    let mut summary = search.run()?;
    summary.print();
    let Some((seed, failure)) = summary.failures.pop_first() else { return Ok(true) };
    println!(
        "to replay it: {}",
        replay_command(seed, options.subject.schedule.as_deref(), search.bug)
    );
    if options.shrink_seconds > 0 {
        let schedule = search.schedule.unwrap_or_else(|| Schedule::from_seed(seed));
        let deadline = Instant::now() + Duration::from_secs(options.shrink_seconds);
        shrink(Shrinker { seed, bug: search.bug, kind: failure.kind, deadline, schedule })?;
    }
    Ok(false)
}

fn shrink(mut shrinker: Shrinker) -> Result<()> {
    shrinker.shrink()?;
    let Shrinker { seed, bug, schedule, .. } = shrinker;
    let mut file =
        tempfile::Builder::new().prefix(&format!("schedule-{seed}-")).suffix(".json").tempfile()?;
    serde_json::to_writer_pretty(&mut file, &schedule)?;
    let (faults, steps, (_, path)) = (schedule.faults.len(), schedule.step_count(), file.keep()?);
    println!(
        "shrunk to {faults} faults and {steps} operations: {}",
        replay_command(seed, Some(&path), bug)
    );
    Ok(())
}

fn replay_command(seed: u64, schedule: Option<&Path>, bug: Option<PlantedBug>) -> String {
    let schedule = schedule.map(|path| format!(" SCHEDULE={}", path.display())).unwrap_or_default();
    let bug = bug.map(|bug| format!(" PLANT={bug:?}")).unwrap_or_default();
    format!("make sim SEED={seed}{schedule}{bug}")
}

fn replay(options: ReplayOptions) -> Result<bool> {
    let ReplayOptions { subject, seed, log, json } = options;
    subject.plant.into_iter().for_each(core_domain::planted::plant);
    let schedule =
        subject.schedule.as_deref().map_or_else(|| Ok(Schedule::from_seed(seed)), read_schedule)?;
    let report = crate::run::simulate(seed, schedule, log)?;
    match &report.failure {
        _ if json => println!("{}", serde_json::to_string(&report)?),
        Some(failure) => println!("seed {seed} fails {failure}"),
        None => println!("seed {seed} passes, with the hash {:016x}", report.hash),
    }
    Ok(report.failure.is_none())
}

fn read_schedule(path: &Path) -> Result<Schedule> {
    let text =
        std::fs::read_to_string(path).with_context(|| format!("reading {}", path.display()))?;
    serde_json::from_str(&text).with_context(|| format!("{} is no schedule", path.display()))
}

fn parse_bug(name: &str) -> Result<PlantedBug> {
    let found = PlantedBug::ALL.iter().find(|bug| format!("{bug:?}") == name);
    found.copied().with_context(|| format!("the bugs are {:?}", PlantedBug::ALL))
}
