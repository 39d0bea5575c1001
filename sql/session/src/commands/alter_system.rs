//! ALTER SYSTEM.

use super::command::setting_text;
use crate::state::Session;
use crate::state::transaction::Block;
use settings::registry::SPECS;
use settings::{Identity, system};
use sql_error::{SqlError, SqlResult, sqlstate};
use syntax::options::SettingValue;

/// `name`: `None` resets all.
pub(super) async fn alter_system(
    session: &mut Session,
    name: Option<&str>,
    value: &SettingValue,
) -> SqlResult<()> {
    if session.txn.block != Block::None {
        return Err(SqlError::new(
            sqlstate::ACTIVE_SQL_TRANSACTION,
            "ALTER SYSTEM cannot run inside a transaction block",
        ));
    }
    let Identity { user: role, actor, .. } = session.effective.identity.clone();
    if !actor.is_superuser(&*session.catalog_for_checks().await?) {
        return Err(SqlError::new(
            sqlstate::INSUFFICIENT_PRIVILEGE,
            "must be superuser to execute ALTER SYSTEM",
        ));
    }
    let value = match (name, value) {
        (Some(name), SettingValue::Values(values)) => {
            Some(setting_text(SPECS[system::changeable(name)?].name, values)?)
        }
        _ => None,
    };
    let by = format!("role \"{role}\"");
    for warning in session.server.alter_system(name, value.as_deref(), &by).await? {
        session.core.warn_once(&warning);
    }
    session.follow_system_settings();
    Ok(())
}
