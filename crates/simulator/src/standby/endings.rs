//! The drills of a standby. Both clusters have the same tables when they begin, and no fault is under way.

use super::{KIND, Standby};
use crate::faults::causes::Cause;
use crate::inspect::eventually;
use crate::timeline;
use crate::world::Side;

const WRITE: &str = "INSERT INTO visits VALUES (0)";

impl Standby {
    pub(super) async fn switch_there_and_back(&self) {
        // A statement that meets a change of roles may fail as it does under a fault.
        let _switching = Cause::Fault.begin();
        self.switch(Side::Primary, Side::Standby, -1).await;
        self.insist(Side::Primary, &Side::Standby.follow_sql()).await;
        self.switch(Side::Standby, Side::Primary, -2).await;
        eventually(KIND, async || self.compare_tables().await).await;
        for nth in 0..self.world.machines().len() {
            eventually(KIND, async || self.ask(Side::Primary, nth, WRITE).await).await;
        }
    }

    pub(super) async fn promote(&self) {
        self.insist(Side::Standby, "SELECT shanghai.standby_promote()").await;
        self.insist(Side::Standby, WRITE).await;
        eventually(KIND, async || self.compare_tables().await).await;
    }

    /// The last commit of `old` writes `mark`.
    async fn switch(&self, old: Side, new: Side, mark: i32) {
        self.insist(old, &format!("INSERT INTO visits VALUES ({mark})")).await;
        self.insist(new, "SELECT shanghai.standby_switch_over()").await;
        if self.ask(old, self.world.draw() as usize, WRITE).await.is_ok() {
            timeline::fail(KIND, "both clusters take writes after a switch");
        }
        let marks = self.insist(new, &format!("SELECT 1 FROM visits WHERE machine = {mark}")).await;
        if marks.is_empty() {
            timeline::fail(KIND, "a switch has lost the last commit");
        }
    }
}
