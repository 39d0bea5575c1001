//! The values that a session takes along when it moves to another node.

use super::{Settings, Slot};
use crate::registry::{SPECS, Scope, at, position};
use sql_error::SqlResult;
use std::sync::Arc;

/// A setting's name, its reset value and its session value.
pub type SavedSetting = (String, Option<Arc<str>>, Option<Arc<str>>);

/// The server derives these, or they belong to a transaction.
const DERIVED: [usize; 6] = [
    at::CAUSAL_TOKEN,
    at::LAST_GUARANTEE,
    at::IS_SUPERUSER,
    at::TRANSACTION_ISOLATION,
    at::TRANSACTION_READ_ONLY,
    at::TRANSACTION_DEFERRABLE,
];

fn is_saved(at: usize) -> bool {
    !DERIVED.contains(&at)
        && (SPECS[at].scope == Scope::Session || matches!(at, at::SESSION_AUTHORIZATION | at::ROLE))
}

impl Settings {
    /// Rises whenever [`saved`](Self::saved) may have changed.
    pub fn edition(&self) -> u64 {
        self.edition
    }

    /// As they are if the running transaction commits.
    pub fn saved(&self) -> Vec<SavedSetting> {
        let known =
            self.slots.iter().enumerate().filter(|(at, slot)| {
                is_saved(*at) && (slot.reset.is_some() || slot.session.is_some())
            });
        let known = known.map(|(at, slot)| (SPECS[at].name, slot));
        let custom = self.custom.iter().map(|(name, slot)| (name.as_str(), slot));
        let save = |(name, slot): (&str, &Slot)| {
            (name.to_owned(), slot.reset.clone(), slot.session.clone())
        };
        known.chain(custom).map(save).collect()
    }

    /// Replaces the values of a new session. The caller has checked that the session may take the roles among them.
    ///
    /// # Errors
    /// 42704 for a setting that this release does not have.
    pub fn restore(&mut self, saved: Vec<SavedSetting>) -> SqlResult<()> {
        let own = self.slots.iter_mut().enumerate().filter(|(at, _)| is_saved(*at));
        own.for_each(|(_, slot)| *slot = Slot::default());
        self.custom.clear();
        for (name, reset, session) in saved {
            self.resolve(&name)?;
            let slot = Slot { reset, session, local: None };
            match position(&name) {
                Some(at) => self.slots[at] = slot,
                None => drop(self.custom.insert(name, slot)),
            }
        }
        self.edition += 1;
        self.choose_version()
    }
}
