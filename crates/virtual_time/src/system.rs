//! Replaces the C library's clocks, random bytes and processor count, for the simulation's thread alone.
//!
//! So `Instant::now`, hash maps and every library's random numbers follow from the seed, without a change to their code. Other
//! threads get the kernel's answers.

#![allow(unsafe_code)]

use libc::{c_int, c_uint, c_void, clockid_t, cpu_set_t, pid_t, size_t, ssize_t, timespec};
use std::cell::{Cell, RefCell};
use std::time::Duration;
use testkit::random::Random;

/// What the running machine's clocks show.
#[derive(Clone, Copy, Debug)]
pub struct Clocks {
    pub monotonic_ms: u64,
    /// Since 1970.
    pub wall_ms: u64,
}

impl Clocks {
    /// Code subtracts timeouts from the present instant.
    const UPTIME_MS: u64 = 1_000_000_000;
    /// The start of the year 2030.
    const START_WALL_MS: u64 = 1_893_456_000_000;

    /// True time, so long after the start.
    pub fn after(ms: u64) -> Self {
        Self { monotonic_ms: Self::UPTIME_MS + ms, wall_ms: Self::START_WALL_MS + ms }
    }
}

thread_local! {
    static CLOCKS: Cell<Option<Clocks>> = const { Cell::new(None) };
    static RANDOM: RefCell<Option<Random>> = const { RefCell::new(None) };
}

/// Takes the calling thread out of the real world, for the rest of its life.
pub fn enter(seed: u64, clocks: Clocks) {
    RANDOM.set(Some(Random::new(seed)));
    set_clocks(clocks);
}

pub fn set_clocks(clocks: Clocks) {
    CLOCKS.set(Some(clocks));
}

/// The processor time that the calling thread has really used.
pub fn processor_time() -> Duration {
    let mut time = timespec { tv_sec: 0, tv_nsec: 0 };
    // SAFETY: `time` is valid for a write.
    unsafe { libc::syscall(libc::SYS_clock_gettime, libc::CLOCK_THREAD_CPUTIME_ID, &raw mut time) };
    Duration::new(time.tv_sec.cast_unsigned(), time.tv_nsec as u32)
}

#[unsafe(no_mangle)]
unsafe extern "C" fn clock_gettime(clock: clockid_t, time: *mut timespec) -> c_int {
    let ms = match (CLOCKS.get(), clock) {
        (Some(clocks), libc::CLOCK_REALTIME | libc::CLOCK_REALTIME_COARSE) => clocks.wall_ms,
        (Some(clocks), _) => clocks.monotonic_ms,
        // SAFETY: the caller's arguments go to the kernel unchanged.
        (None, _) => {
            return unsafe { libc::syscall(libc::SYS_clock_gettime, clock, time) } as c_int;
        }
    };
    let ms = ms.cast_signed();
    // SAFETY: the caller passes a pointer that is valid for a write.
    unsafe { time.write(timespec { tv_sec: ms / 1000, tv_nsec: ms % 1000 * 1_000_000 }) };
    0
}

#[unsafe(no_mangle)]
unsafe extern "C" fn getrandom(buffer: *mut c_void, length: size_t, flags: c_uint) -> ssize_t {
    RANDOM.with_borrow_mut(|random| {
        let Some(random) = random else {
            // SAFETY: the caller's arguments go to the kernel unchanged.
            return unsafe { libc::syscall(libc::SYS_getrandom, buffer, length, flags) } as ssize_t;
        };
        for at in 0..length {
            // SAFETY: the caller passes a buffer of `length` bytes.
            unsafe { buffer.cast::<u8>().add(at).write(random.draw() as u8) };
        }
        length.cast_signed()
    })
}

/// A simulated node has one processor, wherever the simulation runs.
#[unsafe(no_mangle)]
unsafe extern "C" fn sched_getaffinity(pid: pid_t, size: size_t, set: *mut cpu_set_t) -> c_int {
    // SAFETY: the caller passes a set of `size` bytes.
    unsafe {
        set.cast::<u8>().write_bytes(0, size);
        if CLOCKS.get().is_some() {
            libc::CPU_SET(0, &mut *set);
            return 0;
        }
        libc::syscall(libc::SYS_sched_getaffinity, pid, size, set).min(0) as c_int
    }
}
