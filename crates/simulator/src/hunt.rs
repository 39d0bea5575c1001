//! Tests the simulator itself: plants one bug after the other, and sees how soon ordinary seeds find each.

use crate::child;
use crate::timeline::Failure;
use anyhow::Result;
use core_domain::planted::PlantedBug;
use parking_lot::Mutex;
use std::time::{Duration, Instant};

pub struct Hunt {
    pub bugs: Vec<PlantedBug>,
    pub first_seed: u64,
    /// For each bug, on one core.
    pub time_max: Duration,
    pub jobs: usize,
}

impl Hunt {
    /// Prints a line for each bug, and returns whether all were found.
    pub fn run(&self) -> Result<bool> {
        let (bugs, missed) = (Mutex::new(self.bugs.iter().copied()), Mutex::new(Vec::new()));
        let next_bug = || bugs.lock().next();
        child::side_by_side(self.jobs, || {
            while let Some(bug) = next_bug() {
                let began = Instant::now();
                let Some((seed, failure)) = self.find(bug)? else {
                    println!("{bug:?}: NOT FOUND");
                    missed.lock().push(bug);
                    continue;
                };
                let seconds = began.elapsed().as_secs();
                println!("{bug:?}: found after {seconds} s by seed {seed}, in {}", failure.kind);
            }
            Ok(())
        })?;
        let missed = missed.into_inner();
        println!("bugs: {}, not found: {missed:?}", self.bugs.len());
        Ok(missed.is_empty())
    }

    /// The first seed that fails with the bug, and passes without it.
    fn find(&self, bug: PlantedBug) -> Result<Option<(u64, Failure)>> {
        let began = Instant::now();
        for seed in (self.first_seed..=u64::MAX).take_while(|_| began.elapsed() < self.time_max) {
            let Some(failure) = child::run(seed, None, Some(bug))?.failure else { continue };
            match child::run(seed, None, None)?.failure {
                None => return Ok(Some((seed, failure))),
                Some(failure) => println!("without a planted bug, seed {seed} fails {failure}"),
            }
        }
        Ok(None)
    }
}
