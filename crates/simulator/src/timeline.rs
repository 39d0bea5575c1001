//! What a run has done: its time, a hash of its events, its log, and its first failure.
//!
//! A process runs one simulation on one thread, so this state is that thread's.

use serde::{Deserialize, Serialize};
use std::cell::{Cell, RefCell};
use std::fmt::{self, Write as _};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io::Write as _;
use tracing::field::{Field, Visit};
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::filter::Targets;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Failure {
    /// What has found it. A shrunk schedule must fail with the same kind.
    pub kind: String,
    pub message: String,
    pub at_ms: u64,
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { kind, message, at_ms } = self;
        write!(f, "at {}.{:03} in {kind}: {message}", at_ms / 1000, at_ms % 1000)
    }
}

thread_local! {
    static NOW_MS: Cell<u64> = const { Cell::new(0) };
    /// The machine whose tasks are running. `None` for clients, faults and checks.
    static MACHINE: Cell<Option<usize>> = const { Cell::new(None) };
    static HASH: RefCell<DefaultHasher> = RefCell::default();
    static FAILURE: RefCell<Option<Failure>> = const { RefCell::new(None) };
}

/// True time. No node can read it.
pub fn now_ms() -> u64 {
    NOW_MS.get()
}

pub fn tick() {
    NOW_MS.set(now_ms() + 1);
}

pub fn set_running_machine(machine: Option<usize>) {
    MACHINE.set(machine);
}

pub fn running_machine() -> Option<usize> {
    MACHINE.get()
}

/// Adds a message, a disk write or a reply to the run's hash.
pub fn record(event: impl Hash) {
    HASH.with_borrow_mut(|hasher| (now_ms(), event).hash(hasher));
}

pub fn hash() -> u64 {
    HASH.with_borrow(Hasher::finish)
}

/// Ends the run after the present millisecond.
pub fn fail(kind: &str, message: impl fmt::Display) {
    tracing::error!("FAILURE of {kind}: {message}");
    let failure = Failure { kind: kind.to_owned(), message: message.to_string(), at_ms: now_ms() };
    FAILURE.with_borrow_mut(|first| {
        first.get_or_insert(failure);
    });
}

pub fn failure() -> Option<Failure> {
    FAILURE.with_borrow(Clone::clone)
}

/// Prints the nodes' logs and the simulator's as one timeline. Unlike the usual subscribers it keeps no hash map, whose random
/// seed would make a run depend on its log filter.
pub struct Log(pub Targets);

impl Subscriber for Log {
    fn enabled(&self, metadata: &Metadata<'_>) -> bool {
        metadata.is_event() && self.0.would_enable(metadata.target(), metadata.level())
    }

    fn event(&self, event: &Event<'_>) {
        let mut line = Line(format!("{:>4}.{:03} ", now_ms() / 1000, now_ms() % 1000));
        let metadata = event.metadata();
        if let Some(machine) = running_machine() {
            let _ = write!(line.0, "     m{machine} {} {}:", metadata.level(), metadata.target());
        }
        event.record(&mut line);
        // The reader may be `head`.
        let _ = writeln!(std::io::stdout(), "{}", line.0);
    }

    fn new_span(&self, _: &Attributes<'_>) -> Id {
        Id::from_u64(1)
    }

    fn record(&self, _: &Id, _: &Record<'_>) {}

    fn record_follows_from(&self, _: &Id, _: &Id) {}

    fn enter(&self, _: &Id) {}

    fn exit(&self, _: &Id) {}
}

struct Line(String);

impl Visit for Line {
    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        let _ = match field.name() {
            "message" => write!(self.0, " {value:?}"),
            name => write!(self.0, " {name}={value:?}"),
        };
    }
}
