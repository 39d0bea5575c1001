//! Encryption in the extension `pgcrypto`. <https://www.postgresql.org/docs/18/pgcrypto.html>
//!
//! ```text
//! ciphers.rs      block ciphers and their modes     raw.rs          encrypt and decrypt
//! armor.rs        ASCII armor                       packets.rs      the framing of OpenPGP (RFC 4880)
//! messages.rs     encrypted messages                options.rs      the options of the pgp_ functions
//! password.rs     keys from passwords               keys.rs         the packets of public and secret keys
//! public_key.rs   RSA and Elgamal                   modular.rs      constant-time arithmetic
//! session_key.rs  padding and checksum              compression.rs  ZIP and ZLIB
//! ```
//!
//! Ciphers, modes, hashes and arithmetic are RustCrypto's. `docs/design/security.md` says why the framing is not a library's.

mod armor;
mod ciphers;
mod compression;
mod keys;
mod messages;
mod modular;
mod options;
mod packets;
mod password;
mod public_key;
mod raw;
mod session_key;

use expr::registry::Registry;
use sql_error::{SqlError, sqlstate};

/// The data that a library gets between two checks for cancellation. A multiple of every cipher's block.
const CHUNK_BYTES: usize = 64 << 10;

/// Key material, which is overwritten when dropped.
type Secret = zeroize::Zeroizing<Vec<u8>>;

pub(crate) fn register(r: &mut Registry) {
    raw::register(r);
    armor::register(r);
    messages::register(r);
}

/// 39000, which pgcrypto raises for nearly every failure.
fn failure(message: impl Into<String>) -> SqlError {
    SqlError::new(sqlstate::EXTERNAL_ROUTINE_INVOCATION_EXCEPTION, message)
}

/// One error for all that can be wrong with a message, so that it tells an attacker nothing about the plain text.
fn corrupt() -> SqlError {
    failure("Wrong key or corrupt data")
}

fn random_bytes(count: usize) -> Vec<u8> {
    let mut random = vec![0; count];
    rand::fill(&mut random[..]);
    random
}
