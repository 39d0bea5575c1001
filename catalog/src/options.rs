//! What `WITH (...)` of a table may say.

use crate::conflict::{MERGE, RESOLUTION, merge_obstacle};
use crate::descriptor::expiry;
use crate::descriptor::table_options::boolean;
use crate::temporary::is_temporary;
use crate::{Resolution, Result, TableDescriptor, placement, sequence_reserves};
use sql_error::SqlError;

/// False turns off the table's automatic analysis.
const AUTOVACUUM: &str = "autovacuum_enabled";

/// Foreign keys find the table's rows at the nearest replica, and a statement that may remove one locks the table.
const READ_MOSTLY: &str = "read_mostly";

/// PostgreSQL's storage parameters, `toast.` ones besides. They mean nothing here, and do no harm.
/// <https://www.postgresql.org/docs/15/sql-createtable.html#SQL-CREATETABLE-STORAGE-PARAMETERS>
const POSTGRESQLS: [&str; 23] = [
    "autovacuum_analyze_scale_factor",
    "autovacuum_analyze_threshold",
    "autovacuum_enabled",
    "autovacuum_freeze_max_age",
    "autovacuum_freeze_min_age",
    "autovacuum_freeze_table_age",
    "autovacuum_multixact_freeze_max_age",
    "autovacuum_multixact_freeze_min_age",
    "autovacuum_multixact_freeze_table_age",
    "autovacuum_vacuum_cost_delay",
    "autovacuum_vacuum_cost_limit",
    "autovacuum_vacuum_insert_scale_factor",
    "autovacuum_vacuum_insert_threshold",
    "autovacuum_vacuum_scale_factor",
    "autovacuum_vacuum_threshold",
    "fillfactor",
    "log_autovacuum_min_duration",
    "oids",
    "parallel_workers",
    "toast_tuple_target",
    "user_catalog_table",
    "vacuum_index_cleanup",
    "vacuum_truncate",
];

/// What an option that has an effect takes. None takes free text.
#[derive(Clone, Copy, PartialEq, Eq)]
enum ValueKind {
    Boolean,
    Count,
    Placement,
    Strategy,
    /// It has a field of its own in [`TableOptions`].
    Expression,
}

fn value_kind(name: &str) -> Option<ValueKind> {
    match name {
        AUTOVACUUM | READ_MOSTLY | expiry::PAUSE => Some(ValueKind::Boolean),
        sequence_reserves::OPTION => Some(ValueKind::Count),
        expiry::EXPRESSION => Some(ValueKind::Expression),
        _ if name == RESOLUTION || name.starts_with(MERGE) => Some(ValueKind::Strategy),
        _ => placement::is_placement(name).then_some(ValueKind::Placement),
    }
}

/// What the parser checks in a table's `WITH (...)`.
pub const TABLE_OPTIONS: syntax::TableOptionRules = syntax::TableOptionRules {
    check_value: |name, value| check_option_value(name, value),
    has_effect,
};

/// Whether a table's option of this name changes what happens.
pub fn has_effect(name: &str) -> bool {
    value_kind(name).is_some()
}

/// Checks the value of an option as a statement gives it. Stored options may predate this check.
///
/// # Errors
/// 22023 for a boolean option with another value, an invalid count, or a malformed part of a placement rule.
fn check_option_value(name: &str, value: &str) -> Result<()> {
    if name.starts_with("ttl_") && !expiry::is_option(name) {
        return Err(SqlError::unsupported(format_args!("the option {name}")));
    }
    if value_kind(name) == Some(ValueKind::Boolean) && boolean(value).is_none() {
        let message = format!("invalid value for boolean option \"{name}\": {value}");
        return Err(SqlError::new("22023", message));
    }
    if value_kind(name) == Some(ValueKind::Count) {
        sequence_reserves::check(value)?;
    }
    placement::check(name, value)
}

impl TableDescriptor {
    pub fn is_auto_analyzed(&self) -> bool {
        !self
            .options
            .iter()
            .any(|(name, value)| name == AUTOVACUUM && boolean(value) == Some(false))
    }

    pub fn is_read_mostly(&self) -> bool {
        self.options.iter().any(|(name, value)| name == READ_MOSTLY && boolean(value) == Some(true))
    }
}

/// # Errors
/// 22023 for a name that is none, and what [`Resolution::of`] says.
pub fn check(table: &TableDescriptor) -> Result<()> {
    for (name, _) in &table.options.plain {
        if value_kind(name) == Some(ValueKind::Expression) {
            return Err(SqlError::new("XX000", format!("option \"{name}\" was not bound")));
        }
        let plain = name.strip_prefix("toast.").unwrap_or(name);
        if !has_effect(name) && !POSTGRESQLS.contains(&plain) {
            let message = format!("unrecognized parameter \"{name}\"");
            return Err(SqlError::new("22023", message));
        }
    }
    Resolution::of(table).map(drop)
}

/// # Errors
/// 0A000 for an option that cannot be combined with another part of the table's definition.
pub fn check_combinations(table: &TableDescriptor) -> Result<()> {
    expiry::check(table)?;
    let has_partitioning = table.is_partitioned() || table.parent().is_some();
    if table.is_read_mostly() && (has_partitioning || is_temporary(table.oid)) {
        let what =
            format_args!("{READ_MOSTLY} on a partitioned or temporary table, or on a partition");
        return Err(SqlError::unsupported(what));
    }
    if table.is_read_mostly() && !table.inheritance.is_empty() {
        return Err(SqlError::unsupported(format_args!("{READ_MOSTLY} with inheritance")));
    }
    if table.options.iter().all(|(name, _)| name != RESOLUTION) {
        return Ok(());
    }
    // A new type or primary key may not suit the merge options.
    Resolution::of(table)?;
    let feature = if table.is_read_mostly() {
        READ_MOSTLY
    } else if table.expiration().is_some() {
        expiry::EXPRESSION
    } else if let Some(feature) = merge_obstacle(table) {
        feature
    } else {
        return Ok(());
    };
    Err(SqlError::unsupported(format_args!("a table with both {RESOLUTION} and {feature}")))
}
