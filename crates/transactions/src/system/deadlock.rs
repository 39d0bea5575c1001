//! The system range's leader collects the nodes' lock waits, and picks deadlock victims (rule 23).

use super::Maintainer;
use crate::lock_table::deadlock::{Victim, WaitGraph, WaitReport};
use crate::request::{RangeError, RangeResponse};
use parking_lot::Mutex;

impl Maintainer<'_> {
    /// Only the leader of the system range knows all waits.
    pub(crate) async fn report_waits(
        &self,
        graph: &Mutex<WaitGraph>,
        report: WaitReport,
    ) -> Result<RangeResponse, RangeError> {
        let admission = self.admit().await?;
        let victims = graph.lock().report(self.now(), admission.term, report);
        for victim in &victims {
            let Victim { waiter, key, holder, .. } = victim;
            tracing::info!(%waiter, %key, %holder, "deadlock detected: aborting the waiting transaction");
        }
        Ok(RangeResponse::Victims(victims))
    }

    pub(crate) async fn list_waits(
        &self,
        graph: &Mutex<WaitGraph>,
    ) -> Result<RangeResponse, RangeError> {
        self.admit().await?;
        Ok(RangeResponse::Waits(graph.lock().waits(self.now())))
    }
}
