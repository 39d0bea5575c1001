//! The records of prepared transactions.
//!
//! ```text
//! /system/prepared/by_id/<txn>      its writes and locks; empty once it is rolled back, deleted once it is committed
//! /system/prepared/by_id/<txn>/<n>  its entry in a change log, if that does not fit above; deleted at its end
//! /system/prepared/by_name/<name>   what SQL knows about it; deleted at its end
//! ```
//!
//! The first is the primary key of both the commit that prepares the transaction and the commit that finishes it. Leaders
//! recognize the two by that key.

use crate::id::TxnId;
use crate::key::{Key, SYSTEM_PREFIX, Span};

const BY_ID: &str = "prepared/by_id/";
const BY_NAME: &str = "prepared/by_name/";

/// How a prepared transaction ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    Commit,
    Rollback,
}

pub fn record_key(txn: TxnId) -> Key {
    Key::system(&format!("{BY_ID}{:020}", txn.0))
}

/// These follow the transaction's [`record_key`] in order.
pub fn overflow_key(txn: TxnId, number: u32) -> Key {
    Key::system(&format!("{BY_ID}{:020}/{number:010}", txn.0))
}

/// The transaction whose [`record_key`] this is.
pub fn recorded_at(key: &Key) -> Option<TxnId> {
    let digits = key.as_slice().strip_prefix(&[SYSTEM_PREFIX])?.strip_prefix(BY_ID.as_bytes())?;
    std::str::from_utf8(digits).ok()?.parse().ok().map(TxnId)
}

/// It sorts after every [`record_key`].
pub fn name_key(name: &str) -> Key {
    Key::system(&format!("{BY_NAME}{name}"))
}

pub fn names_span() -> Span {
    Span::prefix(Key::system(BY_NAME))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_record_key_names_a_transaction() {
        assert_eq!(recorded_at(&record_key(TxnId(42))), Some(TxnId(42)));
        assert_eq!(recorded_at(&overflow_key(TxnId(42), 0)), None);
        assert_eq!(recorded_at(&name_key("42")), None);
        assert!(record_key(TxnId(u64::MAX)) < name_key(""));
        assert!(names_span().contains(&name_key("")));
    }
}
