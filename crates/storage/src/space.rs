//! How much room the file system has, and how much of it each kind of write must leave.
//!
//! The unit is the *reserve*, an eighth of the disk and at most 256 MB. One reserve stays free, and the ballast file holds another.
//! The writes that make room stop last:
//!
//! ```text
//! [ data ...... ][      free reserve      ][            ballast             ]
//!               ▲            ▲                    ▲        ▲           ▲  ▲
//!              Rows        Spill              Deletion  Cleanup  Compaction  LogEntry
//! ```

use std::ffi::CString;
use std::mem::MaybeUninit;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

/// Room that is kept free beyond what is about to be written out.
const RESERVE_BYTES_MIN: u64 = 8 << 20;
pub(crate) const RESERVE_BYTES_MAX: u64 = 256 << 20;

/// What a writer needs room for, in the order in which a filling disk refuses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Claim {
    /// Garbage that waits for ordinary compactions. Without room for it, it is removed at once.
    Garbage,
    /// New rows, and other data that stays, such as a backup.
    Rows,
    /// The temporary file of a statement, or the entries of a replica that its range can do without.
    Spill,
    /// The tombstones of a DELETE, or a Raft snapshot that replaces a replica's data.
    Deletion,
    /// The markers that remove tombstones and rolled-back versions.
    Cleanup,
    /// The output of a compaction.
    Compaction,
    /// What a leader has already accepted, and what DROP and TRUNCATE write outside the catalog.
    LogEntry,
}

/// Bytes of the file system that holds a directory.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Space {
    pub total: u64,
    pub used: u64,
    /// What this process may still take.
    pub available: u64,
}

impl Space {
    /// Whether `claim` may take `bytes` more. `ballast` is the present size of the ballast file.
    pub fn admits(self, claim: Claim, bytes: u64, ballast: u64) -> bool {
        let reserve = self.reserve();
        let floor = match claim {
            Claim::Garbage => 5 * reserve,
            Claim::Rows => 2 * reserve,
            Claim::Spill => reserve / 2 * 3,
            Claim::Deletion => reserve / 4 * 3,
            Claim::Cleanup => reserve / 2,
            Claim::Compaction => reserve / 8,
            Claim::LogEntry => reserve / 16,
        };
        // The sum, so that what the ballast has given to a compaction is not open to rows afterwards.
        self.available + ballast >= floor + bytes
    }

    /// Whether no more may be taken: `unwritten` bytes have yet to find room.
    pub fn is_nearly_full(self, unwritten: u64) -> bool {
        !self.admits(Claim::Rows, unwritten, self.reserve())
    }

    /// What new rows leave free. It is also the full size of the ballast.
    pub fn reserve(self) -> u64 {
        (self.total / 8).clamp(RESERVE_BYTES_MIN, RESERVE_BYTES_MAX)
    }
}

/// `None` if the system does not say.
pub fn space_of(dir: &Path) -> Option<Space> {
    let path = CString::new(dir.as_os_str().as_bytes()).ok()?;
    let mut facts = MaybeUninit::<libc::statvfs>::uninit();
    #[allow(unsafe_code)]
    // SAFETY: the path ends with a zero byte, and the facts are read only if the call filled them.
    let facts = unsafe {
        if libc::statvfs(path.as_ptr(), facts.as_mut_ptr()) != 0 {
            return None;
        }
        facts.assume_init()
    };
    let space = Space {
        total: facts.f_blocks.saturating_mul(facts.f_frsize),
        used: facts.f_blocks.saturating_sub(facts.f_bfree).saturating_mul(facts.f_frsize),
        available: facts.f_bavail.saturating_mul(facts.f_frsize),
    };
    (space.total > 0).then_some(space)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn space_that_the_ballast_has_given_back_is_only_for_writes_that_make_room() {
        let space = Space { total: 1 << 40, used: 0, available: RESERVE_BYTES_MAX };
        let claims = [Claim::Rows, Claim::Spill, Claim::Deletion, Claim::Compaction];
        assert_eq!(claims.map(|claim| space.admits(claim, 0, RESERVE_BYTES_MAX)), [true; 4]);
        assert_eq!(claims.map(|claim| space.admits(claim, 0, 0)), [false, false, true, true]);
    }

    #[test]
    fn a_directory_that_exists_has_room_and_another_has_none() {
        let dir = tempfile::tempdir().unwrap();
        let space = space_of(dir.path()).unwrap();
        assert!(space.available <= space.total);
        assert_eq!(space_of(&dir.path().join("missing")), None);
    }

    #[test]
    fn a_share_of_the_disk_stays_free_within_limits_and_room_for_what_is_in_memory() {
        for (total, reserve) in
            [(64 << 20, RESERVE_BYTES_MIN), (512 << 20, 64 << 20), (1 << 40, RESERVE_BYTES_MAX)]
        {
            for unwritten in [0, 100 << 20] {
                let full =
                    |available| Space { total, used: 0, available }.is_nearly_full(unwritten);
                assert!(full(reserve + unwritten - 1), "{total} bytes, {unwritten} unwritten");
                assert!(!full(reserve + unwritten), "{total} bytes, {unwritten} unwritten");
            }
        }
    }
}
