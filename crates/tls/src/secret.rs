//! The cluster secret and its file: one secret on each line, two at most. Blank lines and `#` comments are skipped.

use crate::{Authority, Result, error, file_error};
use ring::rand::{SystemRandom, generate};
use std::collections::HashSet;
use std::fs::File;
use std::io::Read;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

const FILE_BYTES_MAX: u64 = 4096;
/// 128 bits, as hexadecimal digits.
const SECRET_CHARS_MIN: usize = 32;
/// The shortest secret has 29 runs of four characters. Random ones hardly ever share a pattern.
const PATTERNS_MIN: usize = 24;

/// 256 random bits, as hexadecimal digits.
///
/// # Errors
/// The system has no randomness.
pub fn new_secret() -> Result<String> {
    let bytes: [u8; 32] = generate(&SystemRandom::new()).map_err(error)?.expose();
    Ok(hex(&bytes))
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The authority of each secret in the file, in its order.
///
/// # Errors
/// The file is unreadable, has no secret or more than two, or has a weak one. No error shows a secret.
pub fn read_authorities(path: &Path) -> Result<Vec<Authority>> {
    read_secrets(path)?.iter().map(|secret| Authority::derive(secret)).collect()
}

/// # Errors
/// As [`read_authorities`].
pub fn read_secrets(path: &Path) -> Result<Vec<String>> {
    let failed = |cause| file_error(path, cause);
    let (file, mut text) = (File::open(path).map_err(failed)?, String::new());
    let is_public = file.metadata().map_err(failed)?.permissions().mode() & 0o004 != 0;
    file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text).map_err(failed)?;
    let lines = text.trim_start_matches('\u{feff}').lines().map(str::trim);
    let secrets: Vec<&str> =
        lines.filter(|line| !line.is_empty() && !line.starts_with('#')).collect();
    if !(1..=2).contains(&secrets.len()) || text.len() as u64 > FILE_BYTES_MAX {
        return Err(file_error(path, "it must hold one or two secrets, each on a line of its own"));
    }
    if let Some(why) = secrets.iter().find_map(|secret| weakness(secret)) {
        return Err(file_error(
            path,
            format_args!("the secret is weak, because {why}: make one with `shanghai secret new`"),
        ));
    }
    if is_public {
        tracing::warn!(file = %path.display(), "every user of this machine can read this secret: chmod o-r it");
    }
    Ok(secrets.into_iter().map(str::to_owned).collect())
}

/// Any client can get a certificate that the authority has signed, and test guesses against it. So the secret must be
/// random. That cannot be proven, but the usual ways of typing one are recognized.
fn weakness(secret: &str) -> Option<&'static str> {
    let steps: Vec<u8> =
        secret.as_bytes().windows(2).map(|pair| pair[1].wrapping_sub(pair[0])).collect();
    if secret.len() < SECRET_CHARS_MIN {
        Some("it has fewer than 32 characters")
    } else if !secret.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"+/=-_".contains(&byte)) {
        Some("it is neither hexadecimal nor Base64")
    } else if HashSet::<&[u8]>::from_iter(steps.windows(3)).len() < PATTERNS_MIN {
        Some("it repeats a pattern")
    } else if !secret.bytes().any(|byte| byte.is_ascii_digit() || byte.is_ascii_uppercase()) {
        Some("it looks like words")
    } else {
        None
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(text: &str) -> Result<Vec<Authority>> {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), text).unwrap();
        read_authorities(file.path())
    }

    #[test]
    fn typed_secrets_are_refused_without_being_shown() {
        for secret in [
            "hunter2",
            &"a1".repeat(40),
            &"Password".repeat(8),
            &"0123456789abcdef".repeat(4),
            "abcdefghijklmnopqrstuvwxyz0123456789",
            "correct horse battery staple and 4 more words",
            "correct-horse-battery-staple-and-more-words",
        ] {
            let refusal = read(secret).err().expect(secret).to_string();
            assert!(refusal.contains("weak") && !refusal.contains(secret), "{refusal}");
        }
    }

    #[test]
    fn a_file_holds_one_or_two_secrets_however_it_was_saved() {
        let [a, b] = [(); 2].map(|()| new_secret().unwrap());
        let ids = |text: String| {
            Vec::from_iter(read(&text).unwrap().iter().map(|one| one.id().to_owned()))
        };
        let both = ids(format!("{a}\n{b}"));
        assert_ne!(both[0], both[1]);
        assert_eq!(ids(format!("\u{feff}# old\r\n{a} \r\n\r\n{b}\r\n")), both);
        assert_eq!(ids(format!("{a}\n")), both[..1]);
        assert!(read("").is_err() && read(&format!("{a}\n{b}\n{a}")).is_err());
        assert!(read("q0Zk3+Jx8mT1vB7nWc5/Hs2LyR9eUd4gAf6PiOtKNXE=").is_ok(), "Base64");
    }
}
