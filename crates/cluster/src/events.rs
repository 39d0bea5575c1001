//! The cluster's [`EventBus`]: what one node publishes, the others hear a moment later.
//!
//! ```text
//! publish ─▶ subscribers here
//!        └─▶ an outbox for each other node ─▶ one message at a time, with all that has gathered
//! ```
//!
//! A node that does not answer is tried again for a while: who comes back from behind a cut has something to tell before
//! the others are heard again. It holds up nobody else, and loses what its outbox has no room for.

use crate::transport::{Handler, Transport};
use async_trait::async_trait;
use bytes::Bytes;
use core_domain::record::with_postcard;
use core_domain::{DomainEvent, EventBus, LocalEvents, NodeId, SeenEvent, Subscriber};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::{HashMap, VecDeque};
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

pub const EVENTS_SERVICE: &str = "events";
/// The first byte of a message; postcard follows.
const FORMAT: u8 = 4;
/// Events that may wait for one node.
const WAITING_MAX: usize = 1000;
const CALL_TIMEOUT: Duration = Duration::from_secs(1);
/// How long a message is tried again, and how often.
const PATIENCE: Duration = Duration::from_secs(10);
const PAUSE: Duration = Duration::from_millis(250);

/// The other nodes, and where they answer RPCs.
pub type Others = Arc<dyn Fn() -> Vec<(NodeId, String)> + Send + Sync>;

pub struct Events {
    me: Weak<Events>,
    local: LocalEvents,
    transport: Arc<dyn Transport>,
    others: Others,
    /// Of the nodes that are being told something.
    outboxes: Mutex<HashMap<NodeId, Outbox>>,
    /// Tells this life's messages from those of earlier ones.
    life: u64,
    sent: AtomicU64,
    /// By the other nodes' lives: their latest message.
    heard: Mutex<HashMap<u64, u64>>,
}

/// One that is sent again may have come the first time.
#[derive(Serialize, Deserialize)]
struct Message {
    life: u64,
    number: u64,
    events: Vec<SeenEvent>,
}

/// What waits for the message that is under way to one node.
#[derive(Default)]
struct Outbox(VecDeque<SeenEvent>);

impl Outbox {
    /// The oldest goes when there is no room.
    fn push(&mut self, seen: SeenEvent) {
        // Who looks once sees all that is new.
        let again = |waiting: &SeenEvent| waiting.event == seen.event;
        let is_hint = matches!(seen.event, DomainEvent::Notified | DomainEvent::Analyzed);
        if is_hint && self.0.iter().any(again) {
            return;
        }
        if self.0.len() == WAITING_MAX {
            self.0.pop_front();
        }
        self.0.push_back(seen);
    }
}

impl Events {
    /// Hears the other nodes from now on.
    pub fn start(local: LocalEvents, transport: Arc<dyn Transport>, others: Others) -> Arc<Self> {
        let events = Arc::new_cyclic(|me: &Weak<Self>| Self {
            me: me.clone(),
            local,
            transport,
            others,
            outboxes: Mutex::default(),
            life: core_domain::random(),
            sent: AtomicU64::new(0),
            heard: Mutex::default(),
        });
        events.transport.register(EVENTS_SERVICE, Arc::new(EventService(events.me.clone())));
        events
    }

    /// Empties a node's outbox; there is one as long as this runs.
    async fn send(self: Arc<Self>, node: NodeId, address: String) {
        loop {
            let waiting = {
                let mut outboxes = self.outboxes.lock();
                let waiting = outboxes.get_mut(&node).map(|outbox| std::mem::take(&mut outbox.0));
                let Some(waiting) = waiting.filter(|waiting| !waiting.is_empty()) else {
                    outboxes.remove(&node);
                    return;
                };
                waiting
            };
            let number = self.sent.fetch_add(1, Ordering::Relaxed) + 1;
            let message = Message { life: self.life, number, events: waiting.into() };
            let message = Bytes::from(with_postcard(vec![FORMAT], &message));
            let begun = Instant::now();
            let call =
                || self.transport.call(&address, EVENTS_SERVICE, message.clone(), CALL_TIMEOUT);
            while let Err(error) = call().await {
                if begun.elapsed() >= PATIENCE {
                    tracing::debug!(%node, %error, "not told of events");
                    break;
                }
                tokio::time::sleep(PAUSE).await;
            }
        }
    }
}

impl EventBus for Events {
    fn publish(&self, event: DomainEvent) {
        let seen = self.local.see(event);
        self.local.tell(&seen);
        for (node, address) in (self.others)() {
            let mut outboxes = self.outboxes.lock();
            let is_idle = !outboxes.contains_key(&node);
            outboxes.entry(node).or_default().push(seen.clone());
            if let Some(events) = self.me.upgrade().filter(|_| is_idle) {
                tokio::spawn(events.send(node, address));
            }
        }
    }

    fn subscribe(&self, subscriber: Subscriber) {
        self.local.subscribe(subscriber);
    }
}

struct EventService(Weak<Events>);

#[async_trait]
impl Handler for EventService {
    async fn handle(&self, payload: Bytes) -> Result<Bytes, String> {
        let events = self.0.upgrade().ok_or("shutting down")?;
        let Message { life, number, events: seen } = match payload.split_first() {
            Some((&FORMAT, rest)) => postcard::from_bytes(rest).map_err(|e| e.to_string())?,
            _ => return Err("unknown version of the event service".into()),
        };
        let is_new = {
            let mut heard = events.heard.lock();
            let latest = heard.entry(life).or_default();
            number > std::mem::replace(latest, number.max(*latest))
        };
        if is_new {
            seen.iter().for_each(|seen| events.local.tell(seen));
        }
        Ok(Bytes::new())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::memory::MemoryNetwork;
    use core_domain::{RangeId, SystemClock};
    use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};

    fn led_by(leader: u64) -> DomainEvent {
        DomainEvent::LeaderChanged { range: RangeId(7), leader: NodeId(leader) }
    }

    /// Node `id` of three, and what it hears.
    fn node(network: &Arc<MemoryNetwork>, id: u64) -> (Arc<Events>, UnboundedReceiver<SeenEvent>) {
        let others = (1..=3).filter(|other| *other != id);
        let others: Vec<_> = others.map(|other| (NodeId(other), other.to_string())).collect();
        let local = LocalEvents::new(NodeId(id), Arc::new(SystemClock::default()));
        let transport = network.node(id.to_string());
        let events = Events::start(local, transport, Arc::new(move || others.clone()));
        let (told, heard) = unbounded_channel();
        events.subscribe(Arc::new(move |seen| drop(told.send(seen.clone()))));
        (events, heard)
    }

    async fn next(heard: &mut UnboundedReceiver<SeenEvent>) -> SeenEvent {
        let next = tokio::time::timeout(Duration::from_secs(10), heard.recv()).await;
        next.expect("in time").expect("the bus lives")
    }

    #[tokio::test]
    async fn every_node_that_is_reached_hears_who_saw_what() {
        let network: Arc<MemoryNetwork> = Arc::default();
        let (one, mut at_one) = node(&network, 1);
        let (_two, mut at_two) = node(&network, 2);
        let (_three, mut at_three) = node(&network, 3);
        network.cut_off("3");
        one.publish(led_by(2));
        one.publish(led_by(3));
        for heard in [&mut at_one, &mut at_two] {
            let first = next(heard).await;
            assert_eq!((first.event, first.seen_by), (led_by(2), NodeId(1)));
            assert_eq!(next(heard).await.event, led_by(3));
        }
        tokio::time::sleep(2 * PAUSE).await;
        network.heal("3");
        one.publish(led_by(1));
        for leader in [2, 3, 1] {
            assert_eq!(next(&mut at_three).await.event, led_by(leader), "it is tried again");
        }
    }

    #[tokio::test]
    async fn a_message_that_comes_twice_is_told_once() {
        let network: Arc<MemoryNetwork> = Arc::default();
        let (one, mut heard) = node(&network, 1);
        let service = EventService(one.me.clone());
        let seen = LocalEvents::new(NodeId(2), Arc::new(SystemClock::default()));
        for (life, number, leader) in [(7, 1, 1), (7, 1, 1), (7, 2, 2), (7, 1, 1), (8, 1, 3)] {
            let message = Message { life, number, events: vec![seen.see(led_by(leader))] };
            let payload = with_postcard(vec![FORMAT], &message);
            service.handle(payload.into()).await.unwrap();
        }
        for leader in 1..=3 {
            assert_eq!(next(&mut heard).await.event, led_by(leader));
        }
        assert!(heard.try_recv().is_err());
    }

    #[test]
    fn an_outbox_is_bounded_and_says_only_once_that_there_is_something_new() {
        let clock = Arc::new(SystemClock::default());
        let local = LocalEvents::new(NodeId(1), clock);
        let mut outbox = Outbox::default();
        for _ in 0..3 {
            outbox.push(local.see(DomainEvent::Notified));
        }
        assert_eq!(outbox.0.len(), 1);
        for leader in 0..WAITING_MAX as u64 + 5 {
            outbox.push(local.see(led_by(leader)));
        }
        assert_eq!(outbox.0.len(), WAITING_MAX);
        assert_eq!(outbox.0.front().map(|seen| &seen.event), Some(&led_by(5)));
    }
}
