//! `postgresql_version`. A session takes it when it connects and keeps it, because its client acts on the version that it was told.

use crate::Settings;
use crate::registry::{SERVER_VERSION, SERVER_VERSION_NUM, SPECS, position};
use crate::system::SystemSettings;
use datum::PgVersion;
use sql_base::SqlResult;

pub const NAME: &str = "postgresql_version";

/// The values of this setting, of `server_version` and of `server_version_num`.
fn values(version: PgVersion) -> [&'static str; 3] {
    match version {
        PgVersion::V15 => ["15", SERVER_VERSION, SERVER_VERSION_NUM],
        PgVersion::V18 => ["18", "18.0 (Shanghai 0.4.0)", "180000"],
    }
}

/// The version of the cluster, whatever a database, a role or a connection chooses.
pub fn of_cluster(settings: &SystemSettings) -> PgVersion {
    if settings.text(NAME) == "18" { PgVersion::V18 } else { PgVersion::V15 }
}

/// What `version()` answers.
pub fn text(version: PgVersion) -> String {
    format!("PostgreSQL {}, a distributed SQL database", values(version)[1])
}

/// Whether SET and RESET refuse the setting although roles, databases and connections may give it a value.
pub(super) fn is_pinned(setting: usize) -> bool {
    SPECS[setting].name == NAME
}

impl Settings {
    /// Takes the version that the cluster, the database, the role or the connection has asked for.
    pub fn choose_version(&mut self) -> SqlResult<()> {
        let asked = self.show(NAME)?;
        self.pin_version(if asked == "18" { PgVersion::V18 } else { PgVersion::V15 });
        Ok(())
    }

    /// From now on, changes of the cluster's setting do not reach this session.
    pub fn pin_version(&mut self, version: PgVersion) {
        let names = [NAME, "server_version", "server_version_num"];
        for (at, value) in names.into_iter().filter_map(position).zip(values(version)) {
            self.slots[at].reset = Some(value.into());
        }
        self.version = version;
        self.recompute();
    }
}
