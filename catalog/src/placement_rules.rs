//! The placement rules that databases and tables have.
//!
//! A database has them among its stored settings (`ALTER DATABASE ... SET`), and a table among its options. A partition
//! takes what it does not name from its parent, a table from its database, and a database from the cluster.

use crate::Catalog;
use crate::placement::{apply, is_placement};
use crate::snapshot::references::{self, Reference};
use core_domain::placement::{Rule, Rules};
use core_domain::{Key, Span};
use std::collections::HashMap;

/// `replicas` and `leader_localities` are the cluster's settings.
pub fn placement_rules(catalog: &Catalog, replicas: usize, leader_localities: &str) -> Rules {
    let leader_localities = leader_localities.parse().unwrap_or_default();
    let default = Rule { leader_localities, ..Rule::anywhere(replicas) };
    let mut rules = Rules::with_default(default.clone());
    let mut of_databases = HashMap::new();
    for (&(oid, role), settings) in catalog.settings() {
        if let (Some(database), 0, Some(rule)) =
            (catalog.database(oid), role, refine(&default, settings))
        {
            let span =
                Span::new(Key::group_start(database.group), Key::group_start(database.group + 1));
            rules.set(span, rule.clone());
            of_databases.insert(oid, rule);
        }
    }
    let placed = references::holders_of(catalog, Reference::Placement);
    for table in placed.tables().flat_map(|table| catalog.leaf_partitions(table.oid)) {
        let mut rule = of_databases.get(&table.database).unwrap_or(&default).clone();
        let ancestors: Vec<_> = catalog.ancestors(table.oid).collect();
        for own in ancestors.into_iter().rev().chain([table]) {
            rule = refine(&rule, &own.options.plain).unwrap_or(rule);
        }
        rules.set(Span::prefix(Key::table_prefix(table.id)), rule);
    }
    rules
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
