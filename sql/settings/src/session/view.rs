//! The rows of `pg_settings`.

use super::Settings;
use crate::registry::{Domain, Scope, Unit, is_for_superusers};
use system_tables::SettingInfo;

impl Settings {
    /// By name.
    pub fn infos(&self) -> Vec<SettingInfo> {
        let infos = self.readable().map(|(at, spec)| SettingInfo {
            name: spec.name.to_owned(),
            value: self.get(at).to_string(),
            unit: unit(spec.domain).map(str::to_owned),
            category: "Settings".to_owned(),
            description: spec.description.to_owned(),
            context: match spec.scope {
                Scope::Session if is_for_superusers(at) => "superuser",
                Scope::Session => "user",
                Scope::Limit => "superuser",
                Scope::Node => "sighup",
                Scope::Internal => "internal",
            }
            .to_owned(),
            kind: match spec.domain {
                Domain::Bool => "bool",
                Domain::Int { .. } => "integer",
                Domain::Real { .. } => "real",
                Domain::Enum(_) => "enum",
                Domain::Text
                | Domain::TimeZone
                | Domain::DateStyle
                | Domain::SearchPath
                | Domain::ClientEncoding
                | Domain::CausalToken
                | Domain::BackupUrl
                | Domain::Words(_)
                | Domain::Login
                | Domain::Localities
                | Domain::TextSearchConfig
                | Domain::LogFilter => "string",
            }
            .to_owned(),
            source: self.source(at).to_owned(),
            min: match spec.domain {
                Domain::Int { min, .. } => Some(min.to_string()),
                Domain::Real { min, .. } => Some(min.to_string()),
                _ => None,
            },
            max: match spec.domain {
                Domain::Int { max, .. } => Some(max.to_string()),
                Domain::Real { max, .. } => Some(max.to_string()),
                _ => None,
            },
            choices: match spec.domain {
                Domain::Enum(values) => values.iter().map(|v| (*v).to_owned()).collect(),
                _ => Vec::new(),
            },
            boot_value: spec.default.to_owned(),
            reset_value: self.reset_value(at).to_owned(),
            pending_restart: false,
        });
        let mut infos: Vec<SettingInfo> = infos.collect();
        infos.sort_by_key(|info| info.name.to_ascii_lowercase());
        infos
    }
}

fn unit(domain: Domain) -> Option<&'static str> {
    match domain {
        Domain::Int { unit, .. } => match unit {
            Unit::None => None,
            Unit::Milliseconds => Some("ms"),
            Unit::Seconds => Some("s"),
            Unit::Minutes => Some("min"),
            Unit::Bytes => Some("B"),
            Unit::Kilobytes => Some("kB"),
            Unit::Megabytes => Some("MB"),
            Unit::Blocks => Some("8kB"),
        },
        _ => None,
    }
}
