//! Runs a simulation in a process of its own. Clocks, random numbers, planted bugs and probes belong to a whole process.

use crate::run::Report;
use crate::schedule::Schedule;
use crate::timeline::Failure;
use anyhow::Result;
use core_domain::planted::PlantedBug;
use std::io::{Read, Seek};
use std::process::Command;
use std::time::{Duration, Instant};

/// A task that never waits stops virtual time. No run of an unoptimized build takes this long otherwise.
const RUN_TIME_MAX: Duration = Duration::from_secs(900);
const POLL_INTERVAL: Duration = Duration::from_millis(5);

/// Without a `schedule`, the seed's own is run.
pub fn run(seed: u64, schedule: Option<&Schedule>, bug: Option<PlantedBug>) -> Result<Report> {
    let mut command = Command::new(std::env::current_exe()?);
    command.args(["replay", "--json", "--log", "off", "--seed", &seed.to_string()]);
    if let Some(bug) = bug {
        command.args(["--plant", &format!("{bug:?}")]);
    }
    let (file, mut output) = (tempfile::NamedTempFile::new()?, tempfile::tempfile()?);
    if let Some(schedule) = schedule {
        std::fs::write(file.path(), serde_json::to_vec(schedule)?)?;
        command.arg("--schedule").arg(file.path());
    }
    let (mut child, began) = (command.stdout(output.try_clone()?).spawn()?, Instant::now());
    let status = loop {
        match child.try_wait()? {
            Some(status) => break status,
            None if began.elapsed() < RUN_TIME_MAX => std::thread::sleep(POLL_INTERVAL),
            None => {
                child.kill()?;
                child.wait()?;
                return Ok(failed(
                    "the time limit",
                    format!("the run has not ended after {RUN_TIME_MAX:?}"),
                ));
            }
        }
    };
    let mut json = String::new();
    output.rewind()?;
    output.read_to_string(&mut json)?;
    Ok(serde_json::from_str(&json)
        .unwrap_or_else(|_| failed("the process", format!("it has ended with {status}"))))
}

fn failed(kind: &str, message: String) -> Report {
    Report {
        failure: Some(Failure { kind: kind.to_owned(), message, at_ms: 0 }),
        ..Report::default()
    }
}

/// Runs `work` on so many threads, each of which waits for one child at a time.
pub fn side_by_side(jobs: usize, work: impl Fn() -> Result<()> + Sync) -> Result<()> {
    std::thread::scope(|threads| {
        let workers: Vec<_> = (0..jobs).map(|_| threads.spawn(&work)).collect();
        workers.into_iter().try_for_each(|worker| worker.join().expect("a worker does not panic"))
    })
}
