//! The links between machines, and the packets on their way.
//!
//! It shows a node what gRPC over TCP can show it. Packets overtake each other. A cut link holds them back until it heals, or until
//! the keep-alive breaks their connection. A packet that is lost fails its call a little later, as a reset connection would.
//!
//! Beyond TCP, a request can arrive twice, and after its caller has given up. Both stand for the retries and queues above the transport.

use super::transport::{Answer, Call, Connection, Endpoint};
use crate::dice::Dice;
use crate::schedule::{Noise, Services};
use crate::timeline::{self, now_ms};
use parking_lot::{Mutex, MutexGuard};
use std::collections::BTreeMap;
use std::sync::Arc;

/// TCP's shortest timeout for a retransmission.
const RETRANSMIT_MS: u64 = 200;
/// gRPC's keep-alive interval plus its timeout.
const SILENCE_MS_MAX: u64 = 4000;
const CHECK_INTERVAL_MS: u64 = 10;
/// A lost packet fails its call within this time.
const RESET_MS_MAX: u64 = 1000;

pub(super) enum Packet {
    Request(Arc<Call>),
    /// A second arrival of a request. Its answer is dropped.
    Copy(Arc<Call>),
    Answer(Arc<Call>, Answer),
    /// The caller has given up, which ends the handler.
    Cancel(Arc<Call>),
    /// The caller's own end fails the call.
    Reset(Arc<Call>),
}

pub struct Network(Mutex<Links>);

pub struct Links {
    dice: Dice,
    /// One way.
    latency_ms: u64,
    jitter_ms: u64,
    /// By the time of arrival, and then of sending.
    packets: BTreeMap<(u64, u64), Packet>,
    sent: u64,
    /// The machine that each address leads to. Addresses stand for names, so this can be wrong for a while.
    pub routes: BTreeMap<String, usize>,
    /// Each machine's newest process, which may have ended.
    pub(super) listeners: BTreeMap<usize, Arc<Endpoint>>,
    /// One entry for each fault and direction.
    pub cuts: Vec<(usize, usize)>,
    /// The caller and the callee of the connections that a firewall drops, once for each fault.
    pub blocked_calls: Vec<(usize, usize)>,
    /// Machines that are paused or without power, once for each fault. They answer nothing, not even with a reset.
    pub silent: Vec<usize>,
    pub noises: Vec<Noise>,
    /// The unbroken ones, and for how long each has been silent.
    connections: Vec<(Arc<Connection>, u64)>,
}

impl Network {
    pub fn new(dice: Dice, latency_ms: u64, jitter_ms: u64) -> Arc<Self> {
        let (packets, routes, listeners, cuts, silent, noises, connections) = Default::default();
        let links = Links {
            dice,
            latency_ms,
            jitter_ms,
            packets,
            sent: 0,
            routes,
            listeners,
            cuts,
            blocked_calls: Vec::new(),
            silent,
            noises,
            connections,
        };
        Arc::new(Self(Mutex::new(links)))
    }

    pub fn links(&self) -> MutexGuard<'_, Links> {
        self.0.lock()
    }

    /// Whether the machine's newest process has ended.
    pub(super) fn has_ended(&self, machine: usize) -> bool {
        // A panic may have come from within the network.
        let Some(links) = self.0.try_lock() else { return false };
        links.listeners.get(&machine).is_some_and(|end| end.ended.is_cancelled())
    }

    /// Delivers the packets that are due.
    pub fn tick(&self) {
        while let Some(packet) = self.next_arrival() {
            match packet {
                Packet::Request(call) => call.handle(true),
                Packet::Copy(call) => call.handle(false),
                Packet::Answer(call, answer) => call.complete(answer),
                Packet::Cancel(call) => call.abort_handlers(),
                Packet::Reset(call) => call.complete(Err(call.connection.lost())),
            }
        }
        if now_ms().is_multiple_of(CHECK_INTERVAL_MS) {
            let broken = self.links().take_broken();
            broken.iter().for_each(|connection| connection.close());
        }
    }

    fn next_arrival(&self) -> Option<Packet> {
        let mut links = self.links();
        loop {
            let packet =
                links.packets.first_entry().filter(|next| next.key().0 <= now_ms())?.remove();
            let Connection { caller, callee, .. } = &*packet.call().connection;
            let is_blocked = links.blocked_calls.contains(&(caller.machine, callee.machine));
            if packet.route().is_none_or(|route| !is_blocked && !links.cuts.contains(&route)) {
                return Some(packet);
            }
            if !packet.call().connection.is_closed() {
                links.enqueue(RETRANSMIT_MS, packet);
            }
        }
    }
}

impl Links {
    pub(super) fn round_trip_ms(&self) -> u64 {
        2 * self.latency_ms
    }

    /// A connection needs both directions.
    pub(super) fn is_cut(&self, caller: usize, callee: usize) -> bool {
        self.cuts.contains(&(caller, callee))
            || self.cuts.contains(&(callee, caller))
            || self.blocked_calls.contains(&(caller, callee))
    }

    pub(super) fn watch(&mut self, connection: Arc<Connection>) {
        self.connections.push((connection, 0));
    }

    pub(super) fn send(&mut self, packet: Packet) {
        let (from, to) = packet.route().expect("a reset is not sent");
        let call = packet.call().clone();
        packet.record();
        // A gateway forwards an edge node's merges to itself. Only a fault that names that service affects them.
        let is_named = |noise: &Noise| {
            noise.machine == Some(from)
                && matches!(&noise.services, Services::Only(only) if only == call.service)
        };
        if from == to && !(call.service == "edge_merge" && self.noises.iter().any(is_named)) {
            return self.enqueue(1, packet);
        }
        let mut delay_ms = self.latency_ms + self.dice.within(0..=self.jitter_ms);
        for noise in self.noises.clone() {
            if noise.machine.is_some_and(|machine| machine != from && machine != to)
                || !noise.services.include(call.service)
            {
                continue;
            }
            if self.dice.chance(noise.loss_percent) {
                let delay_ms = self.dice.scaled(1..=RESET_MS_MAX);
                return self.enqueue(delay_ms, Packet::Reset(call));
            }
            if self.dice.chance(noise.delay_percent) {
                delay_ms += self.dice.scaled(1..=noise.delay_ms_max);
            }
            if matches!(packet, Packet::Request(_)) && self.dice.chance(noise.double_percent) {
                let later_ms = delay_ms + self.dice.scaled(1..=noise.delay_ms_max);
                self.enqueue(later_ms, Packet::Copy(call.clone()));
            }
        }
        self.enqueue(delay_ms, packet);
    }

    fn enqueue(&mut self, delay_ms: u64, packet: Packet) {
        self.sent += 1;
        self.packets.insert((now_ms() + delay_ms, self.sent), packet);
    }

    fn take_broken(&mut self) -> Vec<Arc<Connection>> {
        let (mut connections, mut broken) = (std::mem::take(&mut self.connections), Vec::new());
        connections.retain_mut(|(connection, silent_ms)| {
            let ends = [&connection.caller, &connection.callee];
            let is_silent = self.is_cut(ends[0].machine, ends[1].machine)
                || ends.iter().any(|end| self.silent.contains(&end.machine));
            *silent_ms = if is_silent { *silent_ms + CHECK_INTERVAL_MS } else { 0 };
            let is_reset = !is_silent && ends.iter().any(|end| end.ended.is_cancelled());
            let is_broken = is_reset || *silent_ms >= SILENCE_MS_MAX;
            broken.extend(is_broken.then(|| connection.clone()));
            !is_broken
        });
        self.connections = connections;
        broken
    }
}

impl Packet {
    fn call(&self) -> &Arc<Call> {
        let (Self::Request(call)
        | Self::Copy(call)
        | Self::Answer(call, _)
        | Self::Cancel(call)
        | Self::Reset(call)) = self;
        call
    }

    /// From which machine to which.
    fn route(&self) -> Option<(usize, usize)> {
        let Connection { caller, callee, .. } = &*self.call().connection;
        match self {
            Self::Request(_) | Self::Copy(_) | Self::Cancel(_) => {
                Some((caller.machine, callee.machine))
            }
            Self::Answer(..) => Some((callee.machine, caller.machine)),
            Self::Reset(_) => None,
        }
    }

    fn record(&self) {
        let (route, service) = (self.route(), self.call().service);
        let payload = match self {
            Self::Request(call) | Self::Copy(call) => Some(&call.payload),
            Self::Answer(_, answer) => answer.as_ref().ok(),
            Self::Cancel(_) | Self::Reset(_) => None,
        };
        timeline::record((route, service, payload));
        tracing::trace!(?route, service, ?payload, "sends");
    }
}
