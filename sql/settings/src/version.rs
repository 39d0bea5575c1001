//! `postgresql_version`. A session takes it when it connects and keeps it, because its client acts on the version that it was told.

use crate::registry::{SERVER_VERSION, SERVER_VERSION_NUM, SPECS, VERSION_SETTING};
use crate::system::SystemSettings;
use datum::PgVersion;

/// The values of this setting, of `server_version` and of `server_version_num`.
pub(crate) fn values(version: PgVersion) -> [&'static str; 3] {
    match version {
        PgVersion::V15 => ["15", SERVER_VERSION, SERVER_VERSION_NUM],
        PgVersion::V18 => ["18", "18.0 (Shanghai 0.4.0)", "180000"],
    }
}

/// The version of the cluster, whatever a database, a role or a connection chooses.
pub fn of_cluster(settings: &SystemSettings) -> PgVersion {
    if settings.text(VERSION_SETTING) == "18" { PgVersion::V18 } else { PgVersion::V15 }
}

/// What `version()` answers.
pub fn text(version: PgVersion) -> String {
    format!("PostgreSQL {}, a distributed SQL database", values(version)[1])
}

/// Whether SET and RESET refuse the setting although roles, databases and connections may give it a value.
pub(super) fn is_pinned(setting: usize) -> bool {
    SPECS[setting].name == VERSION_SETTING
}
