//! The options of CREATE and ALTER SUBSCRIPTION.

use crate::feeds::options::{check_streaming, is_origin_none, refuse_two_phase};
use crate::feeds::slots::check_name;
use catalog::feeds::Subscription;
use datum::Lsn;
use schema_changes::publication::boolean_option;
use sql_error::{SqlError, SqlResult, sqlstate};

/// Those that have not been used yet.
pub(crate) struct Options(pub Vec<(String, String)>);

impl Options {
    pub fn flag(&mut self, name: &str, default: bool) -> SqlResult<bool> {
        self.take(name).map_or(Ok(default), |value| boolean_option(name, &value))
    }

    /// NONE is `None`.
    pub fn position(&mut self, name: &str, default: Option<Lsn>) -> SqlResult<Option<Lsn>> {
        match self.take(name).as_deref() {
            None => Ok(default),
            Some("none") => Ok(None),
            Some(text) => Ok(Some(text.parse()?)),
        }
    }

    /// Uses those that a subscription keeps.
    pub fn store_in(&mut self, subscription: &mut Subscription) -> SqlResult<()> {
        if let Some(slot) = self.take("slot_name") {
            subscription.slot = Some(slot).filter(|name| name != "none");
        }
        subscription.slot.iter().try_for_each(|name| check_name(name))?;
        let stored = &mut subscription.options;
        for (name, flag) in [
            ("binary", &mut stored.is_binary),
            ("disable_on_error", &mut stored.disables_on_error),
            ("password_required", &mut stored.requires_password),
            ("run_as_owner", &mut stored.runs_as_owner),
            ("failover", &mut stored.has_failover),
            ("mirror", &mut stored.is_mirror),
        ] {
            *flag = self.flag(name, *flag)?;
        }
        stored.stop_at = self.position("stop_lsn", stored.stop_at)?;
        if let Some(seconds) = self.take("stop_timeout") {
            let seconds = (seconds != "none").then(|| seconds.parse::<u32>()).transpose();
            stored.stop_timeout_s = seconds.map_err(|_| {
                SqlError::new(
                    sqlstate::INVALID_PARAMETER_VALUE,
                    "stop_timeout must be a number of seconds, or NONE",
                )
            })?;
        }
        if let Some(origin) = self.take("origin") {
            stored.skips_replicated = is_origin_none(&origin)?;
        }
        // Every commit is synchronous, which any value allows.
        self.take("synchronous_commit");
        self.take("streaming").iter().try_for_each(|value| check_streaming(value))?;
        self.take("two_phase").iter().try_for_each(|value| refuse_two_phase(value))
    }

    /// # Errors
    /// 42601 if one is left.
    pub fn finish(self) -> SqlResult<()> {
        match self.0.first() {
            Some((name, _)) => Err(SqlError::new(
                sqlstate::SYNTAX_ERROR,
                format!("unrecognized subscription parameter: \"{name}\""),
            )),
            None => Ok(()),
        }
    }

    fn take(&mut self, name: &str) -> Option<String> {
        Some(self.0.remove(self.0.iter().position(|(own, _)| own == name)?).1)
    }
}
