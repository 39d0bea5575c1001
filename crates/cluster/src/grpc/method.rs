//! The versions that a stream carries.
//!
//! ```text
//! /shanghai.Node/Calls      cluster version 1
//! /shanghai.Node/Calls/2    cluster version 2, and so on
//! binary: 6                 a header: the newest version that the caller knows; absent before 6
//! ```
//!
//! Nodes copy stored records to each other, so each must know the other's cluster version. A restarted
//! node does not greet its peers, so the check is made on every stream. The cluster version is in the
//! path because a node of format 1 would ignore a header and execute the calls.

use crate::versions::Versions;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, Uri};
use tonic::metadata::MetadataMap;

const PREFIX: &str = "/shanghai.Node/Calls";
const BINARY_HEADER: &str = "binary";
/// The format of nodes whose path has no number.
pub(super) const UNNUMBERED_FORMAT: u32 = 1;

impl Versions {
    /// The caller's; `None` for another method.
    pub(super) fn read(uri: &Uri, headers: &HeaderMap) -> Option<Self> {
        let active = match uri.path().strip_prefix(PREFIX)? {
            "" => UNNUMBERED_FORMAT,
            rest => rest.strip_prefix('/')?.parse().ok()?,
        };
        let binary = headers.get(BINARY_HEADER).and_then(|text| text.to_str().ok()?.parse().ok());
        Some(Self { active, binary: binary.unwrap_or(active) })
    }

    /// Sets the header, and returns the path to call.
    pub(super) fn write(self, headers: &mut MetadataMap) -> PathAndQuery {
        headers.insert(BINARY_HEADER, self.binary.into());
        let path = format!("{PREFIX}/{}", self.active);
        path.try_into().expect("letters, digits, dots and slashes are a path")
    }
}
