//! How much memory this process has left, by the measures for which the kernel would end it.
//!
//! | Limit | Measure in `/proc/self/statm` |
//! |---|---|
//! | The machine's memory, or that of a control group | Resident pages that no file backs |
//! | `ulimit -d` | Private writable mappings |
//! | `ulimit -v` | All mappings |
//!
//! Unlike a sum of allocations, these include RocksDB, the stacks and fragmentation.

use anyhow::{Context, Result};
use metering::{Gauge, OutOfMemory};
use std::fs::File;
use std::os::unix::fs::FileExt;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::Command;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

/// Large statements leave one part in so many of each limit to the rest of the node.
const RESERVED_SHARE: usize = 8;

/// A statement that grows by less is never refused.
const UNCLAIMED_BYTES: usize = 1 << 20;

/// For so long, a measurement serves claims that together take up to one part in so many of what it found.
const MEASUREMENT_AGE_MAX: Duration = Duration::from_millis(10);
const UNMEASURED_SHARE: usize = 4;

/// Makes statements fail with 53200 before the process reaches a limit. It must be called first, since it may restart the program.
pub fn install() -> Result<()> {
    let Ok(statm) = File::open("/proc/self/statm") else { return Ok(()) };
    let limits = std::fs::read_to_string("/proc/self/limits").unwrap_or_default();
    let soft = |name: &str| -> Option<usize> {
        limits
            .lines()
            .find_map(|line| line.strip_prefix(name)?.split_whitespace().next()?.parse().ok())
    };
    let (data, mapped) = (soft("Max data size"), soft("Max address space"));
    if data.or(mapped).is_some() {
        unmap_freed_memory()?;
    }
    let resident = admin::memory_limit(Path::new("/")).map(|limit| limit.bytes as usize);
    let claims =
        Mutex::new(Claims { open_bytes: 0, unmeasured_bytes: 0, measured: Instant::now() });
    metering::install(Process { statm, resident, data, mapped, claims }, UNCLAIMED_BYTES);
    Ok(())
}

/// jemalloc keeps freed memory mapped, where it would count against a limit on mappings for good. It reads its options before
/// `main`, so the program replaces itself.
fn unmap_freed_memory() -> Result<()> {
    const OPTIONS: &str = "MALLOC_CONF";
    let given = std::env::var(OPTIONS).unwrap_or_default();
    if given.contains("retain:") {
        return Ok(());
    }
    let mut args = std::env::args_os();
    let error = Command::new(std::env::current_exe()?)
        .arg0(args.next().unwrap_or_default())
        .args(args)
        .env(OPTIONS, format!("retain:false,{given}").trim_end_matches(','))
        .exec();
    Err(error).context("restarting with MALLOC_CONF=retain:false")
}

/// The limits are in bytes.
struct Process {
    statm: File,
    resident: Option<usize>,
    data: Option<usize>,
    mapped: Option<usize>,
    claims: Mutex<Claims>,
}

struct Claims {
    open_bytes: usize,
    /// What may still be claimed without measuring again.
    unmeasured_bytes: usize,
    measured: Instant,
}

impl Gauge for Process {
    fn claim(&self, bytes: usize) -> Result<(), OutOfMemory> {
        self.try_claim(bytes).or_else(|_| {
            return_freed_pages();
            self.try_claim(bytes)
        })
    }

    fn release(&self, bytes: usize) {
        self.claims().open_bytes -= bytes;
    }
}

impl Process {
    fn try_claim(&self, bytes: usize) -> Result<(), OutOfMemory> {
        let mut claims = self.claims();
        if bytes > claims.unmeasured_bytes || claims.measured.elapsed() > MEASUREMENT_AGE_MAX {
            let left_bytes =
                self.left_bytes().unwrap_or(usize::MAX).saturating_sub(claims.open_bytes);
            (claims.unmeasured_bytes, claims.measured) =
                (left_bytes / UNMEASURED_SHARE, Instant::now());
            if bytes > left_bytes {
                return Err(OutOfMemory { wanted_bytes: bytes, left_bytes });
            }
        }
        claims.unmeasured_bytes = claims.unmeasured_bytes.saturating_sub(bytes);
        claims.open_bytes += bytes;
        Ok(())
    }

    fn claims(&self) -> MutexGuard<'_, Claims> {
        self.claims.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Below the nearest limit. `None` if that is unknown.
    fn left_bytes(&self) -> Option<usize> {
        let mut line = [0; 160];
        let length = self.statm.read_at(&mut line, 0).ok()?;
        let fields = str::from_utf8(&line[..length]).ok()?.split_whitespace();
        let pages: Vec<usize> = fields.map_while(|field| field.parse().ok()).collect();
        let [mapped, resident, of_files, _, _, data, ..] = pages[..] else { return None };
        let left = |(limit, pages): (Option<usize>, usize)| {
            limit.map(|limit| (limit - limit / RESERVED_SHARE).saturating_sub(pages * page_bytes()))
        };
        let anonymous = resident.saturating_sub(of_files);
        [(self.resident, anonymous), (self.data, data), (self.mapped, mapped)]
            .into_iter()
            .filter_map(left)
            .min()
    }
}

#[allow(unsafe_code)]
fn page_bytes() -> usize {
    // SAFETY: it has no preconditions.
    unsafe { libc::sysconf(libc::_SC_PAGESIZE) as usize }
}

/// jemalloc would keep them for some seconds. Arena 4096 stands for all.
#[allow(unsafe_code)]
fn return_freed_pages() {
    use std::ptr::null_mut;
    // SAFETY: this control neither reads nor writes a value.
    unsafe {
        tikv_jemalloc_sys::mallctl(
            c"arena.4096.purge".as_ptr(),
            null_mut(),
            null_mut(),
            null_mut(),
            0,
        )
    };
}
