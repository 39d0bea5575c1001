//! What a proxy and a node add to PostgreSQL's protocol. No client sees any of it.
//!
//! ```text
//! Opening       first packet of the proxy    length (4), 0x5348_0001, postcard
//! Instruction   from the proxy               'p', length (4), postcard       no client may send 'p' after its login
//! Move          from the proxy, on resuming  'd', length (4), postcard
//! Report        from the node                'y', length (4), postcard
//! ```
//!
//! A *position* counts the bytes of the client's messages since its login. The order of all variants and fields is part of the format.

use bytes::Bytes;
use core_domain::record::with_postcard;
use hmac::{Hmac, KeyInit, Mac};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sha2::Sha256;
use sql::{Arrival, Change, Mobility, QueuePlace, Sealed, SqlError, TlsInfo};
use sql_error::sqlstate;
use std::net::SocketAddr;

const OPENING_CODE: [u8; 4] = *b"SH\0\x01";
pub(crate) const INSTRUCTION_TAG: u8 = b'p';
pub(crate) const MOVE_TAG: u8 = b'd';
pub(crate) const REPORT_TAG: u8 = b'y';
/// For the keying material that binds a proof to its TLS connection.
pub(crate) const EXPORTER_LABEL: &[u8] = b"EXPORTER-shanghai-proxy";

/// A process id and its secret.
pub(crate) type CancelKey = (i32, i32);

#[derive(Serialize, Deserialize)]
pub(crate) enum Opening {
    /// Pings follow.
    Watch,
    /// The client's StartupMessage follows. Without a `proof`, the node believes only what admits the client less.
    Login { client: Client, proof: Option<[u8; 32]> },
    /// Aborts the commit at `point`. The node answers `Resolved`, and then waits for a `Move`.
    Resume { ticket: Sealed, token: String, point: Option<Sealed> },
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Client {
    pub address: SocketAddr,
    pub tls: Option<ClientTls>,
    /// A node without passwords and login rules is to refuse it.
    pub needs_authentication: bool,
}

#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct ClientTls {
    pub info: TlsInfo,
    /// Of the proxy's certificate.
    pub end_point_hash: Option<Vec<u8>>,
    pub certificates: Vec<Bytes>,
}

impl Client {
    /// The MAC by which a proxy with `key` vouches for this client on the connection with that `binding`.
    pub fn proof(&self, key: &str, binding: &[u8; 32]) -> Hmac<Sha256> {
        let mac = Hmac::<Sha256>::new_from_slice(key.as_bytes());
        let mac = mac.expect("HMAC takes a key of any length").chain_update(EXPORTER_LABEL);
        mac.chain_update(binding).chain_update(encode(self, Vec::new()))
    }
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Instruction {
    /// Answered by `Pong`.
    Ping { pass: Option<Sealed> },
    /// For the `Commit` with this number.
    Permit(u64),
    /// For the last `Expected`, if the request that follows begins with COMMIT. No other request is unanswered.
    PermitExpected,
    /// Answered by `Consumed`.
    Probe,
}

#[derive(Serialize, Deserialize)]
pub(crate) struct Move {
    pub arrival: Arrival,
    /// Where the client's messages go on.
    pub position: u64,
    /// The body of the Parse that made the unnamed statement.
    pub unnamed: Option<Bytes>,
    pub start: Start,
}

/// What the node does first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Start {
    /// The client has no request open.
    Waiting,
    /// Messages follow at once, and no notification may come before their answers.
    Continuing,
    /// The open request fails. `is_complete`: the client waits for ReadyForQuery. Otherwise its Sync is still to come.
    Failing { is_complete: bool },
}

#[derive(Serialize, Deserialize)]
pub(crate) enum Report {
    Pong {
        node: u64,
        is_ready: bool,
        addresses: Option<Vec<String>>,
    },
    Ticket(Sealed),
    DiscoveryPass(Sealed),
    /// Comes before the message from which the client could learn of them.
    Changes(Vec<Change>),
    /// Likewise.
    Status(Status),
    /// The transaction's `now()`, and its sequence values since the last such report.
    Volatile(Sealed),
    /// Where the block's running transaction would commit, whenever that changes.
    Expected(Option<Sealed>),
    /// The ReadyForQuery that follows answers everything before this position.
    Ready(u64),
    /// The node has handled everything before this position. It may overtake other messages.
    Consumed(u64),
    /// The node waits for a permit. It overtakes the messages that `answer` repeats.
    Commit {
        number: u64,
        point: Option<Sealed>,
        is_repeatable: bool,
        answer: Option<Answer>,
    },
    /// A message for the client, or none, and where the queue of notifications goes on.
    Notification {
        message: Bytes,
        next: Option<QueuePlace>,
    },
    /// The node ends the connection, and the session should move.
    Leaving,
    /// The running request fails because a fault has cost it a lock. It overtakes that request's output.
    LostLock,
    /// `token` is the ParameterStatus of the causal token.
    Resolved {
        has_committed: bool,
        token: Bytes,
    },
    Resumed {
        key: CancelKey,
        ticket: Option<Sealed>,
    },
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Status {
    pub mobility: Mobility,
    pub is_in_block: bool,
}

/// What the node will send if a commit succeeds, up to the end of its answer to the messages before `position`.
#[derive(Serialize, Deserialize)]
pub(crate) struct Answer {
    pub position: u64,
    pub messages: Bytes,
}

fn encode(value: &impl Serialize, out: Vec<u8>) -> Vec<u8> {
    with_postcard(out, value)
}

/// Appends a length that counts itself, `prefix` and `value`.
fn write_counted(out: &mut Vec<u8>, prefix: &[u8], value: &impl Serialize) {
    let mark = out.len();
    out.extend_from_slice(&[0; 4]);
    out.extend_from_slice(prefix);
    *out = encode(value, std::mem::take(out));
    let length = (out.len() - mark) as u32;
    out[mark..mark + 4].copy_from_slice(&length.to_be_bytes());
}

/// # Errors
/// 08P01.
pub(crate) fn decode<T: DeserializeOwned>(body: &[u8]) -> Result<T, SqlError> {
    postcard::from_bytes(body).map_err(|_| unexpected())
}

pub(crate) fn unexpected() -> SqlError {
    SqlError::fatal(sqlstate::PROTOCOL_VIOLATION, "invalid message between a proxy and a node")
}

impl Opening {
    pub fn write(&self, out: &mut Vec<u8>) {
        write_counted(out, &OPENING_CODE, self);
    }

    /// `None` if the start-up packet is a client's.
    pub fn read(packet: &[u8]) -> Option<Result<Self, SqlError>> {
        packet.strip_prefix(&OPENING_CODE).map(decode)
    }
}

impl Instruction {
    pub fn write(&self, out: &mut Vec<u8>) {
        out.push(INSTRUCTION_TAG);
        write_counted(out, &[], self);
    }
}

impl Move {
    pub fn write(&self, out: &mut Vec<u8>) {
        out.push(MOVE_TAG);
        write_counted(out, &[], self);
    }
}

impl Report {
    pub fn write(&self, out: &mut Vec<u8>) {
        out.push(REPORT_TAG);
        write_counted(out, &[], self);
    }
}

/// The size of the message that begins `input`, with its type and length. `None` until these have arrived.
#[inline]
pub(crate) fn message_size(input: &[u8]) -> Option<usize> {
    let [_, length @ ..] = input.first_chunk::<5>()?;
    Some(1 + u32::from_be_bytes(*length).max(4) as usize)
}

/// The whole messages at the start of `input`.
pub(crate) fn messages(mut input: &[u8]) -> impl Iterator<Item = &[u8]> {
    std::iter::from_fn(move || {
        let (message, rest) = input.split_at_checked(message_size(input)?)?;
        input = rest;
        Some(message)
    })
}
