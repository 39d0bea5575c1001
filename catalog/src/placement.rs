//! The settings and options that make up a placement rule.

use crate::Result;
use core_domain::placement::{Localities, Rule};
use sql_error::{SqlError, sqlstate};

pub const REPLICATION_FACTOR: &str = "replication_factor";
pub const REPLICATION_FACTORS: &[&str] = &["1", "3", "5", "7"];
const REPLICA_LOCALITIES: &str = "replica_localities";
pub const LEADER_LOCALITIES: &str = "leader_localities";
/// Needs cluster version 9.
pub const NONVOTER_LOCALITIES: &str = "nonvoter_localities";
/// Every node matches the localities of every rule against every other node, each second.
const LOCALITIES_BYTES_MAX: usize = 1024;

/// Whether a setting or an option of this name is part of a placement rule.
pub fn is_placement(name: &str) -> bool {
    [REPLICATION_FACTOR, REPLICA_LOCALITIES, LEADER_LOCALITIES, NONVOTER_LOCALITIES].contains(&name)
}

/// # Errors
/// 22023 if `name` is part of a rule, and cannot have this value.
pub fn check(name: &str, value: &str) -> Result<()> {
    apply(&mut Rule::anywhere(1), name, value).map_err(|reason| {
        SqlError::new(
            sqlstate::INVALID_PARAMETER_VALUE,
            format!("invalid value for parameter \"{name}\": {reason}"),
        )
    })
}

pub(crate) fn apply(rule: &mut Rule, name: &str, value: &str) -> std::result::Result<(), String> {
    let localities = || match value.len() <= LOCALITIES_BYTES_MAX {
        true => value.parse::<Localities>(),
        false => Err(format!("it is longer than {LOCALITIES_BYTES_MAX} bytes")),
    };
    match name {
        REPLICATION_FACTOR => {
            let factor = value.parse().ok().filter(|_| REPLICATION_FACTORS.contains(&value));
            rule.replicas = factor.ok_or("it must be 1, 3, 5 or 7")?;
        }
        REPLICA_LOCALITIES => rule.localities = localities()?,
        LEADER_LOCALITIES => rule.leader_localities = localities()?,
        NONVOTER_LOCALITIES => rule.nonvoter_localities = localities()?,
        _ => {}
    }
    Ok(())
}
