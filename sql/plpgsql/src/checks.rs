//! The settings whose names begin with `plpgsql.`, which turn optional checks on and off.

use datum::SqlType;
use datum::blanks::TrimBlanks;
use executor::nested::Nested;
use sql_error::{SqlError, SqlResult};

/// How `plpgsql.extra_errors` and `plpgsql.extra_warnings` treat a doubtful construct.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ExtraCheck {
    Off,
    Warning,
    Error,
}

impl ExtraCheck {
    pub fn named(check: &str, host: &dyn Nested) -> Self {
        let is_listed = |name| {
            let list = setting(name, host).unwrap_or_default();
            list.split(',').any(|item| ["all", check].contains(&item.trim_blanks()))
        };
        if is_listed("plpgsql.extra_errors") {
            Self::Error
        } else if is_listed("plpgsql.extra_warnings") {
            Self::Warning
        } else {
            Self::Off
        }
    }

    pub fn report(self, problem: SqlError, host: &dyn Nested) -> SqlResult<()> {
        match self {
            Self::Off => {}
            Self::Warning => host.eval().facts.warn(&problem.message),
            Self::Error => return Err(problem),
        }
        Ok(())
    }
}

/// A setting's value in lower case.
pub(super) fn setting(name: &str, host: &dyn Nested) -> Option<String> {
    Some(host.eval().facts.setting(name).ok()??.to_ascii_lowercase())
}

pub(super) fn switch(name: &str, host: &dyn Nested) -> Option<bool> {
    let value = datum::text::parse(&SqlType::Bool.into(), &setting(name, host)?, host.eval().types);
    value.ok()?.as_bool()
}
