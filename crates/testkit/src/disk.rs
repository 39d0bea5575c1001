//! A disk that hangs when a test says so: what writes to it waits, and cannot even be killed.
//!
//! ```text
//! image, a file with holes ─▶ loop device ─▶ ext4, mounted where a node keeps its data
//!
//! disk.hang()       the file system is frozen (FIFREEZE); what is in memory can still be read
//! disk.recover()    all that waited goes on
//! ```
//!
//! A frozen file system would outlive its test. So another process freezes it, and thaws it as soon
//! as this one says so or is gone, or after [`HANGING_SECONDS_MAX`].

use std::fs;
use std::io::Read;
use std::os::fd::AsRawFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use tempfile::NamedTempFile;

/// As large as it takes for a node not to save room.
pub const AMPLE_BYTES: u64 = 4 << 30;
const HANGING_SECONDS_MAX: u32 = 20;

/// Says when it is frozen; waits for the end of its input, or of the time.
const KEEP: &str =
    r#"fsfreeze --freeze "$0" || exit; echo; read -t "$1"; fsfreeze --unfreeze "$0""#;

/// Mounted for as long as it lives.
pub struct Disk {
    at: PathBuf,
    /// The process that will thaw it.
    keeper: Option<Child>,
}

impl Disk {
    /// An empty disk of `bytes` at `directory`.
    ///
    /// # Panics
    /// Without root's rights or loop devices.
    pub fn mount(directory: &Path, bytes: u64) -> Self {
        fs::create_dir_all(directory).expect("a directory");
        // The loop device keeps it when its name is gone.
        let image = NamedTempFile::new().expect("a temporary file");
        image.as_file().set_len(bytes).expect("a file with holes");
        // The usual journal would be written out first. Blocks kept for root would hide a full disk from a test.
        run(Command::new("mkfs.ext4")
            .args(["-q", "-F", "-J", "size=16", "-m", "0"])
            .arg(image.path()));
        run(Command::new("mount").args(["-o", "loop"]).args([image.path(), directory]));
        Self { at: directory.into(), keeper: None }
    }

    /// A faster one, which cannot hang.
    ///
    /// # Panics
    /// Without root's rights.
    pub fn mount_in_memory(directory: &Path, bytes: u64) -> Self {
        fs::create_dir_all(directory).expect("a directory");
        let options = format!("size={bytes},mode=700");
        run(Command::new("mount").args(["-t", "tmpfs", "-o", &options, "tmpfs"]).arg(directory));
        Self { at: directory.into(), keeper: None }
    }

    /// Until [`recover`](Self::recover).
    pub fn hang(&mut self) {
        assert!(self.keeper.is_none(), "it hangs already");
        let mut keeper = Command::new("bash")
            .args(["-c", KEEP])
            .arg(&self.at)
            .arg(HANGING_SECONDS_MAX.to_string())
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            // Whoever kills a test kills its process group.
            .process_group(0)
            .spawn()
            .expect("bash is installed");
        let frozen = keeper.stdout.take().expect("a pipe").read_exact(&mut [0]);
        self.keeper = Some(keeper);
        frozen.expect("the file system can be frozen");
    }

    /// # Panics
    /// If it has recovered by itself: the test took too long.
    pub fn recover(&mut self) {
        let mut keeper = self.keeper.take().expect("it hangs");
        let ended = keeper.try_wait().expect("a child");
        // Waiting closes its input, which it waits for.
        let thawed = keeper.wait().expect("a child");
        assert_eq!(ended, None, "it hung for longer than {HANGING_SECONDS_MAX} s");
        assert!(thawed.success(), "fsfreeze: {thawed}");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        if let Some(mut keeper) = self.keeper.take() {
            let _ = keeper.wait();
        }
        // Its node may still run.
        let _ = Command::new("umount").arg("--lazy").arg(&self.at).status();
    }
}

/// Takes every free byte of the small disk at `directory`, as another program would. Returns the file that holds them.
///
/// # Panics
/// If the file cannot grow for another reason.
pub fn fill(directory: &Path) -> PathBuf {
    let path = directory.join("filler");
    let file = fs::File::options().create(true).append(true).open(&path).expect("a file");
    for bytes in [16 << 20, 256 << 10, 1 << 10] {
        let grow = || {
            let end = file.metadata().expect("it is open").len().cast_signed();
            #[allow(unsafe_code)]
            // SAFETY: the descriptor is open for as long as `file` lives.
            unsafe {
                libc::posix_fallocate(file.as_raw_fd(), end, bytes)
            }
        };
        assert_eq!(std::iter::repeat_with(grow).find(|code| *code != 0), Some(libc::ENOSPC));
    }
    path
}

fn run(command: &mut Command) {
    let done = command.status().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    assert!(done.success(), "{command:?}, as root: {done}");
}
