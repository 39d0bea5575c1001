//! What sets a node of a temporary cluster apart: it dials its peers through relays, and it never waits for the disk.

use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::io;

#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Member {
    /// By the RPC address of each other node, that of the relay to it.
    pub relays: HashMap<String, String>,
}

impl Member {
    pub fn parse(text: &str) -> serde_json::Result<Self> {
        serde_json::from_str(text)
    }

    /// From now on the kernel answers this thread's syncs, and those of the threads that it starts, with success and does
    /// nothing. So storage has no mode without syncs that a real node could get into. A killed process still loses no write.
    ///
    /// # Errors
    /// The kernel does not allow a seccomp filter.
    #[allow(unsafe_code)]
    pub fn suppress_syncs() -> io::Result<()> {
        let instruction =
            |code: u32, jt: u8, k: u32| libc::sock_filter { code: code as u16, jt, jf: 0, k };
        let skip_if = |call: libc::c_long, skipped: u8| {
            instruction(libc::BPF_JMP | libc::BPF_JEQ | libc::BPF_K, skipped, call as u32)
        };
        let mut filter = [
            // The number of the system call.
            instruction(libc::BPF_LD | libc::BPF_W | libc::BPF_ABS, 0, 0),
            skip_if(libc::SYS_fsync, 3),
            skip_if(libc::SYS_fdatasync, 2),
            skip_if(libc::SYS_sync_file_range, 1),
            instruction(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ALLOW),
            // With error number 0.
            instruction(libc::BPF_RET | libc::BPF_K, 0, libc::SECCOMP_RET_ERRNO),
        ];
        let program = libc::sock_fprog { len: filter.len() as u16, filter: filter.as_mut_ptr() };
        let (on, unused): (libc::c_ulong, libc::c_ulong) = (1, 0);
        // SAFETY: the first call takes no pointer, and the second only reads `program` and `filter`, which outlive it.
        let has_failed = unsafe {
            libc::prctl(libc::PR_SET_NO_NEW_PRIVS, on, unused, unused, unused) != 0
                || libc::syscall(
                    libc::SYS_seccomp,
                    libc::SECCOMP_SET_MODE_FILTER,
                    libc::SECCOMP_FILTER_FLAG_SPEC_ALLOW,
                    &raw const program,
                ) != 0
        };
        if has_failed { Err(io::Error::last_os_error()) } else { Ok(()) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sync_does_not_reach_the_file() {
        // A pipe cannot be synced, so only a suppressed sync succeeds.
        let pipe = std::fs::File::from(std::os::fd::OwnedFd::from(io::pipe().unwrap().1));
        assert!(pipe.sync_all().is_err());
        let suppressed = std::thread::spawn(move || {
            Member::suppress_syncs()?;
            pipe.sync_all().and(pipe.sync_data())
        });
        suppressed.join().unwrap().unwrap();
    }
}
