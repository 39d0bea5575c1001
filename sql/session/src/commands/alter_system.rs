//! ALTER SYSTEM, and how a session takes over what it has changed.

use super::Session;
use super::command::setting_text;
use super::transaction::Block;
use settings::registry::SPECS;
use settings::{Identity, system};
use sql_base::{SqlError, SqlResult};
use syntax::options::SettingValue;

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
        let Identity { user: role, actor, .. } = self.effective.identity.clone();
        if !actor.is_superuser(&*self.catalog_for_checks().await?) {
            return Err(SqlError::new("42501", "must be superuser to execute ALTER SYSTEM"));
        }
        let value = match (name, value) {
            (Some(name), SettingValue::Values(values)) => {
                Some(setting_text(SPECS[system::changeable(name)?].name, values)?)
            }
            _ => None,
        };
        let by = format!("role \"{role}\"");
        for warning in self.server.alter_system(name, value.as_deref(), &by).await? {
            self.core.warn_once(&warning);
        }
        self.follow_system_settings();
        Ok(())
    }

    /// Before a statement is planned, bound or executed: settings that the session has not set itself follow the node's.
    /// A transaction keeps those that it began with.
    #[inline]
    pub fn follow_system_settings(&mut self) {
        if self.system_version != self.server.settings.version() && self.txn.block == Block::None {
            let system = self.server.settings.current();
            self.system_version = system.cluster().version;
            self.core.settings.lock().follow(system);
            self.renew_effective();
        }
    }
}
