//! Where a keyring comes from, and the one that a node uses now.

use crate::{EncryptionError, KeyId, Keyring, Result};
use parking_lot::RwLock;
use std::fs::File;
use std::io::{self, Read};
use std::path::PathBuf;
use std::process::{Child, Command, Stdio};
use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};
use zeroize::Zeroizing;

const TEXT_BYTES_MAX: usize = 64 << 10;
const COMMAND_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(10);

#[derive(Clone, Debug)]
pub enum KeySource {
    File(PathBuf),
    /// A shell command that prints the keyring. Errors do not quote it, because it may contain a credential.
    Command(String),
}

/// A keyring that can be replaced. Clones share it.
#[derive(Clone, Debug, Default)]
pub struct Keys(Arc<RwLock<Arc<Keyring>>>);

impl Keys {
    pub fn new(keyring: Keyring) -> Self {
        Self(Arc::new(RwLock::new(Arc::new(keyring))))
    }

    pub fn current(&self) -> Arc<Keyring> {
        self.0.read().clone()
    }

    /// Whether new files get a key.
    pub fn encrypts(&self) -> bool {
        self.current().active() != KeyId::Plain
    }

    pub fn replace(&self, keyring: Keyring) {
        *self.0.write() = Arc::new(keyring);
    }
}

impl KeySource {
    /// Blocks while the command runs.
    ///
    /// # Errors
    /// `Source`.
    pub fn load(&self) -> Result<Keyring> {
        let (name, text) = match self {
            Self::File(path) => (path.display().to_string(), File::open(path).and_then(read)),
            Self::Command(command) => ("the key command".to_owned(), run(command, COMMAND_TIMEOUT)),
        };
        let keyring = text.map_err(|error| error.to_string()).and_then(|text| text.parse());
        keyring.map_err(|reason| EncryptionError::Source(format!("{name}: {reason}")))
    }
}

fn read(from: impl Read) -> io::Result<Zeroizing<String>> {
    let mut text = Zeroizing::new(String::with_capacity(TEXT_BYTES_MAX + 1));
    if from.take(TEXT_BYTES_MAX as u64 + 1).read_to_string(&mut text)? > TEXT_BYTES_MAX {
        return Err(io::Error::other("the text is longer than 64 kB"));
    }
    Ok(text)
}

fn run(command: &str, timeout: Duration) -> io::Result<Zeroizing<String>> {
    let mut child = Command::new("/bin/sh")
        .args(["-c", command])
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .spawn()?;
    let output = output_of(&mut child, timeout);
    child.kill()?;
    child.wait()?;
    output
}

fn output_of(child: &mut Child, timeout: Duration) -> io::Result<Zeroizing<String>> {
    let (began, pipe) = (Instant::now(), child.stdout.take().ok_or(io::ErrorKind::BrokenPipe)?);
    let reader = thread::Builder::new().name("key-command".to_owned()).spawn(|| read(pipe))?;
    while began.elapsed() < timeout {
        if let Some(status) = child.try_wait()?.filter(|_| reader.is_finished()) {
            let text = reader.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?;
            return if status.success() {
                Ok(text)
            } else {
                Err(io::Error::other(status.to_string()))
            };
        }
        thread::sleep(POLL_INTERVAL);
    }
    Err(io::Error::other(format!("it did not finish within {timeout:?}")))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_command_must_succeed_in_time_and_print_little() {
        let failure = |command, timeout| run(command, timeout).unwrap_err().to_string();
        assert_eq!(*run("echo plain", COMMAND_TIMEOUT).unwrap(), "plain\n");
        assert_eq!(failure("echo plain; exit 3", COMMAND_TIMEOUT), "exit status: 3");
        assert!(failure("yes", COMMAND_TIMEOUT).contains("64 kB"));
        assert!(failure("exec sleep 60", POLL_INTERVAL).contains("did not finish"));
    }
}
