//! The path of the gRPC method, which carries the caller's format number.
//!
//! ```text
//! /shanghai.Node/Calls      format 1
//! /shanghai.Node/Calls/2    format 2, and so on
//! ```
//!
//! Nodes copy stored records to each other, so nodes of different formats must exchange nothing. A
//! restarted node does not greet its peers, so the check is made on every stream. The number is in
//! the path because a node of format 1 would ignore a header and execute the calls.

use core_domain::record::FORMAT;
use tonic::codegen::http::uri::PathAndQuery;

const PREFIX: &str = "/shanghai.Node/Calls";
/// The format of nodes whose path has no number.
pub(super) const UNNUMBERED_FORMAT: u32 = 1;

/// The path that this release calls.
pub(super) fn path() -> PathAndQuery {
    format!("{PREFIX}/{FORMAT}").try_into().expect("letters, digits, dots and slashes are a path")
}

/// The format of a node that calls `path`; `None` for another method.
pub(super) fn format_of(path: &str) -> Option<u32> {
    match path.strip_prefix(PREFIX)? {
        "" => Some(UNNUMBERED_FORMAT),
        rest => rest.strip_prefix('/')?.parse().ok(),
    }
}

/// The reason for refusing a call.
pub(super) fn mismatch(receiver: u32, caller: u32) -> String {
    format!(
        "the called node has format {receiver} and the calling node has format {caller}: \
         run the same release on all nodes"
    )
}
