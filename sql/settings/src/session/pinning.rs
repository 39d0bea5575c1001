//! Fixes the PostgreSQL version of a session.

use super::Settings;
use crate::registry::{VERSION_SETTING, position};
use crate::version::values;
use datum::PgVersion;
use sql_error::SqlResult;

impl Settings {
    /// Takes the version that the cluster, the database, the role or the connection has asked for.
    pub fn choose_version(&mut self) -> SqlResult<()> {
        let asked = self.show(VERSION_SETTING)?;
        self.pin_version(if asked == "18" { PgVersion::V18 } else { PgVersion::V15 });
        Ok(())
    }

    /// From now on, changes of the cluster's setting do not reach this session.
    pub fn pin_version(&mut self, version: PgVersion) {
        let names = [VERSION_SETTING, "server_version", "server_version_num"];
        for (at, value) in names.into_iter().filter_map(position).zip(values(version)) {
            self.slots[at].reset = Some(value.into());
        }
        self.version = version;
        self.recompute();
    }
}
