//! The roles that every cluster has, with PostgreSQL's OIDs (manual, 22.5 "Predefined Roles").

use crate::Oid;

pub const MONITOR: Oid = 3373;
pub const READ_ALL_SETTINGS: Oid = 3374;
pub const READ_ALL_STATS: Oid = 3375;
pub const STAT_SCAN_TABLES: Oid = 3377;
pub const SIGNAL_BACKEND: Oid = 4200;
pub const CHECKPOINT: Oid = 4544;
/// Its only member is the owner of the session's database.
pub const DATABASE_OWNER: Oid = 6171;
pub const READ_ALL_DATA: Oid = 6181;
pub const WRITE_ALL_DATA: Oid = 6182;
/// From format 8.
pub const MAINTAIN: Oid = 6337;
/// From format 8.
pub const CREATE_SUBSCRIPTION: Oid = 6304;

/// Each with the roles that it is a member of.
pub(crate) const ROLES: [(Oid, &str, &[Oid]); 11] = [
    (MONITOR, "pg_monitor", &[READ_ALL_SETTINGS, READ_ALL_STATS, STAT_SCAN_TABLES]),
    (READ_ALL_SETTINGS, "pg_read_all_settings", &[]),
    (READ_ALL_STATS, "pg_read_all_stats", &[]),
    (STAT_SCAN_TABLES, "pg_stat_scan_tables", &[]),
    (SIGNAL_BACKEND, "pg_signal_backend", &[]),
    (CHECKPOINT, "pg_checkpoint", &[]),
    (DATABASE_OWNER, "pg_database_owner", &[]),
    (READ_ALL_DATA, "pg_read_all_data", &[]),
    (WRITE_ALL_DATA, "pg_write_all_data", &[]),
    (MAINTAIN, "pg_maintain", &[]),
    (CREATE_SUBSCRIPTION, "pg_create_subscription", &[]),
];

pub fn is_predefined(role: Oid) -> bool {
    ROLES.iter().any(|(oid, ..)| *oid == role)
}
