//! ALTER SYSTEM, and how a session takes over what it has changed.

use super::Session;
use super::command::setting_text;
use super::transaction::Block;
use crate::error::{SqlError, SqlResult};
use crate::settings::registry::{SPECS, position};
use crate::settings::system::{self, Source};
use core_domain::DomainEvent;
use planner::SettingValue;

impl Session {
    /// `name`: `None` resets all.
    pub(super) async fn alter_system(
        &mut self,
        name: Option<&str>,
        value: &SettingValue,
    ) -> SqlResult<()> {
        if self.txn.block != Block::None {
            return Err(SqlError::new(
                "25001",
                "ALTER SYSTEM cannot run inside a transaction block",
            ));
        }
        let role = self.core.current_user();
        // A user that trust has admitted without a role has every right.
        if self.catalog().await?.role_named(&role).is_some_and(|role| !role.superuser) {
            return Err(SqlError::new("42501", "must be superuser to execute ALTER SYSTEM"));
        }
        let setting = name.map(system::changeable).transpose()?;
        let value = match (setting, value) {
            (Some(at), SettingValue::Values(values)) => {
                Some(system::normalise(at, &setting_text(SPECS[at].name, values)?)?)
            }
            _ => None,
        };
        let name = setting.map(|at| SPECS[at].name);
        let changed = self.server.settings.change(|values| match (name, &value) {
            (Some(name), Some(value)) => drop(values.insert(name.to_owned(), value.clone())),
            (Some(name), None) => drop(values.remove(name)),
            (None, _) => values.clear(),
        });
        let before = changed.await?;
        let names = name.map_or_else(|| before.into_keys().collect(), |name| vec![name.to_owned()]);
        let shown = setting.zip(value.as_deref()).map(|(at, value)| system::display(at, value));
        for name in names {
            tracing::info!(setting = name, value = shown, %role, "changed a cluster setting");
            self.warn_if_overridden(&name);
            let (value, role) = (shown.clone(), role.to_string());
            self.server.config.events.publish(DomainEvent::SettingChanged { name, value, role });
        }
        if let Some(warning) =
            setting.zip(value).and_then(|(at, value)| crate::settings::ignored(at, &value))
        {
            self.core.warn_once(&warning);
        }
        self.follow_system_settings();
        Ok(())
    }

    fn warn_if_overridden(&self, name: &str) {
        let source = position(name).map(|at| self.server.settings.current().source(at));
        if let Some(source @ (Source::File | Source::Environment | Source::CommandLine)) = source {
            let source = source.as_str();
            self.core
                .warn_once(&format!("this node keeps the value of \"{name}\" from its {source}"));
        }
    }

    /// Before each statement: settings that the session has not set itself follow the node's.
    #[inline]
    pub(super) fn follow_system_settings(&mut self) {
        if self.system_version != self.server.settings.version() {
            let system = self.server.settings.current();
            self.system_version = system.cluster().version;
            self.core.settings.lock().follow(system);
            self.renew_effective();
        }
    }
}
