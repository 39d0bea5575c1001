//! The values that hold on a whole node: those of its own components, and the defaults of its sessions.
//!
//! ```text
//! a flag of this node  ▶  ALTER SYSTEM  ▶  what the node derives from its machine  ▶  the registry's default
//! ```
//!
//! The first of these that has a value wins. Values are text in the form that `domain::normalise` gives.

use crate::domain;
use crate::registry::{SPECS, Scope, at, not_changeable, position, unrecognized};
use core_domain::Key;
use datum::TypeContext;
use serde::{Deserialize, Serialize};
use sql_error::{SqlError, SqlResult, sqlstate};
use std::collections::BTreeMap;
use std::str::FromStr;
use std::sync::Arc;
use std::time::Duration;
use system_tables::StatementRule;

pub const REQUIRE_ENCRYPTION: &str = "require_encryption";

/// What ALTER SYSTEM has stored.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterSettings {
    /// Rises with each change.
    pub version: u64,
    /// By the registry's names.
    pub values: BTreeMap<String, String>,
    /// The `version` that last changed the rules, or zero.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub rules_version: u64,
    /// Pins and blocks. The system range holds them apart, so that nodes read them only when they have changed.
    #[serde(default, skip_serializing_if = "<[_]>::is_empty")]
    pub rules: Arc<[StatementRule]>,
}

fn is_zero(version: &u64) -> bool {
    *version == 0
}

impl ClusterSettings {
    /// Where the system range holds them.
    pub fn key() -> Key {
        Key::system("settings")
    }

    /// Where it holds their `rules`, from format 9. They change only together with the settings' record.
    pub fn rules_key() -> Key {
        Key::system("statement_rules")
    }
}

/// What a node knows at its start.
#[derive(Clone, Debug, Default)]
pub struct NodeSettings {
    /// Later ones win.
    pub flags: Vec<Flag>,
    /// Defaults that depend on the machine, or on how the cluster was founded.
    pub defaults: Vec<(&'static str, String)>,
    /// The most that the machine allows, whatever is set.
    pub limits: Vec<(&'static str, u64)>,
    /// The cluster's settings, as this node last saw them.
    pub saved: ClusterSettings,
}

/// A value that one node was started with.
#[derive(Clone, Debug)]
pub struct Flag {
    pub name: &'static str,
    pub value: String,
    pub source: Source,
}

/// Where a node's value comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Source {
    Default,
    Cluster,
    File,
    Environment,
    CommandLine,
}

impl Source {
    /// As `pg_settings.source` shows it.
    pub fn as_str(self) -> &'static str {
        match self {
            Source::Default => "default",
            Source::Cluster => "cluster",
            Source::File => "configuration file",
            Source::Environment => "environment variable",
            Source::CommandLine => "command line",
        }
    }
}

impl Flag {
    /// # Errors
    /// As for ALTER SYSTEM.
    pub fn parse(name: &str, value: &str, source: Source) -> SqlResult<Self> {
        let setting = changeable(name)?;
        // Any node may lead. Leaders that disagree would add and remove replicas in turns, or ignore the hold.
        let name = SPECS[setting].name;
        if (catalog::placement::is_placement(name) || name == "hold_cluster_version")
            && source != Source::Cluster
        {
            let message =
                format!("parameter \"{name}\" cannot be set for one node: use ALTER SYSTEM SET");
            return Err(SqlError::new(sqlstate::CANT_CHANGE_RUNTIME_PARAM, message));
        }
        Ok(Self { name: SPECS[setting].name, value: normalise(setting, value)?, source })
    }
}

/// Every setting's value on this node, at one moment.
#[derive(Debug)]
pub struct SystemSettings {
    /// By position in the registry.
    values: Vec<(Arc<str>, Source)>,
    cluster: ClusterSettings,
}

impl Default for SystemSettings {
    fn default() -> Self {
        Self::new(&NodeSettings::default(), ClusterSettings::default())
    }
}

impl SystemSettings {
    pub fn new(node: &NodeSettings, cluster: ClusterSettings) -> Self {
        let values = SPECS.iter().map(|spec| (spec.default.into(), Source::Default)).collect();
        let mut own = Self { values, cluster: ClusterSettings::default() };
        for (name, value) in &node.defaults {
            own.values[known(name)].0 = value.as_str().into();
        }
        for (name, value) in &cluster.values {
            // Another release may have stored it.
            match Flag::parse(name, value, Source::Cluster) {
                Ok(stored) => own.values[known(stored.name)] = (stored.value.into(), stored.source),
                Err(error) => tracing::warn!(
                    target: "sql::settings::system",
                    name, %error, "ignoring a stored cluster setting"
                ),
            }
        }
        for flag in &node.flags {
            own.values[known(flag.name)] = (flag.value.as_str().into(), flag.source);
        }
        for (name, limit) in &node.limits {
            let asked: u64 = own.number(name);
            if asked > *limit {
                tracing::warn!(
                    target: "sql::settings::system",
                    name,
                    asked,
                    limit,
                    "this node's resources allow less than the setting asks for"
                );
                own.values[known(name)].0 = limit.to_string().into();
            }
        }
        own.fit_reserved_connections();
        // Tools take it for the size of the cache.
        let cache_blocks = own.number::<u64>("cache_memory") / 8;
        own.values[known("shared_buffers")].0 = cache_blocks.to_string().into();
        Self { cluster, ..own }
    }

    /// Ordinary roles keep at least one connection. By default they lose no more than a quarter, rounded up.
    fn fit_reserved_connections(&mut self) {
        const NAME: &str = "superuser_reserved_connections";
        let all: usize = self.number("max_connections");
        let most = if self.is_set(NAME) { all } else { all.div_ceil(4) };
        let reserved = self.number::<usize>(NAME).min(most).min(all.saturating_sub(1));
        self.values[known(NAME)].0 = reserved.to_string().into();
    }

    /// Whether a flag or ALTER SYSTEM gives the setting its value.
    ///
    /// # Panics
    /// If the registry has no such setting.
    pub fn is_set(&self, name: &str) -> bool {
        self.source(known(name)) != Source::Default
    }

    pub fn requires_encryption(&self) -> bool {
        self.text(REQUIRE_ENCRYPTION) == "on"
    }

    /// What these were made from.
    pub fn cluster(&self) -> &ClusterSettings {
        &self.cluster
    }

    /// # Panics
    /// If the registry has no such setting.
    pub fn text(&self, name: &str) -> &str {
        self.value(known(name))
    }

    /// In the setting's own unit.
    ///
    /// # Panics
    /// If the registry has no such setting, or its domain is not within `T`.
    pub fn number<T: FromStr>(&self, name: &str) -> T {
        self.text(name).parse().unwrap_or_else(|_| panic!("setting {name} is no such number"))
    }

    /// Of a setting in milliseconds.
    ///
    /// # Panics
    /// As [`number`](Self::number).
    pub fn duration(&self, name: &str) -> Duration {
        Duration::from_millis(self.number(name))
    }

    pub(super) fn value(&self, setting: usize) -> &Arc<str> {
        &self.values[setting].0
    }

    pub fn source(&self, setting: usize) -> Source {
        self.values[setting].1
    }
}

fn known(name: &str) -> usize {
    position(name).unwrap_or_else(|| panic!("setting {name} is not in the registry"))
}

/// The position of a setting that can have a value for a whole node.
///
/// # Errors
/// 42704 unknown, 55P02 fixed or of one session or transaction only.
pub fn changeable(name: &str) -> SqlResult<usize> {
    let setting = position(name).ok_or_else(|| unrecognized(name))?;
    let is_of_one_session = matches!(
        setting,
        at::CAUSAL_TOKEN
            | at::ROLE
            | at::TRANSACTION_ISOLATION
            | at::TRANSACTION_READ_ONLY
            | at::TRANSACTION_DEFERRABLE
    );
    match is_of_one_session || matches!(SPECS[setting].scope, Scope::Internal | Scope::Limit) {
        true => Err(not_changeable(SPECS[setting].name)),
        false => Ok(setting),
    }
}

/// # Errors
/// 22023 outside the setting's domain.
pub fn normalise(setting: usize, value: &str) -> SqlResult<String> {
    domain::normalise(&SPECS[setting], value, TypeContext::default().date_style)
}

/// A normalised value as SHOW prints it.
pub fn display(setting: usize, value: &str) -> String {
    domain::display(&SPECS[setting], value)
}
