//! Which versions of two nodes work together.

use core_domain::ClusterVersion;
use core_domain::version::PREVIOUS;

/// One end's versions when a call or a stream of calls began.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub active: u32,
    pub binary: u32,
}

impl Versions {
    pub fn of(version: &ClusterVersion) -> Self {
        Self { active: version.active(), binary: version.binary() }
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
pub(crate) fn mismatch(receiver: u32, caller: u32) -> String {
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
