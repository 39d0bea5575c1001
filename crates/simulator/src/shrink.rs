//! Removes from a failing schedule whatever its failure does not need.
//!
//! It is delta debugging (Zeller and Hildebrandt, 2002): drop a half of a list, then a quarter, and so on, and keep each removal
//! after which the run still fails in the same way. Any removal shifts the timing of the rest, so the result is small, not minimal.

use crate::child;
use crate::schedule::{ClusterPlan, Schedule};
use anyhow::Result;
use core_domain::planted::PlantedBug;
use std::ops::Range;
use std::time::Instant;

const CUT_PRECISION_MS: u64 = 500;

pub struct Shrinker {
    pub seed: u64,
    pub bug: Option<PlantedBug>,
    /// Of the failure.
    pub kind: String,
    pub deadline: Instant,
    /// The smallest one that is known to fail.
    pub schedule: Schedule,
}

impl Shrinker {
    pub fn shrink(&mut self) -> Result<()> {
        self.cut_short()?;
        loop {
            let before = self.size();
            self.reduce(|it| it.drills.len(), |it, part| drop(it.drills.drain(part)))?;
            self.reduce(|it| usize::from(it.standby.is_some()), |it, _| it.standby = None)?;
            self.reduce(|it| it.clients.len(), remove_clients)?;
            self.reduce(|it| it.faults.len(), |it, part| drop(it.faults.drain(part)))?;
            self.reduce(
                |it| it.cluster.shrunk_limits.len(),
                |it, part| drop(it.cluster.shrunk_limits.drain(part)),
            )?;
            self.reduce(|it| unusual_settings(it).len(), reset_settings)?;
            self.reduce(Schedule::step_count, remove_steps)?;
            if self.size() == before {
                return Ok(());
            }
        }
    }

    /// Drops what follows the failure. A checker that runs at the end needs only the beginning too, so the rest is halved.
    fn cut_short(&mut self) -> Result<()> {
        let report = child::run(self.seed, Some(&self.schedule), self.bug)?;
        let failed_ms =
            report.failure.map_or(0, |it| it.at_ms.saturating_sub(report.load_began_ms));
        let last_ms = self.schedule.clients.iter().filter_map(|it| it.steps.last());
        let last_ms = last_ms.map(|step| step.at_ms).max().unwrap_or_default();
        let (mut passes_ms, mut fails_ms) = (0, failed_ms.min(last_ms));
        self.attempt(until(&self.schedule, failed_ms))?;
        while fails_ms - passes_ms > CUT_PRECISION_MS && Instant::now() < self.deadline {
            let middle_ms = passes_ms.midpoint(fails_ms);
            match self.attempt(until(&self.schedule, middle_ms))? {
                true => fails_ms = middle_ms,
                false => passes_ms = middle_ms,
            }
        }
        Ok(())
    }

    /// Keeps `smaller` if it fails in the same way.
    fn attempt(&mut self, smaller: Schedule) -> Result<bool> {
        let failure = child::run(self.seed, Some(&smaller), self.bug)?.failure;
        let fails = failure.is_some_and(|it| it.kind == self.kind);
        if fails {
            self.schedule = smaller;
        }
        Ok(fails)
    }

    fn size(&self) -> usize {
        self.schedule.faults.len() + self.schedule.step_count()
    }

    /// Shrinks one list. It goes from the end, because what follows a failure can go without shifting anything.
    fn reduce(
        &mut self,
        count: impl Fn(&Schedule) -> usize,
        remove: impl Fn(&mut Schedule, Range<usize>),
    ) -> Result<()> {
        let mut width = count(&self.schedule);
        while width > 0 {
            let mut end = count(&self.schedule);
            while end > 0 && Instant::now() < self.deadline {
                let (start, mut smaller) = (end.saturating_sub(width), self.schedule.clone());
                remove(&mut smaller, start..end);
                self.attempt(smaller)?;
                end = start;
            }
            width /= 2;
        }
        Ok(())
    }
}

fn until(schedule: &Schedule, end_ms: u64) -> Schedule {
    let mut shorter = schedule.clone();
    shorter.faults.retain(|fault| fault.at_ms <= end_ms);
    shorter.clients.iter_mut().for_each(|it| it.steps.retain(|step| step.at_ms <= end_ms));
    shorter
}

/// A workload goes with its last client. Other workloads then choose among fewer tables.
fn remove_clients(schedule: &mut Schedule, part: Range<usize>) {
    let removed: Vec<_> = schedule.clients.drain(part).map(|client| client.workload).collect();
    let is_used = |name: &String| schedule.clients.iter().any(|client| client.workload == *name);
    schedule.workloads.retain(|name, _| is_used(name) || !removed.contains(name));
}

/// `part` counts the steps of all clients in the order of their times.
fn remove_steps(schedule: &mut Schedule, part: Range<usize>) {
    let mut all = Vec::new();
    for (number, client) in schedule.clients.iter().enumerate() {
        all.extend(client.steps.iter().enumerate().map(|(at, step)| (step.at_ms, number, at)));
    }
    all.sort_unstable();
    for (_, number, at) in all[part].iter().rev() {
        schedule.clients[*number].steps.remove(*at);
    }
}

fn unusual_settings(schedule: &Schedule) -> Vec<String> {
    let (usual, settings) = (ClusterPlan::default().settings, &schedule.cluster.settings);
    settings
        .iter()
        .filter(|(name, value)| usual.get(*name) != Some(value))
        .map(|(name, _)| name.clone())
        .collect()
}

fn reset_settings(schedule: &mut Schedule, part: Range<usize>) {
    let mut usual = ClusterPlan::default().settings;
    for name in &unusual_settings(schedule)[part] {
        schedule.cluster.settings.remove(name);
        schedule.cluster.settings.extend(usual.remove_entry(name));
    }
}
