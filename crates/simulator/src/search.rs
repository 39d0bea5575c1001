//! Runs many seeds side by side, and sums up what they reached.

use crate::child;
use crate::run::Report;
use crate::schedule::Schedule;
use crate::timeline::Failure;
use anyhow::Result;
use core_domain::planted::PlantedBug;
use core_domain::probes::CodeProbe;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::{Duration, Instant};

pub struct Search {
    pub seeds: Range<u64>,
    /// Run with each seed, in place of the seed's own.
    pub schedule: Option<Schedule>,
    /// Seeds without it are skipped.
    pub workload: Option<String>,
    /// No seed starts after it.
    pub time_max: Duration,
    pub failures_max: usize,
    pub jobs: usize,
    /// Each seed must give the same hash twice.
    pub repeats: bool,
    pub bug: Option<PlantedBug>,
}

#[derive(Default)]
pub struct Summary {
    pub failures: BTreeMap<u64, Failure>,
    seeds: u64,
    simulated_ms: u64,
    load_ms: u64,
    load_operations: u64,
    load_processor_ms: u64,
    operations: BTreeMap<String, (u64, u64)>,
    /// In how many seeds each was reached.
    probes: BTreeMap<CodeProbe, u64>,
}

impl Search {
    /// Prints each failure when it is found.
    pub fn run(&self) -> Result<Summary> {
        let (seeds, summary, began) =
            (Mutex::new(self.seeds.clone()), Mutex::<Summary>::default(), Instant::now());
        let goes_on =
            || began.elapsed() < self.time_max && summary.lock().failures.len() < self.failures_max;
        let next_seed = || goes_on().then(|| seeds.lock().next()).flatten();
        child::side_by_side(self.jobs, || {
            while let Some(seed) = next_seed() {
                let has = |name| Schedule::from_seed(seed).has_workload(name);
                if self.workload.as_deref().is_none_or(has) {
                    let report = self.run_seed(seed)?;
                    summary.lock().add(seed, report);
                }
            }
            Ok(())
        })?;
        Ok(summary.into_inner())
    }

    fn run_seed(&self, seed: u64) -> Result<Report> {
        let run = || child::run(seed, self.schedule.as_ref(), self.bug);
        let mut report = run()?;
        if self.repeats && report.failure.is_none() && run()?.hash != report.hash {
            let message = "two runs differ: compare their timelines with --log trace".to_owned();
            report.failure = Some(Failure { kind: "determinism".to_owned(), message, at_ms: 0 });
        }
        Ok(report)
    }
}

impl Summary {
    fn add(&mut self, seed: u64, report: Report) {
        self.seeds += 1;
        self.simulated_ms += report.simulated_ms;
        self.load_ms += report.load_ms;
        self.load_operations += report.load_operations;
        self.load_processor_ms += report.load_processor_ms;
        for (name, (succeeded, all)) in report.operations {
            let sums = self.operations.entry(name).or_default();
            *sums = (sums.0 + succeeded, sums.1 + all);
        }
        for (probe, count) in report.probes {
            *self.probes.entry(probe).or_default() += u64::from(count > 0);
        }
        if let Some(failure) = report.failure {
            println!("seed {seed} fails {failure}");
            self.failures.insert(seed, failure);
        }
    }

    pub fn print(&self) {
        for (name, (succeeded, all)) in &self.operations {
            println!("{name:>28}: {succeeded} of {all}");
        }
        for (probe, seeds) in &self.probes {
            let reached =
                if *seeds == 0 { "NOT REACHED".to_owned() } else { format!("reached by {seeds}") };
            println!("{:>28}: {reached}", format!("{probe:?}"));
        }
        println!(
            "under load: {} operations a simulated second, {:.1} simulated seconds a second",
            self.load_operations * 1000 / self.load_ms.max(1),
            self.load_ms as f64 / self.load_processor_ms.max(1) as f64,
        );
        println!(
            "seeds: {}, failed: {}, simulated seconds: {}",
            self.seeds,
            self.failures.len(),
            self.simulated_ms / 1000
        );
    }
}
