//! Large calls and answers travel in parts, which the receiver acknowledges.
//!
//! ```text
//! sender     Part  Part  ·····  Part  Call of a heartbeat  Part  ·····  Call (the empty rest)
//! receiver         Received   Received                   Received
//! ```
//!
//! Written to the socket at once, 3 MB would fill the buffers of a 10 Mbit/s path for over two
//! seconds, and heartbeats would wait behind them. So each connection has a window: only as many
//! bytes are unacknowledged as the path has lately carried in about two round trips. Small calls
//! are not held back. Each part is also a sign of progress, from which a call's timeout counts anew.

use super::MESSAGE_BYTES_MAX;
use super::codec::{Frame, Kind};
use bytes::{Bytes, BytesMut};
use parking_lot::Mutex;
use std::collections::{HashMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Notify, mpsc};
use tokio::time::Instant;

/// A payload up to this size is sent whole.
const WHOLE_BYTES_MAX: usize = 32 << 10;
const PART_BYTES_MIN: usize = 8 << 10;
const WINDOW_BYTES_MIN: usize = 2 * PART_BYTES_MIN;
const WINDOW_BYTES_MAX: usize = 4 << 20;
/// Added to the shortest round trip, for the time that the two nodes take to get to a part.
const ROUND_TRIP_SLACK: Duration = Duration::from_millis(10);
/// What the path carried counts for one to two of these.
const EPOCH: Duration = Duration::from_secs(1);

/// Limits the unacknowledged parts of one connection, in one direction.
#[derive(Default)]
pub struct Window {
    state: Mutex<State>,
    /// Senders take turns, part by part.
    turn: tokio::sync::Mutex<()>,
    freed: Notify,
}

#[derive(Default)]
struct State {
    unacknowledged: usize,
    round_trip_min: Option<Duration>,
    /// Since the connection began.
    acknowledged: u64,
    /// When the present epoch began, and the most bytes of a round in it and in the one before.
    epoch: Option<(Instant, [usize; 2])>,
}

impl State {
    fn best_rounds(&mut self, now: Instant) -> &mut [usize; 2] {
        let (began, best) = self.epoch.get_or_insert((now, [0; 2]));
        if now - *began >= EPOCH {
            *best = [0, if now - *began < 2 * EPOCH { best[0] } else { 0 }];
            *began = now;
        }
        best
    }

    fn bytes_max(&mut self, now: Instant) -> usize {
        let [present, before] = *self.best_rounds(now);
        (2 * present.max(before)).clamp(WINDOW_BYTES_MIN, WINDOW_BYTES_MAX)
    }

    /// Measures over the part's whole flight, so acknowledgements that come in a bunch do not make
    /// the path look faster than it is.
    fn note_acknowledged(&mut self, part: &Credit, now: Instant) {
        let flight = now - part.taken;
        let round_trip = self.round_trip_min.map_or(flight, |min| min.min(flight));
        self.round_trip_min = Some(round_trip);
        self.acknowledged += part.bytes as u64;
        let round = round_trip + ROUND_TRIP_SLACK;
        let share = round.div_duration_f64(flight.max(round));
        let carried = ((self.acknowledged - part.acknowledged) as f64 * share) as usize;
        let best = self.best_rounds(now);
        best[0] = best[0].max(carried);
    }
}

/// A part's room in the window; given back when it is dropped.
struct Credit {
    window: Arc<Window>,
    bytes: usize,
    taken: Instant,
    /// What the window had had acknowledged by then.
    acknowledged: u64,
}

impl Window {
    /// Waits for room for the next part of `left` bytes.
    async fn reserve(self: &Arc<Self>, left: usize) -> Credit {
        let _turn = self.turn.lock().await;
        loop {
            {
                let (mut state, now) = (self.state.lock(), Instant::now());
                let bytes_max = state.bytes_max(now);
                let bytes = (bytes_max / 8).max(PART_BYTES_MIN).min(left);
                if state.unacknowledged + bytes <= bytes_max {
                    state.unacknowledged += bytes;
                    let acknowledged = state.acknowledged;
                    return Credit { window: self.clone(), bytes, taken: now, acknowledged };
                }
            }
            self.freed.notified().await;
        }
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        self.window.state.lock().unacknowledged -= self.bytes;
        self.window.freed.notify_one();
    }
}

/// The sending half of a stream.
pub(super) struct Outgoing {
    frames: mpsc::UnboundedSender<Frame>,
    window: Arc<Window>,
    /// Of parts on their way, in the order in which they are acknowledged.
    credits: Mutex<VecDeque<Credit>>,
}

impl Outgoing {
    pub fn new(window: Arc<Window>) -> (Arc<Self>, mpsc::UnboundedReceiver<Frame>) {
        let (frames, queued) = mpsc::unbounded_channel();
        (Arc::new(Self { frames, window, credits: Mutex::default() }), queued)
    }

    /// Sends a frame without a payload.
    pub fn signal(&self, call: u64, kind: Kind) {
        self.queue(Frame { call, kind, payload: Bytes::new() });
    }

    /// Returns when the last part is queued; at once for a small payload.
    pub async fn send(&self, call: u64, kind: Kind, mut payload: Bytes) {
        if payload.len() > WHOLE_BYTES_MAX {
            while !payload.is_empty() {
                let credit = self.window.reserve(payload.len()).await;
                let part = payload.split_to(credit.bytes);
                let mut credits = self.credits.lock();
                credits.push_back(credit);
                self.queue(Frame { call, kind: Kind::Part, payload: part });
            }
        }
        self.queue(Frame { call, kind, payload });
    }

    /// The other side has received the oldest part.
    pub fn acknowledge(&self) {
        let Some(credit) = self.credits.lock().pop_front() else { return };
        self.window.state.lock().note_acknowledged(&credit, Instant::now());
    }

    /// The stream has ended: no part will be acknowledged any more.
    pub fn abandon(&self) {
        self.credits.lock().clear();
    }

    fn queue(&self, frame: Frame) {
        let _ = self.frames.send(frame); // The stream's end is told to all calls that wait.
    }
}

/// The parts that have arrived, by call.
#[derive(Default)]
pub(super) struct Incoming(HashMap<u64, BytesMut>);

impl Incoming {
    /// False if the payload becomes larger than any may be.
    pub fn add(&mut self, call: u64, part: &[u8]) -> bool {
        let payload = self.0.entry(call).or_default();
        payload.extend_from_slice(part);
        payload.len() <= MESSAGE_BYTES_MAX
    }

    /// The whole payload of a call whose last frame brings `rest`.
    pub fn complete(&mut self, call: u64, rest: Bytes) -> Bytes {
        let Some(mut payload) = self.0.remove(&call) else { return rest };
        payload.extend_from_slice(&rest);
        payload.freeze()
    }

    pub fn retain(&mut self, is_wanted: impl Fn(u64) -> bool) {
        self.0.retain(|call, _| is_wanted(*call));
    }
}
