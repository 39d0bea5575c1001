//! Values that a proxy keeps for a session. It can read them, but cannot make or change one, or use it for another purpose or session.
//!
//! ```text
//! sealed   version (1), postcard of (purpose, lineage, value), HMAC-SHA-256 of both (32)
//! ```

use bytes::Bytes;
use core_domain::TokenKey;
use ddl::role::mac;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use sql_base::peer_messages::{decode, encode};
use sql_error::{SqlError, SqlResult, sqlstate};

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sealed(Bytes);

impl Sealed {
    pub fn size(&self) -> usize {
        self.0.len()
    }
}

/// The order of the variants is part of the format.
#[derive(Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Purpose {
    Ticket,
    Discovery,
    State,
    Volatile,
    CommitPoint,
}

#[derive(Clone, Copy)]
pub(crate) struct Seals {
    key: [u8; 32],
    /// Names a client's session on all nodes that it moves to. Zero for what belongs to no session.
    pub lineage: u64,
}

impl Seals {
    pub fn new(cluster_key: &TokenKey, lineage: u64) -> Self {
        Self { key: mac(cluster_key, b"sessions through a proxy"), lineage }
    }

    pub fn seal(&self, purpose: Purpose, value: &impl Serialize) -> Sealed {
        let mut sealed = Vec::from(encode(&(purpose, self.lineage, value)));
        sealed.extend(mac(&self.key, &sealed));
        Sealed(sealed.into())
    }

    /// # Errors
    /// 28000.
    pub fn open<T: DeserializeOwned>(&self, purpose: Purpose, sealed: &Sealed) -> SqlResult<T> {
        let opened = sealed.0.split_last_chunk::<32>().and_then(|(body, tag)| {
            // Comparing the MACs of the two tags tells nothing of where these differ.
            let is_genuine = mac(&self.key, tag) == mac(&self.key, &mac(&self.key, body));
            decode::<(Purpose, u64, T)>(is_genuine.then_some(body)?).ok()
        });
        match opened {
            Some((own, lineage, value)) if (own, lineage) == (purpose, self.lineage) => Ok(value),
            Some(_) | None => {
                Err(cannot_move("This cluster has not issued what the proxy has sent."))
            }
        }
    }
}

pub(crate) fn cannot_move(detail: &str) -> SqlError {
    let message = "the session cannot move to another node";
    SqlError::fatal(sqlstate::INVALID_AUTHORIZATION_SPECIFICATION, message).with_detail(detail)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_seal_opens_only_unchanged_for_its_cluster_session_and_purpose() {
        let seals = Seals::new(&[7; 32], 1);
        let sealed = seals.seal(Purpose::State, &42_u32);
        assert_eq!(seals.open::<u32>(Purpose::State, &sealed).unwrap(), 42);
        assert!(seals.open::<u32>(Purpose::Volatile, &sealed).is_err());
        for other in [Seals::new(&[8; 32], 1), Seals::new(&[7; 32], 2)] {
            assert!(other.open::<u32>(Purpose::State, &sealed).is_err());
        }
        for at in 0..sealed.size() {
            let mut changed = sealed.0.to_vec();
            changed[at] ^= 1;
            assert!(seals.open::<u32>(Purpose::State, &Sealed(changed.into())).is_err(), "{at}");
            assert!(seals.open::<u32>(Purpose::State, &Sealed(sealed.0.slice(..at))).is_err());
        }
    }
}
