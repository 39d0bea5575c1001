//! Decides when the nodes hit their [fail points](core_domain::fail_points).

use crate::dice::Dice;
use crate::timeline;
use core_domain::fail_points::FailPoint;
use serde::{Deserialize, Serialize};
use std::cell::RefCell;
use std::time::Duration;

/// The kinds of requests that a fault may single out, by their names in traces.
const REQUESTS: &[&str] = &[
    "get",
    "scan",
    "lock",
    "one-phase commit",
    "prewrite",
    "prewrite",
    "commit primary",
    "resolve intents",
    "resolve intents",
    "roll back",
    "check transaction",
    "release locks",
    "heartbeat",
    "bulk write",
    "allocate timestamps",
    "validate reads",
];

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Injection {
    pub point: FailPoint,
    /// Only requests of this kind.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub request: Option<String>,
    pub per_mille: u64,
    pub delay_ms_max: u64,
}

thread_local! {
    static ACTIVE: RefCell<Vec<Injection>> = const { RefCell::new(Vec::new()) };
    static DICE: RefCell<Dice> = RefCell::new(Dice::new(0));
}

impl Injection {
    /// At a rate that leaves the clients some progress.
    pub fn choose(dice: &mut Dice, point: FailPoint, request: Option<&str>) -> Self {
        let is_for_requests = matches!(
            point,
            FailPoint::RequestDelayed
                | FailPoint::RequestOvertaken
                | FailPoint::AnswerDelayed
                | FailPoint::AnswerLost
        );
        let request = request.or((is_for_requests && dice.chance(60)).then(|| dice.pick(REQUESTS)));
        let rates: &[(u64, u64)] = match point {
            // No client waits for most of those.
            _ if request == Some("resolve intents") => &[(200, 1000), (600, 300)],
            _ if request.is_some() => &[(30, 3000), (100, 1000), (300, 100), (500, 20)],
            FailPoint::RequestDelayed
            | FailPoint::RequestOvertaken
            | FailPoint::AnswerDelayed
            | FailPoint::AnswerLost => &[(3, 3000), (20, 300), (150, 30)],
            FailPoint::ProposalDelayed => &[(15, 1500), (50, 400), (200, 200)],
            FailPoint::LocksExpired => &[(50, 1), (200, 1)],
            FailPoint::HoldersPresumedDead | FailPoint::WriterPresumedDead => {
                &[(100, 1), (500, 1), (1000, 1)]
            }
            FailPoint::SenderGivesUp => &[(200, 1), (700, 1)],
            FailPoint::TableClaimMissed => &[(500, 1), (1000, 1)],
            FailPoint::WindowKept => &[(1000, 1)],
            FailPoint::SessionSeemsAlone => &[(300, 1), (900, 1)],
        };
        let (per_mille, delay_ms_max) = dice.pick(rates);
        Self { point, request: request.map(str::to_owned), per_mille, delay_ms_max }
    }

    pub(super) fn begin(&self) {
        ACTIVE.with_borrow_mut(|active| active.push(self.clone()));
    }

    pub(super) fn end(&self) {
        ACTIVE.with_borrow_mut(|active| super::accidents::remove_one(active, self));
    }
}

pub(super) fn arm(seed: u64) {
    DICE.set(Dice::new(seed));
    FailPoint::decide_by(decide);
}

fn decide(point: FailPoint, request: &'static str) -> Option<Duration> {
    let applies = |it: &&Injection| {
        it.point == point && it.request.as_deref().is_none_or(|only| only == request)
    };
    let roll = |it: &Injection| {
        DICE.with_borrow_mut(|dice| {
            (dice.within(0..=999) < it.per_mille).then(|| dice.within(1..=it.delay_ms_max))
        })
    };
    let delay_ms = ACTIVE.with_borrow(|active| active.iter().filter(applies).find_map(roll))?;
    timeline::record((point as u8, delay_ms));
    tracing::debug!(request, delay_ms, "hits {point:?}");
    Some(Duration::from_millis(delay_ms))
}
