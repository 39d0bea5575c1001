//! Whether this node is well enough to lead.
//!
//! ```text
//! each second   every probe tells its strain: above 1.0 is more than a leader may have
//! well          above, twice in a row            ─▶ slow: its leaderships go elsewhere
//! slow          not above, thirty times in a row ─▶ well
//! ```
//!
//! A node judges nobody but itself, and gives away nothing but what it has: nobody is elected because
//! somebody is suspected. Others hear of it with its heartbeats, and suspect it sooner (phi.rs). Another probe is
//! another implementation of [`Probe`].

use core_domain::Live;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::{Duration, Instant};

/// Looks in a row.
const TURNS_SLOW: u32 = 2;
const TURNS_WELL: u32 = 30;

/// How often it is looked whether the process runs.
const TICK: Duration = Duration::from_millis(100);
/// A longer stall is over for good, as a rule, and elections have seen to the leaders.
const STALL_MAX: Duration = Duration::from_secs(1);

/// One thing that can make a node slow.
pub trait Probe: Send + Sync {
    fn name(&self) -> &'static str;

    /// Above 1.0 is more than a leader may have. Asked once a second; it waits for nothing.
    fn strain(&self) -> f64;
}

/// What the probes have said lately.
pub struct Health {
    probes: Vec<Box<dyn Probe>>,
    is_slow: bool,
    /// Looks in a row that say otherwise.
    otherwise: u32,
    /// The probe that was strained most, the last time any was.
    last_strained: &'static str,
}

impl Health {
    pub fn new(probes: Vec<Box<dyn Probe>>) -> Self {
        Self { probes, is_slow: false, otherwise: 0, last_strained: "none" }
    }

    /// The probe that makes this node slow, if it is.
    pub fn failing_probe(&self) -> Option<&'static str> {
        self.is_slow.then_some(self.last_strained)
    }

    /// Asks every probe; whether the node is slow.
    pub fn look(&mut self) -> bool {
        let strains = self.probes.iter().map(|probe| (probe.strain(), probe.name()));
        let (strain, probe) = strains.fold((0.0, "none"), |a, b| if b.0 > a.0 { b } else { a });
        let is_strained = strain > 1.0;
        if is_strained {
            self.last_strained = probe;
        }
        self.otherwise = if is_strained == self.is_slow { 0 } else { self.otherwise + 1 };
        if self.otherwise == if self.is_slow { TURNS_WELL } else { TURNS_SLOW } {
            self.is_slow = is_strained;
            self.otherwise = 0;
            match is_strained {
                true => tracing::warn!(
                    probe,
                    strain,
                    "a probe fails: transferring this node's leaderships; check its disk, memory and CPU"
                ),
                false => tracing::info!("all probes pass again: this node may lead ranges"),
            }
        }
        self.is_slow
    }
}

/// How much memory the machine has left.
pub struct Memory {
    /// The share that should be free.
    pub free_min: Live<f64>,
}

impl Probe for Memory {
    fn name(&self) -> &'static str {
        "memory"
    }

    fn strain(&self) -> f64 {
        memory_strain(
            &std::fs::read_to_string("/proc/meminfo").unwrap_or_default(),
            self.free_min.get(),
        )
    }
}

/// None where `meminfo` does not tell.
fn memory_strain(meminfo: &str, free_min: f64) -> f64 {
    let kilobytes = |name: &str| {
        let line = meminfo.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(':'))?;
        line.trim().strip_suffix("kB")?.trim().parse::<f64>().ok()
    };
    match (kilobytes("MemTotal"), kilobytes("MemAvailable")) {
        (Some(total), Some(free)) => total * free_min / free.max(1.0),
        (None, _) | (_, None) => 0.0,
    }
}

/// For how much of the time the process stands still, never for long enough to be missed: throttled, swapped out, or on a
/// crowded host. A thread that only sleeps notes how late it wakes.
pub struct Stalls {
    /// Since when, and what was lost.
    lost: Arc<Mutex<(Instant, Duration)>>,
    /// No greater share of the time should be lost.
    share_max: Live<f64>,
}

impl Stalls {
    /// Watches until it is dropped.
    ///
    /// # Errors
    /// There is no thread for it.
    pub fn watch(share_max: Live<f64>) -> std::io::Result<Self> {
        let lost = Arc::new(Mutex::new((Instant::now(), Duration::ZERO)));
        let watched = Arc::downgrade(&lost);
        std::thread::Builder::new().name("stalls".into()).spawn(move || {
            while let Some(lost) = watched.upgrade() {
                let asleep = Instant::now();
                std::thread::sleep(TICK);
                let late = asleep.elapsed().saturating_sub(TICK);
                if late < STALL_MAX {
                    lost.lock().1 += late;
                }
            }
        })?;
        Ok(Self { lost, share_max })
    }
}

impl Probe for Stalls {
    fn name(&self) -> &'static str {
        "stalls"
    }

    fn strain(&self) -> f64 {
        let anew = (Instant::now(), Duration::ZERO);
        let (since, lost) = std::mem::replace(&mut *self.lost.lock(), anew);
        lost.div_duration_f64(since.elapsed().max(TICK)) / self.share_max.get()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU32, Ordering};

    struct Percent(Arc<AtomicU32>);

    impl Probe for Percent {
        fn name(&self) -> &'static str {
            "a test"
        }

        fn strain(&self) -> f64 {
            f64::from(self.0.load(Ordering::Relaxed)) / 100.0
        }
    }

    #[test]
    fn a_node_is_slow_soon_and_well_late() {
        let strain = Arc::new(AtomicU32::new(100));
        let mut health = Health::new(vec![Box::new(Percent(strain.clone()))]);
        let mut looks = |percent, times| {
            strain.store(percent, Ordering::Relaxed);
            (0..times).map(|_| health.look()).filter(|slow| *slow).count()
        };
        assert_eq!(looks(100, 5), 0, "as much as it may have");
        assert_eq!(looks(101, 1) + looks(0, 1) + looks(500, 1), 0, "never twice in a row");
        assert_eq!(looks(101, 1), 1);
        assert_eq!(looks(0, 29) + looks(200, 1), 30, "not well long enough");
        assert_eq!(looks(0, 30), 29);
        assert_eq!(looks(0, 5), 0);
    }

    #[test]
    fn memory_strains_when_nearly_none_is_left() {
        let meminfo =
            |free| format!("MemTotal: 1000000 kB\nMemFree: 1 kB\nMemAvailable: {free} kB\n");
        assert!(memory_strain(&meminfo(500_000), 0.02) < 0.1);
        assert!(memory_strain(&meminfo(10_000), 0.02) > 1.5);
        assert_eq!(memory_strain("", 0.02), 0.0);
    }
}
