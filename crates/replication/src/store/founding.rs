//! Hastens the first election of a range whose founders are on one machine.
//!
//! Each founder campaigns once when it creates its replica. Within a term the highest replica id wins, but its requests may come
//! before the others have their replicas. The range then has no leader until an election timeout ends.

use crate::replica::Replica;
use std::time::Duration;

const CAMPAIGNS_MAX: u32 = 6;
/// Multiplied by the number of the campaign, so that on a busy machine one does not end the one before it.
const CAMPAIGN_TIMEOUT: Duration = Duration::from_millis(50);

/// For the last founder alone. Each campaign begins with a pre-vote, so none deposes a leader.
pub(super) async fn campaign_until_led(replica: &Replica) {
    let running = replica.running();
    for campaign in 1..=CAMPAIGNS_MAX {
        let wait = running.raft.wait(Some(CAMPAIGN_TIMEOUT * campaign));
        let led = wait.metrics(|metrics| metrics.current_leader.is_some(), "the first leader");
        if led.await.is_ok() || running.raft.trigger().elect(true).await.is_err() {
            return;
        }
    }
}
