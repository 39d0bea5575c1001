//! The placement rules that databases and tables have.
//!
//! A database has them among its stored settings (`ALTER DATABASE ... SET`), and a table among its options. A partition
//! takes what it does not name from its parent, a table from its database, and a database from the cluster.

use crate::error::CatalogError;
use crate::snapshot::references::Reference;
use crate::{Catalog, Result};
use core_domain::placement::{Localities, Rule, Rules};
use core_domain::{Key, Span};
use std::collections::HashMap;

pub const REPLICATION_FACTOR: &str = "replication_factor";
pub const REPLICATION_FACTORS: &[&str] = &["1", "3", "5", "7"];
const REPLICA_LOCALITIES: &str = "replica_localities";
pub const LEADER_LOCALITIES: &str = "leader_localities";
/// Every node matches the localities of every rule against every other node, each second.
const LOCALITIES_BYTES_MAX: usize = 1024;

/// Whether a setting or an option of this name is part of a placement rule.
pub fn is_placement(name: &str) -> bool {
    [REPLICATION_FACTOR, REPLICA_LOCALITIES, LEADER_LOCALITIES].contains(&name)
}

/// # Errors
/// 22023 if `name` is part of a rule, and cannot have this value.
pub fn check(name: &str, value: &str) -> Result<()> {
    apply(&mut Rule::anywhere(1), name, value).map_err(|reason| {
        CatalogError::new("22023", format!("invalid value for parameter \"{name}\": {reason}"))
    })
}

fn apply(rule: &mut Rule, name: &str, value: &str) -> std::result::Result<(), String> {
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
        _ => {}
    }
    Ok(())
}

/// `None` if `options` say nothing about placement.
fn refine(inherited: &Rule, options: &[(String, String)]) -> Option<Rule> {
    let mut rule = None;
    for (name, value) in options.iter().filter(|(name, _)| is_placement(name)) {
        // Values are checked before they are stored.
        let _ = apply(rule.get_or_insert_with(|| inherited.clone()), name, value);
    }
    rule
}

impl Catalog {
    /// `replicas` and `leader_localities` are the cluster's settings.
    pub fn placement_rules(&self, replicas: usize, leader_localities: &str) -> Rules {
        let leader_localities = leader_localities.parse().unwrap_or_default();
        let default = Rule { leader_localities, ..Rule::anywhere(replicas) };
        let mut rules = Rules::with_default(default.clone());
        let mut of_databases = HashMap::new();
        for (&(oid, role), settings) in self.settings() {
            if let (Some(database), 0, Some(rule)) =
                (self.database(oid), role, refine(&default, settings))
            {
                let span = Span::new(
                    Key::group_start(database.group),
                    Key::group_start(database.group + 1),
                );
                rules.set(span, rule.clone());
                of_databases.insert(oid, rule);
            }
        }
        let placed = self.holders_of(Reference::Placement);
        for table in placed.tables().flat_map(|table| self.leaf_partitions(table.oid)) {
            let mut rule = of_databases.get(&table.database).unwrap_or(&default).clone();
            let ancestors: Vec<_> = self.ancestors(table.oid).collect();
            for own in ancestors.into_iter().rev().chain([table]) {
                rule = refine(&rule, &own.options.plain).unwrap_or(rule);
            }
            rules.set(Span::prefix(Key::table_prefix(table.id)), rule);
        }
        rules
    }
}
