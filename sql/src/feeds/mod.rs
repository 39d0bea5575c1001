//! Change feeds: Shanghai as the publisher of PostgreSQL's logical replication. docs/design/feeds.md has the reasons.
//!
//! ```text
//! a writer     appends its changes to the database's change log            sql/executor/src/change_log.rs
//! reader.rs    exports the log, and sorts its entries by commit            position.rs  numbers them
//! decoder.rs   turns entries into messages, with the catalog of their time
//! output.rs    what the publications send of one table                     options.rs   what the consumer asks for
//! stream.rs    START_REPLICATION
//!
//! slots.rs     the rows of slots, and their holds on garbage collection    claim.rs     a slot's one reader
//! creation.rs  finds a new slot's start                                    older_writers.rs  ends the transactions before it
//! upkeep.rs    ends forgotten slots, trims the logs, and reports to health
//! commands.rs  the commands of a replication connection
//! service.rs   what SQL functions and system tables ask
//! ```
//!
//! Invariants, as absences: no position depends on the node, the slot or the publications; no stream has a gap, because a slot
//! without its hold is not read.

mod claim;
pub(crate) mod commands;
mod creation;
mod decoder;
mod older_writers;
pub(crate) mod options;
mod output;
mod position;
mod reader;
mod service;
pub(crate) mod slots;
pub(crate) mod stream;
pub(crate) mod upkeep;

use parking_lot::Mutex;
use session::Server;
use std::any::Any;
use upkeep::FeedStatus;

/// What this node knows of slots and subscriptions.
#[derive(Default)]
pub(crate) struct Feeds {
    statuses: Mutex<Vec<FeedStatus>>,
}

impl Feeds {
    fn of(server: &Server) -> &Self {
        let service = server.services.feeds.get().ok().map(|own| own as &dyn Any);
        service.and_then(|own| own.downcast_ref()).expect("`start` has registered the service")
    }
}
