//! How health reports the error that stops a background service.

use crate::error::{About, SqlError};
use crate::sqlstate;
use core_domain::services::{Blocker, ToBlocker};

impl ToBlocker for SqlError {
    fn to_blocker(&self) -> Blocker {
        match self.sqlstate.as_str() {
            _ if matches!(self.about, Some(About::Range(_))) => Blocker::UnavailableRange,
            sqlstate => of_sqlstate(sqlstate),
        }
    }
}

fn of_sqlstate(sqlstate: &str) -> Blocker {
    match sqlstate {
        sqlstate::LOCK_NOT_AVAILABLE | sqlstate::DEADLOCK_DETECTED => Blocker::Lock,
        sqlstate::DISK_FULL => Blocker::FullDisk,
        // A publisher can send any text as its SQLSTATE.
        _ if sqlstate.len() == 5 && sqlstate.bytes().all(|byte| byte.is_ascii_alphanumeric()) => {
            Blocker::Error(Some(sqlstate.to_owned()))
        }
        _ => Blocker::Error(None),
    }
}
