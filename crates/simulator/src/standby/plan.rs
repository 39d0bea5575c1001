//! What a seed decides about its standby. Times count from the start of the load.

use crate::dice::Dice;
use serde::{Deserialize, Serialize};

/// Of the seeds whose cluster and workloads suit one.
const PERCENT: u64 = 16;
/// So that the reader also meets the last intervals of the load.
const READS_AFTER_LOAD_MS: u64 = 1000;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StandbyPlan {
    pub nodes: usize,
    /// Zero: its first copy is complete before the load begins.
    pub follows_at_ms: u64,
    pub reads_until_ms: u64,
    pub read_gap_ms: u64,
    #[serde(default)]
    pub mishaps: Vec<Mishap>,
    /// Without one, the standby retires before the primary settles.
    #[serde(default)]
    pub ending: Option<Ending>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub struct Mishap {
    pub at_ms: u64,
    pub lasts_ms: u64,
    /// Which machine of the standby crashes. `None`: the link to the primary breaks.
    pub machine: Option<usize>,
}

#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
pub enum Ending {
    SwitchThereAndBack,
    Promotion,
}

impl StandbyPlan {
    pub fn choose(dice: &mut Dice, duration_ms: u64) -> Option<Self> {
        if !dice.chance(PERCENT) {
            return None;
        }
        let mut mishaps = Vec::new();
        for _ in 0..dice.within(0..=4) {
            mishaps.push(Mishap {
                at_ms: dice.within(0..=duration_ms),
                lasts_ms: dice.scaled(10..=3000),
                machine: dice.chance(60).then(|| dice.index(3)),
            });
        }
        Some(Self {
            nodes: dice.pick(&[1, 1, 1, 3]),
            follows_at_ms: if dice.chance(60) { 0 } else { dice.within(1..=duration_ms / 2) },
            reads_until_ms: duration_ms + READS_AFTER_LOAD_MS,
            read_gap_ms: dice.pick(&[110, 330, 770]),
            mishaps,
            ending: dice.pick(&[
                None,
                None,
                Some(Ending::SwitchThereAndBack),
                Some(Ending::Promotion),
            ]),
        })
    }
}
