//! Changes a cluster setting, for ALTER SYSTEM and the dashboard.

use super::{Server, login_rules};
use core_domain::{DomainEvent, Feature};
use settings::registry::{SPECS, position};
use settings::system::{self, ClusterSettings, Source, SystemSettings};
use sql_error::{SqlError, SqlResult, sqlstate};

impl Server {
    /// Sets `name` to `value`. Without a value it is reset; without a name all are. `by` names the actor for the event.
    /// Returns warnings for the actor.
    ///
    /// # Errors
    /// 42704, 55P02 and 22023 for a wrong name or value; 58030 if the system range is unavailable.
    pub async fn alter_system(
        &self,
        name: Option<&str>,
        value: Option<&str>,
        by: &str,
    ) -> SqlResult<Vec<String>> {
        if value.is_some_and(|value| value.contains('\0')) {
            return Err(SqlError::new(
                sqlstate::CHARACTER_NOT_IN_REPERTOIRE,
                "invalid byte sequence for encoding \"UTF8\": 0x00",
            ));
        }
        let setting = name.map(system::changeable).transpose()?;
        let value =
            setting.zip(value).map(|(at, value)| system::normalise(at, value)).transpose()?;
        let name = setting.map(|at| SPECS[at].name);
        if name == Some("max_prepared_transactions") && value.is_some() {
            self.require_feature(Feature::PreparedLimit)?;
        }
        let is_on_by_default = || {
            SystemSettings::new(&self.config.settings, ClusterSettings::default())
                .requires_encryption()
        };
        if name == Some(system::REQUIRE_ENCRYPTION)
            && value.as_deref().map_or_else(is_on_by_default, |value| value == "on")
        {
            self.require_feature(Feature::RequiredEncryption)?;
            if !self.config.keys.as_ref().is_some_and(encryption::Keys::encrypts) {
                return Err(SqlError::new(
                    sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
                    "this node has no active encryption key",
                )
                .with_hint(
                    "Give every node the keys first. A node without them could not start again.",
                ));
            }
        }
        if let Some((login::AUTHORITIES, pem)) = name.zip(value.as_deref())
            && !pem.is_empty()
            && !tls::ClientAuthorities::is_readable_by_format_8(pem)
        {
            self.require_feature(core_domain::Feature::LateSql)?;
        }
        let mut roles = None;
        if name.is_some_and(|name| login::SETTINGS.contains(&name)) {
            roles = Some(self.catalog.refresh().await?);
        }
        let changed = self.settings.change(|values| {
            match (name, &value) {
                (Some(name), Some(value)) => drop(values.insert(name.to_owned(), value.clone())),
                (Some(name), None) => drop(values.remove(name)),
                (None, _) => values.retain(|name, _| survives_reset_all(name)),
            }
            roles.map_or(Ok(()), |catalog| login_rules::check_access(self, values, &catalog))
        });
        let mut before = changed.await?;
        before.retain(|name, _| !survives_reset_all(name));
        let names = name.map_or_else(|| before.into_keys().collect(), |name| vec![name.to_owned()]);
        let set = setting.zip(value.as_deref());
        let shown = set.map(|(at, value)| system::display(at, value));
        let mut warnings = Vec::from_iter(set.and_then(|(at, value)| settings::ignored(at, value)));
        if name == Some(login::RULES)
            && self.has_login_rules()
            && self.settings.current().text("privileges") != "enforced"
        {
            warnings.push("every role that logs in can make itself a superuser, because the setting \"privileges\" is 'open'".to_owned());
        }
        for name in names {
            tracing::info!(
                target: "sql::server::alter_system",
                setting = name, value = shown, by, "changed a cluster setting"
            );
            let source = position(&name).map(|at| self.settings.current().source(at));
            if let Some(source @ (Source::File | Source::Environment | Source::CommandLine)) =
                source
            {
                let source = source.as_str();
                warnings.push(format!("this node keeps the value of \"{name}\" from its {source}"));
            }
            let (value, by) = (shown.clone(), by.to_owned());
            self.config.events.publish(DomainEvent::SettingChanged { name, value, by });
        }
        Ok(warnings)
    }
}

/// The login settings are files in PostgreSQL. The default of `require_encryption` could keep decrypted nodes from starting.
fn survives_reset_all(name: &str) -> bool {
    login::SETTINGS.contains(&name) || name == system::REQUIRE_ENCRYPTION
}
