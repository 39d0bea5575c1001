//! The versions that a stream carries, and which of them work together.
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

use core_domain::ClusterVersion;
use core_domain::version::PREVIOUS;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::codegen::http::{HeaderMap, Uri};
use tonic::metadata::MetadataMap;

const PREFIX: &str = "/shanghai.Node/Calls";
const BINARY_HEADER: &str = "binary";
/// The format of nodes whose path has no number.
pub(super) const UNNUMBERED_FORMAT: u32 = 1;

/// One end's versions when a stream was opened.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Versions {
    pub active: u32,
    pub binary: u32,
}

impl Versions {
    pub fn of(version: &ClusterVersion) -> Self {
        Self { active: version.active(), binary: version.binary() }
    }

    /// The caller's; `None` for another method.
    pub fn read(uri: &Uri, headers: &HeaderMap) -> Option<Self> {
        let active = match uri.path().strip_prefix(PREFIX)? {
            "" => UNNUMBERED_FORMAT,
            rest => rest.strip_prefix('/')?.parse().ok()?,
        };
        let binary = headers.get(BINARY_HEADER).and_then(|text| text.to_str().ok()?.parse().ok());
        Some(Self { active, binary: binary.unwrap_or(active) })
    }

    /// Sets the header, and returns the path to call.
    pub fn write(self, headers: &mut MetadataMap) -> PathAndQuery {
        headers.insert(BINARY_HEADER, self.binary.into());
        let path = format!("{PREFIX}/{}", self.active);
        path.try_into().expect("letters, digits, dots and slashes are a path")
    }

    /// Why a node with these versions refuses `caller`.
    pub fn refusal(self, caller: Self) -> Option<String> {
        if caller.binary < self.active || caller.active < PREVIOUS {
            Some(mismatch(self.active, caller.active))
        } else if caller.active > self.binary {
            Some(mismatch(self.binary, caller.active))
        } else {
            None
        }
    }
}

/// The reason for refusing a call.
pub(super) fn mismatch(receiver: u32, caller: u32) -> String {
    format!(
        "the called node has format {receiver} and the calling node has format {caller}: \
         run the same release on all nodes"
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn neighbouring_releases_work_together_until_the_cluster_version_rises() {
        let at = |active, binary| Versions { active: PREVIOUS + active, binary: PREVIOUS + binary };
        let (old, upgraded, risen) = (at(0, 0), at(0, 1), at(1, 1));
        for (a, b, works) in [(old, upgraded, true), (upgraded, risen, true), (old, risen, false)] {
            assert_eq!(a.refusal(b).is_none(), works, "{a:?} called by {b:?}");
            assert_eq!(b.refusal(a).is_none(), works, "{b:?} called by {a:?}");
        }
        assert!(upgraded.refusal(Versions { active: PREVIOUS - 1, binary: PREVIOUS }).is_some());
    }
}
