//! Gossip, when a node takes the address or the id of one whose incarnation was far higher.

use cluster::{INCARNATIONS_PER_START, Member, Membership, MemoryNetwork, phi};
use core_domain::{Locality, NodeId, NodeState, SystemClock};
use std::sync::Arc;
use std::time::{Duration, Instant};

const FAR_AHEAD: u64 = 1 << 40;

fn start(network: &Arc<MemoryNetwork>, node: u64, address: &str, starts: u64) -> Arc<Membership> {
    let member = Member {
        node: NodeId(node),
        address: address.to_owned(),
        sql_address: String::new(),
        http_address: String::new(),
        locality: Locality::default(),
        state: NodeState::Live,
        incarnation: starts * INCARNATIONS_PER_START,
    };
    let (clock, threshold) = (Arc::new(SystemClock::default()), phi::PHI_SUSPECT.into());
    Membership::start(member, vec!["a:1".to_owned()], network.node(address), clock, threshold)
}

async fn until_live(view: &Membership, node: u64, address: &str) {
    let deadline = Instant::now() + Duration::from_secs(60);
    let wanted = (NodeId(node), address.to_owned(), NodeState::Live);
    while !view.peers().into_iter().any(|peer| (peer.node, peer.address, peer.state) == wanted) {
        assert!(Instant::now() < deadline, "never {wanted:?}: {:?}", view.peers());
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_takes_over_from_one_whose_clock_was_ahead() {
    let network = Arc::<MemoryNetwork>::default();
    let first = start(&network, 1, "a:1", 1);
    let lost = start(&network, 2, "b:1", FAR_AHEAD);
    until_live(&first, 2, "b:1").await;
    lost.leave().await;
    let new = start(&network, 3, "b:1", 1);
    until_live(&first, 3, "b:1").await;
    assert!(new.starts() > FAR_AHEAD);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_node_that_has_forgotten_its_incarnation_is_found_at_a_new_address() {
    let network = Arc::<MemoryNetwork>::default();
    let first = start(&network, 1, "a:1", 1);
    let _before = start(&network, 2, "b:1", FAR_AHEAD);
    until_live(&first, 2, "b:1").await;
    network.cut_off("b:1");
    let _after = start(&network, 2, "c:1", 1);
    until_live(&first, 2, "c:1").await;
}
